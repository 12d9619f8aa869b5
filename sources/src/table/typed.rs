//! What the reader of a table gives to a push: its values as Arrow arrays.
//!
//! Most rows are *plain*: their id and their WKB can be used as they are. Any other row is also
//! written as a line of GeoJSON (*spelled*). It gets its id or its problem from the code that
//! streams use. Its geometry comes from that line only if it needs a correction.

#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{borrow::Cow, io, sync::Arc};

use bytes::Bytes;
use geoclaim_common::{
    Message, Setting,
    columns::ColumnChoice,
    envelope::check_id,
    limits,
    values::{Cell, CellType, Column, JsonWriter, Spelling},
};
use geoclaim_geometry::{
    system::{NO_CODE, ReferenceSystem, WGS_84},
    wkb::{self, SoundGeometry},
};
use geoclaim_table::{ColumnBuilder, HeadBuilder, RowHead, Rows, Unfit, arrow_array::ArrayRef};

use crate::{
    identity::{IdRule, number_id},
    source::InputRun,
};

/// Maximum number of rows in a batch.
pub(crate) const BATCH_ROWS: usize = 8_192;

/// Size at which a batch is full, in bytes.
pub(crate) const BATCH_BYTES: usize = 2 << 20;

/// Some rows of a table.
#[derive(Debug)]
pub struct TypedBatch {
    /// A row with a line of GeoJSON has an empty id, and its geometry if that needs no correction.
    pub(crate) rows: Rows,
    /// The lines of those rows.
    pub(crate) lines: Vec<Bytes>,
}

pub(crate) type TypedBatches = Box<dyn Iterator<Item = io::Result<TypedBatch>> + Send>;

/// What a push wants of a table.
#[derive(Clone, Debug)]
pub(crate) struct BatchRequest {
    pub(crate) id_rule: IdRule,
    pub(crate) choice: Option<Arc<ColumnChoice>>,
    epsg: u16,
    is_projected: bool,
    /// Whether earlier data was stored as GeoJSON. A geometry that GeoJSON cannot hold then goes through
    /// a line all the same, so that the two can be compared.
    matches_stored_geojson: bool,
    has_geodesic_edges: bool,
    /// Whether the key can be withheld, so that only the line of a row gives its id.
    may_hide_key: bool,
}

impl BatchRequest {
    pub(crate) fn new(
        run: &InputRun,
        choice: Option<Arc<ColumnChoice>>,
        system: &ReferenceSystem,
        has_geodesic_edges: bool,
    ) -> Self {
        Self {
            id_rule: run.id_rule.clone(),
            may_hide_key: run.earlier.hides_key && choice.is_some(),
            choice,
            epsg: system.epsg,
            is_projected: system.epsg != WGS_84 && system.is_projected(),
            matches_stored_geojson: run.earlier.has_geojson,
            has_geodesic_edges,
        }
    }

    /// Returns whether the geometry in a line must have the bytes that a stream gives it.
    pub(crate) fn needs_stream_geojson(&self) -> bool {
        self.matches_stored_geojson || self.id_rule == IdRule::Content
    }

    pub(crate) fn wants(&self, column: &str) -> bool {
        self.choice.as_ref().is_none_or(|choice| choice.has(column))
    }

