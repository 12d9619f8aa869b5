//! Fills attribute columns afterwards, from the column `properties`.
//!
//! A batch does not wait for a column that the server refuses to change, for example during a long
//! query. It counts itself in `geoclaim_schema.unfilled` instead. A task repeats the change until it
//! succeeds, fills the gaps, and resets the count. After a kill, the next consumer does that.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use geoclaim_common::{Fault, FaultKind, clock::Stopwatch, plumbing::TransactionClient, telemetry};
use parking_lot::Mutex;
use tokio::{sync::mpsc, task::JoinHandle};
use tokio_postgres::Error;

use super::{
    columns::{self, ColumnAttempt, MAX_COLUMNS, RefusedChanges},
    pool::{PoolWork, PostgisPool},
};
use crate::{
    postgres::fault_of,
    sink::{
        ColumnFlaw,
        attributes::{AttributeColumn, AttributeColumns, AttributeType, attributes, quoted},
        tables::LayerTables,
    },
};

/// Number of rows that are read at once.
const PAGE_ROWS: i64 = 500;

/// Minimum pause between two attempts.
const PAUSE: Duration = Duration::from_secs(5);

/// Ratio of a pause to the attempt before it. An attempt can lock the table.
const PAUSE_RATIO: u32 = 20;

/// Maximum of the pause, which doubles while the server refuses a change for another reason than a lock.
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);

/// Maximum wait of a closing sink for the other users of the table.
const LAST_WAIT: Duration = Duration::from_secs(15);

/// Task that fills the gaps of a sink.
#[derive(Debug, Default)]
pub(super) struct RefillTask(
    Mutex<Option<(mpsc::UnboundedSender<RefusedChanges>, JoinHandle<()>)>>,
);

impl RefillTask {
    /// Fills the gaps that earlier runs have left, and starts the task.
    pub(super) async fn start(
        client: &mut TransactionClient,
        pool: &Arc<PostgisPool>,
        tables: &Arc<LayerTables>,
    ) -> Result<Self, Fault> {
        let transaction = client.transaction().await.map_err(fault_of)?;
        columns::forget_dropped(&transaction, tables)
            .await
            .map_err(fault_of)?;
        transaction.commit().await.map_err(fault_of)?;

        let mut attempt = ColumnAttempt::with_long_timeout();
        let is_due = match refill(client, tables, &mut attempt).await {
            Ok(()) => !attempt.refused.is_empty(),
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            Err(fault) => {
                // The failure belongs to no single property, and does not keep the sink from
                // opening.
                telemetry::column_refused("*", &fault.one_line());
                false
            }
        };

        let (sender, receiver) = mpsc::unbounded_channel();
        let handle = tokio::spawn(run(Arc::clone(pool), Arc::clone(tables), receiver));
        let task = Self(Mutex::new(Some((sender, handle))));
        if is_due {
            task.wake(attempt.refused);
        }
        Ok(task)
    }

    /// Makes the task look for gaps, and repeat these changes.
    pub(super) fn wake(&self, refused: RefusedChanges) {
        if let Some((sender, _)) = &*self.0.lock() {
            let _ = sender.send(refused);
        }
    }

    /// Waits for a last attempt, if one is due.
    pub(super) async fn finish(&self) {
        let task = self.0.lock().take().map(|(_, task)| task);
        if let Some(task) = task {
            let _ = task.await;
        }
    }
}

