//! Compares the rows of a table with those of a change, and writes what differs.

use geoclaim_common::{Fault, FaultKind, sort::Sorter, values::Cell};
use geoclaim_consumer::{
    database::{
        gpkg::{bounds, boxes::joined, connection::LayerConnection, row::full},
        quoted,
    },
    sink::RowDifference,
};
use geoclaim_geometry::wkb::{GpkgBlob, GpkgEnvelope, GpkgHeader};
use geoclaim_table::TableShape;
use rusqlite::{
    CachedStatement, ErrorCode, OptionalExtension as _, Params, ffi, params, types::ValueRef,
};

use super::upkeep::IndexUpkeep;
use crate::{RowScope, TableChange, TableDifferences, TableLayout, TableRow};

/// Size of the WKB of a point with three coordinates.
const POINT_WKB_BYTES: usize = 29;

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

impl RowFailure {
    fn code(&self) -> Option<&ffi::Error> {
        match self {
            Self::Sqlite(rusqlite::Error::SqliteFailure(code, _))
            | Self::Sqlite(rusqlite::Error::SqlInputError { error: code, .. }) => Some(code),
            _ => None,
        }
    }

    /// Returns whether two rows have the same value in a unique column.
    pub(super) fn is_duplicate(&self) -> bool {
        self.code()
            .is_some_and(|error| error.extended_code.get() == ffi::SQLITE_CONSTRAINT_UNIQUE)
    }

    /// Returns whether a constraint or a trigger refuses a row.
    pub(super) fn is_constraint(&self) -> bool {
        self.code()
            .is_some_and(|error| error.code == ErrorCode::ConstraintViolation)
    }

    /// Returns whether a statement is wrong, and not the file.
    pub(super) fn is_statement_error(&self) -> bool {
        self.code()
            .is_some_and(|error| error.code == ErrorCode::Unknown)
    }

    /// Turns an error of SQLite into one that names `object`, the user's index, key or constraint
    /// that the rows violate.
    pub(super) fn blaming(self, layer: &str, object: &str) -> Self {
        let Self::Sqlite(error) = self else {
            return self;
        };
        let detail = message!(
            "cannot write the layer {layer:?}: its rows break the {object} ({error}); hint: drop or change it, and pull again"
        );
        Fault::new(FaultKind::Rejected, detail).into()
    }
}

/// Returns the highest key that the table has given out.
pub(super) fn last_key(connection: LayerConnection<'_>) -> rusqlite::Result<Option<i64>> {
    const LAST: &str = "SELECT seq FROM sqlite_sequence WHERE name = {features_name}";
    if !connection.file.table_exists(None, "sqlite_sequence")? {
        return Ok(None);
    }
    connection.query_row(LAST, [], |row| row.get(0)).optional()
}

/// Returns the geometry after the header of a GeoPackage.
pub(super) fn wkb_of(blob: &[u8]) -> Option<&[u8]> {
    Some(GpkgBlob::read(blob)?.wkb)
}

/// Returns the number of the CRS in the file. The standard has -1 for an undefined Cartesian one.
pub(super) fn srs_id(shape: &TableShape) -> i32 {
    match shape.system.srid() {
        0 if !shape.system.is_unknown() => -1,
        srid => srid.cast_signed(),
    }
}

/// Returns a geometry with the header of a GeoPackage. That of a point has no box.
pub(super) fn blob(row: &TableRow, shape: &TableShape) -> Option<Vec<u8>> {
    let wkb = shape.fitted(row.wkb()?, row.bounds.is_none());
    let envelope = match row.bounds {
        None => GpkgEnvelope::Empty,
        Some(_) if wkb.len() <= POINT_WKB_BYTES => GpkgEnvelope::Omitted,
        Some(bounds) => GpkgEnvelope::Bounds(bounds),
    };
    Some([GpkgHeader::new(srs_id(shape), envelope).bytes(), &wkb].concat())
}

