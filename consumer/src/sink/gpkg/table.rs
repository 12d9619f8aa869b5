//! Rows of the features in the GeoPackage, with one column for each property.

use std::collections::BTreeMap;

use bytes::Bytes;
use geoclaim_common::{sqlite::is_busy, telemetry};
use rusqlite::{Result, params, params_from_iter, types::Value};

use super::{
    connection::LayerConnection,
    functions::{GEOMETRY, with_geometry},
    layer::LayerType,
};
use crate::sink::attributes::{
    Attribute, AttributeColumn, AttributeColumns, AttributeType, ColumnChange, attributes, quoted,
};

/// Maximum number of attribute columns. SQLite allows 2,000 columns.
pub(super) const MAX_COLUMNS: usize = 1_500;

/// Columns of the properties. The file lists them, so that a property keeps its column.
const TABLE: &str = "CREATE TABLE geoclaim_columns (
  property TEXT PRIMARY KEY, column_name TEXT NOT NULL UNIQUE, type TEXT NOT NULL) WITHOUT ROWID";

/// Columns that every feature has, besides the geometry, in the order of the values.
pub(super) const FIXED: [&str; 8] = [
    "feature_id",
    "properties",
    "areas",
    "event_id",
    "version",
    "occurred_at",
    "body_sha256",
    "clipped_to",
];

/// Table of the features during one transaction.
pub(super) struct FeatureTable<'t> {
    transaction: LayerConnection<'t>,
    columns: AttributeColumns,
    /// Statements that insert and update a row with all columns.
    statements: [String; 2],
    layer: LayerType,
}

impl<'t> FeatureTable<'t> {
    /// Opens the table. `before` has the columns of the last transaction.
    pub(super) fn open(
        transaction: LayerConnection<'t>,
        before: &AttributeColumns,
    ) -> Result<Self> {
        restore(transaction)?;
        let columns = load(transaction)?.refusing_as(before);
        Ok(Self {
            layer: LayerType::load(transaction)?,
            statements: statements(transaction, &columns),
            columns,
            transaction,
        })
    }

    pub(super) fn transaction(&self) -> LayerConnection<'t> {
        self.transaction
    }

    pub(super) fn columns(&self) -> &AttributeColumns {
        &self.columns
    }

    /// Returns the attribute columns after the transaction.
    pub(super) fn into_columns(self) -> AttributeColumns {
        self.columns
    }

    /// Inserts or replaces a row. `fixed` has the values of [`FIXED`]. Returns whether there was a
    /// row.
    pub(super) fn upsert(
        &mut self,
        geometry: Option<Bytes>,
        fixed: [Value; FIXED.len()],
        properties: Option<&str>,
    ) -> Result<bool> {
        self.layer.fit(self.transaction, geometry.as_deref())?;
        let attributes = attributes(properties);
        if fit(self.transaction, &mut self.columns, &attributes)? {
            self.statements = statements(self.transaction, &self.columns);
        }
        let is_there = self
            .transaction
            .prepare_cached("SELECT 1 FROM features WHERE feature_id = ?1")?
            .exists([&fixed[0]])?;
        let values = values(&self.columns, &attributes);
        let values = fixed.into_iter().chain(values);
        let [insert, update] = &self.statements;
        let statement = if is_there { update } else { insert };
        let mut statement = self.transaction.file.prepare_cached(statement)?;
        with_geometry(geometry, || statement.execute(params_from_iter(values)))?;
        Ok(is_there)
    }
}

/// Returns the statements that insert and update a row. `INSERT … ON CONFLICT DO UPDATE` would fail
/// in the triggers of a spatial index that GDAL before version 3.7 has created. The geometry comes
/// from a function, which does not copy it.
fn statements(connection: LayerConnection<'_>, columns: &AttributeColumns) -> [String; 2] {
    let attributes = columns.iter().map(|(_, column)| quoted(&column.name));
    let names: Vec<String> = FIXED
        .map(str::to_owned)
        .into_iter()
        .chain(attributes)
        .collect();
    let numbered = |text: fn(&String, usize) -> String| {
        let numbered = names.iter().zip(1..).map(|(name, at)| text(name, at));
        numbered.collect::<Vec<_>>().join(", ")
    };
    [
        format!(
            "INSERT INTO features (geom, {}) VALUES ({GEOMETRY}(), {})",
            names.join(", "),
            numbered(|_, at| format!("?{at}"))
        ),
        format!(
            "UPDATE features SET geom = {GEOMETRY}(), {}, left_at = NULL WHERE feature_id = ?1",
            numbered(|name, at| format!("{name} = ?{at}"))
        ),
    ]
    .map(|statement| connection.tables.sql(&statement).into_owned())
}

