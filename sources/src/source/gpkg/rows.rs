//! Writes the rows of a layer as features.

use geoclaim_common::{
    Message,
    schema::{ColumnType, SchemaColumn},
    values::{Cell, CellType},
};
use geoclaim_geometry::system::WGS_84;
use std::{io, sync::Arc};

use rusqlite::{Row, types::ValueRef};
use tempfile::TempDir;

use super::{
    GpkgTable,
    booleans::OddBooleans,
    cells::{cell_of, exceeds_float},
    damaged,
    geometries::{LayerGeometries, LayerGeometryError},
    table::FIRST_PROPERTY,
    times::time_of,
    typed, wkb_of,
};
use crate::{
    identity::joined_id,
    read::{CrsRule, FOR_THE_OWNER, NoteKind, with_row_id},
    source::{
        Opening,
        gdal::{GeometryConverter, LayerCopy, ShapefileFacts},
        run::InputRun,
    },
    table::{BatchBuilder, FeatureWriter, TableOutput},
};

/// What gives a row its member `id`.
#[derive(Debug)]
pub(in crate::source) enum RowIds {
    Absent,
    /// The key, after this prefix.
    Key(String),
    /// The column with this index.
    Column(usize),
    /// The joined values of the columns with these indices.
    Joined(Vec<usize>),
    /// The column that a copy has added for them.
    Added,
}

/// Rows of a layer.
#[derive(Debug)]
pub(in crate::source) struct LayerRows {
    pub(in crate::source) table: GpkgTable,
    /// Whether the file has a number for each feature. Otherwise, the keys count its rows.
    pub(in crate::source) has_stored_keys: bool,
    /// Whether the format has no null, and such a value stands for an absent one.
    omits_nulls: bool,
    shapefile: Option<ShapefileFacts>,
    /// Whether the table is a temporary copy that GDAL has made.
    pub(in crate::source) is_of_gdal: bool,
    /// Name of the geometry column in the source.
    pub(in crate::source) geometry_name: Option<String>,
    pub(in crate::source) ids: RowIds,
    geometries: LayerGeometries,
}

impl LayerRows {
    pub(in crate::source) fn new(table: GpkgTable, converter: GeometryConverter) -> Self {
        let is_projected = table.system.epsg != WGS_84 && table.system.is_projected();
        Self {
            has_stored_keys: !table.key_name.is_empty(),
            geometry_name: Some(table.geometry.clone()),
            table,
            omits_nulls: false,
            shapefile: None,
            is_of_gdal: false,
            ids: RowIds::Absent,
            geometries: LayerGeometries {
                converter,
                converted: None,
                is_transformed: false,
                is_projected,
                is_plausible: false,
            },
        }
    }

    pub(in crate::source) fn of_copy(copy: LayerCopy) -> Self {
        Self {
            has_stored_keys: copy.has_stored_keys,
            omits_nulls: copy.omits_nulls,
            shapefile: copy.shapefile,
            is_of_gdal: true,
            geometry_name: copy.geometry_name,
            ..Self::new(copy.table, copy.converter)
        }
    }

    /// Lets GDAL transform the geometries to WGS 84.
    pub(in crate::source) fn transform(&mut self) -> Result<(), Message> {
        self.geometries.is_transformed = true;
        self.geometries.table().map(drop)
    }

    /// Starts to write the features. `folder` has the file of the layer, if that was unpacked.
    pub(in crate::source) fn start(
        self,
        opening: &Opening,
        builder: Option<BatchBuilder>,
        folder: Option<Arc<TempDir>>,
    ) -> io::Result<TableOutput> {
        let names: Vec<_> = self
            .table
            .columns
            .iter()
            .map(|column| column.schema.name.clone())
            .collect();
        let rule = opening.rule;
        let run = opening.run.clone();
        let name = opening.name.clone();
        let booleans = OddBooleans::new(&self.table, opening);

        FeatureWriter::start(
            &opening.name,
            names.iter().map(String::as_str),
            &opening.notes,
            builder,
            move |writer| {
                let written = self.write_all(&name, rule, &run, booleans, writer);
                // Its unread keys are unknown, so no later layer may use row numbers as ids.
                if written.is_err() {
                    run.so_far().unreadable_source.get_or_insert(name);
                }
                // The unpacked file must exist until the last row is read.
                drop(folder);
                written
            },
        )
    }

