//! A batch of rows.

use std::sync::Arc;

use arrow_array::{
    Array, ArrayRef, BinaryArray, FixedSizeBinaryArray, StringArray, UInt8Array, UInt32Array,
    builder::{BinaryBuilder, FixedSizeBinaryBuilder, StringBuilder},
    cast::AsArray as _,
    new_null_array,
};
use arrow_schema::{ArrowError, DataType};
use geoclaim_common::{
    Fault, FilteredRows,
    values::{Cell, CellType, Column, JsonWriter},
};

use super::{builder::Unfit, cast::cast, gather::gather_values, weights};

/// Start of the SHA-256 of a row.
pub type RowDigest = [u8; 12];

/// Size of a box with single precision.
const BOX_BYTES: usize = 16;

/// Number of the arrays that hold the [heads](RowHead) of rows.
pub(super) const HEAD_ARRAYS: usize = 8;

/// Their types, in the order of [`Rows::arrays`].
pub(super) const HEAD_TYPES: [DataType; HEAD_ARRAYS] = [
    DataType::Utf8,
    DataType::FixedSizeBinary(size_of::<RowDigest>() as i32),
    DataType::UInt8,
    DataType::UInt8,
    DataType::Binary,
    DataType::FixedSizeBinary(BOX_BYTES as i32),
    DataType::Utf8,
    DataType::Utf8,
];

/// All of a row but its cells.
#[derive(Clone, Copy, Debug, Default)]
pub struct RowHead<'a> {
    /// Id of the feature.
    pub id: &'a str,
    /// `None` if the row says that the feature is gone, or has no digest yet.
    pub digest: Option<RowDigest>,
    /// Bits such as [`RowHead::NUMBER_ID`].
    pub flags: u8,
    /// Orders rows with one id.
    pub rank: u8,
    /// ISO WKB in little-endian.
    pub geometry: Option<&'a [u8]>,
    /// Box around the geometry in WGS 84: west, south, east and north.
    pub bbox: Option<[f32; 4]>,
    /// Envelope of a large geometry, which is in the store.
    pub claim: Option<&'a str>,
    /// Other members of a GeoJSON feature, as an object.
    pub members: Option<&'a str>,
}

impl RowHead<'_> {
    /// GeoJSON has the id as a number.
    pub const NUMBER_ID: u8 = 1;
    /// In a change set: the large geometry is that of the release before.
    pub const SAME_GEOMETRY: u8 = 2;
    /// The GeoJSON of its source has no member `id`.
    pub const LACKS_ID: u8 = 4;
    /// That GeoJSON leaves out the properties that are null.
    pub const OMITS_NULLS: u8 = 8;

    /// Returns the tombstone which says that the feature is no longer at the box of this row.
    #[must_use]
    pub fn departure(self) -> Self {
        Self {
            id: self.id,
            rank: self.rank,
            bbox: self.bbox,
            ..Self::default()
        }
    }
}

/// Rows of a table. Each array has a value for each of them; see [`RowHead`].
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "`RowHead` describes them")]
pub struct Rows {
    pub ids: StringArray,
    pub digests: FixedSizeBinaryArray,
    pub flags: UInt8Array,
    pub ranks: UInt8Array,
    pub geometries: BinaryArray,
    pub boxes: FixedSizeBinaryArray,
    pub claims: StringArray,
    pub members: StringArray,
    pub columns: Arc<[Column]>,
    /// An array for each of the columns, in the Arrow form of its type.
    pub cells: Vec<ArrayRef>,
}

/// Returns the fault for an error of Arrow. Only a batch of 2 GiB should cause one.
pub(super) fn failed(error: ArrowError) -> Fault {
    Fault::malformed(message!("cannot arrange the rows: {error}"))
}

impl FilteredRows for Rows {
    fn id(&self, row: usize) -> &str {
        self.id(row)
    }

    fn cell(&self, column: usize, row: usize) -> Cell<'_> {
        self.cell(column, row)
    }

    fn has_geometry(&self, row: usize) -> bool {
        self.geometry(row).is_some() || self.claim(row).is_some()
    }
}

impl Rows {
    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Returns whether there are none.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Returns the id of a row.
    pub fn id(&self, row: usize) -> &str {
        self.ids.value(row)
    }

