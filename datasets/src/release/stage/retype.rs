//! Stages a table again if the type of a whole column changes the digests of some of its rows.
//!
//! A date that becomes a timestamp is such a case. Its row must have the digest that it has in a
//! file with timestamps, or the way in which a table is split into files would count as a change.

use std::sync::Arc;

use geoclaim_common::{schema::SchemaColumn, values::Column};
use geoclaim_producer::{PublishSettings, publish::table::SourceFacts};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{Rows, changes_digests};

use super::{
    fit::{RowFitter, UnfitRow},
    table::{RowProblem, StagedTable, Staging},
    unchanged_rows::{LargeForm, each_left_out, each_presorted},
};
use crate::release::ReleasedTable;

/// Returns whether rows with some columns can get other digests in the columns `targets`.
fn can_change_digests(columns: &[SchemaColumn], targets: &[Column]) -> bool {
    columns.iter().any(|column| {
        targets
            .iter()
            .find(|target| target.name == column.name)
            .is_some_and(|target| changes_digests(&column.typed().kind, &target.kind))
    })
}

impl StagedTable {
    /// Stages the table again with the column types of `table`, if the conversion from the types of
    /// `sources` can change the digest of a row. Otherwise returns it as it is. This covers all
    /// three kinds of rows: those in batches, the presorted ones, and those that were left out
    /// because the previous release has them.
    pub(crate) fn conformed(
        self,
        sources: &[Arc<SourceFacts>],
        table: &ReleasedTable,
        settings: &PublishSettings,
        worker: &Worker,
    ) -> Result<Self, RowProblem> {
        let fitter = Arc::new(RowFitter::new(table, settings));
        let mut schemas = sources.iter().flat_map(|source| &source.schema);
        if !schemas.any(|schema| can_change_digests(&schema.columns, &fitter.columns)) {
            return Ok(self);
        }

        worker.begin("features typed");
        worker.count_to(self.keys.rows);
        let mut staging = Staging::new(Arc::clone(&self.scheme), worker);
        // This staging filters out no rows, so the size of a batch does not matter.
        let stager = staging.stager(0, worker)?;
        let epsg = table.schema.system.epsg;
        // The stager computes new digests for rows that have none.
        let mut stage = |rows: Rows, origin| {
            staging.add(stager.stage(rows.without_digests(), None, epsg, origin)?)
        };
        for batch in self.batches.iter() {
            let rows = self.read(batch)?;
            worker.count_many(rows.len() as u64)?;
            // Fit them now: later steps would not know the positions of these rows in their source.
            let fitted = fitter.fitted(&rows).map_err(|UnfitRow { row, why }| {
                RowProblem::Row(batch.problem(row, rows.id(row), &why))
            })?;
            stage(fitted, (Arc::clone(&batch.source), batch.first))?;
        }

        // The other rows are fitted before they arrive, so no later error needs their source.
        let mut add = |rows| stage(rows, (Arc::default(), 0));
        if let Some(presorted) = &self.presorted {
            each_presorted(presorted, &fitter, worker, &mut add)?;
        }

        // A row that was left out has the types of the previous release. If its digest can change,
        // it is downloaded and staged too, with its WKB, which the digest covers.
        let known = self.known.as_ref();
        if known
            .is_some_and(|known| can_change_digests(&known.table.schema.columns, &fitter.columns))
        {
            each_left_out(&self, &fitter, LargeForm::Wkb, worker, &mut add)?;
            return Ok(staging.finish()?);
        }

        // Otherwise these rows stay left out, and still count in the tally.
        let mut staged = staging.finish()?;
        staged.known = self.known;
        staged.left_out = self.left_out;
        staged.tally.merge(self.left_out);
        Ok(staged)
    }
}
