//! Random histories of a dataset and its regional copy. After each run to the end of the topic, the
//! copy must equal the last published state within its areas, or the result must say that it may not.
//!
//! `tests/copy-histories` runs more of them.

mod components;
mod consuming;
mod oracle;
mod publishing;

use std::{
    collections::BTreeMap, future::poll_fn, panic::AssertUnwindSafe, path::PathBuf, pin::pin,
    task::Poll,
};

use futures_util::{FutureExt as _, StreamExt as _, stream};
use geoclaim_tests::random::Random;

use crate::support::{
    flow::setting,
    site::{Site, wait_until},
};
use oracle::Oracle;

/// Kinds of steps, and how often each is chosen.
const STEPS: [(Step, usize); 23] = [
    (Step::PublishAll, 7),
    (Step::PublishSome, 5),
    (Step::Delete, 1),
    (Step::KillPublisher, 2),
    (Step::Snapshot, 2),
    (Step::KillSnapshot, 1),
    (Step::Trim, 4),
    (Step::Expire, 1),
    (Step::Recreate, 1),
    (Step::AddPartition, 2),
    (Step::LoseBodies, 2),
    (Step::Redrive, 3),
    (Step::Consume, 9),
    (Step::Follow, 1),
    (Step::Replay, 1),
    (Step::Interrupt, 3),
    (Step::Verify, 2),
    (Step::Repair, 1),
    (Step::ChangeAreas, 3),
    (Step::ChangeClipping, 1),
    (Step::LoseCopy, 1),
    (Step::BackUp, 3),
    (Step::Restore, 3),
];

#[derive(Clone, Copy, Debug)]
enum Step {
    PublishAll,
    PublishSome,
    Delete,
    KillPublisher,
    Snapshot,
    KillSnapshot,
    /// Deletes the records that the last snapshot has.
    Trim,
    /// Deletes all records.
    Expire,
    Recreate,
    AddPartition,
    LoseBodies,
    /// Restores the bodies, and may redrive the dead letters.
    Redrive,
    Consume,
    /// Publishes and changes the areas beside a running consumer.
    Follow,
    Replay,
    /// Stops or kills a consumer or a replay.
    Interrupt,
    Verify,
    /// Edits the copy by hand, and repairs it.
    Repair,
    ChangeAreas,
    ChangeClipping,
    LoseCopy,
    BackUp,
    Restore,
}

struct History {
    random: Random,
    site: Site,
    oracle: Oracle,
    /// Whether the consumer has a group of its own choice, and whether it marks features that leave.
    names_group: bool,
    marks: bool,
    /// Bodies that were taken from the store.
    lost_bodies: BTreeMap<PathBuf, Vec<u8>>,
    /// What has happened, for the message of a failure.
    story: Vec<String>,
    /// Numbers of runs that ended complete and incomplete.
    results: [usize; 2],
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

/// Drops a job after some polls, with its runtime and so with all its tasks.
async fn kill<T>(polls: u64, job: impl Future<Output = T> + Send + 'static) {
    let run = move || {
        let (mut job, mut left) = (pin!(job), polls);
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
        runtime.block_on(poll_fn(|context| match left.checked_sub(1) {
            None => Poll::Ready(()),
            Some(fewer) => {
                left = fewer;
                job.as_mut().poll(context).map(drop)
            }
        }));
        runtime
    };
    let ended = tokio::task::spawn_blocking(move || drop(run()));
    ended.await.unwrap();
}

impl History {
    fn is_local(&self) -> bool {
        self.site.data.place().is_local()
    }

    fn tell(&mut self, what: String) {
        self.story.push(format!("    {what}"));
    }

    /// Waits for the threads that outlive their job for a moment, as no process outlives its end.
    fn wait_for_threads(&self) {
        let folder = self.site.path("").canonicalize().unwrap();
        wait_until("all files are closed", || {
            let open = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
            let mut files = open.filter_map(|link| link.path().read_link().ok());
            !files.any(|file| file.starts_with(&folder))
        });
    }

