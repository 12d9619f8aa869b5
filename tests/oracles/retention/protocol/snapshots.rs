//! Model of the sweep of a topic with a state: snapshots, their removal, and trimming.
//!
//! The first record refers to a body, which is old from the beginning; the other model covers its
//! publisher. Later records replace its feature or change another one. A writer of snapshots, the
//! sweep and a loading consumer take their steps in any order, and the sweep can be killed. One
//! fault can happen: a snapshot is damaged, or its writer skips an unreadable batch.
//!
//! The model has no grace period, so it shows that the rules hold without one.

use stateright::{Checker, DiscoveryClassification, HasDiscoveries, Model, Property};

const RECORDS: u8 = 2;
const SNAPSHOTS: usize = 4;

const HAS_BODY: &str = "every snapshot has its body";
const HAS_PARTS: &str = "every manifest has its parts";
const HAS_STATE: &str = "an intact snapshot and the log give the state";
const LOADS: &str = "a load of less than a day finds its snapshot and the later records";
const KEEPS_SKIPPED: &str = "the log keeps a record that a snapshot has skipped";

/// Rule of the sweep. A test can remove one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StateRule {
    /// The sweep reads all kept snapshots, not only the newest.
    ReadAllKept,
    /// After it has read the log, the sweep checks that the log continues the newest snapshot.
    CheckGap,
    StopAtDamage,
    KeepTwo,
    /// A replaced snapshot stays for a day.
    KeepForADay,
    /// The sweep removes the snapshots that it has not read before it deletes bodies.
    RemoveBeforeBodies,
    /// Parts without a manifest stay until another snapshot has their number.
    WaitForNumber,
    /// The sweep trims below the oldest kept snapshot, not below the newest.
    TrimBelowOldest,
    TrimOnlyBehindComplete,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct ModelSnapshot {
    /// Offset after its last record.
    next: u8,
    refers: bool,
    /// Offset of a record that it lacks, which makes it incomplete.
    skipped: Option<u8>,
    is_damaged: bool,
    has_parts: bool,
    /// Whether it was replaced more than a day ago.
    is_expired: bool,
}