/// Reads the columns, without those that another program has renamed or deleted.
pub(super) fn load(connection: LayerConnection<'_>) -> Result<AttributeColumns> {
    let columns = "SELECT property, column_name, type FROM geoclaim_columns
       WHERE column_name COLLATE NOCASE IN (SELECT name FROM pragma_table_xinfo('features'))";
    let mut columns = connection.prepare_cached(columns)?;
    let columns = columns.query_map([], |row| {
        let column = AttributeColumn {
            name: row.get(1)?,
            kind: AttributeType::of_name(row.get_ref(2)?.as_str()?),
        };
        Ok((row.get(0)?, column))
    })?;
    let columns = columns.collect::<Result<_>>()?;
    // A user can have added columns, too. The last three are names of the row number.
    let names = "SELECT name FROM pragma_table_xinfo('features')
      UNION VALUES ('rowid'), ('oid'), ('_rowid_')";
    let mut names = connection.prepare_cached(names)?;
    let names = names.query_map([], |row| row.get(0))?;
    Ok(AttributeColumns::new(
        columns,
        names.collect::<Result<Vec<_>>>()?,
    ))
}

/// Adds or widens columns, so that they can hold the attributes. Returns whether a column has
/// changed.
fn fit(
    transaction: LayerConnection<'_>,
    columns: &mut AttributeColumns,
    attributes: &BTreeMap<String, Attribute>,
) -> Result<bool> {
    let mut has_changed = false;
    for change in columns.changes(attributes, MAX_COLUMNS) {
        transaction.execute_batch("SAVEPOINT geoclaim_column")?;
        // A trigger or a view of the user can depend on the column.
        let changed = apply(transaction, &change);
        if changed.is_err() {
            if transaction.file.is_autocommit() {
                // On a full disk, SQLite ends the whole transaction.
                return changed.map(|()| false);
            }
            transaction.execute_batch("ROLLBACK TO geoclaim_column")?;
        }
        transaction.execute_batch("RELEASE geoclaim_column")?;
        match changed {
            Ok(()) => {
                has_changed = true;
                columns.accept(change);
            }
            Err(error) if is_busy(&error) => return Err(error),
            Err(error) => {
                telemetry::column_refused(&change.property, &error.to_string());
                columns.refuse(change);
            }
        }
    }
    Ok(has_changed)
}

fn apply(transaction: LayerConnection<'_>, change: &ColumnChange) -> Result<()> {
    let AttributeColumn { name, kind } = &change.column;
    match change.before {
        None => add(transaction, name, *kind)?,
        Some(before) => widen(transaction, change, before)?,
    }
    transaction
        .prepare_cached("INSERT OR REPLACE INTO geoclaim_columns VALUES (?1, ?2, ?3)")?
        .execute(params![change.property, name, kind.name()])
        .map(drop)
}

fn add(transaction: LayerConnection<'_>, name: &str, kind: AttributeType) -> Result<()> {
    // Types of the GeoPackage standard.
    let kind = match kind {
        AttributeType::Boolean => "BOOLEAN",
        AttributeType::Integer => "INTEGER",
        AttributeType::Real => "REAL",
        AttributeType::Text => "TEXT",
    };
    let name = quoted(name);
    transaction.execute_batch(&format!("ALTER TABLE features ADD COLUMN {name} {kind}"))
}

/// Replaces a column by one with a wider type. SQLite cannot change the type of a column.
fn widen(
    transaction: LayerConnection<'_>,
    change: &ColumnChange,
    before: AttributeType,
) -> Result<()> {
    let column = &change.column;
    // SQLite does not drop a column with an index.
    let indexes = indexes(transaction, &column.name)?;
    for (index, _) in &indexes {
        transaction.execute_batch(&format!("DROP INDEX {}", quoted(index)))?;
    }
    // No column of a property has a quote in its name.
    let name = quoted(&column.name);
    let old = quoted("geoclaim\"old");
    let value = match before {
        AttributeType::Boolean => format!("CASE {old} WHEN 1 THEN 'true' WHEN 0 THEN 'false' END"),
        _ => old.clone(),
    };
    transaction.execute_batch(&format!(
        "ALTER TABLE features RENAME COLUMN {name} TO {old}"
    ))?;
    add(transaction, &column.name, column.kind)?;
    // Text is the value as written in the GeoJSON. The old column may have rounded a number.
    let written = match column.kind {
        AttributeType::Text => Some(format!("$.\"{}\"", change.property)),
        _ => None,
    };
    let update = format!(
        "UPDATE features SET {name} = coalesce(properties -> ?1, {value}) WHERE {old} IS NOT NULL"
    );
    transaction.execute(&update, [written])?;
    transaction.execute_batch(&format!("ALTER TABLE features DROP COLUMN {old}"))?;
    let mut statements = indexes.iter().map(|(_, statement)| statement);
    statements.try_for_each(|statement| transaction.file.execute_batch(statement))
}