/// Returns a value of [`TableLayout::values`]. A decimal is the double that its column makes of it, because SQLite
/// compares an integer with a double exactly.
pub(super) fn sql_value<'a>(value: &'a Cell<'_>) -> ValueRef<'a> {
    match value {
        Cell::Boolean(flag) => ValueRef::Integer((*flag).into()),
        Cell::Whole(number) => {
            i64::try_from(*number).map_or(ValueRef::Real(*number as f64), ValueRef::Integer)
        }
        // The sum turns -0 into 0, which only some versions of SQLite do themselves.
        Cell::Real(number) => ValueRef::Real(number + 0.0),
        Cell::Decimal(digits) => digits.parse().map_or(ValueRef::Null, ValueRef::Real),
        Cell::Text(text) => ValueRef::Text(text.as_bytes()),
        Cell::Bytes(bytes) => ValueRef::Blob(bytes),
        _ => ValueRef::Null,
    }
}

/// Returns the names of the geometry and of the columns apart from the key, for a statement.
pub(super) fn value_names(layout: &TableLayout) -> Vec<String> {
    let others = layout
        .columns
        .iter()
        .filter(|column| column.name != layout.key_name)
        .map(|column| quoted(&column.name));
    layout
        .geometry_name()
        .map(quoted)
        .into_iter()
        .chain(others)
        .collect()
}

/// Joins the items with a comma before each, to continue a SQL list.
pub(super) fn after_commas(items: &[String]) -> String {
    items.iter().map(|item| format!(", {item}")).collect()
}

/// Statements that take the key, the geometry and the columns of a row.
struct PulledStatements<'c> {
    compare: CachedStatement<'c>,
    /// `None` for a table that has only its key.
    update: Option<CachedStatement<'c>>,
    /// Leaves the geometry alone, and so the spatial index. `None` without columns.
    update_values: Option<CachedStatement<'c>>,
    insert: CachedStatement<'c>,
}

impl<'c> PulledStatements<'c> {
    /// Prepares the statements. Their parameters are the key (`?1`), the geometry if the table has
    /// one, and the other columns.
    fn new(connection: LayerConnection<'c>, layout: &TableLayout) -> rusqlite::Result<Self> {
        let table = connection.features();
        let key = connection.tables.key();
        let names = value_names(layout);
        let placeholders: Vec<_> = (0..names.len())
            .map(|index| format!("?{}", index + 2))
            .collect();
        let all_names = after_commas(&names);
        let all_placeholders = after_commas(&placeholders);
        let has_geometry = layout
            .geometry_name()
            .map_or("TRUE".to_owned(), |name| format!("{} IS ?2", quoted(name)));

        let prepare = |sql: String| connection.file.prepare_cached(&sql);
        let update_from = |first: usize| {
            if first >= names.len() {
                return Ok(None);
            }
            let names = names[first..].join(", ");
            let placeholders = placeholders[first..].join(", ");
            prepare(format!(
                "UPDATE {table} SET ({names}) = ({placeholders}) WHERE {key} = ?1"
            ))
            .map(Some)
        };
        Ok(Self {
            compare: prepare(format!(
                "SELECT ({key}{all_names}) IS (?1{all_placeholders}), {has_geometry} FROM {table} WHERE {key} = ?1"
            ))?,
            // The geometry is the first of the names, and this statement leaves it out.
            update_values: update_from(layout.has_geometry.into())?,
            update: update_from(0)?,
            insert: prepare(format!(
                "INSERT INTO {table} ({key}{all_names}) VALUES (?1{all_placeholders})"
            ))?,
        })
    }
}

/// A row of a change, with the values for [`PulledStatements`].
pub(super) struct BoundRow<'a> {
    /// `None` if the table has no key for its id.
    pub(super) key: Option<i64>,
    /// `None` in a table without geometry.
    geometry: Option<Option<Vec<u8>>>,
    values: Vec<Cell<'a>>,
}

impl<'a> BoundRow<'a> {
    pub(super) fn new(
        row: &'a TableRow,
        layout: &TableLayout,
        shape: &TableShape,
        find_key: &mut CachedStatement<'_>,
    ) -> Result<Self, RowFailure> {
        let mut values = layout.values(row)?;
        let key = match layout.key_index.map(|index| values.remove(index)) {
            Some(Cell::Whole(id)) => id.try_into().ok(),
            _ => find_key
                .query_row([&row.id], |record| record.get(0))
                .optional()?,
        };
        Ok(Self {
            key,
            geometry: layout.has_geometry.then(|| blob(row, shape)),
            values,
        })
    }

