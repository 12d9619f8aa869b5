//! The GeoPackage as a replica: its status, its entries, and how its rows differ from changes.

use std::sync::Arc;

use async_trait::async_trait;
use geoclaim_common::{Fault, Timestamp, order::FeatureHistory};
use rusqlite::{Result, params};

use super::{
    GeoPackageSink,
    connection::LayerConnection,
    index, ledger,
    status::{is_fenced, status, store_status},
    write,
};
use crate::sink::{
    Bookkeeping, Change, CopyEntry, CopyStatus, Effect, Replica, RowDifference,
    binding::{Binding, fenced},
    overrule::WriteMode,
    stored::{earlier_of, kept_from},
};

#[async_trait]
impl Replica for GeoPackageSink {
    async fn status(&self, dataset: i64) -> Result<Option<CopyStatus>, Fault> {
        let consumer = Arc::clone(&self.settings.consumer);
        self.with(move |connection| status(connection, &consumer, dataset))
            .await
    }

    async fn replace_status(
        &self,
        dataset: i64,
        old: Option<CopyStatus>,
        new: CopyStatus,
        forgets: Option<String>,
    ) -> Result<bool, Fault> {
        let consumer = Arc::clone(&self.settings.consumer);
        let replace = move |connection: LayerConnection<'_>| {
            let transaction = connection.begin()?;
            if status(connection, &consumer, dataset)? != old {
                return Ok(false);
            }
            store_status(connection, &consumer, dataset, &new)?;
            if let Some(topic) = forgets {
                forget_position(connection, &consumer, &topic)?;
            }
            transaction.commit().map(|()| true)
        };
        self.with(replace).await
    }

    fn bind(&self, dataset: i64, token: i64) {
        *self.binding.lock() = Some(Binding { dataset, token });
    }

    fn layer_check(&self) -> Option<&dyn crate::sink::LayerCheck> {
        Some(self)
    }

    async fn copies(&self) -> Result<Vec<(String, i64)>, Fault> {
        self.with(copies).await
    }

    async fn is_shared(&self, dataset: i64) -> Result<bool, Fault> {
        let copies = self.copies().await?;
        Ok(copies.iter().any(|(_, other)| *other != dataset))
    }

    async fn entries(&self, after: Option<String>, most: u32) -> Result<Vec<CopyEntry>, Fault> {
        self.with(move |connection| entries(connection, after.as_deref(), most))
            .await
    }

    async fn differences(
        &self,
        batch: Arc<Vec<Change>>,
    ) -> Result<Vec<Option<RowDifference>>, Fault> {
        let settings = self.settings.clone();
        self.with(move |connection| write::differences(connection, &settings, &batch))
            .await
    }

    async fn overrule(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.write(batch, WriteMode::Overrule).await
    }

    async fn build_indexes(&self) -> Result<(), Fault> {
        self.with(index::complete).await
    }

    fn bookkeeping(&self) -> Option<&dyn Bookkeeping> {
        Some(self)
    }
}

#[async_trait]
impl Bookkeeping for GeoPackageSink {
    async fn remember(&self, histories: Vec<(String, FeatureHistory)>) -> Result<(), Fault> {
        self.behind_fence(move |connection| remember(connection, &histories))
            .await
    }

    async fn forget_removed(&self, now: Timestamp) -> Result<(), Fault> {
        const FORGET: &str = "DELETE FROM geoclaim_features AS last WHERE (record_time IS NULL OR record_time < ?1)
          AND NOT EXISTS (SELECT 1 FROM features AS stored WHERE stored.feature_id = last.feature_id)";
        self.behind_fence(move |connection| connection.execute(FORGET, [kept_from(now)]).map(drop))
            .await
    }

    /// The features and their bookkeeping are one file.
    async fn table_identity(&self) -> Result<String, Fault> {
        Ok(String::new())
    }
}

impl GeoPackageSink {
    /// Runs `work` in a transaction, unless the sink is fenced.
    async fn behind_fence(
        &self,
        work: impl FnOnce(LayerConnection<'_>) -> Result<()> + Send + 'static,
    ) -> Result<(), Fault> {
        let (consumer, binding) = (Arc::clone(&self.settings.consumer), *self.binding.lock());
        let write = move |connection: LayerConnection<'_>| {
            let transaction = connection.begin()?;
            if is_fenced(connection, &consumer, binding)? {
                return Ok(None);
            }
            work(connection)?;
            transaction.commit().map(Some)
        };
        let written = self.with(write).await;
        self.file.merge_log_when_idle();
        written?.ok_or_else(fenced)
    }
}

fn remember(connection: LayerConnection<'_>, histories: &[(String, FeatureHistory)]) -> Result<()> {
    const STORE: &str = "UPDATE geoclaim_features SET version = ?2, versioned = ?3, earlier = ?4 WHERE feature_id = ?1";
    for (id, history) in histories {
        if ledger::last_change(connection, id)?.is_some_and(|it| it.history.last == history.last) {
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
    const NOTES: &str = "DELETE FROM geoclaim_notes WHERE consumer = ?1";
    const BOOKMARKS: &str = "DELETE FROM geoclaim_bookmarks WHERE consumer = ?1 AND topic = ?2";
    connection.execute(NOTES, [consumer])?;
    connection.execute(BOOKMARKS, [consumer, topic]).map(drop)
}

fn copies(connection: LayerConnection<'_>) -> Result<Vec<(String, i64)>> {
    let mut copies = connection.prepare_cached("SELECT consumer, dataset FROM geoclaim_copies")?;
    let copies = copies.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
    copies.collect()
}

fn entries(
    connection: LayerConnection<'_>,
    after: Option<&str>,
    most: u32,
) -> Result<Vec<CopyEntry>> {
    // SQLite merges the two indexes, and stops at the limit.
    const PAGE: &str = "SELECT last.event_id, last.version, last.versioned, last.earlier, page.id, last.held IS TRUE,
        last.dataset, stored.fid IS NOT NULL, stored.left_at IS NOT NULL, CAST(stored.event_id AS TEXT)
      FROM (SELECT feature_id AS id FROM features WHERE feature_id >= coalesce(?1, '') AND feature_id IS NOT ?1
        UNION SELECT feature_id FROM geoclaim_features WHERE feature_id >= coalesce(?1, '') AND feature_id IS NOT ?1
        ORDER BY 1 LIMIT ?2) AS page
      LEFT JOIN geoclaim_features AS last ON last.feature_id = page.id
      LEFT JOIN features AS stored ON stored.feature_id = page.id ORDER BY page.id";
    connection
        .prepare_cached(PAGE)?
        .query_map(params![after, most], |row| {
            let event_id: Option<String> = row.get(0)?;
            Ok(CopyEntry {
                history: event_id
                    .as_ref()
                    .map(|_| ledger::history_in(row))
                    .transpose()?,
                event_id,
                feature_id: row.get(4)?,
                is_held: row.get(5)?,
                dataset: row.get(6)?,
                has_row: row.get(7)?,
                is_marked: row.get(8)?,
                row_event_id: row.get(9)?,
                is_foreign: false,
            })
        })?
        .collect()
}
