//! What a history has published, and what follows from that for its copy.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use geoclaim_tests::random::Random;

use super::pick;
use crate::support::{
    release::{Line, Release, Rows, Strip, id},
    site::Offsets,
};

/// Features that change.
pub(super) const IDS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The lines at 8 and 18 cross the border of an area.
const PLACES: [Option<i32>; 7] = [
    Some(1),
    Some(1),
    Some(8),
    Some(13),
    Some(18),
    Some(35),
    None,
];

const AREAS: [Strip; 4] = [(0, 10), (10, 20), (0, 20), (10, 30)];

pub(super) struct Oracle {
    /// The last published state.
    pub(super) release: Release,
    pub(super) areas: Strip,
    pub(super) is_clipping: bool,
    /// Whether the snapshots and the topic together have all that was published.
    pub(super) is_whole: bool,
    /// Features whose current body is not in the store.
    pub(super) bodiless: BTreeSet<String>,
    /// Offsets beyond which the copy has not read; `None` if it has missed a recreation.
    pub(super) read: Option<Offsets>,
    pub(super) read_by_backup: Option<Offsets>,
}

/// Returns a feature from so few that earlier states often return.
pub(super) fn any_line(random: &mut Random) -> Line {
    Line {
        west: pick(random, &PLACES),
        edit: random.below(2),
        is_padded: random.one_in(3),
    }
}

impl Oracle {
    pub(super) fn new(random: &mut Random) -> Self {
        // Features that never change make snapshots rarer, so that the state has a tail.
        let constant = (0..pick(random, &[1, 12, 60])).map(|n| (id(n), Line::at(50)));
        Self {
            release: Release(constant.collect()),
            areas: AREAS[0],
            is_clipping: false,
            is_whole: true,
            bodiless: BTreeSet::new(),
            read: Some(Offsets::new()),
            read_by_backup: None,
        }
    }

    /// Returns the dataset with some features added, changed and deleted.
    pub(super) fn next_release(&self, random: &mut Random) -> Release {
        let mut next = self.release.clone();
        // A dataset is never empty.
        next.0.insert(id(0), Line::at(50));
        for id in IDS {
            match random.below(7) {
                0 => next.0.remove(id),
                1..=3 => next.0.insert(id.into(), any_line(random)),
                _ => None,
            };
        }
        next
    }

    /// Notes that a feature was published, or without a line, deleted.
    pub(super) fn set(&mut self, id: &str, line: Option<Line>) {
        self.bodiless.remove(id);
        match line {
            Some(line) => self.release.0.insert(id.into(), line),
            None => self.release.0.remove(id),
        };
    }

    /// Notes that a whole dataset was published.
    pub(super) fn replace(&mut self, release: Release) {
        (self.release, self.is_whole) = (release, true);
        self.bodiless.clear();
    }

    pub(super) fn change_areas(&mut self, random: &mut Random) {
        self.areas = pick(random, &AREAS);
    }

    pub(super) fn rows(&self) -> Rows {
        self.release.rows(self.areas, self.is_clipping)
    }

    /// Returns whether any copy can be made right.
    pub(super) fn can_be_copied(&self) -> bool {
        let rows = self.rows();
        self.is_whole && !self.bodiless.iter().any(|id| rows.contains_key(id))
    }

    /// Returns whether the copy has missed records that neither the topic nor a snapshot has.
    pub(super) fn has_missed(&self, extent: &BTreeMap<i32, Range<i64>>) -> bool {
        !self.is_whole && self.read.as_ref().is_none_or(|read| is_gone(read, extent))
    }
}

/// Returns whether a topic has deleted a record at or after these offsets.
pub(super) fn is_gone(offsets: &Offsets, extent: &BTreeMap<i32, Range<i64>>) -> bool {
    let mut partitions = extent.iter();
    partitions.any(|(id, range)| range.start > offsets.get(id).copied().unwrap_or(0))
}
