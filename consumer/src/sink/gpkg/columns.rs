//! Attribute columns in the GeoPackage: one typed column for each property.

use geoclaim_common::telemetry;
use rusqlite::{Result, params, params_from_iter};

use super::{
    connection::LayerConnection,
    journal,
    parameter::SqlParameter,
    row::FIXED,
    values::{each_feature, type_of, value, values},
    widen::widen,
};
use crate::sink::{
    attributes::{
        AttributeColumn, AttributeColumns, AttributeType, ColumnChange, FeatureAttributes,
        attributes, quoted,
    },
    listing::DeclaredTable,
};

/// Maximum number of attribute columns. SQLite allows 2,000 columns.
pub(super) const MAX_COLUMNS: usize = 1_500;

/// Columns of the properties. The file lists them, so that a property keeps its column.
const TABLE: &str = "CREATE TABLE {geoclaim_columns} (
  property TEXT PRIMARY KEY, column_name TEXT NOT NULL UNIQUE, type TEXT NOT NULL) WITHOUT ROWID";

/// Reads the columns, without those that another program has renamed or deleted.
pub(super) fn load(connection: LayerConnection<'_>) -> Result<AttributeColumns> {
    Ok(read_list(connection)?.0)
}

/// Returns the columns, and whether the list has entries that do not count.
fn read_list(connection: LayerConnection<'_>) -> Result<(AttributeColumns, bool)> {
    const LISTED: &str = "SELECT property, column_name, type FROM {geoclaim_columns}";
    // A user can have added columns, too. The last three are names of the row number.
    const DECLARED: &str = "SELECT name, type FROM pragma_table_xinfo({features_name})
      UNION ALL VALUES ('rowid', ''), ('oid', ''), ('_rowid_', '')";

    let mut listed = connection.prepare_cached(LISTED)?;
    let entries = listed.query_map([], |row| {
        Ok([0, 1, 2].map(|at| row.get(at).unwrap_or_default()))
    })?;
    let mut declared = connection.prepare_cached(DECLARED)?;
    let columns = declared.query_map([], |row| row.try_into())?;

    let table = DeclaredTable {
        columns: columns.collect::<Result<_>>()?,
        fixed: &[&FIXED[..], &["fid", "geom", "left_at"]].concat(),
        type_of,
        ignores_case: true,
    };
    let (columns, refuted) = table.confirm(entries.collect::<Result<_>>()?);
    Ok((columns, !refuted.is_empty()))
}

/// Adds or widens columns, so that they can hold the attributes. Returns whether a column has
/// changed.
pub(super) fn fit(
    transaction: LayerConnection<'_>,
    columns: &mut AttributeColumns,
    attributes: &FeatureAttributes<'_>,
) -> Result<bool> {
    let mut has_changed = false;
    for change in columns.changes(attributes, MAX_COLUMNS) {
        // A column that is missing from the list may already have the values. Adopting it makes the
        // remaining changes outdated, so they are computed again.
        for lost in columns.lost_columns(&change) {
            if adopt(transaction, &lost)? {
                columns.accept(lost);
                return fit(transaction, columns, attributes).map(|_| true);
            }
        }

        if change.before.is_some() {
            // The journal of this attempt becomes as large as the table.
            journal::require_file(transaction.file)?;
        }
        // A constraint of the user can refuse the new values.
        match transaction.attempt(|| apply(transaction, &change))? {
            Ok(()) => {
                has_changed = true;
                columns.accept_new(change);
            }
            Err(why) => {
                telemetry::column_refused(&change.property, &why);
                columns.refuse(change);
            }
        }
    }
    Ok(has_changed)
}

/// Adds a column, or changes its type.
pub(super) fn apply(transaction: LayerConnection<'_>, change: &ColumnChange) -> Result<()> {
    let AttributeColumn { name, kind } = &change.column;
    match change.before {
        None => add(transaction, name, *kind)?,
        Some(before) => widen(transaction, change, before)?,
    }
    list(transaction, change)
}

