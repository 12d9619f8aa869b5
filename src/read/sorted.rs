//! Sorts features in temporary files. Each has a number of the caller with it.

use std::{borrow::Cow, io, sync::Arc};

use bytes::{Buf as _, BufMut as _, Bytes};
use geoclaim_common::{
    Fault, Setting, Spool,
    sort::{RecordCursor, ScratchFile, SortedRecords, Sorter},
};
use geoclaim_consumer::sink::table::{TableRow, TableRows};
use geoclaim_geometry::hilbert;

use super::feature::{FeatureChange, RegionFeature};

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
#[cfg_attr(not(feature = "parquet"), allow(unreachable_pub, dead_code))]
pub enum RowOrder {
    /// By id: whole numbers by their value, then texts.
    Id,
    /// Along a Hilbert curve, so that a reader of a box can skip most row groups.
    Place,
}

/// Collects features.
#[derive(Debug)]
pub(crate) struct FeatureSorter {
    order: RowOrder,
    count: u64,
    rows: Sorter,
    large: ScratchFile,
    /// Key and value of the last row, whose memory the next one takes.
    record: [Vec<u8>; 2],
}

/// Sorted features, which can be read several times.
#[derive(Clone, Debug)]
pub(crate) struct SortedFeatures {
    rows: SortedRecords,
    large: Arc<ScratchFile>,
    pub(crate) count: u64,
}

impl FeatureSorter {
    pub(crate) fn new(order: RowOrder, spool: &Spool) -> Self {
        Self {
            order,
            count: 0,
            rows: Sorter::new(spool),
            large: ScratchFile::new(spool),
            record: Default::default(),
        }
    }

    pub(crate) fn push(&mut self, feature: &RegionFeature, tag: i64) -> Result<(), Fault> {
        self.push_ranked(feature, tag, None)
    }

    /// Adds a feature whose id can come again. The lower rank then comes first.
    pub(crate) fn push_ranked(
        &mut self,
        feature: &RegionFeature,
        tag: i64,
        rank: Option<u8>,
    ) -> Result<(), Fault> {
        self.count += 1;
        self.record.iter_mut().for_each(Vec::clear);
        let [key, row] = &mut self.record;
        if self.order == RowOrder::Place {
            key.put_u64(
                feature
                    .place
                    .or(feature.bounds)
                    .map_or(u64::MAX, hilbert::place),
            );
        }
        let number = feature.id.parse::<i64>().ok();
        key.put_u8(number.is_none().into());
        key.extend(number.iter().flat_map(|it| (it ^ i64::MIN).to_be_bytes()));
        key.extend(feature.id.as_bytes());
        key.extend(rank.into_iter().flat_map(|rank| [0, rank]));
        let change = CHANGES.iter().position(|it| *it == feature.change);
        row.extend([change.unwrap_or(0) as u8, feature.has_number_id.into()]);
        row.put_i64(tag);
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
        self.rows
            .push(key, |to| to.extend_from_slice(row))
            .map_err(unsorted)
    }

    pub(crate) fn finish(self) -> Result<SortedFeatures, Fault> {
        Ok(SortedFeatures {
            rows: self.rows.finish().map_err(unsorted)?,
            large: Arc::new(self.large),
            count: self.count,
        })
    }
}

impl SortedFeatures {
    /// Returns the features as the rows of a table, each with its number as its digest.
    pub(crate) fn table_rows(&self) -> TableRows<'static> {
        let row = |(feature, digest): (RegionFeature, i64)| TableRow {
            digest: (feature.change == FeatureChange::Upsert).then_some(digest),
            id: feature.id,
            properties: feature.properties,
            wkb: feature.wkb,
            bounds: feature.bounds,
        };
        Box::new(self.all().map(move |tagged| tagged.map(row)))
    }

    pub(crate) fn all(
        &self,
    ) -> impl Iterator<Item = Result<(RegionFeature, i64), Fault>> + Send + use<> {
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
fn take(rows: &mut RecordCursor, large: &ScratchFile) -> io::Result<Option<(RegionFeature, i64)>> {
    let Some((_, mut row)) = rows.record() else {
        return Ok(None);
    };
    let (change, has_number_id) = (CHANGES[usize::from(row.get_u8())], row.get_u8() != 0);
    let tag = row.get_i64();
    let mut value = || {
        let Ok(length) = usize::try_from(row.get_i64()) else {
            return Ok(None);
        };
        if length < LARGE_BYTES {
            return Ok(row.split_off(..length).map(Cow::Borrowed));
        }
        let mut value = vec![0; length];
        large.read(row.get_u64(), &mut value)?;
        io::Result::Ok(Some(Cow::Owned(value)))
    };
    let text =
        |bytes: Cow<'_, [u8]>| String::from_utf8(bytes.into_owned()).map_err(io::Error::other);
    let feature = RegionFeature {
        id: text(value()?.unwrap_or_default())?,
        change,
        properties: value()?.map(text).transpose()?,
        wkb: value()?.map(|it| Bytes::from(it.into_owned())),
        bounds: value()?.map(|all| [0, 8, 16, 24].map(|at| (&all[at..]).get_f64())),
        has_number_id,
        content: None,
        place: None,
    };
    rows.advance().map(|()| Some((feature, tag)))
}

fn unsorted(error: io::Error) -> Fault {
    Fault::unavailable(format!("cannot sort the features: {error}")).about(Setting::SpoolDirectory)
}
