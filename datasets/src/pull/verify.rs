//! Compares the layers of a copy with their release, and reports what differs.

use geoclaim_common::clock::Stopwatch;
use geoclaim_consumer::sink::ColumnFlaw;
use geoclaim_copies::{RowScope, TableDifferences};
use geoclaim_shard::Verified;

use super::{PullJob, Pulled, run::PullOutcome};
use crate::JobFuture;

/// Whether a verification first repairs the copy.
#[derive(PartialEq)]
pub(super) enum VerifyMode {
    Check,
    Repair,
}

impl PullJob {
    #[inline(never)]
    pub(super) fn boxed_verify(self, mode: VerifyMode) -> JobFuture<Verified> {
        Box::pin(async move {
            let started = Stopwatch::start();
            let job = self.resolve_single_layer().await?;
            let repair = if mode == VerifyMode::Repair {
                job.run(RowScope::Whole).await?.pulled
            } else {
                Pulled::default()
            };

            let mut verified = copy_report(job.run(RowScope::Check).await?, &repair);
            verified.snapshot_bytes = job.progress.bytes_read();
            verified.seconds = started.elapsed().as_secs_f64();
            Ok(verified)
        })
    }
}

/// Returns the report of a check. `repair` is the result of the pull before it.
fn copy_report(check: PullOutcome, repair: &Pulled) -> Verified {
    let PullOutcome {
        pulled,
        mut differences,
    } = check;
    if pulled.tables.is_empty() {
        return layer_report(&pulled, differences.pop().unwrap_or_default(), Some(repair));
    }

    let mut tables = Vec::new();
    for (layer, differences) in pulled.tables.iter().zip(differences) {
        let layer_repair = repair
            .tables
            .iter()
            .find(|repaired| repaired.table == layer.table);
        tables.push(layer_report(layer, differences, layer_repair));
    }

    let sums = TableDifferences {
        equal: tables.iter().map(|table| table.equal).sum(),
        // A check counts the changes that a pull would make, and these are the differences.
        missing: pulled.added,
        different: pulled.changed,
        extra: pulled.deleted,
        ..TableDifferences::default()
    };
    let mut verified = layer_report(&pulled, sums, Some(repair));
    verified.tables = tables;
    verified
}

/// Returns the report of one layer, or of the sums of a group. `repair` is the result of the pull before the
/// check.
fn layer_report(
    pulled: &Pulled,
    differences: TableDifferences,
    repair: Option<&Pulled>,
) -> Verified {
    let mut verified = Verified::default();
    verified.behind = Some(
        pulled
            .release
            .saturating_sub(pulled.release_before.unwrap_or(pulled.release)),
    );
    verified.release = Some(pulled.release);
    verified.layer = Some(pulled.layer.clone());
    verified.table = pulled.table.clone();
    if pulled.release_before.is_none() {
        verified.layer_flaw = Some("the copy lacks the layer".to_owned());
    } else if pulled.is_dropped {
        verified.layer_flaw = Some("the release no longer has its table".to_owned());
    }

    verified.own_columns = differences.own_columns;
    verified.equal = differences.equal;
    verified.missing = differences.missing;
    verified.extra = differences.extra;
    verified.different = differences.different;
    verified.index_flaw = differences.index_flaw;
    verified.column_flaws = differences
        .columns
        .into_iter()
        .map(|(name, has, needs)| ColumnFlaw::of_table(name, has, needs))
        .collect();
    verified.examples = differences.examples;
    verified.repaired = repair.map_or(0, |repair| repair.added + repair.changed + repair.deleted);
    verified
}
