//! Adds the new features of a load or a large batch, many with each statement.
//!
//! Another thread encodes the rows meanwhile, because SQLite has only one writer.

use std::sync::mpsc;

use rusqlite::{Result, ToSql};

use super::{
    connection::{LayerConnection, placeholders},
    declaration::without_triggers,
    index, ledger,
    parameter::SqlParameter,
    row::{FIXED, LayerRow, WantedRow, full},
    settings::WriteSettings,
    table::FeatureTable,
    values::values,
};
use crate::sink::{
    Change,
    attributes::{FeatureAttributes, attributes},
    overrule::WriteMode,
};

/// Maximum length of a body, in bytes. SQLite copies the geometries of such a statement.
pub(super) const BODY_BYTES: u64 = 64 << 10;

/// Maximum number of rows in a statement.
const STATEMENT_ROWS: usize = 50;

/// Maximum number of values in a statement of SQLite.
const STATEMENT_VALUES: usize = 32_766;

/// Number of rows that the threads exchange at once.
const EXCHANGED_ROWS: usize = 5 * STATEMENT_ROWS;

struct NewRow<'a> {
    /// Index of its change.
    index: usize,
    row: LayerRow<'a>,
    fixed: [SqlParameter<'a>; FIXED.len()],
    attributes: FeatureAttributes<'a>,
}

/// Adds the small features of a batch that have no row, no last change and no recorded event. Returns
/// for each change whether it has been applied.
pub(super) fn add_new(
    table: &mut FeatureTable<'_>,
    settings: &WriteSettings,
    dataset: Option<i64>,
    batch: &[Change],
    mode: WriteMode,
) -> Result<Vec<bool>> {
    let transaction = table.transaction();
    let consumer = &settings.consumer;
    let mut is_added = vec![false; batch.len()];
    let candidates = mode.bulk_candidates(batch, BODY_BYTES);
    // Outside a load, the bulk insert turns triggers off, but those of a user must fire.
    if candidates.is_empty() || (mode == WriteMode::Apply && has_user_trigger(transaction)?) {
        return Ok(is_added);
    }
    let indexes = find_new(transaction, consumer, batch, candidates)?;
    if indexes.is_empty() {
        return Ok(is_added);
    }

    let (sender, encoded) = mpsc::sync_channel(8);
    // The rows go back to the thread that has allocated them, which frees them faster.
    let (give_back, used) = mpsc::channel();
    std::thread::scope(|scope| {
        std::thread::Builder::new()
            .name("geoclaim-encoder".into())
            .spawn_scoped(scope, move || {
                for indexes in indexes.chunks(EXCHANGED_ROWS) {
                    let rows: Result<Vec<_>> = indexes
                        .iter()
                        .filter_map(|index| encode(batch, *index, settings).transpose())
                        .collect();
                    if sender.send(rows).is_err() {
                        break;
                    }
                    used.try_iter().for_each(drop);
                }
            })
            .map_err(full)?;

        let mut count = 0;
        let write = || -> Result<()> {
            for rows in encoded {
                let rows = rows?;
                insert(table, &rows)?;
                for rows in rows.chunks(STATEMENT_ROWS) {
                    let changes: Vec<_> = rows.iter().map(|row| &batch[row.index]).collect();
                    ledger::store_first(transaction, consumer, &changes, dataset, mode)?;
                }
                for row in &rows {
                    is_added[row.index] = true;
                }
                count += rows.len() as i64;
                let _ = give_back.send(rows);
            }
            Ok(())
        };
        if mode == WriteMode::Apply {
            // A trigger of the index would copy each row, and save a page in the statement journal for it.
            without_triggers(transaction, write)?;
            index::add_newest(transaction, count)?;
            ledger::record_newest(transaction, count)?;
        } else {
            // A load writes no ledger entries: the last change of each feature stands for one.
            write()?;
        }
        Ok(is_added)
    })
}

/// Returns whether the layer or the bookkeeping has a trigger besides those of the spatial index. It must
/// fire, and can rely on the order of the events.
pub(super) fn has_user_trigger(transaction: LayerConnection<'_>) -> Result<bool> {
    const FIND: &str =
        "SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND name NOT GLOB 'rtree_*_geom_*'
      AND (tbl_name = {features_name} COLLATE NOCASE OR tbl_name LIKE 'geoclaim%')";
    transaction.prepare_cached(FIND)?.exists([])
}

