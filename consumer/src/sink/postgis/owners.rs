//! Owners of a table in PostGIS: which rows each has, and how it is retired or removed.
//!
//! Each consumer name has its own rows, so only the datasets of one name can meet in a row.

use std::collections::HashMap;

use geoclaim_common::plumbing::TransactionClient;
use tokio_postgres::{Error, GenericClient, Row, types::ToSql};

use super::{fence, statements::PreparedStatements};
use crate::sink::{
    OwnerKey, StoredOwner,
    binding::Binding,
    foreign::{ForeignEntry, OtherOwners},
    tables::LayerTables,
};

/// Last changes of other owners, by feature.
pub(super) type ForeignEntries = HashMap<String, ForeignEntry>;

/// Condition for the rows of the owner `$1`, `$2`. The last owner of a name has all of them.
const OWNED: &str = "consumer = $1::text AND (
  NOT EXISTS (SELECT FROM {geoclaim_copies} WHERE consumer = $1 AND dataset IS DISTINCT FROM $2::bigint)
  OR (SELECT last.dataset FROM {geoclaim_features} AS last WHERE last.consumer = $1 AND last.feature_id = own.feature_id) = $2)";

const DOUBT: &str =
    "UPDATE {geoclaim_copies} SET phase = 'doubtful' WHERE phase = 'current' AND consumer = $1";

/// Returns the owners of the same name beside the bound one.
pub(super) async fn others(
    client: &impl GenericClient,
    prepared: &PreparedStatements,
    consumer: &str,
    binding: Option<Binding>,
) -> Result<OtherOwners, Error> {
    let Some(binding) = binding else {
        return Ok(OtherOwners::default());
    };
    let rows = client.query(&prepared.datasets, &[&consumer]).await?;
    let copies = rows
        .iter()
        .map(|row| Ok((consumer.to_owned(), row.try_get(0)?)))
        .collect::<Result<_, Error>>()?;
    Ok(OtherOwners::of(consumer, binding, copies))
}

/// Returns the last changes of these features that other owners have made. A writer must have locked
/// them before. Needs a second round trip only if there are other owners.
pub(super) async fn foreign_entries(
    client: &impl GenericClient,
    prepared: &PreparedStatements,
    consumer: &str,
    binding: Option<Binding>,
    ids: &[&str],
) -> Result<ForeignEntries, Error> {
    const FIND: &str = "SELECT id, (SELECT dataset FROM {geoclaim_features} WHERE consumer = $1 AND feature_id = given.id),
        (SELECT true FROM {features} WHERE consumer = $1 AND feature_id = given.id) IS TRUE
      FROM unnest($2::text[]) AS given (id)";

    let others = others(client, prepared, consumer, binding).await?;
    let mut entries = ForeignEntries::new();
    if others.keys.is_empty() {
        return Ok(entries);
    }

    let sql = prepared.tables.sql(FIND);
    for row in client.query(&*sql, &[&consumer, &ids]).await? {
        if let Some(owner) = others.find(None, row.try_get(1)?).cloned() {
            let has_row = row.try_get(2)?;
            entries.insert(row.try_get(0)?, ForeignEntry { owner, has_row });
        }
    }
    Ok(entries)
}

pub(super) async fn list(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<Vec<StoredOwner>, Error> {
    // Steps from one name to the next in the index.
    const LIST: &str = "WITH RECURSIVE names (consumer) AS (SELECT min(consumer) FROM {features}
        UNION ALL SELECT (SELECT min(consumer) FROM {features} WHERE consumer > names.consumer) FROM names WHERE consumer IS NOT NULL)
      SELECT consumer, dataset, coalesce(basis, ''), coalesce(topics, '{}'), coalesce(digests, '{}')
      FROM names FULL JOIN {geoclaim_copies} USING (consumer) LEFT JOIN (
        SELECT consumer, array_agg(topic) AS topics, array_agg(areas) AS digests
        FROM (SELECT DISTINCT consumer, topic, areas FROM {geoclaim_bookmarks}) AS marks GROUP BY consumer) AS marks USING (consumer)
      WHERE consumer IS NOT NULL ORDER BY 1, 2";

    let rows = client.query(&tables.sql(LIST), &[]).await?;
    rows.iter().map(owner_in).collect()
}

