//! PostGIS as a replica.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::TryFutureExt as _;
use geoclaim_common::{Fault, Timestamp, order::FeatureHistory};
use tokio_postgres::{Error, Row, types::ToSql};

use super::{
    PostgisSink, compare, fence, in_halves, index, owners, pool::PoolWork,
    statements::PreparedConnection, write::history_in,
};
use crate::{
    postgres::fault_of,
    sink::{
        Bookkeeping, Change, CopyEntry, CopyStatus, Effect, OwnerKey, Replica, RowDifference,
        StoredOwner,
        binding::{Binding, fenced},
        overrule::WriteMode,
        stored::{FORGETTING_PAGE, earlier_of, kept_from},
    },
};

/// Without statistics, as after a first load, PostgreSQL would sort all later rows for each page.
const BY_INDEX: &str = "SET LOCAL enable_sort = off";

#[async_trait]
impl Replica for PostgisSink {
    async fn status(&self, dataset: i64) -> Result<Option<CopyStatus>, Fault> {
        self.access
            .run(async |mut client| {
                let transaction = client.transaction().await?;
                let status =
                    fence::status(&transaction, &self.tables, &self.consumer, dataset).await?;
                transaction.commit().await.map(|()| status)
            })
            .await
    }

    async fn replace_status(
        &self,
        dataset: i64,
        old: Option<CopyStatus>,
        new: CopyStatus,
        forgets: Option<String>,
    ) -> Result<bool, Fault> {
        self.access
            .run(async |mut client| {
                fence::replace_status(
                    &mut client,
                    &self.tables,
                    &self.consumer,
                    dataset,
                    old.as_ref(),
                    &new,
                    forgets.as_deref(),
                )
                .await
            })
            .await
    }

    fn bind(&self, dataset: i64, token: i64) {
        *self.binding.lock() = Some(Binding { dataset, token });
    }

    fn layer_check(&self) -> Option<&dyn crate::sink::LayerCheck> {
        Some(self)
    }

    async fn copies(&self) -> Result<Vec<(String, i64)>, Fault> {
        let sql = self
            .tables
            .sql("SELECT consumer, dataset FROM {geoclaim_copies}");
        let rows = self
            .access
            .run(async |mut client| client.query(&sql, &[]).await)
            .await?;
        rows.iter()
            .map(|row| Ok((row.try_get(0)?, row.try_get(1)?)))
            .collect::<Result<_, _>>()
            .map_err(fault_of)
    }

    async fn is_shared(&self, dataset: i64) -> Result<bool, Fault> {
        let copies = self.copies().await?;
        Ok(copies
            .iter()
            .any(|(consumer, other)| *consumer == self.consumer && *other != dataset))
    }

    async fn entries(&self, after: Option<String>, most: u32) -> Result<Vec<CopyEntry>, Fault> {
        self.access
            .with_statements(PoolWork::Short, async |mut connection| {
                let binding = *self.binding.lock();
                entries(
                    &mut connection,
                    &self.consumer,
                    binding,
                    after.as_deref(),
                    most,
                )
                .await
                .map_err(fault_of)
            })
            .await
    }

    async fn differences(
        &self,
        batch: Arc<Vec<Change>>,
    ) -> Result<Vec<Option<RowDifference>>, Fault> {
        // If PostgreSQL refuses a value, no row can have it.
        in_halves(&batch, |part, refused| async move {
            let refused = refused.as_deref();
            self.access
                .with_statements(PoolWork::Long, |connection| {
                    self.compare(connection, part, refused)
                })
                .await
        })
        .await
    }

    async fn overrule(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.write(&batch, WriteMode::Overrule).await
    }

    async fn build_indexes(&self) -> Result<(), Fault> {
        self.access
            .with_client(PoolWork::Long, async |mut client| {
                index::complete(&mut client, &self.tables).await
            })
            .await
    }

    fn bookkeeping(&self) -> Option<&dyn Bookkeeping> {
        Some(self)
    }
}

#[async_trait]
impl Bookkeeping for PostgisSink {
    fn set_has_state(&self, has_state: bool) {
        *self.has_state.lock() = has_state;
    }

