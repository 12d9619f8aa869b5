//! Reads CSV with longitude and latitude, or with WKT, as spreadsheets save it.
//!
//! The start of the file shows its [layout]. All rows then show which columns have [numbers], so the
//! file is read twice.

mod geometry;
mod layout;
mod numbers;
mod quotes;
mod records;
mod types;

use std::io;

use geoclaim_common::{
    Setting,
    schema::{ColumnType, Schema, SchemaColumn},
};

use super::{FileOptions, OpenedText, Opening};
use crate::{
    read::{NoteKind, Reopen},
    table::{FeatureWriter, TableCell, TableFacts},
};
pub(super) use layout::CsvLayout;
use records::CsvRecords;
use types::{CellType, TypeSurvey};

/// Opens a text in UTF-8.
pub(super) fn open(
    reopen: Reopen,
    options: &FileOptions,
    opening: &Opening,
) -> io::Result<OpenedText> {
    let layout = CsvLayout::of(reopen()?, options).map_err(io::Error::other)?;
    let (name, notes, max_bytes) = (&opening.name, &opening.notes, opening.max_bytes);
    let mut survey = TypeSurvey::new(&layout);
    let mut records = CsvRecords::new(reopen()?, &layout, max_bytes)?;
    if let Some(cells) = &layout.wide_title {
        let detail = format!(
            "a row above the header of {name} is skipped as a title: {cells:?}; if it has data, move it below the header"
        );
        notes.add(NoteKind::SkippedRows, detail);
    }
    if let Some(line) = records.tags {
        notes.add(
            NoteKind::SkippedRows,
            format!("line {line} of {name} has tags instead of values, and is skipped"),
        );
    }
    while let Some(row) = records.next()? {
        // A row that is rejected must not change the type of a column.
        if let Some(cells) = row.ok().filter(|cells| layout.place.is_plausible(cells)) {
            survey.add(&cells);
        }
    }
    let types = survey.types(options.decimal_mark);
    let mark = survey.coordinates.mark(options.decimal_mark);
    let mut columns = Vec::new();
    for (at, (column, kind)) in layout.names.iter().zip(types).enumerate() {
        if let CellType::Ambiguous(example) = &kind {
            let detail = format!("column {column:?} of {name} has values such as {example:?}");
            notes.add(NoteKind::NumbersAsText, detail);
        }
        if let CellType::Marked(marker) = &kind {
            let detail = format!(
                "column {column:?} of {name} has numbers, but stays text because of the value {marker:?}"
            );
            notes.add(NoteKind::MissingValueMarks, detail);
        }
        let is_filler = layout.unnamed.contains(&at) && kind == CellType::Empty;
        if !is_filler && !layout.place.has(at) {
            columns.push((at, column.clone(), kind));
        }
    }
    if let Some(choice) = &layout.choice {
        notes.add(
            NoteKind::Choice,
            Setting::GeometryColumns.after(format!("{name} {choice}")),
        );
    }
    let id = |is_id: fn(&str) -> bool| columns.iter().position(|(_, name, _)| is_id(name));
    let id = id(|name| name == "id").or(id(|name| name.eq_ignore_ascii_case("id")));
    let id = id.filter(|_| !options.as_areas);
    let mut schema = Schema::default();
    let column = |(_, name, _): &(_, String, _)| SchemaColumn::new(name, ColumnType::Null);
    schema.columns = columns.iter().map(column).collect();
    schema.id_column = id.map(|at| columns[at].1.clone());
    let mut records = CsvRecords::new(reopen()?, &layout, max_bytes)?;
    let is_declared = opening.rule.is_declared && !opening.rule.ignores_names;
    let of_geometry = layout
        .names
        .iter()
        .zip(0..)
        .filter(|(_, at)| layout.place.has(*at));
    let other_columns = of_geometry.map(|(name, _)| name.clone()).collect();
    let write = move |to: &mut FeatureWriter<'_>| {
        let mut is_first = true;
        while let Some(row) = records.next()? {
            let is_below_header = std::mem::take(&mut is_first);
            let written = row.and_then(|cells| {
                let geometry = match layout.place.geometry(&cells, &layout.names, mark) {
                    Err(problem) if is_below_header && layout.place.has_words(&cells) => {
                        Err(problem + ", or remove this row if it has units or descriptions")
                    }
                    geometry => geometry,
                }?;
                let geometry = geometry.map(|it| it.with_own_system(is_declared));
                let mut member = TableCell::Null;
                for (index, (at, _, kind)) in columns.iter().enumerate() {
                    let cell = kind.cell(cells[*at]);
                    to.value(index, &cell);
                    if id == Some(index) {
                        member = cell;
                    }
                }
                Ok(to.end(&member, geometry.as_ref()))
            });
            match written {
                Ok(ended) => ended?,
                Err(problem) => to.reject(&format!("line {}: {problem}", records.line()))?,
            }
        }
        Ok(())
    };
    let lines = FeatureWriter::start(
        name,
        schema.columns.iter().map(|it| &*it.name),
        notes,
        write,
    )?;
    let table = TableFacts {
        crs: opening.rule.declared,
        has_all_rows: false,
        is_boxed: false,
        schema,
        has_types: false,
        is_numbered: false,
        other_columns,
        unreadable_columns: Vec::new(),
    };
    Ok(OpenedText::of_table(lines, table))
}