/// What the sweep has learned from the snapshots and the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct SweepKnowledge {
    /// Numbers of the oldest kept snapshot and of the newest one.
    kept: (usize, usize),
    is_referenced: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum SweepStage {
    ReadLog,
    CheckGap,
    Remove,
    Trim,
    DeleteBody,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct StateWorld {
    has_body: bool,
    start: u8,
    end: u8,
    /// Offset of the record that replaces the feature with the body.
    replaced_at: Option<u8>,
    manifests: [Option<ModelSnapshot>; SNAPSHOTS],
    /// Snapshot whose parts are written, but not its manifest.
    unfinished: Option<ModelSnapshot>,
    /// Number of the snapshot that a consumer loads.
    loaded: Option<usize>,
    sweep: Option<(SweepStage, SweepKnowledge)>,
    had_fault: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum StateStep {
    Append {
        replaces: bool,
    },
    /// The broker deletes the oldest record.
    Expire,
    WriteParts {
        skips: bool,
    },
    WriteManifest,
    Damage(usize),
    Load,
    /// A day passes, which ends each load.
    Day,
    Sweep,
    KillSweep,
}

#[derive(Clone, Copy, Debug)]
struct StateProtocol {
    is_kept_forever: bool,
    left_out: Option<StateRule>,
}

impl StateWorld {
    /// Returns the snapshots with their numbers, the newest first.
    fn snapshots(&self) -> impl Iterator<Item = (usize, ModelSnapshot)> {
        let numbered = self.manifests.into_iter().enumerate().rev();
        numbered.filter_map(|(number, snapshot)| Some((number, snapshot?)))
    }

    fn newest(&self) -> usize {
        self.snapshots().next().unwrap().0
    }

    fn intact(&self) -> Option<(usize, ModelSnapshot)> {
        self.snapshots().find(|(_, snapshot)| !snapshot.is_damaged)
    }

    fn write_parts(&mut self, skips: bool) -> Option<()> {
        let (_, base) = self.intact()?;
        let read = base.next.max(self.start)..self.end;
        let is_replaced = self.replaced_at.is_some_and(|at| read.contains(&at));
        if skips && (self.had_fault || read.is_empty()) {
            return None;
        }
        self.had_fault |= skips;
        self.unfinished = Some(ModelSnapshot {
            next: self.end,
            refers: (base.refers || read.contains(&0)) && !is_replaced,
            skipped: base.skipped.or(skips.then_some(read.start)),
            has_parts: true,
            ..ModelSnapshot::default()
        });
        Some(())
    }
}

impl StateProtocol {
    fn has(&self, rule: StateRule) -> bool {
        self.left_out != Some(rule)
    }

    /// Takes the first step of the sweep. Returns `None` if it refuses.
    fn read_snapshots(&self, world: &StateWorld) -> Option<SweepKnowledge> {
        let least = if self.has(StateRule::KeepTwo) { 2 } else { 1 };
        let kept = world.snapshots().enumerate().filter(|(rank, (_, of))| {
            *rank < least || (!of.is_expired && self.has(StateRule::KeepForADay))
        });
        let mut known = SweepKnowledge {
            kept: (0, world.newest()),
            is_referenced: false,
        };
        for (rank, (number, snapshot)) in kept {
            known.kept.0 = number;
            if snapshot.is_damaged && self.has(StateRule::StopAtDamage) {
                return None;
            }
            let is_read = !snapshot.is_damaged && (rank == 0 || self.has(StateRule::ReadAllKept));
            known.is_referenced |= is_read && snapshot.refers;
        }
        Some(known)
    }

    /// Takes the next step of the sweep. Returns `None` at its end.
    fn sweep(&self, world: &mut StateWorld) -> Option<(SweepStage, SweepKnowledge)> {
        let Some((stage, mut known)) = world.sweep else {
            return Some((SweepStage::ReadLog, self.read_snapshots(world)?));
        };
        let (oldest, newest) = known.kept;
        let next = match stage {
            SweepStage::ReadLog => {
                known.is_referenced |= world.start == 0;
                SweepStage::CheckGap
            }
            SweepStage::CheckGap => {
                if world.start > world.manifests[newest]?.next && self.has(StateRule::CheckGap) {
                    return None;
                }
                SweepStage::Remove
            }
            SweepStage::Remove => {
                if self.has(StateRule::RemoveBeforeBodies) {
                    world.manifests[..oldest].fill(None);
                }
                if let Some(unfinished) = &mut world.unfinished {
                    unfinished.has_parts &= self.has(StateRule::WaitForNumber);
                }
                SweepStage::Trim
            }
            SweepStage::Trim => {
                let behind = match self.has(StateRule::TrimBelowOldest) {
                    true => world.manifests[oldest]?,
                    false => world.manifests[newest]?,
                };
                let is_safe =
                    behind.skipped.is_none() || !self.has(StateRule::TrimOnlyBehindComplete);
                if self.is_kept_forever && is_safe {
                    world.start = world.start.max(behind.next);
                }
                SweepStage::DeleteBody
            }
            SweepStage::DeleteBody => {
                world.has_body &= known.is_referenced;
                return None;
            }
        };
        Some((next, known))
    }
}

impl Model for StateProtocol {
    type State = StateWorld;
    type Action = StateStep;

    fn init_states(&self) -> Vec<StateWorld> {
        let mut manifests = [None; SNAPSHOTS];
        manifests[0] = Some(ModelSnapshot {
            has_parts: true,
            ..ModelSnapshot::default()
        });
        vec![StateWorld {
            has_body: true,
            start: 0,
            end: 1,
            replaced_at: None,
            manifests,
            unfinished: None,
            loaded: None,
            sweep: None,
            had_fault: false,
        }]
    }

    fn actions(&self, world: &StateWorld, steps: &mut Vec<StateStep>) {
        steps.extend([StateStep::Day, StateStep::Sweep, StateStep::KillSweep]);
        if world.end < RECORDS {
            steps.extend([false, true].map(|replaces| StateStep::Append { replaces }));
        }
        if world.unfinished.is_some() {
            steps.push(StateStep::WriteManifest);
        } else if world.newest() + 1 < SNAPSHOTS {
            steps.extend([false, true].map(|skips| StateStep::WriteParts { skips }));
        }
        if !world.had_fault && world.snapshots().count() > 1 {
            steps.extend(world.snapshots().map(|(of, _)| StateStep::Damage(of)));
        }
        if self.is_kept_forever {
            steps.push(StateStep::Load);
        } else if world.start < world.end {
            steps.push(StateStep::Expire);
        }
    }

    fn next_state(&self, before: &StateWorld, step: StateStep) -> Option<StateWorld> {
        let mut world = before.clone();
        let newest = world.newest();
        match step {
            StateStep::Append { replaces } => {
                world.replaced_at = world.replaced_at.or(replaces.then_some(world.end));
                world.end += 1;
            }
            StateStep::Expire => world.start += 1,
            StateStep::WriteParts { skips } => world.write_parts(skips)?,
            StateStep::WriteManifest => world.manifests[newest + 1] = world.unfinished.take(),
            StateStep::Damage(number) => {
                world.manifests[number].as_mut()?.is_damaged = true;
                world.had_fault = true;
            }
            StateStep::Load => world.loaded = Some(newest),
            StateStep::Day => {
                let replaced = world.manifests[..newest].iter_mut().flatten();
                replaced.for_each(|snapshot| snapshot.is_expired = true);
                world.loaded = None;
            }
            StateStep::Sweep => world.sweep = self.sweep(&mut world),
            StateStep::KillSweep => world.sweep = None,
        }
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(HAS_BODY, |_, world: &StateWorld| {
                world.has_body || world.snapshots().all(|(_, of)| !of.refers)
            }),
            Property::always(HAS_PARTS, |_, world: &StateWorld| {
                world.snapshots().all(|(_, of)| of.has_parts)
            }),
            Property::sometimes("the body is swept", |_, world: &StateWorld| !world.has_body),
            Property::sometimes("a snapshot is removed", |_, world: &StateWorld| {
                world.manifests[0].is_none()
            }),
        ];
        if self.is_kept_forever {
            properties.extend([
                Property::always(HAS_STATE, |_, world: &StateWorld| {
                    world.intact().is_some_and(|(_, of)| world.start <= of.next)
                }),
                Property::always(LOADS, |_, world: &StateWorld| {
                    let is_there = |of: ModelSnapshot| world.start <= of.next;
                    let mut loaded = world.loaded.into_iter();
                    loaded.all(|number| world.manifests[number].is_some_and(is_there))
                }),
                Property::always(KEEPS_SKIPPED, |_, world: &StateWorld| {
                    let mut skipped = world.snapshots().filter_map(|(_, of)| of.skipped);
                    skipped.all(|offset| world.start <= offset)
                }),
            ]);
        }
        properties
    }
}

/// Checks all states, or stops at the first counterexample for `wanted`. Returns the properties that
/// do not hold, and those that have no example.
fn broken(
    is_kept_forever: bool,
    left_out: Option<StateRule>,
    wanted: &'static str,
) -> Vec<&'static str> {
    let protocol = StateProtocol {
        is_kept_forever,
        left_out,
    };
    let checker = protocol
        .checker()
        .finish_when(HasDiscoveries::AnyOf([wanted].into()))
        .spawn_bfs()
        .join();
    println!("{protocol:?}: {} states", checker.unique_state_count());
    let names = protocol.properties().into_iter().map(|of| of.name);
    let is_broken = |name: &&'static str| match checker.discovery_classification(name) {
        DiscoveryClassification::Counterexample => checker.discovery(name).is_some(),
        DiscoveryClassification::Example => checker.discovery(name).is_none(),
    };
    names.filter(is_broken).collect()
}

#[test]
fn no_interleaving_takes_a_body_or_a_record_from_the_state() {
    for is_kept_forever in [true, false] {
        assert_eq!(broken(is_kept_forever, None, HAS_BODY), [] as [&str; 0]);
    }
}

#[test]
fn without_any_one_of_its_rules_the_sweep_damages_the_state() {
    for (rule, wanted) in [
        (StateRule::ReadAllKept, HAS_BODY),
        (StateRule::CheckGap, HAS_BODY),
        (StateRule::StopAtDamage, HAS_BODY),
        (StateRule::KeepTwo, HAS_STATE),
        (StateRule::KeepForADay, LOADS),
        (StateRule::RemoveBeforeBodies, HAS_BODY),
        (StateRule::WaitForNumber, HAS_PARTS),
        (StateRule::TrimBelowOldest, HAS_STATE),
        (StateRule::TrimOnlyBehindComplete, KEEPS_SKIPPED),
    ] {
        // Only a broker that deletes records leaves a gap.
        let broken = broken(rule != StateRule::CheckGap, Some(rule), wanted);
        assert!(broken.contains(&wanted), "without {rule:?}: {broken:?}");
    }
}