    async fn remember(&self, histories: Vec<(String, FeatureHistory)>) -> Result<(), Fault> {
        // An insert finds its rows by key, whatever the statistics say. The digest is `event_hash`.
        // Another member that has locked a feature is about to give it another last event.
        const STORE: &str = "INSERT INTO {geoclaim_features} (consumer, feature_id, version, versioned, earlier)
          SELECT $1::text, feature_id, version, versioned, earlier
          FROM unnest($2::text[], $3::bytea[], $4::bigint[], $5::boolean[], $6::bytea[])
            AS given (feature_id, event, version, versioned, earlier)
          WHERE event = (SELECT substr(sha256(convert_to(event_id, 'UTF8')), 1, 8) FROM {geoclaim_features}
            WHERE consumer = $1 AND feature_id = given.feature_id
              AND (dataset IN (SELECT dataset FROM {geoclaim_copies} WHERE consumer = $1 AND dataset <> $7)) IS NOT TRUE
            FOR UPDATE SKIP LOCKED)
          ON CONFLICT (consumer, feature_id) DO UPDATE
            SET version = excluded.version, versioned = excluded.versioned, earlier = excluded.earlier";

        let mut ids = Vec::new();
        let mut events = Vec::new();
        let mut versions = Vec::new();
        let mut versioned = Vec::new();
        let mut earlier = Vec::new();
        for (id, history) in &histories {
            ids.push(id);
            events.push(&history.last[..]);
            versions.push(history.versions.highest);
            versioned.push(history.versions.is_of_last);
            earlier.push(earlier_of(history));
        }

        self.behind_fence(
            STORE,
            &[
                &self.consumer,
                &ids,
                &events,
                &versions,
                &versioned,
                &earlier,
                &self.dataset(),
            ],
        )
        .await
        .map(drop)
    }

    async fn forget_removed(&self, now: Timestamp) -> Result<(), Fault> {
        const FORGET_PAGE: &str = "WITH page AS MATERIALIZED (SELECT feature_id, held FROM {geoclaim_features}
              WHERE consumer = $1 AND feature_id > $4 ORDER BY feature_id LIMIT $5),
            forgotten AS (DELETE FROM {geoclaim_features} AS last
              WHERE consumer = $1 AND feature_id = ANY (ARRAY(SELECT feature_id FROM page WHERE NOT held))
                AND (record_time IS NULL OR record_time < $2) AND near_areas IS NULL AND NOT held
                AND (SELECT true FROM {features} WHERE consumer = $1 AND feature_id = last.feature_id) IS NULL
                AND (dataset IN (SELECT dataset FROM {geoclaim_copies} WHERE consumer = $1 AND dataset <> $3)) IS NOT TRUE)
          SELECT max(feature_id) FROM page HAVING count(*) > 0";

        let from = kept_from(now);
        let dataset = self.dataset();
        let mut after = String::new();
        loop {
            let values: [&(dyn ToSql + Sync); 5] =
                [&self.consumer, &from, &dataset, &after, &FORGETTING_PAGE];
            let Some(last) = self.behind_fence(FORGET_PAGE, &values).await?.pop() else {
                return Ok(());
            };
            after = last.try_get(0).map_err(fault_of)?;
        }
    }

    /// A restored table has another oid, and a truncated one another file.
    async fn table_identity(&self) -> Result<String, Fault> {
        const READ: &str = "SELECT concat(oid, '/', relfilenode) FROM pg_class WHERE oid = {features_name}::regclass";
        let sql = self.tables.sql(READ);
        self.access
            .run(async |mut client| client.query_one(&sql, &[]).await?.try_get(0))
            .await
    }

    async fn areas(&self) -> Result<Option<Vec<u64>>, Fault> {
        self.access
            .run(|client| self.consumer_bookkeeping(client).areas())
            .await
    }

    async fn store_areas(&self, digests: Vec<u64>) -> Result<(), Fault> {
        self.access
            .run(|client| self.consumer_bookkeeping(client).store_areas(&digests))
            .await
    }

    async fn owners(&self) -> Result<Vec<StoredOwner>, Fault> {
        self.access
            .run(async |mut client| owners::list(&mut client, &self.tables).await)
            .await
    }

    async fn rows_of(&self, owner: OwnerKey) -> Result<u64, Fault> {
        self.access
            .run(async |mut client| owners::rows_of(&mut client, &self.tables, &owner).await)
            .await
    }

    async fn remove_owner(&self, owner: OwnerKey) -> Result<u64, Fault> {
        self.access
            .run(async |mut client| owners::remove(&mut client, &self.tables, &owner).await)
            .await
    }

    fn has_one_row_per_feature(&self) -> bool {
        false
    }

    async fn take_over(&self, dataset: i64, retired: Vec<StoredOwner>) -> Result<(), Fault> {
        self.access
            .run(async |mut client| {
                owners::take_over(&mut client, &self.tables, &self.consumer, dataset, &retired)
                    .await
            })
            .await
    }
}

