//! Reads the facts from which [the next step](super::plan::next) follows.

use std::{collections::BTreeMap, time::Duration};

use geoclaim_common::Fault;
use geoclaim_consumer::sink::CopyStatus;

use super::{
    kind::JobKind,
    parts::JobParts,
    plan::{CopyFacts, CopyPosition, Facts, Missed, Occasion, Reading, SinkFacts, StateKind},
    shared_group::{OtherBookmarks, is_group_shared},
    start::RunStart,
};
use crate::{
    Shortfall,
    copy::{CopyStamp, position_in_tail, records_behind},
    state::{CurrentState, span},
};

/// Number of records before a snapshot from which on a new copy loads it. A shorter log costs
/// little, and has every event.
const WORTH_A_LOAD: i64 = 10_000;

/// Time that a consumer at the end of its partitions waits for the bookmarks of the others to move.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

impl JobParts {
    /// Returns whether the sink is a topic that was recreated or handed over during this run.
    pub(super) async fn has_replaced_output(&self) -> Result<bool, Fault> {
        #[cfg(feature = "kafka")]
        if let JobKind::Output { output, .. } = &self.kind {
            return output.is_replaced().await;
        }
        Ok(false)
    }
}

impl RunStart {
    /// Returns the facts before the engine starts.
    pub(super) async fn facts(&self, parts: &JobParts) -> Result<Facts, Fault> {
        #[cfg(feature = "kafka")]
        if let JobKind::Output { output, .. } = &parts.kind {
            output.begin_run().await?;
        }

        let mut missed = self.missed(parts);
        let sink = match (&parts.kind, &self.status) {
            (JobKind::Copy(_), Some(status)) => {
                let position = self.first_position(parts, missed.is_empty()).await?;
                // A replay also misses the records that the copy has read before.
                if let Some(bookmarks) = &self.bookmarks
                    && parts.job.replay.is_some()
                {
                    missed.retain(|id, range| bookmarks.reached(*id) < range.end);
                }
                SinkFacts::Copy(CopyFacts {
                    phase: status.phase,
                    position,
                    // The plan for a start reads only the phase and the position.
                    has_basis: true,
                    is_due: false,
                    is_unsure: false,
                    gap_in_backoff: None,
                })
            }
            #[cfg(feature = "kafka")]
            (JobKind::Output { output, .. }, _) if self.watches_output(parts) => {
                let has_read = self.positions.values().any(|position| position.next > 0)
                    || !self.state.is_log_enough();
                let is_outdated = output
                    .is_outdated(&parts.context, &self.state, has_read)
                    .await?;
                SinkFacts::Output { is_outdated }
            }
            (JobKind::Batches { .. }, _) => SinkFacts::Changes,
            _ => SinkFacts::Other,
        };

        let can_lose = match parts.kind {
            JobKind::Objects => false,
            #[cfg(feature = "kafka")]
            JobKind::Output { .. } if self.watches_output(parts) && parts.job.emits_envelopes() => {
                false
            }
            // A sink that begins with the state has none of the forgotten features.
            _ => missed.values().any(|range| range.start > 0),
        };
        let has_lost_deletions = if let Some(tracker) = parts.kind.tracker()
            && !self.has_offsets()
            && self.bookmarks.is_none()
        {
            // The group looks new, but Kafka may have deleted its offsets.
            tracker.lock().await.lacks_forgotten(&self.state)
        } else {
            can_lose && self.state.has_forgotten(&missed)
        };

        Ok(Facts {
            occasion: Occasion::Start,
            reading: parts.reading(),
            state: self.state_kind,
            missed: if missed.is_empty() {
                Missed::Nothing
            } else if parts.job.accepts_expired && self.state_kind == StateKind::Plain {
                Missed::Accepted
            } else if has_lost_deletions {
                Missed::Deletions
            } else {
                Missed::Records
            },
            is_replaced: false,
            sink,
        })
    }

    /// Returns where a copy is at the start. `has_log` says that the run misses no record.
    async fn first_position(&self, parts: &JobParts, has_log: bool) -> Result<CopyPosition, Fault> {
        let Some(bookmarks) = &self.bookmarks else {
            return Ok(CopyPosition::InLog);
        };

        let needs_state = !(has_log && self.state.is_log_enough());
        if parts.job.replay.is_some() {
            // A replay skips the records whose effects a load has already written.
            let was_loaded = bookmarks.all().iter().any(|mark| mark.first > 0);
            let needs_load = needs_state || was_loaded;
            return Ok(CopyPosition::Nowhere { needs_load });
        }

        let reached: BTreeMap<_, _> = self
            .positions
            .keys()
            .map(|id| (*id, bookmarks.reached(*id)))
            .collect();
        if self.cause != Some(Shortfall::OlderSink) && reached.values().all(|next| *next == 0) {
            let needs_load = needs_state || self.prefers_load(parts);
            return Ok(CopyPosition::Nowhere { needs_load });
        }

        // Other members can have moved the bookmarks since the ends were read.
        let is_beyond = self
            .positions
            .iter()
            .any(|(id, position)| reached[id] > position.end)
            && !span(&parts.job.connection).await?.reaches(&reached);
        Ok(if is_beyond {
            CopyPosition::Beyond
        } else if self.cause == Some(Shortfall::OlderSink) {
            CopyPosition::InLog
        } else {
            // The sink has taken the offsets of its group, and never had earlier ones.
            CopyPosition::Nowhere { needs_load: false }
        })
    }

