//! Status of a copy in PostgreSQL, and the fence that it puts before writers with another token.
//!
//! Writers share an advisory lock, which a change of the status takes alone. A lock on the row would
//! not do: overlapping writers could starve that change, and two writers that doubt the copy would
//! deadlock.

use geoclaim_common::plumbing::TransactionClient;
use tokio_postgres::{Error, Row, Statement, Transaction, types::ToSql};

use super::pipeline::pipelined;
use crate::{
    feature_index::hash,
    sink::{CopyPhase, CopyStatus, binding::Binding, tables::LayerTables},
};

const STATUS: &str =
    "SELECT phase, token, beat, basis FROM {geoclaim_copies} WHERE consumer = $1 AND dataset = $2";

/// Key of the advisory lock, from that of [`lock_of`] and the table. `public.features` adds nothing, so that
/// its consumers also exclude those of version 0.1.3, whose key has no table.
const LOCK_KEY: &str =
    "$1::int8 # coalesce((SELECT oid::int8 FROM pg_class WHERE oid = to_regclass({features_name})
      AND concat(relnamespace::regnamespace, '.', relname) <> 'public.features'), 0)";

/// Prepared statements of the fence.
#[derive(Debug)]
pub(super) struct Fence {
    share: Statement,
    status: Statement,
}

impl Fence {
    pub(super) async fn prepare(
        transaction: &Transaction<'_>,
        tables: &LayerTables,
    ) -> Result<Self, Error> {
        let status = tables.sql(STATUS);
        let share = format!(
            "SELECT pg_advisory_xact_lock_shared({})",
            tables.sql(LOCK_KEY)
        );
        let share = transaction.prepare(&share);
        let status = transaction.prepare(&status);
        let (share, status) = pipelined!(share, status)?;
        Ok(Self { share, status })
    }

    /// Returns whether the sink may write. If so, the token stays until the transaction ends. Must
    /// be the first statement that takes a lock.
    pub(super) async fn pass(
        &self,
        transaction: &Transaction<'_>,
        consumer: &str,
        binding: Option<Binding>,
    ) -> Result<bool, Error> {
        // A sink that is bound to no dataset has no token, and is never fenced.
        let Some(Binding { dataset, token }) = binding else {
            return Ok(true);
        };

        let lock: [&(dyn ToSql + Sync); 1] = [&lock_of(consumer, dataset)];
        let key: [&(dyn ToSql + Sync); 2] = [&consumer, &dataset];
        // The second statement sees what was committed while the first one waited.
        let share = transaction.execute(&self.share, &lock);
        let read = transaction.query_opt(&self.status, &key);
        let (_, row) = pipelined!(share, read)?;
        let status = row.as_ref().map(status_of).transpose()?;
        Ok(status.is_some_and(|status| status.token == token))
    }
}

/// Waits for the writers of a copy, and lets no other pass until the transaction ends.
pub(super) async fn close(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    consumer: &str,
    dataset: i64,
) -> Result<(), Error> {
    let lock = format!("SELECT pg_advisory_xact_lock({})", tables.sql(LOCK_KEY));
    transaction
        .execute(&lock, &[&lock_of(consumer, dataset)])
        .await
        .map(drop)
}

/// Returns the part of [`LOCK_KEY`] that stands for the owner of a copy.
fn lock_of(consumer: &str, dataset: i64) -> i64 {
    hash(consumer).cast_signed() ^ dataset
}

fn status_of(row: &Row) -> Result<CopyStatus, Error> {
    Ok(CopyStatus::new(
        CopyPhase::of_name(row.try_get(0)?),
        row.try_get(1)?,
        row.try_get(2)?,
        row.try_get(3)?,
    ))
}

pub(super) async fn status(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    consumer: &str,
    dataset: i64,
) -> Result<Option<CopyStatus>, Error> {
    let row = transaction
        .query_opt(&*tables.sql(STATUS), &[&consumer, &dataset])
        .await?;
    row.as_ref().map(status_of).transpose()
}

/// Stores a status if the stored one equals `old`. With `forgets`, also deletes the notes, and the
/// bookmarks in that topic.
pub(super) async fn replace_status(
    client: &mut TransactionClient,
    tables: &LayerTables,
    consumer: &str,
    dataset: i64,
    old: Option<&CopyStatus>,
    new: &CopyStatus,
    forgets: Option<&str>,
) -> Result<bool, Error> {
    const STORE: &str = "INSERT INTO {geoclaim_copies} VALUES ($1, $2, $3, $4, $5, $6)
      ON CONFLICT (consumer, dataset) DO UPDATE SET phase = $3, token = $4, beat = $5, basis = $6";
    const NOTES: &str = "DELETE FROM {geoclaim_notes} WHERE consumer = $1";
    const BOOKMARKS: &str = "DELETE FROM {geoclaim_bookmarks} WHERE consumer = $1 AND topic = $2";

    let transaction = client.transaction().await?;
    close(&transaction, tables, consumer, dataset).await?;
    if status(&transaction, tables, consumer, dataset)
        .await?
        .as_ref()
        != old
    {
        return transaction.rollback().await.map(|()| false);
    }

    let phase = new.phase.name();
    let values: [&(dyn ToSql + Sync); 6] = [
        &consumer, &dataset, &phase, &new.token, &new.beat, &new.basis,
    ];
    transaction.execute(&*tables.sql(STORE), &values).await?;
    if let Some(topic) = forgets {
        transaction
            .execute(&*tables.sql(NOTES), &[&consumer])
            .await?;
        transaction
            .execute(&*tables.sql(BOOKMARKS), &[&consumer, &topic])
            .await?;
    }
    transaction.commit().await.map(|()| true)
}

/// Turns a current copy into a doubtful one. Must be the last statement before COMMIT, so that the
/// holder of the row waits for nobody.
pub(super) async fn doubt(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    consumer: &str,
    dataset: i64,
) -> Result<(), Error> {
    const DOUBT: &str = "UPDATE {geoclaim_copies} SET phase = $4 WHERE consumer = $1 AND dataset = $2 AND phase = $3";
    let [from, to] = [CopyPhase::Current, CopyPhase::Doubtful].map(CopyPhase::name);
    transaction
        .execute(&*tables.sql(DOUBT), &[&consumer, &dataset, &from, &to])
        .await
        .map(drop)
}
