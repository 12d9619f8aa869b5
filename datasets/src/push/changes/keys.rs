//! Makes sure that upserts and deletions identify their rows as the table does, although they come in another format.

use geoclaim_common::{
    Fault, FaultKind, NoteKind, Setting,
    schema::ColumnType,
    values::{CellType, Spelling},
};
use geoclaim_producer::{
    IdRule,
    publish::table::SourceFacts,
    source::{FileIds, IdColumns, IdPlace, IdSpelling},
};
use geoclaim_table::{RowHead, TableKey};

use super::needs_whole_table;
use crate::{
    push::{draft::table::StagedInput, input::tables::InputTable, schema::ids::describe_id_source},
    release::{IdSource, ReleasedTable},
};

/// Returns the columns that the ids of a table are made from. It need not have them.
fn key_of(table: &ReleasedTable) -> Vec<String> {
    match (table.id_source(), &table.schema.key) {
        (Some(IdSource::Key(names)), _) => names,
        (_, TableKey::Column(name)) => vec![name.clone()],
        _ => Vec::new(),
    }
}

fn refusal_of_other_ids(table: &ReleasedTable, cause: &str) -> Fault {
    let source = table.id_source().unwrap_or(IdSource::Member);
    let detail = message!(
        "cannot push the changes: the ids of the table come from {}, and {cause}; nothing was sent; hint: give the upserts the ids of the table, and name the column with them",
        describe_id_source(&source)
    );
    Fault::new(FaultKind::Rejected, detail).about(Setting::IdColumns)
}

/// Replaces the advice to choose the ids, which would suit only a whole table.
pub(super) fn with_advice_for_ids(table: &ReleasedTable, fault: Fault) -> Fault {
    if fault.kind != FaultKind::Malformed || !fault.settings().contains(&Setting::IdRule) {
        return fault;
    }
    let cause = fault.message.statement();
    let source = describe_id_source(&table.id_source().unwrap_or(IdSource::Member));
    let detail = message!(
        "{cause}; hint: the ids of the table come from {source}, so give the upserts a column with these, and name it"
    );
    Fault::malformed(detail).about(Setting::IdColumns)
}

/// Returns the rule that finds the ids of a table in its upserts, and the rule that the job
/// requests, if that applies to this table. Refuses a table whose ids are row numbers or digests of
/// the content.
pub(super) fn id_rules_for_changes(
    table: &ReleasedTable,
    input: &InputTable,
) -> Result<(IdRule, Option<IdRule>), Fault> {
    let remembered = table.rules.id_rule();
    let is_numbered = matches!(
        table.id_source(),
        Some(IdSource::Positions | IdSource::Mixed)
    );
    if is_numbered || matches!(remembered, IdRule::Index | IdRule::Content) {
        return Err(needs_whole_table(
            "the ids of the table come from the positions or the content of its rows, so a changed row has none",
        ));
    }

    let columns = table.column_names();
    let key = key_of(table);
    // The upserts can have another format, with other default ids, so the rule names the key.
    let rule = if remembered == IdRule::Member && key.iter().all(|name| columns.contains(name)) {
        IdRule::of_columns(key)
    } else {
        remembered.clone()
    };

    let Some(requested) = input.id_rule.clone().or(input.general_id_rule.clone()) else {
        return Ok((rule, None));
    };
    let names = requested.columns();
    let is_added = !names.is_empty() && names.iter().all(|name| !columns.contains(name));
    // Ids that are in no column of the table can come in an added one, and deleted ids always can.
    if is_added && rule == IdRule::Member {
        Ok((requested.clone(), Some(requested)))
    } else if requested == rule || requested == remembered || is_added {
        Ok((rule, Some(requested)))
    } else if input.id_rule.is_none() {
        // A rule for all tables can be meant for the others, so it is no error here.
        Ok((rule, None))
    } else {
        Err(refusal_of_other_ids(table, "the push names another source"))
    }
}

