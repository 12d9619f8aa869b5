//! Writes the files of a table: its large geometries, and a base or a change set or both.
//!
//! Rows are collected in temporary files first. Nothing is stored until all are there.

use std::sync::Arc;

use geoclaim_common::{Digest, Fault, Setting, values::CellType};
use geoclaim_producer::PublishSettings;
use geoclaim_shard::plumbing::{
    EncodedPart, PartFile, PartUploads, UploadQueue, Worker, base_part_bytes, change_part_bytes,
    class_of, index_rows,
};
use geoclaim_table::{
    EncodedRows, RowFile, RowHead, RowSort, Rows, SortedBatches, StoredRows, TableShape, by_id,
};

use super::bodies::LargeRows;
use crate::release::{
    BodyStorage, ChangeSet, CompactionPolicy, GeometryClaim, ReleaseFiles, ReleasedTable,
    format::{
        bbox::{by_spatial_key, edges_of, joined},
        manifest::Base,
        part::{self, LONG_ROW_BYTES},
    },
    stage::{compare::UnchangedTotals, fit::RowRole, spill::GeometrySpill},
    store::claims::large_bytes,
};

/// Collects the rows for a list of parts.
struct PartList {
    sorter: RowSort,
    /// Long rows, which need no sorting.
    long_rows: Vec<StoredRows>,
    long_file: RowFile,
}

/// Writer of one table.
pub(crate) struct TableWriter {
    /// It has the base and the change sets that stay.
    table: ReleasedTable,
    /// Number of the release, and the [parent](ChangeSet::parent) of its change set.
    number: u64,
    parent: String,
    settings: PublishSettings,
    /// The rows of a new base, and its index.
    base: Option<(PartList, RowSort)>,
    set: Option<PartList>,
    events: Option<RowSort>,
    large: LargeRows,
}

/// A table whose files are stored once the uploads have finished.
pub(crate) struct StoredTable {
    pub(crate) table: ReleasedTable,
    /// The changes by their ids, if they were asked for. A deletion has no digest.
    pub(crate) events: Option<SortedBatches>,
}

/// Returns whether the parts of the table `before` stay valid as parts of `now`: the CRS is the
/// same, and columns are only added.
fn can_reuse_parts(before: &ReleasedTable, now: &ReleasedTable) -> bool {
    let columns = now.columns();
    !before.is_format_1
        && before.is_from_format_1 == now.is_from_format_1
        && before.schema.system == now.schema.system
        && before.schema.lacks_geometry == now.schema.lacks_geometry
        && before.schema.edges == now.schema.edges
        && before.has_own_boxes == now.has_own_boxes
        && before.columns().iter().all(|old| {
            columns.iter().any(|new| {
                new.name == old.name && (new.kind == old.kind || old.kind == CellType::Null)
            })
        })
}

impl TableWriter {
    /// Creates the writer of a table for release `number`. `table` already has its counts and its
    /// tally. `parent` is the table that its rows were compared with, and the [name of its
    /// version](ChangeSet::parent). `limit` decides whether it gets a new base.
    pub(crate) fn new(
        mut table: ReleasedTable,
        (number, parent): (u64, Option<(&ReleasedTable, String)>),
        limit: CompactionPolicy,
        settings: &PublishSettings,
        worker: &Worker,
    ) -> Self {
        let changes = table.counts.sum();
        let features = table.tally.features;
        // If the changes exceed half of the features, no change set is written: a copy reads its
        // whole region for little more.
        let (parent, parent_version) = parent
            .filter(|(before, _)| 2 * changes <= features && can_reuse_parts(before, &table))
            .unzip();
        let keeps_base = parent.is_some_and(|parent| limit.keeps_base(parent, changes, features));

        let earlier = parent.map_or(&[][..], |parent| &parent.changes);
        // The manifest lists the last change sets, and leaves room for the new one.
        table.changes = earlier[earlier.len().saturating_sub(limit.sets - 1)..].to_vec();
        table.base = parent.map(|parent| parent.base.clone()).unwrap_or_default();
        // Both are summed up again as rows are added.
        table.extent = None;
        table.body_bytes = 0;

        Self {
            table,
            number,
            parent: parent_version.unwrap_or_default(),
            settings: settings.clone(),
            base: (!keeps_base).then(|| {
                (
                    PartList::new(worker),
                    RowSort::of_heads(by_id, worker.spool()),
                )
            }),
            set: parent.is_some().then(|| PartList::new(worker)),
            events: None,
            large: LargeRows::new(worker.spool()),
        }
    }

    /// Creates the writer of a base for the features of a release, with an empty change set after it.
    pub(super) fn of_compaction(
        table: ReleasedTable,
        (number, parent): (u64, (&ReleasedTable, String)),
        settings: &PublishSettings,
        worker: &Worker,
    ) -> Self {
        let mut writer = Self::new(
            table,
            (number, Some(parent)),
            CompactionPolicy::NEW_BASE,
            settings,
            worker,
        );
        writer.table.changes.clear();
        writer
    }

