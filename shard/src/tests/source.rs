//! A member of the simulated group. It stands for librdkafka and `common/src/kafka/source`, and
//! reports to the job's keeper in the same order. Its group rebalances cooperatively.
//!
//! It is a task, so it awaits the two things for which the keeper would block a polling thread: the
//! running calls, and the release.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Fault,
    clock::Stopwatch,
    stream::{
        Assignment, Decision, IncomingRecord, IntoSource, LogPosition, PolledSource,
        PositionKeeper, Prefilter, RecordView, SourceItem, SourceSettings, StoredRecord, Ticket,
        TicketResult, Watermark,
    },
};
use tokio::{sync::mpsc, time::sleep};

use super::{
    broker::BrokerClient,
    world::{Client, Milestone, SESSION_TIMEOUT, Session},
};
use crate::order::OrderedRun;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

type SettledTicket = (Arc<Assignment>, TicketResult);

#[derive(Default)]
struct ReadPartition {
    assignment: Arc<Assignment>,
    watermark: Watermark,
    next: i64,
    in_flight: usize,
    /// The offset to commit, with its label.
    stored: Option<(i64, String)>,
    /// Time since the revocation in which the member has found its session lost.
    lost: Option<Stopwatch>,
}

struct GroupSource {
    client: Client,
    prefilter: Arc<dyn Prefilter>,
    run: Arc<OrderedRun>,
    stop: Arc<AtomicBool>,
    events: mpsc::UnboundedSender<SourceItem>,
    settle: mpsc::UnboundedSender<SettledTicket>,
    settled: mpsc::UnboundedReceiver<SettledTicket>,
    session: Option<u64>,
    /// The last rebalance that this member has been through.
    generation: Option<u64>,
    partitions: BTreeMap<i32, ReadPartition>,
}

impl IntoSource for BrokerClient {
    type Source = PolledSource;

    fn into_source(self, prefilter: Arc<dyn Prefilter>) -> Result<PolledSource, Fault> {
        let client = self.0;
        let status = client.with_facts(|facts| {
            facts.runs += 1;
            facts.status.clone().unwrap()
        });
        let (events, received) = mpsc::unbounded_channel();
        let (settle, settled) = mpsc::unbounded_channel();
        let stop = Arc::default();

        let source = GroupSource {
            client,
            prefilter,
            run: status.ordered_run().unwrap(),
            stop: Arc::clone(&stop),
            events,
            settle,
            settled,
            session: None,
            generation: None,
            partitions: BTreeMap::new(),
        };
        tokio::spawn(source.poll_until_stopped());
        Ok(PolledSource::of_task(received, stop))
    }
}

impl GroupSource {
    async fn poll_until_stopped(mut self) {
        let mut last_commit = Stopwatch::start();
        while !self.is_stopped() {
            self.store_offsets();
            if self.is_lost() {
                self.hand_over(self.ids()).await;
                self.session = None;
            } else if self.client.has_broker() {
                self.follow_group().await;
                self.fetch();
                if last_commit.elapsed() >= COMMIT_INTERVAL {
                    self.commit();
                    last_commit = Stopwatch::start();
                }
            }
            sleep(POLL_INTERVAL).await;
        }

        let has_cause = self.client.with_facts(|facts| {
            facts.is_stopped || facts.may_restart || !facts.contested.is_empty()
        });
        if !has_cause {
            self.client.violate("leaves its group without a cause");
        }
        self.finish().await;
    }

    fn keeper(&self) -> &dyn PositionKeeper {
        self.prefilter.keeper().unwrap()
    }

    fn ids(&self) -> Vec<i32> {
        self.partitions.keys().copied().collect()
    }

    fn longest_call(&self) -> Duration {
        self.client.world().longest_call
    }

    /// Returns whether the service still works on a request of this member in one of some partitions.
    fn has_doubt_in(&self, ids: &[i32]) -> bool {
        let in_doubt = self.client.world().partitions_in_doubt(self.client.member);
        ids.iter().any(|id| in_doubt.contains(id))
    }

    /// Notes what the end of some partitions meets.
    fn note_milestones(&self, ids: &[i32]) {
        let has_doubt = self.has_doubt_in(ids);
        let world = &mut *self.client.world();
        let facts = &world.members[self.client.member];
        let mut retries = facts.running_retries.iter();
        if retries.any(|feature| ids.contains(&world.partition_of(feature))) {
            world.milestones.insert(Milestone::RebalanceInRetry);
        }
        if has_doubt && facts.is_stopped {
            world.milestones.insert(Milestone::StopInDoubt);
        } else if has_doubt {
            world.milestones.insert(Milestone::RebalanceInDoubt);
        }
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }

    fn is_lost(&self) -> bool {
        self.session
            .is_some_and(|number| !self.client.world().sessions.contains_key(&number))
    }

    /// Joins the group, and takes this member's part in a rebalance.
    async fn follow_group(&mut self) {
        let number = self.session.unwrap_or_else(|| self.join());
        self.session = Some(number);
        if self.generation == Some(self.client.world().generation) {
            return;
        }

        let mut revoked = self.ids();
        revoked.retain(|id| self.client.world().target_of(*id) != Some(number));
        if revoked.is_empty() {
            self.take_on(number);
        } else {
            self.hand_over(revoked).await;
            // librdkafka ends a revocation with an assignment, before it joins again.
            if !self.is_lost() {
                self.keeper().joined();
            }
        }
    }

    fn join(&self) -> u64 {
        let mut world = self.client.world();
        world.generation += 1;
        let number = world.generation;
        let session = Session {
            member: self.client.member,
            is_open: true,
            last_heartbeat: world.now,
            partitions: BTreeSet::new(),
        };
        world.sessions.insert(number, session);
        number
    }

    /// Takes those of its partitions that no other member still has.
    fn take_on(&mut self, number: u64) {
        let mut gained = Vec::new();
        {
            let mut world = self.client.world();
            self.generation = Some(world.generation);
            for id in world.ends().into_keys() {
                if world.target_of(id) == Some(number) && world.owner_of(id).is_none() {
                    world
                        .sessions
                        .get_mut(&number)
                        .unwrap()
                        .partitions
                        .insert(id);
                    gained.push((id, world.committed.get(&id).cloned().unwrap_or_default()));
                }
            }
        }

        // `Prefilter::assigned` is left out. It would block, and a handler lists no features for it.
        for (id, (committed, label)) in gained {
            self.client
                .note(format_args!("gets partition {id} at {committed}"));
            self.client.with_facts(|facts| {
                facts.partitions.insert(id);
                facts.saved.remove(&id);
                facts.contested.remove(&id);
            });

            let mut partition = ReadPartition {
                next: self.keeper().start_labelled(id, committed, Some(&label)),
                ..ReadPartition::default()
            };
            if partition.next != committed {
                partition.watermark.skip(partition.next - 1);
            }
            self.partitions.insert(id, partition);
        }
        self.client.with_facts(|facts| facts.is_late = false);
        self.keeper().joined();
    }

    fn fetch(&mut self) {
        for id in self.ids() {
            let next = self.partitions[&id].next;
            let log = self.client.world().logs[id as usize].offsets();
            let first = if (log.start..=log.end).contains(&next) {
                next
            } else {
                self.client.with_facts(|facts| facts.may_restart = true);
                self.keeper().missed();
                log.start
            };

            self.partitions.get_mut(&id).unwrap().next = log.end;
            for offset in first..log.end {
                let record = self.client.world().logs[id as usize].records[offset as usize].clone();
                self.pass(record);
            }
        }
    }

    fn pass(&mut self, record: StoredRecord) {
        let partition = self.partitions.get_mut(&record.partition).unwrap();
        let view = RecordView {
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            position: LogPosition {
                partition: record.partition,
                offset: record.offset,
                timestamp: record.timestamp,
            },
        };
        if self.prefilter.decide(&view) == Decision::Skip {
            return partition.watermark.skip(record.offset);
        }

        partition.watermark.begin(record.offset);
        partition.in_flight += 1;
        let assignment = Arc::clone(&partition.assignment);
        let _ = self.events.send(SourceItem::Record(IncomingRecord {
            key: record.key,
            value: record.value,
            headers: record.headers,
            timestamp: record.timestamp,
            defect: None,
            ticket: Ticket::new(
                record.partition,
                record.offset,
                0,
                assignment,
                self.settle.clone(),
            ),
        }));
    }

    fn store_offsets(&mut self) {
        while let Ok((assignment, ticket)) = self.settled.try_recv() {
            if let Some(partition) = self.partitions.get_mut(&ticket.partition)
                && Arc::ptr_eq(&partition.assignment, &assignment)
            {
                partition.in_flight -= 1;
                if ticket.done {
                    partition.watermark.done(ticket.offset);
                }
            }
        }

        let keeper = self.prefilter.keeper().unwrap();
        for (id, partition) in &mut self.partitions {
            if let Some(next) = partition.watermark.next()
                && let Some(next) = keeper.advance(*id, next)
                && partition
                    .stored
                    .as_ref()
                    .is_none_or(|(stored, _)| *stored != next)
            {
                partition.stored = Some((next, keeper.label(*id, next).unwrap_or_default()));
            }
        }
    }