    pub(super) fn params(&self) -> impl Params {
        let key = self.key.map_or(ValueRef::Null, ValueRef::Integer);
        let values = std::iter::once(key)
            .chain(self.geometry.as_ref().map(|blob| blob.as_deref().into()))
            .chain(self.values.iter().map(sql_value));
        rusqlite::params_from_iter(values)
    }

    /// Returns what must be written to give the table this row.
    fn compare(&self, statements: &mut PulledStatements<'_>) -> rusqlite::Result<RowWrite> {
        if self.key.is_none() {
            return Ok(RowWrite::Insert);
        }
        let compared: Option<(bool, bool)> = statements
            .compare
            .query_row(self.params(), |row| row.try_into())
            .optional()?;
        let Some((is_equal, has_same_geometry)) = compared else {
            return Ok(RowWrite::Insert);
        };

        if is_equal {
            Ok(RowWrite::Nothing)
        } else if has_same_geometry && statements.update_values.is_some() {
            Ok(RowWrite::Values)
        } else {
            Ok(RowWrite::Geometry)
        }
    }

    /// Gives the table this row.
    fn write(&mut self, statements: &mut PulledStatements<'_>) -> Result<RowWrite, RowFailure> {
        let needed = self.compare(statements)?;
        let update = match needed {
            RowWrite::Nothing => return Ok(needed),
            RowWrite::Insert => {
                let key = statements.insert.insert(self.params())?;
                self.key = Some(key);
                return Ok(needed);
            }
            RowWrite::Values => &mut statements.update_values,
            RowWrite::Geometry => &mut statements.update,
        };
        if let Some(update) = update {
            update.execute(self.params())?;
        }
        Ok(needed)
    }
}

/// What is written for a row.
#[derive(Clone, Copy)]
enum RowWrite {
    Nothing,
    Values,
    /// The geometry and the values.
    Geometry,
    Insert,
}

pub(super) const FIND_KEY: &str = "SELECT CAST(key AS INTEGER) FROM {geoclaim_rows} WHERE id = ?1";

/// Inserts or updates each row of a change, apart from deletions, and returns the counts. If a row
/// violates a unique index, calls `drop_indexes`, and retries if that has dropped any.
pub(super) fn write(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    change: &TableChange<'_>,
    drop_indexes: &mut dyn FnMut() -> rusqlite::Result<bool>,
) -> Result<TableDifferences, RowFailure> {
    // After a restore of the table alone, SQLite would give out keys that the bookkeeping has for
    // other rows.
    const RESERVE: &str = "UPDATE sqlite_sequence SET seq = max(seq, (SELECT coalesce(max(CAST(key AS INTEGER)), 0) FROM {geoclaim_rows}))
      WHERE name = {features_name}";
    if change.scope == RowScope::Whole && last_key(connection)?.is_some() {
        connection.execute(RESERVE, [])?;
    }

    let mut statements = PulledStatements::new(connection, layout)?;
    let mut find_key = connection.prepare_cached(FIND_KEY)?;
    let mut write_record =
        connection.prepare_cached("INSERT OR REPLACE INTO {geoclaim_rows} VALUES (?1, ?2, ?3)")?;
    let mut differences = TableDifferences::default();
    let mut extent = None;
    let mut upkeep = IndexUpkeep::new(connection, change.row_count);

    for (row, seen) in (change.rows)().zip(1..) {
        let row = row?;
        // A row without a digest is a deletion.
        let Some(digest) = row.digest else { continue };
        let mut bound = BoundRow::new(&row, layout, change.shape, &mut find_key)?;
        let mut written = bound.write(&mut statements);
        // SQLite has undone only that statement, unless the user's constraint ends the transaction.
        if written.as_ref().is_err_and(RowFailure::is_duplicate)
            && !connection.file.is_autocommit()
            && drop_indexes()?
        {
            written = bound.write(&mut statements);
        }
        let written = written?;

        match written {
            RowWrite::Nothing => differences.equal += 1,
            RowWrite::Values | RowWrite::Geometry => differences.different += 1,
            RowWrite::Insert => differences.missing += 1,
        }
        if layout.has_geometry && matches!(written, RowWrite::Geometry | RowWrite::Insert) {
            // This removes the spatial index once rebuilding it is cheaper than its triggers.
            upkeep.count(seen)?;
        }
        if let Some([west, south, east, north]) = row.bounds {
            // The extent has the edges in this other order.
            extent = Some(joined(extent, [west, east, south, north]));
        }
        write_record.execute(params![row.id, bound.key, digest])?;
    }

    if differences.missing + differences.different > 0 {
        bounds::extend(connection, extent)?;
    }
    Ok(differences)
}

