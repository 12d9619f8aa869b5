//! Features in temporary files, sorted, with the columns that their properties need.

use std::{io, sync::Arc};

use bytes::{Buf as _, BufMut as _, Bytes};
use geoclaim_common::{
    Fault, Setting, Spool,
    sort::{RecordCursor, ScratchFile, SortedRecords, Sorter},
};
use geoclaim_geometry::hilbert;

use super::columns::{ColumnSurvey, TableSchema};
use crate::{FeatureChange, RegionFeature};

/// Size from which a value is not sorted with its row, in bytes. A merge has a row of each run in memory.
const LARGE_BYTES: usize = 64 << 10;

const CHANGES: [FeatureChange; 3] = [
    FeatureChange::Upsert,
    FeatureChange::Left,
    FeatureChange::Deleted,
];

/// Order of the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RowOrder {
    /// By id: whole numbers by their value, then texts.
    Id,
    /// Along a Hilbert curve, so that a reader of a box can skip most row groups.
    Place,
}

/// Collects the features of an [`ExportTable`].
#[derive(Debug)]
pub struct TableBuilder {
    order: RowOrder,
    rows: Sorter,
    large: ScratchFile,
    survey: ColumnSurvey,
}

impl TableBuilder {
    /// Creates a table without features.
    pub fn new(order: RowOrder) -> Self {
        Self::in_spool(order, &Spool::default())
    }

    /// Does the same, with the temporary files in a spool.
    pub fn in_spool(order: RowOrder, spool: &Spool) -> Self {
        Self {
            order,
            rows: Sorter::new(spool),
            large: ScratchFile::new(spool),
            survey: ColumnSurvey::default(),
        }
    }

    /// Adds the column `change`, with the [name](FeatureChange::name) of each change.
    #[must_use]
    pub fn with_changes(mut self) -> Self {
        self.survey.has_changes = true;
        self
    }

    /// Adds a feature.
    ///
    /// # Errors
    /// Returns an error if a temporary file cannot be written.
    pub fn push(&mut self, feature: &RegionFeature) -> Result<(), Fault> {
        self.survey.add(feature);
        let mut key = Vec::with_capacity(17 + feature.id.len());
        if self.order == RowOrder::Place {
            key.put_u64(feature.bounds.map_or(u64::MAX, hilbert::place));
        }
        let number = feature.id.parse::<i64>().ok();
        key.put_u8(number.is_none().into());
        key.extend(number.iter().flat_map(|it| (it ^ i64::MIN).to_be_bytes()));
        key.extend(feature.id.as_bytes());
        let change = CHANGES.iter().position(|it| *it == feature.change);
        let mut row = vec![change.unwrap_or(0) as u8, feature.has_number_id.into()];
        let bounds = feature.bounds.map(|all| all.map(f64::to_be_bytes));
        for value in [
            Some(feature.id.as_bytes()),
            feature.properties.as_deref().map(str::as_bytes),
            feature.wkb.as_deref(),
            bounds.as_ref().map(|all| all.as_flattened()),
        ] {
            // The length, or -1 for none; then the value, or its place among the large ones.
            row.put_i64(value.map_or(-1, |value| value.len() as i64));
            match value.unwrap_or_default() {
                small if small.len() < LARGE_BYTES => row.extend(small),
                large => {
                    row.put_u64(self.large.end());
                    let mut pieces = large.chunks(1 << 20);
                    let appended = pieces.try_for_each(|piece| self.large.append(piece));
                    appended.map_err(unsorted)?;
                }
            }
        }
        self.rows.push(&key, |to| to.extend(row)).map_err(unsorted)
    }

    /// Returns the table.
    ///
    /// # Errors
    /// Returns an error if a temporary file cannot be written.
    pub fn finish(self) -> Result<ExportTable, Fault> {
        Ok(ExportTable {
            rows: self.rows.finish().map_err(unsorted)?,
            large: Arc::new(self.large),
            schema: self.survey.finish(),
        })
    }
}

/// Sorted features, which can be [written](Self::write) several times. Their temporary files end with the table.
#[derive(Clone, Debug)]
pub struct ExportTable {
    rows: SortedRecords,
    large: Arc<ScratchFile>,
    pub(super) schema: TableSchema,
}

impl ExportTable {
    /// Returns the number of features.
    pub fn len(&self) -> u64 {
        self.schema.rows
    }

    /// Returns whether there are no features.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the features in their order. An error is one of a temporary file.
    pub fn features(&self) -> impl Iterator<Item = Result<RegionFeature, Fault>> + Send + use<> {
        let (mut cursor, large) = (Some(self.rows.from(b"")), Arc::clone(&self.large));
        std::iter::from_fn(move || {
            let taken = cursor.take()?.and_then(|mut rows| {
                let feature = take(&mut rows, &large)?;
                cursor = Some(Ok(rows));
                Ok(feature)
            });
            taken.map_err(unsorted).transpose()
        })
    }
}

/// Returns the feature at a cursor, and moves past it.
fn take(rows: &mut RecordCursor, large: &ScratchFile) -> io::Result<Option<RegionFeature>> {
    let Some((_, mut row)) = rows.record() else {
        return Ok(None);
    };
    let (change, has_number_id) = (CHANGES[usize::from(row.get_u8())], row.get_u8() != 0);
    let mut value = || {
        let Ok(length) = usize::try_from(row.get_i64()) else {
            return Ok(None);
        };
        let mut value = vec![0; length];
        match length < LARGE_BYTES {
            true => row.copy_to_slice(&mut value),
            false => large.read(row.get_u64(), &mut value)?,
        }
        io::Result::Ok(Some(value))
    };
    let text = |bytes| String::from_utf8(bytes).map_err(io::Error::other);
    let feature = RegionFeature {
        id: text(value()?.unwrap_or_default())?,
        change,
        properties: value()?.map(text).transpose()?,
        wkb: value()?.map(Bytes::from),
        bounds: value()?.map(|all| [0, 8, 16, 24].map(|at| (&all[at..]).get_f64())),
        has_number_id,
    };
    rows.advance().map(|()| Some(feature))
}

fn unsorted(error: io::Error) -> Fault {
    Fault::unavailable(format!("cannot sort the features: {error}")).about(Setting::SpoolDirectory)
}