    /// Also collects the changes for a topic.
    pub(crate) fn collect_events(&mut self, worker: &Worker) {
        self.events = Some(RowSort::new(by_id, worker.spool()));
    }

    /// Moves the rows that wait in memory to its temporary files, while other tables are prepared.
    pub(crate) fn rest(&mut self) -> Result<(), Fault> {
        if let Some((parts, index)) = &mut self.base {
            parts.sorter.rest()?;
            index.rest()?;
        }
        if let Some(set) = &mut self.set {
            set.sorter.rest()?;
        }
        Ok(())
    }

    pub(crate) fn table(&self) -> &ReleasedTable {
        &self.table
    }

    pub(super) fn makes_base(&self) -> bool {
        self.base.is_some()
    }

    /// Notes the box around the rows that it does not get, and the length of their large geometries.
    pub(super) fn add_unchanged(&mut self, unchanged: UnchangedTotals) {
        self.table.extent = joined(self.table.extent, unchanged.extent);
        self.table.body_bytes += unchanged.body_bytes;
    }

    /// Adds rows with the columns of the table, their boxes and their roles.
    pub(crate) fn add(&mut self, rows: Rows) -> Result<(), Fault> {
        let small = self.large.take_from(&rows, large_bytes(&self.settings))?;
        self.distribute(&small)
    }

    /// Says where the large geometries of the next rows are.
    pub(super) fn use_spill(&mut self, spill: &GeometrySpill) {
        self.large.spill = spill.clone();
    }

    /// Adds small rows that are already in spatial order, with their index entries in the order of
    /// the ids. Returns `false` and adds nothing unless it makes only a base.
    pub(crate) fn adopt(
        &mut self,
        rows: &SortedBatches,
        heads: &SortedBatches,
        extent: Option<[f64; 4]>,
    ) -> bool {
        let (Some((parts, index)), None, None) = (&mut self.base, &self.set, &self.events) else {
            return false;
        };
        parts.sorter.adopt(rows.clone());
        index.adopt(heads.clone().bare());
        self.table.extent = joined(self.table.extent, extent);
        true
    }

    /// Adds rows to the change set, the events and the base, according to their roles, and updates
    /// the extent and the body size of the table.
    fn distribute(&mut self, rows: &Rows) -> Result<(), Fault> {
        use RowRole::{Changed, Deleted, Moved, Unchanged};
        let with_roles = |roles: &[RowRole]| rows.retained(|row| RowRole::is_in(roles, rows, row));
        let present = with_roles(&[Unchanged, Changed])?;
        for row in 0..present.len() {
            self.table.extent = joined(self.table.extent, edges_of(&present, row));
        }
        for claim in present.claims.iter().flatten() {
            self.table.body_bytes += GeometryClaim::parse(claim)?.check.length;
        }

        if let Some(set) = &mut self.set {
            set.add(&with_roles(&[Changed, Moved, Deleted])?)?;
        }
        if let Some(events) = &mut self.events {
            events.push(with_roles(&[Changed, Deleted])?)?;
        }
        if let Some((parts, index)) = &mut self.base {
            // The flag refers to the previous release, and has a meaning only in a change set.
            let flags = present.flags.unary(|flags| flags & !RowHead::SAME_GEOMETRY);
            let present = Rows { flags, ..present };
            index.push(present.bare())?;
            parts.add(&present)?;
        }
        Ok(())
    }

    /// Makes the bodies of the large geometries, several at the same time, and adds them to the uploads.
    fn store_geometries(
        &mut self,
        bodies: &BodyStorage,
        uploads: &mut UploadQueue<'_>,
    ) -> Result<(), Fault> {
        let worker = uploads.worker;
        let large = std::mem::replace(&mut self.large, LargeRows::new(worker.spool()));
        let table = self.table.clone();
        large.each_body(table, self.settings.clone(), worker, |row, body| {
            bodies.queue(body, uploads)?;
            self.distribute(&row)
        })
    }

    /// Encodes the bodies, the change set and the base, and adds them to the uploads. Returns the
    /// table that names these files.
    pub(crate) fn store(
        mut self,
        files: &ReleaseFiles,
        bodies: &BodyStorage,
        uploads: &mut UploadQueue<'_>,
    ) -> Result<StoredTable, Fault> {
        self.store_geometries(bodies, uploads)?;
        let schema = Arc::new(self.table.schema.clone());
        let leaves = part::leaf_count(&self.table.columns());
        let put_list = |parts: &[PartFile], uploads: &mut UploadQueue<'_>| {
            files.queue(serde_json::to_vec(parts).unwrap_or_default(), uploads)
        };