/// Returns the names of the indexes on a column, with the statements that create them.
fn indexes(connection: LayerConnection<'_>, column: &str) -> Result<Vec<(String, String)>> {
    let indexes = "SELECT name, sql FROM sqlite_schema WHERE type = 'index' AND tbl_name = 'features' AND sql IS NOT NULL
       AND EXISTS (SELECT 1 FROM pragma_index_info(sqlite_schema.name) AS part WHERE part.name = ?1)";
    let mut indexes = connection.prepare_cached(indexes)?;
    let indexes = indexes.query_map([column], |row| Ok((row.get(0)?, row.get(1)?)))?;
    indexes.collect()
}

/// Returns the value of each column. A column without a value that fits is null.
pub(super) fn values(
    columns: &AttributeColumns,
    attributes: &BTreeMap<String, Attribute>,
) -> impl Iterator<Item = Value> {
    columns.iter().map(|(property, column)| {
        let attribute = attributes.get(property);
        let Some(attribute) = attribute.filter(|attribute| attribute.fits(column.kind)) else {
            return Value::Null;
        };
        let text = &attribute.text;
        match column.kind {
            AttributeType::Boolean => Value::Integer(i64::from(text == "true")),
            AttributeType::Integer => text.parse().map_or(Value::Null, Value::Integer),
            AttributeType::Real => text.parse().map_or(Value::Null, Value::Real),
            AttributeType::Text => Value::Text(text.clone()),
        }
    })
}

/// Number of rows that the migration reads at once.
const MIGRATED_ROWS: i64 = 500;

/// Creates the columns for the features of a file that has none yet.
pub(super) fn migrate(transaction: LayerConnection<'_>) -> Result<()> {
    transaction.execute_batch(TABLE)?;
    fill(transaction)
}

/// Creates columns again that another program has renamed or deleted.
fn restore(transaction: LayerConnection<'_>) -> Result<()> {
    let forget = "DELETE FROM geoclaim_columns
       WHERE column_name COLLATE NOCASE NOT IN (SELECT name FROM pragma_table_xinfo('features'))";
    match transaction.prepare_cached(forget)?.execute([])? {
        0 => Ok(()),
        _ => fill(transaction),
    }
}

/// Creates missing columns, and sets the values of all columns.
fn fill(transaction: LayerConnection<'_>) -> Result<()> {
    let mut columns = load(transaction)?;
    each_feature(transaction, |_, properties| {
        fit(transaction, &mut columns, &attributes(properties)).map(drop)
    })?;
    let names = columns.iter();
    let names: Vec<String> = names
        .map(|(_, column)| format!("{} = ?", quoted(&column.name)))
        .collect();
    if names.is_empty() {
        return Ok(());
    }
    let update = format!("UPDATE features SET {} WHERE fid = ?", names.join(", "));
    let update = transaction.tables.sql(&update);
    each_feature(transaction, |fid, properties| {
        let attributes = attributes(properties);
        let values = values(&columns, &attributes).chain([Value::Integer(fid)]);
        transaction
            .file
            .prepare_cached(&update)?
            .execute(params_from_iter(values))
            .map(drop)
    })
}

/// Runs `work` on the number and the properties of each feature.
fn each_feature(
    transaction: LayerConnection<'_>,
    mut work: impl FnMut(i64, Option<&str>) -> Result<()>,
) -> Result<()> {
    let next = "SELECT fid, properties FROM features WHERE fid > ?1 ORDER BY fid LIMIT ?2";
    let mut last = i64::MIN;
    loop {
        // A change of the table would end a running query.
        let rows: Vec<(i64, Option<String>)> = transaction
            .prepare_cached(next)?
            .query_map([last, MIGRATED_ROWS], |row| Ok((row.get(0)?, row.get(1)?)))?
            .collect::<Result<_>>()?;
        let Some((fid, _)) = rows.last() else {
            return Ok(());
        };
        last = *fid;
        for (fid, properties) in &rows {
            work(*fid, properties.as_deref())?;
        }
    }
}
