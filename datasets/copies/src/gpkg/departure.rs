//! Drops a layer whose table the copy no longer gets.

use geoclaim_consumer::database::gpkg::{connection::LayerConnection, schema};
use geoclaim_table::description::TableDescription;

use super::{
    create,
    definitions::{self, has_keyword},
    described, edits, own, referrers,
    reshape::{broken_view, own_objects, working_views},
    rows::RowFailure,
};
use crate::{
    DescriptionMerge, Dialect, FeatureScope, LayerDescription, TableLayout, TableStatus,
    blocked_drop_fault,
};

/// Drops the layer with its bookkeeping and its descriptions, unless that would lose or break something of the user.
/// Returns the number of the user's values that it has set aside.
pub(super) fn drop_layer(
    connection: LayerConnection<'_>,
    status: &TableStatus,
    scope: &FeatureScope,
) -> Result<u64, RowFailure> {
    let layout = TableLayout::new(&status.shape, Dialect::Sqlite);
    let tables = &connection
        .tables
        .with_columns(&layout.key_name, &layout.geometry);
    let connection = LayerConnection {
        tables,
        ..connection
    };
    let file = connection.file;
    let layer = tables.name();
    let table = connection.features();
    let views = working_views(file)?;

    edits::unwatch(connection)?;

    let mut set_aside = 0;
    if connection.has_table("features")? {
        // Only the table that a pull has created has the marker index.
        if !create::has_marker_index(connection)? {
            return Err(blocked_drop_fault(layer, "a table that has replaced it").into());
        }
        let added = user_additions(connection, status)?;
        if !added.is_empty() {
            return Err(blocked_drop_fault(layer, &format!("your {}", added.join(", "))).into());
        }
        if let Some(referrer) = referrers::read_referrers(connection)?.first() {
            let key = format!("the foreign key of the table {}", referrer.table);
            return Err(blocked_drop_fault(layer, &key).into());
        }
        set_aside = own::before_drop(connection, status, scope)?;
    }

    // Writing an empty description removes what pulls have written. A document of the whole file
    // stays for the other layers.
    let mut written = status.described.clone();
    written.retain(|key, _| !key.starts_with("metadata geopackage"));
    let nothing = LayerDescription {
        stamp: "",
        content: Some(&TableDescription::default()),
    };
    let mut merge = DescriptionMerge::new(written);
    described::write(connection, &layout, nothing, &mut merge)?;

    // `prepare_file` removes the bookkeeping, the spatial index and the catalog entries. Without the
    // table, the index stays, because a renamed layer can still have its triggers and its name.
    if connection.has_table("features")? {
        schema::prepare_file(connection)?;
        file.execute_batch(&format!("DROP TABLE {table}"))?;
    } else {
        file.execute_batch(&tables.dropping_bookkeeping())?;
        schema::forget_layer(connection)?;
    }

    match broken_view(file, &views)? {
        Some(view) => Err(blocked_drop_fault(layer, &format!("the view {view}")).into()),
        None => Ok(set_aside),
    }
}

/// Describes the indexes, triggers, generated columns and constraints that the user has added, and
/// that dropping the layer would lose.
fn user_additions(
    connection: LayerConnection<'_>,
    status: &TableStatus,
) -> Result<Vec<String>, RowFailure> {
    // These are the names of the columns that the user has added.
    let own_names = create::columns(connection, &status.shape, &status.shape)?.own_names();
    let table = definitions::read_definition(connection)?;
    // The list begins with the user's indexes and triggers.
    let mut user_additions = own_objects(connection)?;

    // A column of the user is saved with its values and its definition, which includes a `CHECK`.
    // `ADD COLUMN` restores it later, but SQLite cannot add a `UNIQUE` column.
    for column in table.columns {
        let has = |keyword| has_keyword(&column.constraints, keyword);
        if column.is_generated {
            user_additions.push(format!("generated column {}", column.name));
        } else if has("UNIQUE") || (has("CHECK") && !own_names.contains(&column.name)) {
            user_additions.push(format!("constraint on the column {}", column.name));
        }
    }

    for constraint in &table.constraints {
        // A GeoPackage enforces no foreign key, so its loss does not count.
        if !has_keyword(constraint, "FOREIGN") {
            user_additions.push(format!("constraint {}", constraint.trim_end()));
        }
    }
    Ok(user_additions)
}
