//! Checks and repairs the spatial index and the attribute columns in PostgreSQL.

use std::collections::BTreeSet;

use async_trait::async_trait;
use geoclaim_common::{
    Fault,
    plumbing::TransactionClient,
    schema::{ColumnType, DatabaseColumn},
    telemetry,
};
use tokio_postgres::{Error, Transaction};

use super::{
    PostgisSink,
    columns::{self, ColumnAttempt, literal},
    dependents::{BlockedChange, change_type, is_used, refreshed_view},
    index,
    pool::PoolWork,
    refill::{count_of_gaps, may_add, unfilled_columns},
    rows::storable_properties,
    types::{cast, type_of},
};
use crate::{
    postgres::{WHOLE_TABLE, cannot, fault_of},
    sink::{
        Change, ColumnFlaw, LayerCheck,
        attributes::{AttributeColumns, AttributeType, ColumnGoal, attributes, quoted},
        survey::{ColumnRepair, ValueSurvey},
        tables::LayerTables,
    },
};

/// Number of rows that are read at once.
const PAGE_ROWS: i32 = 500;

/// Limits the wait of a repair for other users of the table. Meanwhile, new ones wait, too.
const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '10s'";

/// The same for a running job, which tries again later.
const SHORT_LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '2s'";

#[async_trait]
impl LayerCheck for PostgisSink {
    async fn index_flaw(&self) -> Result<Option<String>, Fault> {
        const IS_VALID: &str = "SELECT bool_or(indisvalid) FROM pg_index
          JOIN pg_class ON pg_class.oid = indexrelid JOIN pg_am ON pg_am.oid = relam
          JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
          WHERE indrelid = {features_name}::regclass AND amname = 'gist' AND attname = 'geom' AND indpred IS NULL";
        let sql = self.tables.sql(IS_VALID);
        let is_valid = self
            .access
            .run(async |mut client| client.query_one(&sql, &[]).await?.try_get(0))
            .await?;
        Ok(match is_valid {
            Some(true) => None,
            Some(false) => Some("it is marked as invalid".to_owned()),
            None => Some("it is missing".to_owned()),
        })
    }

    async fn rebuild_index(&self) -> Result<(), Fault> {
        self.repair_table("build the spatial index", &index::rebuilding(&self.tables))
            .await
    }

    async fn restore_system(&self) -> Result<(), Fault> {
        const RESTORE: &str = "SELECT UpdateGeometrySRID(nspname::varchar, relname::varchar, 'geom', 4326)
          FROM pg_attribute JOIN pg_class ON pg_class.oid = attrelid JOIN pg_namespace ON pg_namespace.oid = relnamespace
          WHERE attrelid = {features_name}::regclass AND attname = 'geom' AND postgis_typmod_srid(atttypmod) NOT IN (0, 4326)";
        self.repair_table("restore the SRID of the layer", &self.tables.sql(RESTORE))
            .await
    }

    async fn has_unfilled_column(&self) -> Result<bool, Fault> {
        let tables = &self.tables;
        let counting = self
            .access
            .run(async |mut client| count_of_gaps(&mut client, tables).await);
        if counting.await? == 0 {
            return Ok(false);
        }
        let reading = self.access.with_client(PoolWork::Long, async |mut client| {
            unfilled_columns(&mut client, tables)
                .await
                .map_err(fault_of)
        });
        Ok(!reading.await?.is_empty())
    }

    async fn follow_types(&self, types: &[DatabaseColumn]) -> Result<bool, Fault> {
        let goal = &ColumnGoal::new(types, AttributeType::of_column);
        let tables = &self.tables;
        if !self
            .access
            .run(async |mut client| may_add(&mut client, tables).await)
            .await?
        {
            return Ok(true);
        }

        let adding = self.access.with_client(PoolWork::Long, async |mut client| {
            let mut present = columns::load_alone(&mut client, tables)
                .await
                .map_err(fault_of)?;
            let mut attempt = ColumnAttempt::with_long_timeout();
            for placeholder in goal.placeholders() {
                attempt
                    .fit(&mut client, tables, &mut present, &placeholder)
                    .await?;
            }
            Ok((present, attempt))
        });
        let (present, attempt) = adding.await?;
        if attempt.is_locked || goal.differences(&present).is_empty() {
            return Ok(attempt.refused.is_empty());
        }

        let changing = self.access.with_client(PoolWork::Long, async |mut client| {
            self.wrong_columns(&mut client, goal, true).await
        });
        for flaw in changing.await? {
            telemetry::column_refused(&flaw.column, &flaw.obstacle.unwrap_or_default());
        }
        Ok(false)
    }