/// After each wake-up, repeats the refill until no change is refused, or until the sink closes.
async fn run(
    pool: Arc<PostgisPool>,
    tables: Arc<LayerTables>,
    mut wakes: mpsc::UnboundedReceiver<RefusedChanges>,
) {
    while let Some(mut refused) = wakes.recv().await {
        let mut pause = PAUSE;
        let mut closed = None;
        loop {
            // The pause ends early only if the sink has dropped the sender.
            let gather = async {
                while let Some(more) = wakes.recv().await {
                    let free_columns = MAX_COLUMNS.saturating_sub(refused.len());
                    refused.extend(more.into_iter().take(free_columns));
                }
            };
            if tokio::time::timeout(pause, gather).await.is_ok() {
                closed.get_or_insert_with(Stopwatch::start);
            }

            // A sink with a single connection keeps that for its batches.
            let pool = if pool.is_shared() {
                Arc::clone(&pool)
            } else {
                PostgisPool::single(pool.database.clone())
            };
            let _permit = pool.wait_for_permit(PoolWork::Long).await;

            let started = Stopwatch::start();
            let mut attempt = ColumnAttempt::repeating(refused, closed.is_some());
            let refilled = async {
                let (mut client, _) = pool.take(None, pool.connect()).await?;
                if !pool.is_shared() {
                    // A user's open transaction must not keep the sink from closing.
                    client.lock_limit = "SET LOCAL lock_timeout = '5s'";
                }
                refill(&mut client, &tables, &mut attempt).await
            };

            let mut min_pause = PAUSE;
            match refilled.await {
                Ok(()) if attempt.refused.is_empty() => break,
                // The pause doubles only for a refusal that is not caused by a lock.
                Ok(()) if attempt.is_locked => {}
                Ok(()) => min_pause = LONGEST_PAUSE.min(pause * 2),
                Err(fault) => telemetry::minor_failure("fill the attribute columns", &fault),
            }
            if closed.is_some_and(|closed| !attempt.is_locked || closed.elapsed() > LAST_WAIT) {
                return;
            }
            refused = attempt.refused;
            // An attempt can lock the table, so a slow one is followed by a long pause.
            pause = min_pause.max(started.elapsed() * PAUSE_RATIO);
        }
    }
}

/// Changes the columns that rows need, and fills their gaps. Reads no rows while the server refuses all
/// changes of the attempt again.
async fn refill(
    client: &mut TransactionClient,
    tables: &LayerTables,
    attempt: &mut ColumnAttempt,
) -> Result<(), Fault> {
    let unfilled = count_of_gaps(client, tables).await.map_err(fault_of)?;
    let is_due = unfilled != 0 && may_add(client, tables).await.map_err(fault_of)?;
    if !is_due {
        attempt.refused.clear();
        return Ok(());
    }
    if !attempt.refused.is_empty() && !attempt.repeat(client, tables).await? {
        return Ok(());
    }
    attempt.refused.clear();

    let mut columns = columns::load_alone(client, tables)
        .await
        .map_err(fault_of)?;
    let mut last_fid = i64::MIN;
    loop {
        let query = gaps_query(tables, &columns);
        let page = client
            .query(&query, &[&last_fid, &PAGE_ROWS])
            .await
            .map_err(fault_of)?;
        if page.is_empty() {
            break;
        }
        let rows: Vec<_> = page
            .iter()
            .map(|row| RowWithGaps {
                fid: row.get(0),
                missing: row.get(1),
                properties: row.get(2),
            })
            .collect();
        for row in &rows {
            let missing = attributes(Some(row.missing));
            attempt.fit(client, tables, &mut columns, &missing).await?;
            last_fid = row.fid;
        }
        fill(client, tables, &columns, &rows)
            .await
            .map_err(fault_of)?;
    }

    // The count stays if another batch has left new gaps since it was read.
    if attempt.refused.is_empty() {
        let reset = tables.sql("UPDATE {geoclaim_schema} SET unfilled = 0 WHERE unfilled = $1");
        client
            .execute(&reset, &[&unfilled])
            .await
            .map_err(fault_of)?;
    }
    Ok(())
}

