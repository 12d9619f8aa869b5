//! Writes the parts of a release: a base, or a change set.

use geoclaim_common::{Envelope, Fault};

use super::{
    super::{
        FeatureRow, StateEntry, Worker, content_of,
        digests::of_row,
        manifest::PartFile,
        place::sort_key,
        sorted::{PackedRows, RowBatch, RowSorter},
        uploads::{PartUploads, PlaceCutter, change_part_bytes, index_rows, part_bytes, place_of},
    },
    files::ReleaseFiles,
    manifest::{Base, ChangeSet, Release},
};

/// Event id of all stored envelopes. Each gets a fresh one when it is sent.
const NO_EVENT: &str = "release";

/// Returns the row of a feature with this body. The strings of the `verbatim` columns are no times.
pub(crate) fn row_of(mut envelope: Envelope, body: &[u8], verbatim: &[&str]) -> FeatureRow {
    NO_EVENT.clone_into(&mut envelope.event_id);
    let mut entry = StateEntry::assumed(&envelope.feature_id);
    (entry.content, entry.values) = (
        content_of(&envelope),
        Some(of_row(&envelope, body, verbatim)),
    );
    (entry.sort_key, entry.position.offset) = (sort_key(&envelope), 0);
    FeatureRow {
        entry,
        envelope: envelope.encode_for_part().into(),
        bbox: envelope.bbox.map(|it| widened(it.to_array())),
    }
}

/// Returns the row that says that a feature is no longer at the place of this one.
pub(crate) fn departure(mut row: FeatureRow) -> FeatureRow {
    (row.entry.content, row.entry.values, row.envelope) = Default::default();
    row.entry.fingerprint = None;
    row
}

/// Returns the box of single precision around a box, which takes half the space in a part.
fn widened(exact: [f64; 4]) -> [f64; 4] {
    let mut edges = exact;
    for (at, edge) in edges.iter_mut().enumerate() {
        *edge = f64::from(match *edge as f32 {
            near if at < 2 && f64::from(near) > *edge => near.next_down(),
            near if at >= 2 && f64::from(near) < *edge => near.next_up(),
            near => near,
        });
    }
    // The two ends of a box across the antimeridian have passed each other.
    if exact[0] > exact[2] && edges[0] <= edges[2] {
        (edges[0], edges[2]) = (-180.0, 180.0);
    }
    edges
}

/// Collects rows in any order, and writes them as parts in spatial order.
pub(crate) struct SetWriter {
    by_place: RowSorter,
    rows: u64,
    bytes: u64,
}

/// Rows for a [`SetWriter`], in one buffer.
#[derive(Default)]
pub(crate) struct SetBatch {
    by_place: RowBatch,
    rows: u64,
    bytes: u64,
}

impl SetBatch {
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.by_place.reserve(bytes);
    }

    pub(crate) fn push(&mut self, row: &FeatureRow) {
        (self.rows, self.bytes) = (self.rows + 1, self.bytes + row.weight());
        self.by_place.push_as(&place_of(&row.entry), row);
    }
}

impl SetWriter {
    pub(crate) fn new(worker: &Worker) -> Self {
        Self {
            by_place: RowSorter::new(worker),
            rows: 0,
            bytes: 0,
        }
    }

    pub(crate) fn push(&mut self, row: &FeatureRow) -> Result<(), Fault> {
        (self.rows, self.bytes) = (self.rows + 1, self.bytes + row.weight());
        self.by_place.push_as(&place_of(&row.entry), Some(row))
    }

    pub(crate) fn append(&mut self, batch: &SetBatch) -> Result<(), Fault> {
        (self.rows, self.bytes) = (self.rows + batch.rows, self.bytes + batch.bytes);
        self.by_place.append(&batch.by_place)
    }

    /// Writes the rows as the change set after a release. Also returns the bytes that are stored.
    pub(crate) fn finish(
        self,
        files: &ReleaseFiles,
        parent: &Release,
        worker: &Worker,
    ) -> Result<(ChangeSet, u64), Fault> {
        let rows = self.rows;
        let (parts, bytes) = self.write(files, change_part_bytes, worker)?;
        let (number, parent) = (parent.number + 1, parent.digest.clone());
        Ok((
            ChangeSet {
                number,
                parent,
                parts,
                rows,
            },
            bytes,
        ))
    }

