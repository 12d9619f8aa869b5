//! Decides the next step of a consumer from the facts. Makes no request, and reads no clock.

use geoclaim_consumer::sink::CopyPhase;

use crate::{CopyGap, copy::LoadKind};

/// When the facts were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occasion {
    /// Before the engine starts.
    Start,
    /// Beside an engine that waits for more records.
    Running,
    /// After the engine has reached the end of the topic.
    End,
}

/// Which records a job reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// Those after its position.
    Onwards,
    /// All, for all its areas. `has_loaded` says that a load has already written their effects.
    WholeReplay { has_loaded: bool },
    /// Those from some point on, or for some of its areas.
    PartialReplay,
}

/// What snapshots and log together can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateKind {
    /// The topic keeps no state.
    Plain,
    /// It must have kept one, but the store has no snapshot.
    Lost,
    Incomplete,
    Complete,
}

impl StateKind {
    /// Returns whether the job goes by snapshots.
    pub(super) fn is_kept(self) -> bool {
        matches!(self, Self::Incomplete | Self::Complete)
    }
}

/// Where a copy is in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyPosition {
    /// It has no position for its selection. `needs_load` says that the log is long, or does not lead to
    /// the state.
    Nowhere { needs_load: bool },
    /// Before the snapshot.
    InLog,
    /// At the snapshot, or after it.
    InTail,
    /// After the end of the log, which has lost records.
    Beyond,
    /// Before records that no consumer with this sink reads.
    Unattended,
}

/// Facts about a GeoPackage or PostGIS copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CopyFacts {
    pub(super) phase: CopyPhase,
    pub(super) position: CopyPosition,
    /// Whether the records of the log lead from what the copy has agreed with to the state. They do not
    /// if its table was replaced, or has marked rows that are no longer wanted.
    pub(super) has_basis: bool,
    /// Whether a new snapshot or an unclean end calls for a comparison, although nothing is known
    /// against the copy.
    pub(super) is_due: bool,
    /// Whether the sink has had events that the state may judge otherwise.
    pub(super) is_unsure: bool,
    /// What was left wrong so recently that another load would fail, too.
    pub(super) gap_in_backoff: Option<CopyGap>,
}

/// Facts about the sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SinkFacts {
    Copy(CopyFacts),
    /// A topic, which can agree with another selection or another state.
    Output {
        is_outdated: bool,
    },
    /// The caller of [`Connection::changes`](crate::Connection::changes).
    Changes,
    Other,
}

/// Records that the job needs, and that the topic has deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missed {
    Nothing,
    Records,
    /// Records of a plain topic, whose loss the user accepts.
    Accepted,
    /// Among them are deletions that the state has forgotten, and the sink cannot list its features.
    Deletions,
}

/// All that the next step depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Facts {
    pub(super) occasion: Occasion,
    pub(super) reading: Reading,
    pub(super) state: StateKind,
    pub(super) missed: Missed,
    /// Whether the engine was started for another topic, or for another kind of state.
    pub(super) is_replaced: bool,
    pub(super) sink: SinkFacts,
}

/// What a consumer does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Wait for the load of another process.
    Wait,
    /// Compare the copy with the state, and make it equal.
    Load(LoadKind),
    /// Apply the records, and compare the copy with the state meanwhile. A difference leads to this load.
    Compare(LoadKind),
    /// Give the sink what the state has of missed records, and move past them.
    PassMissed,
    /// Move the position of the copy to the start of the log.
    Rewind,
    /// Make the output topic agree with the selection and the state.
    Resync,
    /// Apply the records of the topic.
    Follow,
    /// Stop the engine, and read all facts anew.
    Restart,
    Done,
}

/// What is known about the sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// Nothing new.
    Unchanged,
    Right,
    /// A load has to tell.
    Unchecked,
    Wrong(CopyGap),
}

