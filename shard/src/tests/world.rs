//! All that the members of a simulated group share: the topic, the coordinator and the service's table.
//!
//! The world also watches the members from outside, and notes each rule that one of them breaks.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    hash::{DefaultHasher, Hash, Hasher as _},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use geoclaim_common::{
    FaultKind, Timestamp,
    stream::{MemoryTopic, OutgoingRecord, StoredRecord},
};
use parking_lot::{Mutex, MutexGuard};

use super::model::{Offsets, Table};
use crate::{ConsumeStatus, topics::partitioning::partition_of_key};

pub(super) const TOPIC: &str = "features";
pub(super) const GROUP: &str = "group";

/// Time without a heartbeat after which the coordinator drops a member.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The usual `max.poll.interval.ms`. It is short, so that some calls and doubts outlast it.
pub(super) const LONGEST_CALL: Duration = Duration::from_secs(20);

/// Longest pause between two requests of one conditional write.
const CONFLICT_PAUSE: Duration = Duration::from_millis(100);

pub(crate) type SharedWorld = Arc<Mutex<World>>;

#[derive(Default)]
pub(crate) struct World {
    pub(super) seed: u64,
    /// Time since the start of the simulation.
    pub(super) now: Duration,
    /// Whether some requests and calls fail, or are slow.
    pub(super) is_flaky: bool,

    pub(super) topic_id: String,
    pub(super) logs: Vec<PartitionLog>,
    pub(super) dead_letters: MemoryTopic,
    /// The offset of the group in each partition, with its label.
    pub(super) committed: BTreeMap<i32, (i64, String)>,
    /// The members that the coordinator knows, by the numbers of their sessions.
    pub(super) sessions: BTreeMap<u64, Session>,
    /// Grows with each rebalance.
    pub(super) generation: u64,
    /// Time for which a revocation waits for a call: `max.poll.interval.ms`.
    pub(super) longest_call: Duration,

    pub(super) table: Table,
    pub(super) calls: Vec<Call>,
    /// Whether the service ignores each event id that it has applied, as a side effect does.
    pub(super) skips_known_ids: bool,
    pub(super) known_ids: BTreeSet<String>,
    /// The features whose calls never end.
    pub(super) hanging: BTreeSet<String>,
    /// The features whose calls end only when they leave this list.
    pub(super) held: BTreeSet<String>,
    /// The features for which the service fails.
    pub(super) refusals: BTreeMap<String, FaultKind>,
    /// The features of a [flood](super::floods), whose calls are always quick.
    pub(super) flood: BTreeSet<String>,
    /// Whether the calls of retries end only when this is reset.
    pub(super) holds_retries: bool,
    /// The features whose next call gets a 502, each with the time after which its write comes.
    pub(super) bad_gateways: BTreeMap<String, Duration>,
    pub(super) pending_writes: Vec<PendingWrite>,

    /// Number of times that a member has read the checkpoint of a partition.
    pub(super) checkpoint_reads: usize,
    pub(super) members: Vec<MemberFacts>,
    pub(super) trace: Vec<String>,
    pub(super) violations: Vec<String>,
    pub(super) milestones: BTreeSet<Milestone>,
    /// The rebalance after which a late member has last ended, and left its list in the store.
    pub(super) list_left_in: Option<u64>,
}

/// A rare situation that the random histories must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Milestone {
    FreezeInRetry,
    RebalanceInRetry,
    StopInDoubt,
    RebalanceInDoubt,
    /// A member that has more than 256 failed features meets a random trouble.
    TroubleInFlood,
    ListWithoutNewcomer,
    DelayBounded,
    KillBounded,
}

/// The write of a request that has got a 502.
pub(super) struct PendingWrite {
    pub(super) member: usize,
    pub(super) due: Duration,
    pub(super) feature: String,
    /// Number of the event of an upsert; `None` for a removal.
    pub(super) upsert: Option<usize>,
}

#[derive(Clone, Default)]
pub(super) struct PartitionLog {
    /// The records before this offset are trimmed.
    pub(super) start: i64,
    pub(super) records: Vec<StoredRecord>,
}

pub(super) struct Session {
    pub(super) member: usize,
    /// Whether its client still exists, and so sends heartbeats.
    pub(super) is_open: bool,
    pub(super) last_heartbeat: Duration,
    pub(super) partitions: BTreeSet<i32>,
}