    async fn column_flaws(
        &self,
        types: &[DatabaseColumn],
        repairs: bool,
    ) -> Result<Vec<ColumnFlaw>, Fault> {
        let goal = &ColumnGoal::new(types, AttributeType::of_column).for_verification();
        self.access
            .with_client(PoolWork::Long, async |mut client| {
                let mut flaws = self.wrong_columns(&mut client, goal, repairs).await?;
                flaws.extend(
                    unfilled_columns(&mut client, &self.tables)
                        .await
                        .map_err(fault_of)?,
                );
                Ok(flaws)
            })
            .await
    }
}

impl PostgisSink {
    /// Runs statements on the whole table. `action` names them in an error.
    async fn repair_table(&self, action: &str, statements: &str) -> Result<(), Fault> {
        let sql = format!("{WHOLE_TABLE}; {LOCK_TIMEOUT}; {statements}");
        self.access
            .with_client(PoolWork::Long, async |mut client| {
                let repaired = client.batch_execute(&sql).await;
                repaired.map_err(|error| cannot(action, &error))
            })
            .await
    }

    /// Returns the columns that differ from the source, or have their type or their name from rows that are gone.
    /// With `repairs`, changes them, and returns only those that the server refuses.
    async fn wrong_columns(
        &self,
        client: &mut TransactionClient,
        goal: &ColumnGoal,
        repairs: bool,
    ) -> Result<Vec<ColumnFlaw>, Fault> {
        let find = async {
            let transaction = client.transaction().await?;
            self.due_repairs(&transaction, goal, repairs).await
        };
        let (due, skipped) = find.await.map_err(fault_of)?;

        let flaws = |refusal: Option<String>| {
            due.iter()
                .map(|repair| repair.flaw(refusal.clone()))
                .chain(skipped)
                .collect()
        };
        if !repairs || due.is_empty() {
            return Ok(flaws(None));
        }
        match self.repair_columns(client, goal).await {
            // An error with an SQLSTATE is a refusal of the server, which each flaw reports.
            Err(error) if error.code().is_some() => Ok(flaws(Some(fault_of(error).one_line()))),
            repaired => repaired.map_err(fault_of),
        }
    }

    /// Reads the properties of all rows, and returns the repairs that would lose no value. Also returns the flaws
    /// that are left to `verify --repair`, because a materialized view can have rows that nothing else has.
    async fn due_repairs(
        &self,
        transaction: &Transaction<'_>,
        goal: &ColumnGoal,
        repairs: bool,
    ) -> Result<(Vec<ColumnRepair>, Vec<ColumnFlaw>), Error> {
        let tables = &self.tables;
        // The lock of the query keeps the columns as they are.
        let sql = tables.sql("SELECT properties::text FROM {features}");
        let portal = transaction.bind(&*sql, &[]).await?;
        let columns = columns::load(transaction, tables).await?;

        let mut survey = ValueSurvey::of(&columns, goal);
        // jsonb prints a decimal such as 1e3 as a whole number. A sample keeps its column from
        // being narrowed to an integer.
        for property in &*self.decimals.lock() {
            survey.guess_from(attributes(Some(
                &serde_json::json!({ property: 0.5 }).to_string(),
            )));
        }
        while !survey.is_settled() {
            let page = transaction.query_portal(&portal, PAGE_ROWS).await?;
            if page.is_empty() {
                break;
            }
            for row in page {
                survey.add(row.try_get(0)?);
            }
        }

        let features = tables.table("features");
        let mut due = Vec::new();
        let mut skipped = Vec::new();
        for repair in survey.repairs() {
            // A row that a user has added has values without properties, which must stay. In a row of
            // another consumer, a whole number can have been published as a decimal one.
            let has_value: Vec<_> = repair
                .columns()
                .map(|name| quoted(name) + " IS NOT NULL")
                .collect();
            let sql = format!(
                "SELECT FROM {features} WHERE (properties IS NULL OR $2 AND consumer <> $1) AND ({}) LIMIT 1",
                has_value.join(" OR ")
            );
            let narrows_real = repair.before.kind == AttributeType::Real
                && repair.after.kind == AttributeType::Integer;
            let blocking_row = transaction
                .query_opt(&sql, &[&self.consumer, &narrows_real])
                .await?;
            let name = &repair.before.name;
            // A view, an index, a constraint or a trigger of the user keeps an empty column.
            if blocking_row.is_some()
                || (repair.is_dropped && is_used(transaction, tables, name).await?)
            {
                continue;
            }

            if !(repairs && goal.is_verification)
                && type_of(repair.before.kind) != type_of(repair.after.kind)
                && let Some(view) = refreshed_view(transaction, tables, name).await?
            {
                skipped.push(repair.flaw(Some(format!(
                    "MATERIALIZED VIEW {view} is in the way: only verify --repair refreshes it"
                ))));
            } else {
                due.push(repair);
            }
        }
        Ok((due, skipped))
    }

