//! Finds the rows of an input that are in no staged batch.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, Setting};
use geoclaim_shard::plumbing::{OrderedWork, Worker};
use geoclaim_table::{HeadBuilder, RowHead, Rows};

use super::{
    fit::{RowFitter, RowRole, UnfitRow},
    presort::PresortedRows,
    table::{RowProblem, StagedTable},
    unchanged_filter::{ParentIndex, UnchangedFilter},
};
use crate::release::{BatchReceiver, LazyBatch};

/// Receiver of fitted rows.
type AddRows<'a> = &'a mut dyn FnMut(Rows) -> Result<(), Fault>;

/// How a large geometry is wanted.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum LargeForm {
    /// As its claim, if that stays valid.
    Claim,
    Wkb,
}

/// Takes the rows of the release before that a filter has recognised.
struct UnchangedReader<'a> {
    filter: Arc<UnchangedFilter>,
    fitter: &'a Arc<RowFitter>,
    form: LargeForm,
    add: AddRows<'a>,
    working: OrderedWork<'a, Result<Rows, Fault>>,
    worker: &'a Worker,
    /// Number of rows so far.
    count: u64,
}

/// Fits rows of the previous release to the new table, and marks them as unchanged.
fn fit_as_unchanged(rows: &Rows, fitter: &RowFitter) -> Result<Rows, Fault> {
    let fitted = fitter.fitted(rows).map_err(|UnfitRow { row, why }| {
        let id = rows.id(row);
        Fault::malformed(message!(
            "cannot push the input: a feature is faulty: id {id:.80}: {why}"
        ))
    })?;
    let flags = fitted.flags.unary(|flags| flags & !RowHead::SAME_GEOMETRY);
    Ok(Rows { flags, ..fitted }.with_rank(RowRole::Unchanged as u8))
}

impl UnchangedReader<'_> {
    fn collect(&mut self, is_ending: bool) -> Result<(), Fault> {
        while let Some(rows) = self.working.take(is_ending)? {
            self.forward(rows?)?;
        }
        Ok(())
    }

    /// Passes rows on to `add`. If WKB is wanted, each row with a claim first gets its geometry
    /// from the store.
    fn forward(&mut self, rows: Rows) -> Result<(), Fault> {
        self.count += rows.len() as u64;
        let ParentIndex { files, table, .. } = &*self.filter.known;
        if self.form == LargeForm::Claim {
            return (self.add)(rows);
        }

        for row in 0..rows.len() {
            let Some(claim) = rows.claim(row) else {
                continue;
            };
            let wkb = files.large_geometry(table, rows.id(row), claim, self.worker.spool())?;
            let mut heads = HeadBuilder::default();
            heads.push(RowHead {
                geometry: Some(&wkb),
                claim: None,
                ..rows.head(row)
            });
            let with_wkb = rows.one(row)?.with_heads(heads);
            (self.add)(fit_as_unchanged(&with_wkb, self.fitter)?)?;
        }
        (self.add)(rows.retained(|row| rows.claim(row).is_none())?)
    }
}

impl BatchReceiver for UnchangedReader<'_> {
    fn take(&mut self, rows: LazyBatch) -> Result<(), Fault> {
        let filter = Arc::clone(&self.filter);
        let fitter = Arc::clone(self.fitter);
        self.working.push(move || {
            let rows = rows()?;
            fit_as_unchanged(
                &rows.retained(|row| filter.has_left_out(&rows, row))?,
                &fitter,
            )
        });
        self.collect(false)
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.collect(true)
    }
}

/// Passes the rows that a filter has left out to `add`. They come from the parts of the release before.
pub(crate) fn each_left_out(
    staged: &StagedTable,
    fitter: &Arc<RowFitter>,
    form: LargeForm,
    worker: &Worker,
    add: AddRows<'_>,
) -> Result<(), Fault> {
    let count = staged.left_out.features;
    let Some(known) = &staged.known else {
        return Ok(());
    };
    if count == 0 {
        return Ok(());
    }

    let old = &known.table.schema;
    let new = &fitter.table.schema;
    // A claim names the CRS and the edges.
    let keeps_claims = old.system.epsg == new.system.epsg && old.edges == new.edges;
    worker.begin("unchanged features read from the store");
    let mut reader = UnchangedReader {
        filter: Arc::new(UnchangedFilter::new(Arc::clone(known))?),
        fitter,
        form: if keeps_claims { form } else { LargeForm::Wkb },
        add,
        working: OrderedWork::new(worker),
        worker,
        count: 0,
    };
    let scan = known.files.scan(&known.table, worker);
    scan.each_batch(&mut reader)?;
    reader.flush()?;

    // The rows were left out by the index, so the parts must have each of them.
    if reader.count == count {
        return Ok(());
    }
    let detail = message!(
        "cannot read the release before: its parts differ from its index; hint: push all features again"
    );
    Err(Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend))
}

/// Passes the rows that were presorted for another table to `add`.
pub(crate) fn each_presorted(
    presorted: &PresortedRows,
    fitter: &RowFitter,
    worker: &Worker,
    add: AddRows<'_>,
) -> Result<(), RowProblem> {
    for rows in presorted.parts.all() {
        let rows = rows?;
        worker.count_many(rows.len() as u64)?;
        match fitter.fitted(&rows) {
            Ok(fitted) => add(fitted)?,
            Err(UnfitRow { row, why }) => {
                let problem = presorted.problem(rows.id(row), &why)?;
                return Err(RowProblem::Row(Box::new(problem)));
            }
        }
    }
    Ok(())
}