/// A call that the service has answered.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) at: Duration,
    pub(super) feature: String,
    pub(super) event_id: String,
    pub(super) is_upsert: bool,
    pub(super) is_accepted: bool,
    /// Whether the table had the feature before.
    pub(super) was_held: bool,
}

/// The connections of one member, and what the world has seen of it.
#[derive(Default)]
pub(super) struct MemberFacts {
    pub(super) status: Option<ConsumeStatus>,
    pub(super) frozen_until: Duration,
    pub(super) without_store_until: Duration,
    /// Until then, it can read the store, but its writes fail.
    pub(super) without_writes_until: Duration,
    pub(super) without_broker_until: Duration,
    pub(super) is_stopped: bool,

    /// Number of sources that it has opened: one for each run.
    pub(super) runs: u64,
    /// The partitions that its source has.
    pub(super) partitions: BTreeSet<i32>,
    /// The partitions whose checkpoint it has written since their assignment.
    pub(super) saved: BTreeSet<i32>,
    /// Those whose checkpoint somebody else has written since then.
    pub(super) contested: BTreeSet<i32>,
    /// Whether a trim, another topic or another selection can end its run.
    pub(super) may_restart: bool,
    /// Whether one of its calls has ended for a partition that it had lost, and it has not joined since.
    pub(super) is_late: bool,
    pub(super) allowed_calls: usize,
    /// The features for which it has a call.
    pub(super) running_calls: BTreeSet<String>,
    /// Those of them whose call is a retry beside the engine.
    pub(super) running_retries: BTreeSet<String>,
    pub(super) open_requests: usize,
    pub(super) last_answer: Duration,
    pub(super) store_writes: usize,
    /// When it last ran without an open request. It has no older view of the topic or the store.
    pub(super) idle_at: Duration,
    /// The starts of the log at that time.
    pub(super) known_starts: Offsets,
}

impl PartitionLog {
    pub(super) fn offsets(&self) -> Range<i64> {
        self.start..self.records.len() as i64
    }
}

impl World {
    pub(crate) fn new(seed: u64, partitions: usize) -> SharedWorld {
        Arc::new(Mutex::new(Self {
            seed,
            topic_id: "cluster/first".to_owned(),
            logs: vec![PartitionLog::default(); partitions],
            longest_call: LONGEST_CALL,
            ..Self::default()
        }))
    }

    pub(super) fn partition_of(&self, feature: &str) -> i32 {
        partition_of_key(feature.as_bytes(), self.logs.len())
    }

    /// Appends a record to the partition of its key, and returns it as stored.
    pub(crate) fn append(&mut self, sent: OutgoingRecord, time: Timestamp) -> StoredRecord {
        let partition = partition_of_key(sent.key.as_deref().unwrap(), self.logs.len());
        let log = &mut self.logs[partition as usize];
        let record = StoredRecord {
            partition,
            offset: log.offsets().end,
            timestamp: Some(time),
            key: sent.key,
            value: sent.value,
            headers: sent.headers,
        };
        log.records.push(record.clone());
        record
    }

    pub(super) fn offsets(&self) -> BTreeMap<i32, Range<i64>> {
        (0..)
            .zip(self.logs.iter().map(PartitionLog::offsets))
            .collect()
    }

    pub(super) fn ends(&self) -> Offsets {
        (0..)
            .zip(self.logs.iter().map(|log| log.offsets().end))
            .collect()
    }

    pub(super) fn committed_offset(&self, partition: i32) -> i64 {
        self.committed.get(&partition).map_or(0, |(next, _)| *next)
    }

    /// Returns the session to which the coordinator wants to give a partition.
    pub(super) fn target_of(&self, partition: i32) -> Option<u64> {
        let place = (partition as usize).checked_rem(self.sessions.len())?;
        self.sessions.keys().nth(place).copied()
    }

    /// Returns the member to which the coordinator has given a partition.
    pub(super) fn owner_of(&self, partition: i32) -> Option<usize> {
        let mut sessions = self.sessions.values();
        let session = sessions.find(|session| session.partitions.contains(&partition))?;
        Some(session.member)
    }