    /// Makes the repairs that are due while no other session can write. Returns the refused ones.
    async fn repair_columns(
        &self,
        client: &mut TransactionClient,
        goal: &ColumnGoal,
    ) -> Result<Vec<ColumnFlaw>, Error> {
        let mut transaction = client.transaction().await?;
        let lock = self.tables.sql(columns::LOCK);
        let features = self.tables.table("features");
        let timeout = if goal.is_verification {
            LOCK_TIMEOUT
        } else {
            SHORT_LOCK_TIMEOUT
        };
        let begin = format!("{WHOLE_TABLE}; {timeout}; {lock}; LOCK {features}");
        transaction.batch_execute(&begin).await?;

        // A table cannot be changed while a query on it is open, and this ends the query.
        let reading = transaction.transaction().await?;
        let (repairs, mut flaws) = self.due_repairs(&reading, goal, true).await?;
        reading.rollback().await?;

        for due in repairs {
            let attempt = transaction.transaction().await?;
            match repair(&attempt, &self.tables, &due).await {
                Ok(()) => attempt.commit().await?,
                // An error without an SQLSTATE is no refusal of the server, and ends all repairs.
                Err(blocked) if blocked.error.code().is_none() => return Err(blocked.error),
                Err(blocked) => {
                    attempt.rollback().await?;
                    flaws.push(due.flaw(Some(blocked.cause())));
                }
            }
        }
        transaction.commit().await.map(|()| flaws)
    }
}

/// Gives a column the name and the type of a repair, and updates the list of columns.
async fn repair(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    due: &ColumnRepair,
) -> Result<(), BlockedChange> {
    let name = &due.after.name;
    let kind = due.after.kind;
    let property = literal(&due.property);

    if due.is_dropped {
        return Ok(drop_column(transaction, tables, name).await?);
    }
    if let Some(replaced) = &due.replaces {
        drop_column(transaction, tables, replaced).await?;
        let [old, new] = [&due.before.name, name].map(|column| quoted(column));
        let features = tables.table("features");
        let rename = format!("ALTER TABLE {features} RENAME COLUMN {old} TO {new}");
        transaction.batch_execute(&rename).await?;
    }
    if type_of(due.before.kind) != type_of(kind) {
        let text = match kind {
            AttributeType::Source(ColumnType::Json) => {
                format!("nullif(properties -> {property}, 'null')")
            }
            _ => format!("properties ->> {property}"),
        };
        let using = format!("{} USING {}", type_of(kind), cast(&text, kind));
        change_type(transaction, tables, name, &using).await?;
    }

    let list = "UPDATE {geoclaim_columns} SET column_name = $2, type = $3 WHERE property = $1";
    transaction
        .execute(&*tables.sql(list), &[&due.property, name, &kind.name()])
        .await?;
    Ok(())
}

async fn drop_column(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    name: &str,
) -> Result<(), Error> {
    let features = tables.table("features");
    let columns = tables.table("geoclaim_columns");
    let statements = format!(
        "ALTER TABLE {features} DROP COLUMN {}; DELETE FROM {columns} WHERE column_name = {}",
        quoted(name),
        literal(name)
    );
    transaction.batch_execute(&statements).await
}

/// Adds the properties that have a column, and a decimal number in a batch, to `decimals`.
pub(super) fn note_decimals(
    decimals: &mut BTreeSet<String>,
    columns: &AttributeColumns,
    batch: &[Change],
) {
    for state in batch.iter().filter_map(Change::state) {
        let properties = storable_properties(state);
        // Only a number with an exponent looks whole in the stored properties.
        let attributes = attributes(properties.as_deref().filter(|text| has_exponent(text)));
        for (property, _) in columns.iter() {
            if let Some(value) = attributes.get(property)
                && value.fits(AttributeType::Real)
                && !value.fits(AttributeType::Integer)
            {
                decimals.insert(property.to_owned());
            }
        }
    }
}

/// Returns whether a digit is followed by an `e` somewhere in a text.
fn has_exponent(text: &str) -> bool {
    text.as_bytes()
        .windows(2)
        .any(|pair| pair[0].is_ascii_digit() && matches!(pair[1], b'e' | b'E'))
}
