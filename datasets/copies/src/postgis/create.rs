//! Creates the table of a shape, with its key, its spatial index and its bookkeeping.

use geoclaim_common::{Fault, FaultKind, postgres::FIND_POSTGIS_LOCALLY};
use geoclaim_consumer::database::{LayerTables, quoted};
use geoclaim_geometry::system::WGS_84;
use geoclaim_table::{TableHeights, TableShape};

use super::session::Session;
use crate::{ColumnList, Dialect, TableChange, TableColumns, TableLayout};

const COLUMNS: &str = "SELECT attname::text, format_type(atttypid, atttypmod) FROM pg_attribute
  WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

const STATUS: &str = "CREATE TABLE {geoclaim_pull} (status text NOT NULL)";

/// Without it, a table without a key cannot change while a publication covers it.
const REPLICA_IDENTITY: &str = "ALTER TABLE {geoclaim_pull} REPLICA IDENTITY FULL";

const BOOKKEEPING: &str =
    r#"CREATE TABLE {geoclaim_rows} (id text COLLATE "C" NOT NULL, digest bigint NOT NULL)"#;

/// A new table gets this after its rows, which is faster.
const BOOKKEEPING_KEY: &str = "ALTER TABLE {geoclaim_rows} ADD PRIMARY KEY (id)";

/// Constraint that names the CRS of a column whose type cannot.
pub(super) const SRID_CHECK: &str = "enforce_srid_geom";

pub(super) async fn has_table(session: &Session, table: &str) -> Result<bool, Fault> {
    session
        .has_row("SELECT WHERE to_regclass($1) IS NOT NULL", &[&table])
        .await
}

pub(super) async fn has_spatial_index(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
) -> Result<bool, Fault> {
    const INDEX: &str =
        "SELECT FROM pg_index JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
      WHERE indrelid = to_regclass($1) AND attname = $2::text AND indisvalid AND indpred IS NULL";
    session
        .has_row(INDEX, &[&tables.table("features"), &layout.geometry])
        .await
}

/// Returns the type of the column with the geometries, as the server writes it.
fn geometry_type(shape: &TableShape) -> String {
    let base = if shape.edges.is_some() {
        "geography"
    } else {
        "geometry"
    };
    // A type modifier would demand the same dimensions of all rows. A check sets the SRID.
    if shape.has_mixed_dimensions() {
        return base.to_owned();
    }

    let z = if shape.heights == TableHeights::All {
        "Z"
    } else {
        ""
    };
    let m = if shape.measures == TableHeights::All {
        "M"
    } else {
        ""
    };
    let kind = format!("{}{z}{m}", shape.type_name().replace("TIN", "Tin"));
    match shape.system.srid() {
        0 if kind == "Geometry" => base.to_owned(),
        0 => format!("{base}({kind})"),
        srid => format!("{base}({kind},{srid})"),
    }
}

/// Adds PostGIS and the CRS of a shape, if the database lacks them.
pub(super) async fn add_crs(session: &Session, shape: &TableShape) -> Result<(), Fault> {
    const ADD: &str = "INSERT INTO spatial_ref_sys (srid, auth_name, auth_srid, srtext) VALUES ($1, $2::text, $3, $4::text) ON CONFLICT DO NOTHING";
    session
        .run(&format!(
            "CREATE EXTENSION IF NOT EXISTS postgis; {FIND_POSTGIS_LOCALLY}"
        ))
        .await?;

    let crs = &shape.system;
    let srid = crs.srid().cast_signed();
    // SRID 0 has no definition, and PostGIS comes with that of WGS 84.
    if srid == 0 || crs.epsg == WGS_84 && crs.is_plain() {
        return Ok(());
    }
    if !has_crs_privilege(session, "SELECT").await?
        || session
            .has_row("SELECT FROM spatial_ref_sys WHERE srid = $1", &[&srid])
            .await?
    {
        return Ok(());
    }
    // Other programs know a code of EPSG without that table.
    if crs.is_plain() && !has_crs_privilege(session, "INSERT").await? {
        return Ok(());
    }

    let (authority, code) = crs.authority().map(|(name, _)| (name, srid)).unzip();
    let added = session
        .query(ADD, &[&srid, &authority, &code, &crs.wkt()])
        .await;
    added.map(drop).map_err(|fault| {
        let cause = fault.message.statement();
        let detail = message!("cannot add {crs} to spatial_ref_sys: {cause}; hint: let an administrator run GRANT INSERT ON spatial_ref_sys TO ROLE, and for a long definition ALTER TABLE spatial_ref_sys ALTER srtext TYPE text");
        Fault::new(fault.kind, detail).caused_by(&fault)
    })
}

async fn has_crs_privilege(session: &Session, privilege: &str) -> Result<bool, Fault> {
    let query = "SELECT WHERE has_table_privilege('spatial_ref_sys', $1::text)";
    session.has_row(query, &[&privilege]).await
}

/// Returns the names and types that a table needs, in their order.
fn wanted_columns(shape: &TableShape) -> ColumnList {
    let layout = TableLayout::new(shape, Dialect::Postgres);
    let geometry = geometry_type(shape);
    layout
        .columns
        .iter()
        .map(|column| (column.name.clone(), column.declared.clone()))
        .chain(
            layout
                .geometry_name()
                .map(|name| (name.to_owned(), geometry)),
        )
        .collect()
}

