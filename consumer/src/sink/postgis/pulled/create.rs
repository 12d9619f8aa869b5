//! Creates the table of a shape, or gives an existing one another shape.

use geoclaim_common::{Fault, postgres::FIND_POSTGIS, schema::ColumnType};
use tokio_postgres::Transaction;

use super::rows::failed;
use crate::sink::{
    attributes::quoted,
    table::{Dialect, RowScope, TableChange, TableHeights, TableLayout, TableShape},
    tables::LayerTables,
};

const COLUMNS: &str = "SELECT attname::text, format_type(atttypid, atttypmod) FROM pg_attribute
  WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

const BOOKKEEPING: &str = r#"CREATE TABLE IF NOT EXISTS {geoclaim_pull} (status text NOT NULL);
  CREATE TABLE IF NOT EXISTS {geoclaim_rows} (id text COLLATE "C" NOT NULL, digest bigint NOT NULL)"#;

/// A new table gets this after its rows, which is faster.
const KEY_OF_NOTES: &str = "ALTER TABLE {geoclaim_rows} ADD PRIMARY KEY (id)";

/// Constraint that names the reference system of a column whose type cannot.
const SYSTEM_CHECK: &str = "enforce_srid_geom";

pub(super) async fn has_table(transaction: &Transaction<'_>, table: &str) -> Result<bool, Fault> {
    let row = transaction
        .query_one("SELECT to_regclass($1) IS NOT NULL", &[&table])
        .await;
    row.map(|row| row.get(0)).map_err(failed)
}

pub(super) async fn has_spatial_index(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    layout: &TableLayout,
) -> Result<bool, Fault> {
    const INDEX: &str =
        "SELECT FROM pg_index JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
      WHERE indrelid = to_regclass($1) AND attname = $2::text AND indisvalid AND indpred IS NULL";
    let found = transaction
        .query(INDEX, &[&tables.table("features"), &layout.geometry])
        .await;
    found.map(|rows| !rows.is_empty()).map_err(failed)
}

/// Returns the names and types that a table needs, in their order.
fn wanted_columns(layout: &TableLayout, shape: &TableShape) -> Vec<(String, String)> {
    let geometry = match shape.heights {
        TableHeights::None => format!("geometry({},{})", shape.type_name(), shape.epsg),
        TableHeights::All => format!("geometry({}Z,{})", shape.type_name(), shape.epsg),
        TableHeights::Some => "geometry".to_owned(),
    };
    let columns = layout
        .columns
        .iter()
        .map(|it| (it.name.clone(), it.declared.to_owned()));
    columns
        .chain([(layout.geometry.clone(), geometry)])
        .collect()
}

/// Returns the columns that are missing, have another type, or were added by hand.
pub(super) async fn column_flaws(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    layout: &TableLayout,
    shape: &TableShape,
) -> Result<Vec<(String, Option<String>, Option<String>)>, Fault> {
    Ok(crate::sink::table::column_flaws(
        &present_columns(transaction, tables).await?,
        &wanted_columns(layout, shape),
    ))
}

async fn present_columns(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
) -> Result<Vec<(String, String)>, Fault> {
    let present = transaction
        .query(COLUMNS, &[&tables.table("features")])
        .await
        .map_err(failed)?;
    Ok(present.iter().map(|row| (row.get(0), row.get(1))).collect())
}

/// Returns the old and the new name of the geometry and of the ids, where they differ. These columns
/// give way to one of the source with their name, and return when it goes.
fn renamings<'a>(
    old: &'a TableLayout,
    new: &'a TableLayout,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let geometry = (new.geometry != old.key.0).then_some((&*old.geometry, &*new.geometry));
    let both = geometry
        .into_iter()
        .chain(old.added_id().zip(new.added_id()));
    both.filter(|(from, to)| from != to)
}

