//! Recognises the rows of an input that the release before has, by their cells or their text alone.
//!
//! Most rows of a nightly input are unchanged. A row whose [`Fingerprint`] is in the index is neither
//! measured nor sorted: the index stands for it. Any other row takes the long way, which compares values.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use geoclaim_common::{Digest, Fault, digest::Digester};
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_producer::{
    IdRule, PublishSettings,
    publish::table::{RowDigest, SourceFacts},
    read::RawBody,
};

use crate::state::{
    FeatureRow, Fingerprint, RowSorter, SortedRows, Worker,
    release::{Release, ReleaseFiles},
};

/// Most rows that are recognised. They need 17.5 bytes each, so 200 MiB. Further rows take the long way.
const MOST_ROWS: u64 = 12_000_000;

/// Version of the rules that turn a text into a row. A change in what is accepted, measured or digested
/// needs a new number.
const RULES: u32 = 1;

/// Returns the digest of the settings that decide what row a text becomes.
pub(super) fn rules_of(settings: &PublishSettings) -> Digest {
    let rules = (
        (RULES, env!("CARGO_PKG_VERSION")),
        (&settings.id_rule, settings.measure),
        (settings.inline_limit_bytes, settings.form),
    );
    Digest::of(format!("{rules:?}").as_bytes())
}

/// Computes the digests for the rows of a source that gives none of their cells.
pub(super) struct TextDigester {
    start: Digester,
    has_index: bool,
}

impl TextDigester {
    pub(super) fn new(source: &SourceFacts, settings: &PublishSettings) -> Self {
        let schema = source.schema.as_ref();
        let columns = schema.iter().filter(|_| source.has_types);
        let columns = columns.flat_map(|it| &it.columns);
        let rules = (
            rules_of(settings),
            (schema.map(|it| &it.id_column), source.binary),
            Vec::from_iter(columns.map(|it| (&it.name, it.kind))),
        );
        let mut start = Digester::default();
        start.update(Digest::of(format!("{rules:?}").as_bytes()).as_bytes());
        Self {
            start,
            has_index: settings.id_rule == IdRule::Index,
        }
    }

    pub(super) fn digest(&self, raw: &RawBody, crs: BodyCrs) -> RowDigest {
        let system = match crs {
            BodyCrs::Epsg(epsg) => u64::from(epsg.0),
            BodyCrs::Wgs84 => 1 << 16,
            BodyCrs::IgnoredMember => 2 << 16,
        };
        let index = if self.has_index { raw.place.index } else { 0 };
        let mut digester = self.start.clone();
        digester.update([system, index].map(u64::to_le_bytes).as_flattened());
        digester.update(&raw.bytes);
        let digest = digester.finish();
        digest.as_bytes().first_chunk().copied().unwrap_or_default()
    }
}

/// Place in a hash table with open addressing.
#[derive(Default)]
pub(super) struct KnownRow {
    digest: RowDigest,
    /// See [`Fingerprint::traits`]; 0 for a free place.
    pub(super) traits: u8,
    /// How often the input has had the row.
    met: AtomicU8,
}

/// The rows of a release.
pub(super) struct KnownRows {
    places: Vec<KnownRow>,
    /// Repeats that the counters of the rows could not hold.
    pub(super) uncounted: AtomicU64,
    /// All of them by their ids, without envelopes.
    pub(super) index: SortedRows,
}

impl KnownRows {
    pub(super) fn read(
        files: &ReleaseFiles,
        release: &Release,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let mut room = release.tally.features.min(MOST_ROWS) as usize;
        let (mut places, mut index) = (Vec::new(), RowSorter::new(worker));
        places.resize_with(room + room / 4 + 1, KnownRow::default);
        let rows = files.index(release, worker)?;
        worker.begin("features read from the index");
        worker.count_to(release.tally.features);
        for row in rows {
            let row = worker.count().and(row)?;
            index.push(&row)?;
            if let Some(Fingerprint { digest, traits }) = row.entry.fingerprint
                && room > 0
            {
                let at = place_of(&places, &digest);
                (places[at].digest, places[at].traits, room) = (digest, traits, room - 1);
            }
        }
        Ok(Self {
            places,
            uncounted: AtomicU64::new(0),
            index: index.finish()?,
        })
    }

    /// Returns the row with this digest.
    pub(super) fn get(&self, digest: &RowDigest) -> Option<&KnownRow> {
        Some(&self.places[place_of(&self.places, digest)]).filter(|it| it.traits != 0)
    }

    /// Notes that the input has a row.
    pub(super) fn meet(&self, row: &KnownRow) {
        let count = |it: u8| it.checked_add(1);
        if row
            .met
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, count)
            .is_err()
        {
            self.uncounted.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns how often the input has had the text of a row of the release.
    pub(super) fn times_met(&self, row: &FeatureRow) -> u64 {
        let known = row.entry.fingerprint.and_then(|it| self.get(&it.digest));
        known.map_or(0, |it| it.met.load(Ordering::Relaxed).into())
    }
}

/// Returns the place that has a digest, or else the free one for it. One place is always free.
fn place_of(places: &[KnownRow], digest: &RowDigest) -> usize {
    let number = u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]]);
    let mut at = ((u64::from(number) * places.len() as u64) >> 32) as usize;
    while places[at].traits != 0 && places[at].digest != *digest {
        at = if at + 1 == places.len() { 0 } else { at + 1 };
    }
    at
}
