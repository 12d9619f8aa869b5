//! Reads the deleted ids of a table, and spells them as the table does.

use std::collections::HashMap;

use geoclaim_common::{Fault, values::Cell};
use geoclaim_producer::source::{FileIds, IdColumns};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{HeadBuilder, RowHead, RowSort, SortedBatches, by_id};
use serde_json::Value;

use super::DeletedIds;
use crate::release::{ReleaseFiles, ReleasedTable};

/// Number of deleted ids that are passed to their sorter at once.
const BATCH_ROWS: usize = 8_192;

/// Returns the id for an item of a list: a text, a number, or an array with the values of the key.
fn listed_id(item: &Value, columns: &IdColumns) -> Result<String, Fault> {
    let values = match item {
        Value::Array(values) => values.as_slice(),
        only => std::slice::from_ref(only),
    };
    let texts: Vec<_> = values.iter().map(Value::to_string).collect();
    let cells: Vec<_> = texts.iter().map(|json| Cell::of_untyped(json)).collect();
    columns
        .id_of(&cells)
        .map_err(|why| Fault::malformed(message!("cannot delete the id {item}: {why}")))
}

/// Replaces each id by the one that the table has for the same values of its key, which can be written
/// differently. The number beside an id is the index of its list.
fn respell_as_stored(
    ids: Vec<(String, u8)>,
    columns: &IdColumns,
    files: &ReleaseFiles,
    table: &ReleasedTable,
    worker: &Worker,
) -> Result<Vec<(String, u8)>, Fault> {
    if ids.is_empty() {
        return Ok(ids);
    }

    // From each normalized id to the stored one.
    let mut stored: HashMap<String, Option<String>> =
        ids.iter().map(|(id, _)| (id.clone(), None)).collect();
    files.scan(table, worker).each_head(|old| {
        let normalized = columns.id_of(&[Cell::Text(old.id.into())]);
        let Some(stored_id) = normalized.ok().and_then(|id| stored.get_mut(&id)) else {
            return Ok(());
        };
        if let Some(other) = stored_id.replace(old.id.to_owned()) {
            return Err(super::needs_whole_table(&format!(
                "a deleted id can mean {other:?} or {:?}, whose keys have equal values",
                old.id
            )));
        }
        Ok(())
    })?;

    Ok(ids
        .into_iter()
        .map(|(id, list)| (stored.get(&id).cloned().flatten().unwrap_or(id), list))
        .collect())
}

/// Reads the deleted ids of a table, and sorts them. The field `rank` of each row is the index of
/// its list; 255 stands for all further lists too. Also returns where each list has its ids.
pub(super) fn read_sorted_ids(
    lists: Vec<DeletedIds>,
    columns: &IdColumns,
    named_columns: &[String],
    files: &ReleaseFiles,
    table: &ReleasedTable,
    worker: &Worker,
) -> Result<(SortedBatches, Vec<FileIds>), Fault> {
    worker.begin("deleted ids read");
    let mut sorter = RowSort::of_heads(by_id, worker.spool());
    let mut heads = HeadBuilder::default();
    let mut add = |id: String, list_index: u8| -> Result<(), Fault> {
        heads.push(RowHead {
            id: &id,
            rank: list_index,
            ..RowHead::default()
        });
        if heads.len() == BATCH_ROWS {
            sorter.push(std::mem::take(&mut heads).with_nulls(&Default::default()))?;
        }
        Ok(())
    };

    // Ids with several possible spellings wait until the index shows the stored one.
    let mut ambiguous_ids = Vec::new();
    let mut origins = Vec::new();
    for list in lists {
        let list_index = origins.len().try_into().unwrap_or(u8::MAX);
        let mut visit = |id: String| -> Result<(), Fault> {
            if columns.has_free_spelling() {
                ambiguous_ids.push((id, list_index));
            } else {
                add(id, list_index)?;
            }
            worker.count()
        };
        origins.push(match list {
            DeletedIds::File(source) => {
                source.each_id(columns, named_columns, worker.spool(), visit)?
            }
            DeletedIds::Listed(_, items) => {
                let mut origin = FileIds::default();
                origin.file += "the list";
                for item in &items {
                    let id = listed_id(item, columns)?;
                    origin.add(&id);
                    visit(id)?;
                }
                origin
            }
        });
    }

    for (id, list_index) in respell_as_stored(ambiguous_ids, columns, files, table, worker)? {
        add(id, list_index)?;
    }
    // The rows have only ids, so there is no column to fill with nulls.
    sorter.push(heads.with_nulls(&Default::default()))?;
    Ok((sorter.finish()?, origins))
}

/// Returns the number of different ids.
pub(super) fn count_distinct(ids: &SortedBatches) -> Result<u64, Fault> {
    ids.all().try_fold(0, |count, rows| {
        // The rows with one id are in one batch.
        let rows = rows?;
        let distinct = (0..rows.len())
            .filter(|&row| row == 0 || rows.id(row) != rows.id(row - 1))
            .count();
        Ok(count + distinct as u64)
    })
}

/// Returns the warning for the first list that has ids, but none that the table has.
pub(super) fn warning_of_unknown_ids(lists: &[FileIds], have_known_ids: &[bool]) -> Option<String> {
    let (file, id) = lists
        .iter()
        .zip(have_known_ids)
        .filter(|(_, has_known_id)| !**has_known_id)
        .find_map(|(list, _)| Some((&list.file, list.first.as_ref()?)))?;
    Some(format!(
        "{file} deletes nothing, because the table has none of its ids, such as \"{id:.80}\"; check that they are written as in the table, and that no title is above them"
    ))
}
