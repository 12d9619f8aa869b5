//! A [table of the user](crate) in PostGIS: its status and its transaction.

mod create;
mod described;
mod edits;
mod foreign_keys;
mod group;
mod own;
mod removal;
mod rename;
mod reshape;
mod rows;
mod session;
mod system;
mod update;
mod values;

use geoclaim_common::Fault;
use geoclaim_consumer::{
    database::{LayerTables, quoted},
    sink::RowDifference,
};

use crate::{
    ColumnDifference, DescriptionMerge, Dialect, PostgisServer, RowScope, TableChange,
    TableDifferences, TableLayout, TableStatus,
};
pub(crate) use group::apply;
pub(crate) use own::set_aside;
use session::Session;

/// Tables with a status that the user may read: the name, the schema unless the name finds it, and
/// whether the user may write.
const STATUS_TABLES: &str = "SELECT format('%I.%I', nspname, relname), CASE WHEN NOT pg_table_is_visible(pg_class.oid) THEN nspname::text END,
    has_table_privilege(pg_class.oid, 'UPDATE') IS TRUE
  FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
  WHERE relname LIKE 'geoclaim\\_%pull' AND relkind = 'r' AND has_schema_privilege(relnamespace, 'USAGE')
    AND has_table_privilege(pg_class.oid, 'SELECT') ORDER BY pg_class.oid::regclass::text";

/// A table that is restored, truncated or rewritten gets another file.
const IDENTITY: &str = "SELECT coalesce(string_agg(concat(oid, '/', relfilenode), ' ' ORDER BY relname), '') FROM pg_class
  WHERE oid IN (to_regclass($1), to_regclass($2))";

pub(crate) async fn statuses(
    server: &PostgisServer,
    named: Option<&[String]>,
) -> Result<Vec<TableStatus>, Fault> {
    Session::read(server, async |session| statuses_in(session, named).await).await
}

/// Returns the status of the layers in `named`, or of all pulled layers. Skips those that do not
/// exist.
async fn statuses_in(
    session: &Session,
    named: Option<&[String]>,
) -> Result<Vec<TableStatus>, Fault> {
    let layers = match named {
        Some(layers) => layers.to_vec(),
        None => pulled_layers(session).await?,
    };

    let mut statuses = Vec::new();
    for layer in layers {
        let tables = LayerTables::of_postgis(&layer)?;
        let status = session
            .unless_dropped(status(session, &tables))
            .await?
            .flatten();
        if let Some(status) = status {
            statuses.push(TableStatus { layer, ..status });
        }
    }
    Ok(statuses)
}

/// Returns the names of the layers that the role may write. If it has none, returns those that it
/// may read.
async fn pulled_layers(session: &Session) -> Result<Vec<String>, Fault> {
    let mut status_tables = session.query(STATUS_TABLES, &[]).await?;
    if status_tables.iter().any(|row| row.get(2)) {
        status_tables.retain(|row| row.get(2));
    }

    let mut layers = Vec::new();
    for row in &status_tables {
        let stored = session.unless_dropped(stored_status(session, row.get(0)));
        let Some(TableStatus { layer: name, .. }) = stored.await? else {
            continue;
        };
        layers.push(match row.get::<_, Option<&str>>(1) {
            Some(schema) => format!("{schema}.{name}"),
            None => name,
        });
    }
    Ok(layers)
}

async fn stored_status(session: &Session, table: &str) -> Result<TableStatus, Fault> {
    let rows = session
        .query(
            &format!("SELECT status::text FROM {table} WHERE status::text <> '' LIMIT 1"),
            &[],
        )
        .await?;
    TableStatus::parse(table, rows.first().and_then(|row| row.get(0)))
}

async fn identity(session: &Session, tables: &LayerTables) -> Result<String, Fault> {
    let names = ["features", "geoclaim_rows"].map(|table| tables.table(table));
    Ok(session
        .texts(IDENTITY, &[&names[0], &names[1]])
        .await?
        .concat())
}

