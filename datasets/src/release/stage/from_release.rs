//! Stages the table of a release, of either format: for a rollback, a new base, or the upgrade.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, Spool, columns::USUAL_MEMBERS};
use geoclaim_producer::publish::table::SourceFacts;
use geoclaim_shard::plumbing::{OrderedWork, Worker};
use geoclaim_table::{HeadBuilder, RowDigest, RowDigester, RowHead, Rows};
use tokio::runtime::Handle;

use super::{
    batch::{StagedRows, Stager},
    digests::DigestScheme,
    table::{StagedTable, Staging},
};
use crate::release::{
    BatchReceiver, GeometryClaim, LazyBatch, ReleaseFiles, ReleasedTable, chosen_members,
    fetch_body, scan::format_1::FeatureBatch, scan_feature,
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
    stager: Stager,
    spool: Spool,
    /// Columns that the rows lose. With a list, they also lose their withheld foreign members.
    left_out: Option<Vec<String>>,
}

impl Restager<'_> {
    fn collect(&mut self, is_ending: bool) -> Result<(), Fault> {
        while let Some(batches) = self.working.take(is_ending)? {
            for rows in batches? {
                self.staging.add(rows)?;
            }
        }
        Ok(())
    }
}

impl BatchReceiver for Restager<'_> {
    fn take(&mut self, rows: LazyBatch) -> Result<(), Fault> {
        let shared = Arc::clone(&self.shared);
        self.working.push(move || shared.stage(rows()?));
        self.collect(false)
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.collect(true)
    }
}

impl Restaging {
    fn stage(&self, rows: Rows) -> Result<Vec<StagedRows>, Fault> {
        let epsg = self.table.schema.system.epsg;
        self.to_input_batches(rows)?
            .into_iter()
            .map(|rows| {
                self.stager.stage(
                    self.remove_withheld(rows)?,
                    None,
                    epsg,
                    (Arc::clone(&self.source), 0),
                )
            })
            .collect()
    }

    /// Removes the left-out columns and the withheld foreign members, and gives the rows the
    /// digests of what remains.
    fn remove_withheld(&self, mut rows: Rows) -> Result<Rows, Fault> {
        let rules = &self.table.rules;
        let checks_members =
            rules.is_limited() && rows.members.iter().any(|members| members.is_some());
        let left_out = match &self.left_out {
            Some(names) if checks_members || !names.is_empty() => names,
            _ => return Ok(rows),
        };

        let (columns, cells): (Vec<_>, Vec<_>) = rows
            .columns
            .iter()
            .cloned()
            .zip(rows.cells.iter().cloned())
            .filter(|(column, _)| !left_out.contains(&column.name))
            .unzip();
        rows.columns = columns.into();
        rows.cells = cells;

        // The only member of a row of a CSV file repeats its column `id`.
        let keeps_usual = rules.geometry_columns.is_empty() || left_out.is_empty();
        let is_public = |name: &str| {
            if USUAL_MEMBERS.contains(&name) {
                return keeps_usual;
            }
            rules.columns.has_member(name)
        };
        rows.members = rows
            .members
            .iter()
            .map(|members| chosen_members(members?, is_public))
            .collect();

        let mut digester = RowDigester::new(&rows);
        let digests = (0..rows.len())
            .map(|row| match rows.claim(row) {
                Some(claim) => self.digest_of_large(&rows.take(&[row as u32])?, claim),
                None => Ok(digester.digest(row, self.table.schema.system.epsg)),
            })
            .collect::<Result<Vec<_>, Fault>>()?;
        Ok(rows.with_digests(digests.into_iter()))
    }

    /// Returns the digest of one row whose geometry is in the store.
    fn digest_of_large(&self, row: &Rows, claim: &str) -> Result<RowDigest, Fault> {
        let crs = &self.table.schema.system;
        let body = self
            .files
            .large_geometry(&self.table, row.id(0), claim, &self.spool)?;
        let mut heads = HeadBuilder::default();
        heads.push(RowHead {
            geometry: Some(&body),
            claim: None,
            ..row.head(0)
        });
        Ok(RowDigester::new(&row.clone().with_heads(heads)).digest(0, crs.epsg))
    }

    /// Clears the flag that only a change set needs. Rows of format 1 lose their digests, and get their bodies.
    fn to_input_batches(&self, rows: Rows) -> Result<Vec<Rows>, Fault> {
        if !self.table.is_format_1 {
            let flags = rows.flags.unary(|flags| flags & !RowHead::SAME_GEOMETRY);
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
    /// Downloads the geometry with a claim in a table, and returns its WKB. Blocks.
    pub(super) fn large_geometry(
        &self,
        table: &ReleasedTable,
        id: &str,
        claim: &str,
        spool: &Spool,
    ) -> Result<bytes::Bytes, Fault> {
        let claim = GeometryClaim::parse(claim)?;
        let is_wkb = claim.is_wkb();
        let body = Handle::current().block_on(fetch_body(&self.0.store, claim.check, spool))?;
        if is_wkb {
            return Ok(body);
        }
        let scanned = scan_feature(&body, Default::default(), table.schema.system.body_crs());
        scanned.ok().and_then(|(_, wkb)| wkb).ok_or_else(|| {
            let detail = message!(
                "cannot read the feature {id:?}: its body has no geometry; hint: choose another release"
            );
            Fault::new(FaultKind::Corrupt, detail)
        })
    }

    /// Stages all features of a table in the release with a number.
    pub(crate) fn staged(
        &self,
        table: &ReleasedTable,
        number: u64,
        worker: &Worker,
    ) -> Result<StagedTable, Fault> {
        self.staged_without(table, number, None, worker)
    }

    /// Stages all features of a table in release `number`. With `left_out`, the rows lose these
    /// columns, and the foreign members that the rules of the table withhold.
    pub(crate) fn staged_without(
        &self,
        table: &ReleasedTable,
        number: u64,
        left_out: Option<&[String]>,
        worker: &Worker,
    ) -> Result<StagedTable, Fault> {
        let source = SourceFacts {
            name: format!("release {number}"),
            ..SourceFacts::default()
        };
        let mut staging = Staging::new(DigestScheme::Rows, worker);
        let shared = Restaging {
            files: self.clone(),
            table: table.clone(),
            source: Arc::new(source),
            // This staging filters out no rows, so the size of a batch does not matter.
            stager: staging.stager(0, worker)?,
            spool: worker.spool().clone(),
            left_out: left_out.map(<[String]>::to_vec),
        };
        let mut restager = Restager {
            shared: Arc::new(shared),
            working: OrderedWork::new(worker),
            staging,
        };

        self.scan(table, worker).each_batch(&mut restager)?;
        restager.flush()?;
        restager.staging.finish()
    }
}