/// Gives the layer its table and its bookkeeping. `before` is the shape of an existing table. A column
/// with a new type is empty afterwards.
pub(super) async fn fit(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
    before: Option<&TableShape>,
) -> Result<(), Fault> {
    let run = async |sql: String| transaction.batch_execute(&sql).await.map_err(failed);
    let table = tables.table("features");
    let Some(before) = before else {
        run(format!(
            "CREATE EXTENSION IF NOT EXISTS postgis; {FIND_POSTGIS}"
        ))
        .await?;
        if let Some(schema) = tables.schema().map(quoted) {
            let found = transaction
                .query_one("SELECT to_regnamespace($1) IS NULL", &[&schema])
                .await;
            if found.map_err(failed)?.get(0) {
                run(format!("CREATE SCHEMA {schema}")).await?;
            }
        }
        let columns = wanted_columns(layout, change.shape).into_iter();
        let columns =
            Vec::from_iter(columns.map(|(name, kind)| format!("{} {kind}", quoted(&name))))
                .join(", ");
        return run(format!(
            "{} CREATE TABLE {table} ({columns}); {}",
            tables.dropping_bookkeeping(),
            tables.sql(BOOKKEEPING)
        ))
        .await;
    };
    if !has_table(transaction, &tables.table("geoclaim_rows")).await? {
        run(tables.sql(BOOKKEEPING).to_string()).await?;
        run(tables.sql(KEY_OF_NOTES).to_string()).await?;
    }
    let old = TableLayout::of(before, Dialect::Postgres);
    let (present, earlier, wanted) = (
        present_columns(transaction, tables).await?,
        wanted_columns(&old, before),
        wanted_columns(layout, change.shape),
    );
    change.spare_own_columns(
        tables.name(),
        Dialect::Postgres,
        [&present, &earlier, &wanted],
    )?;
    let mut old_key = &*old.key.0;
    for (from, to) in renamings(&old, layout).filter(|it| Dialect::Postgres.has(&present, it.0)) {
        if from == old.key.0 {
            old_key = to;
        }
        let (from, to) = (quoted(from), quoted(to));
        run(format!(
            "ALTER TABLE {table} DROP IF EXISTS {to}; ALTER TABLE {table} RENAME {from} TO {to}"
        ))
        .await?;
    }
    let flaws = column_flaws(transaction, tables, layout, change.shape).await?;
    let key_kind = |layout: &TableLayout| layout.columns[layout.key.1.unwrap_or(0)].kind;
    let is_whole = |kind| {
        matches!(
            kind,
            ColumnType::Int16 | ColumnType::Int32 | ColumnType::Int64
        )
    };
    let key_flaw = flaws.iter().find(|it| it.0 == layout.key.0);
    let is_wider = key_flaw.is_some_and(|it| it.1.is_some())
        && (key_kind(layout) == ColumnType::Text
            || (is_whole(key_kind(&old)) && is_whole(key_kind(layout))));
    if old_key != layout.key.0 || (key_flaw.is_some() && !is_wider) {
        run(format!("DELETE FROM {table}")).await?;
        if let Some(constraint) = primary_key(transaction, &table).await? {
            run(format!(
                "ALTER TABLE {table} DROP CONSTRAINT {}",
                quoted(&constraint)
            ))
            .await?;
        }
    }
    let mut steps = Vec::new();
    if before.heights == TableHeights::Some && before != change.shape {
        steps.push(format!("DROP CONSTRAINT IF EXISTS {SYSTEM_CHECK}"));
    }
    if old_key != layout.key.0 && layout.columns.iter().any(|it| it.name == old_key) {
        steps.push(format!("ALTER {} DROP NOT NULL", quoted(old_key)));
    }
    for (name, has, needs) in flaws {
        let (column, is_ours) = (quoted(&name), earlier.iter().any(|it| it.0 == name));
        steps.extend(match (has, needs) {
            (None, Some(kind)) => Some(format!("ADD {column} {kind}")),
            (_, Some(kind)) if name == layout.key.0 && is_wider => {
                Some(format!("ALTER {column} TYPE {kind} USING {column}::{kind}"))
            }
            (_, Some(kind)) => Some(format!("ALTER {column} TYPE {kind} USING NULL")),
            (_, None) => {
                (is_ours || change.scope == RowScope::Repair).then(|| format!("DROP {column}"))
            }
        });
    }
    match steps.is_empty() {
        true => Ok(()),
        false => run(format!("ALTER TABLE {table} {}", steps.join(", "))).await,
    }
}

async fn primary_key(transaction: &Transaction<'_>, table: &str) -> Result<Option<String>, Fault> {
    let find = "SELECT conname::text FROM pg_constraint WHERE conrelid = to_regclass($1) AND contype = 'p'";
    let found = transaction.query_opt(find, &[&table]).await;
    found.map(|row| row.map(|row| row.get(0))).map_err(failed)
}

/// Adds the key, the indexes and the statistics that a filled table lacks.
pub(super) async fn complete(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    layout: &TableLayout,
    shape: &TableShape,
) -> Result<(), Fault> {
    let (table, geometry, mut steps) = (tables.table("features"), &layout.geometry, Vec::new());
    if primary_key(transaction, &table).await?.is_none() {
        steps.push(format!(
            "ALTER TABLE {table} ADD PRIMARY KEY ({})",
            quoted(&layout.key.0)
        ));
    }
    if primary_key(transaction, &tables.table("geoclaim_rows"))
        .await?
        .is_none()
    {
        steps.push(tables.sql(KEY_OF_NOTES).to_string());
    }
    if !has_spatial_index(transaction, tables, layout).await? {
        steps.push(format!("CREATE INDEX ON {table} USING gist ({geometry})"));
    }
    let check = "SELECT FROM pg_constraint WHERE conrelid = to_regclass($1) AND conname = $2::text";
    if shape.heights == TableHeights::Some
        && transaction
            .query(check, &[&table, &SYSTEM_CHECK])
            .await
            .map_err(failed)?
            .is_empty()
    {
        steps.push(format!(
            "ALTER TABLE {table} ADD CONSTRAINT {SYSTEM_CHECK} CHECK (st_srid({geometry}) = {})",
            shape.epsg
        ));
    }
    steps.push(format!(
        "ANALYZE {table}, {}",
        tables.table("geoclaim_rows")
    ));
    transaction
        .batch_execute(&steps.join("; "))
        .await
        .map_err(failed)
}
