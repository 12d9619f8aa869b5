//! Finds the column of a property whose entry in `geoclaim_columns` is lost.

use geoclaim_common::{Fault, plumbing::TransactionClient};
use tokio_postgres::{Error, error::SqlState};

use crate::{
    postgres::fault_of,
    sink::{
        attributes::{ColumnChange, quoted},
        tables::LayerTables,
    },
};

/// Adds the first of these columns that has the values of its property to `geoclaim_columns` again.
/// Returns whether there is one.
pub(super) async fn adopt(
    client: &mut TransactionClient,
    tables: &LayerTables,
    candidates: &[ColumnChange],
) -> Result<bool, Fault> {
    for lost in candidates {
        match try_column(client, tables, lost).await {
            Ok(true) => return Ok(true),
            Err(error) if matches!(error.code(), None | Some(&SqlState::LOCK_NOT_AVAILABLE)) => {
                return Err(fault_of(error));
            }
            // The column of a user can have values that cannot be compared.
            _ => {}
        }
    }
    Ok(false)
}

/// Lists a column again if it has the value of the property in each row with one. Returns whether
/// it has.
async fn try_column(
    client: &mut TransactionClient,
    tables: &LayerTables,
    ColumnChange {
        property, column, ..
    }: &ColumnChange,
) -> Result<bool, Error> {
    let name = quoted(&column.name);
    let features = tables.table("features");
    let columns = tables.table("geoclaim_columns");

    // The row converts the text to the type of the column. As text, a number or a list has another form
    // in `properties` than it was published with.
    let has_values = format!(
        "SELECT bool_and((CASE
           WHEN {name} = (jsonb_populate_record(stored.*, jsonb_build_object($2::text, properties ->> $1))).{name} THEN true
           ELSE {name}::text::jsonb = properties -> $1 END) IS TRUE) IS TRUE
         FROM {features} AS stored WHERE properties ->> $1::text IS NOT NULL"
    );
    let transaction = client.transaction().await?;
    let row = transaction
        .query_one(&has_values, &[property, &column.name])
        .await?;
    if !row.try_get::<_, bool>(0)? {
        return Ok(false);
    }

    // A row can have lost the property while the column was unlisted.
    let list = format!(
        "WITH cleared AS (UPDATE {features} SET {name} = NULL
           WHERE {name} IS NOT NULL AND properties IS NOT NULL AND properties ->> $1::text IS NULL)
         INSERT INTO {columns} VALUES ($1, $2, $3) ON CONFLICT (property) DO NOTHING"
    );
    transaction
        .execute(&list, &[property, &column.name, &column.kind.name()])
        .await?;
    transaction.commit().await.map(|()| true)
}
