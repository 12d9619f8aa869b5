//! Runs real consume jobs as the members of one group, in simulated time.
//!
//! Each member has a runtime of its own, whose time is paused. The test lets one after the other run
//! for a tick. A member stands still if it is left out, and dies with its runtime.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use geoclaim_common::{Clock as _, Fault, FaultKind, Timestamp, clock::SystemClock, store::Store};
use object_store::{ObjectStoreExt as _, memory::InMemory};
use parking_lot::MutexGuard;
use tokio::{runtime::Runtime, sync::watch, task::JoinHandle};

use super::{
    model::{BORDERS, Event, Model, Table, areas_of},
    store::StoreClient,
    world::{Client, GROUP, Milestone, PartitionLog, SharedWorld, TOPIC, World},
};
use crate::{
    Connection, Consumed, CopyGap, RegionEvent, SelectionHandle,
    parts::Snapshots,
    state::{CurrentState, GroupGaps},
};

const TICK: Duration = Duration::from_millis(100);

/// Age of an old record, in days. The state forgets a deletion after 35.
const OLD: i64 = 40;

/// Time in which a group must heal once nothing fails any more.
const HEALING_TIME: Duration = Duration::from_secs(900);

struct RunningMember {
    runtime: Runtime,
    job: JoinHandle<Result<Consumed, Fault>>,
    stop: watch::Sender<bool>,
    selection: SelectionHandle,
    /// The time up to which it has run.
    clock: Duration,
}

pub(super) struct SimulatedGroup {
    world: SharedWorld,
    store: Store,
    /// Writes snapshots and sweeps, and never fails.
    operator: (Runtime, Connection),
    members: BTreeMap<usize, RunningMember>,
    /// The result of each member that has ended by itself.
    pub(super) results: BTreeMap<usize, Consumed>,
    pub(super) model: Model,
    pub(super) events: Vec<Event>,
    pub(super) border: usize,
    pub(super) concurrent_calls: usize,
    /// Whether the next records are older than the state remembers a deletion.
    pub(super) publishes_old: bool,
    started: Timestamp,
}

fn paused_runtime() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true).build().unwrap()
}

impl SimulatedGroup {
    /// Begins with an empty topic that keeps a state, and without members.
    pub(super) fn new(seed: u64, partitions: usize) -> Self {
        // For the jitter of the members' pauses.
        fastrand::seed(seed);
        let world = World::new(seed, partitions);
        let store: Store = Arc::new(InMemory::new());
        let operator = Client::new(&world);
        operator.with_facts(|facts| facts.is_stopped = true);

        let mut group = Self {
            operator: (paused_runtime(), operator.connection(Arc::clone(&store))),
            world,
            store,
            members: BTreeMap::new(),
            results: BTreeMap::new(),
            model: Model::default(),
            events: Vec::new(),
            border: 0,
            concurrent_calls: 1,
            publishes_old: false,
            started: SystemClock.now(),
        };
        group.snapshot();
        group
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }

    pub(super) fn now(&self) -> Duration {
        self.world().now
    }

    pub(super) fn running(&self) -> Vec<usize> {
        self.members.keys().copied().collect()
    }

    /// Returns why a running member says that it is incomplete.
    pub(super) fn gap_of(&self, member: usize) -> Option<CopyGap> {
        let status = self.world().members[member].status.clone()?;
        status.now().gap
    }

    /// Returns whether `status` would say that the group is incomplete.
    pub(super) fn is_listed_as_incomplete(&self) -> bool {
        let gaps = GroupGaps::of(Snapshots::of(&self.store, TOPIC, None), GROUP);
        let partitions = self.world().logs.len();
        self.operator.0.block_on(gaps.has_any(partitions)).unwrap()
    }

    pub(super) fn expected_table(&self) -> Table {
        self.model
            .table(&self.world().ends(), &BORDERS[self.border][0])
    }
}

/// What happens to the topic.
impl SimulatedGroup {
    pub(super) fn publish(&mut self, event: Event) {
        self.events.push(event);
        self.repeat(self.events.len() - 1);
    }

    /// Sends the event with this number, for the first time or again.
    pub(super) fn repeat(&mut self, number: usize) {
        let event = self.events[number];
        self.model.day = if self.publishes_old { 0 } else { OLD };
        let time = self.started.as_millis() - (OLD - self.model.day) * 86_400_000;

        let mut world = self.world.lock();
        let record = world.append(event.record(number), Timestamp::from_millis(time));
        self.model.publish(record.partition, number, event);
        world.note(format_args!(
            "event {number} at {}:{}: {event:?}",
            record.partition, record.offset
        ));
    }

