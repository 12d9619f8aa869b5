//! Comparison of a copy beside its running engine.
//!
//! It fences no writer and changes no row, so it can be dropped at any point. A [load](super::load) repairs
//! what it finds.

use std::sync::Arc;

use geoclaim_common::{Fault, Timestamp};
use geoclaim_consumer::{ConsumeSettings, resolve::BodyBudgets, sink::CopyPhase};

use super::{
    context::CopyContext,
    later::without_applied_changes,
    load::LoadKind,
    position::{BOOKMARK_TIMEOUT, position_within, records_behind},
    reconcile::Depth,
    stamp::CopyStamp,
    status::RegionalCopy,
};
use crate::state::CurrentState;

/// Number and size of the rows that are compared at once. The engine shares the connection of the sink,
/// and waits for that long.
const BATCH_ROWS: usize = 250;
const BATCH_BYTES: u64 = 512 << 10;

/// How a comparison beside the engine has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LiveCheckEnd {
    /// `is_whole` says that no feature was left out, because the copy had read all records of the state.
    Equal { is_whole: bool },
    /// A load has to repair the copy, or to say why it cannot.
    Different,
    /// The state cannot be read whole.
    Unreadable,
    /// The copy or the topic is no longer what was to be compared.
    Outdated,
}

impl CopyContext {
    /// Returns the context for a comparison beside an engine with these settings and budgets. Its rows are
    /// not counted among the events of the job.
    pub(crate) fn beside_engine(&self, settings: &ConsumeSettings, budgets: BodyBudgets) -> Self {
        let settings = ConsumeSettings {
            batch_events: settings.batch_events.min(BATCH_ROWS),
            batch_bytes: settings.batch_bytes.min(BATCH_BYTES),
            ledger_retention: None,
            ..settings.clone()
        };
        Self {
            engine: self.engine.clone().settings(settings).budgets(budgets),
            counters: Arc::default(),
            ..self.clone()
        }
    }

    /// Compares a copy as a load of this kind would. Stamps it if it is equal; `record_run` can add to the
    /// stamp of a comparison of values.
    pub(crate) async fn check_live(
        &self,
        copy: &RegionalCopy,
        current: &CurrentState,
        kind: LoadKind,
        record_run: impl Fn(&mut CopyStamp),
    ) -> Result<LiveCheckEnd, Fault> {
        let before = copy.status("").await?;
        let old_stamp = CopyStamp::of(&before.basis);
        if !current.has_basis(&old_stamp.basis) {
            return Ok(LiveCheckEnd::Outdated);
        }

        // Before the rows are read, so that a table that is replaced meanwhile stays due.
        let compared = self.compared_with(current).await?;
        let scope = self.scope_of(kind, current, &old_stamp);
        let region = self.region_with(current.clone(), scope).await?;
        if !region.reader.is_complete() {
            return Ok(LiveCheckEnd::Unreadable);
        }

        let state = region.reader.state.clone();
        let latest = region.reader.latest;
        let Some(bookmarks) = self.bookmarks(&state).await? else {
            return Ok(LiveCheckEnd::Outdated);
        };
        // A copy without a position for its areas needs a load.
        let Some(behind) = records_behind(&bookmarks, &state, BOOKMARK_TIMEOUT).await? else {
            return Ok(LiveCheckEnd::Different);
        };
        let is_whole = behind == 0;
        let Some(next) = position_within(&bookmarks, &state) else {
            return Ok(LiveCheckEnd::Outdated);
        };

        let has_omitted = region.scope.omits_histories;
        let mut checked = region.scope.checked.clone();
        checked.judged = next.clone();
        let depth = match kind {
            LoadKind::Events => Depth::Events(next),
            _ => Depth::Values(next),
        };
        let snapshot_time = Timestamp::from_millis(state.manifest.written_ms);
        let (findings, unowned_rows) = self.reconcile(copy, region, depth, false).await?;
        let findings = without_applied_changes(findings, state, copy, &self.progress).await?;

        let now = copy.status("").await?;
        // Each load takes a new token, so another token shows a load during the comparison.
        if now.token != before.token || now.phase != CopyPhase::Current {
            return Ok(LiveCheckEnd::Outdated);
        }
        let unreadable = self.counters.report(0.0).dead_lettered;
        if !findings.is_empty() || unreadable + unowned_rows.unknown > 0 {
            return Ok(LiveCheckEnd::Different);
        }

        if let Some(bookkeeping) = copy.replica()?.bookkeeping() {
            bookkeeping.forget_removed(snapshot_time).await?;
        }
        let last_record = self.last_record().await?;
        copy.restamp(|stamp| {
            // Another member has compared the copy meanwhile, or has asked for a further comparison.
            if stamp.compared != old_stamp.compared || stamp.basis != old_stamp.basis {
                return;
            }
            stamp.basis = current.basis();
            stamp.last_record = last_record;
            stamp.checked = checked.clone();
            stamp.may_lack_versions |= has_omitted;
            stamp.known_since_ms = stamp.known_since_ms.max(Some(latest.as_millis()));
            if kind != LoadKind::Events {
                stamp.compared = compared.clone();
                record_run(stamp);
            }
        })
        .await?;
        Ok(LiveCheckEnd::Equal { is_whole })
    }
}
