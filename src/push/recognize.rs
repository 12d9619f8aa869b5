//! Recognises the rows of an input that the release before has, by their cells or their text alone.
//!
//! Most rows of a nightly input are unchanged. A row whose [`Fingerprint`] is in the index is neither
//! measured nor sorted: the index stands for it. Any other row takes the long way, which compares values.

use std::{
    hint::black_box,
    sync::atomic::{AtomicU8, AtomicU64, Ordering},
};

use geoclaim_common::{Digest, Fault, digest::Digester};
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_producer::{
    IdRule, PublishSettings,
    publish::table::{RowDigest, SourceFacts},
    read::RawBody,
};
use memmap2::MmapMut;

use crate::state::{
    FeatureRow, Fingerprint, SortedRows, Worker,
    release::{Release, ReleaseFiles, ReleaseTally},
};

/// Most rows that are recognised. They need 17.5 bytes each, so 200 MiB. Further rows take the long way.
const MOST_ROWS: u64 = 12_000_000;

/// Version of the rules that turn a text into a row. A change in what is accepted, measured or digested
/// needs a new number.
const RULES: u32 = 2;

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

/// Place in a hash table with open addressing: the bytes of a [`Fingerprint`], or zeros.
type Slot = [u8; Fingerprint::BYTES];

/// A row of the release.
#[derive(Clone, Copy)]
pub(super) struct KnownRow {
    slot: usize,
    /// See [`Fingerprint::traits`].
    pub(super) traits: u8,
}

/// The rows of a release.
pub(super) struct KnownRows {
    slots: MmapMut,
    /// For each slot, how often the input has had its row.
    met: Vec<AtomicU8>,
    /// Repeats that these counters could not hold.
    pub(super) uncounted: AtomicU64,
    /// All of them by their ids, without envelopes.
    pub(super) index: SortedRows,
    pub(super) tally: ReleaseTally,
}

impl KnownRows {
    pub(super) fn read(
        files: &ReleaseFiles,
        release: &Release,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let mut room = release.tally.features.min(MOST_ROWS) as usize;
        let count = room + room / 4 + 1;
        let mut slots = MmapMut::map_anon(count * size_of::<Slot>()).map_err(|error| {
            Fault::unavailable(format!("cannot read the index: {error}; free some memory"))
        })?;
        // Each lookup goes to another page, and with small ones it waits for the page tables.
        #[cfg(target_os = "linux")]
        let _ = slots.advise(memmap2::Advice::HugePage);
        let (all, _) = slots.as_chunks_mut();
        let index = files.index(release, worker, |fingerprints| {
            for fingerprint in fingerprints.iter().take(room) {
                all[slot_of(all, &fingerprint.digest)] = fingerprint.to_bytes();
                room -= 1;
            }
        })?;
        Ok(Self {
            slots,
            met: std::iter::repeat_with(AtomicU8::default)
                .take(count)
                .collect(),
            uncounted: AtomicU64::new(0),
            index,
            tally: release.tally,
        })
    }

    /// Brings the slots of some rows into the processor's cache. Unlike lookups, these reads overlap.
    pub(super) fn preload<'d>(&self, digests: impl Iterator<Item = &'d RowDigest>) {
        let (all, _) = self.slots.as_chunks();
        let touch = |at: usize| all[at][0] | self.met[at].load(Ordering::Relaxed);
        black_box(digests.fold(0, |sum, it| sum ^ touch(first_slot(all, it))));
    }

    /// Returns the row with this digest.
    pub(super) fn get(&self, digest: &RowDigest) -> Option<KnownRow> {
        let (all, _) = self.slots.as_chunks();
        let slot = slot_of(all, digest);
        let [.., traits] = all[slot];
        (traits != 0).then_some(KnownRow { slot, traits })
    }

    /// Notes that the input has a row.
    pub(super) fn meet(&self, row: KnownRow) {
        let count = |it: u8| it.checked_add(1);
        if self.met[row.slot]
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, count)
            .is_err()
        {
            self.uncounted.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns how often the input has had the text of a row of the release.
    pub(super) fn times_met(&self, row: &FeatureRow) -> u64 {
        let known = row.entry.fingerprint.and_then(|it| self.get(&it.digest));
        known.map_or(0, |it| self.met[it.slot].load(Ordering::Relaxed).into())
    }

    /// Returns a test of whether the whole input has had a row of the release exactly once. For most rows,
    /// it needs only a bit, which is in the processor's cache.
    pub(super) fn met_once(&self) -> impl Fn(&FeatureRow) -> bool {
        let all: &[Slot] = self.slots.as_chunks().0;
        let lacks_some = self.tally.features > MOST_ROWS;
        let mut doubts = vec![if lacks_some { u64::MAX } else { 0 }; all.len().div_ceil(64)];
        for ([digest @ .., traits], met) in all.iter().zip(&self.met) {
            let at = first_slot(all, digest);
            doubts[at / 64] |=
                u64::from(*traits != 0 && met.load(Ordering::Relaxed) != 1) << (at % 64);
        }
        move |row| {
            let own = row.entry.fingerprint.filter(|it| it.traits != 0);
            own.map(|it| first_slot(all, &it.digest))
                .is_some_and(|at| doubts[at / 64] >> (at % 64) & 1 == 0 || self.times_met(row) == 1)
        }
    }
}

fn first_slot(all: &[Slot], digest: &RowDigest) -> usize {
    let number = u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]]);
    ((u64::from(number) * all.len() as u64) >> 32) as usize
}

/// Returns the slot that has a digest, or else the free one for it. One slot is always free.
fn slot_of(all: &[Slot], digest: &RowDigest) -> usize {
    let mut at = first_slot(all, digest);
    while matches!(&all[at], [other @ .., 1..=255] if other != digest) {
        at = if at + 1 == all.len() { 0 } else { at + 1 };
    }
    at
}
