//! Compares rows in PostGIS with those that the sink would write.
//!
//! The server builds the values as for a write, so that its conversions cause no difference.

use geoclaim_common::Fault;
use tokio_postgres::{Error, Transaction, types::ToSql};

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
        let ids: Vec<&str> = batch.iter().map(|change| &*change.feature_id).collect();
        let foreign =
            owners::foreign_entries(&transaction, prepared, consumer, settings.binding, &ids)
                .await?;
        // The row of another owner does not belong to this copy, so it counts as absent.
        for (row, id) in stored.iter_mut().zip(ids) {
            if foreign.contains_key(id) {
                *row = StoredRow::Absent;
            }
        }
        compare_values(&transaction, prepared, consumer, &encoded, &mut stored).await?;
        transaction.commit().await.map(|()| stored)
    };

    let stored = compare.await.map_err(fault_of)?;
    Ok(stored
        .iter()
        .zip(batch)
        .map(|(row, change)| row.difference(change, settings.on_left))
        .collect())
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
    rows.iter()
        .map(|row| row.try_get(0).map(StoredRow::of))
        .collect()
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
    let mut indexes: Vec<usize> = (0..stored.len())
        .filter(|&index| stored[index] == StoredRow::Unmarked && encoded.is_storable(index))
        .collect();
    if indexes.is_empty() {
        return Ok(());
    }

    // The transaction has read the table, so nobody can change its columns now.
    let columns = columns::load(transaction, &prepared.tables)
        .await?
        .refusing_as(&prepared.columns);
    // A row differs in any case if writing it would add a column.
    let lacks_column =
        |index: &usize| columns::would_add(&columns, encoded.properties(*index).as_deref());
    if indexes.iter().any(lacks_column) && columns::may_add(transaction, &prepared.tables).await? {
        indexes.retain(|index| !lacks_column(index));
    }

    let verdicts = are_same(transaction, prepared, consumer, encoded, &columns, &indexes).await?;
    for (index, is_same) in indexes.into_iter().zip(verdicts) {
        stored[index] = match is_same {
            // Another writer has removed the row meanwhile.
            None => StoredRow::Absent,
            Some(true) => StoredRow::Same,
            Some(false) => StoredRow::Unmarked,
        };
    }
    Ok(())
}

/// Returns for each of these states whether its row has its values; `None` without a row.
async fn are_same(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    consumer: &str,
    encoded: &EncodedBatch<'_>,
    columns: &AttributeColumns,
    indexes: &[usize],
) -> Result<Vec<Option<bool>>, Error> {
    let rows = encoded.states(indexes, columns);
    upload::send(transaction, &rows.large).await?;
    let query = statements::compare_with(&prepared.tables, columns, !rows.large.is_empty());
    let verdicts = transaction
        .query(&query, &rows.parameters(&consumer))
        .await?;
    verdicts.iter().map(|row| row.try_get(0)).collect()
}
