//! Random histories of a dataset and its regional copy. After each run to the end of the topic, the
//! copy must equal the last published state within its areas, or the result must say that it may not.
//!
//! The same holds for the table of a handler. `tests/long/histories` runs more of them.

mod components;
mod consuming;
mod handling;
mod losses;
mod mistakes;
mod oracle;
mod publishing;
mod repeats;
mod restoring;
mod source;
mod steps;

use std::{future::poll_fn, ops::Range, panic::AssertUnwindSafe, pin::pin, task::Poll};

use futures_util::{FutureExt as _, StreamExt as _, stream};
use geoclaim::EventOrder;
use geoclaim_tests::random::Random;

use crate::support::{directory::DirectoryArchive, seeds, site::Site};
use handling::CachingHandler;
use oracle::{DatasetTruth, Oracle};
use source::Editor;

/// What follows the topic.
#[derive(Clone, Copy, PartialEq)]
enum HistorySubject {
    Copy,
    /// A handler with a cache. The publishers store patches.
    Handler,
}

struct History {
    subject: HistorySubject,
    handler: CachingHandler,
    random: Random,
    site: Site,
    oracle: Oracle,
    editor: Editor,
    /// With the order by feature, the uploads of the publishers are slow.
    order: EventOrder,
    /// Group of the consumer's own choice.
    group: Option<String>,
    /// Whether the consumer marks features that leave.
    marks: bool,
    /// Backup of the directory.
    archive: Option<(DirectoryArchive, DatasetTruth)>,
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
}

/// Runs a history. Returns its numbers of complete runs, incomplete runs and applied patches, or
/// `None` if it has failed.
async fn check(
    subject: HistorySubject,
    seed: usize,
    steps: usize,
    site: Site,
) -> Option<[usize; 3]> {
    let mut random = Random::new(seed as u64);
    let mut history = History {
        subject,
        handler: CachingHandler::default(),
        oracle: Oracle::new(&mut random),
        editor: Editor {
            top_version: random.one_in(3).then_some(0),
        },
        group: random.one_in(2).then(|| site.data.topic_name().into()),
        marks: random.one_in(4),
        order: [EventOrder::Input, EventOrder::Feature][seed % 2],
        random,
        site,
        archive: None,
        story: Vec::new(),
        results: [0; 2],
    };
    let ended = AssertUnwindSafe(history.run(steps)).catch_unwind().await;
    if ended.is_err() {
        let (marks, names_group) = (history.marks, history.group.is_some());
        let story = history.story.join("\n");
        println!("seed {seed} fails (marks: {marks}, named group: {names_group}):\n{story}");
    }
    let [complete, incomplete] = history.results;
    ended
        .ok()
        .map(|()| [complete, incomplete, history.handler.patches])
}

/// Runs many histories at a time, because they often wait.
async fn check_all(
    subject: HistorySubject,
    seeds: Range<usize>,
    steps: usize,
    site: fn(usize) -> Site,
) -> [usize; 3] {
    let count = seeds.len();
    let history =
        |seed| tokio::spawn(async move { (seed, check(subject, seed, steps, site(seed)).await) });
    let mut histories = stream::iter(seeds).map(history).buffer_unordered(24);
    let (mut failed, mut sums) = (Vec::new(), [0; 3]);
    while let Some(ended) = histories.next().await {
        match ended.unwrap() {
            (_, Some(results)) => sums = [0, 1, 2].map(|at| sums[at] + results[at]),
            (seed, None) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
    let [complete, incomplete, patches] = sums;
    println!(
        "{count} histories: {complete} complete runs, {incomplete} incomplete ones, {patches} patches"
    );
    assert!(complete >= count);
    sums
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_local_topic_equals_the_last_published_state() {
    let site = |_| Site::local_in("data");
    let [_, incomplete, _] = check_all(HistorySubject::Copy, seeds(24), 24, site).await;
    assert!(incomplete > 0 || seeds(24).len() < 24);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_with_patches_on_a_local_topic_ends_with_the_last_published_state() {
    let site = |_| Site::local_in("data");
    let [_, _, patches] = check_all(HistorySubject::Handler, seeds(12), 24, site).await;
    assert!(patches > 0 || seeds(12).len() < 12);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_kafka_topic_equals_the_last_published_state() {
    if Site::kafka("history").is_none() {
        return;
    }
    let site = |seed| Site::kafka(&format!("history-{seed}")).unwrap();
    check_all(HistorySubject::Copy, seeds(3), 16, site).await;
}