    pub(super) fn snapshot(&mut self) {
        let (runtime, connection) = &self.operator;
        let report = runtime
            .block_on(async { connection.snapshot().await })
            .unwrap();
        if report.written {
            self.model.day = OLD;
            self.model.snapshot();
            self.world().note("snapshot");
        }
    }

    fn state(&self) -> CurrentState {
        let (runtime, connection) = &self.operator;
        runtime
            .block_on(CurrentState::find(connection, &self.store))
            .unwrap()
    }

    /// Deletes the records of the last snapshot, whether or not the group has read them. A sweep
    /// waits for days, so no member is between its poll of the snapshots and that of the log.
    pub(super) fn trim(&mut self) {
        let begun = self.now();
        self.run_until("each member has been idle", |group| {
            let mut members = group.members.keys();
            members.all(|member| group.world().members[*member].idle_at > begun)
        });

        let manifest = self.state().manifest;
        let mut world = self.world();
        for (id, log) in (0..).zip(&mut world.logs) {
            log.start = manifest.offset(id);
        }
        world.note(format_args!("trim to {:?}", manifest.offsets));
        allow_restarts(&mut world);
    }

    /// Deletes all snapshots but the last. A sweep waits a day for that, so no takeover may be running.
    pub(super) fn delete_old_snapshots(&mut self) {
        let state = self.state();
        for number in &state.list.numbers {
            if *number != state.manifest.number {
                let key = state.snapshots.key(*number);
                self.operator.0.block_on(self.store.delete(&key)).unwrap();
            }
        }
        self.world().note("old snapshots deleted");
    }

    /// Replaces the topic with an empty one. The group keeps its offsets, as with a static member.
    pub(super) fn recreate_topic(&mut self) {
        self.model = Model::default();
        let mut world = self.world();
        world.topic_id = "cluster/second".to_owned();
        world.logs.fill(PartitionLog::default());
        allow_restarts(&mut world);
    }

    pub(super) fn move_border(&mut self, border: usize) {
        self.border = border;
        for member in self.members.values() {
            member.selection.set_areas(areas_of(&BORDERS[border][..1]));
        }
        let mut world = self.world();
        world.note(format_args!("border {:?}", BORDERS[border][0]));
        allow_restarts(&mut world);
    }
}

fn allow_restarts(world: &mut World) {
    for facts in &mut world.members {
        facts.may_restart = true;
    }
}

/// What happens to the members.
impl SimulatedGroup {
    /// Starts a member, and returns its number.
    pub(super) fn join(&mut self) -> usize {
        let client = Client::new(&self.world);
        client.note("starts");
        client.with_facts(|facts| facts.allowed_calls = self.concurrent_calls);
        let member = client.member;
        let selection = SelectionHandle::new(areas_of(&BORDERS[self.border][..1]));
        let (stop, stopped) = watch::channel(false);

        let runtime = paused_runtime();
        let store = Arc::new(StoreClient::new(&client, &self.store));
        let job = runtime.spawn(run_job(
            client,
            store,
            selection.clone(),
            self.concurrent_calls,
            stopped,
        ));
        let running = RunningMember {
            runtime,
            job,
            stop,
            selection,
            clock: self.now(),
        };
        self.members.insert(member, running);
        member
    }

    /// Sends a member the signal to stop. It ends within the next ticks.
    pub(super) fn stop(&mut self, member: usize) {
        self.members[&member].stop.send_replace(true);
        let mut world = self.world();
        world.members[member].is_stopped = true;
        world.note(format_args!("member {member} is stopped"));
    }

    pub(super) fn kill(&mut self, member: usize) {
        self.world().note(format_args!("member {member} is killed"));
        self.remove(member);
    }

    fn remove(&mut self, member: usize) {
        self.members.remove(&member);
        let mut world = self.world();
        world.members[member].status = None;
        world.members[member].partitions.clear();
        for session in world.sessions.values_mut() {
            session.is_open &= session.member != member;
        }
    }

    pub(super) fn freeze(&mut self, member: usize, time: Duration) {
        let mut world = self.world();
        world.members[member].frozen_until = world.now + time;
        if !world.members[member].running_retries.is_empty() {
            world.milestones.insert(Milestone::FreezeInRetry);
        }
        world.note(format_args!("member {member} stands still for {time:?}"));
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        let end = self.now() + time;
        while self.now() < end {
            self.tick(TICK);
        }
    }