impl PostgisSink {
    /// Returns the dataset to which the sink is bound.
    fn dataset(&self) -> Option<i64> {
        self.binding.lock().map(|binding| binding.dataset)
    }

    /// Executes a statement and returns its rows, unless the sink is fenced.
    async fn behind_fence(
        &self,
        sql: &'static str,
        values: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<Row>, Fault> {
        let write = |mut connection: PreparedConnection| async move {
            let binding = *self.binding.lock();
            let transaction = connection.client.transaction().await?;
            let fence = &connection.prepared.fence;
            if !fence.pass(&transaction, &self.consumer, binding).await? {
                return Ok(None);
            }
            transaction.batch_execute(BY_INDEX).await?;
            let rows = transaction.query(&*self.tables.sql(sql), values).await?;
            transaction.commit().await.map(|()| Some(rows))
        };

        self.access
            .with_statements(PoolWork::Short, |connection| {
                write(connection).map_err(fault_of)
            })
            .await?
            .ok_or_else(fenced)
    }

    async fn compare(
        &self,
        mut connection: PreparedConnection,
        batch: &[Change],
        refused: Option<&str>,
    ) -> Result<Vec<Option<RowDifference>>, Fault> {
        super::check::note_decimals(
            &mut self.decimals.lock(),
            &connection.prepared.columns,
            batch,
        );

        match compare::differences(&mut connection, &self.settings(refused), batch).await {
            Err(fault) if self.access.read_only.is_some() && super::reading::is_read_only(&fault) => {
                Err(Fault::configuration(message!(
                    "cannot compare a large geometry: {}; hint: use a server and a role that allow temporary tables",
                    fault.message
                )).caused_by(&fault))
            }
            compared => compared,
        }
    }
}

/// Returns a page of the features that have a row or a last change, in the order of their ids.
async fn entries(
    PreparedConnection { client, prepared }: &mut PreparedConnection,
    consumer: &str,
    binding: Option<Binding>,
    after: Option<&str>,
    most: u32,
) -> Result<Vec<CopyEntry>, Error> {
    // A feature whose only change was rejected has a last change without an event.
    const PAGE: &str = "SELECT event_id, version, versioned, earlier, feature_id, held IS TRUE, dataset,
        is_marked IS NOT NULL, is_marked IS TRUE, row_event
      FROM (SELECT feature_id, event_id AS row_event, left_at IS NOT NULL AS is_marked FROM {features}
        WHERE consumer = $1 AND ($2::text IS NULL OR feature_id > $2) ORDER BY feature_id LIMIT $3) AS stored
      FULL JOIN (SELECT feature_id, event_id, version, versioned, earlier, held, dataset FROM {geoclaim_features}
        WHERE consumer = $1 AND ($2::text IS NULL OR feature_id > $2) AND event_id IS NOT NULL
        ORDER BY feature_id LIMIT $3) AS last USING (feature_id)
      ORDER BY feature_id LIMIT $3";

    let transaction = client.transaction().await?;
    transaction.batch_execute(BY_INDEX).await?;
    let rows = transaction
        .query(
            &*prepared.tables.sql(PAGE),
            &[&consumer, &after, &i64::from(most)],
        )
        .await?;
    let others = owners::others(&transaction, prepared, consumer, binding).await?;
    transaction.commit().await?;

    rows.iter()
        .map(|row| {
            Ok(CopyEntry {
                event_id: row.try_get(0)?,
                history: history_in(row)?,
                feature_id: row.try_get(4)?,
                is_held: row.try_get(5)?,
                dataset: row.try_get(6)?,
                has_row: row.try_get(7)?,
                is_marked: row.try_get(8)?,
                row_event_id: row.try_get(9)?,
                is_foreign: others.find(None, row.try_get(6)?).is_some(),
            })
        })
        .collect()
}