    /// Returns the digest of a row.
    pub fn digest(&self, row: usize) -> Option<RowDigest> {
        if self.digests.is_null(row) {
            return None;
        }
        self.digests.value(row).try_into().ok()
    }

    /// Returns the WKB of a row.
    pub fn geometry(&self, row: usize) -> Option<&[u8]> {
        self.geometries
            .is_valid(row)
            .then(|| self.geometries.value(row))
    }

    /// Returns the box of a row.
    pub fn bbox(&self, row: usize) -> Option<[f32; 4]> {
        let bytes = self.boxes.is_valid(row).then(|| self.boxes.value(row))?;
        let edges: &[[u8; 4]; 4] = bytes.as_chunks().0.try_into().ok()?;
        Some(edges.map(f32::from_le_bytes))
    }

    /// Returns the envelope of the large geometry of a row.
    pub fn claim(&self, row: usize) -> Option<&str> {
        self.claims.is_valid(row).then(|| self.claims.value(row))
    }

    /// Returns the other members of the feature of a row.
    pub fn members(&self, row: usize) -> Option<&str> {
        self.members.is_valid(row).then(|| self.members.value(row))
    }

    /// Returns all of a row but its cells.
    pub fn head(&self, row: usize) -> RowHead<'_> {
        RowHead {
            id: self.id(row),
            digest: self.digest(row),
            flags: self.flags.value(row),
            rank: self.ranks.value(row),
            geometry: self.geometry(row),
            bbox: self.bbox(row),
            claim: self.claim(row),
            members: self.members(row),
        }
    }

    /// Returns the position of the column with a name.
    pub fn position_of(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }

    /// Returns the value of a row in the column with an index.
    pub fn cell(&self, column: usize, row: usize) -> Cell<'_> {
        Cell::at(&self.cells[column], &self.columns[column].kind, row)
    }

    /// Appends the cells of a row as a JSON object. A time that is kept as text has its own
    /// spelling.
    pub fn write_properties(&self, row: usize, writer: &mut JsonWriter, to: &mut Vec<u8>) {
        let omits_nulls = self.flags.value(row) & RowHead::OMITS_NULLS != 0;
        to.push(b'{');
        let start = to.len();
        for (index, column) in self.columns.iter().enumerate() {
            let value = match column.kind {
                CellType::TimeText(_) => Cell::at(&self.cells[index], &CellType::Text, row),
                _ => self.cell(index, row),
            };
            if omits_nulls && value.is_null() {
                continue;
            }

            if to.len() > start {
                to.push(b',');
            }
            writer.write(&Cell::Text(column.name.as_str().into()), to);
            to.push(b':');
            writer.write(&value, to);
        }
        to.push(b'}');
    }

    /// Returns the size of each row in memory, in bytes.
    pub fn weights(&self) -> Vec<usize> {
        let mut row_bytes = vec![0; self.len()];
        for array in self.arrays() {
            weights::add(array, &mut row_bytes);
        }
        row_bytes
    }

    /// Returns the size of all arrays in memory, in bytes. Other batches can share it.
    pub fn memory(&self) -> usize {
        self.arrays().map(Array::get_buffer_memory_size).sum()
    }

    /// Returns the same cells with other heads.
    #[must_use]
    pub fn with_heads(&self, heads: HeadBuilder) -> Self {
        heads.finish(Arc::clone(&self.columns), self.cells.clone())
    }

    /// Returns the rows without their cells, their geometries and their other members.
    #[must_use]
    pub fn bare(&self) -> Self {
        Self {
            geometries: BinaryArray::new_null(self.len()),
            members: StringArray::new_null(self.len()),
            columns: Arc::default(),
            cells: Vec::new(),
            ..self.clone()
        }
    }

    /// Returns one row in memory of its own.
    ///
    /// # Errors
    /// Returns the errors of [`Rows::take`].
    pub fn one(&self, row: usize) -> Result<Self, Fault> {
        self.copy(&[row as u32])
    }

    /// Returns the rows with one rank.
    #[must_use]
    pub fn with_rank(self, rank: u8) -> Self {
        let ranks = UInt8Array::from_value(rank, self.len());
        Self { ranks, ..self }
    }

    /// Returns the rows with these digests.
    #[must_use]
    pub fn with_digests(self, digests: impl Iterator<Item = RowDigest>) -> Self {
        let digests = fixed_size_array(digests.map(Some));
        Self { digests, ..self }
    }

    /// Returns the rows without their digests.
    #[must_use]
    pub fn without_digests(self) -> Self {
        let digests = FixedSizeBinaryArray::new_null(size_of::<RowDigest>() as i32, self.len());
        Self { digests, ..self }
    }

    /// Returns the rows with these boxes.
    #[must_use]
    pub fn with_boxes(self, boxes: impl Iterator<Item = Option<[f32; 4]>>) -> Self {
        let boxes = fixed_size_array(boxes.map(|bbox| bbox.map(box_bytes)));
        Self { boxes, ..self }
    }

    /// Converts the rows to other columns. Each takes the values of the column with its name, cast
    /// to its type, or else nulls.
    ///
    /// # Errors
    /// Returns the first row with a value that its new column cannot hold.
    pub fn conformed(&self, columns: &Arc<[Column]>) -> Result<Self, (usize, Unfit)> {
        let mut cells = Vec::with_capacity(columns.len());
        for (index, Column { name, kind }) in columns.iter().enumerate() {
            let has_same_position = self.columns.get(index).is_some_and(|old| old.name == *name);
            let source = if has_same_position {
                Some(index)
            } else {
                self.position_of(name)
            };
            cells.push(match source {
                Some(source) => cast(&self.cells[source], &self.columns[source].kind, kind)
                    .map_err(|row| (row, Unfit::of(index, &self.cell(source, row))))?,
                None => new_null_array(&kind.arrow(), self.len()),
            });
        }

        Ok(Self {
            columns: Arc::clone(columns),
            cells,
            ..self.clone()
        })
    }

    /// Returns the rows with these indices. Unless they are all, they keep no memory of the others.
    ///
    /// # Errors
    /// Returns an error if an array would have 2 GiB.
    pub fn take(&self, rows: &[u32]) -> Result<Self, Fault> {
        if rows.len() == self.len() && rows.iter().zip(0..).all(|(row, index)| *row == index) {
            return Ok(self.clone());
        }
        self.copy(rows)
    }

    fn copy(&self, rows: &[u32]) -> Result<Self, Fault> {
        let rows = UInt32Array::from(rows.to_vec());
        let arrays = self
            .arrays()
            .map(|array| arrow_select::take::take(array, &rows, None))
            .collect::<Result<_, _>>()
            .map_err(failed)?;
        Ok(Self::of_arrays(Arc::clone(&self.columns), arrays))
    }

    /// Returns the rows that pass a test.
    ///
    /// # Errors
    /// Returns the errors of [`Rows::take`].
    pub fn retained(&self, mut is_kept: impl FnMut(usize) -> bool) -> Result<Self, Fault> {
        let rows: Vec<u32> = (0..self.len() as u32)
            .filter(|row| is_kept(*row as usize))
            .collect();
        self.take(&rows)
    }

    /// Returns rows of several batches with the same columns, each by the indices of its batch and
    /// its row.
    pub(super) fn interleave(sources: &[&Self], picks: &[(usize, usize)]) -> Result<Self, Fault> {
        let mut remaining: Vec<_> = sources.iter().map(|rows| rows.arrays()).collect();
        let columns = sources
            .first()
            .map(|rows| Arc::clone(&rows.columns))
            .unwrap_or_default();

        let mut arrays = Vec::with_capacity(HEAD_ARRAYS + columns.len());
        for _ in 0..HEAD_ARRAYS + columns.len() {
            // The same array of each batch.
            let inputs: Vec<&dyn Array> = remaining.iter_mut().filter_map(Iterator::next).collect();
            let are_all_null = inputs.iter().all(|array| array.null_count() == array.len());
            arrays.push(if are_all_null {
                let first = inputs.first().ok_or_else(|| Fault::malformed("no rows"))?;
                new_null_array(first.data_type(), picks.len())
            } else {
                gather_values(&inputs, picks).map_err(failed)?
            });
        }
        Ok(Self::of_arrays(columns, arrays))
    }

    pub(super) fn arrays(&self) -> impl Iterator<Item = &dyn Array> {
        let heads: [&dyn Array; HEAD_ARRAYS] = [
            &self.ids,
            &self.digests,
            &self.flags,
            &self.ranks,
            &self.geometries,
            &self.boxes,
            &self.claims,
            &self.members,
        ];
        heads
            .into_iter()
            .chain(self.cells.iter().map(|array| &**array))
    }

    /// Takes arrays in the order of [`Rows::arrays`].
    pub(super) fn of_arrays(columns: Arc<[Column]>, mut arrays: Vec<ArrayRef>) -> Self {
        Self {
            cells: arrays.split_off(HEAD_ARRAYS),
            ids: arrays[0].as_string().clone(),
            digests: arrays[1].as_fixed_size_binary().clone(),
            flags: arrays[2].as_primitive().clone(),
            ranks: arrays[3].as_primitive().clone(),
            geometries: arrays[4].as_binary().clone(),
            boxes: arrays[5].as_fixed_size_binary().clone(),
            claims: arrays[6].as_string().clone(),
            members: arrays[7].as_string().clone(),
            columns,
        }
    }
}