    /// Runs until a condition holds.
    #[track_caller]
    pub(super) fn run_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        let begun = self.now();
        while !condition(self) {
            let waited = self.now() - begun;
            self.check(waited < HEALING_TIME, what);
            // What takes longer is a pause, in which the order of the members does not matter.
            self.tick(if waited.as_secs() < 20 {
                TICK
            } else {
                10 * TICK
            });
        }
    }

    fn tick(&mut self, time: Duration) {
        let begun = self.now();
        let mut ended = Vec::new();
        for (number, member) in &mut self.members {
            if begun < self.world.lock().members[*number].frozen_until {
                continue;
            }
            let missed = begun - member.clock;
            member.runtime.block_on(async {
                if !missed.is_zero() {
                    tokio::time::advance(missed).await;
                }
                tokio::time::sleep(time).await;
            });
            member.clock = begun + time;
            if member.job.is_finished() {
                ended.push((*number, (&mut member.job).now_or_never().unwrap().unwrap()));
            }
        }

        for (member, result) in ended {
            self.remove(member);
            match result {
                Ok(consumed) => {
                    let mut world = self.world.lock();
                    world.note(format_args!("member {member} ends with {:?}", consumed.gap));
                    if consumed.gap == Some(CopyGap::LateCalls) {
                        world.list_left_in = Some(world.generation);
                    }
                    self.results.insert(member, consumed);
                }
                Err(fault) => self
                    .world()
                    .violate(format!("member {member} fails: {fault}")),
            }
        }
        self.world().advance(time);
        let violation = self.world().violations.first().cloned();
        self.check(violation.is_none(), &violation.unwrap_or_default());
    }

    /// Returns whether the group has committed all records, and each partition is with its member.
    pub(super) fn has_read_all(&self) -> bool {
        let world = self.world();
        let is_read = world.ends().into_iter().all(|(id, end)| {
            let target = world.target_of(id).map(|number| &world.sessions[&number]);
            let is_taken = target.is_some_and(|session| {
                let facts = &world.members[session.member];
                facts.partitions.contains(&id) && facts.saved.contains(&id)
            });
            is_taken && world.committed_offset(id) == end
        });
        let mut members = self.members.keys().map(|member| &world.members[*member]);
        is_read
            && world.pending_writes.is_empty()
            && world.sessions.len() == self.members.len()
            && members.all(|facts| facts.running_calls.is_empty() && !facts.is_stopped)
    }

    pub(super) fn catch_up(&mut self) {
        self.run_until("the group reads all records", Self::has_read_all);
    }

    /// Runs until the table is right, and the members and the store say so.
    #[track_caller]
    pub(super) fn heal(&mut self) {
        self.run_until("the table becomes right", |group| {
            let expected = group.expected_table();
            group.has_read_all()
                && group.world().table == expected
                && group
                    .members
                    .keys()
                    .all(|member| group.gap_of(*member).is_none())
                && !group.is_listed_as_incomplete()
        });
    }

    /// Stops all members, and returns the gap that each ends with.
    pub(super) fn stop_all(&mut self) -> Vec<Option<CopyGap>> {
        let members = self.running();
        for member in &members {
            self.stop(*member);
        }
        self.run_until("the members end", |group| group.members.is_empty());
        members
            .iter()
            .map(|member| self.results[member].gap)
            .collect()
    }

    /// Fails the test with the seed and all that has happened.
    #[track_caller]
    pub(super) fn check(&self, holds: bool, what: &str) {
        if !holds {
            let expected = self.expected_table();
            let gaps: Vec<_> = self
                .members
                .keys()
                .map(|member| (member, self.gap_of(*member)))
                .collect();
            let world = self.world();
            panic!(
                "{}\nseed {}: {what}\n   table {:?}\nexpected {expected:?}\n    gaps {gaps:?}",
                world.trace.join("\n"),
                world.seed,
                world.table,
            );
        }
    }
}

impl Drop for SimulatedGroup {
    /// A status has a connection, which has the world.
    fn drop(&mut self) {
        for member in self.running() {
            self.remove(member);
        }
    }
}

/// Runs a member until it is stopped. As a supervisor would, starts it again after an outage at its start.
async fn run_job(
    client: Client,
    store: Store,
    selection: SelectionHandle,
    concurrent_calls: usize,
    mut stopped: watch::Receiver<bool>,
) -> Result<Consumed, Fault> {
    let job = loop {
        let handler = client.clone();
        let job = client
            .connection(Arc::clone(&store))
            .consume_with(async move |event: RegionEvent| handler.clone().handle(event).await)
            .group(GROUP)
            .selection(&selection)
            .concurrent_calls(concurrent_calls);
        match job.open().await {
            Err(fault) if fault.kind == FaultKind::Unavailable => {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            job => break job?,
        }
    };

    client.with_facts(|facts| facts.status = Some(job.status()));
    let shutdown = async move { drop(stopped.wait_for(|is_stopped| *is_stopped).await) };
    job.run_until(shutdown).await
}
