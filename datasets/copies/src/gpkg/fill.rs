//! Fills a new table. One thread converts the rows and sorts their boxes, while the caller's inserts them.

use std::{ops::Range, sync::mpsc};

use geoclaim_common::{Fault, values::Cell};
use geoclaim_consumer::database::gpkg::{
    bounds,
    boxes::{Edges, joined},
    connection::LayerConnection,
    index::{self, IndexCells},
};
use rusqlite::{Connection, Statement, types::ValueRef};

use super::rows::{RowFailure, after_commas, blob, sql_value, value_names};
use crate::{TableChange, TableDifferences, TableLayout};

/// Number of rows that one statement inserts. SQLite opens its tables anew for each statement.
const STATEMENT_ROWS: usize = 32;

/// Most values that SQLite takes in one statement.
const STATEMENT_VALUES: usize = 32_766;

/// Most rows of a block.
const BLOCK_ROWS: usize = 32 * STATEMENT_ROWS;

/// Size at which a block ends.
const BLOCK_BYTES: usize = 1 << 20;

/// Value in a [`ValueBlock`]. A range refers to the bytes of the block.
enum BlockValue {
    Plain(ValueRef<'static>),
    Text(Range<usize>),
    Blob(Range<usize>),
}

/// Values of some rows of one table, row after row.
#[derive(Default)]
struct ValueBlock {
    values: Vec<BlockValue>,
    bytes: Vec<u8>,
}

impl ValueBlock {
    /// Returns the values, and leaves room for about as many.
    fn take(&mut self) -> Self {
        let next = Self {
            values: Vec::with_capacity(self.values.len()),
            bytes: Vec::with_capacity(self.bytes.len().min(BLOCK_BYTES) * 9 / 8),
        };
        std::mem::replace(self, next)
    }

    fn push(&mut self, value: ValueRef<'_>) {
        let value = match value {
            ValueRef::Null => BlockValue::Plain(ValueRef::Null),
            ValueRef::Integer(number) => BlockValue::Plain(ValueRef::Integer(number)),
            ValueRef::Real(number) => BlockValue::Plain(ValueRef::Real(number)),
            ValueRef::Text(bytes) => BlockValue::Text(self.append(bytes)),
            ValueRef::Blob(bytes) => BlockValue::Blob(self.append(bytes)),
        };
        self.values.push(value);
    }

    fn append(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        start..self.bytes.len()
    }
}

/// Prepared `INSERT` statements: the first for a batch of rows, the second for a single row.
struct BlockInserter<'c>([Statement<'c>; 2]);

impl<'c> BlockInserter<'c> {
    /// `insert` is the statement up to its values.
    fn new(file: &'c Connection, insert: &str, columns: usize) -> rusqlite::Result<Self> {
        let row = format!("({})", vec!["?"; columns].join(", "));
        let prepare =
            |rows| file.prepare(&format!("{insert} VALUES {}", vec![&*row; rows].join(", ")));
        let batch_rows = (STATEMENT_VALUES / columns).clamp(1, STATEMENT_ROWS);
        Ok(Self([prepare(batch_rows)?, prepare(1)?]))
    }

    fn insert(&mut self, block: &ValueBlock) -> rusqlite::Result<()> {
        let mut rest = &block.values[..];
        for statement in &mut self.0 {
            while let Some(values) = rest.split_off(..statement.parameter_count()) {
                let values = values.iter().map(|value| match value {
                    BlockValue::Plain(value) => *value,
                    BlockValue::Text(range) => ValueRef::Text(&block.bytes[range.clone()]),
                    BlockValue::Blob(range) => ValueRef::Blob(&block.bytes[range.clone()]),
                });
                statement.execute(rusqlite::params_from_iter(values))?;
            }
        }
        Ok(())
    }
}