    fn write(
        self,
        files: &ReleaseFiles,
        part_bytes: fn(u64) -> u64,
        worker: &Worker,
    ) -> Result<(String, u64), Fault> {
        worker.begin("features written to the store");
        worker.count_to(self.rows);
        let mut parts = PlaceCutter::new(
            PartUploads::new(&files.0, None, worker),
            part_bytes(self.bytes),
        );
        self.by_place
            .finish()?
            .all()?
            .try_for_each(|row| parts.push(row?))?;
        put_list(files, &parts.finish()?.0, worker)
    }
}

/// Stores a list of parts. Returns its digest, and the size of the list and the parts.
fn put_list(
    files: &ReleaseFiles,
    parts: &[PartFile],
    worker: &Worker,
) -> Result<(String, u64), Fault> {
    let text = serde_json::to_vec(parts).unwrap_or_default();
    let bytes = text.len() as u64 + parts.iter().map(|part| part.bytes).sum::<u64>();
    Ok((worker.wait(files.put(text))?, bytes))
}

/// Collects all features, and writes them as a base.
pub(crate) struct BaseWriter<'w> {
    features: SetWriter,
    index: PartUploads<'w>,
    /// The next part of the index.
    waiting: (PartFile, PackedRows),
    most_rows: u64,
}

impl<'w> BaseWriter<'w> {
    /// `placed` has the rows that will come without their envelopes.
    pub(crate) fn new(
        files: &ReleaseFiles,
        features: u64,
        placed: SetWriter,
        worker: &'w Worker,
    ) -> Self {
        Self {
            features: placed,
            index: PartUploads::new(&files.0, None, worker),
            waiting: Default::default(),
            most_rows: index_rows(features),
        }
    }

    /// Adds a row to the parts, in any order, unless it has no envelope.
    pub(crate) fn place(&mut self, row: &FeatureRow) -> Result<(), Fault> {
        match row.has_envelope() {
            true => self.features.push(row),
            false => Ok(()),
        }
    }

    /// Adds a row to the index, in the order of the ids. The row stays as it is.
    pub(crate) fn index(&mut self, row: &mut FeatureRow) -> Result<(), Fault> {
        let (about, rows) = &mut self.waiting;
        if rows.count() == 0 {
            *about = PartFile::of_index(&row.entry.feature_id);
        }
        let envelope = std::mem::take(&mut row.envelope);
        rows.push(row);
        row.envelope = envelope;
        match rows.count() < self.most_rows {
            true => Ok(()),
            false => self.end_part(),
        }
    }

    fn end_part(&mut self) -> Result<(), Fault> {
        let (about, rows) = &mut self.waiting;
        self.index.put_packed(std::mem::take(about), rows.take())
    }

    /// Returns the base of the release with this number, and the bytes that are stored.
    pub(crate) fn finish(
        mut self,
        files: &ReleaseFiles,
        number: u64,
    ) -> Result<(Base, u64), Fault> {
        self.end_part()?;
        let worker = self.index.worker;
        let (index, index_bytes) = put_list(files, &self.index.finish()?, worker)?;
        let (parts, bytes) = self.features.write(files, part_bytes, worker)?;
        Ok((
            Base {
                number,
                parts,
                index,
            },
            bytes + index_bytes,
        ))
    }
}

impl ReleaseFiles {
    /// Writes the features of a release as a new base. Returns the release after it, which needs no older file.
    pub(crate) fn compacted(&self, release: &Release, worker: &Worker) -> Result<Release, Fault> {
        let mut base =
            BaseWriter::new(self, release.tally.features, SetWriter::new(worker), worker);
        for row in self.region(release, None, worker)?.present()? {
            let mut row = row?;
            base.index(&mut row)?;
            base.place(&row)?;
        }
        let (set, _) = SetWriter::new(worker).finish(self, release, worker)?;
        Ok(Release {
            number: set.number,
            parent: Some(release.digest.clone()),
            message: format!(
                "the features of release {}, without older data",
                release.number
            ),
            counts: Default::default(),
            base: base.finish(self, set.number)?.0,
            changes: vec![set],
            ..release.clone()
        })
    }
}
