//! Decides whether a copy is right, and loads the state if it may not be.

use std::time::Duration;

use geoclaim_common::{
    Clock as _, Fault,
    clock::{Stopwatch, SystemClock},
    telemetry,
};
use geoclaim_consumer::sink::{CopyPhase, CopyStatus};

use super::{catch_up::commit, run::JobParts, start::RunStart};
use crate::{
    CopyGap,
    copy::{LoadEnd, LoadKind, RegionalCopy, position_in_tail, records_behind},
    state::CurrentState,
    topics::blocking,
};

/// Time between two looks of a running consumer at its topic.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// First and longest pause before a running consumer tries failed features again.
const RETRY: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(3_600));

/// Time that a consumer at the end of its partitions waits for the bookmarks of the others to move.
const PATIENCE: Duration = Duration::from_secs(5);

/// Time between two prunings of the ledger.
const PRUNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// Least age of a pruned event. Dead letters can be redriven for 30 days by default.
const LEDGER_AGE: Duration = Duration::from_secs(31 * DAY);

const DAY: u64 = 86_400;

/// Number of events that one transaction deletes from the ledger.
const PRUNED_AT_ONCE: u32 = 5_000;

/// What a job remembers of its loads.
#[derive(Debug, Default)]
pub(super) struct LoadHistory {
    /// Basis of the last load, and what that has left wrong.
    last: Option<(String, Option<CopyGap>)>,
    /// Time since the copy has been doubtful, and the pause before the next load.
    retry: Option<(Stopwatch, Duration)>,
}

impl LoadHistory {
    /// Returns the history of a job whose copy begins with this status.
    pub(super) fn beginning_with(status: Option<&CopyStatus>) -> Self {
        let is_doubtful = status.is_some_and(|status| status.phase != CopyPhase::Current);
        Self {
            last: None,
            retry: is_doubtful.then(|| (Stopwatch::start(), Duration::ZERO)),
        }
    }

    pub(super) fn has_loaded(&self) -> bool {
        self.last.is_some()
    }

    /// Returns whether a state is complete, as far as the job knows.
    pub(super) fn can_load(&self, state: &CurrentState) -> bool {
        state.is_complete() && self.last != Some((state.basis(), Some(CopyGap::IncompleteState)))
    }
}

/// Whether a copy is right.
enum Standing {
    Right,
    /// It is not, and no load can change that now.
    Wrong(CopyGap),
    /// A load has to tell.
    Unchecked,
}

/// Why a running consumer must stop its engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interruption {
    /// The areas or the topic have changed, or the engine has ended in an outage.
    Restart,
    /// The copy must be compared with the state.
    Load(LoadKind),
}

