//! Gives upserts the shape of their table, so that they are the rows that a push of the whole table would have.
//!
//! A few rows show other types than all rows do. So the types of the table stay, and its shape only grows where the
//! other rows need no change: a column gets its first values, or the geometries become more varied.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{
    Fault, Message, Setting,
    schema::SchemaColumn,
    values::{Cell, CellType, Column, JsonWriter, Spelling, members},
};
use geoclaim_producer::{
    IdRule, identity::number_id, publish::table::SourceFacts, source::IdSpelling,
};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{
    HeadBuilder, RowHead, Rows, TableKey, TableShape, Unfit,
    arrow_array::{Array as _, ArrayRef, cast::AsArray as _, new_null_array},
    exact_cast, with_known_types,
};

use super::{geometries::widen, keys::spelling_of, needs_whole_table, refusal};
use crate::{
    push::{
        draft::table::StagedInput,
        guards::refusals::{OF_CHANGES, Refusals},
    },
    release::{ReleasedTable, RowProblem, StagedTable, has_name},
};

/// A row that the table cannot hold: its index, and why.
type Misfit = (usize, Message);

/// Converts the batches of upserts.
struct UpsertFitter<'a> {
    table: &'a ReleasedTable,
    columns: Arc<[Column]>,
    /// Whether the ids have come from a column, where the whole table has had members `id`.
    replaces_members: bool,
    /// The columns that the ids were made from before they got their types.
    key: &'a [String],
    /// The columns that have had a value, and those with a text that is longer than they declare.
    filled: BTreeSet<String>,
    overlong: BTreeSet<String>,
}

/// Casts the upserts to the column types of their table. Returns the schema that the table has with
/// them, and the cast rows. `rule` is the one that has found their ids.
pub(super) fn fit_to_table(
    upserts: &StagedInput,
    table: &ReleasedTable,
    rule: &IdRule,
    allows_other_kinds: bool,
    worker: &Worker,
) -> Result<(TableShape, StagedTable), RowProblem> {
    let mut schema = table.schema.clone();
    for source in &upserts.facts.sources {
        check_columns(source, upserts, table, rule)?;
        check_geometries(source, upserts, table)?;
    }
    widen(
        &mut schema,
        upserts,
        table.rules.geometry_type,
        allows_other_kinds,
    )?;

    let upsert_columns = upserts.table.columns();
    let columns = table
        .columns()
        .iter()
        .map(
            |old| match upsert_columns.iter().find(|new| new.name == old.name) {
                Some(new) => Column::new(&old.name, with_known_types(&old.kind, &new.kind)),
                None => old.clone(),
            },
        )
        .collect();
    let mut fitter = UpsertFitter {
        table,
        columns,
        replaces_members: *rule != table.rules.id_rule(),
        // A key that is a column is compared with the ids in `with_table_ids` instead.
        key: match table.schema.key {
            TableKey::Column(_) => &[],
            _ => rule.columns(),
        },
        filled: BTreeSet::new(),
        overlong: BTreeSet::new(),
    };
    let staged = upserts
        .rows
        .converted(schema.system.epsg, worker, |rows, batch| {
            fitter
                .fit(&rows, batch.source())
                .map_err(|(row, why)| RowProblem::Row(batch.problem(row, rows.id(row), &why)))
        })?;

    // A column without a type takes that of the upserts only if they have a value in it.
    for (column, typed) in schema.columns.iter_mut().zip(fitter.columns.iter()) {
        if column.typed() != *typed && fitter.filled.contains(&column.name) {
            *column = SchemaColumn::of(typed.clone());
        }
    }
    // A declared width no longer holds once a text exceeds it.
    schema
        .widths
        .retain(|name, _| !fitter.overlong.contains(name));
    Ok((schema, staged))
}