    /// Writes all rows, and then warns of the booleans that were changed. `source` is its name for
    /// messages.
    fn write_all(
        mut self,
        source: &str,
        rule: CrsRule,
        run: &InputRun,
        booleans: OddBooleans,
        writer: &mut FeatureWriter<'_>,
    ) -> io::Result<()> {
        let table = &self.table;
        let mut query = table
            .connection
            .prepare(&table.all_rows())
            .map_err(failed)?;
        let mut rows = query.query([]).map_err(failed)?;
        let mut converter = LayerRowConverter {
            table,
            kinds: table
                .schema()
                .columns
                .iter()
                .map(|column| column.kind)
                .collect(),
            ids: RowIdReader {
                table,
                origin: &self.ids,
                shown_columns: id_columns(&self.ids, table, run),
                has_stored_keys: self.has_stored_keys,
                run,
            },
            omits_nulls: self.omits_nulls,
            shapefile: self.shapefile.as_ref(),
            geometries: &mut self.geometries,
            rule,
            booleans,
        };

        while let Some(row) = rows.next().map_err(failed)? {
            converter.write(row, writer)?;
        }

        if let Some(warning) = converter.booleans.warning(source, table) {
            writer.notes().add(NoteKind::RetypedField, warning);
        }
        Ok(())
    }
}

/// Finds the ids of the rows of [`GpkgTable::all_rows`].
struct RowIdReader<'a> {
    table: &'a GpkgTable,
    origin: &'a RowIds,
    /// Indices of the columns that name a row in messages.
    shown_columns: Vec<usize>,
    has_stored_keys: bool,
    run: &'a InputRun,
}

impl RowIdReader<'_> {
    /// Returns the member `id`, unless that is the value of one column. Records a key without a
    /// prefix in the run.
    fn take_id(&self, row: &Row<'_>, key: i64) -> Cell<'static> {
        let text = match self.origin {
            RowIds::Key(prefix) if prefix.is_empty() => {
                self.run.so_far().numbers.add(key);
                return Cell::Whole(key.into());
            }
            RowIds::Key(prefix) => Some(format!("{prefix}{key}")),
            RowIds::Added => row.get(FIRST_PROPERTY + self.table.columns.len()).ok(),
            RowIds::Joined(columns) => id_in(row, self.table, columns),
            RowIds::Absent | RowIds::Column(_) => None,
        };
        text.map_or(Cell::Null, |text| Cell::Text(text.into()))
    }

    /// Returns the id of a row for a message. A whole input keeps that feature if the row is rejected.
    fn shown(&self, row: &Row<'_>, key: i64) -> Option<String> {
        match (self.origin, &self.shown_columns[..]) {
            (RowIds::Key(prefix), []) if !prefix.is_empty() => Some(format!("{prefix}{key}")),
            (RowIds::Added, []) => row.get(FIRST_PROPERTY + self.table.columns.len()).ok(),
            (_, []) => self.has_stored_keys.then(|| key.to_string()),
            (_, columns) => id_in(row, self.table, columns),
        }
    }
}

/// Converts the rows of [`GpkgTable::all_rows`], and collects the changed values for warnings.
struct LayerRowConverter<'a> {
    table: &'a GpkgTable,
    /// The type of each column in the schema.
    kinds: Vec<ColumnType>,
    ids: RowIdReader<'a>,
    omits_nulls: bool,
    shapefile: Option<&'a ShapefileFacts>,
    geometries: &'a mut LayerGeometries,
    rule: CrsRule,
    booleans: OddBooleans,
}

