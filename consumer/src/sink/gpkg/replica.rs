//! The GeoPackage as a replica: its status, its entries, and how its rows differ from changes.

use std::sync::{Arc, atomic::Ordering};

use async_trait::async_trait;
use geoclaim_common::{Fault, Timestamp, order::FeatureHistory};
use rusqlite::{Result, params};

use super::{
    GeoPackageSink,
    connection::{LayerConnection, or_default, readable},
    index, ledger, owners,
    status::{is_fenced, status, store_status},
    write,
};
use crate::sink::{
    Bookkeeping, Change, CopyEntry, CopyStatus, Effect, OwnerKey, Replica, RowDifference,
    StoredOwner,
    binding::{Binding, fenced},
    foreign::OtherOwners,
    overrule::WriteMode,
    stored::{FORGETTING_PAGE, earlier_of, kept_from},
};

#[async_trait]
impl Replica for GeoPackageSink {
    async fn status(&self, dataset: i64) -> Result<Option<CopyStatus>, Fault> {
        self.with_consumer(move |connection, consumer| status(connection, consumer, dataset))
            .await
    }

    async fn replace_status(
        &self,
        dataset: i64,
        old: Option<CopyStatus>,
        new: CopyStatus,
        forgets: Option<String>,
    ) -> Result<bool, Fault> {
        self.with_consumer(move |connection, consumer| {
            let transaction = connection.begin()?;
            if status(connection, consumer, dataset)? != old {
                return Ok(false);
            }
            store_status(connection, consumer, dataset, &new)?;
            if let Some(topic) = forgets {
                forget_position(connection, consumer, &topic)?;
            }
            transaction.commit().map(|()| true)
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
        self.with(owners::copies).await
    }

    async fn is_shared(&self, dataset: i64) -> Result<bool, Fault> {
        let copies = self.copies().await?;
        Ok(copies.iter().any(|(_, other)| *other != dataset))
    }

    async fn entries(&self, after: Option<String>, most: u32) -> Result<Vec<CopyEntry>, Fault> {
        self.with_others(move |connection, others| {
            entries(connection, others, after.as_deref(), most)
        })
        .await
    }

    async fn differences(
        &self,
        batch: Arc<Vec<Change>>,
    ) -> Result<Vec<Option<RowDifference>>, Fault> {
        let settings = self.settings.clone();
        self.with_others(move |connection, others| {
            write::differences(connection, &settings, others, &batch)
        })
        .await
    }

    async fn overrule(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.write(batch, WriteMode::Overrule).await
    }

    async fn build_indexes(&self) -> Result<(), Fault> {
        let spool = self.settings.spool.clone();
        let _guard = self.locks.long_work.lock().await;
        self.with(move |connection| index::complete(connection, &spool))
            .await
    }

    fn bookkeeping(&self) -> Option<&dyn Bookkeeping> {
        Some(self)
    }
}

#[async_trait]
impl Bookkeeping for GeoPackageSink {
    async fn remember(&self, histories: Vec<(String, FeatureHistory)>) -> Result<(), Fault> {
        self.behind_fence(move |connection, others| remember(connection, others, &histories))
            .await
    }

    async fn forget_removed(&self, now: Timestamp) -> Result<(), Fault> {
        let mut next = Some(i64::MIN);
        while let Some(after) = next {
            next = self
                .behind_fence(move |connection, others| forget_page(connection, others, now, after))
                .await?;
        }
        Ok(())
    }

    /// The features and their bookkeeping are one file.
    async fn table_identity(&self) -> Result<String, Fault> {
        Ok(String::new())
    }

    async fn areas(&self) -> Result<Option<Vec<u64>>, Fault> {
        self.with_consumer(ledger::areas).await
    }

    async fn store_areas(&self, digests: Vec<u64>) -> Result<(), Fault> {
        self.with_consumer(move |connection, consumer| {
            ledger::store_areas(connection, consumer, &digests)
        })
        .await
    }

    async fn owners(&self) -> Result<Vec<StoredOwner>, Fault> {
        self.with(owners::list).await
    }

    async fn rows_of(&self, owner: OwnerKey) -> Result<u64, Fault> {
        self.with(move |connection| owners::rows_of(connection, &owner))
            .await
    }

    async fn remove_owner(&self, owner: OwnerKey) -> Result<u64, Fault> {
        self.settings.has_shrunk.store(true, Ordering::Relaxed);
        self.with(move |connection| owners::remove(connection, &owner))
            .await
    }

    fn has_one_row_per_feature(&self) -> bool {
        true
    }

    async fn take_over(&self, dataset: i64, retired: Vec<StoredOwner>) -> Result<(), Fault> {
        self.with_consumer(move |connection, consumer| {
            owners::take_over(connection, consumer, dataset, &retired)
        })
        .await
    }

    fn set_has_state(&self, has_state: bool) {
        self.settings.has_state.store(has_state, Ordering::Relaxed);
    }

    fn read_as(&self, owners: Vec<OwnerKey>) {
        *self.read_as.lock() = owners;
    }
}

impl GeoPackageSink {
    /// Runs `work` in a transaction, unless the sink is fenced.
    async fn behind_fence<T: Send + 'static>(
        &self,
        work: impl FnOnce(LayerConnection<'_>, &OtherOwners) -> Result<T> + Send + 'static,
    ) -> Result<T, Fault> {
        let binding = *self.binding.lock();
        self.with_consumer(move |connection, consumer| {
            let transaction = connection.begin()?;
            if is_fenced(connection, consumer, binding)? {
                return Ok(None);
            }
            let result = work(connection, &owners::others(connection, consumer, binding)?)?;
            transaction.commit()?;
            Ok(Some(result))
        })
        .await?
        .ok_or_else(fenced)
    }
}

/// Forgets the removals among the last changes that follow the number `after`. Returns the last number of
/// that page, or `None` at the end.
fn forget_page(
    connection: LayerConnection<'_>,
    others: &OtherOwners,
    now: Timestamp,
    after: i64,
) -> Result<Option<i64>> {
    const PAGE_END: &str = "SELECT max(number)
      FROM (SELECT number FROM {geoclaim_features} WHERE number > ?1 ORDER BY number LIMIT ?2)";
    const DUE: &str = "FROM {geoclaim_features} AS last WHERE number > ?1 AND number <= ?2
      AND (record_time IS NULL OR record_time < ?3) AND near_areas IS NULL AND held IS NOT TRUE
      AND NOT EXISTS (SELECT 1 FROM {features} AS stored WHERE stored.feature_id = last.feature_id)";

    let end: Option<i64> =
        connection.query_row(PAGE_END, [after, FORGETTING_PAGE], |row| row.get(0))?;
    let due = connection.tables.sql(DUE);
    let from = kept_from(now);

    let mut find_writers = connection
        .file
        .prepare_cached(&format!("SELECT DISTINCT written_by, dataset {due}"))?;
    let writers: Vec<(Option<String>, _)> =
        readable(find_writers.query_map(params![after, end, from], |row| row.try_into())?)?;
    for (name, dataset) in writers {
        // The removals of other owners stay.
        if others.find(name.as_deref(), dataset).is_none() {
            let forget = format!("DELETE {due} AND written_by IS ?4 AND dataset IS ?5");
            let values = params![after, end, from, name, dataset];
            connection.file.execute(&forget, values)?;
        }
    }
    Ok(end)
}

/// Stores the history of each feature, unless its last event differs from the stored one, or
/// another owner has made its last change.
fn remember(
    connection: LayerConnection<'_>,
    others: &OtherOwners,
    histories: &[(String, FeatureHistory)],
) -> Result<()> {
    const STORE: &str = "UPDATE {geoclaim_features} SET version = ?2, versioned = ?3, earlier = ?4 WHERE feature_id = ?1";
    for (id, history) in histories {
        let is_same = ledger::last_change(connection, id)?
            .is_some_and(|stored| stored.history.last == history.last);
        if is_same && owners::foreign_entry(connection, others, id)?.is_none() {
            let versions = history.versions;
            let values = params![
                id,
                versions.highest,
                versions.is_of_last,
                earlier_of(history)
            ];
            connection.prepare_cached(STORE)?.execute(values)?;
        }
    }
    Ok(())
}

/// Deletes the notes of a consumer, and its bookmarks in a topic.
fn forget_position(connection: LayerConnection<'_>, consumer: &str, topic: &str) -> Result<()> {
    const NOTES: &str = "DELETE FROM {geoclaim_notes} WHERE consumer = ?1";
    const BOOKMARKS: &str = "DELETE FROM {geoclaim_bookmarks} WHERE consumer = ?1 AND topic = ?2";
    connection.execute(NOTES, [consumer])?;
    connection.execute(BOOKMARKS, [consumer, topic]).map(drop)
}

/// Returns a page of the features that have a row or a last change, in the order of their ids.
fn entries(
    connection: LayerConnection<'_>,
    others: &OtherOwners,
    after: Option<&str>,
    most: u32,
) -> Result<Vec<CopyEntry>> {
    // SQLite merges the two indexes, and stops at the limit.
    const PAGE: &str = "SELECT last.event_id, last.version, last.versioned, last.earlier, page.id, last.held IS TRUE,
        last.dataset, stored.fid IS NOT NULL, stored.left_at IS NOT NULL, CAST(stored.event_id AS TEXT), last.written_by
      FROM (SELECT feature_id AS id FROM {features} WHERE feature_id >= coalesce(?1, '') AND feature_id IS NOT ?1
        UNION SELECT feature_id FROM {geoclaim_features} WHERE feature_id >= coalesce(?1, '') AND feature_id IS NOT ?1
          AND typeof(feature_id) = 'text' ORDER BY 1 LIMIT ?2) AS page
      LEFT JOIN {geoclaim_features} AS last ON last.feature_id = page.id
      LEFT JOIN {features} AS stored ON stored.feature_id = page.id ORDER BY page.id";

    connection
        .prepare_cached(PAGE)?
        .query_map(params![after, most], |row| {
            let event_id: Option<String> = or_default(row, 0);
            Ok(CopyEntry {
                history: event_id.is_some().then(|| ledger::history_in(row)),
                event_id,
                feature_id: row.get(4)?,
                is_held: row.get(5)?,
                dataset: or_default(row, 6),
                has_row: row.get(7)?,
                is_marked: row.get(8)?,
                row_event_id: row.get(9)?,
                is_foreign: others
                    .find(row.get_ref(10)?.as_str().ok(), or_default(row, 6))
                    .is_some(),
            })
        })?
        .collect()
}