/// Reads the stored status of a layer, and checks it against the table as it is now. Returns `None`
/// if the name is free, and fails if a table that no pull has written has it.
async fn status(session: &Session, tables: &LayerTables) -> Result<Option<TableStatus>, Fault> {
    let actual_type = async |table| create::has_table(session, &tables.table(table)).await;
    let has_table = actual_type("features").await?;
    if !actual_type("geoclaim_pull").await? {
        if !has_table {
            return Ok(None);
        }
        // A layer with a ledger belongs to a consumer of a topic.
        if actual_type("geoclaim_ledger").await? {
            return Err(tables.kept_by("consume"));
        }
        return Err(tables.taken());
    }

    let mut status = stored_status(session, &tables.table("geoclaim_pull")).await?;
    let layout = TableLayout::new(&status.shape, Dialect::Postgres);
    let columns = create::columns(session, tables, &status.shape, &status.shape).await?;
    let differing_columns = columns.differing_columns();
    status.has_own_columns = !columns.own_names().is_empty();
    status.is_missing = !has_table;
    status.is_watched = edits::is_watched(session, tables).await?;
    status.is_edited = edits::is_edited(session, tables).await?;
    if status.is_missing {
        status.given_name = rename::given_name(session, tables, &status).await?;
    }

    let is_same_table = identity(session, tables).await? == status.identity;
    if has_table && !is_same_table && is_other_table(&differing_columns, &layout) {
        return Err(tables.taken());
    }

    status.other_crs = system::differing_crs(session, tables, &status.shape).await?;
    status.is_intact = is_same_table && differing_columns.is_empty() && status.other_crs.is_none();
    Ok(Some(status))
}

/// Returns whether another table has taken the name: it lacks the key, or most of the columns.
fn is_other_table(differing_columns: &[ColumnDifference], layout: &TableLayout) -> bool {
    let missing: Vec<_> = differing_columns
        .iter()
        .filter(|(_, actual_type, _)| actual_type.is_none())
        .map(|(name, ..)| name)
        .collect();
    missing.contains(&&layout.key_name) || 2 * missing.len() > layout.columns.len()
}

/// Waits until no other pull works on the layer.
async fn lock_layer(session: &Session, tables: &LayerTables) -> Result<(), Fault> {
    let lock = "SELECT FROM pg_advisory_xact_lock(hashtext('geoclaim pull'), hashtext($1))";
    session.query(lock, &[&tables.name()]).await.map(drop)
}

pub(crate) async fn each_digest(
    server: &PostgisServer,
    layer: &str,
    visit: &mut dyn FnMut(&str, i64) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let tables = LayerTables::of_postgis(layer)?;
    Session::read(server, async |session| {
        removal::each_digest(session, &tables, visit).await
    })
    .await
}

/// Returns the WKB that a layer has for the feature `id`; `None` if it has no such row or geometry.
pub(crate) async fn geometry(
    server: &PostgisServer,
    layer: &str,
    status: &TableStatus,
    id: &str,
) -> Result<Option<Vec<u8>>, Fault> {
    let tables = LayerTables::of_postgis(layer)?;
    let layout = TableLayout::new(&status.shape, Dialect::Postgres);
    let key = layout.id_column();
    let query = format!(
        "SELECT (SELECT ST_AsBinary(held.{}, 'NDR') FROM {} AS held WHERE held.{} = notes.id::{}) FROM {} AS notes WHERE notes.id = $1",
        quoted(&layout.geometry),
        tables.table("features"),
        quoted(&key.name),
        key.declared,
        tables.table("geoclaim_rows")
    );

    let rows = Session::read(server, async |session| session.query(&query, &[&id]).await).await?;
    Ok(rows.first().and_then(|row| row.get(0)))
}