impl LayerRowConverter<'_> {
    /// Writes one row: into the batch if the builder accepts it there, and otherwise as a line of
    /// GeoJSON. A row with an invalid value or geometry is rejected.
    fn write(&mut self, row: &Row<'_>, writer: &mut FeatureWriter<'_>) -> io::Result<()> {
        // The query selects the key, then the geometry, then the properties.
        let key = row.get(0).map_err(failed)?;
        let blob = row.get_ref(1).map_err(failed)?;
        let id = self.ids.take_id(row, key);
        let shape_loss = self.shapefile.and_then(|shapefile| shapefile.loss_of(key));
        let row_number = writer.count + 1;
        let row_name = || {
            self.ids
                .shown(row, key)
                .map_or(format!("row {row_number}"), |id| format!("id {id:.80}"))
        };
        self.booleans.add(row, row_name);

        if let Some(builder) = writer.builder() {
            let is_readable = add_values(row, &self.kinds, builder);
            if let Some(problem) = builder.take_problem() {
                return writer.reject(self.ids.shown(row, key), problem);
            }
            // A value that is no geometry becomes empty WKB, which the builder does not accept.
            let wkb = (blob != ValueRef::Null)
                .then(|| blob.as_blob().ok().and_then(wkb_of).unwrap_or_default());
            let is_complete = is_readable && (wkb.is_some() || shape_loss.is_none());
            if is_complete && self.end_plain(row, &id, wkb, builder) {
                // In a projected CRS, the batch accepts no geometry that looks like degrees.
                self.geometries.is_plausible |= wkb.is_some();
                return writer.after_row();
            }
            let kept = wkb.and_then(|wkb| builder.request.kept(wkb));
            writer.keep(kept);
        }

        let is_cut = blob == ValueRef::Null && shape_loss.is_some();
        let geometry = if blob == ValueRef::Null {
            shape_loss.map_or(Ok(None), Err)
        } else {
            let blob = blob.as_bytes().unwrap_or_default();
            match self
                .geometries
                .convert(key, blob, self.table, self.rule, writer)
            {
                Ok(geometry) => Ok(Some(geometry)),
                Err(LayerGeometryError::OfRow(problem)) => Err(problem),
                Err(LayerGeometryError::OfLayer(problem)) => return Err(io::Error::other(problem)),
            }
        };
        // The values are written also if the geometry is invalid, so that their warnings are added.
        match (geometry, self.write_values(row, id, writer)) {
            (Ok(geometry), Ok(id)) => writer.end(&id, geometry.as_ref()),
            // A damaged file is no fault of one row, so it stops all deletions.
            (Err(problem), _) if is_cut => {
                writer.reject(None, with_row_id(self.ids.shown(row, key), problem))
            }
            (Err(problem), _) | (_, Err(problem)) => {
                writer.reject(self.ids.shown(row, key), problem)
            }
        }
    }

    /// Tries to finish a row in the batch, without GeoJSON. Returns whether the builder accepts it.
    fn end_plain(
        &self,
        row: &Row<'_>,
        id: &Cell<'_>,
        wkb: Option<&[u8]>,
        builder: &mut BatchBuilder,
    ) -> bool {
        let id_member = match self.ids.origin {
            RowIds::Column(index) => cell_at(row, self.table, *index).unwrap_or(Cell::Null),
            _ => id.clone(),
        };
        let id_property = builder
            .id_column
            .and_then(|index| cell_at(row, self.table, index));
        builder.end_plain(&id_member, &id_property.unwrap_or(Cell::Null), wkb)
    }

    /// Writes the properties of a row. Returns its member `id`, which is `id` unless a column has
    /// it, or else the first problem of a value.
    fn write_values<'r>(
        &self,
        row: &'r Row<'_>,
        mut id: Cell<'r>,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<Cell<'r>, Message> {
        let mut first_problem = None;
        for (index, column) in self.table.columns.iter().enumerate() {
            match value_of(row, index, &column.schema, self.shapefile, writer) {
                Ok(Cell::Null) if self.omits_nulls => {}
                Ok(cell) => {
                    writer.value(index, &cell);
                    if matches!(self.ids.origin, RowIds::Column(id_index) if *id_index == index) {
                        id = cell;
                    }
                }
                Err(problem) => {
                    first_problem.get_or_insert(problem);
                }
            }
        }
        first_problem.map_or(Ok(id), Err)
    }
}

