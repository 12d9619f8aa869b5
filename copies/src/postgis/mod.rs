//! A [table of the user](crate) in PostGIS: its status and its transaction.

mod create;
mod described;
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
    DescriptionMerge, Dialect, PostgisServer, RowScope, TableChange, TableDifferences, TableLayout,
    TableStatus,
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

async fn statuses_in(
    session: &Session,
    named: Option<&[String]>,
) -> Result<Vec<TableStatus>, Fault> {
    let mut layers = named.unwrap_or_default().to_vec();
    if named.is_none() {
        let all = session.query(STATUS_TABLES, &[]).await?;
        // The layers of other users count only for one who has none.
        let has_own = all.iter().any(|row| row.get(2));
        for row in all.iter().filter(|row| !has_own || row.get(2)) {
            let stored = session.unless_dropped(stored_status(session, row.get(0)));
            let Some(name) = stored.await?.map(|it| it.layer) else {
                continue;
            };
            layers.push(
                row.get::<_, Option<&str>>(1)
                    .map_or(name.clone(), |schema| format!("{schema}.{name}")),
            );
        }
    }
    let mut found = Vec::new();
    for layer in layers {
        let tables = LayerTables::of_postgis(&layer)?;
        let status = session
            .unless_dropped(status(session, &tables))
            .await?
            .flatten();
        found.extend(status.map(|status| TableStatus { layer, ..status }));
    }
    Ok(found)
}

async fn stored_status(session: &Session, table: &str) -> Result<TableStatus, Fault> {
    let rows = session
        .query(&format!("SELECT status::text FROM {table} LIMIT 1"), &[])
        .await?;
    TableStatus::parse(table, rows.first().and_then(|row| row.get(0)))
}

async fn identity(session: &Session, tables: &LayerTables) -> Result<String, Fault> {
    let names = ["features", "geoclaim_rows"].map(|it| tables.table(it));
    Ok(session
        .texts(IDENTITY, &[&names[0], &names[1]])
        .await?
        .concat())
}

/// Returns the status; `None` if the name of the layer is free.
async fn status(session: &Session, tables: &LayerTables) -> Result<Option<TableStatus>, Fault> {
    let has = async |table| create::has_table(session, &tables.table(table)).await;
    let has_table = has("features").await?;
    if !has("geoclaim_pull").await? {
        return match has_table {
            false => Ok(None),
            true if has("geoclaim_ledger").await? => Err(tables.kept_by("consume")),
            true => Err(tables.taken()),
        };
    }
    let mut status = stored_status(session, &tables.table("geoclaim_pull")).await?;
    let layout = TableLayout::of(&status.shape, Dialect::Postgres);
    let columns = create::columns(session, tables, &status.shape, &status.shape).await?;
    let flaws = columns.flaws();
    status.has_own_columns = !columns.own().is_empty();
    status.is_missing = !has_table;
    if status.is_missing {
        status.given_name = rename::given_name(session, tables, &status).await?;
    }
    let is_same_table = identity(session, tables).await? == status.identity;
    // Another table that has taken the name lacks the key, or most of the columns.
    let lacking = Vec::from_iter(flaws.iter().filter(|it| it.1.is_none()));
    if has_table
        && !is_same_table
        && (lacking.iter().any(|it| it.0 == layout.key.0)
            || 2 * lacking.len() > layout.columns.len())
    {
        return Err(tables.taken());
    }
    status.other_system = system::other_than(session, tables, &status.shape).await?;
    status.is_intact = is_same_table && flaws.is_empty() && status.other_system.is_none();
    Ok(Some(status))
}

/// Waits until no other pull works on the layer.
async fn take_turn(session: &Session, tables: &LayerTables) -> Result<(), Fault> {
    let lock = "SELECT FROM pg_advisory_xact_lock(hashtext('geoclaim pull'), hashtext($1))";
    session.query(lock, &[&tables.name()]).await.map(drop)
}

pub(crate) async fn each_digest(
    server: &PostgisServer,
    layer: &str,
    visit: &mut dyn FnMut(&str, i64) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let tables = LayerTables::of_postgis(layer)?;
    let read = async |session: &Session| removal::each_digest(session, &tables, visit).await;
    Session::read(server, read).await
}

