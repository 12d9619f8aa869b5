//! Reads CSV with longitude and latitude, or with WKT, as spreadsheets save it.
//!
//! The start of a file shows its [layout]. The rows of all files of its [table] then show the types
//! of the [columns], so each file is read twice.

mod columns;
mod declared;
mod file;
mod geometry;
mod layout;
mod numbers;
mod padding;
mod quotes;
mod records;
mod rows;
mod table;
mod types;

use std::io;

use geoclaim_common::{
    Setting,
    schema::{Schema, SchemaColumn},
    values::Column,
};
use geoclaim_geometry::{geojson::BodyCrs, system::ReferenceSystem};

use super::{CsvText, OpenedText, Opening, Purpose};
use crate::{
    read::NoteKind,
    table::{BatchBuilder, BatchRequest, FeatureWriter, GeometryFacts, SourceKey, TableFacts},
};
use columns::{CsvColumn, TableTypes};
use file::SurveyedFile;
use geometry::GeometrySource;
pub use geometry::wkb_of_cells;
pub(super) use layout::{CsvLayout, reader, split_header, split_line};
use records::CsvRecords;
use rows::CsvRowReading;

/// Maximum number of columns of a file that a push takes.
const PUSHED_COLUMNS: usize = 1_000;

/// Maximum length of the name of such a column, in bytes.
const NAME_BYTES: usize = 1_024;

/// Infers the layout and the column types of a CSV text, and starts to write its rows: as batches
/// for a push, and otherwise as lines of GeoJSON.
pub(super) fn open(text: &CsvText, opening: &Opening) -> io::Result<OpenedText> {
    let (file, types) = table::survey(text, opening)?;
    let SurveyedFile {
        layout, options, ..
    } = &*file;
    check_text_columns(&file, &types)?;
    report_layout(&file, opening);
    report_renamed_columns(layout, opening)?;

    let columns = types.columns_of(&file, opening);
    let id_index = if options.as_areas {
        None
    } else {
        default_id_column(&columns)
    };
    let mut schema = Schema::default();
    schema.id_column = id_index.map(|index| columns[index].name.clone());

    let prj_crs = declared::read_prj_file(&opening.name, &opening.notes);
    let rule = opening.rule;
    let has_declared_crs = (rule.is_declared || prj_crs.is_some()) && !rule.ignores_names;
    if !rule.is_overruled() {
        schema.crs = prj_crs.as_ref().and_then(ReferenceSystem::description);
    }
    let (crs, system) = choose_crs(prj_crs, opening)?;
    let geometries = GeometryFacts {
        system,
        is_absent: layout.geometry == GeometrySource::Absent,
        column: match layout.geometry {
            GeometrySource::Text(index) => Some(layout.names[index].clone()),
            _ => None,
        },
        chosen_columns: file.geometry_columns(),
        are_named: !text.options.geometry_columns.is_empty(),
        ..GeometryFacts::default()
    };

    // A push needs the final type of each column. Lines of GeoJSON need only the declared ones.
    let mut builder = None;
    let mut kinds = Vec::new();
    if let Some(request) = opening.batch_request(crs, &geometries) {
        check_names(&columns, &request)?;
        let typed: Vec<_> = columns
            .iter()
            .map(|column| Column::new(&column.name, types.cell_type(&column.name, opening)))
            .collect();
        kinds.extend(typed.iter().map(|column| column.kind.clone()));
        schema.columns = typed.iter().cloned().map(SchemaColumn::of).collect();
        builder = Some(BatchBuilder::new(request, typed));
    } else {
        schema.columns = columns
            .iter()
            .map(|column| SchemaColumn::new(&column.name, column.declared_type()))
            .collect();
    }

    let reading = CsvRowReading {
        id_columns: id_columns(&columns, id_index, opening),
        columns,
        kinds,
        id: id_index,
        geometry: layout.geometry,
        mark: file.survey.coordinates.mark(options.decimal_mark),
        has_declared_crs,
    };
    let records = CsvRecords::new((text.reopen)()?, layout, opening)?;
    let names = schema.columns.iter().map(|column| &*column.name);
    let rows = FeatureWriter::start(
        &opening.name,
        names,
        &opening.notes,
        builder,
        move |writer| reading.write(records, writer),
    )?;

    let csvt_columns = layout
        .names
        .iter()
        .zip(&file.csvt_types)
        .filter(|(_, kind)| kind.is_some())
        .map(|(name, _)| name.clone());
    let table = TableFacts {
        crs,
        geometries,
        key: SourceKey::of(schema.id_column.clone()),
        text_columns: options.text_columns.clone(),
        decimal_mark: options.decimal_mark,
        schema,
        other_columns: file.geometry_columns(),
        guessed_columns: csvt_columns.collect(),
        ..TableFacts::default()
    };
    Ok(OpenedText::of_table(rows, table))
}