fn owner_in(row: &Row) -> Result<StoredOwner, Error> {
    let topics: Vec<String> = row.try_get(3)?;
    let areas: Vec<i64> = row.try_get(4)?;
    Ok(StoredOwner {
        key: OwnerKey {
            consumer: row.try_get(0)?,
            dataset: row.try_get(1)?,
        },
        basis: row.try_get(2)?,
        bookmarks: topics.into_iter().zip(areas).collect(),
    })
}

pub(super) async fn rows_of(
    client: &mut TransactionClient,
    tables: &LayerTables,
    owner: &OwnerKey,
) -> Result<u64, Error> {
    let features = tables.sql("{features}");
    let owned = tables.sql(OWNED);
    let count = format!("SELECT count(*) FROM {features} AS own WHERE {owned}");
    let row = client
        .query_one(&count, &[&owner.consumer, &owner.dataset])
        .await?;
    row.try_get(0).map(i64::unsigned_abs)
}

/// Deletes the rows and the bookkeeping of an owner, and returns the number of rows.
pub(super) async fn remove(
    client: &mut TransactionClient,
    tables: &LayerTables,
    owner: &OwnerKey,
) -> Result<u64, Error> {
    const STATUS: &str = "DELETE FROM {geoclaim_copies} WHERE consumer = $1 AND dataset = $2";
    const IS_UNUSED: &str = "AND NOT EXISTS (SELECT FROM {geoclaim_copies} WHERE consumer = $1)";

    let transaction = client.transaction().await?;
    // Waits for the writers of this owner, and keeps new ones out until the commit.
    fence::close(
        &transaction,
        tables,
        &owner.consumer,
        owner.dataset.unwrap_or_default(),
    )
    .await?;

    let key: [&(dyn ToSql + Sync); 2] = [&owner.consumer, &owner.dataset];
    let delete_owned = async |table| {
        let sql = format!(
            "DELETE FROM {} AS own WHERE {}",
            tables.table(table),
            tables.sql(OWNED)
        );
        transaction.execute(&sql, &key).await
    };
    let row_count = delete_owned("features").await?;
    delete_owned("geoclaim_ledger").await?;
    delete_owned("geoclaim_features").await?;
    transaction.execute(&*tables.sql(STATUS), &key).await?;
    transaction
        .execute(&*tables.sql(DOUBT), &[&owner.consumer])
        .await?;

    // The other datasets of the name can have been refused these features. Without a complete
    // state, they get them only from the events, so their bookmarks go, too.
    for (kind, condition) in [
        ("bookmarks", ""),
        ("notes", IS_UNUSED),
        ("areas", IS_UNUSED),
    ] {
        let table = tables.table(&format!("geoclaim_{kind}"));
        let condition = tables.sql(condition);
        let sql = format!("DELETE FROM {table} WHERE consumer = $1 {condition}");
        transaction.execute(&sql, &[&owner.consumer]).await?;
    }
    transaction.commit().await.map(|()| row_count)
}

/// Gives the rows and the status of other datasets of a consumer to this dataset.
pub(super) async fn take_over(
    client: &mut TransactionClient,
    tables: &LayerTables,
    consumer: &str,
    dataset: i64,
    retired: &[StoredOwner],
) -> Result<(), Error> {
    const MOVE: &str = "WITH changes AS (UPDATE {geoclaim_features} SET dataset = $3 WHERE consumer = $1 AND dataset = $2),
        old AS (DELETE FROM {geoclaim_copies} WHERE consumer = $1 AND dataset = $2 RETURNING *)
      INSERT INTO {geoclaim_copies} SELECT consumer, $3, phase, token, beat, basis FROM old ON CONFLICT DO NOTHING";
    for old in retired.iter().filter_map(|owner| owner.key.dataset) {
        let transaction = client.transaction().await?;
        // Waits for the writers of the old dataset, and keeps new ones out until the commit.
        fence::close(&transaction, tables, consumer, old).await?;
        transaction
            .execute(&*tables.sql(MOVE), &[&consumer, &old, &dataset])
            .await?;
        fence::doubt(&transaction, tables, consumer, dataset).await?;
        transaction.commit().await?;
    }
    Ok(())
}
