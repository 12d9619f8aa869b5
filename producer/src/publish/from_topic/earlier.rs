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
    Digest, Fault, Message, Setting,
    kafka::{KafkaTopic, read_ranges, topic_extent},
    stream::{Assignment, IncomingRecord},
    task::blocking,
};

use super::FeatureTopic;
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
fn no_column() -> Message {
    message!(
        "cannot publish the row: the event lacks the geometry column of its table; \
    hint: if that column is generated, make it an ordinary one, and update the row again; \
    hint: if the event has the right column, read it again as another group, and name the column"
    )
}

/// Change or problem of a record; `None` if its content alone decides.
pub(super) type RecordMeaning = Option<Result<ForeignChange, Message>>;

/// What the records of a partition have shown.
#[derive(Default)]
struct EarlierRows {
    /// Offset of Debezium's last deletion, by the digest of its key.
    deletions: BTreeMap<Digest, i64>,
    /// Digests of the names of geometry columns, with their tables.
    geometries: BTreeSet<Digest>,
    /// Digest of the column that has last given a geometry, by the digest of its table.
    geometry_column: BTreeMap<Digest, Digest>,
    /// Digests of the tables whose snapshot has no geometry, and of rows that were inserted without one.
    without_geometry: BTreeSet<Digest>,
}

impl EarlierRows {
    /// Remembers what a record shows about deletions and geometry columns. `row` is `None` unless
    /// the record is a Debezium event.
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
                .retain(|_, deleted_at| offset - *deleted_at <= LOOK_BACK as i64);
        }

        if self.geometry_column.len() < MAX_COLUMNS
            && let Some(name) = &row.first_geometry
            && !self.lacks_geometry(record, row)
        {
            self.geometry_column
                .insert(table_digest(row), column_digest(row, name));
        }
        if self.without_geometry.len() < MAX_COLUMNS && row.first_geometry.is_none() {
            // A snapshot row (`r`) speaks for its table, and an insertion (`c`) only for its row.
            self.without_geometry.extend(match &*row.operation {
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

    /// Returns whether a column of the row's table has held a geometry.
    fn is_geometry(&self, row: &RowOutline, column: &str) -> bool {
        self.geometries.contains(&column_digest(row, column))
    }

    /// Returns whether a row may lack the geometry column of its table.
    fn lacks_geometry(&self, record: &ForeignRecord<'_>, row: &RowOutline) -> bool {
        let table = table_digest(row);
        let Some(geometry_column) = self.geometry_column.get(&table) else {
            // No known row of the table has a geometry, but its snapshot may have expired. So an update
            // without one is trusted only if the table or the row is known to have had none.
            return row.operation == "u"
                && row.first_geometry.is_none()
                // The conversion refuses these, with the advice for a large column.
                && row.doubtful.is_empty()
                && !self.without_geometry.contains(&table)
                && !self.without_geometry.contains(&row_digest(record, row));
        };

        // A geometry under a new name is the renamed column.
        !row.columns.is_empty()
            && row
                .columns
                .iter()
                .all(|name| column_digest(row, name) != *geometry_column)
            && row
                .first_geometry
                .as_deref()
                .is_none_or(|name| self.is_geometry(row, name))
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
fn look_back(topic: &KafkaTopic, partition: i32, offset: i64) -> Result<EarlierRows, Fault> {
    let extent = topic_extent(topic.kafka(), topic.name())?;
    let start = extent
        .offsets
        .get(&partition)
        .map_or(offset, |offsets| offsets.start);
    let ranges = [(partition, start.max(offset - LOOK_BACK as i64)..offset)].into();

    let mut earlier_rows = EarlierRows::default();
    read_ranges(topic.kafka(), topic.name(), &ranges, &mut |stored| {
        let record = ForeignRecord {
            key: stored.key.as_deref(),
            value: stored.value.as_ref(),
            headers: &stored.headers,
        };
        earlier_rows.add(stored.offset, &record, outline_of(&record).as_ref());
        Ok(())
    })?;
    Ok(earlier_rows)
}

/// Memory of one assignment of a partition.
struct PartitionMemory {
    assignment: Arc<Assignment>,
    /// Offset from which `earlier_rows` covers the records that lie within [`LOOK_BACK`].
    known_from: i64,
    earlier_rows: EarlierRows,
}

/// Memory of the earlier records of all partitions.
#[derive(Default)]
pub(super) struct EarlierRecords(BTreeMap<i32, PartitionMemory>);

impl EarlierRecords {
    /// Notes the next record of a partition, and returns its meaning.
    pub(super) async fn interpret(
        &mut self,
        incoming: &IncomingRecord,
        input: &FeatureTopic,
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
            earlier_rows: EarlierRows::default(),
        };
        let memory = self.0.entry(partition).or_insert_with(empty);
        // After a rebalance, another consumer may have read records in between.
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
        let follows_deletion =
            |earlier_rows: &EarlierRows| earlier_rows.deletions.contains_key(&key_digest(&record));
        let needs_earlier =
            row.is_some() || (is_tombstone && !follows_deletion(&memory.earlier_rows));
        // The records just before the start of this assignment are read once, when first needed.
        if needs_earlier && memory.known_from > (offset - LOOK_BACK as i64).max(0) {
            let topic = input.topic.clone();
            memory.earlier_rows = blocking(move || look_back(&topic, partition, offset)).await?;
            memory.known_from = 0;
        }

        let earlier_rows = &mut memory.earlier_rows;
        earlier_rows.add(offset, &record, row.as_ref());
        if let Some(row) = &row {
            if let Some(name) = row
                .doubtful
                .iter()
                .find(|name| earlier_rows.is_geometry(row, name))
            {
                return Ok(Some(Err(lacking_column(name))));
            }
            // The conversion checks a named column.
            let is_absent =
                input.geometry_columns.is_empty() && earlier_rows.lacks_geometry(&record, row);
            return Ok(is_absent.then(|| Err(Setting::GeometryColumns.after(no_column()))));
        }

        if !is_tombstone {
            return Ok(None);
        }
        // Debezium sends a tombstone after each deletion, which is already published.
        if follows_deletion(earlier_rows) {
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
