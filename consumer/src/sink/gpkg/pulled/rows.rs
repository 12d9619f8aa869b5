//! Compares the rows of a table with those of a change, and writes what differs.

use geoclaim_common::{Fault, schema::ColumnType, sort::Sorter, values::TypedValue};
use rusqlite::{
    CachedStatement, OptionalExtension as _, params,
    types::{ToSqlOutput, Value, ValueRef},
};

use super::super::{bounds, boxes::joined, connection::LayerConnection, row::full};
use crate::sink::{
    RowDifference,
    attributes::quoted,
    table::{RowScope, TableChange, TableDifferences, TableLayout, TableRow, TableShape},
};

/// Error of SQLite, or any other.
pub(super) enum RowFailure {
    Sqlite(rusqlite::Error),
    Fault(Fault),
}

impl From<rusqlite::Error> for RowFailure {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

impl From<Fault> for RowFailure {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// Returns a geometry with the header of a GeoPackage. That of a point has no box.
pub(super) fn blob(row: &TableRow, shape: &TableShape) -> Option<Vec<u8>> {
    let wkb = shape.fitted(row.wkb.as_deref()?, row.bounds.is_none());
    let mut blob = Vec::with_capacity(40 + wkb.len());
    let edges = row.bounds.filter(|_| wkb.len() > 29);
    let flags = match (row.bounds, edges) {
        (None, _) => 0b1_0001,
        (_, None) => 0b0_0001,
        _ => 0b0_0011,
    };
    blob.extend([b'G', b'P', 0, flags]);
    blob.extend(i32::from(shape.epsg).to_le_bytes());
    if let Some([west, south, east, north]) = edges {
        blob.extend(
            [west, east, south, north]
                .map(f64::to_le_bytes)
                .as_flattened(),
        );
    }
    blob.extend(&*wkb);
    Some(blob)
}

/// Returns the values of a row. A decimal is the double that its column makes of it, because SQLite
/// compares a whole number with a double exactly.
pub(super) fn stored_values<'a>(
    layout: &TableLayout,
    row: &'a TableRow,
) -> Result<Vec<Option<TypedValue<'a>>>, Fault> {
    let mut values = layout.values(row)?;
    for (value, column) in values.iter_mut().zip(&layout.columns) {
        if let (Some(TypedValue::Number(digits)), ColumnType::Decimal) = (&*value, column.kind) {
            *value = digits.parse().ok().map(TypedValue::Real);
        }
    }
    Ok(values)
}

pub(super) fn sql_value<'a>(value: &'a Option<TypedValue<'_>>) -> ValueRef<'a> {
    match value {
        None => ValueRef::Null,
        Some(TypedValue::Boolean(it)) => ValueRef::Integer((*it).into()),
        Some(TypedValue::Whole(it)) => ValueRef::Integer(*it),
        Some(TypedValue::Real(it)) => ValueRef::Real(*it),
        Some(TypedValue::Number(it)) => it.parse().map_or_else(
            |_| ValueRef::Real(it.parse().unwrap_or(0.0)),
            ValueRef::Integer,
        ),
        Some(TypedValue::Text(it)) => ValueRef::Text(it.as_bytes()),
        Some(TypedValue::Bytes(it)) => ValueRef::Blob(it),
    }
}

/// Returns the names of the geometry and of the columns apart from the key, for a statement.
pub(super) fn value_names(layout: &TableLayout) -> Vec<String> {
    let others = layout.columns.iter().filter(|it| it.name != layout.key.0);
    let others = others.map(|it| quoted(&it.name));
    [layout.geometry.clone()]
        .into_iter()
        .chain(others)
        .collect()
}

/// Statements that take the key, the geometry and the columns of a row.
struct PulledStatements<'c> {
    compare: CachedStatement<'c>,
    update: CachedStatement<'c>,
    /// Leaves the geometry alone, and so the spatial index. `None` without columns.
    update_values: Option<CachedStatement<'c>>,
    insert: CachedStatement<'c>,
}