/// Compares the table with a change that has all rows, and returns the equal, different, missing
/// and extra ones. Writes only a temporary table.
pub(super) fn compare(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, RowFailure> {
    let mut statements = PulledStatements::new(connection, layout)?;
    let mut find_key = connection.prepare_cached(FIND_KEY)?;
    let mut differences = TableDifferences::default();
    let mut seen_keys = Sorter::new(change.spool);

    for row in (change.rows)() {
        let row = row?;
        // A row without a digest is a deletion.
        if row.digest.is_none() {
            continue;
        }
        let bound = BoundRow::new(&row, layout, change.shape, &mut find_key)?;
        let needed = bound.compare(&mut statements)?;
        match needed {
            RowWrite::Nothing => differences.equal += 1,
            RowWrite::Values | RowWrite::Geometry => {
                differences.add(&row.id, RowDifference::Different)
            }
            RowWrite::Insert => {
                differences.add(&row.id, RowDifference::Missing);
                continue;
            }
        }
        if let Some(key) = bound.key {
            seen_keys.push(&key.to_be_bytes(), |_| {}).map_err(full)?;
        }
    }

    // The table gets the keys only if the counts show that the layer has extra rows.
    let file = connection.file;
    file.execute_batch("CREATE TEMP TABLE geoclaim_seen (key INTEGER PRIMARY KEY)")?;
    let mut seen = file.prepare_cached("INSERT INTO temp.geoclaim_seen VALUES (?1)")?;
    if has_extra_rows(connection, seen_keys, &mut seen)? {
        count_extra_rows(connection, &mut differences)?;
    }
    Ok(differences)
}

/// Returns whether the table has more rows than those with these keys. Only then passes the keys
/// to `seen`.
fn has_extra_rows(
    connection: LayerConnection<'_>,
    keys: Sorter,
    seen: &mut CachedStatement<'_>,
) -> rusqlite::Result<bool> {
    let keys = keys.finish().map_err(full)?;
    let each_distinct_key = |visit: &mut dyn FnMut(i64) -> rusqlite::Result<()>| {
        let mut cursor = keys.from(b"").map_err(full)?;
        let mut last = None;
        while let Some(key) = cursor
            .record()
            .and_then(|(key, _)| key.first_chunk().copied())
        {
            if last != Some(key) {
                visit(i64::from_be_bytes(key))?;
            }
            last = Some(key);
            cursor.advance().map_err(full)?;
        }
        rusqlite::Result::<()>::Ok(())
    };

    let mut extra: i64 =
        connection.query_row("SELECT count(*) FROM {features}", [], |row| row.get(0))?;
    each_distinct_key(&mut |_| {
        extra -= 1;
        Ok(())
    })?;
    if extra != 0 {
        each_distinct_key(&mut |key| seen.execute([key]).map(drop))?;
    }
    Ok(extra != 0)
}

/// Adds each row whose key is not in `temp.geoclaim_seen` to `differences`, as an extra row.
fn count_extra_rows(
    connection: LayerConnection<'_>,
    differences: &mut TableDifferences,
) -> Result<(), RowFailure> {
    let file = connection.file;
    let table = connection.features();
    let key = connection.tables.key();
    let bookkeeping = connection.tables.table("geoclaim_rows");
    let is_other = format!("layer.{key} NOT IN (SELECT key FROM temp.geoclaim_seen)");
    let extra = format!(
        "SELECT CAST(coalesce(min(notes.id), layer.{key}) AS TEXT) FROM {table} AS layer
         LEFT JOIN {bookkeeping} AS notes ON notes.key = layer.{key} WHERE {is_other} GROUP BY layer.{key}"
    );

    for id in file
        .prepare(&extra)?
        .query_map([], |row| row.get::<_, String>(0))?
    {
        differences.add(&id?, RowDifference::Extra);
    }
    Ok(())
}