impl JobParts {
    /// Loads the state into the copy.
    pub(super) async fn load(
        &self,
        copy: &RegionalCopy,
        kind: LoadKind,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Fault> {
        self.status.show(None, true);
        if let LoadEnd::Compared(basis, gap) = self.context.load(copy, kind, stop).await? {
            let has_group = self.input.topic_id.is_some() && self.job.replay.is_none();
            if has_group && gap != Some(CopyGap::IncompleteState) {
                self.follow_bookmarks().await?;
            }
            let mut loads = self.loads.lock();
            let pause = loads
                .retry
                .take()
                .map_or(Duration::ZERO, |(_, pause)| 2 * pause);
            loads.retry = gap.map(|_| (Stopwatch::start(), pause.clamp(RETRY.0, RETRY.1)));
            loads.last = Some((basis, gap));
            self.status.show(gap, false);
        }
        Ok(())
    }

    /// Moves the group of a local topic to the bookmarks. Behind them, it would look like one whose
    /// directory was restored, and cause another load.
    async fn follow_bookmarks(&self) -> Result<(), Fault> {
        let state = CurrentState::find(&self.job.connection, &self.context.store).await?;
        if let Some(bookmarks) = self.context.bookmarks(&state).await? {
            let reached = state
                .span
                .offsets
                .keys()
                .map(|id| (*id, bookmarks.reached(*id)));
            commit(self, reached.collect()).await;
        }
        Ok(())
    }

    /// Reads the status of the copy, and shows what follows from it.
    async fn standing(&self, copy: &RegionalCopy, state: &CurrentState) -> Result<Standing, Fault> {
        let status = copy.status("").await?;
        let is_kept = self.uses_state(state).await;
        let standing = self.judge(&status, state, is_kept);
        match standing {
            Standing::Right => self.status.show(None, false),
            Standing::Wrong(gap) => self.status.show(Some(gap), false),
            Standing::Unchecked => self.status.show(None, true),
        }
        Ok(standing)
    }

    fn judge(&self, status: &CopyStatus, state: &CurrentState, is_kept: bool) -> Standing {
        let mut loads = self.loads.lock();
        let has_missed = status.phase == CopyPhase::Incomplete;
        let is_same = status.basis == state.basis();
        // The topic was plain when this copy began, and its state has not been complete since.
        let is_older =
            status.basis.is_empty() && state.manifest.epoch == 0 && !state.manifest.complete;
        if !is_kept && has_missed {
            return Standing::Wrong(CopyGap::ExpiredRecords);
        }
        if !is_kept || (status.phase == CopyPhase::Current && (is_same || is_older)) {
            loads.retry = None;
            return Standing::Right;
        }
        if !loads.can_load(state) {
            return Standing::Wrong(CopyGap::IncompleteState);
        }
        // What has just failed would fail again.
        let gap = loads.last.as_ref().and_then(|(_, gap)| *gap);
        let (since, pause) = loads
            .retry
            .get_or_insert_with(|| (Stopwatch::start(), RETRY.0));
        match status.phase == CopyPhase::Doubtful && is_same && since.elapsed() < *pause {
            true if gap.is_some() || self.has_failed() => {
                Standing::Wrong(gap.unwrap_or(CopyGap::FailedFeatures))
            }
            _ => Standing::Unchecked,
        }
    }

    /// Returns whether this job has dead-lettered a record, or the sink has refused one.
    fn has_failed(&self) -> bool {
        let report = self.context.counters.report(0.0);
        report.dead_lettered + report.rejected > 0
    }

    /// Returns whether the topic keeps a state, and no lifecycle rule makes it plain. Asks the bucket
    /// once.
    pub(super) async fn uses_state(&self, state: &CurrentState) -> bool {
        let ask = || CurrentState::has_lifecycle(&self.job.connection);
        state.is_kept() && !*self.lifecycle.get_or_init(ask).await
    }

    /// Makes the copy right at the end of the topic, or says why it is not. Returns whether the topic
    /// must be read again.
    pub(super) async fn settle<F: Future<Output = ()>>(
        &self,
        start: &RunStart,
        stop: impl Fn() -> F,
    ) -> Result<bool, Fault> {
        let Some(copy) = &self.copy else {
            return Ok(false);
        };
        loop {
            tokio::select! {
                biased;
                () = stop() => return Ok(false),
                ended = copy.wait_for_load(&self.status.notices) => ended?,
            }
            let state = start.state.again().await?;
            if state.span.id != start.state.span.id {
                return Ok(true);
            }
            self.note_redrives(start);
            // Other members of the group may have other sinks, or may have stopped.
            let has_others =
                start.is_kept && self.job.replay.is_none() && self.loads.lock().can_load(&state);
            let is_behind = has_others
                && tokio::select! {
                    biased;
                    () = stop() => return Ok(false),
                    is_behind = self.is_behind(&start.state) => is_behind?,
                };
            if is_behind {
                self.load(copy, LoadKind::Fill, stop()).await?;
                continue;
            }
            match (self.standing(copy, &state).await?, state.damage.clone()) {
                (Standing::Unchecked, _) => self.load(copy, LoadKind::Check, stop()).await?,
                (Standing::Wrong(_), Some(damage)) => return Err(damage),
                _ => {
                    self.prune_ledger(&state).await;
                    return Ok(false);
                }
            }
        }
    }

    /// Returns whether the copy lacks records of a state, and nobody applies them.
    async fn is_behind(&self, state: &CurrentState) -> Result<bool, Fault> {
        let Some(bookmarks) = self.context.bookmarks(state).await? else {
            return Ok(false);
        };
        let behind = records_behind(&bookmarks, state, PATIENCE).await?;
        Ok(behind.map_or(
            state.span.offsets.values().any(|at| at.end > 0),
            |records| records > 0,
        ))
    }

    /// Ends the pause before failed features are tried again, if someone has redriven one.
    fn note_redrives(&self, start: &RunStart) {
        if start
            .bookmarks
            .as_ref()
            .is_some_and(|it| it.take_redriven())
        {
            self.loads.lock().retry = Some((Stopwatch::start(), Duration::ZERO));
        }
    }

    /// Watches the topic and the copy beside a running engine, until the engine must stop.
    pub(super) async fn watch(&self, start: &RunStart) -> Interruption {
        let (mut state, mut pruned) = (start.state.clone(), None::<Stopwatch>);
        loop {
            match self.look(start, &state).await {
                Ok(Some(interruption)) => return interruption,
                Ok(None) => {}
                Err(fault) => telemetry::minor_failure("read the status of the copy", &fault),
            }
            if pruned
                .as_ref()
                .is_none_or(|since| since.elapsed() > PRUNING_INTERVAL)
            {
                self.prune_ledger(&state).await;
                pruned = Some(Stopwatch::start());
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
            match state.again().await {
                Ok(now) => state = now,
                // The engine outlives an outage, and reports it.
                Err(fault) => telemetry::minor_failure("look at the topic", &fault),
            }
        }
    }

    async fn look(
        &self,
        start: &RunStart,
        state: &CurrentState,
    ) -> Result<Option<Interruption>, Fault> {
        // The client would keep its offsets in the new topic.
        let is_recreated = state.span.id != start.state.span.id;
        if is_recreated || (start.watches_output && state.basis() != start.state.basis()) {
            return Ok(Some(Interruption::Restart));
        }
        let Some((copy, bookmarks)) = self.copy.as_ref().zip(start.bookmarks.as_ref()) else {
            return Ok(None);
        };
        self.note_redrives(start);
        let is_unchecked = matches!(self.standing(copy, state).await?, Standing::Unchecked);
        // A consumer that is behind the snapshot gets its events first.
        let is_due = is_unchecked && position_in_tail(bookmarks, state).is_some();
        let load = is_due.then_some(Interruption::Load(LoadKind::Check));
        let has_begun = state.is_kept() && !start.state.is_kept();
        Ok(load.or(has_begun.then_some(Interruption::Restart)))
    }

    /// Deletes the events from the ledger whose records the topic no longer has.
    async fn prune_ledger(&self, state: &CurrentState) {
        let is_trimmed = state.span.is_trimmed();
        let retention = self.job.settings.ledger_retention;
        if !(state.is_kept() && is_trimmed && (self.copy.is_some() || retention.is_some())) {
            return;
        }
        let pruned = async {
            let connection = self.job.connection.clone();
            let earliest = blocking(move || connection.place().earliest(connection.topic_name()));
            let age = earliest.await?.map(|time| SystemClock.now().since(time));
            let least = age.unwrap_or_default().max(LEDGER_AGE) + Duration::from_secs(DAY);
            let age = least.max(retention.unwrap_or_default());
            while self.context.sink.forget(age, PRUNED_AT_ONCE).await? >= PRUNED_AT_ONCE.into() {}
            Ok::<_, Fault>(())
        };
        if let Err(fault) = pruned.await {
            telemetry::minor_failure("delete old events from the ledger", &fault);
        }
    }
}