impl<'c> PulledStatements<'c> {
    fn new(connection: LayerConnection<'c>, layout: &TableLayout) -> rusqlite::Result<Self> {
        let (table, key) = (connection.features(), connection.tables.key());
        let names = value_names(layout);
        let marks = Vec::from_iter((0..names.len()).map(|at| format!("?{}", at + 2)));
        let prepare = |sql: String| connection.file.prepare_cached(&sql);
        let update_values = (names.len() > 1).then(|| {
            let (names, marks) = (names[1..].join(", "), marks[1..].join(", "));
            prepare(format!(
                "UPDATE {table} SET ({names}) = ({marks}) WHERE {key} = ?1"
            ))
        });
        let (geometry, names, marks) = (&layout.geometry, names.join(", "), marks.join(", "));
        Ok(Self {
            compare: prepare(format!(
                "SELECT ({names}) IS ({marks}), {geometry} IS ?2 FROM {table} WHERE {key} = ?1"
            ))?,
            update_values: update_values.transpose()?,
            update: prepare(format!(
                "UPDATE {table} SET ({names}) = ({marks}) WHERE {key} = ?1"
            ))?,
            insert: prepare(format!(
                "INSERT INTO {table} ({key}, {names}) VALUES (?1, {marks})"
            ))?,
        })
    }
}