/// Refuses a source that lacks a column of the table, or has another one. Those that only carry the ids do not count.
fn check_columns(
    source: &SourceFacts,
    upserts: &StagedInput,
    table: &ReleasedTable,
    rule: &IdRule,
) -> Result<(), Fault> {
    let source_columns: Vec<String> = match &source.schema {
        Some(schema) => schema
            .columns
            .iter()
            .map(|column| column.name.clone())
            .collect(),
        None => {
            let properties = upserts.facts.properties.get(&source.name);
            properties.into_iter().flatten().cloned().collect()
        }
    };
    let name = &source.name;
    let columns = table.columns();
    let mut refusals = Refusals::default();

    let missing: Vec<_> = columns
        .iter()
        .filter(|column| column.kind != CellType::Null && !source_columns.contains(&column.name))
        .map(|column| &column.name)
        .collect();
    if !missing.is_empty() {
        let cause = format!("{name} lacks the columns {missing:?}");
        let advice = "an upsert is a whole row, so give it each column, also if that is null";
        refusals.add("", refusal(&cause, advice));
    }

    let id_columns = match rule.columns() {
        [] => &source.key.columns[..],
        names => names,
    };
    // A new column can mark deletions, so it is not merely withheld.
    let undecided = upserts.facts.columns.undecided();
    let unknown: Vec<_> = source_columns
        .iter()
        .chain(&undecided)
        .filter(|&name| {
            columns.iter().all(|column| column.name != *name) && !id_columns.contains(name)
        })
        .collect();
    if !unknown.is_empty() {
        let cause = format!("{name} has the columns {unknown:?}, which the table lacks");
        let advice = message!(
            "if they mark rows as deleted, first move these to the deleted ids; hint: push the whole table to add the columns, or leave them out"
        );
        refusals.add("", refusal(&cause, advice).about(Setting::DropColumns));
    }
    refusals.check(OF_CHANGES)
}

/// Refuses a source whose geometries do not suit the table: they are missing or unexpected, come
/// from other columns than the chosen ones, or have another CRS or another kind of edges.
fn check_geometries(
    source: &SourceFacts,
    upserts: &StagedInput,
    table: &ReleasedTable,
) -> Result<(), Fault> {
    let old = &table.schema;
    let new = &upserts.table.schema;
    let name = &source.name;
    let stats = &upserts.facts.stats;
    if old.lacks_geometry {
        if stats.kinds.is_empty() && stats.empty_kinds.is_empty() {
            return Ok(());
        }
        return Err(needs_whole_table(
            "the table has no geometries, and the upserts have some",
        ));
    }

    if source.geometries.is_absent {
        let advice =
            "an upsert is a whole row, so give it its geometry, or name the columns with that";
        let cause = format!("{name} lacks the geometries");
        return Err(refusal(&cause, advice).about(Setting::GeometryColumns));
    }

    let rules = &table.rules;
    let chosen = &source.geometries.chosen_columns;
    let is_chosen = rules
        .geometry_columns
        .iter()
        .all(|column| has_name(chosen, column));
    if rules.names_geometry && rules.is_limited() && !is_chosen && !source.key.is_exported {
        let cause = format!(
            "the table takes its geometries from the columns {:?}, and {name} has others, which can be more exact",
            rules.geometry_columns
        );
        return Err(refusal(
            &cause,
            "give the upserts the format of the whole table",
        ));
    }

    // Upserts without coordinates cannot be in a wrong CRS.
    if stats.kinds.is_empty() {
        return Ok(());
    }
    let old_crs = &old.system;
    let new_crs = &new.system;
    // A plain CRS has only its EPSG code, and so matches any definition with that code.
    if old_crs.epsg != new_crs.epsg
        || !(old_crs.is_plain() || new_crs.is_plain() || old_crs.is_same(new_crs))
    {
        let cause =
            format!("the table has its coordinates in {old_crs}, and the upserts in {new_crs}");
        let advice = "transform them, or name their CRS if the file does not";
        return Err(refusal(&cause, advice).about(Setting::Crs));
    }
    if old.edges != new.edges {
        let cause = "the table and the upserts differ in whether their edges are geodesic";
        return Err(refusal(
            cause,
            "give the upserts the format of the whole table",
        ));
    }
    Ok(())
}

/// Fails with the first row in a column of JSON whose string looks like an object or a list. CSV cannot tell these apart.
fn check_no_quoted_documents(values: ArrayRef) -> Result<ArrayRef, usize> {
    let quoted = values.as_string::<i32>().iter().position(|json| {
        json.is_some_and(|json| json.starts_with("\"{") || json.starts_with("\"["))
    });
    match quoted {
        Some(row) => Err(row),
        None => Ok(values),
    }
}

/// Fails with the first row whose id would be another one if it were made from the typed values of a column.
fn check_same_ids(
    rows: &Rows,
    column: usize,
    values: ArrayRef,
    kind: &CellType,
) -> Result<ArrayRef, usize> {
    let mut writer = JsonWriter::new(Spelling::Parquet);
    let mut text = |cell: Cell<'_>| number_id(writer.text(&cell));
    match (0..rows.len())
        .find(|row| text(rows.cell(column, *row)) != text(Cell::at(&values, kind, *row)))
    {
        Some(row) => Err(row),
        None => Ok(values),
    }
}

