//! Attribute columns in PostgreSQL: one typed column for each property.
//!
//! Each column is added in a transaction of its own, before the batch that needs it. If the server
//! refuses, the property is only in the column `properties`, until [`refill`](super::refill) succeeds.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, plumbing::TransactionClient, schema::ColumnType, telemetry};
use serde_json::{Map, Value};
use tokio_postgres::{Error, GenericClient, error::SqlState};

use super::{
    dependents::change_type,
    lost_columns::adopt,
    types::{cast, type_of},
};
use crate::{
    omissions::without_nul,
    postgres::fault_of,
    sink::{
        Change,
        attributes::{
            AttributeColumn, AttributeColumns, AttributeType, ColumnChange, FeatureAttributes,
            attributes, quoted,
        },
        listing::DeclaredTable,
        tables::LayerTables,
    },
};

/// Maximum number of attribute columns. A row must fit in a page of 8 kB, even if all columns have
/// a value.
pub(super) const MAX_COLUMNS: usize = 250;

/// Changes that the server has refused, by property.
pub(super) type RefusedChanges = BTreeMap<String, ColumnChange>;

/// Takes the advisory locks under which one consumer at a time changes the columns of a layer. The first key is
/// that of version 0.1.5, which holds it alone for any layer.
pub(super) const LOCK: &str = "SELECT pg_advisory_xact_lock_shared(key), pg_advisory_xact_lock(key # {features_name}::regclass::oid::int8)
  FROM int8(x'0067656f636f6c73') key";

/// Maximum number of attempts to add columns while other consumers change them.
const MAX_ATTEMPTS: usize = 5;

/// Columns that the sink has for other values than properties.
const FIXED_COLUMNS: [&str; 13] = [
    "fid",
    "consumer",
    "feature_id",
    "geom",
    "geom_z",
    "properties",
    "areas",
    "event_id",
    "version",
    "occurred_at",
    "body_sha256",
    "left_at",
    "clipped_to",
];

/// Deletes the columns from the list that a user has dropped or renamed. Returns the others.
pub(super) async fn forget_dropped(
    client: &impl GenericClient,
    tables: &LayerTables,
) -> Result<AttributeColumns, Error> {
    let (columns, dropped) = read_list(client, tables).await?;
    // A user who adds no columns need not have the privilege to delete.
    if !dropped.is_empty() {
        record_gaps(client, tables).await?;
        let forget = tables.sql("DELETE FROM {geoclaim_columns} WHERE property = ANY ($1)");
        client.execute(&*forget, &[&dropped]).await?;
    }
    Ok(columns)
}

/// Records that rows have properties which their columns lack.
pub(super) async fn record_gaps(
    client: &impl GenericClient,
    tables: &LayerTables,
) -> Result<(), Error> {
    let may_note = "SELECT FROM {geoclaim_schema} WHERE has_table_privilege(tableoid, 'UPDATE')";
    if client.query(&*tables.sql(may_note), &[]).await?.is_empty() {
        return Ok(());
    }
    let note = "UPDATE {geoclaim_schema} SET unfilled = unfilled + 1";
    client.batch_execute(&tables.sql(note)).await
}

/// Reads the columns.
pub(super) async fn load(
    client: &impl GenericClient,
    tables: &LayerTables,
) -> Result<AttributeColumns, Error> {
    Ok(read_list(client, tables).await?.0)
}

