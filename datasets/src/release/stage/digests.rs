//! The digests by which rows are compared with the features before them.

use geoclaim_geometry::system::ReferenceSystem;
use geoclaim_producer::{
    PublishSettings,
    publish::table::{SourceFacts, prepare_feature},
};
use geoclaim_shard::plumbing::{content_of, values_of};
use geoclaim_table::{RowDigest, RowDigester, Rows, TableShape};

use crate::release::{
    format::from_geojson::as_format_1,
    scan::to_geojson::{feature_of, geometry_of},
};

const HALF: usize = size_of::<RowDigest>() / 2;

/// The form in which rows are compared with the earlier state. What that form could not record is
/// no change.
#[derive(Debug)]
pub(crate) enum DigestScheme {
    Rows,
    /// A release of format 1 with this shape.
    Format1(TableShape),
    /// The state of a topic, which was published with these settings.
    Topic(Box<PublishSettings>),
}

/// Returns the digest of a feature in a topic. One half stands for its bytes, and the other for its values.
pub(crate) fn digest_of_entry(content: Option<i64>, values: Option<i64>) -> RowDigest {
    let halves = [content, values].map(|half| half.unwrap_or(0).to_le_bytes());
    std::array::from_fn(|index| halves[index / HALF][index % HALF])
}

/// Returns whether two such digests agree in one of their halves.
pub(super) fn is_same_entry(one: RowDigest, other: RowDigest) -> bool {
    one.chunks(HALF)
        .zip(other.chunks(HALF))
        .any(|(one, other)| one == other && one != [0; HALF])
}

pub(super) fn digests(rows: &Rows, epsg: u16) -> Vec<RowDigest> {
    let mut digester = RowDigester::new(rows);
    (0..rows.len())
        .map(|row| digester.digest(row, epsg))
        .collect()
}

impl DigestScheme {
    /// Returns the digests to compare; `None` for those of the rows.
    pub(crate) fn digests(
        &self,
        rows: &Rows,
        epsg: u16,
        source: &SourceFacts,
    ) -> Option<Vec<RowDigest>> {
        match self {
            Self::Rows => None,
            Self::Format1(shape) => {
                let recorded = as_format_1(rows, shape, &source.guessed_columns);
                Some(digests(&recorded, epsg))
            }
            Self::Topic(settings) => Some(topic_digests(rows, epsg, source, settings)),
        }
    }
}

/// Returns the digests that rows would have in a topic. A row that it cannot hold gets zeros.
fn topic_digests(
    rows: &Rows,
    epsg: u16,
    source: &SourceFacts,
    settings: &PublishSettings,
) -> Vec<RowDigest> {
    let crs = ReferenceSystem::of_code(epsg).body_crs();
    (0..rows.len())
        .map(|row| {
            let geometry = geometry_of(rows, row, None).ok()?;
            let text = feature_of(rows, row, geometry.as_bytes(), source.spelling);
            let (envelope, _) = prepare_feature(rows.id(row), text.into(), crs, settings).ok()?;
            Some(digest_of_entry(content_of(&envelope), values_of(&envelope)))
        })
        .map(Option::unwrap_or_default)
        .collect()
}