/// Creates or updates one layer, with its CRS, indexes, descriptions and status. Returns how it has
/// differed from the change. `status` is `None` for a layer that was never pulled.
async fn write(
    session: &Session,
    tables: &LayerTables,
    change: &TableChange<'_>,
    status: Option<TableStatus>,
) -> Result<TableDifferences, Fault> {
    // The mark of an edit stays, unless this change has compared the rows.
    const STORE: &str = "WITH old AS (DELETE FROM {geoclaim_pull} WHERE status <> '' OR $2) INSERT INTO {geoclaim_pull} VALUES ($1)";
    let layout = &TableLayout::new(change.shape, Dialect::Postgres);
    let has_table = create::has_table(session, &tables.table("features")).await?;
    create::migrate_status(session, tables, change).await?;

    let written = status.as_ref().map(|status| status.described.clone());
    let mut merge = DescriptionMerge::new(written.unwrap_or_default());
    let old_shape = status.as_ref().map_or(change.shape, |status| &status.shape);
    let before = TableLayout::new(old_shape, Dialect::Postgres);
    if let Some(remark) = status.as_ref().and_then(TableStatus::crs_remark) {
        system::restore(session, tables, change).await?;
        merge.remarks.push(remark);
    }

    // The status of a table that was dropped says nothing about the new one.
    let table_status = if has_table { status } else { None };
    let has_crs = table_status.as_ref().is_some_and(|status| {
        status.shape.system == change.shape.system
            && !status.shape.lacks_geometry
            && status.other_crs.is_none()
    });
    if layout.has_geometry && !has_crs {
        create::add_crs(session, change.shape).await?;
    }

    let differences = match table_status {
        Some(status) if change.is_idle(&status) => TableDifferences::default(),
        Some(status) if change.scope == RowScope::Changes => {
            update::apply_changes(session, tables, layout, change, &status).await?
        }
        Some(status) => update::replace_all(session, tables, layout, change, &status).await?,
        None => {
            edits::unwatch(session, tables).await?;
            create::table(session, tables, change.shape).await?;
            rows::fill(session, tables, layout, change).await?
        }
    };
    if change.scope != RowScope::Changes {
        create::complete(session, tables, layout, change).await?;
        edits::watch(session, tables, layout).await?;
    }

    described::write(
        session,
        tables,
        [&before, layout],
        change.description,
        &mut merge,
    )
    .await?;
    let status = change.status(
        tables.name(),
        identity(session, tables).await?,
        merge.written,
    );
    session
        .query(&tables.sql(STORE), &[&status, &change.keeps_edits])
        .await?;
    Ok(TableDifferences {
        remarks: merge.remarks,
        ..differences
    })
}

/// Compares the columns, the rows and the spatial index of a layer with a change. Returns `None` if
/// another writer has changed the layer since the change was made.
pub(crate) async fn compare(
    server: &PostgisServer,
    layer: &str,
    change: &TableChange<'_>,
) -> Result<Option<TableDifferences>, Fault> {
    let session = Session::begin(server).await?;
    let tables = &LayerTables::of_postgis(layer)?;
    lock_layer(&session, tables).await?;
    let status = status(&session, tables).await?;
    let Some(status) = status.filter(|status| change.applies_to(Some(status))) else {
        return session.rollback(None).await;
    };

    let layout = &TableLayout::new(change.shape, Dialect::Postgres);
    let columns = create::columns(&session, tables, &status.shape, change.shape).await?;
    let differing_columns = columns.differing_columns();
    let is_comparable = differing_columns
        .iter()
        .all(|(name, actual_type, _)| actual_type.is_some() && *name != layout.key_name);
    let mut differences = TableDifferences::default();
    if is_comparable {
        differences = rows::compare(&session, tables, layout, change).await?;
        let id = removal::id_expression(layout, &columns);
        let stored_ids = format!("SELECT {id} FROM {}", tables.table("features"));
        let release_ids = removal::IdSet::of_change(change)?;
        for id in release_ids
            .ids_not_in_set(&session, change, &stored_ids)
            .await?
        {
            differences.add(&id?, RowDifference::Extra);
        }
        let has_index = create::has_spatial_index(&session, tables, layout).await?;
        if layout.has_geometry && !has_index {
            differences.index_flaw = Some("it is missing".to_owned());
        }
    } else {
        // If a column is missing or the key differs, no row can be compared.
        for row in (change.rows)() {
            differences.add(&row?.id, RowDifference::Different);
        }
    }

    differences.columns = differing_columns;
    differences
        .columns
        .extend(status.crs_difference(&layout.geometry));
    differences.own_columns = columns.own_names();
    session.rollback(Some(differences)).await
}
