//! Writes the rows of a layer as features.

use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::Cell,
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
    geometries::LayerGeometries,
    times::{ChangedTimes, add_time},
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
    pub(in crate::source) fn transform(&mut self) -> Result<(), String> {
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
        let names = Vec::from_iter(self.table.columns.iter().map(|(_, it)| it.name.clone()));
        let (rule, run, name) = (opening.rule, opening.run.clone(), opening.name.clone());
        let booleans = OddBooleans::new(&self.table, opening);
        let write = move |to: &mut FeatureWriter<'_>| {
            let written = self.write_all(&name, rule, &run, booleans, to);
            if written.is_err() {
                run.so_far().broken.get_or_insert(name);
            }
            drop(folder);
            written
        };
        FeatureWriter::start(
            &opening.name,
            names.iter().map(|it| &**it),
            &opening.notes,
            builder,
            write,
        )
    }

    fn write_all(
        mut self,
        source: &str,
        rule: CrsRule,
        run: &InputRun,
        mut booleans: OddBooleans,
        to: &mut FeatureWriter<'_>,
    ) -> io::Result<()> {
        let failed = |error| io::Error::other(damaged(error));
        let (table, geometries) = (&self.table, &mut self.geometries);
        let mut query = table
            .connection
            .prepare(&table.all_rows())
            .map_err(failed)?;
        let mut rows = query.query([]).map_err(failed)?;
        let kinds = Vec::from_iter(table.schema().columns.iter().map(|it| it.kind));
        let id_columns = id_columns(&self.ids, table, run);
        let mut changed_times = ChangedTimes::default();
        while let Some(row) = rows.next().map_err(failed)? {
            let (key, blob) = (row.get(0).map_err(failed)?, row.get_ref(1).map_err(failed)?);
            let mut id = match &self.ids {
                RowIds::Key(prefix) if prefix.is_empty() => {
                    run.so_far().numbers.add(key);
                    Cell::Whole(key.into())
                }
                RowIds::Key(prefix) => Cell::Text(format!("{prefix}{key}").into()),
                RowIds::Added => {
                    let text = row.get::<_, String>(table.columns.len() + 2);
                    text.map_or(Cell::Null, |text| Cell::Text(text.into()))
                }
                RowIds::Joined(columns) => {
                    id_in(row, table, columns).map_or(Cell::Null, |it| Cell::Text(it.into()))
                }
                _ => Cell::Null,
            };
            let lost = self.shapefile.as_ref().and_then(|it| it.loss_of(key));
            let shown_id = || match (&self.ids, &id_columns[..]) {
                (RowIds::Key(prefix), []) if !prefix.is_empty() => Some(format!("{prefix}{key}")),
                (_, []) => self.has_stored_keys.then(|| key.to_string()),
                (_, columns) => id_in(row, table, columns),
            };
            let number = to.count + 1;
            let row_name =
                || shown_id().map_or(format!("row {number}"), |id| format!("id {id:.80}"));
            booleans.add(row, row_name);
            if let Some(builder) = to.builder() {
                let is_readable = add_values(row, &kinds, builder, &mut changed_times, row_name);
                if let Some(problem) = builder.take_problem() {
                    to.reject(&with_row_id(shown_id(), problem))?;
                    continue;
                }
                let spelled = |at: Option<usize>| {
                    let value = at.and_then(|at| {
                        cell_of(row.get_ref(at + 2).ok()?, table.columns[at].1.kind).ok()
                    });
                    value.unwrap_or(Cell::Null)
                };
                let member = match self.ids {
                    RowIds::Column(at) => spelled(Some(at)),
                    _ => id.clone(),
                };
                // What is no geometry is not plain either.
                let wkb = (blob != ValueRef::Null)
                    .then(|| blob.as_blob().ok().and_then(wkb_of).unwrap_or_default());
                let is_whole = is_readable && (wkb.is_some() || lost.is_none());
                if is_whole && builder.end_plain(&member, &spelled(builder.id_column), wkb) {
                    geometries.is_plausible |= wkb.is_some();
                    to.after_row()?;
                    continue;
                }
                let kept = wkb.and_then(|it| builder.request.kept(it));
                to.keep(kept);
            }
            let mut geometry = match (blob, lost) {
                (ValueRef::Null, Some(problem)) => Err(problem),
                (ValueRef::Null, None) => Ok(None),
                (blob, _) => {
                    let blob = blob.as_bytes().unwrap_or_default();
                    geometries
                        .of(key, blob, table, rule, to)
                        .map_err(io::Error::other)?
                }
            };
            for (at, (_, column)) in table.columns.iter().enumerate() {
                match value_of(row, at + 2, column, self.shapefile.as_ref(), to) {
                    Ok(Cell::Null) if self.omits_nulls => {}
                    Ok(cell) => {
                        to.value(at, &cell);
                        if matches!(self.ids, RowIds::Column(of) if of == at) {
                            id = cell;
                        }
                    }
                    Err(problem) => geometry = geometry.and(Err(problem)),
                }
            }
            match geometry {
                Ok(geometry) => to.end(&id, geometry.as_ref())?,
                Err(problem) => to.reject(&with_row_id(shown_id(), problem))?,
            }
        }
        changed_times
            .check_losses(table)
            .map_err(io::Error::other)?;
        if let Some(note) = changed_times.note(source, &table.columns) {
            to.notes().add(NoteKind::ChangedDates, note);
        }
        if let Some(note) = booleans.note(source, table) {
            to.notes().add(NoteKind::RetypedField, note);
        }
        Ok(())
    }
}