/// Lists a column again if it has the values of the property. Returns whether it has.
fn adopt(transaction: LayerConnection<'_>, lost: &ColumnChange) -> Result<bool> {
    if !has_values(transaction, lost)? {
        return Ok(false);
    }

    // A row can have lost the property while the column was unlisted.
    let name = quoted(&lost.column.name);
    let features = transaction.features();
    let mut clear = transaction.file.prepare(&format!(
        "UPDATE {features} SET {name} = NULL WHERE fid = ?1 AND {name} NOT NULL"
    ))?;
    each_feature(transaction, |fid, properties| {
        let lacks_value = properties.is_some()
            && attributes(properties)
                .get(&*lost.property)
                .is_none_or(|attribute| attribute.is_null());
        if lacks_value {
            clear.execute([fid])?;
        }
        Ok(())
    })?;

    list(transaction, lost).map(|()| true)
}

/// Returns whether some rows have a value of the property, and the column has each of these values.
fn has_values(transaction: LayerConnection<'_>, lost: &ColumnChange) -> Result<bool> {
    let name = quoted(&lost.column.name);
    let features = transaction.features();
    let mut has_value = transaction.file.prepare(&format!(
        "SELECT 1 FROM {features} WHERE fid = ?1 AND {name} = ?2"
    ))?;

    // `None` until a row has a value.
    let mut all_agree = None;
    each_feature(transaction, |fid, properties| {
        if all_agree != Some(false)
            && let Some(attribute) = attributes(properties).get(&*lost.property)
            && !attribute.is_null()
        {
            let value = value(Some(attribute), lost.column.kind);
            all_agree = Some(has_value.exists(params![fid, value])?);
        }
        Ok(())
    })?;
    Ok(all_agree == Some(true))
}

fn list(transaction: LayerConnection<'_>, change: &ColumnChange) -> Result<()> {
    let AttributeColumn { name, kind } = &change.column;
    transaction
        .prepare_cached("INSERT OR REPLACE INTO {geoclaim_columns} VALUES (?1, ?2, ?3)")?
        .execute(params![change.property, name, kind.name()])
        .map(drop)
}

fn add(transaction: LayerConnection<'_>, name: &str, kind: AttributeType) -> Result<()> {
    let name = quoted(name);
    let kind = type_of(kind);
    let features = transaction.features();
    transaction
        .file
        .execute_batch(&format!("ALTER TABLE {features} ADD COLUMN {name} {kind}"))
}

/// Creates the columns for the features of a file that has none yet.
pub(super) fn migrate(transaction: LayerConnection<'_>) -> Result<()> {
    transaction.execute_batch(TABLE)?;
    fill(transaction)
}

/// Reads the columns, after creating those again that another program has renamed or deleted.
pub(super) fn restore(transaction: LayerConnection<'_>) -> Result<AttributeColumns> {
    let (columns, has_refuted) = read_list(transaction)?;
    if !has_refuted {
        return Ok(columns);
    }
    let forget =
        "DELETE FROM {geoclaim_columns} WHERE property NOT IN (SELECT value FROM json_each(?1))";
    let kept: serde_json::Value = columns.iter().map(|(property, _)| property).collect();
    transaction.execute(forget, [kept.to_string()])?;
    fill(transaction)?;
    load(transaction)
}

/// Creates missing columns, and sets the values of all columns.
fn fill(transaction: LayerConnection<'_>) -> Result<()> {
    let mut columns = load(transaction)?;
    each_feature(transaction, |_, properties| {
        fit(transaction, &mut columns, &attributes(properties)).map(drop)
    })?;

    let assignments: Vec<String> = columns
        .iter()
        .map(|(_, column)| format!("{} = ?", quoted(&column.name)))
        .collect();
    if assignments.is_empty() {
        return Ok(());
    }
    let features = transaction.features();
    let update = format!(
        "UPDATE {features} SET {} WHERE fid = ?",
        assignments.join(", ")
    );
    each_feature(transaction, |fid, properties| {
        let attributes = attributes(properties);
        let values = values(&columns, &attributes).chain([SqlParameter::owned(fid)]);
        transaction
            .file
            .prepare_cached(&update)?
            .execute(params_from_iter(values))
            .map(drop)
    })
}