/// Result of [`next`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NextStep {
    pub(super) step: Step,
    pub(super) standing: Standing,
    /// Phase that the copy must store first, so that later runs know it.
    pub(super) new_phase: Option<CopyPhase>,
}

impl Step {
    /// Returns its line in the log.
    pub(super) fn in_words(self) -> &'static str {
        match self {
            Self::Wait => "waiting for the load of another consumer",
            Self::Load(_) => "loading the state of the topic into the copy",
            Self::Compare(_) => "comparing the copy with the state of the topic",
            Self::PassMissed => "passing on the missed changes",
            Self::Rewind => "moving to the start of the topic",
            Self::Resync => "updating the output topic from the state",
            Self::Follow => "applying the events of the topic",
            Self::Restart => "finding the position of the sink",
            Self::Done => "done",
        }
    }

    fn with(self, standing: Standing) -> NextStep {
        NextStep {
            step: self,
            standing,
            new_phase: None,
        }
    }

    fn with_gap(self, gap: CopyGap) -> NextStep {
        self.with(Standing::Wrong(gap))
    }

    /// Reports a gap, and also marks the copy as doubtful for later runs.
    fn doubting(self, gap: CopyGap) -> NextStep {
        NextStep {
            new_phase: Some(CopyPhase::Doubtful),
            ..self.with_gap(gap)
        }
    }

    fn alone(self) -> NextStep {
        self.with(Standing::Unchanged)
    }
}

/// Returns the next step.
pub(super) fn next(facts: &Facts) -> NextStep {
    if facts.is_replaced {
        return Step::Restart.alone();
    }

    let default_step = match facts.occasion {
        Occasion::Start | Occasion::Running => Step::Follow,
        Occasion::End => Step::Done,
    };
    match (facts.sink, facts.occasion) {
        (SinkFacts::Copy(copy), _) if copy.phase == CopyPhase::Loading => Step::Wait.alone(),
        (SinkFacts::Copy(copy), Occasion::Start) => begin_copy(facts, copy),
        (SinkFacts::Copy(copy), _) => judge_copy(facts, copy, default_step),
        (_, Occasion::Start) => begin_other(facts),
        _ => default_step.alone(),
    }
}

/// Decides how a copy gets a position from which the records lead on.
fn begin_copy(facts: &Facts, copy: CopyFacts) -> NextStep {
    let has_missed = facts.missed != Missed::Nothing;
    let is_beyond = copy.position == CopyPosition::Beyond;
    let lacks_log = has_missed || copy.position == CopyPosition::Nowhere { needs_load: true };
    let needs_load = match facts.reading {
        Reading::Onwards => lacks_log || is_beyond,
        Reading::WholeReplay { has_loaded } => lacks_log && !has_loaded,
        Reading::PartialReplay => false,
    };
    if needs_load && facts.state == StateKind::Complete {
        return Step::Load(LoadKind::Fill).with(Standing::Unchecked);
    }

    let is_onwards = facts.reading == Reading::Onwards;
    let lacks_records = match facts.state {
        StateKind::Plain => {
            facts.missed == Missed::Records && facts.reading != Reading::PartialReplay
        }
        _ => has_missed || is_beyond,
    };

    let step = if is_onwards && is_beyond {
        Step::Rewind
    } else if is_onwards && has_missed {
        Step::PassMissed
    } else {
        Step::Follow
    };
    NextStep {
        new_phase: lacks_records.then_some(CopyPhase::Incomplete),
        ..step.alone()
    }
}