fn box_bytes(edges: [f32; 4]) -> [u8; BOX_BYTES] {
    let edges = edges.map(f32::to_le_bytes);
    std::array::from_fn(|byte| edges[byte / 4][byte % 4])
}

fn fixed_size_array<const N: usize>(
    values: impl Iterator<Item = Option<[u8; N]>>,
) -> FixedSizeBinaryArray {
    let mut builder = FixedSizeBinaryBuilder::with_capacity(values.size_hint().0, N as i32);
    for value in values {
        match value {
            // This fails only for a value of another length than `N`.
            Some(bytes) => drop(builder.append_value(bytes)),
            None => builder.append_null(),
        }
    }
    builder.finish()
}

/// Collects the heads of rows.
#[derive(Debug)]
pub struct HeadBuilder {
    ids: StringBuilder,
    digests: Vec<Option<RowDigest>>,
    flags: Vec<u8>,
    ranks: Vec<u8>,
    geometries: BinaryBuilder,
    boxes: Vec<Option<[f32; 4]>>,
    claims: StringBuilder,
    members: StringBuilder,
}

impl Default for HeadBuilder {
    fn default() -> Self {
        Self::with_capacity(0, 0)
    }
}

impl HeadBuilder {
    /// Creates a builder with room for so many rows, and bytes of their geometries.
    pub fn with_capacity(rows: usize, geometry_bytes: usize) -> Self {
        Self {
            ids: StringBuilder::with_capacity(rows, 16 * rows),
            digests: Vec::with_capacity(rows),
            flags: Vec::with_capacity(rows),
            ranks: Vec::with_capacity(rows),
            geometries: BinaryBuilder::with_capacity(rows, geometry_bytes),
            boxes: Vec::with_capacity(rows),
            claims: StringBuilder::with_capacity(rows, 0),
            members: StringBuilder::with_capacity(rows, 0),
        }
    }

