//! Records the fingerprints of numbered rows before a change, and keeps them with the values that are set aside.

use geoclaim_common::Fault;

use super::{
    super::{
        change::{RowScope, TableChange},
        layout::TableLayout,
        ownership::FeatureScope,
    },
    aside_table::AsideTable,
    database::{BATCH_ROWS, OwnDatabase, json, parameter_table},
    fingerprints::{FingerprintedRow, FingerprintedRows, RowNumber},
    layer::OwnLayer,
    likeness,
};

/// Stands in the column `compared` of an entry whose number alone does not identify its feature.
const STALE: &str = "[]";

/// The values that are set aside for one feature whose id is a row number.
pub(super) struct NumberedEntry {
    /// Number of the entry itself.
    pub(super) number: i64,
    pub(super) id: RowNumber,
    pub(super) row: FingerprintedRow,
}

/// Reads the features of this scope that have values set aside under an integer id. For these, the
/// column `likeness` has the fingerprints as JSON.
pub(super) async fn read_entries<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
) -> Result<Vec<NumberedEntry>, Fault> {
    let Some(aside_table) = AsideTable::find(layer.database, layer.tables).await? else {
        return Ok(Vec::new());
    };
    let query = format!(
        "SELECT DISTINCT CAST(entry AS TEXT), id, digest, likeness FROM {} WHERE origin = $1 AND compared IN ('', '{STALE}')",
        aside_table.table
    );
    let rows = layer.database.query_all(&query, &[&scope.origin]).await?;

    let entries = rows.iter().filter_map(|row| {
        Some(NumberedEntry {
            number: row[0].parse().ok()?,
            id: RowNumber::parse(&row[1])?,
            row: FingerprintedRow::new(
                row[2].parse().ok(),
                serde_json::from_str(&row[3]).unwrap_or_default(),
            ),
        })
    });
    Ok(entries.collect())
}

/// Stores the fingerprints of some entries, which then no longer return by their id alone.
pub(super) async fn save_entries<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    entries: &[NumberedEntry],
) -> Result<(), Fault> {
    let (table, _) = layer.database.find_aside_table(layer.tables).await?;
    let update = format!(
        "UPDATE {table} SET likeness = sent.c1, compared = '{STALE}' FROM {} WHERE entry = CAST(sent.c0 AS bigint)",
        parameter_table(D::DIALECT, 2)
    );
    for batch in entries.chunks(BATCH_ROWS) {
        let parameter_rows: Vec<_> = batch
            .iter()
            .map(|entry| (entry.number, json(&entry.row.fingerprints)))
            .collect();
        layer
            .database
            .query_all(&update, &[&json(&parameter_rows)])
            .await?;
    }
    Ok(())
}

/// Stores the fingerprints of their rows with the entries whose number is at least `first`.
pub(super) async fn store_fingerprints<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    first: i64,
    rows: &FingerprintedRows,
) -> Result<(), Fault> {
    let mut entries = read_entries(layer, scope).await?;
    entries.retain(|entry| entry.number >= first && rows.contains_key(&entry.id));
    for entry in &mut entries {
        entry.row = rows[&entry.id];
    }
    save_entries(layer, &entries).await
}

/// Returns the columns that outlast a change, and the fingerprints of the rows in them. Returns
/// `None` if the change touches no value of the user in a numbered row, and none is set aside.
pub(super) async fn read_fingerprints_before<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
) -> Result<Option<(Vec<String>, FingerprintedRows)>, Fault> {
    let scope = &change.lineage.before;
    let filled = if change.scope == RowScope::Changes {
        let ids = (change.rows)().map(|row| Ok(row?.id));
        layer.filled_among(ids).await?
    } else {
        layer.filled_rows().await?
    };
    let has_numbers = filled.iter().any(|row| RowNumber::parse(&row.id).is_some());
    if !has_numbers && read_entries(layer, scope).await?.is_empty() {
        return Ok(None);
    }

    let new_columns = likeness::compared_columns(&TableLayout::new(change.shape, D::DIALECT));
    let mut columns = likeness::compared_columns(layer.layout);
    columns
        .retain(|name| new_columns.contains(name) && likeness::column_text(layer, name).is_some());
    let rows = likeness::read_fingerprints(layer, &columns, scope).await?;
    Ok(Some((columns, rows)))
}
