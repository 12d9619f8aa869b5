//! Reads the index of a release on all cores: its features without their envelopes.

use geoclaim_common::Fault;

use super::{
    super::{
        FeatureRow, Fingerprint, RowBatch, RowSorter, SortedRows, Worker, snapshots::VerifiedPart,
    },
    files::ReleaseFiles,
    manifest::{Release, ReleaseTally},
    rows::check,
};

/// The rows of one part that no change set replaces.
#[derive(Default)]
struct IndexBatch {
    rows: RowBatch,
    fingerprints: Vec<Fingerprint>,
    tally: ReleaseTally,
}

impl IndexBatch {
    fn of(part: VerifiedPart, later: &SortedRows) -> Result<Self, Fault> {
        let (mut batch, mut cursor) = (Self::default(), None);
        batch.rows.reserve(2 * part.bytes());
        part.each_row(&mut |row| {
            let id = &row.entry.feature_id;
            let later = match &mut cursor {
                Some(cursor) => cursor,
                None => cursor.insert(later.from(id)?),
            };
            later.skip_to(id.as_bytes())?;
            if later.key() != Some(id.as_bytes()) && row.entry.content.is_some() {
                batch.rows.push(&row);
                batch.fingerprints.extend(row.entry.fingerprint);
                batch.tally.add(&row);
            }
            Ok(())
        })?;
        Ok(batch)
    }
}

impl ReleaseFiles {
    /// Returns all features without their envelopes, by their ids. Passes their fingerprints to `visit`.
    pub(crate) fn index(
        &self,
        release: &Release,
        worker: &Worker,
        mut visit: impl FnMut(&[Fingerprint]),
    ) -> Result<SortedRows, Fault> {
        let bare = |row| FeatureRow {
            envelope: Default::default(),
            ..row
        };
        let later = self.changes_as(release.since_base(), None, worker, bare)?;
        worker.begin("features read from the index");
        worker.count_to(release.tally.features);
        let (mut all, mut tally) = (RowSorter::new(worker), ReleaseTally::default());
        let (parts, replacing) = (
            worker.wait(self.parts(&release.base.index))?,
            later.rows.clone(),
        );
        for batch in self
            .0
            .read_parts(parts, worker, move |it| IndexBatch::of(it, &replacing))
        {
            let batch = batch?;
            worker.count_many(batch.tally.features)?;
            all.append(&batch.rows)?;
            visit(&batch.fingerprints);
            tally.merge(batch.tally);
        }
        for row in later.present()? {
            let row = worker.count().and(row)?;
            all.push(&row)?;
            visit(row.entry.fingerprint.as_slice());
            tally.add(&row);
        }
        check(tally, release.tally)?;
        all.finish()
    }
}