fn failed(error: rusqlite::Error) -> io::Error {
    io::Error::other(damaged(error))
}

/// Returns the indices of the columns with the ids; none if the key or the content gives them.
fn id_columns(ids: &RowIds, table: &GpkgTable, run: &InputRun) -> Vec<usize> {
    match (run.id_rule.columns(), ids) {
        ([], RowIds::Column(index)) => vec![*index],
        ([], RowIds::Joined(columns)) => columns.clone(),
        (names, _) => names.iter().filter_map(|name| table.column(name)).collect(),
    }
}

/// Returns the value of a column as a line of GeoJSON has it; `None` if it cannot be read.
fn cell_at<'r>(row: &'r Row<'_>, table: &GpkgTable, index: usize) -> Option<Cell<'r>> {
    let column = &table.columns[index].schema;
    cell_of(row.get_ref(FIRST_PROPERTY + index).ok()?, column.kind).ok()
}

/// Returns the id that some columns give a row.
fn id_in(row: &Row<'_>, table: &GpkgTable, columns: &[usize]) -> Option<String> {
    let mut values = Vec::new();
    for index in columns {
        let mut json = Vec::new();
        cell_at(row, table, *index)?.write(&mut json);
        values.push(json);
    }
    joined_id(&values)
}

/// Adds the values of a row to the batch. Returns `false` if a text is not UTF-8.
fn add_values(row: &Row<'_>, kinds: &[ColumnType], builder: &mut BatchBuilder) -> bool {
    let mut is_readable = true;
    for (index, kind) in kinds.iter().enumerate() {
        let Some(cell_type) = builder.kind_of(index) else {
            continue;
        };
        let value = row.get_ref(FIRST_PROPERTY + index).ok().and_then(|stored| {
            if !typed::is_time(*kind) {
                return typed::value_of(stored, *kind);
            }
            let time = (*cell_type != CellType::Text).then(|| time_of(stored, cell_type));
            time.flatten()
                .or_else(|| typed::value_of(stored, ColumnType::Text))
        });
        is_readable &= value.is_some();
        let value = value.unwrap_or(Cell::Null);
        builder.add(index, || value.clone());
    }
    is_readable
}

/// Returns the value of a column for a line of GeoJSON. Warns once of binary values, and of floats
/// that lose digits.
fn value_of<'r>(
    row: &'r Row<'_>,
    index: usize,
    SchemaColumn { name, kind, .. }: &SchemaColumn,
    shapefile: Option<&ShapefileFacts>,
    writer: &mut FeatureWriter<'_>,
) -> Result<Cell<'r>, Message> {
    let value = row.get_ref(FIRST_PROPERTY + index).map_err(damaged)?;
    if *kind == ColumnType::Binary && value != ValueRef::Null {
        writer.note_once(NoteKind::BinaryColumn, |source| {
            format!("column {name:?} of {source}, in hexadecimal")
        });
    }
    if let (ValueRef::Real(number), ColumnType::Float32) = (value, kind)
        && writer.builder().is_none()
        && exceeds_float(number)
    {
        writer.note_once(NoteKind::ExcessDigits, |source| {
            format!(
                "the FLOAT column {name:?} of {source} has values such as {number}, which are rounded to 32 bits; to keep them, convert the file with ogr2ogr -mapFieldType 'Real(Float32)=Real'"
            )
        });
    }

    cell_of(value, *kind).map_err(|error| match shapefile {
        Some(shapefile) => shapefile.problem_of_text(name, error),
        None => message!("the column {name:?} has invalid UTF-8; hint: {FOR_THE_OWNER}"),
    })
}
