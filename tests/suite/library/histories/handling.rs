//! Steps of a history that run a handler, or damage its patches and its cache.

use std::{fs, future::pending, sync::Arc};

use geoclaim::{BodyCache, ConsumeJob, Consumed, FeatureChange, RegionEvent};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{History, kill};
use crate::{
    state::export::row,
    support::{files_below, release::Rows},
};

#[derive(Default)]
pub(super) struct CachingHandler {
    table: Arc<Mutex<HandledRows>>,
    /// Number of patches that its finished runs have applied.
    pub(super) patches: usize,
}

#[derive(Default)]
struct HandledRows {
    rows: Rows,
    /// The changes of the present run.
    changes: Vec<String>,
}

impl HandledRows {
    /// Returns the number of changes of this run.
    fn apply(&mut self, event: &RegionEvent) -> u64 {
        let feature = &event.feature;
        match feature.change {
            FeatureChange::Upsert => self.rows.extend([row(feature)]),
            _ => drop(self.rows.remove(&feature.id)),
        }
        let now = self.rows.get(&feature.id).map_or("removed", String::as_str);
        self.changes.push(format!("{}: {now}", feature.id));
        self.changes.len() as u64
    }
}

impl History {
    /// Returns a job whose handler hangs after some changes, and the signal that it does.
    fn handler_job(&mut self, most_changes: u64) -> (ConsumeJob, Arc<Notify>) {
        let table = Arc::clone(&self.handler.table);
        let hangs = Arc::new(Notify::new());
        let signal = Arc::clone(&hangs);
        let job = self.site.data.consume_with(async move |event| {
            let count = table.lock().apply(&event);
            if count >= most_changes {
                signal.notify_one();
                pending::<()>().await;
            }
            Ok(())
        });
        let cache = BodyCache::open(&self.site.path("cache"), 1 << 30).unwrap();
        let job = job.group("handler").cache(cache).until_end();
        (self.with_selection(job), hangs)
    }

    /// Adds the changes of the last run to the story, and returns their number.
    fn tell_changes(&mut self) -> usize {
        let changes = std::mem::take(&mut self.handler.table.lock().changes);
        self.tell(format!("{changes:?}"));
        changes.len()
    }

    async fn handle_to_end(&mut self) -> Consumed {
        let (job, _) = self.handler_job(u64::MAX);
        let consumed = job.await.unwrap();
        self.results[usize::from(!consumed.is_complete())] += 1;
        self.handler.patches += consumed.report.patches.applied as usize;
        self.tell(format!("{:?} {:?}", consumed.gap, consumed.notices));
        consumed
    }

    /// Checks the property.
    pub(super) async fn handle(&mut self) {
        let consumed = self.handle_to_end().await;
        self.tell_changes();
        match &consumed.gap {
            Some(gap) => assert!(!self.oracle.can_be_copied(), "{gap}"),
            None => assert_eq!(self.handler.table.lock().rows, self.oracle.rows()),
        }
        if self.oracle.data.is_intact() {
            assert!(consumed.is_complete(), "{consumed:?}");
        }
    }

    /// Kills a job in one of the first calls of its handler, or at any point before.
    pub(super) async fn kill_handler(&mut self) {
        let changes = 1 + self.random.below(3);
        let polls = self.random.below(160);
        self.tell(format!("killed after {changes} changes or {polls} polls"));
        let (job, hangs) = self.handler_job(changes);
        let run = async move {
            tokio::select! {
                ended = job.into_future() => drop(ended.unwrap()),
                () = hangs.notified() => {}
            }
        };
        kill(polls, run).await;
        self.site.wait_for_threads();
        self.tell_changes();
    }

    pub(super) async fn assert_handler_is_done(&mut self) {
        assert!(self.handle_to_end().await.is_complete());
        assert_eq!(self.tell_changes(), 0);
    }

    pub(super) fn damage_patches(&mut self) {
        let is_cut = self.random.one_in(2);
        let mut files = files_below(&self.site.directory.join("bodies/geom"));
        files.retain(|file| file.extension().is_some_and(|it| it == "patch"));
        for file in files {
            if is_cut {
                let patch = fs::read(&file).unwrap();
                fs::write(file, &patch[..patch.len() / 2]).unwrap();
            } else {
                fs::remove_file(file).unwrap();
            }
        }
    }

    pub(super) fn lose_cache(&self) {
        self.site.wait_for_threads();
        let cache = self.site.path("cache");
        if cache.exists() {
            fs::remove_dir_all(cache).unwrap();
        }
    }
}
