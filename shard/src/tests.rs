//! Gives one random log to the state, a handler and a router, and compares each with a model of the
//! ordering rule after each step. Needs no broker.
//!
//! `PROPTEST_CASES` sets the number of logs, and `PROPTEST_RNG_SEED` draws other ones.
//!
//! The logs stay within the limits of the manual. A snapshot takes no time, a feature stays in its
//! partition and has fewer than 128 changes, and no handler misses a forgotten deletion. A
//! resync reads each partition from its own last snapshot.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, LazyLock},
};

use geoclaim_common::{Timestamp, stream::OutgoingRecord};
use geoclaim_consumer::areas::{Area, AreaSet};
use geoclaim_geometry::Bbox;
use proptest::{collection::vec, option, prelude::*, test_runner::RngSeed};

use super::{
    order::tests::{HandlerMember, Inbox},
    route::tests::RouterMember,
};
use crate::state::ListedLog;

const PARTITIONS: i32 = 2;

/// A feature is at one of the longitudes 0 to 3. For each border, these are the longitudes of the
/// two regions. The handler has the first region.
const BORDERS: [[Range<u8>; 2]; 3] = [[0..2, 1..3], [0..1, 1..3], [1..3, 2..4]];

type Offsets = BTreeMap<i32, i64>;

/// For each feature id, the number of the event whose content it has.
type Table = BTreeMap<String, usize>;

#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    pub(super) feature: usize,
    /// A deletion has none.
    pub(super) longitude: Option<u8>,
    pub(super) version: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Publish(Event),
    /// Sends an earlier event again.
    Repeat(usize),
    Wait {
        days: i64,
    },
    Snapshot,
    SnapshotOfRegion(usize),
    /// Leaves only the last snapshot, and trims the records that the handler has committed, or all.
    Sweep {
        trims_unread: bool,
    },
    Handle {
        partition: i32,
        records: i64,
        commits: bool,
        /// Whether each change becomes a dead letter.
        fails: bool,
    },
    Route {
        partition: i32,
        records: i64,
    },
    ReplaceHandler {
        is_killed: bool,
        border: Option<usize>,
    },
    ReplaceRouter {
        border: Option<usize>,
    },
    /// The router gets its partitions again within its run.
    Rebalance,
}

fn logs() -> impl Strategy<Value = Vec<Step>> {
    // Most events are of one feature, so that they meet.
    let feature = prop_oneof![Just(0), 0..3_usize];
    let event = (
        feature,
        option::weighted(0.65, 0..4_u8),
        option::of(0..4_i64),
    )
        .prop_map(|(feature, longitude, version)| Event {
            feature,
            longitude,
            version,
        });
    let border = || option::of(0..BORDERS.len());
    let fails = prop::bool::weighted(0.15);
    let handle = (0..PARTITIONS, 1..9_i64, any::<bool>(), fails).prop_map(
        |(partition, records, commits, fails)| Step::Handle {
            partition,
            records,
            commits,
            fails,
        },
    );
    let route = (0..PARTITIONS, 1..9_i64)
        .prop_map(|(partition, records)| Step::Route { partition, records });
    let replace = (any::<bool>(), border())
        .prop_map(|(is_killed, border)| Step::ReplaceHandler { is_killed, border });
    let step = prop_oneof![
        10 => event.prop_map(Step::Publish),
        2 => (0..20_usize).prop_map(Step::Repeat),
        4 => prop::sample::select(&[1, 35, 36, 90]).prop_map(|days| Step::Wait { days }),
        5 => Just(Step::Snapshot),
        2 => (0..2_usize).prop_map(Step::SnapshotOfRegion),
        1 => any::<bool>().prop_map(|trims_unread| Step::Sweep { trims_unread }),
        4 => handle,
        4 => route,
        2 => replace,
        1 => border().prop_map(|border| Step::ReplaceRouter { border }),
        2 => Just(Step::Rebalance),
    ];
    vec(step, 1..70)
}

impl Event {
    fn partition(self) -> i32 {
        self.feature as i32 % PARTITIONS
    }