    /// Commits the stored offsets, and those that the keeper asks for. Returns whether the broker has taken them.
    fn commit(&mut self) -> bool {
        if self.is_lost() || !self.client.has_broker() {
            return false;
        }

        let keeper = self.prefilter.keeper().unwrap();
        for (id, partition) in &mut self.partitions {
            if let Some(next) = keeper.due_commit(*id) {
                partition.stored = Some((next, keeper.label(*id, next).unwrap_or_default()));
                keeper.committed(*id, next);
            }
            if let Some(stored) = partition.stored.clone() {
                self.client.world().committed.insert(*id, stored);
            }
        }
        true
    }

    /// Gives up partitions that the group has revoked, or that this member has lost.
    async fn hand_over(&mut self, ids: Vec<i32>) {
        let begun = Stopwatch::start();
        self.end_calls(&ids).await;
        self.let_go(&ids, begun).await;

        // The coordinator does not wait for a member beyond its longest call.
        if begun.elapsed() >= self.longest_call() {
            self.return_partitions(&ids);
        }
        while self.keeper().delays_joining() && !self.is_stopped() {
            sleep(POLL_INTERVAL).await;
        }
        self.check_session(begun);
        self.return_partitions(&ids);
    }

    fn check_session(&mut self, begun: Stopwatch) {
        if self.is_lost() {
            for partition in self.partitions.values_mut() {
                partition.lost.get_or_insert(begun);
            }
        }
    }

    async fn finish(mut self) {
        let ids = self.ids();
        let begun = Stopwatch::start();
        for partition in self.partitions.values() {
            partition.assignment.end_soon();
        }
        self.wait_for_tickets(&ids, SourceSettings::default().drain_timeout)
            .await;
        self.end_calls(&ids).await;
        self.let_go(&ids, begun).await;

        let has_broker = self.client.has_broker();
        let mut world = self.client.world();
        match self.session {
            Some(number) if has_broker => world.end_session(number),
            Some(number) => drop(
                world
                    .sessions
                    .entry(number)
                    .and_modify(|session| session.is_open = false),
            ),
            None => {}
        }
    }

    async fn end_calls(&mut self, ids: &[i32]) {
        for id in ids {
            self.partitions[id].assignment.revoke();
        }
        self.store_offsets();
        self.keeper().end_calls(ids, Duration::ZERO, Duration::ZERO);

        let waiting = Stopwatch::start();
        let drain_timeout = SourceSettings::default().drain_timeout;
        self.note_milestones(ids);
        while self.run.awaits_calls(drain_timeout) && waiting.elapsed() < self.longest_call() {
            sleep(POLL_INTERVAL).await;
        }
        let may_wait = waiting.elapsed() < self.longest_call();
        if may_wait && self.has_doubt_in(ids) {
            self.client.violate("gives a partition up during a doubt");
        }
        let has_time = may_wait && !self.client.with_facts(|facts| facts.is_stopped);
        self.wait_for_tickets(ids, Duration::from_secs(1)).await;

        for feature in self.client.with_facts(|facts| facts.running_calls.clone()) {
            let partition = self.client.world().partition_of(&feature);
            if has_time && ids.contains(&partition) {
                self.client.violate(format_args!(
                    "gives partition {partition} up during a call for {feature}"
                ));
            }
        }
    }

    async fn wait_for_tickets(&mut self, ids: &[i32], longest: Duration) {
        let waiting = Stopwatch::start();
        while !self.is_lost() && waiting.elapsed() < longest {
            self.store_offsets();
            if ids.iter().all(|id| self.partitions[id].in_flight == 0) {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn let_go(&mut self, ids: &[i32], begun: Stopwatch) {
        // A commit waits for the broker until the session has timed out.
        while self.session.is_some() && !self.is_lost() && !self.commit() {
            sleep(POLL_INTERVAL).await;
        }

        self.check_session(begun);
        for id in ids {
            let partition = self.partitions.remove(id).unwrap();
            let mut lost_since = Duration::ZERO;
            if let Some(since) = partition.lost {
                lost_since = since.elapsed() + SESSION_TIMEOUT;
                self.client.note(format_args!("has lost partition {id}"));
            } else {
                if let Some((next, _)) = partition.stored {
                    self.keeper().committed(*id, next);
                }
                self.client.note(format_args!("releases partition {id}"));
            }
            self.run.release(*id, lost_since).await;
            self.client.with_facts(|facts| facts.partitions.remove(id));
        }
    }

    /// Lets the coordinator pass partitions on.
    fn return_partitions(&self, ids: &[i32]) {
        let mut world = self.client.world();
        if let Some(session) = self
            .session
            .and_then(|number| world.sessions.get_mut(&number))
        {
            session.partitions.retain(|id| !ids.contains(id));
            world.generation += 1;
        }
    }
}
