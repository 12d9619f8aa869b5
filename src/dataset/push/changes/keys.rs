//! Makes sure that upserts and deletions identify their rows as the table does, although they come in another format.

use geoclaim_common::{
    Fault, FaultKind, Setting,
    message::without_advice,
    schema::ColumnType,
    values::{CellType, Spelling},
};
use geoclaim_producer::{
    IdRule,
    publish::table::SourceFacts,
    source::{IdColumns, IdSpelling},
};
use geoclaim_table::TableKey;

use super::needs_whole_table;
use crate::{
    NoteKind,
    dataset::push::{examine::StagedInput, ids::described, tables::InputTable},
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

fn other_ids(table: &ReleasedTable, cause: &str) -> Fault {
    let source = table.id_source().unwrap_or(IdSource::Member);
    let detail = format!(
        "cannot push the changes: the ids of the table come from {}, and {cause}; nothing was sent; give the upserts the ids of the table, and name the column with them",
        described(&source)
    );
    Fault::new(FaultKind::Rejected, detail).about(Setting::IdColumns)
}

/// Replaces the advice to choose the ids, which would suit only a whole table.
pub(super) fn with_advice_for_ids(table: &ReleasedTable, fault: Fault) -> Fault {
    if fault.kind != FaultKind::Malformed || !fault.settings().contains(&Setting::IdRule) {
        return fault;
    }
    let cause = without_advice(fault.message());
    let source = described(&table.id_source().unwrap_or(IdSource::Member));
    let detail = format!(
        "{cause}; the ids of the table come from {source}, so give the upserts a column with these, and name it"
    );
    Fault::malformed(detail).about(Setting::IdColumns)
}

/// Returns the rule that finds the ids of a table in its upserts.
pub(super) fn rule_of_upserts(table: &ReleasedTable, input: &InputTable) -> Result<IdRule, Fault> {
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
    let rule = if remembered == IdRule::Member && key.iter().all(|it| columns.contains(it)) {
        IdRule::of_columns(key)
    } else {
        remembered.clone()
    };
    // Ids that are in no column of the table can come in an added one.
    let is_added = |given: &IdRule| {
        rule == IdRule::Member
            && !given.columns().is_empty()
            && given.columns().iter().all(|it| !columns.contains(it))
    };
    match (&input.id_rule, &input.general_id_rule) {
        (Some(given), _) if is_added(given) => Ok(given.clone()),
        (Some(given), _) if *given != rule && *given != remembered => {
            Err(other_ids(table, "the push names another source"))
        }
        (None, Some(general)) if is_added(general) => Ok(general.clone()),
        _ => Ok(rule),
    }
}

/// Returns whether the ids of a source are the numbers from 1 on, which most programs give the rows of a new layer.
fn is_numbered_anew(source: &SourceFacts, upserts: &StagedInput) -> Result<bool, Fault> {
    let mut next = 1_u64;
    let batches = upserts.rows.batches.iter();
    for batch in batches.filter(|batch| batch.source().name == source.name) {
        let rows = upserts.rows.read(batch)?;
        for row in 0..rows.len() {
            if rows.id(row).parse() != Ok(next) {
                return Ok(false);
            }
            next += 1;
        }
    }
    Ok(true)
}

/// Refuses upserts whose format has given them other ids than those of the table.
pub(super) fn check_sources(
    table: &ReleasedTable,
    rule: &IdRule,
    upserts: &StagedInput,
) -> Result<(), Fault> {
    if *rule != IdRule::Member {
        return Ok(());
    }
    let columns = table.column_names();
    let is_prefixed = upserts
        .notes
        .iter()
        .any(|it| it.kind == NoteKind::PrefixedIds);
    for source in upserts
        .facts
        .sources
        .iter()
        .filter(|it| !it.key.is_exported)
    {
        if source.key.is_positional || is_prefixed {
            let cause = format!("those of {} are only row numbers", source.name);
            return Err(other_ids(table, &cause));
        }
        if source.spelling == Spelling::Layer && is_numbered_anew(source, upserts)? {
            let detail = format!(
                "cannot push the changes: the rows of {} have the ids 1, 2, 3 and so on, as if they were numbered anew; nothing was sent; write it with the ids of the table, as ogr2ogr -preserve_fid does, or, if it has them, name its key",
                source.name
            );
            return Err(Fault::new(FaultKind::Rejected, detail).about(Setting::IdColumns));
        }
        if let Some(name) = source.key.columns.iter().find(|it| columns.contains(it)) {
            let cause = format!(
                "those of {} would come from the column {name:?}",
                source.name
            );
            return Err(other_ids(table, &cause));
        }
    }
    Ok(())
}

/// Returns what the ids of a table are.
pub(super) fn spelling_of(table: &ReleasedTable) -> IdSpelling {
    use ColumnType::{Int16, Int32, Int64, Uint64, Uuid};
    let kind = match &table.schema.key {
        TableKey::Column(name) => {
            let column = table.schema.columns.iter().find(|it| it.name == *name);
            column.map(|it| it.kind)
        }
        TableKey::Whole(_) => Some(Int64),
        TableKey::Text => None,
    };
    match kind {
        Some(Int16 | Int32 | Int64 | Uint64) => IdSpelling::Integer,
        Some(Uuid) => IdSpelling::Uuid,
        _ => IdSpelling::Text,
    }
}

/// Returns what the reader of deleted ids needs. `rule` is that of the upserts.
pub(super) fn id_columns(table: &ReleasedTable, rule: &IdRule) -> IdColumns {
    let key = match rule.columns() {
        [] => key_of(table),
        names => names.to_vec(),
    };
    let (columns, spelling) = (table.columns(), spelling_of(table));
    let kind_of = |name: &String| {
        let column = columns.iter().find(|it| it.name == *name);
        column.map(|it| it.kind.clone())
    };
    let kinds = match spelling {
        _ if key.len() > 1 => {
            Vec::from_iter(key.iter().map(|it| kind_of(it).unwrap_or(CellType::Null)))
        }
        IdSpelling::Integer => vec![CellType::Int64],
        IdSpelling::Uuid => vec![CellType::Uuid],
        IdSpelling::Text => vec![key.first().and_then(kind_of).unwrap_or(CellType::Text)],
    };
    IdColumns {
        key,
        kinds,
        all: table.column_names(),
        spelling,
    }
}
