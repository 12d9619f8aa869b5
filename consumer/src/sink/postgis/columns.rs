//! Attribute columns in PostgreSQL: one typed column for each property.
//!
//! Each column is added in a transaction of its own, before the batch that needs it. If the server
//! refuses, the property is only in the column `properties`.

use geoclaim_common::{Fault, telemetry};
use serde_json::{Map, Value};
use tokio_postgres::{Client, Error, GenericClient, error::SqlState};

use crate::{
    postgres::fault_of,
    sink::{
        Change, FeatureState,
        attributes::{
            AttributeColumn, AttributeColumns, AttributeType, ColumnChange, FeatureAttributes,
            attributes, quoted,
        },
        tables::LayerTables,
    },
};

/// Maximum number of attribute columns. A row must fit in a page of 8 kB, even if all columns have
/// a value.
const MAX_COLUMNS: usize = 250;

/// Advisory lock held while a column is added. Only one consumer changes the table at a time.
const LOCK: i64 = 0x0067_656f_636f_6c73;

/// Maximum number of attempts to add columns while other consumers change them.
const TURNS: usize = 5;

/// Number of rows that the migration reads at once.
const MIGRATED_ROWS: i64 = 500;

/// Condition for a listed column that no user has dropped or renamed.
const EXISTS: &str =
    "column_name IN (SELECT attname::text FROM pg_attribute WHERE attrelid = 'features'::regclass)";

/// Deletes the columns from the list that a user has dropped or renamed. Returns whether there were any.
async fn forget_dropped(client: &impl GenericClient, tables: &LayerTables) -> Result<bool, Error> {
    let dropped = format!("FROM geoclaim_columns WHERE NOT {EXISTS}");
    let dropped = tables.sql(&dropped);
    // A user who adds no columns need not have the privilege to delete.
    if client
        .query(&format!("SELECT {dropped}"), &[])
        .await?
        .is_empty()
    {
        return Ok(false);
    }
    client
        .execute(&format!("DELETE {dropped}"), &[])
        .await
        .map(|_| true)
}

/// Reads the columns.
pub(super) async fn load(
    client: &impl GenericClient,
    tables: &LayerTables,
) -> Result<AttributeColumns, Error> {
    // Includes the system columns.
    const NAMES: &str =
        "SELECT attname::text FROM pg_attribute WHERE attrelid = 'features'::regclass";
    let columns =
        format!("SELECT property, column_name, type FROM geoclaim_columns WHERE {EXISTS}");
    let (columns, names) = (tables.sql(&columns), tables.sql(NAMES));
    let (rows, names) =
        futures_util::try_join!(client.query(&*columns, &[]), client.query(&*names, &[]))?;
    let columns = rows.iter().map(|row| {
        let column = AttributeColumn {
            name: row.try_get(1)?,
            kind: AttributeType::of_name(row.try_get(2)?),
        };
        Ok((row.try_get(0)?, column))
    });
    let columns = columns.collect::<Result<_, Error>>()?;
    let names = names.iter().map(|row| row.try_get(0));
    let names = names.collect::<Result<Vec<String>, Error>>()?;
    Ok(AttributeColumns::new(columns, names))
}

/// Returns the columns after adding those that the properties of a batch need.
///
/// # Errors
/// Returns an error if the server cannot be reached. A refusal of the server is no error.
pub(super) async fn fit(
    client: &mut Client,
    tables: &LayerTables,
    before: &AttributeColumns,
    batch: &[Change],
) -> Result<AttributeColumns, Fault> {
    // Another consumer can have changed the columns meanwhile.
    let mut columns = load(client, tables)
        .await
        .map_err(fault_of)?
        .refusing_as(before);
    for change in batch {
        let attributes = attributes(change.state().and_then(FeatureState::properties));
        add_for(client, tables, &mut columns, &attributes).await?;
    }
    Ok(columns)
}

/// Returns whether one of these properties has no column, and the sink would try to add one.
pub(super) fn would_add(columns: &AttributeColumns, properties: Option<&str>) -> bool {
    columns.would_add(&attributes(properties), MAX_COLUMNS)
}

/// Returns whether the user may add columns.
pub(super) async fn may_add(
    client: &impl GenericClient,
    tables: &LayerTables,
) -> Result<bool, Error> {
    const OWNS: &str =
        "SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = 'features'::regclass";
    client.query_one(&*tables.sql(OWNS), &[]).await?.try_get(0)
}

async fn add_for(
    client: &mut Client,
    tables: &LayerTables,
    columns: &mut AttributeColumns,
    attributes: &FeatureAttributes<'_>,
) -> Result<(), Fault> {
    for _ in 0..TURNS {
        let mut is_current = true;
        for change in columns.changes(attributes, MAX_COLUMNS) {
            match apply(client, tables, &change).await {
                Ok(true) => columns.accept(change),
                Ok(false) => is_current = false,
                Err(error) if error.code() == Some(&SqlState::DUPLICATE_COLUMN) => {
                    is_current = false;
                }
                Err(error) if error.code().is_none() => return Err(fault_of(error)),
                Err(error) => {
                    // A long query on the table can also cause this error, by the lock timeout. The
                    // next run of the consumer tries again.
                    telemetry::column_refused(&change.property, &fault_of(error).one_line());
                    columns.refuse(change);
                }
            }
        }
        if is_current {
            return Ok(());
        }
        // Another consumer has changed the columns since they were read.
        *columns = load(client, tables)
            .await
            .map_err(fault_of)?
            .refusing_as(columns);
    }
    Ok(())
}

