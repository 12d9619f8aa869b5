//! Steps of a history that change or check the copy.

use std::{fs, time::Duration};

use geoclaim::{ConsumeJob, ConsumeSettings, Consumed, Fault, FaultKind, ReplayFrom, sink::OnLeft};
use tokio::{sync::oneshot, task::JoinHandle};

use super::{History, kill};
use crate::support::{release::area, site::wait_until};

/// A consumer that follows the topic.
pub(super) struct RunningJob(oneshot::Sender<()>, JoinHandle<Result<Consumed, Fault>>);

impl RunningJob {
    pub(super) async fn start(job: ConsumeJob) -> Self {
        let (open, (stop, stopped)) = (job.open().await.unwrap(), oneshot::channel());
        let shutdown = async { drop(stopped.await) };
        Self(stop, tokio::spawn(open.run_until(shutdown)))
    }

    pub(super) async fn stop(self) {
        drop(self.0);
        _ = self.1.await.unwrap().unwrap();
    }
}

impl History {
    pub(super) fn job(&mut self) -> ConsumeJob {
        let mut job = self.site.job("c.gpkg");
        if let Some(group) = &self.group {
            job = job.group(group);
        }
        if self.marks {
            job = job.on_left(OnLeft::Mark);
        }
        self.with_selection(job)
    }

    pub(super) fn with_selection(&mut self, job: ConsumeJob) -> ConsumeJob {
        let (areas, is_clipping) = (self.oracle.areas, self.oracle.is_clipping);
        self.tell(format!("areas {areas:?}, clip: {is_clipping}"));
        let mut settings = ConsumeSettings::default();
        settings.retry.fresh_window = Duration::ZERO;
        let mut job = job.settings(settings);
        if let Some(filter) = self.oracle.filter() {
            self.tell(format!("where {filter}"));
            job = job.filter(filter.parse().unwrap());
        }
        let job = job.areas(area(areas).parse().unwrap());
        if is_clipping { job.clip() } else { job }
    }

    fn job_to_end(&mut self, replays: bool) -> ConsumeJob {
        match replays {
            true => self.job().replay(ReplayFrom::Start),
            false => self.job().until_end(),
        }
    }

    /// Notes that the copy may have read the whole topic. Returns whether it has missed records.
    pub(super) fn note_reading(&mut self) -> bool {
        let origin = self.origin();
        self.oracle.copy.origins.extend(origin);
        let has_missed = self.oracle.has_missed(&self.site.extent());
        if !has_missed {
            self.oracle.copy.read = Some(self.site.ends());
        }
        has_missed
    }

    /// Checks the property.
    pub(super) async fn consume(&mut self, replays: bool) {
        let has_missed = self.note_reading();
        let mut consumed = self.job_to_end(replays).await.unwrap();
        self.results[usize::from(!consumed.is_complete())] += 1;
        // A dead letter can be an earlier state of its feature. The next run finds that out.
        if consumed.report.dead_lettered > 0
            && consumed.gap.is_some()
            && self.oracle.can_be_copied()
        {
            consumed = self.job_to_end(false).await.unwrap();
        }
        self.tell(format!("{:?} {:?}", consumed.gap, consumed.notices));
        assert!(!consumed.interrupted);
        match consumed.gap {
            Some(gap) => assert!(!self.oracle.can_be_copied(), "{gap}"),
            None => {
                assert_eq!(self.site.rows(), self.oracle.rows());
                assert!(self.marks || !self.has_marked_rows());
                self.oracle.copy.origins = self.origin().into_iter().collect();
            }
        }
        if has_missed {
            assert!(!consumed.is_complete(), "the copy has missed records");
        }
        if self.oracle.data.is_intact() {
            assert!(consumed.is_complete(), "{consumed:?}");
        }
    }

    /// Checks a run whose store has neither snapshots nor bodies. Any such run may be incomplete.
    pub(super) async fn consume_without_snapshots(&mut self, job: ConsumeJob) {
        self.note_reading();
        let consumed = job.until_end().await.unwrap();
        self.tell(format!("{:?} {:?}", consumed.gap, consumed.notices));
        if consumed.is_complete() {
            assert_eq!(self.site.rows(), self.oracle.rows());
        }
    }