/// Returns the indices of the columns with the ids; none if the key or the content gives them.
fn id_columns(ids: &RowIds, table: &GpkgTable, run: &InputRun) -> Vec<usize> {
    match (run.id_rule.columns(), ids) {
        ([], RowIds::Column(at)) => vec![*at],
        ([], RowIds::Joined(columns)) => columns.clone(),
        (names, _) => Vec::from_iter(names.iter().filter_map(|name| table.column(name))),
    }
}

/// Returns the id that some columns give a row.
fn id_in(row: &Row<'_>, table: &GpkgTable, columns: &[usize]) -> Option<String> {
    let value = |at: &usize| {
        let mut json = Vec::new();
        cell_of(row.get_ref(at + 2).ok()?, table.columns[*at].1.kind)
            .ok()?
            .write(&mut json);
        Some(json)
    };
    joined_id(&columns.iter().map(value).collect::<Option<Vec<_>>>()?)
}

/// Adds the values of a row to the batch. Returns `false` if a text is invalid.
fn add_values(
    row: &Row<'_>,
    kinds: &[ColumnType],
    builder: &mut BatchBuilder,
    changed_times: &mut ChangedTimes,
    row_name: impl Fn() -> String,
) -> bool {
    use ColumnType::{Date, LocalTimestamp, Timestamp};
    let mut is_readable = true;
    for (at, kind) in kinds.iter().enumerate() {
        if !builder.wants(at) {
            continue;
        }
        let stored = row.get_ref(at + 2).ok();
        if let (Some(stored), Date | Timestamp | LocalTimestamp) = (stored, kind) {
            if let Some(change) = add_time(builder, at, stored) {
                changed_times.add(at, stored, &change, &row_name);
            }
            continue;
        }
        let value = stored.and_then(|stored| typed::value_of(stored, *kind));
        is_readable &= value.is_some();
        let value = value.unwrap_or(Cell::Null);
        builder.add(at, || value.clone());
    }
    is_readable
}

fn value_of<'r>(
    row: &'r Row<'_>,
    at: usize,
    SchemaColumn { name, kind, .. }: &SchemaColumn,
    shapefile: Option<&ShapefileFacts>,
    to: &mut FeatureWriter<'_>,
) -> Result<Cell<'r>, String> {
    let value = row.get_ref(at).map_err(damaged)?;
    if *kind == ColumnType::Binary && value != ValueRef::Null {
        let detail = |source: &str| format!("column {name:?} of {source}, in hexadecimal");
        to.note_once(NoteKind::BinaryColumn, detail);
    }
    if let (ValueRef::Real(number), ColumnType::Float32) = (value, kind)
        && to.builder().is_none()
        && exceeds_float(number)
    {
        to.note_once(NoteKind::ExcessDigits, |source| {
            format!(
                "the FLOAT column {name:?} of {source} has values such as {number}, which are rounded to 32 bits; to keep them, convert the file with ogr2ogr -mapFieldType 'Real(Float32)=Real'"
            )
        });
    }
    cell_of(value, *kind).map_err(|error| match shapefile {
        Some(shapefile) => shapefile.problem_of_text(name, error),
        None => format!("the column {name:?} has invalid UTF-8; hint: {FOR_THE_OWNER}"),
    })
}