    /// Returns whether a copy without a position loads the state, although the log would do.
    fn prefers_load(&self, parts: &JobParts) -> bool {
        let snapshot = &self.state.manifest;
        let snapshot_records: i64 = snapshot.offsets.values().sum();
        let records = snapshot_records.unsigned_abs() + self.state.tail_records();
        // Even a short log can have many versions of a large body.
        let is_superseded =
            self.cause == Some(Shortfall::NewSink) && records >= 2 * snapshot.features();
        // The empty first snapshot of a topic says nothing about the number of its features.
        snapshot_records > WORTH_A_LOAD
            || (snapshot_records > 0 && is_superseded)
            || (records > 0 && parts.job.starts_from_state)
    }

    /// Returns the facts beside the engine, or after it. Beside it, `others` has the bookmarks that the
    /// other members had at the previous call.
    pub(super) async fn later_facts(
        &self,
        parts: &JobParts,
        state: &CurrentState,
        others: Option<&mut OtherBookmarks>,
    ) -> Result<Facts, Fault> {
        let occasion = if others.is_some() {
            Occasion::Running
        } else {
            Occasion::End
        };
        let is_ordered = parts.kind.is_ordered();
        let has_gained_state =
            (parts.kind.is_copy() || is_ordered) && state.is_kept() && !self.state.is_kept();
        let is_output_old =
            (self.watches_output(parts) || is_ordered) && !state.has_basis(&self.state.basis());

        let mut facts = Facts {
            occasion,
            reading: parts.reading(),
            state: parts.kind_of(state).await,
            missed: Missed::Nothing,
            // The client would keep its offsets in a recreated topic.
            is_replaced: !state.span.has_id(&self.state.span.id)
                || (occasion == Occasion::Running && (has_gained_state || is_output_old))
                || parts.has_replaced_output().await?,
            sink: SinkFacts::Other,
        };

        if facts.is_replaced {
            return Ok(facts);
        }
        let (JobKind::Copy(copy), Some(bookmarks)) = (&parts.kind, &self.bookmarks) else {
            return Ok(facts);
        };

        let is_unattended = match others {
            Some(others) => is_group_shared(parts, bookmarks, state, others).await?,
            None => {
                facts.state == StateKind::Complete
                    && facts.reading == Reading::Onwards
                    && self.is_behind(parts, state).await?
            }
        };
        let position = if is_unattended {
            CopyPosition::Unattended
        } else if position_in_tail(bookmarks, state).is_some() {
            CopyPosition::InTail
        } else {
            CopyPosition::InLog
        };

        if bookmarks.take_redriven() {
            parts.loads.lock().retry_now();
        }
        let status = copy.status("").await?;
        facts.sink = SinkFacts::Copy(copy_facts(parts, state, &status, position, occasion).await?);
        Ok(facts)
    }

    /// Returns whether the copy lacks records from before the run, and nobody applies them. Other members
    /// of the group may have other sinks, or may have stopped.
    async fn is_behind(&self, parts: &JobParts, now: &CurrentState) -> Result<bool, Fault> {
        let Some(bookmarks) = parts.context.bookmarks(&self.state).await? else {
            return Ok(false);
        };
        // The log can have lost its end during the run.
        let mut target = self.state.clone();
        for (id, range) in &mut target.span.offsets {
            range.end = range
                .end
                .min(now.span.offsets.get(id).map_or(0, |now| now.end));
        }

        Ok(
            match records_behind(&bookmarks, &target, CATCH_UP_TIMEOUT).await? {
                Some(records) => records > 0,
                None => !target.span.is_new(),
            },
        )
    }
}

/// Compares the stamp of a copy with the state, to tell whether a load or a comparison is due.
async fn copy_facts(
    parts: &JobParts,
    state: &CurrentState,
    status: &CopyStatus,
    position: CopyPosition,
    occasion: Occasion,
) -> Result<CopyFacts, Fault> {
    let stamp = CopyStamp::of(&status.basis);
    let context = &parts.context;
    let compared = context.compared_with(state).await?;
    // Another member can have stamped that the copy may lack versions.
    stamp.inform(&context.counters);

    let is_outdated = stamp.compared != compared;
    // The topic was plain when this copy began, and its state has not been complete since.
    let is_older = stamp.basis.is_empty() && state.manifest.epoch == 0 && !state.manifest.complete;
    let report = context.counters.report(0.0);
    let mut loads = parts.loads.lock();
    let is_unclean = loads.unclean_run.is_some() && loads.unclean_run == stamp.open_run;
    let is_unsure = loads.is_unsure(&context.counters);

    Ok(CopyFacts {
        phase: status.phase,
        position,
        has_basis: (state.has_basis(&stamp.basis) || is_older)
            && !stamp.compared.is_contradicted_by(&compared),
        // A busy publisher must not keep a job from ending. The next run takes its snapshot.
        is_due: (is_outdated || is_unclean)
            && !(occasion == Occasion::End && loads.has_loaded && state.ahead.is_none()),
        is_unsure: if !(state.is_kept() && state.is_complete()) {
            // No comparison can follow. A copy that has read all events needs none.
            let was_unsure = is_unclean || stamp.compared.snapshot == CopyStamp::UNSURE;
            stamp.known_since_ms.is_some() && (is_unsure || was_unsure)
        } else if occasion == Occasion::End {
            is_unsure || loads.has_duplicates(&context.counters)
        } else {
            // Duplicates do not count here: each rebalance brings some, and each load causes a rebalance.
            is_unsure && !loads.is_comparison_paused()
        },
        gap_in_backoff: loads
            .gap_in_backoff(status.phase, report.dead_lettered + report.rejected > 0),
    })
}