/// Adds or widens a column. Returns `false` if another consumer has changed the column since it was
/// read.
async fn apply(
    client: &mut Client,
    tables: &LayerTables,
    change: &ColumnChange,
) -> Result<bool, Error> {
    let AttributeColumn { name, kind } = &change.column;
    let quoted = quoted(name);
    let sql_type = type_of(*kind);
    let statement = match change.before {
        None => format!("ALTER TABLE features ADD COLUMN {quoted} {sql_type}"),
        Some(_) => {
            // Text is the value as written in the GeoJSON. The old column may have rounded a
            // number.
            let value = match kind {
                AttributeType::Text => format!(
                    "CASE WHEN {quoted} IS NOT NULL THEN coalesce(properties ->> {}, {quoted}::text) END",
                    literal(&change.property)
                ),
                _ => format!("{quoted}::{sql_type}"),
            };
            format!("ALTER TABLE features ALTER COLUMN {quoted} TYPE {sql_type} USING {value}")
        }
    };
    let transaction = client.transaction().await?;
    // Without a limit, all other users of the table would wait behind this change.
    transaction
        .batch_execute("SET LOCAL lock_timeout = '3s'")
        .await?;
    transaction
        .execute("SELECT pg_advisory_xact_lock($1)", &[&LOCK])
        .await?;
    forget_dropped(&transaction, tables).await?;
    let column = "SELECT type FROM geoclaim_columns WHERE property = $1";
    let column = transaction
        .query_opt(&*tables.sql(column), &[&change.property])
        .await?;
    let present = column.map(|row| row.try_get(0).map(AttributeType::of_name));
    if present.transpose()? != change.before {
        return Ok(false);
    }
    transaction.batch_execute(&tables.sql(&statement)).await?;
    transaction
        .execute(
            &*tables.sql(
                "INSERT INTO geoclaim_columns VALUES ($1, $2, $3)
             ON CONFLICT (property) DO UPDATE SET type = excluded.type",
            ),
            &[&change.property, name, &kind.name()],
        )
        .await?;
    transaction.commit().await.map(|()| true)
}

/// Returns the type of a column in PostgreSQL.
pub(super) fn type_of(kind: AttributeType) -> &'static str {
    match kind {
        AttributeType::Boolean => "boolean",
        AttributeType::Integer => "bigint",
        AttributeType::Real => "double precision",
        AttributeType::Text => "text",
    }
}

/// Returns the values of the columns as a JSON object by column name. Leaves out values that do not
/// fit their column.
pub(super) fn values(columns: &AttributeColumns, properties: Option<&str>) -> String {
    let attributes = attributes(properties);
    let mut values = Map::new();
    for (property, column) in columns.iter() {
        let attribute = attributes.get(property);
        if let Some(attribute) = attribute.filter(|attribute| attribute.fits(column.kind)) {
            // The text of a number is kept, so that no digit is lost.
            values.insert(
                column.name.clone(),
                Value::String(attribute.text.to_string()),
            );
        }
    }
    Value::Object(values).to_string()
}

/// Fills the columns for the features of a database that has none yet, or has lost some.
///
/// # Errors
/// Returns an error if the server cannot be reached.
pub(super) async fn migrate(client: &mut Client, tables: &LayerTables) -> Result<(), Fault> {
    const NEXT: &str =
        "SELECT fid, properties::text FROM features WHERE fid > $1 ORDER BY fid LIMIT $2";
    let mut columns = load(client, tables).await.map_err(fault_of)?;
    let has_lost = forget_dropped(client, tables).await.map_err(fault_of)?;
    if columns.iter().next().is_some() && !has_lost {
        return Ok(());
    }
    for is_filling in [false, true] {
        let mut last = i64::MIN;
        loop {
            let rows = client
                .query(&*tables.sql(NEXT), &[&last, &MIGRATED_ROWS])
                .await;
            let rows = rows.map_err(fault_of)?;
            let Some(row) = rows.last() else {
                break;
            };
            last = row.get(0);
            let rows = rows.iter().map(|row| (row.get(0), row.get(1)));
            let rows: Vec<(i64, Option<&str>)> = rows.collect();
            if is_filling {
                fill(client, tables, &columns, &rows)
                    .await
                    .map_err(fault_of)?;
                continue;
            }
            for (_, properties) in rows {
                add_for(client, tables, &mut columns, &attributes(properties)).await?;
            }
        }
    }
    Ok(())
}

async fn fill(
    client: &Client,
    tables: &LayerTables,
    columns: &AttributeColumns,
    rows: &[(i64, Option<&str>)],
) -> Result<(), Error> {
    let sets = columns.iter().map(|(_, column)| {
        let name = quoted(&column.name);
        format!("{name} = {}", expression(column))
    });
    let sets: Vec<String> = sets.collect();
    if sets.is_empty() {
        return Ok(());
    }
    // Skips rows that another consumer has changed since they were read.
    let update = format!(
        "UPDATE features SET {} FROM (SELECT fid AS number, members::jsonb AS members, read
           FROM unnest($1::bigint[], $2::text[], $3::text[]) AS given (fid, members, read)) AS given
         WHERE fid = given.number AND properties::text = given.read",
        sets.join(", ")
    );
    let numbers: Vec<i64> = rows.iter().map(|(fid, _)| *fid).collect();
    let members = rows
        .iter()
        .map(|(_, properties)| values(columns, *properties));
    let members: Vec<String> = members.collect();
    let read: Vec<Option<&str>> = rows.iter().map(|(_, properties)| *properties).collect();
    client
        .execute(&*tables.sql(&update), &[&numbers, &members, &read])
        .await
        .map(drop)
}

/// Returns the SQL expression for the value of a column, from the result of [`values`].
pub(super) fn expression(column: &AttributeColumn) -> String {
    let name = literal(&column.name);
    format!("(given.members ->> {name})::{}", type_of(column.kind))
}

/// Returns a text in single quotes, for SQL. [`LayerTables::sql`] does not change it.
pub(super) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