/// Returns the candidates that are states of new features.
fn find_new(
    transaction: LayerConnection<'_>,
    consumer: &str,
    batch: &[Change],
    candidates: Vec<usize>,
) -> Result<Vec<usize>> {
    const LAST: &str = "SELECT max(coalesce((SELECT max(feature_id) FROM {features}), ''),
        coalesce((SELECT max(feature_id) FROM {geoclaim_features}), '')),
      coalesce((SELECT max(event_id) FROM {geoclaim_ledger} WHERE consumer = ?1), '')";
    const FIND: &str = "SELECT 1 FROM {geoclaim_features} WHERE feature_id = ?3
      UNION ALL SELECT 1 FROM {features} WHERE feature_id = ?3
      UNION ALL SELECT 1 FROM {geoclaim_ledger} WHERE consumer = ?1 AND event_id = ?2 AND feature_id = ?3";
    // A load comes in the order of the ids, so most of them need no lookup. A row that was added by
    // hand can have an id that is no text.
    let last: Option<(String, String)> =
        transaction.query_row(LAST, [consumer], |row| Ok(row.try_into().ok()))?;
    let mut find = transaction.prepare_cached(FIND)?;

    let mut indexes = Vec::new();
    for index in candidates {
        let change = &batch[index];
        let is_later = last.as_ref().is_some_and(|(feature, event)| {
            change.feature_id > *feature && change.event_id > *event
        });
        let key = [consumer, &change.event_id, &change.feature_id];
        if change.state().is_some() && (is_later || !find.exists(key)?) {
            indexes.push(index);
        }
    }
    Ok(indexes)
}

/// Returns the row of a change; `None` if the GeoPackage cannot store it.
fn encode<'a>(
    batch: &'a [Change],
    index: usize,
    settings: &WriteSettings,
) -> Result<Option<NewRow<'a>>> {
    let change = &batch[index];
    let WantedRow::Row(row) = WantedRow::of(change, change.version, &settings.spool)? else {
        return Ok(None);
    };
    Ok(Some(NewRow {
        index,
        fixed: row.fixed(),
        attributes: attributes(row.properties),
        row,
    }))
}

/// Inserts rows in runs that need no change of the table between their rows.
fn insert(table: &mut FeatureTable<'_>, mut rows: &[NewRow<'_>]) -> Result<()> {
    while let Some(first) = rows.first() {
        // The table changes between the same rows as if they were written one by one.
        table.admit(&first.row, &first.attributes)?;
        let width = 1 + FIXED.len() + table.columns().iter().count();
        let max_rows = STATEMENT_ROWS.min(STATEMENT_VALUES / width);
        let followers = rows[1..]
            .iter()
            .take(max_rows - 1)
            .take_while(|new| table.fits(&first.row, &new.row, &new.attributes))
            .count();
        let (run, rest) = rows.split_at(1 + followers);

        // Statements of other lengths would each have to be prepared.
        let statement_rows = if run.len() == max_rows { max_rows } else { 1 };
        for rows in run.chunks(statement_rows) {
            insert_at_once(table, rows, width)?;
        }
        for new in run {
            table.extend(&new.row);
        }
        rows = rest;
    }
    Ok(())
}

/// Inserts rows of `width` values with one statement.
fn insert_at_once(table: &FeatureTable<'_>, rows: &[NewRow<'_>], width: usize) -> Result<()> {
    let sql = format!(
        "{} {}",
        table.insert_start(),
        placeholders(width, rows.len())
    );
    let mut statement = table.transaction().file.prepare_cached(&sql)?;

    let mut number = 0;
    let mut bind = |value: &dyn ToSql| {
        number += 1;
        statement.raw_bind_parameter(number, value)
    };
    for new in rows {
        bind(&table.geometry(&new.row)?.as_deref())?;
        new.fixed.iter().try_for_each(|value| bind(value))?;
        values(table.columns(), &new.attributes).try_for_each(|value| bind(&value))?;
    }
    statement.raw_execute().map(drop)
}