/// Returns the number of transactions that have left gaps since the last complete refill.
pub(super) async fn count_of_gaps(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<i64, Error> {
    let sql = tables.sql("SELECT unfilled FROM {geoclaim_schema}");
    client.query_one(&sql, &[]).await?.try_get(0)
}

pub(super) async fn may_add(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<bool, Error> {
    let transaction = client.transaction().await?;
    let may_add = columns::may_add(&transaction, tables).await?;
    transaction.commit().await.map(|()| may_add)
}

/// Returns the columns that cannot hold some values of their property. A missing column counts only for a role
/// that may add it; for another, the property is meant to be only in `properties`.
pub(super) async fn unfilled_columns(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<Vec<ColumnFlaw>, Error> {
    let may_add = may_add(client, tables).await?;
    let mut columns = columns::load_alone(client, tables).await?;
    let query = gaps_query(tables, &columns);

    let mut flaws = BTreeMap::new();
    let mut last_fid = i64::MIN;
    loop {
        let page = client.query(&query, &[&last_fid, &PAGE_ROWS]).await?;
        if page.is_empty() {
            return Ok(flaws.into_values().collect());
        }
        for row in page {
            last_fid = row.try_get(0)?;
            for change in columns.changes(&attributes(row.try_get(1)?), MAX_COLUMNS) {
                let AttributeColumn { name, kind } = &change.column;
                if *kind != AttributeType::Null && (may_add || change.before.is_some()) {
                    let [has, needs] = [change.before, Some(*kind)].map(|kind| Some(kind?.name()));
                    flaws.entry(name.clone()).or_insert_with(|| ColumnFlaw {
                        lacks_values: true,
                        ..ColumnFlaw::of_table(name.clone(), has, needs)
                    });
                }
                columns.refuse(change);
            }
        }
    }
}

/// Row of a feature with properties that no column has.
struct RowWithGaps<'a> {
    fid: i64,
    /// These properties, as JSON.
    missing: &'a str,
    /// All properties, as JSON.
    properties: &'a str,
}

/// Returns the query for the next page of [`RowWithGaps`].
fn gaps_query(tables: &LayerTables, columns: &AttributeColumns) -> String {
    let features = tables.table("features");
    let filled: Vec<_> = columns
        .iter()
        .map(|(property, column)| {
            let name = quoted(&column.name);
            let property = columns::literal(property);
            format!("CASE WHEN {name} IS NOT NULL THEN {property} END")
        })
        .collect();
    format!(
        "SELECT fid, missing::text, properties::text FROM (SELECT fid, properties,
           CASE jsonb_typeof(properties) WHEN 'object' THEN properties - ARRAY[{}]::text[] END AS missing FROM {features}) AS stored
         WHERE fid > $1 AND jsonb_strip_nulls(missing) <> '{{}}' ORDER BY fid LIMIT $2",
        filled.join(", ")
    )
}

/// Writes the missing values of the rows of [`gaps_query`].
async fn fill(
    client: &mut TransactionClient,
    tables: &LayerTables,
    columns: &AttributeColumns,
    rows: &[RowWithGaps<'_>],
) -> Result<(), Error> {
    let mut fids = Vec::new();
    let mut members = Vec::new();
    let mut read_properties = Vec::new();
    for row in rows {
        let values = columns::values(columns, Some(row.missing));
        if values != "{}" {
            fids.push(row.fid);
            members.push(values);
            read_properties.push(row.properties);
        }
    }
    if fids.is_empty() {
        return Ok(());
    }

    let assignments: Vec<_> = columns
        .iter()
        .map(|(_, column)| {
            let name = quoted(&column.name);
            format!(
                "{name} = coalesce(stored.{name}, {})",
                columns::expression(column)
            )
        })
        .collect();
    // Skips rows that another consumer has changed since they were read.
    let features = tables.table("features");
    let update = format!(
        "UPDATE {features} AS stored SET {} FROM (SELECT fid AS number, members::jsonb AS members, read
           FROM unnest($1::bigint[], $2::text[], $3::text[]) AS given (fid, members, read)) AS given
         WHERE fid = given.number AND properties::text = given.read",
        assignments.join(", ")
    );
    client
        .execute(&update, &[&fids, &members, &read_properties])
        .await
        .map(drop)
}
