//! Changes an existing table, by the [steps](crate) that keep what the user has added.

use super::{
    create, edits, own,
    referrers::{self, Links},
    removal,
    reshape::{self, drop_unique_indexes},
    rows::{self, RowFailure},
};
use crate::{Dialect, Succession, TableChange, TableDifferences, TableLayout, TableStatus};
use geoclaim_consumer::database::gpkg::{check, connection::LayerConnection, index};

/// Applies some rows to an intact table that keeps its shape.
pub(super) fn apply_changes(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    change: &TableChange<'_>,
    status: &TableStatus,
) -> Result<TableDifferences, RowFailure> {
    let own = own::before_change(connection, status, change, None)?;
    let extra = removal::remove_listed(connection, change)?;
    let links = Links::record(connection)?;
    let written = write_rows(connection, layout, change)?;
    links.follow(connection, &[])?;
    Ok(TableDifferences {
        extra,
        own,
        ..written
    })
}

/// Gives an existing table the schema and the complete rows of a change, and keeps the user's
/// columns, indexes and references. Returns how it has differed.
pub(super) fn replace_all(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    change: &TableChange<'_>,
    status: &TableStatus,
) -> Result<TableDifferences, RowFailure> {
    let LayerConnection { file, tables } = connection;
    let before = &status.shape;
    let old = TableLayout::new(before, Dialect::Sqlite);
    let old_connection = LayerConnection {
        file,
        tables: &tables.with_columns(&old.key_name, &old.geometry),
    };

    let columns = create::columns(connection, before, change.shape)?;
    columns.check_own_names(tables.name())?;
    create::bookkeeping(connection)?;
    // The caller builds a missing spatial index anew, which repairs a faulty one.
    if index::exists(old_connection)? && check::index_flaw(old_connection, change.spool)?.is_some()
    {
        index::remove(old_connection)?;
    }
    if !status.is_intact {
        removal::rebuild_bookkeeping(connection, &old, &columns)?;
    }

    let mut edits = 0;
    if change.keeps_edits {
        edits = edits::set_aside(
            old_connection,
            &old,
            layout,
            &columns,
            change,
            status.is_edited,
        )?;
    }

    // Delete the rows that leave while the table has its old columns.
    let pairing = match Succession::new(change, before, &old, layout, &columns) {
        Some(succession) => removal::pair_rows(old_connection, &old, &columns, succession)?,
        None => None,
    };
    let mut own = own::before_change(old_connection, status, change, pairing.as_ref())?;
    own.edits = edits;
    let successors = pairing.map(|pairing| pairing.successors);
    let extra = removal::remove_others(connection, change, successors.as_ref())?;
    // Remember which rows the user's tables refer to, before their keys and ids change.
    let links = Links::record(old_connection)?;

    // If the feature id is the primary key, a row with a new id needs a new key.
    let has_other_ids = successors.iter().flatten().any(|(old, new)| old != new);
    let is_renumbered = layout.key_index.is_some() && (old.key_index.is_none() || has_other_ids);
    if is_renumbered {
        connection.execute_batch(
            "CREATE TEMP TABLE geoclaim_keys (old INTEGER PRIMARY KEY, new INTEGER);
             INSERT OR REPLACE INTO temp.geoclaim_keys SELECT key, CAST(id AS INTEGER) FROM {geoclaim_rows};
             UPDATE {geoclaim_rows} SET key = CAST(id AS INTEGER)",
        )?;
        links.renumber(file)?;
    }

    // A former key that the new schema drops can still have the unique index that foreign keys to
    // it needed.
    let former_keys = referrers::release_former_keys(connection, |name| {
        old.is_source_column(name) && !layout.is_source_column(name) && name != old.id_column().name
    })?;
    let mut indexes = Vec::new();
    if before != change.shape || is_renumbered || !columns.differing_columns().is_empty() {
        indexes = reshape::reshape(
            connection,
            &old,
            layout,
            &columns,
            &former_keys,
            is_renumbered,
        )?;
    }
    file.execute_batch("DROP TABLE IF EXISTS temp.geoclaim_keys")?;

    let written = write_rows(connection, layout, change)?;
    for index in &indexes {
        index.restore(connection)?;
    }

    // Update the user's tables that refer to a changed key or id.
    let mut renumbered = Vec::new();
    if is_renumbered || !former_keys.is_empty() {
        renumbered.push(&*layout.key_name);
    }
    if has_other_ids {
        renumbered.push(&*layout.id_column().name);
    }
    links.follow(connection, &renumbered)?;
    // A foreign key can still refer to the old key column, and then needs a unique index on it.
    if !old.key_name.eq_ignore_ascii_case(&layout.key_name) {
        referrers::keep_unique(connection, &old.key_name)?;
    }
    Ok(TableDifferences {
        extra,
        own,
        ..written
    })
}

/// Writes the rows. If two of them have the same value meanwhile, continues without the unique indexes.
fn write_rows(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, RowFailure> {
    let mut dropped_indexes = Vec::new();
    let written = rows::write(connection, layout, change, &mut || {
        let indexes = drop_unique_indexes(connection)?;
        let has_any = !indexes.is_empty();
        dropped_indexes.extend(indexes);
        Ok(has_any)
    })?;
    for index in &dropped_indexes {
        index.restore(connection)?;
    }
    Ok(written)
}