        if let Some(set) = self.set {
            let parts = set.store(
                files,
                &schema,
                |total| change_part_bytes(total, leaves),
                uploads,
            )?;
            self.table.changes.push(ChangeSet {
                number: self.number,
                parent: self.parent,
                rows: parts.iter().map(|part| part.rows).sum(),
                parts: put_list(&parts, uploads)?,
            });
        }

        if let Some((parts, mut index)) = self.base {
            let parts = parts.store(
                files,
                &schema,
                |total| base_part_bytes(total, leaves),
                uploads,
            )?;
            let index = store_index(&index.finish()?, files, uploads)?;
            self.table.base = Base {
                number: self.number,
                parts: put_list(&parts, uploads)?,
                index: put_list(&index, uploads)?,
            };
        }

        // The extent of a table is in WGS 84.
        if self.table.has_own_boxes {
            self.table.extent = None;
        }
        Ok(StoredTable {
            table: self.table,
            events: self.events.map(|mut sorter| sorter.finish()).transpose()?,
        })
    }
}

impl PartList {
    fn new(worker: &Worker) -> Self {
        Self {
            sorter: RowSort::new(by_spatial_key, worker.spool()),
            long_rows: Vec::new(),
            long_file: RowFile::new(worker.spool()),
        }
    }

    fn add(&mut self, rows: &Rows) -> Result<(), Fault> {
        let weights = rows.weights();
        for row in (0..rows.len()).filter(|row| weights[*row] >= LONG_ROW_BYTES) {
            if weights[row] > part::MOST_BYTES / 2 {
                let id = rows.id(row);
                let most = part::MOST_BYTES / 2;
                let detail = message!(
                    "cannot push the feature {id:?}: its values have more than {most} bytes; hint: leave out its longest column"
                );
                return Err(Fault::malformed(detail).about(Setting::DropColumns));
            }
            let encoded = EncodedRows::of(&rows.take(&[row as u32])?)?;
            self.long_rows.push(self.long_file.append(encoded)?);
        }
        self.sorter
            .push(rows.retained(|row| weights[row] < LONG_ROW_BYTES)?)
    }

    /// Stores the rows as parts in spatial order. `part_bytes` gives the size of a part from that of all.
    fn store(
        mut self,
        files: &ReleaseFiles,
        schema: &Arc<TableShape>,
        part_bytes: impl Fn(u64) -> u64,
        uploads: &mut UploadQueue<'_>,
    ) -> Result<Vec<PartFile>, Fault> {
        let worker = uploads.worker;
        let sorted = self.sorter.finish()?;
        worker.begin("features written to the store");
        worker.count_to(sorted.rows + self.long_rows.len() as u64);
        let mut uploads = PartUploads::new(&files.0, None, uploads);
        let limits = (part::MOST_ROWS / 2, part_bytes(sorted.bytes) as usize);

        let mut merger = sorted.merger();
        // A part has boxes of one size class, which the high half of the sort key gives.
        while let Some(gather) =
            merger.gather(limits, |key| class_of((key >> 64) as i64).cast_unsigned())?
        {
            worker.count_many(gather.count() as u64)?;
            let schema = Arc::clone(schema);
            uploads.put_file(gather.bytes, move || {
                encode_part(&gather.rows()?, Some(&schema))
            })?;
        }

        let file = Arc::new(self.long_file);
        for stored in self.long_rows {
            worker.count()?;
            let file = Arc::clone(&file);
            let schema = Arc::clone(schema);
            uploads.put_file(stored.bytes, move || {
                encode_part(&file.read(&stored)?, Some(&schema))
            })?;
        }
        uploads.finish()
    }
}

fn store_index(
    index: &SortedBatches,
    files: &ReleaseFiles,
    uploads: &mut UploadQueue<'_>,
) -> Result<Vec<PartFile>, Fault> {
    let mut uploads = PartUploads::new(&files.0, None, uploads);
    let limits = (index_rows(4 * index.rows) as usize, 8 << 20);
    let mut merger = index.merger();
    while let Some(gather) = merger.gather(limits, |_| 0)? {
        uploads.put_file(gather.bytes, move || encode_part(&gather.rows()?, None))?;
    }
    uploads.finish()
}

/// Encodes rows as a part, and returns it with its list entry. `schema` is `None` for a part of an
/// index.
fn encode_part(rows: &Rows, schema: Option<&TableShape>) -> Result<EncodedPart, Fault> {
    let file = part::encode(rows, schema)
        .map_err(|error| Fault::unavailable(message!("cannot write a part: {error}")))?;
    let mut about = match schema {
        None => PartFile::of_index(rows.id(0)),
        Some(_) => PartFile {
            bbox: (0..rows.len())
                .map(|row| edges_of(rows, row))
                .fold(None, joined),
            has_claims: rows.claims.iter().flatten().next().is_some(),
            ..PartFile::default()
        },
    };
    about.rows = rows.len() as u64;
    about.bytes = file.len() as u64;
    about.sha256 = Digest::of(&file).to_string();
    Ok(EncodedPart { about, file })
}