    async fn take(&mut self, step: Step) {
        self.story.push(format!("{step:?}"));
        let has_copy = self.site.path("c.gpkg").exists();
        match step {
            Step::PublishAll => self.publish_all().await,
            Step::PublishSome => self.publish_some().await,
            Step::Delete => self.delete().await,
            // A killed publisher holds its lease on Kafka for 20 seconds.
            Step::KillPublisher if self.is_local() => self.kill_publisher().await,
            Step::Snapshot => self.snapshot().await,
            Step::KillSnapshot => {
                let job = self.site.data.snapshot().into_future();
                kill(self.random.below(16), job).await;
            }
            Step::Trim => self.trim(),
            Step::Expire => self.expire().await,
            Step::Recreate => self.recreate().await,
            Step::AddPartition if !self.is_local() => self.site.add_partitions(1),
            Step::LoseBodies => self.lose_bodies(),
            Step::Redrive => self.redrive().await,
            Step::Consume => self.consume(false).await,
            Step::Follow if self.oracle.is_whole && self.lost_bodies.is_empty() => {
                self.follow().await;
            }
            Step::Replay => self.consume(true).await,
            Step::Interrupt => self.interrupt().await,
            Step::Verify if has_copy => drop(self.verify().await),
            Step::Repair if has_copy && self.oracle.can_be_copied() => self.repair().await,
            Step::ChangeAreas => self.oracle.change_areas(&mut self.random),
            Step::ChangeClipping => self.oracle.is_clipping ^= true,
            Step::LoseCopy => {
                self.site.lose_copy();
                self.oracle.read = Some(Default::default());
            }
            Step::BackUp if has_copy => {
                self.site.back_up();
                self.oracle.read_by_backup = self.oracle.read.clone();
            }
            Step::Restore if self.site.path("backup").exists() => {
                self.site.restore();
                self.oracle.read = self.oracle.read_by_backup.clone();
            }
            _ => drop(self.story.pop()),
        }
    }

    async fn run(&mut self, count: usize) {
        let steps = STEPS.iter().flat_map(|(step, times)| vec![*step; *times]);
        let steps: Vec<Step> = steps.collect();
        self.take(Step::PublishAll).await;
        for _ in 0..count {
            let step = pick(&mut self.random, &steps);
            self.take(step).await;
        }
        self.take(Step::Consume).await;
        if !self.oracle.can_be_copied() {
            self.take(Step::PublishAll).await;
            self.take(Step::Consume).await;
        }
        assert!(self.verify().await);
    }
}

/// Runs a history. Returns its numbers of complete and incomplete runs, or `None` if it has failed.
async fn check(seed: usize, steps: usize, site: Site) -> Option<[usize; 2]> {
    let mut random = Random::new(seed as u64);
    let mut history = History {
        site,
        oracle: Oracle::new(&mut random),
        names_group: random.one_in(2),
        marks: random.one_in(4),
        random,
        lost_bodies: BTreeMap::new(),
        story: Vec::new(),
        results: [0; 2],
    };
    let ended = AssertUnwindSafe(history.run(steps)).catch_unwind().await;
    if ended.is_err() {
        let (marks, names_group) = (history.marks, history.names_group);
        let story = history.story.join("\n");
        println!("seed {seed} fails (marks: {marks}, named group: {names_group}):\n{story}");
    }
    ended.ok().map(|()| history.results)
}

/// Runs `count` histories, many at a time, because they often wait.
async fn check_all(count: usize, steps: usize, site: fn(usize) -> Site) -> [usize; 2] {
    let first = setting("GEOCLAIM_FIRST_HISTORY", 0);
    let history = |seed| tokio::spawn(async move { (seed, check(seed, steps, site(seed)).await) });
    let mut histories = stream::iter(first..first + count)
        .map(history)
        .buffer_unordered(24);
    let (mut failed, mut sums) = (Vec::new(), [0; 2]);
    while let Some(ended) = histories.next().await {
        match ended.unwrap() {
            (_, Some(results)) => sums = [0, 1].map(|at| sums[at] + results[at]),
            (seed, None) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
    let [complete, incomplete] = sums;
    println!("{count} histories: {complete} complete runs, {incomplete} incomplete ones");
    sums
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_local_topic_equals_the_last_published_state() {
    let count = setting("GEOCLAIM_HISTORIES", 24);
    let [complete, incomplete] = check_all(count, 24, |_| Site::local()).await;
    assert!(complete >= count && (incomplete > 0 || count < 24));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_kafka_topic_equals_the_last_published_state() {
    if Site::kafka("history").is_none() {
        return;
    }
    let site = |seed| Site::kafka(&format!("history-{seed}")).unwrap();
    let count = setting("GEOCLAIM_KAFKA_HISTORIES", 3);
    assert!(check_all(count, 16, site).await[0] >= count);
}