/// Applies or only compares the rows.
pub(super) fn apply(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, RowFailure> {
    let (file, table, key) = (
        connection.file,
        connection.features(),
        connection.tables.key(),
    );
    let (writes, is_whole) = (
        change.scope != RowScope::Check,
        change.scope != RowScope::Changes,
    );
    if is_whole {
        file.execute_batch("CREATE TEMP TABLE geoclaim_seen (key INTEGER PRIMARY KEY, id TEXT)")?;
    }
    // After a restore of the table alone, SQLite would give out keys that the notes have for other rows.
    let mut last_key = None;
    if is_whole && writes && layout.key.1.is_none() {
        let notes = connection.tables.table("geoclaim_rows");
        let last = format!(
            "SELECT max(coalesce(max(CAST(key AS INTEGER)), 0), (SELECT coalesce(max({key}), 0) FROM {table})) FROM {notes}"
        );
        last_key = Some(file.query_row(&last, [], |row| row.get::<_, i64>(0))?);
    }
    let mut statements = PulledStatements::new(connection, layout)?;
    let (mut differences, mut edges) = (TableDifferences::default(), None);
    let delete = format!("DELETE FROM {table} WHERE {key} = ?1");
    let prepare = |is_needed: bool, sql| {
        is_needed
            .then(|| connection.prepare_cached(sql))
            .transpose()
    };
    let mut find = connection
        .prepare_cached("SELECT CAST(key AS INTEGER) FROM {geoclaim_rows} WHERE id = ?1")?;
    let mut note = prepare(
        writes,
        "INSERT OR REPLACE INTO {geoclaim_rows} VALUES (?1, ?2, ?3)",
    )?;
    let mut seen = prepare(
        is_whole,
        "INSERT OR REPLACE INTO temp.geoclaim_seen VALUES (?1, ?2)",
    )?;
    let mut found = Sorter::new(change.spool);
    for row in (change.rows)() {
        let row = row?;
        let known: Option<i64> = find.query_row([&row.id], |it| it.get(0)).optional()?;
        let Some(digest) = row.digest else {
            if let Some(known) = known.filter(|_| !is_whole) {
                differences.extra += file.prepare_cached(&delete)?.execute([known])? as u64;
                connection
                    .prepare_cached("DELETE FROM {geoclaim_rows} WHERE id = ?1")?
                    .execute([&row.id])?;
            }
            continue;
        };
        let mut values = stored_values(layout, &row)?;
        let mut number = match layout.key.1.map(|at| values.remove(at)) {
            Some(Some(TypedValue::Whole(own))) => Some(own),
            _ => known.or_else(|| {
                last_key = last_key?.checked_add(1);
                last_key
            }),
        };
        let first = [number.into(), blob(&row, change.shape).into()]
            .map(|it: Value| ToSqlOutput::Owned(it));
        let bound = || {
            rusqlite::params_from_iter(
                first
                    .iter()
                    .map(borrowed)
                    .chain(values.iter().map(sql_value).map(ToSqlOutput::Borrowed)),
            )
        };
        let compared: Option<(bool, bool)> = match number.is_none() {
            true => None,
            false => statements
                .compare
                .query_row(bound(), |it| it.try_into())
                .optional()?,
        };
        let (is_equal, has_same_geometry) = compared.unzip();
        match is_equal {
            Some(true) => differences.equal += 1,
            Some(false) => differences.add(&row.id, RowDifference::Different),
            None => differences.add(&row.id, RowDifference::Missing),
        }
        if writes && is_equal.is_none() {
            number = Some(statements.insert.insert(bound())?);
        } else if writes && is_equal == Some(false) {
            let of_values = statements
                .update_values
                .as_mut()
                .filter(|_| has_same_geometry == Some(true));
            of_values
                .unwrap_or(&mut statements.update)
                .execute(bound())?;
        }
        edges = row
            .bounds
            .map(|[w, s, e, n]| joined(edges, [w, e, s, n]))
            .or(edges);
        if let Some(note) = &mut note {
            note.execute(params![row.id, number, digest])?;
        }
        if let Some((seen, number)) = seen.as_mut().zip(number) {
            if writes {
                seen.execute(params![number, row.id])?;
            } else if is_equal.is_some() {
                found.push(&number.to_be_bytes(), |_| {}).map_err(full)?;
            }
        }
    }
    if let Some(seen) = &mut seen
        && (writes || has_others(connection, found, seen)?)
    {
        remove_others(connection, writes, &mut differences)?;
    }
    if writes && differences.missing + differences.different > 0 {
        bounds::extend(connection, edges)?;
    }
    Ok(differences)
}

/// Returns whether the table has more rows than those with the keys that were `found`. Only then passes the
/// keys to `seen`.
fn has_others(
    connection: LayerConnection<'_>,
    found: Sorter,
    seen: &mut CachedStatement<'_>,
) -> rusqlite::Result<bool> {
    let found = found.finish().map_err(full)?;
    let each_once = |visit: &mut dyn FnMut(i64) -> rusqlite::Result<()>| {
        let (mut keys, mut last) = (found.from(b"").map_err(full)?, None);
        while let Some(key) = keys.record().and_then(|it| it.0.first_chunk().copied()) {
            if last.replace(key) != Some(key) {
                visit(i64::from_be_bytes(key))?;
            }
            keys.advance().map_err(full)?;
        }
        rusqlite::Result::<()>::Ok(())
    };
    let mut others: i64 =
        connection.query_row("SELECT count(*) FROM {features}", [], |it| it.get(0))?;
    each_once(&mut |_| {
        others -= 1;
        Ok(())
    })?;
    if others != 0 {
        each_once(&mut |key| seen.execute([Some(key), None]).map(drop))?;
    }
    Ok(others != 0)
}

fn borrowed<'a>(value: &'a ToSqlOutput<'_>) -> ToSqlOutput<'a> {
    match value {
        ToSqlOutput::Owned(value) => ToSqlOutput::Borrowed(value.into()),
        _ => ToSqlOutput::Borrowed(ValueRef::Null),
    }
}

/// Counts the rows that the change has not had, and deletes them if it `writes`.
fn remove_others(
    connection: LayerConnection<'_>,
    writes: bool,
    differences: &mut TableDifferences,
) -> Result<(), RowFailure> {
    let (file, table, key) = (
        connection.file,
        connection.features(),
        connection.tables.key(),
    );
    let (notes, is_other) = (
        connection.tables.table("geoclaim_rows"),
        format!("layer.{key} NOT IN (SELECT key FROM temp.geoclaim_seen)"),
    );
    if writes {
        differences.extra += file.execute(
            &format!("DELETE FROM {table} AS layer WHERE {is_other}"),
            [],
        )? as u64;
        file.execute(
            &format!("DELETE FROM {notes} WHERE id NOT IN (SELECT id FROM temp.geoclaim_seen)"),
            [],
        )?;
        return Ok(());
    }
    let others = format!(
        "SELECT CAST(coalesce(min(notes.id), layer.{key}) AS TEXT) FROM {table} AS layer
         LEFT JOIN {notes} AS notes ON notes.key = layer.{key} WHERE {is_other} GROUP BY layer.{key}"
    );
    for id in file
        .prepare(&others)?
        .query_map([], |row| row.get::<_, String>(0))?
    {
        differences.add(&id?, RowDifference::Extra);
    }
    Ok(())
}