pub(crate) async fn geometry(
    server: &PostgisServer,
    layer: &str,
    status: &TableStatus,
    id: &str,
) -> Result<Option<Vec<u8>>, Fault> {
    let tables = LayerTables::of_postgis(layer)?;
    let layout = TableLayout::of(&status.shape, Dialect::Postgres);
    let key = layout.id_column();
    let query = format!(
        "SELECT (SELECT ST_AsBinary(held.{}, 'NDR') FROM {} AS held WHERE held.{} = notes.id::{}) FROM {} AS notes WHERE notes.id = $1",
        quoted(&layout.geometry),
        tables.table("features"),
        quoted(&key.name),
        key.declared,
        tables.table("geoclaim_rows")
    );
    let read = async |session: &Session| session.query(&query, &[&id]).await;
    let found = Session::read(server, read).await?;
    Ok(found.first().and_then(|row| row.get(0)))
}

async fn write(
    session: &Session,
    tables: &LayerTables,
    change: &TableChange<'_>,
    status: Option<TableStatus>,
) -> Result<TableDifferences, Fault> {
    const STORE: &str =
        "WITH old AS (DELETE FROM {geoclaim_pull}) INSERT INTO {geoclaim_pull} VALUES ($1)";
    let layout = &TableLayout::of(change.shape, Dialect::Postgres);
    let has_table = create::has_table(session, &tables.table("features")).await?;
    create::migrate_status(session, tables, change).await?;
    let mut merge = DescriptionMerge::after(
        status
            .as_ref()
            .map(|it| it.described.clone())
            .unwrap_or_default(),
    );
    let before = TableLayout::of(
        status.as_ref().map_or(change.shape, |it| &it.shape),
        Dialect::Postgres,
    );
    let has_system = |it: &TableStatus| {
        it.shape.system == change.shape.system
            && !it.shape.lacks_geometry
            && it.other_system.is_none()
    };
    if let Some(remark) = status.as_ref().and_then(TableStatus::system_remark) {
        system::restore(session, tables, change).await?;
        merge.remarks.push(remark);
    }
    if layout.has_geometry && !(has_table && status.as_ref().is_some_and(has_system)) {
        create::system(session, change.shape).await?;
    }
    let differences = match status.filter(|_| has_table) {
        Some(status) if change.is_idle(&status) => TableDifferences::default(),
        Some(status) if change.scope == RowScope::Changes => {
            update::with_changes(session, tables, layout, change, &status).await?
        }
        Some(status) => update::with_all(session, tables, layout, change, &status).await?,
        None => {
            create::table(session, tables, change.shape).await?;
            rows::fill(session, tables, layout, change).await?
        }
    };
    if change.scope != RowScope::Changes {
        create::complete(session, tables, layout, change).await?;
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
    session.query(&tables.sql(STORE), &[&status]).await?;
    Ok(TableDifferences {
        remarks: merge.remarks,
        ..differences
    })
}

pub(crate) async fn compare(
    server: &PostgisServer,
    layer: &str,
    change: &TableChange<'_>,
) -> Result<Option<TableDifferences>, Fault> {
    let session = Session::begin(server).await?;
    let tables = &LayerTables::of_postgis(layer)?;
    take_turn(&session, tables).await?;
    let status = status(&session, tables).await?;
    let Some(status) = status.filter(|it| change.fits(Some(it))) else {
        return session.end(None).await;
    };
    let layout = &TableLayout::of(change.shape, Dialect::Postgres);
    let columns = create::columns(&session, tables, &status.shape, change.shape).await?;
    let flaws = columns.flaws();
    let mut differences = TableDifferences::default();
    if flaws
        .iter()
        .all(|it| it.1.is_some() && it.0 != layout.key.0)
    {
        differences = rows::compare(&session, tables, layout, change).await?;
        let id = removal::held_id(layout, &columns);
        let held = format!("SELECT {id} FROM {}", tables.table("features"));
        let wanted = removal::IdSet::of_change(change)?;
        for id in wanted.lacking(&session, change, &held).await? {
            differences.add(&id?, RowDifference::Extra);
        }
        let has_index = create::has_spatial_index(&session, tables, layout).await?;
        differences.index_flaw =
            (layout.has_geometry && !has_index).then(|| "it is missing".to_owned());
    } else {
        for row in (change.rows)() {
            differences.add(&row?.id, RowDifference::Different);
        }
    }
    differences.columns = flaws;
    differences
        .columns
        .extend(status.system_flaw(&layout.geometry));
    differences.own_columns = columns.own();
    session.end(Some(differences)).await
}
