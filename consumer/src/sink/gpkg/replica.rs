//! The GeoPackage as a replica: its status, its entries, and how its rows differ from changes.

use std::sync::Arc;

use async_trait::async_trait;
use geoclaim_common::Fault;
use rusqlite::{Result, params};

use super::{
    GeoPackageSink,
    connection::LayerConnection,
    index,
    status::{status, store_status},
    write,
};
use crate::sink::{
    Change, CopyEntry, CopyStatus, Effect, Replica, RowDifference, binding::Binding,
    overrule::WriteMode,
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
        let replaced = self.with(replace).await;
        self.file.merge_log_when_idle();
        replaced
    }

    fn bind(&self, dataset: i64, token: i64) {
        *self.binding.lock() = Some(Binding { dataset, token });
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
        let built = self.with(index::complete).await;
        self.file.merge_log_when_idle();
        built
    }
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
    const PAGE: &str = "SELECT page.id, last.event_id, last.held IS TRUE, last.dataset, stored.fid IS NOT NULL,
        stored.left_at IS NOT NULL
      FROM (SELECT feature_id AS id FROM features WHERE feature_id >= coalesce(?1, '') AND feature_id IS NOT ?1
        UNION SELECT feature_id FROM geoclaim_features WHERE feature_id >= coalesce(?1, '') AND feature_id IS NOT ?1
        ORDER BY 1 LIMIT ?2) AS page
      LEFT JOIN geoclaim_features AS last ON last.feature_id = page.id
      LEFT JOIN features AS stored ON stored.feature_id = page.id ORDER BY 1";
    connection
        .prepare_cached(PAGE)?
        .query_map(params![after, most], |row| {
            Ok(CopyEntry {
                feature_id: row.get(0)?,
                event_id: row.get(1)?,
                is_held: row.get(2)?,
                dataset: row.get(3)?,
                has_row: row.get(4)?,
                is_marked: row.get(5)?,
            })
        })?
        .collect()
}
