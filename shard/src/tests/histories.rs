//! Random histories of two or three handlers. Each must end with a right table, without a person.
//!
//! `SEEDS=FIRST..END` chooses other seeds. A seed repeats the steps, and the fate of each request. It
//! does not repeat the order of what one member does within a millisecond, which threads, hash maps and
//! `select!` decide. So a failing seed can need several runs to fail again.
//!
//! The histories stay within the limits of the manual: a late member is not killed before its check,
//! and reaches the store before it ends. Nor is a member killed with a request in doubt.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    panic::catch_unwind,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use fastrand::Rng;
use geoclaim_common::FaultKind;
use parking_lot::Mutex;

use super::{
    group::SimulatedGroup,
    model::{BORDERS, Event},
    service::SINK_TIMEOUT,
    world::{Milestone, SESSION_TIMEOUT},
};
use crate::CopyGap;

const SEEDS: Range<u64> = 0..200;
const FEATURES: usize = 12;
const STEPS: usize = 16;

/// Number of features in a flood. That is more than a checkpoint stores at once.
const FLOOD: usize = 300;

/// Time in which a running member begins to retry a refused change.
const FIRST_RETRY: Duration = Duration::from_secs(75);

const MILESTONES: [Milestone; 8] = [
    Milestone::FreezeInRetry,
    Milestone::RebalanceInRetry,
    Milestone::StopInDoubt,
    Milestone::RebalanceInDoubt,
    Milestone::TroubleInFlood,
    Milestone::ListWithoutNewcomer,
    Milestone::DelayBounded,
    Milestone::KillBounded,
];

/// Time for which a member still answers for the gap of a partition that it has given up.
const HANDED_OVER: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Trouble {
    Deploy,
    Kill,
    Freeze,
    Outage,
    FailedWrites,
    Flakiness,
    Refusal,
    Move,
    Trim,
    DeletedSnapshots,
    /// Another trouble meets a retry.
    Retry,
    Doubt,
    /// A member is stopped while it stands still.
    LateStop,
}

const TROUBLES: [Trouble; 13] = [
    Trouble::Deploy,
    Trouble::Kill,
    Trouble::Freeze,
    Trouble::Outage,
    Trouble::FailedWrites,
    Trouble::Flakiness,
    Trouble::Refusal,
    Trouble::Move,
    Trouble::Trim,
    Trouble::DeletedSnapshots,
    Trouble::Retry,
    Trouble::Doubt,
    Trouble::LateStop,
];

struct History {
    group: SimulatedGroup,
    random: Rng,
    /// Each history has only some kinds, so that they meet often.
    troubles: Vec<Trouble>,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let mut troubles = TROUBLES.to_vec();
        // A service that ignores known ids has a limit after a failure and a kill, and one after a reset.
        let skips_known_ids = random.u8(..5) == 0;
        if skips_known_ids {
            troubles = vec![
                Trouble::Deploy,
                Trouble::Kill,
                Trouble::Freeze,
                Trouble::Outage,
            ];
        } else if random.u8(..10) == 0 {
            troubles = vec![Trouble::Deploy];
        } else {
            troubles.retain(|trouble| *trouble == Trouble::Deploy || random.bool());
        }

