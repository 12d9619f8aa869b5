//! The first pass over one file: its layout, and what its values show.

use std::io;

use super::{
    CsvLayout,
    declared::{self, DeclaredType},
    records::CsvRecords,
    types::TypeSurvey,
};
use crate::{
    identity::IdRule,
    source::{CsvText, FileOptions, Opening},
};

/// A file that was read once.
pub(super) struct SurveyedFile {
    pub(super) name: String,
    pub(super) options: FileOptions,
    pub(super) layout: CsvLayout,
    pub(super) survey: TypeSurvey,
    /// The type of each column in a `.csvt` file.
    pub(super) csvt_types: Vec<Option<DeclaredType>>,
    /// Line of a row of tags below the header.
    pub(super) tag_line: Option<u64>,
}

impl SurveyedFile {
    /// Detects the layout of a file, and reads all its rows to infer the types of its columns.
    pub(super) fn read(name: &str, text: &CsvText, opening: &Opening) -> io::Result<Self> {
        let run = &opening.run;
        let mut options = text.options.clone();
        options.is_for_push = run.wants_batches;
        options.decimal_mark = options.decimal_mark.or(run.earlier.decimal_mark);
        if options.geometry_columns.is_empty() {
            options
                .geometry_columns
                .clone_from(&run.earlier.geometry_columns);
        }
        let first_earlier_column = run
            .earlier
            .columns
            .first()
            .map_or("id", |column| &*column.name);
        let likely_column = run
            .id_rule
            .columns()
            .first()
            .map_or(first_earlier_column, String::as_str);
        let layout = CsvLayout::detect((text.reopen)()?, &options, likely_column)
            .map_err(io::Error::other)?;

        let mut csvt_types = declared::read_csvt_file(name);
        // Ids from content must stay those that were made without that file.
        if csvt_types.len() != layout.names.len() || run.id_rule == IdRule::Content {
            csvt_types = vec![None; layout.names.len()];
        }

        let mut survey = TypeSurvey::new(&layout, &csvt_types, run.wants_batches);
        let mut records = CsvRecords::new((text.reopen)()?, &layout, opening)?;
        while let Some(row) = records.next()? {
            // A row that is rejected must not change the type of a column.
            if let Ok(cells) = row
                && layout.geometry.is_plausible(&cells)
            {
                survey.add(&cells);
            }
        }

        Ok(Self {
            name: name.to_owned(),
            options,
            layout,
            survey,
            csvt_types,
            tag_line: records.tag_line,
        })
    }

    /// Returns the index and the name of each column that is no part of the geometry.
    pub(super) fn properties(&self) -> impl Iterator<Item = (usize, &String)> {
        self.layout
            .names
            .iter()
            .enumerate()
            .filter(|(index, _)| !self.layout.geometry.has(*index))
    }

    /// Returns the names of the columns with the geometry.
    pub(super) fn geometry_columns(&self) -> Vec<String> {
        self.layout
            .geometry
            .columns()
            .iter()
            .map(|index| self.layout.names[*index].clone())
            .collect()
    }
}