    fn has_marked_rows(&self) -> bool {
        let query = "SELECT count(left_at) > 0 FROM features";
        let database = self.site.database();
        database.query_row(query, [], |row| row.get(0)).unwrap()
    }

    pub(super) async fn interrupt(&mut self) {
        self.note_reading();
        let replays = self.random.one_in(3);
        let job = self.job_to_end(replays);
        // A group of Kafka waits for the session of a killed member.
        if self.is_local() && !self.random.one_in(3) {
            let polls = self.random.below(80);
            self.tell(format!("killed after {polls} polls, replay: {replays}"));
            kill(polls, job.into_future()).await;
            return self.site.wait_for_threads();
        }
        self.tell(format!("stopped, replay: {replays}"));
        let open = job.open().await.unwrap();
        let stop = tokio::time::sleep(Duration::from_millis(self.random.below(20)));
        _ = open.run_until(stop).await.unwrap();
    }

    pub(super) fn wait_for(&self, running: &RunningJob) {
        let is_right = || running.1.is_finished() || self.site.rows() == self.oracle.rows();
        wait_until("the running consumer has the state", is_right);
    }

    pub(super) async fn follow(&mut self) {
        let (file, draft) = (self.site.path("areas.json"), self.site.path("draft"));
        let write = |areas| {
            fs::write(&draft, format!("[{}]", area(areas))).unwrap();
            fs::rename(&draft, &file).unwrap();
        };
        write(self.oracle.areas);
        let job = self.job().areas_file(&file).unwrap();
        let running = RunningJob::start(job).await;
        self.publish_some().await;
        self.oracle.change_areas(&mut self.random);
        self.tell(format!("areas {:?}", self.oracle.areas));
        write(self.oracle.areas);
        self.publish_all().await;
        self.wait_for(&running);
        running.stop().await;
        self.note_reading();
    }

    /// Checks that a verification agrees with the oracle. Returns whether the copy is equal.
    pub(super) async fn verify(&mut self) -> bool {
        let verified = self.job().verify().await;
        self.tell(format!("{verified:?}"));
        if !self.oracle.data.is_whole {
            assert_eq!(verified.unwrap_err().kind, FaultKind::Missing);
            return false;
        }
        let verified = verified.unwrap();
        let (rows, wanted) = (self.site.rows(), self.oracle.rows());
        // It also compares columns that the oracle does not know, such as the id of the event.
        for id in rows.keys().chain(wanted.keys()) {
            let is_named =
                verified.examples.contains_key(id) || self.oracle.data.bodiless.contains(id);
            assert!(is_named || rows.get(id) == wanted.get(id), "{id}");
        }
        assert!(rows == wanted || !verified.is_equal());
        if self.oracle.data.bodiless.is_empty() && !self.has_marked_rows() {
            let missing = wanted.keys().filter(|id| !rows.contains_key(*id)).count();
            let extra = rows.len() + missing - wanted.len();
            let found = [verified.missing, verified.extra, verified.unreadable];
            assert_eq!(found, [missing as u64, extra as u64, 0]);
        }
        verified.is_equal()
    }

    pub(super) async fn repair(&mut self) {
        // Only a consumer may change the selection of a copy.
        if let Err(fault) = self.job().verify().repair().await {
            assert!(
                fault.to_string().contains("filled with other areas"),
                "{fault}"
            );
            return;
        }
        // A killed consumer can leave a file without the table.
        let edit = "DELETE FROM features WHERE feature_id = 'a';
            UPDATE features SET properties = '{\"edit\":9}' WHERE feature_id = 'b'";
        let edited = self.site.database().execute_batch(edit);
        self.tell(format!("{edited:?}"));
        self.note_reading();
        let verified = self.job().verify().repair().await.unwrap();
        assert!(verified.is_equal(), "{verified:?}");
        assert_eq!(self.site.rows(), self.oracle.rows());
    }
}
