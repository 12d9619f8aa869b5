//! Model of the sweep: list bodies, read references, write a plan. After the grace period: list,
//! read references, HEAD, delete.

use super::model::{ModelState, ModelTimes, Protocol, ProtocolRule, age};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ModelSweep {
    at: SweepState,
    /// Plan in the store: ticks since the sweep found the body without a reference.
    planned: Option<u8>,
    /// Whether the body has not been written since it was planned.
    is_unchanged: bool,
    /// Delete request in flight, and the time since the sweep saw the body.
    wire: Option<u8>,
    pub has_deleted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum SweepState {
    #[default]
    Idle,
    /// The sweep has listed a body that is older than the boundary.
    Listed,
    /// The sweep found no reference, for the second time if that rule applies.
    Read,
    /// The sweep saw the body this many ticks ago and is about to delete it.
    Seen(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SweepStep {
    List,
    ReadReferences,
    Head,
    SendDelete,
    /// The sweep exceeded its delete deadline.
    TooLate,
    /// The store executes the delete.
    Delete,
    /// The sweep is killed. Its plan and a delete request in flight remain.
    Crash,
}

impl ModelSweep {
    pub fn steps(&self, protocol: &Protocol) -> Vec<SweepStep> {
        let mut steps = match self.at {
            SweepState::Idle => vec![SweepStep::List],
            SweepState::Listed => vec![SweepStep::ReadReferences],
            SweepState::Read => vec![SweepStep::Head],
            SweepState::Seen(age) if age > protocol.times.delete => vec![SweepStep::TooLate],
            SweepState::Seen(_) => vec![SweepStep::SendDelete],
        };
        if self.wire.is_some() {
            steps.push(SweepStep::Delete);
        }
        if self.at != SweepState::Idle {
            steps.push(SweepStep::Crash);
        }
        steps
    }

    pub fn tick(&mut self, times: &ModelTimes) {
        age(&mut self.planned, times.grace);
        age(&mut self.wire, times.delete + 1);
        self.wire = self.wire.filter(|age| *age <= times.delete);
        if let SweepState::Seen(age) = &mut self.at {
            *age = (*age + 1).min(times.delete + 1);
        }
    }

    pub fn body_changed(&mut self) {
        self.is_unchanged = false;
    }

    fn forget(&mut self) {
        self.at = SweepState::Idle;
        self.planned = None;
        self.is_unchanged = false;
    }
}

pub fn act(world: &mut ModelState, step: SweepStep, protocol: &Protocol) {
    let mut sweep = world.sweep;
    match step {
        SweepStep::List => match world.body {
            Some(age) if age > protocol.times.boundary => sweep.at = SweepState::Listed,
            _ => sweep.forget(),
        },
        SweepStep::ReadReferences => read_references(world, &mut sweep, protocol),
        SweepStep::Head => {
            let is_old =
                world.body.is_some_and(|age| age > protocol.times.boundary) && sweep.is_unchanged;
            match is_old || !protocol.has(ProtocolRule::HeadBeforeDelete) {
                // An earlier delete request may still be in flight. The sweep waits until it has
                // expired.
                true if sweep.wire.is_some() => {}
                true => sweep.at = SweepState::Seen(0),
                false => sweep.forget(),
            }
        }
        SweepStep::SendDelete => {
            let SweepState::Seen(age) = sweep.at else {
                return;
            };
            sweep.wire = Some(age);
            sweep.at = SweepState::Idle;
        }
        SweepStep::TooLate => sweep.at = SweepState::Idle,
        SweepStep::Delete => {
            world.body = None;
            sweep.is_unchanged = false;
            sweep.has_deleted = true;
            if protocol.has(ProtocolRule::DeleteOnce) {
                sweep.wire = None;
            }
        }
        SweepStep::Crash => sweep.at = SweepState::Idle,
    }
    world.sweep = sweep;
}

fn read_references(world: &ModelState, sweep: &mut ModelSweep, protocol: &Protocol) {
    let is_planned = sweep.planned.is_some() && sweep.is_unchanged;
    if world.youngest.is_some() {
        sweep.forget();
    } else if !protocol.has(ProtocolRule::SecondCycle)
        || (is_planned && sweep.planned == Some(protocol.times.grace))
    {
        sweep.at = SweepState::Read;
        sweep.is_unchanged |= !protocol.has(ProtocolRule::SecondCycle);
    } else if is_planned {
        sweep.at = SweepState::Idle;
    } else {
        sweep.at = SweepState::Idle;
        sweep.planned = Some(0);
        sweep.is_unchanged = world.body.is_some_and(|age| age > protocol.times.boundary);
    }
}