    /// Returns its record. The number is the event id, and also the latitude.
    pub(super) fn record(self, number: usize) -> OutgoingRecord {
        let id = format!("f{}", self.feature);
        let version = self
            .version
            .map(|version| format!(r#""version":{version},"#))
            .unwrap_or_default();
        let content = match self.longitude {
            Some(x) => format!(
                r#""bbox":[{x},{number},{x},{number}],"geometry":{{"type":"Point","coordinates":[{x},{number}]}}"#
            ),
            None => r#""deleted":true"#.to_owned(),
        };
        let text = format!(r#"{{"feature_id":"{id}","event_id":"{number}",{version}{content}}}"#);
        OutgoingRecord {
            key: Some(id.into()),
            value: Some(text.into()),
            headers: Vec::new(),
        }
    }
}

/// The oracle: "Which change wins" in `docs/concepts/state.md`. It calls no code of the product.
#[derive(Default)]
struct Model {
    day: i64,
    /// The winners that the state remembers of each feature.
    histories: BTreeMap<usize, Vec<Winner>>,
    /// For each record of each partition, its event if that has won.
    log: [Vec<Option<Winner>>; PARTITIONS as usize],
}

#[derive(Clone, Copy)]
struct Winner {
    number: usize,
    event: Event,
    day: i64,
    is_in_snapshot: bool,
}

impl Model {
    fn publish(&mut self, number: usize, event: Event) {
        let history = self.histories.entry(event.feature).or_default();
        let last = history.last().and_then(|winner| winner.event.version);
        let highest = history
            .iter()
            .filter_map(|winner| winner.event.version)
            .max();
        let wins = match (event.version, last, highest) {
            _ if history.iter().any(|winner| winner.number == number) => false,
            (Some(version), Some(last), _) => version > last,
            (Some(version), None, Some(highest)) => version >= highest,
            _ => true,
        };
        let winner = wins.then_some(Winner {
            number,
            event,
            day: self.day,
            is_in_snapshot: false,
        });
        history.extend(winner);
        self.log[event.partition() as usize].push(winner);
    }

    fn snapshot(&mut self) {
        self.histories.retain(|_, history| {
            let last = history.last_mut().unwrap();
            let was_in_snapshot = std::mem::replace(&mut last.is_in_snapshot, true);
            !(last.event.longitude.is_none() && was_in_snapshot && self.day - last.day > 35)
        });
    }

    /// Returns the features at some longitudes, before some offsets.
    fn table(&self, offsets: &Offsets, longitudes: &Range<u8>) -> Table {
        let mut table = Table::new();
        for (id, end) in offsets {
            for winner in self.log[*id as usize][..*end as usize].iter().flatten() {
                let id = format!("f{}", winner.event.feature);
                match winner.event.longitude {
                    Some(longitude) if longitudes.contains(&longitude) => {
                        table.insert(id, winner.number)
                    }
                    _ => table.remove(&id),
                };
            }
        }
        table
    }
}

fn areas_of(regions: &[Range<u8>]) -> Arc<AreaSet> {
    let area = |longitudes: &Range<u8>| {
        let [west, east] = [longitudes.start, longitudes.end].map(|edge| f64::from(edge) - 0.5);
        Area::from_bbox(
            format!("{longitudes:?}"),
            &Bbox::new(west, -1.0, east, 80.0).unwrap(),
        )
    };
    Arc::new(AreaSet::new(regions.iter().map(area).collect()))
}

static HANDLED: LazyLock<[Arc<AreaSet>; 3]> =
    LazyLock::new(|| BORDERS.map(|regions| areas_of(&regions[..1])));
static ROUTED: LazyLock<[Arc<AreaSet>; 3]> =
    LazyLock::new(|| BORDERS.map(|regions| areas_of(&regions)));

fn table_of(log: &ListedLog) -> Table {
    log.rows(&log.now)
        .into_iter()
        .filter_map(|row| Some((row.entry.feature_id, row.bbox?[1] as usize)))
        .collect()
}

/// A group with one member at a time, and its table.
struct HandlerGroup {
    member: Option<HandlerMember>,
    inbox: Arc<Inbox>,
    table: Table,
    border: usize,
    committed: Offsets,
    /// Before these offsets, the table can be ahead or behind: after a kill, and behind the oldest
    /// snapshot.
    exact_from: Offsets,
    /// Whether the group can always tell which features the table has.
    is_undisturbed: bool,
    /// Whether changes have failed since the last takeover.
    has_failures: bool,
}

impl HandlerGroup {
    async fn stop(&mut self, is_killed: bool) {
        if let Some(member) = self.member.take()
            && !is_killed
        {
            self.committed = member.offsets();
            member.release().await;
        }
        self.is_undisturbed &= !is_killed;
    }

    async fn start(&mut self, source: &ListedLog, model: &Model) {
        let store = source.now.snapshots.store.clone();
        let member = HandlerMember::new(source, store, &HANDLED[self.border], &self.inbox);
        for (id, snapshot) in member.take_over(source, &self.committed).await.unwrap() {
            self.exact_from
                .insert(id, snapshot.max(self.exact_from[&id]));
        }
        self.committed = member.offsets();
        self.member = Some(member);
        self.has_failures = false;
        self.check(model);
    }

    /// Returns the next records of a partition. Starts a member if none runs.
    async fn next_records(
        &mut self,
        source: &ListedLog,
        model: &Model,
        id: i32,
        records: i64,
    ) -> Range<i64> {
        if self.member.is_none() {
            self.start(source, model).await;
        }
        let start = self.member.as_ref().unwrap().offsets()[&id];
        start..source.now.span.offsets[&id].end.min(start + records)
    }

    async fn fail(&mut self, source: &ListedLog, model: &Model, id: i32, records: i64) -> i64 {
        let end = self.next_records(source, model, id, records).await.end;
        let member = self.member.as_ref().unwrap();
        member.read_and_fail(source, id, end).await;
        self.has_failures = true;
        self.is_undisturbed = false;
        self.exact_from.insert(id, end.max(self.exact_from[&id]));
        self.check(model);
        end
    }

    async fn read(&mut self, source: &ListedLog, model: &Model, id: i32, records: i64) -> i64 {
        let Range { start, end } = self.next_records(source, model, id, records).await;
        let member = self.member.as_ref().unwrap();
        member.read(source, id, end).await;
        let got: Vec<_> = self
            .inbox
            .0
            .lock()
            .iter()
            .map(|change| change.position.offset)
            .collect();
        for offset in start.max(self.exact_from[&id])..end {
            match model.log[id as usize][offset as usize].map(|winner| winner.event.longitude) {
                // The repeat of a failed event is its next chance.
                None if self.has_failures => {}
                None => assert!(!got.contains(&offset), "the handler got a loser"),
                Some(Some(longitude)) if BORDERS[self.border][0].contains(&longitude) => {
                    assert!(got.contains(&offset), "the handler lacks a winner")
                }
                Some(_) => {}
            }
        }
        self.exact_from.insert(id, end.max(self.exact_from[&id]));
        self.check(model);
        end
    }

    fn check(&mut self, model: &Model) {
        for change in self.inbox.0.lock().drain(..) {
            if change.state().is_some() {
                let number = change.event_id.split('@').next().unwrap().parse().unwrap();
                self.table.insert(change.feature_id, number);
            } else if self.table.remove(&change.feature_id).is_none() {
                assert!(!self.is_undisturbed, "the handler got a needless removal");
            }
        }
        let member = self.member.as_ref().unwrap();
        if self.has_failures && member.gap().is_some() {
            return;
        }
        let offsets = member.offsets();
        if offsets
            .iter()
            .all(|(id, next)| *next >= self.exact_from[id])
        {
            let expected = model.table(&offsets, &BORDERS[self.border][0]);
            assert_eq!(self.table, expected, "the handler");
            assert_eq!(member.gap(), None, "the table is right");
        }
    }
}

struct Deployment {
    model: Model,
    events: Vec<Event>,
    source: ListedLog,
    handler: HandlerGroup,
    router: RouterMember,
    routed_border: usize,
}

impl Deployment {
    fn new() -> Self {
        let source = ListedLog::new(PARTITIONS);
        Self {
            model: Model::default(),
            events: Vec::new(),
            handler: HandlerGroup {
                member: None,
                inbox: Arc::default(),
                table: Table::new(),
                border: 0,
                committed: source.now.span.starts(),
                exact_from: source.now.span.starts(),
                is_undisturbed: true,
                has_failures: false,
            },
            router: RouterMember::new(&source, &ROUTED[0]),
            routed_border: 0,
            source,
        }
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_millis(self.model.day * 86_400_000)
    }

    async fn take(&mut self, step: Step) {
        let time = self.time();
        match step {
            Step::Publish(event) => {
                self.events.push(event);
                self.publish(self.events.len() - 1);
            }
            Step::Repeat(_) if self.events.is_empty() => {}
            Step::Repeat(number) => self.publish(number % self.events.len()),
            Step::Wait { days } => self.model.day += days,
            Step::Snapshot => {
                self.model.snapshot();
                self.source.write_snapshot(time).await;
            }
            Step::SnapshotOfRegion(number) => self.router.topics[number].write_snapshot(time).await,
            Step::Sweep { trims_unread } => self.sweep(trims_unread).await,
            Step::Handle {
                partition,
                records,
                commits,
                fails,
            } => {
                let Self {
                    handler,
                    source,
                    model,
                    ..
                } = self;
                let end = if fails {
                    handler.fail(source, model, partition, records).await
                } else {
                    handler.read(source, model, partition, records).await
                };
                if commits {
                    self.handler.committed.insert(partition, end);
                }
            }
            Step::Route { partition, records } => {
                let end = self.source.now.span.offsets[&partition].end;
                let end = end.min(self.router.offsets[&partition] + records);
                self.router.read(&self.source, partition, end, time);
                self.check_regions();
            }
            Step::ReplaceHandler { is_killed, border } => {
                self.handler.stop(is_killed).await;
                self.handler.border = border.unwrap_or(self.handler.border);
                self.handler.start(&self.source, &self.model).await;
            }
            Step::ReplaceRouter { border } => {
                self.routed_border = border.unwrap_or(self.routed_border);
                self.router.restart();
                self.replace_router().await;
            }
            Step::Rebalance => self.replace_router().await,
        }
    }

    fn publish(&mut self, number: usize) {
        let event = self.events[number];
        self.model.publish(number, event);
        self.source
            .append(event.partition(), event.record(number), self.time());
        let expected = self.model.table(&self.source.now.span.ends(), &(0..4));
        assert_eq!(table_of(&self.source), expected, "the state");
    }

    /// A sweep waits for days. So a running job has seen all snapshots, and one that is behind the
    /// last snapshot has been stopped.
    async fn sweep(&mut self, trims_unread: bool) {
        let mut state = self.source.now.clone();
        let last = state.manifest.clone();
        let is_behind = |offsets: &Offsets| offsets.iter().any(|(id, at)| *at < last.offset(*id));
        let has_run = self.handler.member.is_some();
        if is_behind(&self.handler.committed) {
            self.handler.stop(true).await;
        }
        if let Some(member) = &self.handler.member {
            for number in &self.source.now.list.numbers {
                state.manifest = self.source.snapshots[*number as usize].0.clone();
                member.observe(&state);
            }
        }
        let mut before = self.handler.committed.clone();
        if trims_unread && !(has_run && state.has_forgotten_since(&before)) {
            before = last.offsets.clone();
        }
        self.source.sweep(&before);
        if has_run && self.handler.member.is_none() {
            self.handler.start(&self.source, &self.model).await;
        }
        if is_behind(&self.router.offsets) {
            self.replace_router().await;
        }
    }

    async fn replace_router(&mut self) {
        let areas = &ROUTED[self.routed_border];
        self.router
            .take_over(&self.source, areas, self.time())
            .await;
        self.check_regions();
    }

    fn check_regions(&self) {
        for (topic, longitudes) in self.router.topics.iter().zip(&BORDERS[self.routed_border]) {
            let expected = self.model.table(&self.router.offsets, longitudes);
            assert_eq!(table_of(topic), expected, "the region {longitudes:?}");
        }
    }
}

/// Takes some steps, and then lets the handler and the router read to the end.
fn play(steps: &[Step]) {
    static RUNTIME: LazyLock<tokio::runtime::Runtime> =
        LazyLock::new(|| tokio::runtime::Runtime::new().unwrap());
    RUNTIME.block_on(async {
        let mut deployment = Deployment::new();
        for step in steps {
            deployment.take(*step).await;
        }
        if deployment.handler.has_failures {
            let restart = Step::ReplaceHandler {
                is_killed: false,
                border: None,
            };
            deployment.take(restart).await;
        }
        let records = steps.len() as i64;
        for partition in 0..PARTITIONS {
            deployment
                .take(Step::Handle {
                    partition,
                    records,
                    commits: true,
                    fails: false,
                })
                .await;
            deployment.take(Step::Route { partition, records }).await;
        }
    });
}

fn publish(longitude: Option<u8>, version: Option<i64>) -> Step {
    Step::Publish(Event {
        feature: 0,
        longitude,
        version,
    })
}

const HANDLE: Step = Step::Handle {
    partition: 0,
    records: 9,
    commits: true,
    fails: false,
};

const WEEKS: Step = Step::Wait { days: 36 };

#[test]
fn a_late_event_brings_a_deleted_feature_back_only_after_a_snapshot_has_dropped_the_deletion() {
    let late = publish(Some(0), Some(3));
    play(&[
        publish(Some(0), Some(5)),
        publish(None, None),
        Step::Snapshot,
        WEEKS,
        HANDLE,
        late,
        HANDLE,
        Step::Snapshot,
        late,
    ]);
}

#[test]
fn a_handler_behind_the_only_snapshot_loses_a_feature_whose_deletion_that_has_dropped() {
    let first = publish(Some(0), Some(5));
    let deletion = publish(None, None);
    let forget = [Step::Snapshot, WEEKS, Step::Snapshot];
    let sweep = [
        Step::Snapshot,
        Step::Sweep {
            trims_unread: false,
        },
    ];
    let late = publish(Some(0), Some(3));
    play(&[&[first, deletion, HANDLE, late][..], &forget, &sweep].concat());
    let far_away = publish(Some(3), None);
    play(&[&[first, HANDLE, deletion][..], &forget, &[far_away], &sweep].concat());
}

#[test]
fn a_move_after_a_kill_ends_right_although_the_uncommitted_records_are_then_trimmed() {
    play(&[
        publish(Some(1), None),
        Step::Handle {
            partition: 0,
            records: 1,
            commits: false,
            fails: false,
        },
        Step::ReplaceHandler {
            is_killed: true,
            border: Some(1),
        },
        Step::Snapshot,
        Step::Sweep { trims_unread: true },
    ]);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 500,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_state_a_handler_and_each_region_follow_the_ordering_rule(steps in logs()) {
        play(&steps);
    }
}
