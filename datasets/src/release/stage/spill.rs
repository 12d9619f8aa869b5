//! A temporary file with large geometries. Each is written once, and its row has its range in the
//! file instead of the WKB.

use std::{borrow::Cow, sync::Arc};

use geoclaim_common::{Fault, Spool, sort::ScratchFile};
use geoclaim_shard::plumbing::failed;
use geoclaim_table::{
    Rows,
    arrow_array::{Array as _, BinaryArray, builder::BinaryBuilder},
    arrow_buffer::{Buffer, OffsetBuffer},
};
use parking_lot::RwLock;

/// Size from which a geometry is in the spill file, in bytes.
const LEAST_BYTES: usize = 64 << 10;

/// First byte of an encoded range. That of WKB is 0 or 1.
const MARK: u8 = 0xFF;

/// Holder of the large geometries of a table, for all threads.
#[derive(Clone, Debug)]
pub(crate) struct GeometrySpill(Arc<RwLock<ScratchFile>>);

struct SpillRange {
    offset: u64,
    length: usize,
}

impl SpillRange {
    fn of(value: &[u8]) -> Option<Self> {
        let [offset, length] = value.strip_prefix(&[MARK])?.as_chunks().0 else {
            return None;
        };
        Some(Self {
            offset: u64::from_le_bytes(*offset),
            length: u64::from_le_bytes(*length) as usize,
        })
    }

    fn encode(&self) -> Vec<u8> {
        let length = (self.length as u64).to_le_bytes();
        [&[MARK][..], &self.offset.to_le_bytes(), &length].concat()
    }
}

/// Returns the length of the WKB that the geometry of a row is or stands for.
pub(crate) fn wkb_length(value: &[u8]) -> usize {
    SpillRange::of(value).map_or(value.len(), |range| range.length)
}

/// Returns the length of the geometries of some rows that are in a spill file.
pub(crate) fn spilled_bytes(rows: &Rows) -> usize {
    rows.geometries
        .iter()
        .flatten()
        .filter_map(SpillRange::of)
        .map(|range| range.length)
        .sum()
}

fn is_large(wkb: &[u8]) -> bool {
    wkb.len() >= LEAST_BYTES
}

impl GeometrySpill {
    pub(crate) fn new(spool: &Spool) -> Self {
        Self(Arc::new(RwLock::new(ScratchFile::new(spool))))
    }

    /// Takes the large geometries of some rows, and returns the rows with their ranges.
    pub(crate) fn put(&self, rows: Rows) -> Result<Rows, Fault> {
        if !rows.geometries.iter().flatten().any(is_large) {
            return Ok(rows);
        }

        let mut geometries = BinaryBuilder::with_capacity(rows.len(), 0);
        for geometry in &rows.geometries {
            match geometry {
                Some(wkb) if is_large(wkb) => geometries.append_value(self.append(wkb)?.encode()),
                other => geometries.append_option(other),
            }
        }
        let geometries = geometries.finish();
        Ok(Rows { geometries, ..rows })
    }

    fn append(&self, wkb: &[u8]) -> Result<SpillRange, Fault> {
        let mut file = self.0.write();
        let offset = file.end();
        file.append(wkb).map_err(failed)?;
        let length = wkb.len();
        Ok(SpillRange { offset, length })
    }

    /// Returns the WKB that the geometry of a row is or stands for.
    pub(crate) fn wkb<'v>(&self, value: &'v [u8]) -> Result<Cow<'v, [u8]>, Fault> {
        let Some(range) = SpillRange::of(value) else {
            return Ok(Cow::Borrowed(value));
        };
        let mut wkb = vec![0; range.length];
        self.0.read().read(range.offset, &mut wkb).map_err(failed)?;
        Ok(Cow::Owned(wkb))
    }

    /// Returns rows with WKB instead of ranges.
    pub(crate) fn restored(&self, rows: Rows) -> Result<Rows, Fault> {
        if spilled_bytes(&rows) == 0 {
            return Ok(rows);
        }

        let values = || rows.geometries.iter().map(Option::unwrap_or_default);
        let mut bytes = vec![0; values().map(wkb_length).sum()];
        let mut start = 0;
        for value in values() {
            let wkb = &mut bytes[start..][..wkb_length(value)];
            start += wkb.len();
            match SpillRange::of(value) {
                Some(range) => self.0.read().read(range.offset, wkb).map_err(failed)?,
                None => wkb.copy_from_slice(value),
            }
        }

        // They have been in one array before, so their offsets fit.
        let offsets = OffsetBuffer::from_lengths(values().map(wkb_length));
        let nulls = rows.geometries.nulls().cloned();
        let geometries = BinaryArray::new(offsets, Buffer::from_vec::<u8>(bytes), nulls);
        Ok(Rows { geometries, ..rows })
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_table::{HeadBuilder, RowHead};

    use super::*;

    #[test]
    fn a_large_geometry_is_written_once_and_comes_back() {
        let large = vec![1; LEAST_BYTES];
        let larger = [&large[..], &[2, 3]].concat();
        let mut heads = HeadBuilder::default();
        for geometry in [Some(&larger[..]), None, Some(&[1; 17]), Some(&large)] {
            heads.push(RowHead {
                geometry,
                ..RowHead::default()
            });
        }
        let rows = heads.with_nulls(&Arc::default());
        let spill = GeometrySpill::new(&Spool::default());
        let light = spill.put(spill.put(rows.clone()).unwrap()).unwrap();
        assert_eq!(spill.0.read().end() as usize, large.len() + larger.len());
        assert_eq!(spilled_bytes(&light), large.len() + larger.len());
        assert_eq!(spill.wkb(light.geometry(0).unwrap()).unwrap(), larger);
        assert_eq!(spill.restored(light).unwrap().geometries, rows.geometries);
    }
}
