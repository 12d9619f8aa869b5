//! Converts the records whose meaning depends on earlier records of their partition.
//!
//! - Debezium sends a tombstone after each deletion. It has no version, so a repeated one would delete a row
//!   that was inserted again. Such a tombstone changes nothing; every other one deletes.
//! - Without a schema, only earlier rows show that a column which is null holds geometries.
//! - PostgreSQL leaves a generated column out of its log. Only earlier rows show that it is absent.
//!
//! A restart can fall between two such records, so the records before the first one are read when needed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::{
    Digest, Fault, Setting,
    kafka::{KafkaTopic, read_ranges, topic_extent},
    stream::{Assignment, IncomingRecord},
    task::blocking,
};

use crate::{
    IdRule, Publisher,
    foreign::{
        ForeignChange, ForeignRecord, RowOutline, id_in_key, is_tombstone, lacking_column,
        outline_of,
    },
};

/// Number of offsets before a record whose records are always known.
const LOOK_BACK: usize = 1_000;

/// Maximum number of remembered geometry columns of a partition.
const MAX_COLUMNS: usize = 10_000;

/// Problem of a row whose geometry column is absent.
const NO_COLUMN: &str = "cannot publish the row: the event lacks the geometry column of its table; \
    hint: if that column is generated, make it an ordinary one, and update the row again; \
    hint: if the event has the right column, read it again as another group, and name the column";

/// Change or problem of a record; `None` if its content alone decides.
pub(super) type RecordMeaning = Option<Result<ForeignChange, String>>;

/// What the records of a partition have shown.
#[derive(Default)]
struct SeenRows {
    /// Offset of Debezium's last deletion, by the digest of its key.
    deletions: BTreeMap<Digest, i64>,
    /// Digests of the names of geometry columns, with their tables.
    geometries: BTreeSet<Digest>,
    /// Digest of the column that has last given a geometry, by the digest of its table.
    chosen: BTreeMap<Digest, Digest>,
    /// Digests of the tables whose snapshot has no geometry, and of rows that were inserted without one.
    unplaced: BTreeSet<Digest>,
}

impl SeenRows {
    fn add(&mut self, offset: i64, record: &ForeignRecord<'_>, row: Option<&RowOutline>) {
        let Some(row) = row else {
            // Another producer uses the key now, so the next tombstone is its own.
            if record.value.is_some() && !self.deletions.is_empty() {
                self.deletions.remove(&key_digest(record));
            }
            return;
        };
        if row.operation == "d" {
            self.deletions.insert(key_digest(record), offset);
        }
        if self.deletions.len() > 2 * LOOK_BACK {
            self.deletions
                .retain(|_, at| offset - *at <= LOOK_BACK as i64);
        }
        if self.chosen.len() < MAX_COLUMNS
            && let Some(name) = &row.first_geometry
            && !self.lacks_geometry(record, row)
        {
            self.chosen
                .insert(table_digest(row), column_digest(row, name));
        }
        if self.unplaced.len() < MAX_COLUMNS && row.first_geometry.is_none() {
            self.unplaced.extend(match &*row.operation {
                "r" => Some(table_digest(row)),
                "c" => Some(row_digest(record, row)),
                _ => None,
            });
        }
        let room = MAX_COLUMNS.saturating_sub(self.geometries.len());
        let columns = row.geometries.iter().take(room);
        self.geometries
            .extend(columns.map(|name| column_digest(row, name)));
    }

    /// Returns whether a row may lack the geometry column of its table.
    fn lacks_geometry(&self, record: &ForeignRecord<'_>, row: &RowOutline) -> bool {
        let table = table_digest(row);
        let Some(chosen) = self.chosen.get(&table) else {
            // The snapshot may be long gone, so an update must show that it removes nothing.
            return row.operation == "u"
                && row.first_geometry.is_none()
                // The conversion refuses these, with the advice for a large column.
                && row.doubtful.is_empty()
                && !self.unplaced.contains(&table)
                && !self.unplaced.contains(&row_digest(record, row));
        };
        // A geometry under a new name is the renamed column.
        let is_known = |name: &str| self.geometries.contains(&column_digest(row, name));
        !row.columns.is_empty()
            && row
                .columns
                .iter()
                .all(|name| column_digest(row, name) != *chosen)
            && row.first_geometry.as_deref().is_none_or(is_known)
    }
}