/// Describes where a source of upserts has its ids, for later checks and messages. Reads its rows
/// only as long as the ids look like row numbers.
fn origin_of(source: &SourceFacts, name: &str, upserts: &StagedInput) -> Result<FileIds, Fault> {
    let mut origin = FileIds {
        file: source.name.clone(),
        name: name.to_owned(),
        ..FileIds::default()
    };
    let batches = upserts.rows.batches.iter();
    for batch in batches.filter(|batch| batch.source().name == source.name) {
        let rows = upserts.rows.read(batch)?;
        if origin.first.is_none() && !rows.is_empty() {
            origin.place = match source.schema {
                // Only GeoJSON has no schema. The flag says whether its ids are texts.
                None => IdPlace::Members(rows.head(0).flags & RowHead::NUMBER_ID == 0),
                Some(_) if source.spelling == Spelling::Layer => IdPlace::RowKey,
                Some(_) => IdPlace::Columns,
            };
        }

        for row in 0..rows.len() {
            origin.add(rows.id(row));
        }
        // `count` becomes `None` once the ids do not count up from 0 or 1.
        if origin.count.is_none() {
            break;
        }
    }
    Ok(origin)
}

/// Describes where each source of upserts has its ids, if its format has supplied them: as the key
/// of a layer, or as the member `id`. Such ids can be mere row numbers, which `FileIds::check` then
/// detects. Refuses a source whose ids cannot be those of the table.
pub(super) fn origins_of_upserts(
    table: &ReleasedTable,
    rule: &IdRule,
    upserts: &StagedInput,
) -> Result<Vec<FileIds>, Fault> {
    let columns = table.column_names();
    // The ids of a layer get a prefix if its row numbers collide with ids of an earlier source.
    let is_prefixed = upserts
        .notes
        .iter()
        .any(|note| note.kind == NoteKind::PrefixedIds);

    let mut origins = Vec::new();
    // An export of geoclaim brings the ids of the table, and needs no check.
    for source in upserts
        .facts
        .sources
        .iter()
        .filter(|source| !source.key.is_exported)
    {
        // With any rule but `Member`, the ids come from named columns, and not from the format.
        if *rule != IdRule::Member {
            // The key of a layer can have the name of the column with the ids.
            let layer_key = source
                .schema
                .as_ref()
                .and_then(|schema| schema.id_column.clone());
            if source.spelling == Spelling::Layer && rule.columns() == layer_key.as_slice() {
                origins.push(origin_of(source, &rule.columns().join(","), upserts)?);
            }
            continue;
        }

        if source.key.is_positional || is_prefixed {
            let cause = format!("those of {} are only row numbers", source.name);
            return Err(refusal_of_other_ids(table, &cause));
        }
        // Under `Member`, no column of the table has its ids, so a key in one gives other ids.
        if let Some(name) = source
            .key
            .columns
            .iter()
            .find(|name| columns.contains(name))
        {
            let cause = format!(
                "those of {} would come from the column {name:?}",
                source.name
            );
            return Err(refusal_of_other_ids(table, &cause));
        }

        let name = match &source.key.columns[..] {
            // Without key columns, the ids are the members `id` of GeoJSON.
            [] => "id".to_owned(),
            names => names.join(","),
        };
        origins.push(origin_of(source, &name, upserts)?);
    }
    Ok(origins)
}

/// Returns whether the ids of a table are integers, UUIDs or texts.
pub(super) fn spelling_of(table: &ReleasedTable) -> IdSpelling {
    use ColumnType::{Int16, Int32, Int64, Uint64, Uuid};
    let kind = match &table.schema.key {
        TableKey::Column(name) => table.schema.column(name).map(|column| column.kind),
        TableKey::Whole(_) => Some(Int64),
        TableKey::Text => None,
    };
    match kind {
        Some(Int16 | Int32 | Int64 | Uint64) => IdSpelling::Integer,
        Some(Uuid) => IdSpelling::Uuid,
        _ => IdSpelling::Text,
    }
}

/// Returns the key columns of a table with their types, by which deleted ids are parsed. `rule` is
/// that of the upserts.
pub(super) fn id_columns(table: &ReleasedTable, rule: &IdRule) -> IdColumns {
    let key = match rule.columns() {
        [] => key_of(table),
        names => names.to_vec(),
    };
    let columns = table.columns();
    let spelling = spelling_of(table);
    let kind_of = |name: &String| {
        columns
            .iter()
            .find(|column| column.name == *name)
            .map(|column| column.kind.clone())
    };

    let kinds = if key.len() > 1 {
        key.iter()
            .map(|name| kind_of(name).unwrap_or(CellType::Null))
            .collect()
    } else {
        vec![match spelling {
            IdSpelling::Integer => CellType::Int64,
            IdSpelling::Uuid => CellType::Uuid,
            IdSpelling::Text => key.first().and_then(kind_of).unwrap_or(CellType::Text),
        }]
    };
    IdColumns {
        key: key_of(table),
        kinds,
        all: table.column_names(),
        spelling,
    }
}
