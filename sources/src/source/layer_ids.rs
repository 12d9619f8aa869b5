//! Decides what identifies the rows of a layer.

use geoclaim_common::{Message, Setting};
use geoclaim_table::TableKey;

use super::{
    EarlierKey, FileOptions, Opening,
    gpkg::{GpkgTable, LayerRows, RowIds},
};
use crate::{identity::IdRule, read::NoteKind, table::SourceKey};

/// Decides what gives the rows their member `id`, and sets that in `rows`: the primary key, other
/// columns, or the row numbers. Returns the key of the source.
pub(super) fn identify(
    rows: &mut LayerRows,
    options: &FileOptions,
    opening: &Opening,
) -> Result<SourceKey, Message> {
    if options.as_areas {
        return Ok(SourceKey::default());
    }
    if let Some(key) = identify_copy(rows, opening)? {
        return Ok(key);
    }

    let rule = &opening.run.id_rule;
    let primary_key = rows.table.key_name.clone();
    let is_key_outside_properties =
        !primary_key.is_empty() && rows.table.column(&primary_key).is_none();
    // The user has named the primary key for the ids, so it must become a property. An empty prefix
    // makes its plain value the id.
    if is_key_outside_properties && rule.columns().contains(&primary_key) {
        rows.table.add_key_as_column();
        if rule.columns().len() == 1 {
            rows.ids = RowIds::Key(String::new());
        }
        return Ok(SourceKey::default());
    }

    // A web service can offer a better column for the ids. A dataset that already uses the primary
    // key keeps that.
    let keeps_primary_key =
        opening.run.earlier.key == EarlierKey::Columns(vec![primary_key.clone()]);
    if options.id_column.is_some() && !keeps_primary_key {
        rows.table.natural_key.clone_from(&options.id_column);
        rows.has_stored_keys = false;
        let kept = opening
            .choice
            .as_ref()
            .and_then(|choice| choice.kept.as_ref());
        if is_key_outside_properties && kept.is_some_and(|kept| kept.contains(&primary_key)) {
            rows.table.add_key_as_column();
        }
    }

    let (columns, mut preferred_key) = key_columns(rows, opening)?;
    if keeps_primary_key {
        preferred_key.extend(options.id_column.clone());
    }
    let mut key = SourceKey::of(names_of(&rows.table, &columns));

    // An export can number its rows anew. In a body, that number would look like a change.
    let needs_number =
        *rule == IdRule::Member || (*rule == IdRule::Content && rows.has_stored_keys);
    rows.ids = match columns[..] {
        [] if needs_number => {
            key.is_positional = !rows.has_stored_keys;
            if rows.has_stored_keys {
                key.columns.push(primary_key);
            }
            number_rows(rows, !preferred_key.is_empty(), opening)?
        }
        [] => RowIds::Absent,
        [index] => RowIds::Column(index),
        _ => RowIds::Joined(columns),
    };
    if preferred_key != key.columns {
        key.unused = preferred_key;
    }
    Ok(key)
}

/// Restores the ids of a layer that was pulled or exported from the table that is now pushed.
/// Returns `None` for any other layer.
fn identify_copy(rows: &mut LayerRows, opening: &Opening) -> Result<Option<SourceKey>, Message> {
    let earlier = &opening.run.earlier;
    let table = &mut rows.table;
    let Some(written) = &earlier.own_layer else {
        return Ok(None);
    };
    if !rows.has_stored_keys || !table.is_copy_of(&written.dataset)? {
        return Ok(None);
    }

    rows.ids = match &written.key {
        TableKey::Whole(_) if opening.run.id_rule.columns().is_empty() => {
            RowIds::Key(String::new())
        }
        TableKey::Whole(_) => return Ok(None),
        TableKey::Column(name) => {
            if *name == table.key_name {
                table.add_key_as_column();
            }
            let Some(index) = table.column(name) else {
                return Ok(None);
            };
            RowIds::Column(index)
        }
        TableKey::Text => {
            let Some(index) = table.column(&added_id_column_name(&written.columns)) else {
                return Ok(None);
            };
            table.added_ids = Some(table.columns.remove(index).stored_name);
            RowIds::Added
        }
    };

    let mut key = SourceKey {
        is_exported: true,
        ..SourceKey::default()
    };
    if let EarlierKey::Columns(names) = &earlier.key {
        key.columns.clone_from(names);
    }
    Ok(Some(key))
}

