//! Finds the value that has cost a column its inferred type.

use std::collections::BTreeMap;

use geoclaim_common::{
    Fault,
    schema::{ColumnType, SchemaColumn},
    values::{CellType, ValueTypes},
};
use geoclaim_producer::read::{InputNote, InputNotes, NoteKind};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{Rows, TableShape, inferred_type, keeps};
use serde_json::Value;

use crate::{
    base::{shortened, values::FieldValue},
    release::{ReleasedTable, StagedTable},
};

/// Most characters of a value or an id in a message.
const SHOWN_CHARS: usize = 80;

/// For each column, a clause with the first feature whose value the earlier type cannot hold.
#[derive(Default)]
pub(crate) struct TypeConflicts(BTreeMap<String, String>);

impl TypeConflicts {
    /// For each column that has become text or JSON since the schema `before`, finds the first
    /// feature whose value the earlier type cannot hold. Messages name it as the cause. Reads the
    /// staged rows again only if there is such a column.
    pub(crate) fn find(
        before: &TableShape,
        now: &TableShape,
        staged: &StagedTable,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let mut sought: Vec<_> = before
            .columns
            .iter()
            .filter(|old| has_lost_type(old, now))
            .collect();
        let mut conflicts = BTreeMap::new();
        // Only a type that is inferred from values, as in CSV or GeoJSON, can be lost to a value.
        for batch in staged
            .batches
            .iter()
            .filter(|batch| !batch.source().has_types)
        {
            if sought.is_empty() {
                break;
            }

            // This counts nothing, but fails if the job has been stopped.
            worker.count_many(0)?;
            // Only the columns matter, so large geometries stay in their temporary file.
            let rows = staged.read_without_spilled(batch)?;
            // Of the sources without declared types, GeoJSON has no schema, and CSV has one.
            let is_csv = batch.source().schema.is_some();
            for old in &sought {
                if let Some(conflict) = first_conflict(&rows, old, is_csv) {
                    conflicts.insert(old.name.clone(), conflict);
                }
            }
            sought.retain(|old| !conflicts.contains_key(&old.name));
        }
        Ok(Self(conflicts))
    }

    /// Describes the new type of a column, with its cause if that is known.
    pub(crate) fn describe(&self, old: &SchemaColumn, new: &SchemaColumn) -> String {
        let name = &old.name;
        let old_type = old.type_name();
        let new_type = new.type_name();
        let change = format!("the column {name:?} was {old_type}, and is {new_type}");
        match self.0.get(name) {
            Some(cause) => format!("{change}, because {cause}"),
            None => change,
        }
    }

    /// Returns a warning about all columns whose cause is known, if there are any.
    pub(crate) fn notes(&self, before: &TableShape, table: &ReleasedTable) -> Vec<InputNote> {
        let changes: Vec<_> = before
            .columns
            .iter()
            .filter(|old| self.0.contains_key(&old.name))
            .filter_map(|old| {
                let new = table.schema.column(&old.name)?;
                Some(self.describe(old, new))
            })
            .collect();
        let notes = InputNotes::default();
        if !changes.is_empty() {
            notes.add(NoteKind::MixedTypes, changes.join("; "));
        }
        notes.all()
    }
}

/// Returns whether a column with a scalar type has become text or JSON.
fn has_lost_type(old: &SchemaColumn, now: &TableShape) -> bool {
    now.columns.iter().any(|new| {
        new.name == old.name
            && matches!(new.typed().kind, CellType::Text | CellType::Json)
            && !matches!(old.kind, ColumnType::Null | ColumnType::Json)
            && !old.typed().kind.is_nested()
            && new.kind != old.kind
    })
}

/// Describes the first row whose value does not fit the `old` type of its column.
fn first_conflict(rows: &Rows, old: &SchemaColumn, is_csv: bool) -> Option<String> {
    let column = rows.position_of(&old.name)?;
    (0..rows.len()).find_map(|row| {
        let value = match FieldValue::at(rows, column, row) {
            FieldValue::Null => return None,
            FieldValue::Text(text) if holds_text(old, &text, is_csv) => return None,
            FieldValue::Text(text) => format!("the value {}", quoted(&text)),
            FieldValue::Json(_) => "a list or an object".to_owned(),
            scalar => {
                let json = scalar.text().filter(|json| !holds(old, json))?;
                format!("the value {json:.SHOWN_CHARS$}")
            }
        };
        Some(format!("the feature {} has {value}", quoted(rows.id(row))))
    })
}

/// Returns whether the type of a column holds a value that is given as JSON.
fn holds(column: &SchemaColumn, json: &str) -> bool {
    let mut values = ValueTypes::default();
    values.add(json);
    let kind = inferred_type(&values, [column]);
    // The value fits whichever of the two types is the wider one.
    keeps(&column.typed().kind, &kind) || keeps(&kind, &column.typed().kind)
}

/// In CSV, a text can also be a number, a boolean, or a time with a space.
fn holds_text(column: &SchemaColumn, text: &str, is_csv: bool) -> bool {
    let as_text = |text: &str| holds(column, &Value::from(text).to_string());
    if !is_csv {
        return as_text(text);
    }
    let text = text.trim();
    // This turns a decimal comma and `TRUE` into JSON.
    let bare = text.replace(',', ".").to_lowercase();
    let is_scalar = matches!(
        serde_json::from_str(&bare),
        Ok(Value::Number(_) | Value::Bool(_))
    );
    text.is_empty() || as_text(&text.replacen(' ', "T", 1)) || (is_scalar && holds(column, &bare))
}

fn quoted(text: &str) -> String {
    format!("{:?}", shortened(text, SHOWN_CHARS))
}
