//! Steps of a history that publish.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use geoclaim::{
    Connection, DeleteLimit, EventOrder, PublishJob, PublishSettings, Source,
    dead_letters::{LetterFilter, RedriveSettings},
};
use geoclaim_common::clock::SystemClock;
use geoclaim_consumer::redrive::Redrive;
use geoclaim_tests::faulty::{Behaviour, FaultyStore, Operation};

use super::{History, HistorySubject, kill, pick, source::IDS};
use crate::support::release::{INLINE_BYTES, Line, Release};

impl History {
    pub(super) fn any_line(&mut self, id: &str) -> Line {
        let source = &self.oracle.data.source;
        self.editor.any_line(source, id, &mut self.random)
    }

    /// Returns the connection of a publisher. If events may pass uploads, these take different times.
    fn publisher(&self) -> Connection {
        let data = self.site.data.clone();
        if self.order == EventOrder::Input {
            return data;
        }
        let bodies = self.site.directory.join("bodies");
        let inner = geoclaim::store::open(bodies.to_str().unwrap()).unwrap();
        let slow = FaultyStore::new(inner, |operation, key, _| {
            if operation != Operation::Create || !key.starts_with("geom/") {
                return Behaviour::Pass;
            }
            let milliseconds = key.bytes().map(u64::from).sum::<u64>() % 40;
            Behaviour::Slow(Duration::from_millis(milliseconds))
        });
        data.object_store(Arc::new(slow))
    }

    /// Returns whether the next job has versions. A rollback leaves them out.
    fn has_versions(&mut self) -> bool {
        self.editor.top_version.is_some() && !self.random.one_in(8)
    }

    /// Gives a job any run name or none, and sometimes lets it resend.
    fn with_any_options(&mut self, job: PublishJob, is_versioned: bool) -> PublishJob {
        let run = pick(&mut self.random, &[None, None, Some("n"), Some("other")]);
        let resends = self.random.one_in(if is_versioned { 3 } else { 6 });
        self.tell(format!(
            "run {run:?}, resend: {resends}, versions: {is_versioned}"
        ));
        let job = job
            .create_topic(2)
            .writer("files")
            .max_delete(DeleteLimit::Percent(100.0))
            .order(self.order)
            .settings(PublishSettings {
                inline_limit_bytes: INLINE_BYTES,
                version_property: is_versioned.then(|| "edit".into()),
                ..PublishSettings::default()
            });
        let job = match self.subject {
            HistorySubject::Copy => job,
            HistorySubject::Handler => job.patches(),
        };
        let job = run.into_iter().fold(job, PublishJob::run_name);
        if resends { job.resend() } else { job }
    }

    fn next_release(&mut self, is_versioned: bool) -> (Release, PublishJob) {
        let source = &self.oracle.data.source;
        let next = self.editor.next_release(source, &mut self.random);
        let changing = next.0.iter().filter(|(id, _)| IDS.contains(&id.as_str()));
        self.tell(format!("{:?}", Vec::from_iter(changing)));
        let job = self.publisher().publish(next.sources()).delete_missing();
        let job = self.with_any_options(job, is_versioned);
        (next, job)
    }

    pub(super) async fn publish_all(&mut self) {
        let is_versioned = self.has_versions();
        self.publish_all_with(is_versioned).await;
    }

    pub(super) async fn publish_all_with(&mut self, is_versioned: bool) {
        let (next, job) = self.next_release(is_versioned);
        match job.await {
            Ok(published) => assert!(published.is_complete()),
            // A change without a new version fails the job, after all others are sent.
            Err(fault) => {
                let is_correction = is_versioned && fault.to_string().contains("same version");
                assert!(is_correction, "{fault}");
            }
        }
        self.oracle.data.replace(&next, is_versioned);
    }

    /// Publishes a few events, in which a feature can repeat. On Kafka and without a run name, they
    /// are a feed.
    pub(super) async fn publish_some(&mut self) {
        self.publish_events(&IDS, |line| line).await;
    }