    /// Returns the partitions in which the service still works on a request of a member.
    pub(super) fn partitions_in_doubt(&self, member: usize) -> BTreeSet<i32> {
        let writes = self.pending_writes.iter();
        writes
            .filter(|write| write.member == member)
            .map(|write| self.partition_of(&write.feature))
            .collect()
    }

    /// Notes and returns whether a member writes a feature of a partition that it has lost.
    pub(super) fn note_lateness(&mut self, member: usize, feature: &str) -> bool {
        let is_late = self.owner_of(self.partition_of(feature)) != Some(member);
        self.members[member].is_late |= is_late;
        is_late
    }

    fn finish_due_writes(&mut self) {
        let now = self.now;
        let writes = self.pending_writes.extract_if(.., |write| write.due <= now);
        for write in writes.collect::<Vec<_>>() {
            self.note_lateness(write.member, &write.feature);
            self.note(format_args!(
                "the request of member {} sets {} to {:?}",
                write.member, write.feature, write.upsert
            ));
            match write.upsert {
                Some(number) => self.table.insert(write.feature, number),
                None => self.table.remove(&write.feature),
            };
        }
    }

    pub(super) fn end_session(&mut self, number: u64) {
        if self.sessions.remove(&number).is_some() {
            self.generation += 1;
        }
    }

    /// Lets time pass for the coordinator. A client sends its heartbeats from a thread of its own.
    pub(super) fn advance(&mut self, time: Duration) {
        self.now += time;
        self.finish_due_writes();

        let mut expired = Vec::new();
        for (number, session) in &mut self.sessions {
            let member = &self.members[session.member];
            if session.is_open && self.now >= member.frozen_until.max(member.without_broker_until) {
                session.last_heartbeat = self.now;
            } else if self.now - session.last_heartbeat > SESSION_TIMEOUT {
                expired.push((*number, session.member));
            }
        }
        for (number, member) in expired {
            self.note(format_args!("member {member} times out"));
            self.end_session(number);
        }

        let starts: Offsets = (0..).zip(self.logs.iter().map(|log| log.start)).collect();
        for member in &mut self.members {
            let silent_since = member.last_answer.max(member.frozen_until) + time;
            if member.open_requests == 0 && self.now > silent_since + CONFLICT_PAUSE {
                member.idle_at = self.now;
                member.known_starts.clone_from(&starts);
            }
        }
    }

    pub(super) fn note(&mut self, event: impl fmt::Display) {
        self.trace
            .push(format!("{:7.2} s  {event}", self.now.as_secs_f64()));
    }

    pub(super) fn violate(&mut self, rule: String) {
        self.note(format_args!("VIOLATION: {rule}"));
        self.violations.push(rule);
    }
}

/// One member's way to the world.
#[derive(Clone)]
pub(crate) struct Client {
    pub(super) world: SharedWorld,
    pub(super) member: usize,
}

impl Client {
    pub(crate) fn new(world: &SharedWorld) -> Self {
        let members = &mut world.lock().members;
        members.push(MemberFacts::default());
        Self {
            world: Arc::clone(world),
            member: members.len() - 1,
        }
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }

    pub(super) fn with_facts<T>(&self, work: impl FnOnce(&mut MemberFacts) -> T) -> T {
        work(&mut self.world().members[self.member])
    }

    pub(super) fn note(&self, event: impl fmt::Display) {
        self.world()
            .note(format_args!("member {} {event}", self.member));
    }

    pub(super) fn violate(&self, rule: impl fmt::Display) {
        self.world()
            .violate(format!("member {} {rule}", self.member));
    }

    /// Returns the random numbers for one request. They depend on its subject and its time, and not
    /// on its place among the other requests of that moment, which threads can change.
    pub(super) fn draw(&self, subject: impl Hash) -> fastrand::Rng {
        let world = self.world();
        let mut hasher = DefaultHasher::new();
        (world.seed, world.now, self.member, subject).hash(&mut hasher);
        fastrand::Rng::with_seed(hasher.finish())
    }

    /// Returns whether a request can fail or be slow. That of a stopped member cannot: the
    /// manual states the limit of a late member that cannot reach the store until it ends.
    pub(super) fn is_flaky(&self) -> bool {
        let world = self.world();
        world.is_flaky && !world.members[self.member].is_stopped
    }

    pub(super) fn has_broker(&self) -> bool {
        let world = self.world();
        world.now >= world.members[self.member].without_broker_until
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {}", self.member)
    }
}