        let mut group = SimulatedGroup::new(seed, random.usize(2..=4));
        group.world().skips_known_ids = skips_known_ids;
        if troubles.contains(&Trouble::Doubt) && random.u8(..3) > 0 {
            group.world().longest_call = 2 * SINK_TIMEOUT;
        }
        group.concurrent_calls = if random.bool() { 1 } else { 4 };
        // It also remembers an id for longer than the state does.
        group.publishes_old = random.u8(..4) == 0 && !skips_known_ids;
        Self {
            group,
            random,
            troubles,
        }
    }

    fn play(&mut self) {
        self.group.join();
        self.group.join();
        if self.troubles.contains(&Trouble::Refusal) && self.random.u8(..4) == 0 {
            self.begin_with_flood();
        }

        for _ in 0..STEPS {
            self.publish();
            self.pause(0..600);
            if self.random.u8(..5) == 0 {
                self.group.snapshot();
            }
            if self.random.bool() {
                let trouble = self.troubles[self.random.usize(..self.troubles.len())];
                self.cause(trouble);
            }
            self.group.publishes_old &= self.random.u8(..12) != 0;
            self.pause(0..4_000);
        }
        self.end();
    }

    /// The costs of a flood have bounds only without other troubles, so it comes first.
    fn begin_with_flood(&mut self) {
        self.group.flood(FLOOD);
        match self.random.u8(..3) {
            0 => self.group.check_delay_of_takeovers(),
            1 => self.group.check_cost_of_kill_after_healing(),
            _ => {}
        }
    }

    fn pause(&mut self, millis: Range<u64>) {
        self.group
            .run_for(Duration::from_millis(self.random.u64(millis)));
    }

    fn publish(&mut self) {
        let random = &mut self.random;
        for _ in 0..random.usize(..6) {
            if random.u8(..8) == 0 && !self.group.events.is_empty() {
                self.group.repeat(random.usize(..self.group.events.len()));
                continue;
            }

            // Versions grow with the time, and some events are late.
            let version = (self.group.events.len() / 4) as i64 + random.i64(0..3);
            self.group.publish(Event {
                feature: random.usize(..FEATURES),
                longitude: (random.u8(..5) > 0).then(|| random.u8(..4)),
                version: (random.u8(..3) > 0).then_some(version),
            });
        }
    }

    /// Returns the members that are not stopped.
    fn members(&self) -> Vec<usize> {
        let mut members = self.group.running();
        members.retain(|member| !self.group.world().members[*member].is_stopped);
        members
    }

    fn cause(&mut self, trouble: Trouble) {
        let members = self.members();
        match self.random.choice(members) {
            Some(member) => self.cause_for(member, trouble),
            None => drop(self.group.join()),
        }
    }

    fn cause_for(&mut self, member: usize, trouble: Trouble) {
        let members = self.members();
        if self.group.world().refusals.len() >= FLOOD {
            self.group
                .world()
                .milestones
                .insert(Milestone::TroubleInFlood);
        }
        let time = Duration::from_secs(self.random.u64(2..30));
        let end = self.group.now() + time;

        match trouble {
            Trouble::Deploy if members.len() < self.random.usize(2..=3) => drop(self.group.join()),
            Trouble::Deploy => self.stop(member),
            Trouble::Kill => {
                self.kill(member);
                self.group.join();
            }
            Trouble::Freeze => self.freeze(member, time),
            Trouble::FailedWrites => self.bounce_partitions_without_writes(end + SESSION_TIMEOUT),
            Trouble::Outage => {
                let (store, broker) =
                    [(true, false), (false, true), (true, true)][self.random.usize(..3)];
                let mut world = self.group.world();
                if store {
                    world.members[member].without_store_until = end;
                }
                if broker {
                    world.members[member].without_broker_until = end;
                }
                world.note(format_args!(
                    "member {member} loses the store: {store}, the broker: {broker}, for {time:?}"
                ));
            }
            Trouble::Flakiness => self.group.world().is_flaky = self.random.u8(..4) > 0,
            Trouble::Refusal => {
                let mut world = self.group.world();
                world.refusals.clear();
                for _ in 0..self.random.usize(..4) {
                    let feature = format!("f{}", self.random.usize(..FEATURES));
                    world.refusals.insert(feature, FaultKind::Rejected);
                }
            }
            Trouble::Move => self.group.move_border(self.random.usize(..BORDERS.len())),
            Trouble::Trim => {
                self.group.snapshot();
                self.group.trim();
            }
            Trouble::DeletedSnapshots => self.delete_old_snapshots(),
            Trouble::Retry => self.disturb_retry(),
            Trouble::Doubt => self.disturb_doubt(),
            Trouble::LateStop => {
                self.freeze(member, time + SESSION_TIMEOUT);
                self.stop(member);
            }
        }
    }

    /// Moves a feature to a longitude that most borders have, or else elsewhere.
    fn change(&mut self, feature: usize) {
        self.group.publish(Event {
            feature,
            longitude: Some([1, 1, 1, 3][self.random.usize(..4)]),
            version: None,
        });
    }

    /// Lets some changes fail, and causes a trouble for the member that retries them.
    fn disturb_retry(&mut self) {
        for _ in 0..4 {
            let feature = self.random.usize(..FEATURES);
            let refused = format!("f{feature}");
            self.group
                .world()
                .refusals
                .insert(refused, FaultKind::Rejected);
            self.change(feature);
        }

        let members = self.members();
        let retrying = |group: &SimulatedGroup| {
            let world = group.world();
            let mut members = members.iter().copied();
            members.find(|member| !world.members[*member].running_retries.is_empty())
        };
        let end = self.group.now() + FIRST_RETRY;
        self.group.world().holds_retries = true;
        self.group.run_until("a retry begins", |group| {
            retrying(group).is_some() || group.now() >= end
        });
        self.group.world().holds_retries = false;

        if self.random.bool() {
            self.group.world().refusals.clear();
        }
        if let Some(member) = retrying(&self.group) {
            let troubles = [Trouble::Freeze, Trouble::Deploy, Trouble::Kill];
            let trouble = troubles[self.random.usize(..troubles.len())];
            self.cause_for(member, trouble);
        }
    }

    /// Answers a change with 502, and changes its feature again. A deploy can follow before its write.
    fn disturb_doubt(&mut self) {
        let feature = self.random.usize(..FEATURES);
        let delay = Duration::from_secs(self.random.u64(1..SINK_TIMEOUT.as_secs() - 2));
        self.group
            .world()
            .bad_gateways
            .insert(format!("f{feature}"), delay);
        self.change(feature);
        self.pause(500..3_000);
        if self.random.bool() {
            self.change(feature);
        }

        let in_doubt = self
            .group
            .world()
            .pending_writes
            .last()
            .map(|write| write.member);
        if let Some(member) = in_doubt.filter(|member| self.members().contains(member)) {
            self.cause_for(member, Trouble::Deploy);
            self.change(feature);
        }
    }

    fn stop(&mut self, member: usize) {
        self.reconnect_store(member);
        self.group.stop(member);
    }

    fn reconnect_store(&self, member: usize) {
        let facts = &mut self.group.world().members[member];
        facts.without_store_until = Duration::ZERO;
        facts.without_writes_until = Duration::ZERO;
    }

    /// Lets a member stand still, if possible in a call, while its features change again.
    fn freeze(&mut self, member: usize, time: Duration) {
        self.publish();
        for _ in 0..5 {
            if self.group.world().members[member].running_calls.is_empty() {
                self.pause(50..100);
            }
        }
        self.group.freeze(member, time);
        for _ in 0..self.random.usize(..6) {
            self.publish();
        }
        if self.random.bool() {
            self.group.run_for(time);
        }
    }

    /// Lets a further member come and die while the store takes no write. The others get their partitions back.
    fn bounce_partitions_without_writes(&mut self, end: Duration) {
        let newcomer = self.group.join();
        self.pause(100..400);
        for member in self.members() {
            self.group.world().members[member].without_writes_until = end;
        }
        self.group.world().note("the store takes no writes");
        self.pause(500..3_000);
        self.kill(newcomer);
        if self.random.bool() {
            self.group.run_for(end.saturating_sub(self.group.now()));
        }
    }

    fn kill(&mut self, member: usize) {
        let has_doubt = !self.group.world().partitions_in_doubt(member).is_empty();
        if !has_doubt && !self.group.world().members[member].is_late {
            self.group.kill(member);
        }
    }

    /// A sweep waits for days, so the members that run have seen all snapshots. It does not wait for a stopped group.
    fn delete_old_snapshots(&mut self) {
        for member in self.members() {
            self.reconnect_store(member);
        }
        self.group.stop_all();
        self.publish();
        self.group.snapshot();
        self.group.delete_old_snapshots();
        self.group.join();
        self.group.join();
    }

    /// Ends all troubles, and leaves the group to itself.
    fn end(&mut self) {
        let group = &mut self.group;
        group.world().is_flaky = false;
        group.world().refusals.clear();
        group.world().bad_gateways.clear();
        group.run_until("the stopped members end", |group| {
            let members = group.running();
            members
                .iter()
                .all(|member| !group.world().members[*member].is_stopped)
        });

        if group.running().is_empty() {
            group.join();
        }
        group.catch_up();
        {
            let mut world = group.world();
            if world.list_left_in == Some(world.generation) {
                world.milestones.insert(Milestone::ListWithoutNewcomer);
            }
        }
        if self.has_missed_deletions() {
            return;
        }

        // The table can be right during an outage, but a member that is stopped in one cannot say so.
        let group = &mut self.group;
        group.run_until("the outages end", |group| {
            let members = group.running();
            let now = group.now();
            members.iter().all(|member| {
                let facts = &group.world().members[*member];
                facts.without_store_until.max(facts.without_broker_until) <= now
            })
        });
        group.heal();
        group.run_for(HANDED_OVER);
        let gaps = group.stop_all();
        group.check(
            gaps.iter().all(Option::is_none),
            "the members end without a gap",
        );
        let is_right = group.expected_table() == group.world().table;
        group.check(is_right, "the table stays right");
        self.check_calls();
    }

    /// Returns whether the group says that it must start over, and may do so.
    fn has_missed_deletions(&mut self) -> bool {
        let group = &mut self.group;
        let can_miss = self.troubles.contains(&Trouble::Trim) && group.model.has_forgotten;
        if !can_miss {
            return false;
        }
        group.run_for(Duration::from_secs(10));
        let mut members = group.running().into_iter();
        members.any(|member| group.gap_of(member) == Some(CopyGap::ForgottenDeletions))
    }

    fn check_calls(&self) {
        let group = &self.group;
        let calls = group.world().calls.clone();
        let called: BTreeSet<_> = calls.iter().filter_map(|call| call.number()).collect();
        let winners: BTreeSet<_> = group.model.winners().map(|(number, _)| number).collect();
        // Behind the oldest snapshot, a handler can get an old version once more.
        if !self.troubles.contains(&Trouble::DeletedSnapshots)
            && !self.troubles.contains(&Trouble::Trim)
        {
            group.check(called.is_subset(&winners), "the handler gets no loser");
        }

        if self.troubles == [Trouble::Deploy] {
            for (number, event) in group.model.winners() {
                let is_inside = event.longitude.is_some_and(|x| BORDERS[0][0].contains(&x));
                group.check(
                    !is_inside || called.contains(&number),
                    "the handler gets each winner",
                );
            }
        }
        if self.troubles == [Trouble::Deploy] && group.concurrent_calls == 1 {
            let is_needed = calls.iter().all(|call| call.is_upsert || call.was_held);
            group.check(is_needed, "the handler gets no needless removal");
        }
    }
}

