//! Reads the deleted ids of a table, and spells them as the table does.

use std::collections::HashMap;

use geoclaim_common::{Fault, values::Cell};
use geoclaim_producer::source::IdColumns;
use geoclaim_table::{HeadBuilder, RowHead, RowSort, SortedBatches, by_id};
use serde_json::Value;

use super::DeletedIds;
use crate::{
    base::worker::Worker,
    release::{ReleaseFiles, ReleasedTable},
};

/// Number of deleted ids that are passed to their sorter at once.
const BATCH_ROWS: usize = 8_192;

/// Returns the id for an item of a list: a text, a number, or an array with the values of the key.
fn listed_id(item: &Value, columns: &IdColumns) -> Result<String, Fault> {
    let values = match item {
        Value::Array(values) => values.as_slice(),
        only => std::slice::from_ref(only),
    };
    let texts = Vec::from_iter(values.iter().map(Value::to_string));
    let cells = Vec::from_iter(texts.iter().map(|json| Cell::of_untyped(json)));
    let id = columns.id_of(&cells);
    id.map_err(|why| Fault::malformed(format!("cannot delete the id {item}: {why}")))
}

fn each_id(
    lists: Vec<DeletedIds>,
    columns: &IdColumns,
    worker: &Worker,
    mut visit: impl FnMut(String) -> Result<(), Fault>,
) -> Result<(), Fault> {
    for list in lists {
        match list {
            DeletedIds::File(source) => source.each_id(columns, worker.spool(), &mut visit)?,
            DeletedIds::Listed(_, items) => items
                .iter()
                .try_for_each(|item| visit(listed_id(item, columns)?))?,
        }
    }
    Ok(())
}

/// Replaces each id by the one that the table has for the same values of its key.
fn as_stored(
    ids: Vec<String>,
    columns: &IdColumns,
    (files, table): (&ReleaseFiles, &ReleasedTable),
    worker: &Worker,
) -> Result<Vec<String>, Fault> {
    if ids.is_empty() {
        return Ok(ids);
    }
    let mut stored: HashMap<String, Option<String>> =
        ids.iter().map(|id| (id.clone(), None)).collect();
    files.scan(table, worker).each_head(|old| {
        let usual = columns.id_of(&[Cell::Text(old.id.into())]);
        let Some(found) = usual.ok().and_then(|id| stored.get_mut(&id)) else {
            return Ok(());
        };
        found.replace(old.id.to_owned()).map_or(Ok(()), |other| {
            Err(super::needs_whole_table(&format!(
                "a deleted id can mean {other:?} or {:?}, whose keys have equal values",
                old.id
            )))
        })
    })?;
    let own = |id: String| stored.get(&id).cloned().flatten().unwrap_or(id);
    Ok(ids.into_iter().map(own).collect())
}

/// Reads the deleted ids of a table, and sorts them.
pub(super) fn sorted_ids(
    lists: Vec<DeletedIds>,
    columns: &IdColumns,
    table: (&ReleaseFiles, &ReleasedTable),
    worker: &Worker,
) -> Result<SortedBatches, Fault> {
    worker.begin("deleted ids read");
    let mut sorter = RowSort::of_heads(by_id, worker.spool());
    let mut heads = HeadBuilder::default();
    let mut add = |id: String| {
        heads.push(RowHead {
            id: &id,
            ..RowHead::default()
        });
        if heads.len() == BATCH_ROWS {
            sorter.push(std::mem::take(&mut heads).with_nulls(&Default::default()))?;
        }
        worker.count()
    };
    if columns.has_free_spelling() {
        let mut ids = Vec::new();
        each_id(lists, columns, worker, |id| {
            ids.push(id);
            worker.count()
        })?;
        let ids = as_stored(ids, columns, table, worker)?;
        worker.begin("deleted ids read");
        ids.into_iter().try_for_each(&mut add)?;
    } else {
        each_id(lists, columns, worker, &mut add)?;
    }
    sorter.push(heads.with_nulls(&Default::default()))?;
    sorter.finish()
}
