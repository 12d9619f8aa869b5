//! Load test of consumer groups that are already running. It reads only their committed offsets,
//! so their sinks can be anything.

use std::{
    collections::BTreeMap,
    future::Future,
    ops::Range,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::FutureExt as _;
use geoclaim_common::{
    Clock as _, Fault, FaultKind,
    clock::{Stopwatch, SystemClock},
    store::Store,
    stream::{EnvelopeWriter, GroupPosition, GroupProgress},
    task::blocking,
};
use serde::Serialize;

use crate::{report::LoadReport, run::LoadPublisher};

/// Time between two reads of the offsets.
const INTERVAL: Duration = Duration::from_millis(250);

type PartitionPositions = BTreeMap<i32, GroupPosition>;

/// Function that reads the position of a group in each partition. It blocks.
pub type PositionReader = Arc<dyn Fn() -> Result<PartitionPositions, Fault> + Send + Sync>;

/// Result of a load test of running groups.
#[derive(Debug, Serialize)]
pub struct GroupTestReport {
    /// Prefix of the feature ids.
    pub run: String,
    /// Events whose records were sent, without duplicates.
    pub sent: u64,
    /// Events whose records the broker has acknowledged.
    pub acknowledged: u64,
    /// Defective features that the publisher has rejected.
    pub rejected: u64,
    /// Events that the publisher could not deliver.
    pub failed: u64,
    /// Duration of publishing, in seconds.
    pub publish_seconds: f64,
    /// Published events per second.
    pub publish_events_per_second: f64,
    /// Published GeoJSON per second, in megabytes.
    pub publish_megabytes_per_second: f64,
    /// The result of each group.
    pub groups: Vec<GroupResult>,
}

impl GroupTestReport {
    /// Returns whether all events were delivered, each group has caught up, and none says that it
    /// is incomplete.
    pub fn has_passed(&self) -> bool {
        let has_passed =
            |group: &GroupResult| group.has_caught_up() && group.incomplete != Some(true);
        self.failed == 0 && self.acknowledged == self.sent && self.groups.iter().all(has_passed)
    }
}

/// What one group has done during the test.
#[derive(Debug, Default, Serialize)]
pub struct GroupResult {
    /// Name of the group.
    pub group: String,
    /// Topic that it reads.
    pub topic: String,
    /// Group of the router that fills this topic.
    pub router: Option<String>,
    /// Records that it has committed.
    pub read: u64,
    /// Those records per second, until it had caught up or the test gave up.
    pub records_per_second: f64,
    /// Largest number of offsets that it was behind.
    pub largest_lag: u64,
    /// Time from the last event until it had committed all; `None` if it has not caught up.
    pub catch_up_seconds: Option<f64>,
    /// Whether it says that its sink is incomplete; `None` if that is unknown.
    pub incomplete: Option<bool>,
    /// Offsets that it has committed, by partition.
    #[serde(skip)]
    pub offsets: BTreeMap<i32, Range<i64>>,
    /// Its largest lag in each second; `None` for a second without an answer of the brokers.
    #[serde(skip)]
    pub(crate) lags: Vec<Option<u64>>,
    /// Time from the start of the test until the last read of its offsets.
    #[serde(skip)]
    elapsed: Duration,
}

impl GroupResult {
    /// Sets the number of records among its offsets.
    pub fn set_read(&mut self, records: u64) {
        self.read = records;
        self.records_per_second = records as f64 / self.elapsed.as_secs_f64();
    }

    fn has_caught_up(&self) -> bool {
        self.catch_up_seconds.is_some()
    }
}

/// Group whose offsets the test follows.
pub struct FollowedGroup {
    result: GroupResult,
    positions: PositionReader,
    /// Positions when the last event had reached its topic. Other publishers can keep writing.
    goal: Option<PartitionPositions>,
}

impl FollowedGroup {
    /// Names a group. The test must also follow the group of its `router`.
    pub fn new(
        topic: String,
        group: String,
        router: Option<String>,
        positions: PositionReader,
    ) -> Self {
        let result = GroupResult {
            group,
            topic,
            router,
            ..GroupResult::default()
        };
        Self {
            result,
            positions,
            goal: None,
        }
    }

    async fn read_positions(&self) -> Result<PartitionPositions, Fault> {
        let read = Arc::clone(&self.positions);
        blocking(move || read()).await
    }

    /// Notes the positions at a time since the start. `last_event` is the time of the last event,
    /// once that has reached the group's topic.
    fn note(
        &mut self,
        positions: &PartitionPositions,
        elapsed: Duration,
        last_event: Option<Duration>,
    ) {
        let result = &mut self.result;
        for (partition, position) in positions {
            let first = position.next..position.next;
            result.offsets.entry(*partition).or_insert(first).end = position.next;
        }
        let read = result.offsets.values().map(|read| read.end - read.start);
        let read = read.sum::<i64>().max(0).unsigned_abs();
        result.elapsed = elapsed;
        result.set_read(read);

        let lag = GroupProgress::of(positions.values()).unread;
        let second = elapsed.as_secs() as usize;
        result.largest_lag = result.largest_lag.max(lag);
        result.lags.resize(second + 1, None);
        result.lags[second] = result.lags[second].max(Some(lag));

        let Some(last_event) = last_event else {
            return;
        };
        let goal = self.goal.get_or_insert_with(|| positions.clone());
        let is_reached = goal.iter().all(|(partition, goal)| {
            let position = positions.get(partition);
            position.is_some_and(|position| position.next >= goal.end)
        });
        if is_reached {
            result.catch_up_seconds = Some(elapsed.saturating_sub(last_event).as_secs_f64());
        }
    }
}

/// Publishes events for the set duration or until `shutdown` completes. Then waits until each group
/// has caught up, for at most the timeout of the settings, or until `shutdown` completes during that wait.
///
/// # Errors
/// Returns an error if the publisher stops, or if the offsets cannot be read.
pub async fn test_groups(
    publisher: LoadPublisher,
    mut groups: Vec<FollowedGroup>,
    store: Store,
    topic: Arc<dyn EnvelopeWriter>,
    shutdown: impl Future<Output = ()>,
) -> Result<GroupTestReport, Fault> {
    for group in &mut groups {
        let positions = group.read_positions().await?;
        // The first read counts as one interval, so that no rate is divided by 0.
        group.note(&positions, INTERVAL, None);
    }

    let shutdown = shutdown.shared();
    let clock = Stopwatch::start();
    let last_event = OnceLock::new();
    let mut report = LoadReport::default();
    let publishing = async {
        let started = SystemClock.now();
        publisher
            .publish(store, topic, started, shutdown.clone(), &mut report)
            .await?;
        last_event.get_or_init(|| clock.elapsed());
        Ok(())
    };
    // A shutdown before the last event ends only the publishing.
    let giving_up = async {
        shutdown.clone().await;
        if last_event.get().is_none() {
            std::future::pending::<()>().await;
        }
    };
    let following = async {
        tokio::select! {
            followed = follow(&mut groups, &clock, &last_event, publisher.settings.catch_up_timeout) => followed,
            () = giving_up => Ok(()),
        }
    };
    tokio::try_join!(publishing, following)?;

    let progress = publisher.progress()();
    Ok(GroupTestReport {
        run: publisher.settings.run,
        sent: progress.sent,
        acknowledged: progress.acknowledged,
        rejected: report.rejected,
        failed: report.failed,
        publish_seconds: report.publish_seconds,
        publish_events_per_second: report.publish_events_per_second,
        publish_megabytes_per_second: report.publish_megabytes_per_second,
        groups: groups.into_iter().map(|group| group.result).collect(),
    })
}

/// Reads the offsets until all groups have caught up, or `timeout` has passed since the last event.
async fn follow(
    groups: &mut [FollowedGroup],
    clock: &Stopwatch,
    last_event: &OnceLock<Duration>,
    timeout: Duration,
) -> Result<(), Fault> {
    loop {
        // Only offsets that are read after these two facts can show that a group has caught up.
        let last_event = last_event.get().copied();
        let behind: Vec<String> = groups
            .iter()
            .filter(|group| !group.result.has_caught_up())
            .map(|group| group.result.group.clone())
            .collect();
        let is_late = last_event.is_some_and(|last| clock.elapsed() - last > timeout);
        if behind.is_empty() || is_late {
            return Ok(());
        }

        tokio::time::sleep(INTERVAL).await;
        for group in groups.iter_mut() {
            if group.result.has_caught_up() {
                continue;
            }
            let router = group.result.router.as_ref();
            let is_routed = router.is_none_or(|router| !behind.contains(router));
            match group.read_positions().await {
                Ok(positions) => {
                    group.note(
                        &positions,
                        clock.elapsed(),
                        last_event.filter(|_| is_routed),
                    );
                }
                // A test can interrupt the brokers on purpose.
                Err(fault) if fault.kind == FaultKind::Unavailable => {}
                Err(fault) => return Err(fault),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    fn position(next: i64, end: i64) -> PartitionPositions {
        BTreeMap::from([(0, GroupPosition::of(next, &(0..end)))])
    }

    /// Returns a group that gets these answers, and then the last one for ever.
    fn scripted(
        name: &str,
        router: Option<&str>,
        answers: Vec<Result<PartitionPositions, Fault>>,
    ) -> FollowedGroup {
        let answers = Mutex::new(answers);
        let read = move || {
            let mut answers = answers.lock();
            if answers.len() > 1 {
                answers.remove(0)
            } else {
                Ok(answers[0].as_ref().unwrap().clone())
            }
        };
        let router = router.map(str::to_owned);
        FollowedGroup::new("topic".into(), name.into(), router, Arc::new(read))
    }

    async fn follow_after_the_last_event(groups: &mut [FollowedGroup], timeout: Duration) {
        let last_event = OnceLock::from(Duration::ZERO);
        follow(groups, &Stopwatch::start(), &last_event, timeout)
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn a_region_without_lag_has_not_caught_up_while_its_router_is_behind() {
        let mut groups = [
            scripted("router", None, vec![Ok(position(3, 9))]),
            scripted("region", Some("router"), vec![Ok(position(2, 2))]),
        ];

        follow_after_the_last_event(&mut groups, 3 * INTERVAL).await;

        assert_eq!(groups[0].result.largest_lag, 6);
        assert_eq!(groups[1].result.catch_up_seconds, None);
    }

    #[tokio::test]
    async fn a_group_catches_up_despite_an_outage_and_the_records_of_another_publisher() {
        let outage = Err(Fault::unavailable("no broker answers"));
        let answers = vec![Ok(position(3, 9)), outage, Ok(position(9, 11))];
        let mut groups = [scripted("shard", None, answers)];

        follow_after_the_last_event(&mut groups, Duration::from_secs(60)).await;

        assert!(groups[0].result.has_caught_up());
        assert_eq!(groups[0].result.read, 6);
    }
}
