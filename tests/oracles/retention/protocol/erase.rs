//! Model of an erase, which shortens the boundary for a while, beside a publisher and sweeps.
//!
//! The publisher keeps sending one body, and remembers the announcement that it has read. An erase trims
//! the records of that body, and so may delete it. Each job can be killed at any step. A delete takes no
//! time here, because the first model covers one that is in flight.

use stateright::{Checker, DiscoveryClassification, Model, Property};

use super::{RESOLVES, SWEPT, model::age};

/// Maximum time between the publisher's check of the body and the append of its record, in ticks.
const DEADLINE: u8 = 2;
/// Time for which the publisher remembers an announcement: half a deadline.
const MEMORY: u8 = 1;
/// The least boundary: a deadline, and the least margin.
const LEAST: u8 = 2 * DEADLINE;
/// The boundary of a sweep.
const USUAL: u8 = 20;
/// The least grace period: one and a half deadlines, and the settle time.
const GRACE: u8 = DEADLINE + MEMORY + 1;

const RESTORED: &str = "a job that has ended leaves the boundary of the sweeps";
const ERASED_YOUNG: &str = "an erase deletes a body that a sweep would keep";

/// Rule of an erase. A test can remove one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EraseRule {
    /// It announces the boundary with which it plans.
    Announce,
    /// It holds the lease, so that no sweep announces another boundary between its cycles.
    HoldLease,
    /// It drops the plan that it finds, after its announcement.
    ClearPlan,
    /// Its grace period covers the publisher's memory, and not only the deadline.
    WholeGrace,
    /// Its announcement contains the replaced one.
    KeepReplaced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum JobStage {
    /// An erase has announced its boundary, and not yet cleared the plan.
    Announced,
    BetweenCycles,
    /// It has listed a body that is older than its boundary.
    Listed,
    /// It has found no reference, a grace period after the plan.
    Due,
    /// An erase has cleared its plan, and not yet restored the announcement.
    Ending,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ModelJob {
    stage: JobStage,
    /// The boundary that an erase restores; `None` for a sweep.
    restores: Option<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct EraseWorld {
    /// Age of the body; `None` if the store lacks it.
    body: Option<u8>,
    is_referenced: bool,
    announced: u8,
    /// The boundary that the announcement of an erase has replaced.
    replaced: Option<u8>,
    /// Ticks since a cycle has found the unchanged body without a reference.
    planned: Option<u8>,
    /// The boundary that the publisher has read, and the ticks since.
    remembered: Option<(u8, u8)>,
    /// Ticks since the publisher has checked the body for its next record.
    checked: Option<u8>,
    job: Option<ModelJob>,
    was_killed: bool,
    /// Whether a body was deleted, and if so, whether it was younger than the usual boundary.
    deleted_young: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum EraseStep {
    Tick,
    ReadAnnouncement,
    /// The publisher checks the body, and writes it if it is missing or old.
    Put,
    Append,
    /// The feature was deleted, and an erase trims its records.
    Trim,
    BeginErase,
    BeginSweep,
    /// The job takes its next step in a cycle.
    Continue,
    End,
    Kill,
}

#[derive(Clone, Copy, Debug)]
struct EraseProtocol {
    left_out: Option<EraseRule>,
}

impl EraseWorld {
    fn tick(&mut self) {
        age(&mut self.body, USUAL + 1);
        age(&mut self.planned, GRACE);
        age(&mut self.checked, DEADLINE + 1);
        self.checked = self.checked.filter(|ticks| *ticks <= DEADLINE);
        self.remembered = self
            .remembered
            .map(|(boundary, ticks)| (boundary, ticks + 1))
            .filter(|(_, ticks)| *ticks <= MEMORY);
    }

    fn put(&mut self) -> Option<()> {
        let (boundary, _) = self.remembered?;
        if self.body.is_none_or(|ticks| ticks > boundary / 2) {
            self.body = Some(0);
            // The plan and the listing have the time at which the body was written.
            self.planned = None;
            if let Some(job) = &mut self.job
                && matches!(job.stage, JobStage::Listed | JobStage::Due)
            {
                job.stage = JobStage::BetweenCycles;
            }
        }
        self.checked = Some(0);
        Some(())
    }
}

impl EraseProtocol {
    fn has(&self, rule: EraseRule) -> bool {
        self.left_out != Some(rule)
    }

    fn begin_erase(&self, world: &mut EraseWorld) {
        let last = world.replaced.unwrap_or(world.announced);
        if self.has(EraseRule::Announce) {
            world.announced = LEAST;
            world.replaced = self.has(EraseRule::KeepReplaced).then_some(last);
        }
        world.job = Some(ModelJob {
            stage: JobStage::Announced,
            restores: Some(last),
        });
    }

    /// Takes the next step of a job, and returns its stage after that.
    fn continue_job(&self, world: &mut EraseWorld, job: ModelJob) -> JobStage {
        let boundary = if job.restores.is_some() { LEAST } else { USUAL };
        let grace = if self.has(EraseRule::WholeGrace) {
            GRACE
        } else {
            DEADLINE + 1
        };
        match job.stage {
            JobStage::Announced if self.has(EraseRule::ClearPlan) => world.planned = None,
            JobStage::Announced => {}
            JobStage::BetweenCycles if world.body > Some(boundary) => return JobStage::Listed,
            JobStage::BetweenCycles => world.planned = None,
            JobStage::Listed if world.is_referenced => world.planned = None,
            JobStage::Listed if world.planned >= Some(grace) => return JobStage::Due,
            JobStage::Listed => world.planned = world.planned.or(Some(0)),
            JobStage::Due => {
                world.deleted_young = Some(world.body <= Some(USUAL));
                world.body = None;
            }
            JobStage::Ending => return JobStage::Ending,
        }
        JobStage::BetweenCycles
    }
}

impl Model for EraseProtocol {
    type State = EraseWorld;
    type Action = EraseStep;

    fn init_states(&self) -> Vec<EraseWorld> {
        vec![EraseWorld {
            announced: USUAL,
            ..EraseWorld::default()
        }]
    }

    fn actions(&self, world: &EraseWorld, steps: &mut Vec<EraseStep>) {
        steps.extend([
            EraseStep::Tick,
            EraseStep::ReadAnnouncement,
            EraseStep::Put,
            EraseStep::Append,
        ]);
        if world.job.is_some() {
            steps.extend([EraseStep::Continue, EraseStep::End, EraseStep::Kill]);
        } else {
            steps.extend([EraseStep::Trim, EraseStep::BeginErase]);
        }
        if world.job.is_none() || !self.has(EraseRule::HoldLease) {
            steps.push(EraseStep::BeginSweep);
        }
    }

    fn next_state(&self, before: &EraseWorld, step: EraseStep) -> Option<EraseWorld> {
        let mut world = before.clone();
        match step {
            EraseStep::Tick => world.tick(),
            EraseStep::ReadAnnouncement => world.remembered = Some((world.announced, 0)),
            EraseStep::Put => world.put()?,
            EraseStep::Append => {
                world.checked.take()?;
                world.is_referenced = true;
            }
            EraseStep::Trim => world.is_referenced = false,
            EraseStep::BeginErase => self.begin_erase(&mut world),
            EraseStep::BeginSweep => {
                world.announced = USUAL;
                world.replaced = None;
                world.job.get_or_insert(ModelJob {
                    stage: JobStage::BetweenCycles,
                    restores: None,
                });
            }
            EraseStep::Continue => {
                let job = world.job?;
                let stage = self.continue_job(&mut world, job);
                world.job = Some(ModelJob { stage, ..job });
            }
            EraseStep::End => {
                let job = world.job.take()?;
                match (job.stage, job.restores) {
                    (JobStage::Ending, Some(last)) => {
                        world.announced = last;
                        world.replaced = None;
                        world.was_killed = false;
                    }
                    (_, Some(_)) => {
                        world.planned = None;
                        let stage = JobStage::Ending;
                        world.job = Some(ModelJob { stage, ..job });
                    }
                    (_, None) => world.was_killed = false,
                }
            }
            EraseStep::Kill => {
                world.job = None;
                world.was_killed = true;
            }
        }
        (world != *before).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RESOLVES, |_, world: &EraseWorld| {
                !world.is_referenced || world.body.is_some()
            }),
            Property::always(RESTORED, |_, world: &EraseWorld| {
                world.job.is_some() || world.was_killed || world.announced == USUAL
            }),
            Property::sometimes(SWEPT, |_, world: &EraseWorld| {
                world.deleted_young == Some(false)
            }),
            Property::sometimes(ERASED_YOUNG, |_, world: &EraseWorld| {
                world.deleted_young == Some(true)
            }),
        ]
    }
}

/// Checks all states. Returns the properties that do not hold, and those that have no example.
fn broken(left_out: Option<EraseRule>) -> Vec<&'static str> {
    let protocol = EraseProtocol { left_out };
    let checker = protocol.checker().spawn_bfs().join();
    println!("{protocol:?}: {} states", checker.unique_state_count());

    let names = protocol
        .properties()
        .into_iter()
        .map(|property| property.name);
    let is_broken = |name: &&'static str| match checker.discovery_classification(name) {
        DiscoveryClassification::Counterexample => checker.discovery(name).is_some(),
        DiscoveryClassification::Example => checker.discovery(name).is_none(),
    };
    names.filter(is_broken).collect()
}

#[test]
fn no_interleaving_with_an_erase_leaves_an_envelope_without_its_body() {
    assert_eq!(broken(None), [] as [&str; 0]);
}

#[test]
fn without_any_one_of_its_rules_an_erase_does_harm() {
    for (rule, wanted) in [
        (EraseRule::Announce, RESOLVES),
        (EraseRule::HoldLease, RESOLVES),
        (EraseRule::ClearPlan, RESOLVES),
        (EraseRule::WholeGrace, RESOLVES),
        (EraseRule::KeepReplaced, RESTORED),
    ] {
        assert_eq!(broken(Some(rule)), [wanted], "without {rule:?}");
    }
}
