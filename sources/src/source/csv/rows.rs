//! The second pass over a file: its rows become lines of GeoJSON, or for a push batches.

use std::io;

use geoclaim_common::{
    Message, ToMessage,
    values::{BinaryText, Cell, CellType, JsonWriter},
};

use super::{columns::CsvColumn, geometry::GeometrySource, records::CsvRecords};
use crate::{
    identity::joined_id,
    source::DecimalMark,
    table::{BatchBuilder, FeatureWriter},
};

/// How the rows of a file are read.
pub(super) struct CsvRowReading {
    pub(super) columns: Vec<CsvColumn>,
    /// The type of each in a batch; empty for lines.
    pub(super) kinds: Vec<CellType>,
    /// Index of the one with the member `id`.
    pub(super) id: Option<usize>,
    /// Indices of those that give the ids in messages.
    pub(super) id_columns: Vec<usize>,
    pub(super) geometry: GeometrySource,
    /// Decimal mark of the coordinates.
    pub(super) mark: Option<DecimalMark>,
    /// Whether the settings or a `.prj` file name the reference system.
    pub(super) has_declared_crs: bool,
}

/// Why a row was not written.
enum CsvRowError {
    /// The row has this problem. The next one can follow.
    Rejected(Message),
    Io(io::Error),
}

impl CsvRowReading {
    /// Writes all rows. A row with a problem is rejected with its line number, and the next one
    /// follows.
    pub(super) fn write(
        &self,
        mut records: CsvRecords,
        writer: &mut FeatureWriter<'_>,
    ) -> io::Result<()> {
        while let Some(row) = records.next()? {
            // A rejected row also has a place in the batch, so it gets nulls.
            if let Some(builder) = writer.builder() {
                self.add_values(row.as_deref().ok(), builder);
            }

            let (id, problem) = match row {
                Ok(cells) => match self.end_row(&cells, writer) {
                    Ok(()) => continue,
                    Err(CsvRowError::Io(error)) => return Err(error),
                    Err(CsvRowError::Rejected(problem)) => (self.shown_id(&cells), problem),
                },
                Err(problem) => (None, problem.to_message()),
            };
            let problem = message!("line {}: {problem}", records.line());
            // A cut row stands for all that has followed it.
            let id = if records.may_be_cut() { None } else { id };
            writer.reject(id, problem)?;
        }
        Ok(())
    }

    /// Returns the id of a rejected row.
    fn shown_id(&self, cells: &[&str]) -> Option<String> {
        if self.id_columns.is_empty() {
            return None;
        }
        let values: Vec<_> = self
            .id_columns
            .iter()
            .map(|index| JsonWriter::default().text(&self.cell(Some(*index), cells)))
            .collect();
        joined_id(&values)
    }

    /// Adds the values of a row to a batch; without cells, nulls.
    fn add_values(&self, cells: Option<&[&str]>, builder: &mut BatchBuilder) {
        for (index, kind) in self.kinds.iter().enumerate() {
            if !builder.wants(index) {
                continue;
            }
            let cell = cells.map_or(Cell::Null, |cells| self.cell(Some(index), cells));
            builder.add(index, || match &cell {
                Cell::Json(number) => {
                    Cell::of_json(number, kind, BinaryText::Base64).unwrap_or_else(|| cell.clone())
                }
                other => other.clone(),
            });
        }
    }

    fn cell<'c>(&self, index: Option<usize>, cells: &[&'c str]) -> Cell<'c> {
        index.map_or(Cell::Null, |index| {
            let column = &self.columns[index];
            column.csv_type.cell(cells[column.index])
        })
    }

    /// Converts the geometry of a row, and finishes the row: in the batch if the builder accepts it
    /// there, and otherwise as a line of GeoJSON.
    fn end_row(&self, cells: &[&str], writer: &mut FeatureWriter<'_>) -> Result<(), CsvRowError> {
        // Taken first, so that it does not stay for the next row if the geometry fails.
        let value_problem = writer.builder().and_then(BatchBuilder::take_problem);
        let wkb = self.geometry.wkb(cells, self.mark).map_err(|mut problem| {
            if writer.count == 0 && self.geometry.has_words(cells) {
                problem =
                    message!("{problem}; hint: remove this row if it has units or descriptions");
            }
            CsvRowError::Rejected(problem)
        })?;
        if let Some(problem) = value_problem {
            return Err(CsvRowError::Rejected(problem));
        }

        let id_member = self.cell(self.id, cells);
        let mut exact = None;
        if let Some(builder) = writer.builder() {
            let id_property = self.cell(builder.id_column, cells);
            if builder.end_plain(&id_member, &id_property, wkb.as_deref()) {
                return writer.after_row().map_err(CsvRowError::Io);
            }
            exact = wkb.as_deref().and_then(|wkb| builder.request.kept(wkb));
        }

        let geometry = wkb
            .as_deref()
            .map(GeometrySource::geojson)
            .transpose()
            .map_err(CsvRowError::Rejected)?
            .map(|geometry| geometry.with_own_system(self.has_declared_crs));
        // A geometry that GeoJSON cannot hold, such as a curve, is kept beside the line.
        writer.keep(exact.filter(|exact| !exact.is_plain));
        for index in 0..self.columns.len() {
            writer.value(index, &self.cell(Some(index), cells));
        }
        writer
            .end(&id_member, geometry.as_ref())
            .map_err(CsvRowError::Io)
    }
}