impl UpsertFitter<'_> {
    /// Casts a batch to the columns of the table, with nulls for those that it lacks, and respells
    /// its ids. Fails with the first row whose value the cast would change.
    fn fit(&mut self, rows: &Rows, source: &SourceFacts) -> Result<Rows, Misfit> {
        let schema = &self.table.schema;
        // Only GeoJSON has no schema, and it spells bytes as text. CSV has a schema without types.
        let binary = source.schema.is_none().then_some(schema.binary);
        let is_csv = source.schema.is_some() && !source.has_types;

        let mut cells = Vec::new();
        for Column { name, kind } in self.columns.iter() {
            let Some(column) = rows.position_of(name) else {
                cells.push(new_null_array(&kind.arrow(), rows.len()));
                continue;
            };

            let types = (&rows.columns[column].kind, kind);
            let mut values = exact_cast(&rows.cells[column], types, binary);
            if is_csv && *kind == CellType::Json {
                values = values.and_then(check_no_quoted_documents);
            }
            if self.key.contains(name) {
                values = values.and_then(|values| check_same_ids(rows, column, values, kind));
            }
            let values = values.map_err(|row| {
                let value = Unfit::of(column, &rows.cell(column, row)).value;
                let why = message!(
                    "the column {name:?} has the type {kind}, which cannot hold the value {value} as it is; hint: correct the value, or push the whole table to change the type"
                );
                (row, why)
            })?;

            if values.logical_null_count() < values.len() {
                self.filled.insert(name.clone());
            }
            if let Some((texts, width)) = values.as_string_opt::<i32>().zip(schema.widths.get(name))
                && texts
                    .iter()
                    .flatten()
                    .any(|text| text.chars().count() > *width as usize)
            {
                self.overlong.insert(name.clone());
            }
            cells.push(values);
        }

        self.with_table_ids(&Rows {
            columns: Arc::clone(&self.columns),
            cells,
            ..rows.clone()
        })
    }

    /// Returns typed rows with their ids spelled as in the table. Fails with the first row whose id
    /// differs from its key column, or is no valid integer in a table with integer ids.
    fn with_table_ids(&self, rows: &Rows) -> Result<Rows, Misfit> {
        let spelling = spelling_of(self.table);
        let key = match &self.table.schema.key {
            TableKey::Column(name) => rows.position_of(name),
            _ => None,
        };
        let has_integer_ids = matches!(self.table.schema.key, TableKey::Whole(_));
        let mut writer = JsonWriter::new(Spelling::Parquet);

        let mut headers = HeadBuilder::with_capacity(rows.len(), 0);
        for row in 0..rows.len() {
            let mut header = rows.head(row);
            let id = spelling.respelled(header.id.to_owned());
            let matches_key = key.is_none_or(|column| match rows.cell(column, row) {
                Cell::Text(text) => text == id,
                Cell::Whole(_) => writer.text(&rows.cell(column, row)) == id,
                _ => true,
            });
            if !matches_key || (self.replaces_members && has_id_member(&header)) {
                let why = message!(
                    "its id differs from the value of its key; hint: give both the same value"
                );
                return Err((row, why));
            }
            if has_integer_ids && !id.parse::<i64>().is_ok_and(|number| number >= 0) {
                let why = message!(
                    "the ids of the table are integers from 0 on; hint: correct the id, or push the whole table"
                );
                return Err((row, why));
            }

            // These flags must be those that the member `id` has in a push of the whole table.
            if self.replaces_members {
                header.flags &= !(RowHead::LACKS_ID | RowHead::NUMBER_ID);
                if spelling == IdSpelling::Integer {
                    header.flags |= RowHead::NUMBER_ID;
                }
            }
            headers.push(RowHead {
                id: &id,
                geometry: None,
                ..header
            });
        }
        Ok(Rows {
            geometries: rows.geometries.clone(),
            ..rows.with_heads(headers)
        })
    }
}

/// Returns whether a row has a member `id` beside its own id.
fn has_id_member(head: &RowHead<'_>) -> bool {
    let others = head.members.and_then(members).unwrap_or_default();
    others.iter().any(|(name, _)| name == "id")
}