    /// Returns the index of the column that the rule names for the ids.
    pub(crate) fn id_column<'n>(&self, mut names: impl Iterator<Item = &'n str>) -> Option<usize> {
        names.position(
            |name| matches!(&self.id_rule, IdRule::Property(property) if property == name),
        )
    }

    /// Returns the geometry in some WKB if it can be stored unchanged: it needs no correction, and its
    /// SRID and coordinates fit the CRS of the table. For `None`, the row needs a line of GeoJSON.
    pub(crate) fn plain<'a>(&self, bytes: &'a [u8]) -> Option<SoundGeometry<'a>> {
        let geometry = wkb::sound(bytes)?;
        let fits = geometry.bounds.is_none_or(|bounds| {
            let [west, south, east, north] = bounds.map(f64::abs);
            // In a projected CRS, values this small may be degrees.
            if self.is_projected {
                west.max(south).max(east).max(north) > 180.0
            } else {
                self.epsg == NO_CODE || (west.max(east) <= 180.0 && south.max(north) <= 90.0)
            }
        });
        let needs_line =
            self.matches_stored_geojson && (!geometry.is_plain || self.has_geodesic_edges);
        // The SRID 0 means that the WKB names no CRS.
        (fits && !needs_line && [0, self.epsg.into()].contains(&geometry.srid)).then_some(geometry)
    }

    /// Returns the exact geometry to store beside a row's line of GeoJSON. One that is just beyond a
    /// pole is not kept, because its line has it rounded to that pole.
    pub(crate) fn kept<'a>(&self, bytes: &'a [u8]) -> Option<SoundGeometry<'a>> {
        let geometry = wkb::sound(bytes)?;
        let is_rounded = self.epsg == WGS_84
            && geometry.bounds.is_some_and(|[_, south, _, north]| {
                is_just_beyond_pole(south) || is_just_beyond_pole(north)
            });
        (!is_rounded).then_some(geometry)
    }

    /// Returns the id of a row and its [`RowHead`] flags, or `None` if the id can only be made from a line
    /// of GeoJSON. `member` is the feature's `id`, and `property` the value in the column of the id rule.
    pub(crate) fn id<'a>(
        &self,
        member: &'a Cell<'_>,
        property: &'a Cell<'_>,
    ) -> Option<(Cow<'a, str>, u8)> {
        let (id, is_number) = match self.id_rule {
            // The source numbers the rows later. This placeholder must not be empty, because an
            // empty id marks a row that has a line of GeoJSON.
            IdRule::Index => ("0".into(), false),
            IdRule::Property(_) => {
                let (id, is_number) = id_of(property)?;
                (id, is_number && member == property)
            }
            IdRule::Properties(_) => return None,
            IdRule::Content if self.may_hide_key => return None,
            IdRule::Member | IdRule::Content => id_of(member)?,
        };
        check_id("", &id, limits::FEATURE_ID_BYTES).ok()?;

        let flags = if matches!(member, Cell::Null) {
            RowHead::LACKS_ID
        } else if is_number {
            RowHead::NUMBER_ID
        } else {
            0
        };
        Some((id, flags))
    }
}

fn is_just_beyond_pole(latitude: f64) -> bool {
    latitude.abs() > 90.0 && latitude.abs() < 91.0
}

/// Returns the id that GeoJSON has for a value, and whether that is a number.
fn id_of<'a>(value: &'a Cell<'_>) -> Option<(Cow<'a, str>, bool)> {
    if let Cell::Text(text) = value {
        return Some((Cow::Borrowed(text), false));
    }
    let json = JsonWriter::new(Spelling::Parquet).text(value);
    match Cell::of_untyped(&json) {
        Cell::Text(text) => Some((text.into_owned().into(), false)),
        Cell::Decimal(_) => Some((number_id(json).into(), true)),
        _ => None,
    }
}

/// Returns the problem of a row with a value that its column cannot hold.
pub fn unfit_problem(columns: &[Column], unfit: &Unfit) -> Message {
    let Column { name, kind } = &columns[unfit.column];
    let kind = geoclaim_common::schema::ColumnType::of(kind);
    Setting::DropColumns.after(message!(
        "the column {name:?} has the type {kind}, but the value {}; hint: ask the owner of the data to correct the value, or leave out the column",
        unfit.value
    ))
}

/// Collects the heads and the lines of a batch.
#[derive(Debug, Default)]
pub(crate) struct BatchHeads {
    pub(crate) heads: HeadBuilder,
    lines: Vec<Bytes>,
    line_bytes: usize,
}

