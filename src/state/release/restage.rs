//! Stages the table of a release, of either format: for a rollback, a new base, or the upgrade.

use std::sync::Arc;

use geoclaim_common::{
    Fault, Spool,
    table::{RowHead, Rows},
};
use geoclaim_producer::publish::table::SourceFacts;
use tokio::runtime::Handle;

use super::{
    super::{OrderedWork, Worker},
    claims::{GeometryClaim, fetch_body},
    files::ReleaseFiles,
    format_1::FeatureBatch,
    lazy::{BatchTaker, LazyBatch},
    manifest::ReleasedTable,
    staged::{Basis, StagedRows, StagedTable, Staging},
};

/// Stages batches on all cores.
struct Restager<'w> {
    shared: Arc<Restaging>,
    working: OrderedWork<'w, Result<Vec<StagedRows>, Fault>>,
    staging: Staging,
}

struct Restaging {
    files: ReleaseFiles,
    table: ReleasedTable,
    source: Arc<SourceFacts>,
    spool: Spool,
}

impl Restager<'_> {
    fn collect(&mut self, is_ending: bool) -> Result<(), Fault> {
        while let Some(batches) = self.working.take(is_ending)? {
            batches?
                .into_iter()
                .try_for_each(|rows| self.staging.add(rows))?;
        }
        Ok(())
    }
}

impl BatchTaker for Restager<'_> {
    fn take(&mut self, rows: LazyBatch) -> Result<(), Fault> {
        let shared = Arc::clone(&self.shared);
        self.working.push(move || {
            let stage = |rows| {
                StagedRows::of(
                    rows,
                    None,
                    shared.table.schema.system.epsg,
                    (Arc::clone(&shared.source), 0),
                    &Basis::Rows,
                )
            };
            shared.as_input(rows()?)?.into_iter().map(stage).collect()
        });
        self.collect(false)
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.collect(true)
    }
}

impl Restaging {
    /// Clears the flag that only a change set needs. Rows of format 1 lose their digests, and get their bodies.
    fn as_input(&self, rows: Rows) -> Result<Vec<Rows>, Fault> {
        if !self.table.is_format_1 {
            let flags = rows.flags.unary(|it| it & !RowHead::SAME_GEOMETRY);
            return Ok(vec![Rows { flags, ..rows }]);
        }
        let mut large = FeatureBatch::new(&self.table);
        for head in (0..rows.len()).map(|row| rows.head(row)) {
            if let Some(claim) = head.claim {
                let fetch = fetch_body(
                    &self.files.0.store,
                    GeometryClaim::parse(claim)?.check,
                    &self.spool,
                );
                large.add(head, &Handle::current().block_on(fetch)?)?;
            }
        }
        let small = rows.retained(|row| rows.claim(row).is_none())?;
        Ok([small, large.finish()].map(Rows::without_digests).into())
    }
}

impl ReleaseFiles {
    /// Stages all features of a table in the release with a number.
    pub(crate) fn staged(
        &self,
        table: &ReleasedTable,
        number: u64,
        worker: &Worker,
    ) -> Result<StagedTable, Fault> {
        let source = SourceFacts {
            name: format!("release {number}"),
            ..SourceFacts::default()
        };
        let shared = Restaging {
            files: self.clone(),
            table: table.clone(),
            source: Arc::new(source),
            spool: worker.spool().clone(),
        };
        let mut restager = Restager {
            shared: Arc::new(shared),
            working: OrderedWork::new(worker),
            staging: Staging::new(worker),
        };
        self.each_in_region(table, None, worker, &mut restager)?;
        restager.flush()?;
        restager.staging.finish()
    }
}
