//! Deletes the rows that a change leaves out, and gives the others their new ids in the bookkeeping.

use geoclaim_common::schema::ColumnType;
use geoclaim_consumer::database::{gpkg::connection::LayerConnection, quoted};
use rusqlite::{Result, types::ValueRef};

use super::{
    referrers,
    rows::{RowFailure, wkb_of},
    upkeep::IndexUpkeep,
};
use crate::{RowPairing, Succession, Successors, TableChange, TableColumns, TableLayout};

/// Deletes the rows that a change lists as deleted (those without a digest), and their bookkeeping
/// records. Returns the number of deleted rows.
pub(super) fn remove_listed(
    connection: LayerConnection<'_>,
    change: &TableChange<'_>,
) -> Result<u64, RowFailure> {
    if change.departure_count == 0 {
        return Ok(0);
    }

    let table = connection.features();
    let bookkeeping = connection.tables.table("geoclaim_rows");
    let mut delete = connection.file.prepare(&format!(
        "DELETE FROM {table} WHERE _rowid_ = (SELECT CAST(key AS INTEGER) FROM {bookkeeping} WHERE id = ?1)"
    ))?;
    let mut delete_record =
        connection.prepare_cached("DELETE FROM {geoclaim_rows} WHERE id = ?1")?;
    let mut upkeep = IndexUpkeep::new(connection, change.departure_count);

    let mut seen = 0;
    let mut count = 0;
    for row in (change.rows)() {
        let row = row?;
        if row.digest.is_some() {
            continue;
        }
        seen += 1;
        if delete.execute([&row.id])? > 0 {
            count += 1;
            // This removes the spatial index once rebuilding it is cheaper than its triggers.
            upkeep.count(seen)?;
        }
        delete_record.execute([&row.id])?;
    }
    Ok(count)
}

/// Rebuilds the mapping from feature ids to row keys out of the id column, because another program
/// can have rewritten the table. A new record gets the digest 0.
pub(super) fn rebuild_bookkeeping(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    columns: &TableColumns,
) -> Result<()> {
    let column = layout.id_column();
    if !columns.has(&column.name) {
        return Ok(());
    }

    let table = connection.features();
    let bookkeeping = connection.tables.table("geoclaim_rows");
    let name = quoted(&column.name);
    let (id, ids_match) = match column.kind {
        // As a double, a long id has lost digits that only the bookkeeping has.
        ColumnType::Decimal | ColumnType::Uint64 => (
            format!("CAST({name} AS INTEGER)"),
            format!("CAST(notes.id AS REAL) = CAST(layer.{name} AS REAL)"),
        ),
        _ => (
            name.clone(),
            format!("notes.id = CAST(layer.{name} AS TEXT)"),
        ),
    };

    connection.file.execute_batch(&format!(
        "DELETE FROM {bookkeeping} AS notes WHERE NOT EXISTS (SELECT 1 FROM {table} AS layer WHERE layer._rowid_ = notes.key AND {ids_match});
         INSERT OR IGNORE INTO {bookkeeping} SELECT CAST({id} AS TEXT), _rowid_, 0 FROM {table} WHERE _rowid_ NOT IN (SELECT key FROM {bookkeeping})"
    ))
}

/// Reads all rows, and pairs them with those of a change whose ids have another source. Returns
/// `None` for a large table in which no row has a value of the user or is referenced.
pub(super) fn pair_rows(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    columns: &TableColumns,
    mut succession: Succession<'_, '_>,
) -> Result<Option<RowPairing>, RowFailure> {
    let file = connection.file;
    let table = connection.features();

    // A row is in use if it has a value of the user, or if a foreign key refers to it.
    let mut conditions = vec!["FALSE".to_owned()];
    for column in super::definitions::read_definition(connection)?.columns {
        if !column.is_generated && columns.own_names().contains(&column.name) {
            conditions.push(format!("{} IS NOT NULL", layer_column(&column.name)));
        }
    }
    for referrer in referrers::read_referrers(connection)? {
        if referrer.is_valid(connection) {
            conditions.push(referrer.condition());
        }
    }
    let has_values = conditions.join(" OR ");

    let any_used_row = format!("SELECT 1 FROM {table} AS layer WHERE {has_values}");
    let max_rows = Succession::MAX_UNUSED_ROWS;
    let row_beyond_limit = format!("SELECT 1 FROM {table} LIMIT 1 OFFSET {max_rows}");
    if file.prepare(&row_beyond_limit)?.exists([])? && !file.prepare(&any_used_row)?.exists([])? {
        return Ok(None);
    }

    let compared = succession.columns();
    let texts: String = compared
        .iter()
        .map(|name| format!(", CAST({} AS TEXT)", layer_column(name)))
        .collect();
    let geometry = if layout.has_geometry && columns.has(&layout.geometry) {
        layer_column(&layout.geometry)
    } else {
        "NULL".to_owned()
    };
    let mut statement = file.prepare(&format!(
        "SELECT CAST(notes.id AS TEXT), ({has_values}) IS TRUE, {geometry}{} FROM {} AS notes JOIN {table} AS layer ON layer._rowid_ = notes.key",
        texts,
        connection.tables.table("geoclaim_rows")
    ))?;

    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        let wkb = match row.get_ref(2)? {
            ValueRef::Blob(blob) => wkb_of(blob),
            _ => None,
        };
        let values = (0..compared.len()).map(|index| row.get(3 + index).unwrap_or_default());
        succession.add(row.get(0)?, row.get(1)?, wkb, values.collect());
    }
    Ok(Some(succession.finish(connection.tables.name())?))
}

/// Returns a column of the table `layer`, for a statement.
fn layer_column(name: &str) -> String {
    format!("layer.{}", quoted(name))
}

/// Deletes the rows that have no successor. Without `successors`, deletes those whose ids the change
/// lacks. Returns their number.
pub(super) fn remove_others(
    connection: LayerConnection<'_>,
    change: &TableChange<'_>,
    successors: Option<&Successors>,
) -> Result<u64, RowFailure> {
    const DELETE_RECORDS: &str =
        "DELETE FROM {geoclaim_rows} WHERE id NOT IN (SELECT old FROM temp.geoclaim_staying)";
    const DELETE: &str =
        "DELETE FROM {features} WHERE _rowid_ NOT IN (SELECT key FROM {geoclaim_rows})";
    const RENAME: &str = "
      CREATE TEMP TABLE geoclaim_renamed AS SELECT new, key, digest FROM {geoclaim_rows} JOIN temp.geoclaim_staying ON id = old;
      DELETE FROM {geoclaim_rows};
      INSERT INTO {geoclaim_rows} SELECT * FROM temp.geoclaim_renamed;
      DROP TABLE temp.geoclaim_renamed";

    let file = connection.file;
    file.execute_batch(
        "CREATE TEMP TABLE geoclaim_staying (old TEXT PRIMARY KEY, new TEXT) WITHOUT ROWID",
    )?;
    let mut keep = file.prepare("INSERT OR REPLACE INTO temp.geoclaim_staying VALUES (?1, ?2)")?;
    match successors {
        Some(successors) => {
            for ids in successors {
                keep.execute(ids)?;
            }
        }
        None => {
            for row in (change.rows)() {
                let row = row?;
                if row.digest.is_some() {
                    keep.execute([Some(&row.id), None])?;
                }
            }
        }
    }

    connection.execute(DELETE_RECORDS, [])?;
    let count = connection.execute(DELETE, [])?;
    if successors.is_some() {
        connection.execute_batch(RENAME)?;
    }
    file.execute_batch("DROP TABLE temp.geoclaim_staying")?;
    Ok(count as u64)
}