/// Decides whether a copy that follows the topic is right.
fn judge_copy(facts: &Facts, copy: CopyFacts, default_step: Step) -> NextStep {
    if copy.position == CopyPosition::Unattended && facts.occasion == Occasion::Running {
        let step = if facts.state == StateKind::Complete && copy.gap_in_backoff.is_none() {
            Step::Load(LoadKind::Fill)
        } else {
            default_step
        };
        return step.doubting(CopyGap::SharedGroup);
    }

    let is_current = copy.phase == CopyPhase::Current && copy.has_basis;
    match (facts.state, copy.phase) {
        (StateKind::Plain, CopyPhase::Incomplete) => default_step.with_gap(CopyGap::ExpiredRecords),
        (StateKind::Lost, CopyPhase::Incomplete | CopyPhase::Doubtful) => {
            default_step.with_gap(CopyGap::LostSnapshots)
        }
        (StateKind::Lost, _) if !copy.has_basis => default_step.with_gap(CopyGap::LostSnapshots),
        (StateKind::Lost, _) if copy.is_unsure => default_step.doubting(CopyGap::LostSnapshots),
        (StateKind::Incomplete, _) if copy.is_unsure => {
            default_step.doubting(CopyGap::IncompleteState)
        }
        (StateKind::Plain | StateKind::Lost, _) => default_step.with(Standing::Right),
        (StateKind::Incomplete, _) if is_current => default_step.with(Standing::Right),
        (StateKind::Incomplete, _) => default_step.with_gap(CopyGap::IncompleteState),
        (StateKind::Complete, _) => judge_by_complete_state(copy, is_current, default_step),
    }
}

/// Decides whether a copy is loaded from a complete state, or compared with it.
fn judge_by_complete_state(copy: CopyFacts, is_current: bool, default_step: Step) -> NextStep {
    let (kind, standing) = if copy.position == CopyPosition::Unattended {
        (LoadKind::Fill, Standing::Unchecked)
    } else if is_current && copy.is_due {
        (LoadKind::Routine, Standing::Right)
    } else if is_current && copy.is_unsure {
        (LoadKind::Events, Standing::Right)
    } else if is_current {
        return default_step.with(Standing::Right);
    } else if let Some(gap) = copy.gap_in_backoff
        && copy.phase == CopyPhase::Doubtful
        && copy.has_basis
    {
        return default_step.with_gap(gap);
    } else {
        (LoadKind::Check, Standing::Unchecked)
    };

    let is_running = default_step == Step::Follow;
    let is_behind = matches!(
        copy.position,
        CopyPosition::InLog | CopyPosition::Nowhere { .. }
    );
    let step = if is_running && is_behind {
        // A consumer that is behind the snapshot gets its events first.
        default_step
    } else if is_running && standing == Standing::Right {
        // Nothing is known against the copy, so its events need not wait.
        Step::Compare(kind)
    } else {
        Step::Load(kind)
    };
    step.with(standing)
}

/// Decides what a sink without rows needs before the records.
fn begin_other(facts: &Facts) -> NextStep {
    let is_outdated = facts.sink == SinkFacts::Output { is_outdated: true };
    let has_missed = facts.missed != Missed::Nothing;
    let step = if has_missed {
        Step::PassMissed
    } else {
        Step::Follow
    };

    match facts.state {
        StateKind::Complete if is_outdated => Step::Resync.with(Standing::Right),
        // The group stays where it is, so that each run says so.
        _ if facts.missed == Missed::Deletions && facts.sink == SinkFacts::Changes => {
            Step::Done.with_gap(CopyGap::ForgottenDeletions)
        }
        StateKind::Complete if facts.missed == Missed::Deletions => {
            step.with_gap(CopyGap::ForgottenDeletions)
        }
        StateKind::Incomplete if has_missed || is_outdated => {
            step.with_gap(CopyGap::IncompleteState)
        }
        StateKind::Lost if has_missed && facts.sink == SinkFacts::Changes => {
            Step::Done.with_gap(CopyGap::LostSnapshots)
        }
        StateKind::Lost if has_missed => step.with_gap(CopyGap::LostSnapshots),
        _ if matches!(facts.sink, SinkFacts::Output { .. }) => step.with(Standing::Right),
        _ => step.alone(),
    }
}

#[cfg(test)]
mod tests;
