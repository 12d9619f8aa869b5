//! The rows of a table in temporary files. Only their ids are sorted, so large rows need no memory for that.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use bytes::{Buf as _, BufMut as _};
use geoclaim_common::{
    Fault,
    sort::{ScratchFile, Sorter},
    values::members,
};
use geoclaim_geometry::{geojson::Epsg, system::ReferenceSystem};

use crate::{base::worker::Worker, parts::failed};

/// Distance by which a transformation and its rounding can move a position: about a centimetre.
const TOLERANCE_METRES: f64 = 0.01;
const TOLERANCE_DEGREES: f64 = 1e-7;

/// The rows of a table, which a job reads when it is ready for them. Made by `geoclaim::table_rows`.
pub struct HandlerTable(#[doc(hidden)] pub ReadTable);

type ReadTable = Box<dyn FnOnce(&Worker) -> Result<RowCollector, Fault> + Send>;

/// Collects the rows of a table.
pub struct RowCollector {
    places: Sorter,
    /// What the rows contain.
    pub content: RowContents,
}

/// The properties and geometries of all rows.
#[derive(Debug, Default)]
pub struct RowContents {
    file: ScratchFile,
    /// Names of the properties that any row has.
    pub columns: BTreeSet<String>,
    /// Those of them whose type rounds a number to 32 bits.
    pub real_columns: BTreeSet<String>,
    /// Whether the table keeps geometries.
    pub has_geometry: bool,
    /// The tolerance in the unit of each CRS, by its code.
    pub(super) tolerances: BTreeMap<u16, f64>,
}

/// Where the content of a row is.
#[derive(Debug)]
pub(super) struct RowPlace {
    pub(super) id: String,
    pub(super) crs: Epsg,
    /// Whether further rows have this id.
    pub(super) is_repeated: bool,
    offset: u64,
    /// Lengths of the properties and of the geometry, in bytes.
    lengths: [u64; 2],
}

impl RowCollector {
    /// Begins without rows, in the spool of the worker.
    pub fn new(worker: &Worker) -> Self {
        Self {
            places: Sorter::new(worker.spool()),
            content: RowContents {
                file: ScratchFile::new(worker.spool()),
                ..RowContents::default()
            },
        }
    }

    /// Adds a row. Its properties are JSON. Both they and the WKB are empty if it has none.
    pub fn push(&mut self, id: &str, properties: &str, wkb: &[u8], crs: Epsg) -> io::Result<()> {
        let content = &mut self.content;
        for (name, _) in members(properties).unwrap_or_default() {
            if !content.columns.contains(&*name) {
                content.columns.insert(name.into_owned());
            }
        }
        content.has_geometry |= !wkb.is_empty();
        content.tolerances.entry(crs.0).or_insert_with(|| {
            if ReferenceSystem::of_code(crs.0).is_projected() {
                TOLERANCE_METRES
            } else {
                TOLERANCE_DEGREES
            }
        });

        self.places.push(id.as_bytes(), |place| {
            place.put_u16(crs.0);
            place.put_u64(content.file.end());
            place.put_u64(properties.len() as u64);
            place.put_u64(wkb.len() as u64);
        })?;
        content.file.append(properties.as_bytes())?;
        content.file.append(wkb)
    }

    /// Returns the content, and the first row of each id, in the order of the ids.
    pub(super) fn finish(
        self,
    ) -> io::Result<(RowContents, impl Iterator<Item = Result<RowPlace, Fault>>)> {
        let mut cursor = self.places.finish()?.from(b"")?;
        let mut next = move || {
            let Some((id, mut place)) = cursor.record() else {
                return Ok(None);
            };
            let mut row = RowPlace {
                id: String::from_utf8_lossy(id).into_owned(),
                crs: Epsg(place.get_u16()),
                is_repeated: false,
                offset: place.get_u64(),
                lengths: [place.get_u64(), place.get_u64()],
            };
            loop {
                cursor.advance()?;
                if cursor
                    .record()
                    .is_none_or(|(id, _)| id != row.id.as_bytes())
                {
                    return Ok(Some(row));
                }
                row.is_repeated = true;
            }
        };
        let rows = std::iter::from_fn(move || next().map_err(failed).transpose());
        Ok((self.content, rows))
    }
}

impl RowContents {
    /// Reads a row into a buffer, and returns its properties and its WKB.
    pub(super) fn read<'a>(
        &self,
        row: &RowPlace,
        buffer: &'a mut Vec<u8>,
    ) -> io::Result<(&'a str, &'a [u8])> {
        let [properties_bytes, wkb_bytes] = row.lengths.map(|length| length as usize);
        buffer.resize(properties_bytes + wkb_bytes, 0);
        self.file.read(row.offset, buffer)?;
        let (properties, wkb) = buffer.split_at(properties_bytes);
        Ok((str::from_utf8(properties).map_err(io::Error::other)?, wkb))
    }
}