/// Reads the columns in a transaction of its own.
pub(super) async fn load_alone(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<AttributeColumns, Error> {
    let transaction = client.transaction().await?;
    let columns = load(&transaction, tables).await?;
    transaction.commit().await.map(|()| columns)
}

/// Returns the columns, and the properties whose entry in the list does not count.
async fn read_list(
    client: &impl GenericClient,
    tables: &LayerTables,
) -> Result<(AttributeColumns, Vec<String>), Error> {
    // One statement sees the list and the catalog at the same moment. It includes the system columns.
    const READ: &str = "SELECT property, column_name, type FROM {geoclaim_columns}
      UNION ALL SELECT NULL, attname::text, typname::text FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
      WHERE attrelid = {features_name}::regclass";

    let mut entries = Vec::new();
    let mut columns = Vec::new();
    for row in client.query(&*tables.sql(READ), &[]).await? {
        let name = row.try_get(1)?;
        let kind = row.try_get(2)?;
        match row.try_get(0)? {
            Some(property) => entries.push([property, name, kind]),
            None => columns.push((name, kind)),
        }
    }

    let table = DeclaredTable {
        columns,
        fixed: &FIXED_COLUMNS,
        type_of,
        ignores_case: false,
    };
    Ok(table.confirm(entries))
}

/// Returns the columns after adding those that the properties of a batch need, and the changes that
/// the batch has to do without.
///
/// # Errors
/// Returns an error if the server cannot be reached. A refusal of the server is no error.
pub(super) async fn fit(
    client: &mut TransactionClient,
    tables: &LayerTables,
    before: &AttributeColumns,
    batch: &[Change],
) -> Result<(AttributeColumns, RefusedChanges), Fault> {
    // Another consumer can have changed the columns meanwhile.
    let mut columns = load_alone(client, tables)
        .await
        .map_err(fault_of)?
        .refusing_as(before);

    let properties: Vec<_> = batch
        .iter()
        .filter_map(|change| change.state()?.properties())
        .map(without_nul)
        .collect();

    let mut attempt = ColumnAttempt::with_long_timeout();
    // Nulls come last: giving their column a type would rewrite the table.
    let mut nulls = FeatureAttributes::new();
    for text in &properties {
        let mut attributes = attributes(Some(text));
        nulls.extend(attributes.extract_if(.., |_, attribute| attribute.is_null()));
        attempt
            .fit(client, tables, &mut columns, &attributes)
            .await?;
    }
    attempt.fit(client, tables, &mut columns, &nulls).await?;

    // The server can have refused a change for an earlier batch.
    if let Some(columns) = columns.without_refusals() {
        for text in &properties {
            for change in columns.changes(&attributes(Some(text)), MAX_COLUMNS) {
                attempt.refuse(change);
            }
        }
    }
    Ok((columns, attempt.refused))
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
        "SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = {features_name}::regclass";
    client.query_one(&*tables.sql(OWNS), &[]).await?.try_get(0)
}

/// Result of one change of a column.
enum ColumnOutcome {
    Changed,
    /// Another consumer has changed the column since it was read.
    Outdated,
    /// The server refuses the change, for this reason.
    Refused(String),
}

/// One attempt to change some columns.
pub(super) struct ColumnAttempt {
    /// Maximum wait for a lock. Meanwhile, all other users of the table wait, too.
    lock_timeout: &'static str,
    pub(super) refused: RefusedChanges,
    /// Whether a change has not got its lock. No further change is tried then.
    pub(super) is_locked: bool,
}

impl ColumnAttempt {
    /// Returns an attempt that waits long enough for autovacuum to give way.
    pub(super) fn with_long_timeout() -> Self {
        Self::repeating(RefusedChanges::new(), true)
    }

    pub(super) fn repeating(refused: RefusedChanges, has_long_timeout: bool) -> Self {
        Self {
            lock_timeout: if has_long_timeout { "2s" } else { "200ms" },
            refused,
            is_locked: false,
        }
    }

    /// Adds and widens columns, so that they can hold the attributes.
    pub(super) async fn fit(
        &mut self,
        client: &mut TransactionClient,
        tables: &LayerTables,
        columns: &mut AttributeColumns,
        attributes: &FeatureAttributes<'_>,
    ) -> Result<(), Fault> {
        for _ in 0..MAX_ATTEMPTS {
            let mut is_current = true;
            for change in columns.changes(attributes, MAX_COLUMNS) {
                // A column that is missing from the list may already have the values.
                if adopt(client, tables, &columns.lost_columns(&change)).await? {
                    is_current = false;
                    continue;
                }
                match self.apply(client, tables, &change).await? {
                    ColumnOutcome::Changed => columns.accept_new(change),
                    ColumnOutcome::Outdated => is_current = false,
                    ColumnOutcome::Refused(reason) => {
                        telemetry::column_refused(&change.property, &reason);
                        columns.refuse(change.clone());
                        self.refuse(change);
                    }
                }
            }
            if is_current {
                return Ok(());
            }

            // Another consumer has changed the columns since they were read.
            *columns = load_alone(client, tables)
                .await
                .map_err(fault_of)?
                .refusing_as(columns);
        }
        Ok(())
    }

    /// Tries the refused changes again. Returns whether one of them is no longer refused.
    pub(super) async fn repeat(
        &mut self,
        client: &mut TransactionClient,
        tables: &LayerTables,
    ) -> Result<bool, Fault> {
        for change in self.refused.clone().values() {
            let outcome = self.apply(client, tables, change).await?;
            if !matches!(outcome, ColumnOutcome::Refused(_)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn refuse(&mut self, change: ColumnChange) {
        self.refused.insert(change.property.clone(), change);
    }

    /// Runs [`change_column`], and tells a refusal of the server from a lost connection.
    async fn apply(
        &mut self,
        client: &mut TransactionClient,
        tables: &LayerTables,
        change: &ColumnChange,
    ) -> Result<ColumnOutcome, Fault> {
        const LOCKED: &str = "another session uses the table; the column follows when that ends";
        if self.is_locked {
            return Ok(ColumnOutcome::Refused(LOCKED.to_owned()));
        }
        let error = match change_column(client, tables, change, self.lock_timeout).await {
            Ok(outcome) => return Ok(outcome),
            Err(error) => error,
        };

        let reason = match error.code() {
            // An error without an SQLSTATE is no refusal of the server.
            None => return Err(fault_of(error)),
            Some(&SqlState::DUPLICATE_COLUMN) => return Ok(ColumnOutcome::Outdated),
            Some(&SqlState::LOCK_NOT_AVAILABLE | &SqlState::T_R_DEADLOCK_DETECTED) => {
                self.is_locked = true;
                LOCKED.to_owned()
            }
            Some(code) if change.before.is_some() && *code != SqlState::INSUFFICIENT_PRIVILEGE => {
                let cause = fault_of(error).one_line();
                format!("{cause}; if a view or an index needs the old type, change it")
            }
            Some(_) => fault_of(error).one_line(),
        };
        Ok(ColumnOutcome::Refused(reason))
    }
}

/// Adds or widens a column in a transaction of its own. A refusal of the server is an error here.
async fn change_column(
    client: &mut TransactionClient,
    tables: &LayerTables,
    change: &ColumnChange,
    lock_timeout: &str,
) -> Result<ColumnOutcome, Error> {
    let AttributeColumn { name, kind } = &change.column;
    let transaction = client.transaction().await?;
    transaction
        .batch_execute(&format!("SET LOCAL lock_timeout = '{lock_timeout}'"))
        .await?;
    transaction.batch_execute(&tables.sql(LOCK)).await?;

    let columns = forget_dropped(&transaction, tables).await?;
    let present = columns
        .iter()
        .find(|(property, _)| *property == change.property);
    // Another consumer can have changed the column before this one got the lock.
    if present.map(|(_, column)| column.kind) != change.before {
        return Ok(ColumnOutcome::Outdated);
    }

    let quoted = quoted(name);
    let sql_type = type_of(*kind);
    if change.before.is_none() {
        let features = tables.table("features");
        let add = format!("ALTER TABLE {features} ADD COLUMN {quoted} {sql_type}");
        transaction.batch_execute(&add).await?;
    } else if change.before.map(type_of) != Some(sql_type) {
        // Text is the value as written in the GeoJSON. The old column may have rounded a number.
        let value = match kind {
            AttributeType::Text => format!(
                "coalesce(properties ->> {}, {quoted}::text)",
                literal(&change.property)
            ),
            // A direct cast would round a double to 15 digits.
            AttributeType::Source(ColumnType::Decimal) => format!("{quoted}::text::{sql_type}"),
            _ => format!("{quoted}::{sql_type}"),
        };
        let using = format!("{sql_type} USING {value}");
        change_type(&transaction, tables, name, &using)
            .await
            .map_err(|blocked| blocked.error)?;
    }

    let list = "INSERT INTO {geoclaim_columns} VALUES ($1, $2, $3)
             ON CONFLICT (property) DO UPDATE SET type = excluded.type";
    transaction
        .execute(&*tables.sql(list), &[&change.property, name, &kind.name()])
        .await?;
    transaction.commit().await?;
    Ok(ColumnOutcome::Changed)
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
                Value::String(attribute.text_for(column.kind).to_owned()),
            );
        }
    }
    Value::Object(values).to_string()
}

/// Returns the SQL expression for the value of a column, from the result of [`values`].
pub(super) fn expression(column: &AttributeColumn) -> String {
    let name = literal(&column.name);
    cast(&format!("given.members ->> {name}"), column.kind)
}

/// Returns a text in single quotes, for SQL.
pub(super) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
