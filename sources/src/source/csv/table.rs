//! The CSV files among the sources of one table. All are read once before the first gives a row.

use std::{io, sync::Arc};

use super::{columns::TableTypes, file::SurveyedFile};
use crate::source::{
    Opening,
    opening::{CsvTable, CsvText, TablePart},
};

struct SurveyedTable {
    /// `None` for a source that is no CSV file, or cannot be read.
    files: Vec<Option<Arc<SurveyedFile>>>,
    types: Arc<TableTypes>,
}

/// Returns the first pass over the source that is being opened, and the column types of its table.
/// The first call reads all CSV files of the table.
pub(super) fn survey(
    text: &CsvText,
    opening: &Opening,
) -> io::Result<(Arc<SurveyedFile>, Arc<TableTypes>)> {
    if let Some(TablePart { table, index }) = &opening.part {
        let surveyed = table
            .surveyed
            .get_or_init(|| Box::new(table.survey(opening)));
        if let Some(surveyed) = surveyed.downcast_ref::<SurveyedTable>()
            && let Some(file) = &surveyed.files[*index]
        {
            return Ok((Arc::clone(file), Arc::clone(&surveyed.types)));
        }
    }
    let file = SurveyedFile::read(&opening.name, text, opening)?;
    let types = TableTypes::merge(&[&file], opening);
    Ok((file.into(), types.into()))
}

impl CsvTable {
    /// Reads all CSV files once, and merges their column types. A source with a problem is left out
    /// here, and fails when it is opened itself.
    fn survey(&self, opening: &Opening) -> SurveyedTable {
        let texts = self.texts(opening);
        let mut files: Vec<_> = self
            .sources
            .iter()
            .zip(&texts)
            .map(|(source, text)| SurveyedFile::read(&source.name, text.as_ref()?, opening).ok())
            .collect();

        // In a file without values, the WKT column can only be found by the name that it has in
        // another file.
        let names = files
            .iter()
            .flatten()
            .map(SurveyedFile::geometry_columns)
            .find(|names| !names.is_empty());
        if let Some(names) = names {
            for (file, text) in files.iter_mut().zip(&texts) {
                if let Some(file) = file
                    && file.geometry_columns().is_empty()
                    && let Some(mut text) = text.clone()
                {
                    text.options.geometry_columns.clone_from(&names);
                    if let Ok(with_geometry) = SurveyedFile::read(&file.name, &text, opening) {
                        *file = with_geometry;
                    }
                }
            }
        }

        let readable: Vec<_> = files.iter().flatten().collect();
        let types = TableTypes::merge(&readable, opening);
        SurveyedTable {
            files: files.into_iter().map(|file| file.map(Arc::new)).collect(),
            types: types.into(),
        }
    }

    /// Returns the text of each source; `None` if it is no CSV, or is a pipe that must not be
    /// opened yet.
    fn texts(&self, opening: &Opening) -> Vec<Option<CsvText>> {
        // The pipe of a stream can be a feed, for which the files before it must not wait.
        let mut opens_pipes = !opening.run.is_stream;
        let mut texts = Vec::new();
        for source in &self.sources {
            let text = match &source.probe {
                Some(probe) if opens_pipes || !source.is_pipe => probe(opening).ok().flatten(),
                _ => None,
            };
            // The writer of the next pipe can wait until this one is read.
            opens_pipes &= !source.is_pipe || text.is_some();
            texts.push(text);
        }
        texts
    }
}