/// Returns the name that a copy gives to its column for ids that are texts.
fn added_id_column_name(columns: &[String]) -> String {
    let numbered = (2..).map(|number| format!("id_{number}"));
    std::iter::once("id".to_owned())
        .chain(numbered)
        .find(|name| {
            !columns
                .iter()
                .any(|column| column.eq_ignore_ascii_case(name))
        })
        .unwrap_or_default()
}

fn indices_of(table: &GpkgTable, names: &[String]) -> Option<Vec<usize>> {
    names.iter().map(|name| table.column(name)).collect()
}

fn names_of(table: &GpkgTable, indices: &[usize]) -> Vec<String> {
    indices
        .iter()
        .map(|index| table.columns[*index].schema.name.clone())
        .collect()
}

/// Returns the indices of the columns with the ids, and the names of those that a new dataset would
/// use. An existing dataset keeps its earlier key if it can.
fn key_columns(rows: &LayerRows, opening: &Opening) -> Result<(Vec<usize>, Vec<String>), Message> {
    let table = &rows.table;
    let mut natural_key_columns = Vec::new();
    if let Some(index) = table.column(table.natural_key.as_deref().unwrap_or("id"))
        && !rows.has_stored_keys
        && table.is_unique(index)?
    {
        natural_key_columns.push(index);
    }
    if !opening.run.wants_batches
        || !matches!(opening.run.id_rule, IdRule::Member | IdRule::Content)
    {
        return Ok((natural_key_columns, Vec::new()));
    }

    let declared = indices_of(table, &table.declared_key).unwrap_or_default();
    let mut is_usable = !declared.is_empty();
    for index in &declared {
        is_usable &= table.is_complete(*index)?;
    }
    let preferred = if is_usable {
        declared
    } else {
        natural_key_columns.clone()
    };
    let preferred_names = names_of(table, &preferred);

    let chosen = match &opening.run.earlier.key {
        EarlierKey::Unknown => natural_key_columns,
        EarlierKey::Open => preferred,
        EarlierKey::Absent => Vec::new(),
        // An empty list stands for the primary key, which is no property.
        EarlierKey::Columns(names) if rows.has_stored_keys && *names == [&*table.key_name] => {
            Vec::new()
        }
        // If a value is now missing or repeated, that row is faulty.
        EarlierKey::Columns(names) => indices_of(table, names).unwrap_or(preferred),
    };
    Ok((chosen, preferred_names))
}

/// Identifies the rows by their primary keys or row numbers. These get a prefix if an earlier
/// source of the run has one of them.
fn number_rows(
    rows: &LayerRows,
    has_preferred_key: bool,
    opening: &Opening,
) -> Result<RowIds, Message> {
    let Opening { name, notes, .. } = opening;
    if !rows.has_stored_keys && !has_preferred_key {
        notes.add(NoteKind::RowNumbers, name);
    } else if rows.has_stored_keys && rows.table.column("id").is_some() {
        let choice = format!(
            "the features of {name} are identified by its primary key, and not by its column \"id\""
        );
        notes.add(NoteKind::Choice, Setting::IdRule.after(choice));
    }

    let mut so_far = opening.run.so_far();
    let prefix = so_far.prefix_of(name, |earlier| {
        rows.table
            .has_key(|key| earlier.numbers.has(key) || earlier.ids.has(key))
    })?;
    if !prefix.is_empty() {
        notes.add(
            NoteKind::PrefixedIds,
            message!("{name} begin with {prefix:?}"),
        );
    }
    Ok(RowIds::Key(prefix))
}
