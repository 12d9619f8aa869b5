//! Decides what identifies the rows of a layer.

use geoclaim_common::Setting;
use geoclaim_table::TableKey;

use super::{
    EarlierKey, FileOptions, Opening,
    gpkg::{GpkgTable, LayerRows, RowIds},
};
use crate::{identity::IdRule, read::NoteKind, table::SourceKey};

/// Gives the rows their ids, and returns their key.
pub(super) fn identify(
    rows: &mut LayerRows,
    options: &FileOptions,
    opening: &Opening,
) -> Result<SourceKey, String> {
    if options.as_areas {
        return Ok(SourceKey::default());
    }
    if let Some(key) = identify_own(rows, opening)? {
        return Ok(key);
    }
    let rule = &opening.run.id_rule;
    let own_key = rows.table.key_name.clone();
    let lacks_column = !own_key.is_empty() && rows.table.column(&own_key).is_none();
    if lacks_column && rule.columns().contains(&own_key) {
        rows.table.add_key_as_column();
        if rule.columns().len() == 1 {
            rows.ids = RowIds::Key(String::new());
        }
        return Ok(SourceKey::default());
    }
    let keeps_own_key = opening.run.earlier.key == EarlierKey::Columns(vec![own_key.clone()]);
    if options.id_column.is_some() && !keeps_own_key {
        rows.table.natural_key.clone_from(&options.id_column);
        rows.has_stored_keys = false;
        let kept = opening.choice.as_ref().and_then(|it| it.kept.as_ref());
        if lacks_column && kept.is_some_and(|it| it.contains(&own_key)) {
            rows.table.add_key_as_column();
        }
    }
    let (columns, mut better) = key_columns(rows, opening)?;
    if keeps_own_key {
        better.extend(options.id_column.clone());
    }
    let mut key = SourceKey::of(
        columns
            .iter()
            .map(|at| rows.table.columns[*at].1.name.clone()),
    );
    // An export can number its rows anew. In a body, that number would look like a change.
    let needs_number =
        *rule == IdRule::Member || (*rule == IdRule::Content && rows.has_stored_keys);
    rows.ids = match columns[..] {
        [] if needs_number => {
            key.is_positional = !rows.has_stored_keys;
            key.columns.extend(rows.has_stored_keys.then_some(own_key));
            numbered(rows, !better.is_empty(), opening)?
        }
        [] => RowIds::Absent,
        [at] => RowIds::Column(at),
        _ => RowIds::Joined(columns),
    };
    if better != key.columns {
        key.unused = better;
    }
    Ok(key)
}

/// Gives a layer that was pulled or exported from the table of a push its ids back. Returns `None` for another layer.
fn identify_own(rows: &mut LayerRows, opening: &Opening) -> Result<Option<SourceKey>, String> {
    let earlier = &opening.run.earlier;
    let table = &mut rows.table;
    let Some(own) = &earlier.own_layer else {
        return Ok(None);
    };
    if !rows.has_stored_keys || !table.is_copy_of(&own.dataset)? {
        return Ok(None);
    }
    rows.ids = match &own.key {
        TableKey::Whole(_) if opening.run.id_rule.columns().is_empty() => {
            RowIds::Key(String::new())
        }
        TableKey::Whole(_) => return Ok(None),
        TableKey::Column(name) => {
            if *name == table.key_name {
                table.add_key_as_column();
            }
            let Some(at) = table.column(name) else {
                return Ok(None);
            };
            RowIds::Column(at)
        }
        TableKey::Text => {
            let Some(at) = table.column(&added_name(&own.columns)) else {
                return Ok(None);
            };
            table.added_ids = Some(table.columns.remove(at).0);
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
fn added_name(columns: &[String]) -> String {
    let numbered = (2..).map(|number| format!("id_{number}"));
    let mut names = std::iter::once("id".to_owned()).chain(numbered);
    let is_free = |name: &String| {
        !columns
            .iter()
            .any(|column| column.eq_ignore_ascii_case(name))
    };
    names.find(is_free).unwrap_or_default()
}

fn places(table: &GpkgTable, names: &[String]) -> Option<Vec<usize>> {
    names.iter().map(|it| table.column(it)).collect()
}

/// Returns the indices of the columns with the ids, and the names of those that a new dataset would take.
fn key_columns(rows: &LayerRows, opening: &Opening) -> Result<(Vec<usize>, Vec<String>), String> {
    let table = &rows.table;
    let mut usual = Vec::new();
    if let Some(at) = table.column(table.natural_key.as_deref().unwrap_or("id"))
        && !rows.has_stored_keys
        && table.is_unique(at)?
    {
        usual.push(at);
    }
    if !opening.run.wants_batches
        || !matches!(opening.run.id_rule, IdRule::Member | IdRule::Content)
    {
        return Ok((usual, Vec::new()));
    }
    let declared = places(table, &table.declared_key).unwrap_or_default();
    let mut is_fit = !declared.is_empty();
    for at in &declared {
        is_fit &= table.is_complete(*at)?;
    }
    let best = if is_fit { declared } else { usual.clone() };
    let names = Vec::from_iter(best.iter().map(|at| table.columns[*at].1.name.clone()));
    let chosen = match &opening.run.earlier.key {
        EarlierKey::Unknown => usual,
        EarlierKey::Open => best,
        EarlierKey::Absent => Vec::new(),
        EarlierKey::Columns(names) if rows.has_stored_keys && *names == [&*table.key_name] => {
            Vec::new()
        }
        // If a value is now missing or repeated, that row is faulty.
        EarlierKey::Columns(names) => places(table, names).unwrap_or(best),
    };
    Ok((chosen, names))
}

/// Identifies the rows by their numbers, which stay apart from those of earlier sources.
fn numbered(rows: &LayerRows, has_better_key: bool, opening: &Opening) -> Result<RowIds, String> {
    let Opening { name, notes, .. } = opening;
    if !rows.has_stored_keys && !has_better_key {
        notes.add(NoteKind::RowNumbers, name);
    } else if rows.has_stored_keys && rows.table.column("id").is_some() {
        let choice = format!(
            "the features of {name} are identified by its primary key, and not by its column \"id\""
        );
        notes.add(NoteKind::Choice, Setting::IdRule.after(choice));
    }
    let mut earlier = opening.run.so_far();
    let prefix = earlier.prefix_of(name, |it| {
        rows.table
            .has_key(|key| it.numbers.has(key) || it.ids.has(key))
    })?;
    if !prefix.is_empty() {
        notes.add(
            NoteKind::PrefixedIds,
            format_args!("{name} begin with {prefix:?}"),
        );
    }
    Ok(RowIds::Key(prefix))
}
