//! Reads CSV with longitude and latitude, or with WKT, as spreadsheets save it.
//!
//! The start of the file shows its [layout]. All rows then show which columns have [numbers], so the
//! file is read twice.

mod declared;
mod geometry;
mod layout;
mod numbers;
mod quotes;
mod records;
mod types;

use geoclaim_common::{
    Setting,
    schema::{ColumnType, Schema, SchemaColumn},
    values::Cell,
};
use std::io;

use super::{FileOptions, OpenedText, Opening, Purpose};
use crate::{
    read::{NoteKind, Reopen},
    table::{FeatureWriter, GeometryFacts, SourceKey, TableFacts},
};
use declared::DeclaredType;
use geometry::GeometryPlace;
pub(super) use layout::CsvLayout;
use records::CsvRecords;
use types::{CsvType, TypeSurvey};

/// Returns what is known about the type of each column, and the names of the columns that a `.csvt` file describes.
fn declared_types(
    layout: &CsvLayout,
    survey: &TypeSurvey,
    options: &FileOptions,
    opening: &Opening,
) -> io::Result<(Vec<Option<DeclaredType>>, Vec<String>)> {
    let names = &layout.names;
    if let Some(name) = options
        .text_columns
        .iter()
        .find(|it| !it.is_empty() && !names.contains(it))
    {
        let problem = format!(
            "it has no column {name:?}, but {:?}; correct the name",
            &names[..names.len().min(40)]
        );
        return Err(io::Error::other(Setting::TextColumns.after(problem)));
    }
    // Ids from content must stay those that were made without that file.
    let has_content_ids = opening.run.id_rule == crate::identity::IdRule::Content;
    let mut types = declared::beside(&opening.name);
    if types.len() != names.len() || has_content_ids {
        types = vec![None; names.len()];
    }
    let described = names.iter().zip(&types).filter(|it| it.1.is_some());
    let described = described.map(|it| it.0.clone()).collect();
    let earlier = &opening.run.earlier;
    for (at, (name, kind)) in names.iter().zip(&mut types).enumerate() {
        let was_text = kind.is_none() && earlier.text_columns.contains(name);
        let has_codes =
            kind.is_none() && earlier.former_texts.contains(name) && survey.code_in(at).is_some();
        let stays_text =
            options.text_columns.is_empty() && (has_codes || earlier.declared_texts.contains(name));
        if was_text || stays_text || options.text_columns.contains(name) {
            *kind = Some(DeclaredType::Text);
        }
    }
    Ok((types, described))
}