/// Reports each column that was renamed because the header repeats its name.
fn report_renamed_columns(layout: &CsvLayout, opening: &Opening) -> io::Result<()> {
    for (cell, new) in layout.header.iter().zip(&layout.names) {
        let name = cell.trim();
        if !name.is_empty() && name != new {
            opening
                .report_renamed(name, new)
                .map_err(io::Error::other)?;
        }
    }
    Ok(())
}

/// Returns the index of the column `id`, in this case or else in any other.
fn default_id_column(columns: &[CsvColumn]) -> Option<usize> {
    columns
        .iter()
        .position(|column| column.name == "id")
        .or_else(|| {
            columns
                .iter()
                .position(|column| column.name.eq_ignore_ascii_case("id"))
        })
}

/// Returns the indices of the columns that the user has named for the ids, or else `default`.
fn id_columns(columns: &[CsvColumn], default: Option<usize>, opening: &Opening) -> Vec<usize> {
    match opening.run.id_rule.columns() {
        [] => default.into_iter().collect(),
        names => names
            .iter()
            .filter_map(|name| columns.iter().position(|column| column.name == *name))
            .collect(),
    }
}

/// Checks that a file of the table has each column that the options declare as text.
fn check_text_columns(file: &SurveyedFile, types: &TableTypes) -> io::Result<()> {
    let names = &file.layout.names;
    let unknown = file.options.text_columns.iter().find(|name| {
        // An empty name declares no column. It only replaces the list of an earlier release.
        !name.is_empty()
            && !names
                .iter()
                .chain(types.names())
                .any(|known| known == *name)
    });
    let Some(name) = unknown else {
        return Ok(());
    };

    let problem = message!(
        "it has no column {name:?}, but {:?}; hint: correct the name",
        &names[..names.len().min(40)]
    );
    Err(io::Error::other(Setting::TextColumns.after(problem)))
}

/// Checks that the chosen columns are not too many for a push, and that their names are not too
/// long and have no NUL.
fn check_names(columns: &[CsvColumn], request: &BatchRequest) -> io::Result<()> {
    let mut wanted = columns
        .iter()
        .map(|column| &column.name)
        .filter(|name| request.wants(name));
    if wanted.clone().count() > PUSHED_COLUMNS
        || wanted.any(|name| name.len() > NAME_BYTES || name.contains('\0'))
    {
        let problem = message!(
            "it has more than 1,000 columns, or one with an overlong name; hint: choose the columns"
        );
        return Err(io::Error::other(Setting::Columns.after(problem)));
    }
    Ok(())
}

/// Warns of the rows that are skipped, and reports how the geometry columns were chosen.
fn report_layout(file: &SurveyedFile, opening: &Opening) {
    let Opening { name, notes, .. } = opening;
    let layout = &file.layout;
    if let Some(cells) = &layout.doubtful_title {
        let detail = message!(
            "a row above the header of {name} is skipped as a title: {cells:?}; if it has data, move it below the header"
        );
        notes.add(NoteKind::SkippedRows, detail);
    }
    if let Some(line) = file.tag_line {
        let detail = message!("line {line} of {name} has tags instead of values, and is skipped");
        notes.add(NoteKind::SkippedRows, detail);
    }

    if layout.geometry == GeometrySource::Absent && opening.run.earlier.is_new {
        let choice = format!(
            "{name} has no columns for longitude and latitude, or with WKT, so it is a table without geometry; if it has some, name them"
        );
        opening.note_choice(Setting::GeometryColumns.after(choice));
    }
    if let Some(choice) = &layout.geometry_warning {
        let choice = format!("{name} {choice}");
        opening.note_choice(Setting::GeometryColumns.after(choice));
    }
}

/// Returns the CRS of the rows, and its definition if that is kept. `prj_crs` is the CRS in a
/// `.prj` file.
fn choose_crs(
    prj_crs: Option<ReferenceSystem>,
    opening: &Opening,
) -> io::Result<(BodyCrs, Option<ReferenceSystem>)> {
    let chosen = match prj_crs {
        // The types of the columns are known only after all rows, which must be valid in their CRS.
        Some(crs) if opening.purpose == Purpose::Schema && !opening.rule.is_overruled() => {
            Ok((crs.body_crs(), Some(crs)))
        }
        Some(crs) => opening.system_of(crs),
        None => Ok((opening.rule.declared, None)),
    };
    chosen.map_err(|cause| io::Error::other(message!("by its .prj file, {cause}")))
}
