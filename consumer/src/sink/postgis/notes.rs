//! Lists known features, stores notes about skipped events and areas, and deletes old ledger
//! events.

use std::time::Duration;

use tokio_postgres::Error;

use super::{index, pool::TakenClient};
use crate::{
    areas::{bytes_of, digests_of},
    feature_index::note_sizes::NoteSizes,
    sink::{Features, tables::LayerTables},
};

/// The bookkeeping of one consumer, on an open connection.
pub(super) struct ConsumerBookkeeping<'a> {
    pub(super) client: TakenClient,
    pub(super) tables: &'a LayerTables,
    pub(super) consumer: &'a str,
    pub(super) note_sizes: &'a NoteSizes,
}

impl ConsumerBookkeeping<'_> {
    /// Returns the features added since the cursor `cursor`, and the next cursor. Transactions can
    /// commit in any order. The cursor is therefore the oldest transaction that was still open, and
    /// later features are returned again.
    ///
    /// A dump keeps the transaction numbers of its cluster. In another one, they can lie in the future,
    /// and only the cursor 0 returns those features.
    pub(super) async fn features(mut self, cursor: u64) -> Result<Features, Error> {
        const SINCE: &str = "SELECT pg_snapshot_xmin(pg_current_snapshot())::text, feature_id
          FROM (SELECT 1) AS always LEFT JOIN {geoclaim_features} ON consumer = $1 AND entered >= $2::text::xid8
            AND entered < CASE $2 WHEN '0' THEN '9223372036854775807' ELSE pg_snapshot_xmax(pg_current_snapshot()) END";

        let mut features = Features::since(cursor);
        let sql = self.tables.sql(SINCE);
        let since = cursor.to_string();
        for row in self.client.query(&sql, &[&self.consumer, &since]).await? {
            features.cursor = row.try_get::<_, &str>(0)?.parse().unwrap_or(cursor);
            if let Some(feature) = row.try_get::<_, Option<&str>>(1)? {
                features.add(feature);
            }
        }
        Ok(features)
    }

    /// Stores a note. Now and then, deletes the consumer's oldest notes beyond `max_bytes`.
    pub(super) async fn store_discarded(
        mut self,
        note: &[u8],
        max_bytes: u64,
    ) -> Result<(), Error> {
        const STORE: &str = "INSERT INTO {geoclaim_notes} (consumer, note) VALUES ($1, $2)";
        const FORGET: &str = "DELETE FROM {geoclaim_notes} WHERE consumer = $1 AND number IN (
          SELECT number FROM (SELECT number, sum(length(note)) OVER (ORDER BY number DESC) AS newer FROM {geoclaim_notes}
            WHERE consumer = $1) AS notes WHERE newer > $2)";
        self.client
            .execute(&self.tables.sql(STORE), &[&self.consumer, &note])
            .await?;
        if self.note_sizes.add(note, max_bytes) {
            let kept = i64::try_from(max_bytes).unwrap_or(i64::MAX);
            self.client
                .execute(&self.tables.sql(FORGET), &[&self.consumer, &kept])
                .await?;
        }
        Ok(())
    }

    /// Returns the consumer's notes, oldest first.
    pub(super) async fn load_discarded(mut self) -> Result<Vec<Vec<u8>>, Error> {
        const READ: &str = "SELECT note FROM {geoclaim_notes} WHERE consumer = $1 ORDER BY number";
        let sql = self.tables.sql(READ);
        let rows = self.client.query(&sql, &[&self.consumer]).await?;
        let notes = rows
            .iter()
            .map(|row| row.try_get(0))
            .collect::<Result<Vec<_>, _>>()?;
        self.note_sizes.load(&notes);
        Ok(notes)
    }

    /// Returns the digests of the consumer's areas.
    pub(super) async fn areas(mut self) -> Result<Option<Vec<u64>>, Error> {
        const AREAS: &str = "SELECT digests FROM {geoclaim_areas} WHERE consumer = $1";
        let sql = self.tables.sql(AREAS);
        let row = self.client.query(&sql, &[&self.consumer]).await?.pop();
        row.map(|row| row.try_get(0).map(digests_of)).transpose()
    }

    /// Stores the digests of the consumer's areas.
    pub(super) async fn store_areas(mut self, digests: &[u64]) -> Result<(), Error> {
        const STORE: &str = "INSERT INTO {geoclaim_areas} VALUES ($1, $2)
          ON CONFLICT (consumer) DO UPDATE SET digests = excluded.digests";
        let sql = self.tables.sql(STORE);
        self.client
            .execute(&sql, &[&self.consumer, &bytes_of(digests)])
            .await
            .map(drop)
    }

    /// Deletes old ledger events. Creates the index on their age at the first call, so that consumers
    /// that keep all events do without it.
    pub(super) async fn forget(mut self, older_than: Duration, most: u32) -> Result<u64, Error> {
        // No index can seek `clock_timestamp()`, and a join by the key can read the whole ledger.
        const FORGET: &str = "DELETE FROM {geoclaim_ledger} WHERE ctid = ANY (ARRAY(
          SELECT ctid FROM {geoclaim_ledger}
          WHERE consumer = $1 AND recorded_at < now() - make_interval(secs => $2) ORDER BY recorded_at LIMIT $3))";
        const CREATE: &str = "CREATE INDEX IF NOT EXISTS {geoclaim_ledger_ages} ON {geoclaim_ledger} (consumer, recorded_at)";
        // The writers queue behind a build that waits for its lock, and a later call tries again.
        const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '10s'";
        // CREATE INDEX blocks the writers and needs the owner of the table, even if the index exists.
        const HAS_INDEX: &str = "SELECT FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
          WHERE indrelid = to_regclass($1) AND relname = $2::text";

        let ledger = self.tables.table("geoclaim_ledger");
        let index = self.tables.name_of("geoclaim_ledger_ages");
        let existing = self.client.query(HAS_INDEX, &[&ledger, &index]).await?;
        if existing.is_empty() {
            index::build(&mut self.client, self.tables, LOCK_TIMEOUT, &[CREATE]).await?;
        }

        self.client
            .execute(
                &self.tables.sql(FORGET),
                &[&self.consumer, &older_than.as_secs_f64(), &i64::from(most)],
            )
            .await
    }
}