/// Opens a text in UTF-8.
pub(super) fn open(
    reopen: Reopen,
    options: &FileOptions,
    opening: &Opening,
) -> io::Result<OpenedText> {
    let are_named = !options.geometry_columns.is_empty();
    let options = &FileOptions {
        geometry_columns: if are_named {
            options.geometry_columns.clone()
        } else {
            opening.run.earlier.geometry_columns.clone()
        },
        is_for_push: opening.run.wants_batches,
        ..options.clone()
    };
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
    let (declared, guessed_columns) = declared_types(&layout, &survey, options, opening)?;
    for (at, (column, kind)) in layout.names.iter().zip(types).enumerate() {
        let kind = match declared[at] {
            Some(DeclaredType::Text) => CsvType::Text,
            Some(DeclaredType::Time) => CsvType::Time,
            Some(DeclaredType::Boolean) => CsvType::Flag,
            Some(DeclaredType::Real) | None => kind,
        };
        if let (CsvType::Number(_), None, Some(code)) = (&kind, declared[at], survey.code_in(at)) {
            let detail = format!(
                "column {column:?} of {name} is read as numbers, so {code:?} loses its last zero"
            );
            notes.add(NoteKind::CodesAsNumbers, detail);
        }
        if let CsvType::Ambiguous(example) = &kind {
            let detail = format!("column {column:?} of {name} has values such as {example:?}");
            notes.add(NoteKind::NumbersAsText, detail);
        }
        if let CsvType::Marked(marker) = &kind {
            let detail = format!(
                "column {column:?} of {name} has numbers, but stays text because of the value {marker:?}"
            );
            notes.add(NoteKind::MissingValueMarks, detail);
        }
        let is_filler = layout.unnamed.contains(&at) && kind == CsvType::Empty;
        if !is_filler && !layout.place.has(at) {
            columns.push((at, column.clone(), kind));
        }
    }
    if layout.place == GeometryPlace::Absent && opening.run.earlier.is_new {
        let choice = format!(
            "{name} has no columns for longitude and latitude, or with WKT, so it is a table without geometry; if it has some, name them"
        );
        notes.add(NoteKind::Choice, Setting::GeometryColumns.after(choice));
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
    let column = |(at, name, kind): &(usize, String, CsvType)| {
        let kind = match (declared[*at], kind) {
            (Some(DeclaredType::Text), _) => ColumnType::Text,
            (Some(DeclaredType::Real), CsvType::Number(_) | CsvType::Empty) => ColumnType::Float64,
            _ => ColumnType::Null,
        };
        SchemaColumn::new(name, kind)
    };
    schema.columns = columns.iter().map(column).collect();
    schema.id_column = id.map(|at| columns[at].1.clone());
    let mut records = CsvRecords::new(reopen()?, &layout, max_bytes)?;
    let beside = declared::system_beside(name, notes);
    let is_declared = (opening.rule.is_declared || beside.is_some()) && !opening.rule.ignores_names;
    let is_overruled = opening.rule.is_declared || opening.rule.ignores_names;
    schema.crs = beside
        .as_ref()
        .filter(|_| !is_overruled)
        .and_then(|it| it.description());
    let chosen = match beside {
        // The types of the columns are known only after all rows, which must be valid in their system.
        Some(system) if opening.purpose == Purpose::Schema && !is_overruled => {
            Ok((system.body_crs(), Some(system)))
        }
        Some(system) => opening.system_of(system),
        None => Ok((opening.rule.declared, None)),
    };
    let (crs, system) =
        chosen.map_err(|cause| io::Error::other(format!("by its .prj file, {cause}")))?;
    let geometries = GeometryFacts {
        system,
        is_absent: layout.place == GeometryPlace::Absent,
        column: match layout.place {
            GeometryPlace::Text(at) => Some(layout.names[at].clone()),
            _ => None,
        },
        chosen_columns: match layout.place {
            GeometryPlace::Point(pair) => pair.map(|at| layout.names[at].clone()).into(),
            GeometryPlace::Text(at) => vec![layout.names[at].clone()],
            GeometryPlace::Absent => Vec::new(),
        },
        are_named,
        ..GeometryFacts::default()
    };
    let request = opening.batch_request(crs, &geometries);
    let kept = geometries.kept.clone();
    let of_geometry = layout
        .names
        .iter()
        .zip(0..)
        .filter(|(_, at)| layout.place.has(*at));
    let other_columns = of_geometry.map(|(name, _)| name.clone()).collect();
    let write = move |to: &mut FeatureWriter<'_>| {
        to.all_kept = kept;
        let mut is_first = true;
        while let Some(row) = records.next()? {
            let is_below_header = std::mem::take(&mut is_first);
            let written = row.and_then(|cells| {
                let geometry = match layout.place.geometry(&cells, mark) {
                    Err(problem) if is_below_header && layout.place.has_words(&cells) => {
                        Err(problem + ", or remove this row if it has units or descriptions")
                    }
                    geometry => geometry,
                }?;
                let (wkb, geometry) = geometry.unzip();
                let exact = request
                    .as_ref()
                    .zip(wkb.as_ref())
                    .and_then(|(request, wkb)| request.kept(wkb));
                to.keep(exact.filter(|it| !it.is_plain));
                let geometry = geometry.map(|it| it.with_own_system(is_declared));
                let mut member = Cell::Null;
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
        None,
        write,
    )?;
    let table = TableFacts {
        crs,
        geometries,
        has_all_rows: false,
        is_boxed: false,
        key: SourceKey::of(schema.id_column.clone()),
        text_columns: options.text_columns.clone(),
        schema,
        has_types: false,
        is_numbered: false,
        other_columns,
        unreadable_columns: Vec::new(),
        guessed_columns,
        widths: Default::default(),
        description: Default::default(),
    };
    Ok(OpenedText::of_table(lines, table))
}
