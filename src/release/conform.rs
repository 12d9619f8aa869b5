//! Stages a table again if the type of a whole column changes the digests of some of its rows.
//!
//! A date that becomes a timestamp is such a case. Its row must have the digest that it has in a
//! file with timestamps, or the way in which a table is split into files would count as a change.

use geoclaim_producer::publish::table::unfit_problem;
use geoclaim_table::changes_digests;

use super::{
    manifest::ReleasedTable,
    rewrite::RowProblem,
    staged::{Basis, StagedBatch, StagedRows, StagedTable, Staging},
};
use crate::base::worker::Worker;

impl StagedTable {
    /// Returns the table with the digests that its rows have in the columns of a release.
    pub(crate) fn conformed(
        self,
        table: &ReleasedTable,
        basis: &Basis,
        worker: &Worker,
    ) -> Result<Self, RowProblem> {
        let columns = table.columns();
        let is_affected = |batch: &StagedBatch| {
            let schema = batch.source.schema.iter();
            schema.flat_map(|schema| &schema.columns).any(|own| {
                let wanted = columns.iter().find(|column| column.name == own.name);
                wanted.is_some_and(|wanted| changes_digests(&own.typed().kind, &wanted.kind))
            })
        };
        let mut sources = self
            .batches
            .chunk_by(|one, other| std::sync::Arc::ptr_eq(&one.source, &other.source));
        if !sources.any(|batches| is_affected(&batches[0])) {
            return Ok(self);
        }
        worker.begin("features typed");
        worker.count_to(self.tally.features);
        let mut staging = Staging::new(worker);
        for batch in self.batches.iter() {
            let rows = self.read(batch)?;
            worker.count_many(rows.len() as u64)?;
            let typed = rows.conformed(&columns).map_err(|(row, unfit)| {
                let why = unfit_problem(&columns, &unfit);
                RowProblem::Row(batch.problem(row, rows.id(row), &why))
            })?;
            let origin = (batch.source.clone(), batch.first);
            let epsg = table.schema.system.epsg;
            let rows = typed.without_digests();
            staging.add(StagedRows::of(rows, None, epsg, origin, basis)?)?;
        }
        Ok(staging.finish()?)
    }
}
