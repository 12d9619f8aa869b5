//! A whole table in temporary files: its batches as they came, and the digests of its rows by their ids.

use std::sync::{Arc, LazyLock};

use geoclaim_common::{
    Fault,
    values::{CellType, Column},
};
use geoclaim_geometry::system::ReferenceSystem;
use geoclaim_producer::{
    PublishSettings,
    publish::table::{SourceFacts, prepare_feature},
};
use geoclaim_table::{
    EncodedRows, HeadBuilder, RowDigest, RowDigester, RowFile, RowHead, RowSort, Rows,
    SortedBatches, StoredRows, TableShape,
    arrow_array::{BinaryArray, UInt64Array, cast::AsArray as _, types::UInt64Type},
    by_id,
};

use super::{
    from_geojson::as_format_1,
    manifest::ReleaseTally,
    to_geojson::{feature_of, geometry_of},
};
use crate::{
    base::worker::Worker,
    parts::{content_of, values_of},
};

const HALF: usize = size_of::<RowDigest>() / 2;

/// The terms in which rows are compared with those before them. What these could not record is no change.
#[derive(Debug)]
pub(crate) enum Basis {
    Rows,
    /// A release of format 1 with this shape.
    Format1(TableShape),
    /// The state of a topic, which was published with these settings.
    Topic(Box<PublishSettings>),
}

/// A batch on its way into a [`Staging`]. Any thread can make it.
pub(crate) struct StagedRows {
    encoded: EncodedRows,
    /// Ids, and the digests to compare.
    keys: Rows,
    tally: ReleaseTally,
    source: Arc<SourceFacts>,
    first: u64,
}

/// A batch of a staged table.
#[derive(Clone, Debug)]
pub(crate) struct StagedBatch {
    stored: StoredRows,
    /// Its source, and the index of its first row there.
    pub(super) source: Arc<SourceFacts>,
    pub(super) first: u64,
    /// Numbers of its rows in the table.
    pub(crate) numbers: std::ops::Range<u64>,
}

/// Collects the batches of a table.
pub(crate) struct Staging {
    file: RowFile,
    batches: Vec<StagedBatch>,
    keys: RowSort,
    tally: ReleaseTally,
}

/// A whole table. Its batches can differ in their columns.
#[derive(Clone, Debug)]
pub(crate) struct StagedTable {
    file: Arc<RowFile>,
    pub(crate) batches: Arc<[StagedBatch]>,
    /// The id, the digest to compare and the [number](number_of) of each row, by the ids.
    pub(super) keys: SortedBatches,
    pub(crate) tally: ReleaseTally,
}

/// Returns rows whose only column has these numbers.
pub(super) fn numbered(rows: Rows, numbers: UInt64Array) -> Rows {
    static COLUMNS: LazyLock<Arc<[Column]>> =
        LazyLock::new(|| [Column::new("number", CellType::Uint64)].into());
    Rows {
        columns: Arc::clone(&COLUMNS),
        cells: vec![Arc::new(numbers)],
        ..rows
    }
}

pub(super) fn number_of(rows: &Rows, row: usize) -> u64 {
    rows.cells[0].as_primitive::<UInt64Type>().value(row)
}

/// Returns the digest that a number of 64 bits stands for.
pub(crate) fn digest_of_number(number: i64) -> RowDigest {
    let bytes = number.to_le_bytes();
    std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0))
}

/// Returns the digest of a feature in a topic. One half stands for its bytes, and the other for its values.
pub(crate) fn digest_of_entry(content: Option<i64>, values: Option<i64>) -> RowDigest {
    let halves = [content, values].map(|it| it.unwrap_or(0).to_le_bytes());
    std::array::from_fn(|at| halves[at / HALF][at % HALF])
}

/// Returns whether two such digests agree in one of their halves.
pub(super) fn is_same_entry(one: RowDigest, other: RowDigest) -> bool {
    one.chunks(HALF)
        .zip(other.chunks(HALF))
        .any(|(one, other)| one == other && one != [0; HALF])
}