/// Returns the columns of a table that had the shape `before`, and must have `shape`.
pub(super) async fn columns(
    session: &Session,
    tables: &LayerTables,
    before: &TableShape,
    shape: &TableShape,
) -> Result<TableColumns, Fault> {
    let present = session.query(COLUMNS, &[&tables.table("features")]).await?;
    Ok(TableColumns {
        dialect: Dialect::Postgres,
        present: present.iter().map(|row| (row.get(0), row.get(1))).collect(),
        earlier: wanted_columns(before),
        wanted: wanted_columns(shape),
    })
}

/// Returns the error for a table that has values of the user, but has lost the column with the
/// feature ids.
pub(super) fn missing_key_fault(tables: &LayerTables, layout: &TableLayout) -> Fault {
    let layer = tables.name();
    let key = &layout.key_name;
    let detail = message!(
        "cannot pull into the layer {layer:?}: it has lost the column {key:?}, which ties your own values to their features; hint: restore that column, or remove your values, and pull again"
    );
    Fault::new(FaultKind::Rejected, detail)
}

/// Creates the table of a new layer, and its bookkeeping.
pub(super) async fn table(
    session: &Session,
    tables: &LayerTables,
    shape: &TableShape,
) -> Result<(), Fault> {
    if let Some(schema) = tables.schema().map(quoted)
        && session
            .has_row("SELECT WHERE to_regnamespace($1) IS NULL", &[&schema])
            .await?
    {
        session.run(&format!("CREATE SCHEMA {schema}")).await?;
    }

    let columns: Vec<_> = wanted_columns(shape)
        .into_iter()
        .map(|(name, kind)| format!("{} {kind}", quoted(&name)))
        .collect();
    let table = format!(
        "CREATE TABLE {} ({})",
        tables.table("features"),
        columns.join(", ")
    );
    // A table that the user has dropped can have left its bookkeeping behind.
    session
        .run(&(tables.dropping_bookkeeping() + &table))
        .await?;
    for statement in [STATUS, REPLICA_IDENTITY, BOOKKEEPING] {
        session.run(&tables.sql(statement)).await?;
    }
    Ok(())
}

/// Creates the table of the ids and digests, if it was dropped.
pub(super) async fn restore_bookkeeping(
    session: &Session,
    tables: &LayerTables,
) -> Result<(), Fault> {
    if !has_table(session, &tables.table("geoclaim_rows")).await? {
        session.run(&tables.sql(BOOKKEEPING)).await?;
        session.run(&tables.sql(BOOKKEEPING_KEY)).await?;
    }
    Ok(())
}

/// Gives the status of an earlier version its replica identity, once a publication needs that.
pub(super) async fn migrate_status(
    session: &Session,
    tables: &LayerTables,
    change: &TableChange<'_>,
) -> Result<(), Fault> {
    const IS_DUE: &str = "SELECT FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
      JOIN pg_publication_tables ON (schemaname, tablename) = (nspname, relname)
      WHERE pg_class.oid = to_regclass($1) AND relreplident = 'd'";
    let table = tables.table("geoclaim_pull");
    if session.has_row(IS_DUE, &[&table]).await? {
        session.lock(&[table], change).await?;
        session.run(&tables.sql(REPLICA_IDENTITY)).await?;
    }
    Ok(())
}

pub(super) async fn primary_key(session: &Session, table: &str) -> Result<Option<String>, Fault> {
    let find = "SELECT conname::text FROM pg_constraint WHERE conrelid = to_regclass($1) AND contype = 'p'";
    Ok(session.texts(find, &[&table]).await?.pop())
}

/// Adds the primary key if it is missing.
pub(super) async fn add_key(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<(), Fault> {
    let table = tables.table("features");
    if primary_key(session, &table).await?.is_some() {
        return Ok(());
    }
    let add = format!(
        "ALTER TABLE {table} ADD PRIMARY KEY ({})",
        quoted(&layout.key_name)
    );
    session.lock(&[table], change).await?;
    session.run(&add).await
}

/// Adds the keys, the indexes and the statistics that a filled table lacks.
pub(super) async fn complete(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<(), Fault> {
    const CHECK: &str =
        "SELECT FROM pg_constraint WHERE conrelid = to_regclass($1) AND conname = $2::text";
    let table = tables.table("features");
    let bookkeeping = tables.table("geoclaim_rows");
    let geometry = quoted(&layout.geometry);
    let shape = change.shape;

    add_key(session, tables, layout, change).await?;
    if primary_key(session, &bookkeeping).await?.is_none() {
        session.run(&tables.sql(BOOKKEEPING_KEY)).await?;
    }

    if layout.has_geometry && !has_spatial_index(session, tables, layout).await? {
        session
            .run(&format!("CREATE INDEX ON {table} USING gist ({geometry})"))
            .await?;
    }
    // With mixed dimensions, the column has no type modifier that could name the SRID.
    if shape.has_mixed_dimensions() && !session.has_row(CHECK, &[&table, &SRID_CHECK]).await? {
        session.lock(std::slice::from_ref(&table), change).await?;
        let check = format!("CHECK (st_srid({geometry}) = {})", shape.system.srid());
        session
            .run(&format!(
                "ALTER TABLE {table} ADD CONSTRAINT {SRID_CHECK} {check}"
            ))
            .await?;
    }

    session
        .run(&format!("ANALYZE {table}, {bookkeeping}"))
        .await
}
