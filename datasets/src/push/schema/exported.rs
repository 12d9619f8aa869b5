//! An export of a table that is pushed back keeps what its file cannot say about the table.

use geoclaim_common::{Fault, schema::ColumnType, values::CellType};
use geoclaim_producer::source::WrittenLayer;
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{TableKey, TableShape, description::TableDescription};

use crate::{
    push::input::statistics::RowStatistics,
    release::{ReleaseFiles, ReleasedTable},
};

/// Returns what a reader needs to know a layer that was pulled or exported from a table.
pub(crate) fn own_layer(dataset: &str, table: &ReleasedTable) -> WrittenLayer {
    WrittenLayer {
        dataset: dataset.to_owned(),
        key: table.schema.key.clone(),
        columns: table.column_names(),
    }
}

/// Restores in the schema of a re-imported export what its file format has lost, from the schema
/// `before`, as far as the rows allow that.
pub(super) fn restore_exported_schema(
    schema: &mut TableShape,
    before: &TableShape,
    stats: &RowStatistics,
) {
    for column in &mut schema.columns {
        let Some(old) = before.column(&column.name) else {
            continue;
        };
        // An export writes a column without a type as text.
        let is_still_empty = old.kind == ColumnType::Null && !stats.filled.contains(&old.name);
        if column.kind == ColumnType::Text && (is_still_empty || old.kind == ColumnType::Text) {
            column.clone_from(old);
        }
        // An export writes times that were texts as timestamps.
        if column.kind == old.kind && matches!(old.typed().kind, CellType::TimeText(_)) {
            column.clone_from(old);
        }
    }

    let holds_ids = match before.key {
        // A key column is found again in the rows, so it needs no restoring.
        TableKey::Column(_) => false,
        TableKey::Whole(_) => !stats.has_text_ids,
        TableKey::Text => true,
    };
    if holds_ids {
        schema.key.clone_from(&before.key);
    }
    schema.binary = before.binary;
    if !schema.lacks_geometry {
        schema.geometry_name.clone_from(&before.geometry_name);
    }
}

/// Replaces the description of an export by the whole one of its table, unless it says something else.
pub(crate) fn complete_description(
    description: &mut TableDescription,
    table: &ReleasedTable,
    files: &ReleaseFiles,
    worker: &Worker,
) -> Result<(), Fault> {
    let stored = worker.wait(files.description(table))?;
    if description.is_empty() || description.parquet_metadata() == stored.parquet_metadata() {
        *description = stored;
    }
    Ok(())
}
