//! Compares rows in PostGIS with those that the sink would write.
//!
//! The server builds the values as for a write, so that its conversions cause no difference.

use geoclaim_common::Fault;
use tokio_postgres::{Error, Row, Transaction, types::ToSql};

use super::{
    columns, owners,
    rows::EncodedBatch,
    settings::BatchSettings,
    statements::{self, PreparedConnection, PreparedStatements},
    upload,
};
use crate::{
    postgres::fault_of,
    sink::{Change, RowDifference, attributes::AttributeColumns, overrule::StoredRow},
};

/// Returns how the rows differ from a batch.
pub(super) async fn differences(
    PreparedConnection { client, prepared }: &mut PreparedConnection,
    settings: &BatchSettings<'_>,
    batch: &[Change],
) -> Result<Vec<Option<RowDifference>>, Fault> {
    let encoded = EncodedBatch::prepare(batch, settings.spool, settings.refused)?;
    let consumer = settings.consumer;
    let compare = async {
        let transaction = client.transaction().await?;
        let mut stored = stored_rows(&transaction, prepared, consumer, batch).await?;
        let ids = Vec::from_iter(batch.iter().map(|change| &*change.feature_id));
        let own = (consumer, settings.binding);
        let foreign = owners::foreign_entries(&transaction, prepared, own, &ids).await?;
        for (row, _) in stored
            .iter_mut()
            .zip(ids)
            .filter(|(_, id)| foreign.contains_key(*id))
        {
            *row = StoredRow::Absent;
        }
        compare_values(&transaction, prepared, consumer, &encoded, &mut stored).await?;
        transaction.commit().await.map(|()| stored)
    };
    let stored = compare.await.map_err(fault_of)?;
    let difference = |(row, change): (&StoredRow, _)| row.difference(change, settings.on_left);
    Ok(stored.iter().zip(batch).map(difference).collect())
}

/// Returns for each change whether its feature has a row, and whether that is marked.
pub(super) async fn stored_rows(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    consumer: &str,
    batch: &[Change],
) -> Result<Vec<StoredRow>, Error> {
    let ids: Vec<&str> = batch.iter().map(|change| &*change.feature_id).collect();
    let parameters: [&(dyn ToSql + Sync); 2] = [&consumer, &ids];
    let rows = transaction.query(&prepared.marks, &parameters).await?;
    let stored = |row: &Row| row.try_get(0).map(StoredRow::of);
    rows.iter().map(stored).collect()
}

/// Compares the unmarked rows of [`stored_rows`] with their states. Needs no round trip if there are
/// none, as in a first load.
pub(super) async fn compare_values(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    consumer: &str,
    encoded: &EncodedBatch<'_>,
    stored: &mut [StoredRow],
) -> Result<(), Error> {
    let is_candidate =
        |place: &usize| stored[*place] == StoredRow::Unmarked && encoded.is_storable(*place);
    let mut places: Vec<usize> = (0..stored.len()).filter(is_candidate).collect();
    if places.is_empty() {
        return Ok(());
    }
    // The transaction has read the table, so nobody can change its columns now.
    let columns = columns::load(transaction, &prepared.tables).await?;
    let columns = columns.refusing_as(&prepared.columns);
    let lacks_column = |place: &usize| columns::would_add(&columns, encoded.properties(*place));
    if places.iter().any(lacks_column) && columns::may_add(transaction, &prepared.tables).await? {
        places.retain(|place| !lacks_column(place));
    }
    let found = are_same(transaction, prepared, consumer, encoded, &columns, &places).await?;
    for (place, found) in places.into_iter().zip(found) {
        stored[place] = match found {
            // Another writer has removed the row meanwhile.
            None => StoredRow::Absent,
            Some(true) => StoredRow::Same,
            Some(false) => StoredRow::Unmarked,
        };
    }
    Ok(())
}

async fn are_same(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    consumer: &str,
    encoded: &EncodedBatch<'_>,
    columns: &AttributeColumns,
    places: &[usize],
) -> Result<Vec<Option<bool>>, Error> {
    let rows = encoded.states(places, columns);
    upload::send(transaction, &rows.large).await?;
    let query = statements::compare_with(&prepared.tables, columns, !rows.large.is_empty());
    let found = transaction
        .query(&query, &rows.parameters(&consumer))
        .await?;
    found.iter().map(|row| row.try_get(0)).collect()
}