impl BatchHeads {
    pub(crate) fn add_plain(&mut self, (id, flags): &(Cow<'_, str>, u8), geometry: Option<&[u8]>) {
        self.heads.push(RowHead {
            id,
            flags: *flags,
            geometry,
            ..RowHead::default()
        });
    }

    pub(crate) fn add_spelled(&mut self, mut line: Vec<u8>, geometry: Option<&[u8]>) {
        line.pop_if(|byte| *byte == b'\n');
        self.heads.push(RowHead {
            geometry,
            ..RowHead::default()
        });
        self.line_bytes += line.len();
        self.lines.push(line.into());
    }

    pub(crate) fn finish(self, columns: &Arc<[Column]>, cells: Vec<ArrayRef>) -> TypedBatch {
        TypedBatch {
            rows: self.heads.finish(Arc::clone(columns), cells),
            lines: self.lines,
        }
    }
}

/// Makes batches of the rows of a reader that has single values.
#[derive(Debug)]
pub(crate) struct BatchBuilder {
    pub(crate) request: BatchRequest,
    columns: Arc<[Column]>,
    builders: Vec<ColumnBuilder>,
    /// For each column of the table, its index among the wanted ones.
    builder_indices: Vec<Option<usize>>,
    /// Index of the column of the table that the rule names for the ids.
    pub(crate) id_column: Option<usize>,
    pub(crate) rows: BatchHeads,
    /// First value of this row that its column cannot hold.
    unfit: Option<Unfit>,
}

impl BatchBuilder {
    /// Creates a builder for those of the `table_columns` that the request wants.
    pub(crate) fn new(request: BatchRequest, table_columns: Vec<Column>) -> Self {
        let id_column = request.id_column(table_columns.iter().map(|column| &*column.name));
        let mut columns = Vec::new();
        let mut builder_indices = Vec::new();
        for column in table_columns {
            if request.wants(&column.name) {
                builder_indices.push(Some(columns.len()));
                columns.push(column);
            } else {
                builder_indices.push(None);
            }
        }

        Self {
            builders: columns
                .iter()
                .map(|column| ColumnBuilder::new(&column.kind))
                .collect(),
            columns: columns.into(),
            request,
            builder_indices,
            id_column,
            rows: BatchHeads::default(),
            unfit: None,
        }
    }

    /// Adds the value of this row in a column of the table, if that is wanted.
    pub(crate) fn add<'v>(&mut self, column: usize, value: impl Fn() -> Cell<'v>) {
        if let Some(index) = self.builder_indices[column]
            && !self.builders[index].push(value())
        {
            self.unfit.get_or_insert_with(|| Unfit::of(index, &value()));
        }
    }

    /// Returns the type of a column of the table, if that is wanted.
    pub(crate) fn kind_of(&self, column: usize) -> Option<&CellType> {
        Some(&self.columns[self.builder_indices[column]?].kind)
    }

    pub(crate) fn wants(&self, column: usize) -> bool {
        self.builder_indices[column].is_some()
    }

    /// Returns the problem of the values of this row.
    pub(crate) fn take_problem(&mut self) -> Option<Message> {
        let unfit = self.unfit.take()?;
        Some(unfit_problem(&self.columns, &unfit))
    }

    /// Ends the row if its id and its WKB can be used unchanged. Otherwise returns `false`, and the
    /// caller must write it as a line of GeoJSON.
    pub(crate) fn end_plain(
        &mut self,
        member: &Cell<'_>,
        property: &Cell<'_>,
        wkb: Option<&[u8]>,
    ) -> bool {
        let Some(id) = self.request.id(member, property) else {
            return false;
        };
        let plain = wkb.and_then(|wkb| self.request.plain(wkb));
        // A row without a geometry is plain. One whose geometry cannot stay unchanged is not.
        if plain.is_some() != wkb.is_some() {
            return false;
        }
        self.rows
            .add_plain(&id, plain.as_ref().map(|geometry| &*geometry.wkb));
        true
    }

    pub(crate) fn is_full(&self) -> bool {
        let BatchHeads {
            heads, line_bytes, ..
        } = &self.rows;
        let cell_bytes: usize = self.builders.iter().map(ColumnBuilder::bytes).sum();
        heads.len() >= BATCH_ROWS || heads.geometry_bytes() + line_bytes + cell_bytes >= BATCH_BYTES
    }

    /// Returns the rows so far.
    pub(crate) fn take(&mut self) -> TypedBatch {
        let cells = self
            .builders
            .iter_mut()
            .map(ColumnBuilder::finish)
            .collect();
        std::mem::take(&mut self.rows).finish(&self.columns, cells)
    }
}