fn digests(rows: &Rows, epsg: u16) -> Vec<RowDigest> {
    let mut digester = RowDigester::new(rows);
    (0..rows.len())
        .map(|row| digester.digest(row, epsg))
        .collect()
}

impl Basis {
    /// Returns the digests to compare; `None` for those of the rows.
    fn digests(&self, rows: &Rows, epsg: u16, source: &SourceFacts) -> Option<Vec<RowDigest>> {
        let settings = match self {
            Self::Rows => return None,
            Self::Format1(shape) => {
                return Some(digests(
                    &as_format_1(rows, shape, &source.guessed_columns),
                    epsg,
                ));
            }
            Self::Topic(settings) => settings,
        };
        let crs = ReferenceSystem::of_code(epsg).body_crs();
        let digest = |row: usize| {
            let geometry = geometry_of(rows, row, None).ok()?;
            let text = feature_of(rows, row, geometry.as_bytes(), source.spelling);
            let (envelope, _) = prepare_feature(rows.id(row), text.into(), crs, settings).ok()?;
            Some(digest_of_entry(content_of(&envelope), values_of(&envelope)))
        };
        Some(
            (0..rows.len())
                .map(|row| digest(row).unwrap_or_default())
                .collect(),
        )
    }
}

impl StagedRows {
    /// Prepares rows with coordinates in a system. They get their digests, unless they have them. `first` is the
    /// index of the first one in its source. `spelled` has the geometries that GeoJSON gives them, if these differ.
    pub(crate) fn of(
        mut rows: Rows,
        spelled: Option<BinaryArray>,
        epsg: u16,
        (source, first): (Arc<SourceFacts>, u64),
        basis: &Basis,
    ) -> Result<Self, Fault> {
        if !rows.is_empty() && rows.digest(0).is_none() {
            let all = digests(&rows, epsg);
            rows = rows.with_digests(all.into_iter());
        }
        let spelled = spelled.map(|geometries| Rows {
            geometries,
            ..rows.clone()
        });
        let compared = basis.digests(spelled.as_ref().unwrap_or(&rows), epsg, &source);
        let mut keys = HeadBuilder::with_capacity(rows.len(), 0);
        for row in 0..rows.len() {
            keys.push(RowHead {
                id: rows.id(row),
                digest: compared.as_ref().map(|it| it[row]).or(rows.digest(row)),
                ..RowHead::default()
            });
        }
        Ok(Self {
            encoded: EncodedRows::of(&rows)?,
            keys: keys.with_nulls(&Arc::default()),
            tally: ReleaseTally::of(&rows),
            source,
            first,
        })
    }
}

impl Staging {
    pub(crate) fn new(worker: &Worker) -> Self {
        Self {
            file: RowFile::new(worker.spool()),
            batches: Vec::new(),
            keys: RowSort::new(by_id, worker.spool()),
            tally: ReleaseTally::default(),
        }
    }

    pub(crate) fn add(&mut self, rows: StagedRows) -> Result<(), Fault> {
        let numbers = self.tally.features..self.tally.features + rows.tally.features;
        if numbers.is_empty() {
            return Ok(());
        }
        self.tally.merge(rows.tally);
        self.keys.push(numbered(
            rows.keys,
            UInt64Array::from_iter_values(numbers.clone()),
        ))?;
        self.batches.push(StagedBatch {
            stored: self.file.append(rows.encoded)?,
            source: rows.source,
            first: rows.first,
            numbers,
        });
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<StagedTable, Fault> {
        Ok(StagedTable {
            file: Arc::new(self.file),
            batches: self.batches.into(),
            keys: self.keys.finish()?,
            tally: self.tally,
        })
    }
}

impl StagedBatch {
    /// Returns the problem of its row with an index and an id.
    pub(crate) fn problem(
        &self,
        row: usize,
        id: &str,
        why: &str,
    ) -> Box<geoclaim_producer::Problem> {
        Box::new(self.source.problem_of_row(self.first + row as u64, id, why))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.stored.bytes
    }
}

impl StagedTable {
    pub(crate) fn read(&self, batch: &StagedBatch) -> Result<Rows, Fault> {
        self.file.read(&batch.stored)
    }
}