fn table_digest(row: &RowOutline) -> Digest {
    column_digest(row, "")
}

fn row_digest(record: &ForeignRecord<'_>, row: &RowOutline) -> Digest {
    column_digest(row, &key_digest(record).to_string())
}

fn key_digest(record: &ForeignRecord<'_>) -> Digest {
    Digest::of(record.key.unwrap_or_default())
}

fn column_digest(row: &RowOutline, name: &str) -> Digest {
    Digest::of(format!("{}\0{name}", row.table).as_bytes())
}

/// Reads the records that a partition still has directly before an offset. Blocks.
fn look_back(topic: &KafkaTopic, partition: i32, offset: i64) -> Result<SeenRows, Fault> {
    let extent = topic_extent(topic.kafka(), topic.name())?;
    let start = extent
        .offsets
        .get(&partition)
        .map_or(offset, |kept| kept.start);
    let ranges = [(partition, start.max(offset - LOOK_BACK as i64)..offset)].into();
    let mut seen = SeenRows::default();
    read_ranges(topic.kafka(), topic.name(), &ranges, &mut |stored| {
        let record = ForeignRecord {
            key: stored.key.as_deref(),
            value: stored.value.as_ref(),
            headers: &stored.headers,
        };
        seen.add(stored.offset, &record, outline_of(&record).as_ref());
        Ok(())
    })?;
    Ok(seen)
}

/// Memory of one assignment of a partition.
struct PartitionMemory {
    assignment: Arc<Assignment>,
    /// Offset from which `seen` covers the records that lie within [`LOOK_BACK`].
    known_from: i64,
    seen: SeenRows,
}

/// Memory of the earlier records of all partitions.
#[derive(Default)]
pub(super) struct EarlierRecords(BTreeMap<i32, PartitionMemory>);

impl EarlierRecords {
    /// Notes the next record of a partition, and returns its meaning.
    pub(super) async fn interpret(
        &mut self,
        incoming: &IncomingRecord,
        topic: &KafkaTopic,
        publisher: &Publisher,
    ) -> Result<RecordMeaning, Fault> {
        let assignment = incoming.ticket.assignment();
        if incoming.defect.is_some() || assignment.is_revoked() {
            return Ok(None);
        }
        let partition = incoming.ticket.partition();
        let offset = incoming.ticket.offset();
        let empty = || PartitionMemory {
            assignment: Arc::clone(assignment),
            known_from: offset,
            seen: SeenRows::default(),
        };
        let memory = self.0.entry(partition).or_insert_with(empty);
        if !Arc::ptr_eq(&memory.assignment, assignment) {
            *memory = empty();
        }
        let record = ForeignRecord {
            key: incoming.key.as_deref(),
            value: incoming.value.as_ref(),
            headers: &incoming.headers,
        };
        let row = outline_of(&record);
        let is_tombstone = is_tombstone(&record);
        let follows_deletion = |seen: &SeenRows| seen.deletions.contains_key(&key_digest(&record));
        let needs_earlier = row.is_some() || is_tombstone && !follows_deletion(&memory.seen);
        if needs_earlier && memory.known_from > (offset - LOOK_BACK as i64).max(0) {
            let topic = topic.clone();
            memory.seen = blocking(move || look_back(&topic, partition, offset)).await?;
            memory.known_from = 0;
        }
        let seen = &mut memory.seen;
        seen.add(offset, &record, row.as_ref());
        if let Some(row) = &row {
            let is_geometry = |name: &&String| seen.geometries.contains(&column_digest(row, name));
            let lacking = row.doubtful.iter().find(is_geometry);
            if let Some(name) = lacking {
                return Ok(Some(Err(lacking_column(name))));
            }
            // The conversion checks a named column.
            let is_absent = publisher.record_options.geometry_column.is_none()
                && seen.lacks_geometry(&record, row);
            return Ok(is_absent.then(|| Err(Setting::GeometryColumns.after(NO_COLUMN))));
        }
        if !is_tombstone {
            return Ok(None);
        }
        if follows_deletion(seen) {
            return Ok(Some(Ok(ForeignChange::Nothing)));
        }
        let property = match &publisher.settings.id_rule {
            IdRule::Property(name) => Some(&**name),
            _ => None,
        };
        Ok(Some(
            id_in_key(record.key, property).map(ForeignChange::Deleted),
        ))
    }
}