    /// Adds a row.
    pub fn push(&mut self, head: RowHead<'_>) {
        self.ids.append_value(head.id);
        self.digests.push(head.digest);
        self.flags.push(head.flags);
        self.ranks.push(head.rank);
        self.geometries.append_option(head.geometry);
        self.boxes.push(head.bbox);
        self.claims.append_option(head.claim);
        self.members.append_option(head.members);
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.flags.len()
    }

    /// Returns whether there are none.
    pub fn is_empty(&self) -> bool {
        self.flags.is_empty()
    }

    /// Returns the size of the geometries.
    pub fn geometry_bytes(&self) -> usize {
        self.geometries.values_slice().len()
    }

    /// Returns the rows with these cells.
    pub fn finish(mut self, columns: Arc<[Column]>, cells: Vec<ArrayRef>) -> Rows {
        Rows {
            ids: self.ids.finish(),
            digests: fixed_size_array(self.digests.into_iter()),
            flags: self.flags.into(),
            ranks: self.ranks.into(),
            geometries: self.geometries.finish(),
            boxes: fixed_size_array(self.boxes.into_iter().map(|bbox| bbox.map(box_bytes))),
            claims: self.claims.finish(),
            members: self.members.finish(),
            columns,
            cells,
        }
    }

    /// Returns the rows with a null in each column.
    pub fn with_nulls(self, columns: &Arc<[Column]>) -> Rows {
        let cells = columns
            .iter()
            .map(|column| new_null_array(&column.kind.arrow(), self.len()))
            .collect();
        self.finish(Arc::clone(columns), cells)
    }
}