/// Fills an empty layer with the rows of a change, their bookkeeping records, the spatial index and
/// the extent. Returns their number as `missing`.
pub(super) fn fill(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, RowFailure> {
    let LayerConnection { file, tables } = connection;
    let names = value_names(layout);
    let table = connection.features();
    let key = tables.key();
    let insert = format!("INSERT INTO {table} ({key}{})", after_commas(&names));
    let mut features = BlockInserter::new(file, &insert, 1 + names.len())?;
    let mut bookkeeping = None;
    if change.note.is_some() {
        let insert = format!("INSERT OR REPLACE INTO {}", tables.table("geoclaim_rows"));
        // A bookkeeping record has three values: the id, the key and the digest.
        bookkeeping = Some(BlockInserter::new(file, &insert, 3)?);
    }

    let FillSummary {
        row_count,
        extent,
        cells,
    } = std::thread::scope(|scope| {
        let (sender, blocks) = mpsc::sync_channel(1);
        let converter = scope.spawn(move || convert(layout, change, &sender));
        for [feature_block, bookkeeping_block] in blocks {
            features.insert(&feature_block)?;
            if let Some(bookkeeping) = &mut bookkeeping {
                bookkeeping.insert(&bookkeeping_block)?;
            }
        }
        converter
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;

    if layout.has_geometry {
        index::create_of(connection, cells, change.spool)?;
    }
    bounds::extend(connection, extent)?;
    Ok(TableDifferences {
        missing: row_count,
        ..TableDifferences::default()
    })
}

/// What is known after all rows are converted.
struct FillSummary {
    row_count: u64,
    /// Bounding box of all geometries.
    extent: Option<Edges>,
    /// Bounding box of each row, for the spatial index.
    cells: IndexCells,
}

/// Converts the rows of a change to SQLite values, and sends them in pairs of blocks: one for the
/// feature table, and one for the bookkeeping table.
fn convert(
    layout: &TableLayout,
    change: &TableChange<'_>,
    blocks: &mpsc::SyncSender<[ValueBlock; 2]>,
) -> Result<FillSummary, RowFailure> {
    // A send fails only if the receiver has failed, and the caller reports that error.
    let send = |block| blocks.send(block).map_err(|_| Fault::unavailable(""));
    let mut row_count = 0;
    let mut extent = None;
    let mut cells = IndexCells::new(change.spool);
    let mut last_key = 0_i64;
    let mut block = <[ValueBlock; 2]>::default();

    for row in (change.rows)() {
        let row = row?;
        // A row without a digest is a deletion.
        let Some(digest) = row.digest else { continue };
        let mut values = layout.values(&row)?;
        // The key is the feature id if the layout has that as its key, and else the next number.
        let key = match layout.key_index.map(|index| values.remove(index)) {
            Some(Cell::Whole(id)) => id as i64,
            _ => last_key.saturating_add(1),
        };
        row_count += 1;
        last_key = last_key.max(key);

        let [features, bookkeeping] = &mut block;
        features.push(ValueRef::Integer(key));
        if layout.has_geometry {
            features.push(blob(&row, change.shape).as_deref().into());
        }
        for value in &values {
            features.push(sql_value(value));
        }
        bookkeeping.push(row.id.as_str().into());
        bookkeeping.push(ValueRef::Integer(key));
        bookkeeping.push(ValueRef::Integer(digest));
        if let Some([west, south, east, north]) = row.bounds {
            // The extent and the spatial index have the edges in this other order.
            extent = Some(joined(extent, [west, east, south, north]));
            cells.add(key, [west, east, south, north])?;
        }

        let bytes = features.bytes.len();
        if bookkeeping.values.len() >= 3 * BLOCK_ROWS || bytes >= BLOCK_BYTES {
            drop(values);
            drop(row);
            send(block.each_mut().map(ValueBlock::take))?;
            // Empty blocks fill the channel, so that a large row is in memory alone.
            if bytes >= 8 * BLOCK_BYTES {
                send(Default::default())?;
                send(Default::default())?;
            }
        }
    }

    send(block)?;
    Ok(FillSummary {
        row_count,
        extent,
        cells,
    })
}