fn seeds() -> Range<u64> {
    let Ok(range) = std::env::var("SEEDS") else {
        return SEEDS;
    };
    let (first, end) = range.split_once("..").expect("SEEDS=FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

#[test]
fn each_history_of_handlers_ends_with_a_right_table() {
    let seeds = seeds();
    let next = AtomicU64::new(seeds.start);
    let failed = Mutex::new(Vec::new());
    let reached = Mutex::new(BTreeMap::<Milestone, usize>::new());
    let play_seeds = || {
        while let seed = next.fetch_add(1, Ordering::Relaxed)
            && seeds.contains(&seed)
        {
            let play = || {
                let mut history = History::new(seed);
                history.play();
                std::mem::take(&mut history.group.world().milestones)
            };
            let Ok(milestones) = catch_unwind(play) else {
                failed.lock().push(seed);
                continue;
            };
            for milestone in milestones {
                *reached.lock().entry(milestone).or_default() += 1;
            }
        }
    };
    std::thread::scope(|threads| {
        threads.spawn(play_seeds);
        play_seeds();
    });

    let mut failed = failed.into_inner();
    failed.sort_unstable();
    assert_eq!(failed, [0_u64; 0], "the failed seeds of {seeds:?}");

    let reached = reached.into_inner();
    println!("seeds that reach each milestone: {reached:?}");
    // A few chosen seeds need not reach all.
    if seeds.end - seeds.start >= SEEDS.end - SEEDS.start {
        assert_eq!(Vec::from_iter(reached.into_keys()), MILESTONES);
    }
}
