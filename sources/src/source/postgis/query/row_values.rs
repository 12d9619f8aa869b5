//! Takes the values and the id from a row of the statement.

use geoclaim_common::{
    schema::ColumnType,
    values::{self, Cell, JsonWriter},
};
use tokio_postgres::Row;

use super::{TableQuery, statement::FIRST_PROPERTY};
use crate::identity::joined_id;
use crate::{read::NoteKind, table::FeatureWriter};

impl TableQuery {
    /// Adds the values in a row of the statement to the batch, if there is one.
    pub(in super::super) fn add_values(
        &self,
        row: &Row,
        columns: &[values::Column],
        writer: &mut FeatureWriter<'_>,
    ) -> Result<(), tokio_postgres::Error> {
        let Some(builder) = writer.builder() else {
            return Ok(());
        };

        let mut has_not_finite = false;
        for (index, ((_, kind), column)) in self.properties.iter().zip(columns).enumerate() {
            let value = match row.try_get(FIRST_PROPERTY + index)? {
                Some(json) if builder.wants(index) => {
                    kind.typed_cell(json, &column.kind, &mut has_not_finite)
                }
                _ => Cell::Null,
            };
            builder.add(index, || value.clone());
        }
        if has_not_finite {
            writer.notes().add(NoteKind::NotFinite, "");
        }
        Ok(())
    }

    /// Returns the properties in a row of the statement.
    pub(in super::super) fn cells<'r>(
        &self,
        row: &'r Row,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<Vec<Cell<'r>>, tokio_postgres::Error> {
        let mut has_not_finite = false;
        let mut cells = Vec::with_capacity(self.properties.len());
        for (index, ((_, kind), column)) in
            self.properties.iter().zip(&self.schema.columns).enumerate()
        {
            let json: Option<&str> = row.try_get(FIRST_PROPERTY + index)?;
            if json.is_some() && column.kind == ColumnType::Binary {
                writer.note_once(NoteKind::BinaryColumn, |source| {
                    format!("column {:?} of {source}, in Base64", column.name)
                });
            }
            cells.push(json.map_or(Cell::Null, |json| kind.cell(json, &mut has_not_finite)));
        }

        if has_not_finite {
            writer.note_not_finite();
        }
        Ok(cells)
    }
}

/// Returns the id that the cells with the indices of `key` give a row. Several values are joined by slashes.
pub(in super::super) fn id_of<'r>(key: &[usize], cells: &[Cell<'r>]) -> Cell<'r> {
    if key.is_empty() || key.iter().any(|index| cells[*index] == Cell::Null) {
        return Cell::Null;
    }
    if let [only] = key {
        return match &cells[*only] {
            // An id is a string or a number, so an object, an array or a boolean becomes text.
            Cell::Json(json) if json.starts_with(['{', '[', 't', 'f']) => Cell::Text(json.clone()),
            cell => cell.clone(),
        };
    }

    let parts: Vec<_> = key
        .iter()
        .map(|index| {
            text_of(&cells[*index])
                .replace('%', "%25")
                .replace('/', "%2F")
        })
        .collect();
    Cell::Text(parts.join("/").into())
}

/// Returns the id that the cells with the indices of `columns` give a feature. `is_named` says that the user has named them.
pub(in super::super) fn feature_id(
    columns: &[usize],
    cells: &[Cell<'_>],
    is_named: bool,
) -> Option<String> {
    let json_of = |cell: &Cell<'_>| JsonWriter::default().text(cell);
    if is_named {
        let values = columns.iter().map(|index| json_of(&cells[*index]));
        joined_id(&values.collect::<Vec<_>>())
    } else {
        joined_id(&[json_of(&id_of(columns, cells))])
    }
}

/// Returns a value as text, without the quotes of JSON.
fn text_of(cell: &Cell<'_>) -> String {
    let json = JsonWriter::default().text(cell);
    serde_json::from_str(&json).unwrap_or(json)
}
