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
    /// All, for all its areas. `has_loaded` says that a load has stood for them already.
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
pub(super) enum CopyPlace {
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
    Stranded,
}

/// Facts about a GeoPackage or PostGIS copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CopyFacts {
    pub(super) phase: CopyPhase,
    pub(super) place: CopyPlace,
    /// Whether the records of the log lead from what the copy has agreed with to the state. They do not
    /// if its table was replaced, or has marked rows that are no longer wanted.
    pub(super) has_basis: bool,
    /// Whether a new snapshot or an unclean end calls for a comparison, although nothing is known
    /// against the copy.
    pub(super) is_due: bool,
    /// Whether the sink has had events that the state may judge otherwise.
    pub(super) is_unsure: bool,
    /// What was left wrong so recently that another load would fail, too.
    pub(super) resting: Option<CopyGap>,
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
    /// Among them are deletions that the state has forgotten, and the sink cannot list its features.
    Deletions,
}

/// All that the next step depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Facts {
    pub(super) moment: Occasion,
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
    pub(super) lowers: Option<CopyPhase>,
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
            lowers: None,
        }
    }

    fn alone(self) -> NextStep {
        self.with(Standing::Unchanged)
    }
}

/// Returns the next step.
pub(super) fn next(facts: &Facts) -> NextStep {
    let go_on = match facts.moment {
        Occasion::Start | Occasion::Running => Step::Follow,
        Occasion::End => Step::Done,
    };
    match (facts.sink, facts.moment) {
        _ if facts.is_replaced => Step::Restart.alone(),
        (SinkFacts::Copy(copy), _) if copy.phase == CopyPhase::Loading => Step::Wait.alone(),
        (SinkFacts::Copy(copy), Occasion::Start) => begin_copy(facts, copy),
        (SinkFacts::Copy(copy), _) => judge_copy(facts, copy, go_on),
        (_, Occasion::Start) => begin_other(facts),
        _ => go_on.alone(),
    }
}

/// Decides how a copy gets a position from which the records lead on.
fn begin_copy(facts: &Facts, copy: CopyFacts) -> NextStep {
    let has_missed = facts.missed != Missed::Nothing;
    let is_beyond = copy.place == CopyPlace::Beyond;
    let lacks_log = has_missed || copy.place == CopyPlace::Nowhere { needs_load: true };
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
        // A copy may begin in the middle of a plain topic.
        StateKind::Plain => is_onwards && has_missed && copy.place == CopyPlace::InLog,
        _ => has_missed || is_beyond,
    };
    let step = match is_onwards {
        true if is_beyond => Step::Rewind,
        true if has_missed => Step::PassMissed,
        _ => Step::Follow,
    };
    NextStep {
        lowers: lacks_records.then_some(CopyPhase::Incomplete),
        ..step.alone()
    }
}

/// Decides whether a copy that follows the topic is right.
fn judge_copy(facts: &Facts, copy: CopyFacts, go_on: Step) -> NextStep {
    let can_load = facts.state == StateKind::Complete;
    let load = |kind, standing| match copy.place {
        // A running consumer that is behind the snapshot gets its events first.
        CopyPlace::InLog | CopyPlace::Nowhere { .. } if go_on == Step::Follow => {
            go_on.with(standing)
        }
        // Nothing is known against the copy, so its events need not wait.
        _ if facts.moment == Occasion::Running && standing == Standing::Right => {
            Step::Compare(kind).with(standing)
        }
        _ => Step::Load(kind).with(standing),
    };
    if copy.place == CopyPlace::Stranded && facts.moment == Occasion::Running {
        let step = if can_load && copy.resting.is_none() {
            Step::Load(LoadKind::Fill)
        } else {
            go_on
        };
        return NextStep {
            lowers: Some(CopyPhase::Doubtful),
            ..step.with(Standing::Wrong(CopyGap::SharedGroup))
        };
    }
    let wrong = |gap| go_on.with(Standing::Wrong(gap));
    let doubt = |gap| NextStep {
        lowers: Some(CopyPhase::Doubtful),
        ..wrong(gap)
    };
    let is_current = copy.phase == CopyPhase::Current && copy.has_basis;
    match (facts.state, copy.phase) {
        (StateKind::Plain, CopyPhase::Incomplete) => wrong(CopyGap::ExpiredRecords),
        (StateKind::Lost, CopyPhase::Incomplete | CopyPhase::Doubtful) => {
            wrong(CopyGap::LostSnapshots)
        }
        (StateKind::Lost, _) if !copy.has_basis => wrong(CopyGap::LostSnapshots),
        (StateKind::Lost, _) if copy.is_unsure => doubt(CopyGap::LostSnapshots),
        (StateKind::Incomplete, _) if copy.is_unsure => doubt(CopyGap::IncompleteState),
        (StateKind::Plain | StateKind::Lost, _) => go_on.with(Standing::Right),
        (StateKind::Incomplete, _) if is_current => go_on.with(Standing::Right),
        (StateKind::Incomplete, _) => wrong(CopyGap::IncompleteState),
        _ if copy.place == CopyPlace::Stranded => load(LoadKind::Fill, Standing::Unchecked),
        _ if is_current && copy.is_due => load(LoadKind::Routine, Standing::Right),
        _ if is_current && copy.is_unsure => load(LoadKind::Events, Standing::Right),
        _ if is_current => go_on.with(Standing::Right),
        (_, phase) => match copy.resting {
            Some(gap) if phase == CopyPhase::Doubtful && copy.has_basis => wrong(gap),
            _ => load(LoadKind::Check, Standing::Unchecked),
        },
    }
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
            Step::Done.with(Standing::Wrong(CopyGap::ForgottenDeletions))
        }
        StateKind::Complete if facts.missed == Missed::Deletions => {
            step.with(Standing::Wrong(CopyGap::ForgottenDeletions))
        }
        StateKind::Incomplete if has_missed || is_outdated => {
            step.with(Standing::Wrong(CopyGap::IncompleteState))
        }
        StateKind::Lost if has_missed && facts.sink == SinkFacts::Changes => {
            Step::Done.with(Standing::Wrong(CopyGap::LostSnapshots))
        }
        StateKind::Lost if has_missed => step.with(Standing::Wrong(CopyGap::LostSnapshots)),
        _ if matches!(facts.sink, SinkFacts::Output { .. }) => step.with(Standing::Right),
        _ => step.alone(),
    }
}

#[cfg(test)]
mod tests;
