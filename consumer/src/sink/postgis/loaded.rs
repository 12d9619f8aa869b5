//! Events that a load has applied without a row in the ledger.
//!
//! The last change of a feature has its event id anyway, and a load marks it with `loaded_at`. The event
//! moves to the ledger before the next batch with its feature. Layers of earlier releases lack the column,
//! so a load writes their ledger.

use tokio_postgres::{Error, Statement, Transaction};

use crate::sink::tables::LayerTables;

/// Prepares the statement that writes the loaded events of the consumer `$1` and the features `$2` to the
/// ledger. Returns `None` if the layer lacks the column.
pub(super) async fn prepare_recording(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
) -> Result<Option<Statement>, Error> {
    const FIND: &str =
        "SELECT FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'loaded_at'";
    // `OFFSET 0` keeps the subquery a lookup by key.
    const RECORD: &str = "INSERT INTO {geoclaim_ledger} (consumer, event_id, feature_id, outcome, recorded_at)
      SELECT $1, event_id, given.feature_id, 'applied', loaded_at FROM unnest($2::text[]) AS given (feature_id)
      CROSS JOIN LATERAL (SELECT event_id, loaded_at FROM {geoclaim_features}
        WHERE consumer = $1 AND feature_id = given.feature_id OFFSET 0) AS last
      WHERE loaded_at IS NOT NULL AND event_id IS NOT NULL ON CONFLICT (consumer, event_id, feature_id) DO NOTHING";

    let table = tables.table("geoclaim_features");
    if transaction.query_opt(FIND, &[&table]).await?.is_none() {
        return Ok(None);
    }
    transaction.prepare(&tables.sql(RECORD)).await.map(Some)
}