    /// Publishes a few versions of two stored features within the areas. They differ little.
    pub(super) async fn edit_stored(&mut self) {
        let west = Some(self.oracle.areas.0 + 1);
        let stored = |line| Line {
            west,
            is_padded: true,
            ..line
        };
        self.publish_events(&IDS[..2], stored).await;
    }

    async fn publish_events(&mut self, ids: &[&'static str], adapt: impl Fn(Line) -> Line) {
        let (mut sources, is_versioned) = (Vec::new(), self.has_versions());
        for _ in 0..=self.random.below(4) {
            let id = pick(&mut self.random, ids);
            let line = adapt(self.any_line(id));
            self.tell(format!("{id}: {line:?}"));
            sources.push(Source::bytes(id, line.text(id)));
            self.oracle.data.set(id, Some(line), is_versioned);
        }
        let job = self.with_any_options(self.publisher().publish(sources), is_versioned);
        assert!(job.await.unwrap().is_complete());
    }

    pub(super) async fn delete(&mut self) {
        let id = pick(&mut self.random, &IDS);
        self.tell(id.into());
        self.site.data.delete([id]).await.unwrap();
        self.oracle.data.set(id, None, false);
    }

    /// Kills a publisher. The keys in the topic tell how far it has come.
    pub(super) async fn kill_publisher(&mut self) {
        let is_versioned = self.has_versions();
        let (next, job) = self.next_release(is_versioned);
        let (before, snapshot) = (self.site.records(), self.site.manifest());
        kill(self.random.below(60), job.into_future()).await;
        self.site.wait_for_threads();
        for record in self.site.log().iter().filter(|it| it.offset >= before) {
            let id = std::str::from_utf8(record.key.as_deref().unwrap()).unwrap();
            let line = next.0.get(id).copied();
            self.oracle.data.set(id, line, is_versioned);
        }
        let now = self.site.manifest();
        if now != snapshot && now["complete"] == true {
            self.oracle.data.replace(&next, is_versioned);
        }
        let arrived = self.site.records() - before;
        self.tell(format!("{arrived} records have arrived"));
    }

    pub(super) async fn snapshot(&mut self) {
        let (report, data) = (self.site.data.snapshot().await.unwrap(), &self.oracle.data);
        assert_eq!(report.complete, data.is_whole);
        if data.is_whole {
            assert_eq!(report.features, data.source.release.0.len() as u64);
        }
    }

    pub(super) async fn redrive(&mut self) {
        for (name, body) in std::mem::take(&mut self.oracle.data.lost_bodies) {
            let file = self.site.directory.join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, body).unwrap();
        }
        self.oracle.data.bodiless.clear();
        let has_letters = match self.is_local() {
            true => (self.site.directory.join("features.dead-letters.topic")).exists(),
            false => self.results != [0; 2],
        };
        if self.random.one_in(3) || !has_letters {
            return;
        }
        // `Connection::redrive` does the same, but only with Kafka.
        let data = self.site.data.clone();
        let (topic, letters) = (data.topic_name(), data.dead_letter_topic_name());
        let redrive = Redrive {
            topic: topic.to_owned(),
            outdated: Default::default(),
            settings: RedriveSettings {
                choice: LetterFilter::default(),
                max_redrives: 3,
                ledger_retention: None,
                again: self.random.one_in(2),
            },
            resolver: data.resolver().await.unwrap(),
            sink: Some(data.place().writer(topic, None).await.unwrap()),
            receipts: Some(data.place().writer(&letters, None).await.unwrap()),
            clock: Arc::new(SystemClock),
        };
        let read = || data.place().read(&letters, |_| ControlFlow::Continue(true));
        let report = redrive.run(read, |_, _| {}).await.unwrap();
        assert_eq!(report.failure, None);
        self.tell(format!("{} are sent again", report.sent));
    }
}
