//! The dataset as its source has published it. Uses no code of geoclaim, and reads none of its files.

use std::collections::BTreeMap;

use geoclaim_tests::random::Random;

use super::pick;
use crate::support::release::{Line, Release, id};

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

#[derive(Clone, Copy, Default)]
struct PastVersions {
    highest: Option<u64>,
    /// Whether the last change had a version.
    is_of_last: bool,
    /// Whether an accident has destroyed the evidence. Only a version above all others has a defined
    /// effect then.
    is_lost: bool,
}

/// The current features and their versions. The version of an event is the `edit` of its line.
#[derive(Clone, Default)]
pub(super) struct SourceModel {
    pub(super) release: Release,
    versions: BTreeMap<String, PastVersions>,
}

/// Makes up changes.
pub(super) struct Editor {
    /// Highest version of the whole history; `None` if the history has no versions.
    pub(super) top_version: Option<u64>,
}

impl SourceModel {
    pub(super) fn new(random: &mut Random) -> Self {
        // Features that never change make snapshots rarer, so that the state has a tail.
        let constant = (0..pick(random, &[1, 12, 60])).map(|n| (id(n), Line::at(50)));
        Self {
            release: Release(constant.collect()),
            versions: BTreeMap::new(),
        }
    }

    /// Applies an event. Without a line, it is a deletion.
    pub(super) fn apply(&mut self, id: &str, line: Option<Line>, is_versioned: bool) {
        let past = self.versions.entry(id.into()).or_default();
        let version = line.filter(|_| is_versioned).map(|line| line.edit);
        if let Some(version) = version {
            // The version of a deleted feature may come again, and so may that of a rollback.
            let least = past.highest.map_or(0, |it| it + u64::from(past.is_of_last));
            if version < least {
                return;
            }
            (past.highest, past.is_lost) = (Some(version), false);
        }
        past.is_of_last = version.is_some();
        match line {
            Some(line) => self.release.0.insert(id.into(), line),
            None => self.release.0.remove(id),
        };
    }

    /// Returns the features of [`IDS`] that do not exist.
    pub(super) fn absent(&self) -> Vec<&'static str> {
        let is_absent = |id: &&str| !self.release.0.contains_key(*id);
        IDS.into_iter().filter(is_absent).collect()
    }

    /// Lets the versions of a deleted feature begin anew.
    pub(super) fn forget(&mut self, id: &str) {
        self.versions.remove(id);
    }

    pub(super) fn lose_versions(&mut self) {
        for id in IDS {
            self.versions.entry(id.into()).or_default().is_lost = true;
        }
    }

    fn past(&self, id: &str) -> PastVersions {
        self.versions.get(id).copied().unwrap_or_default()
    }
}

impl Editor {
    /// Returns a feature from so few that earlier states often return. Its version is new, equal,
    /// late or restarted.
    pub(super) fn any_line(&mut self, source: &SourceModel, id: &str, random: &mut Random) -> Line {
        let (past, choice) = (source.past(id), random.below(6));
        let highest = past.highest.unwrap_or(0);
        let edit = match &mut self.top_version {
            None => choice % 2,
            Some(top) if past.is_lost || choice > 2 => {
                *top += 1;
                *top
            }
            Some(_) => [highest, highest.saturating_sub(1), 0][choice as usize],
        };
        Line {
            west: pick(random, &PLACES),
            edit,
            is_padded: random.one_in(3),
        }
    }

    /// Returns the dataset with some features added, changed and deleted.
    pub(super) fn next_release(&mut self, source: &SourceModel, random: &mut Random) -> Release {
        let mut next = source.release.clone();
        // A dataset is never empty.
        next.0.insert(id(0), Line::at(50));
        for id in IDS {
            let needs_version = self.top_version.is_some() && source.past(id).is_lost;
            match random.below(7) {
                0 => next.0.remove(id),
                4.. if !needs_version => None,
                _ => next.0.insert(id.into(), self.any_line(source, id, random)),
            };
        }
        next
    }
}
