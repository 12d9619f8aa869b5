//! A slice of a table: the rows whose keys lie in a range.
//!
//! A base and each change set are sorted by the same key: the spatial key of a row (the size class
//! of its box and its position on a Hilbert curve), and then its id. A row that moves or is deleted
//! leaves a marker with its old box, and so with its old key. The rows of one range therefore say
//! alone which features are in that range now, and slices that do not overlap have each feature
//! once.
#![cfg_attr(not(feature = "parquet"), allow(dead_code))]

use std::ops::Range;

use geoclaim_shard::plumbing::{PartFile, key_of_box};
use geoclaim_table::Rows;
use serde::{Deserialize, Serialize};

use crate::release::format::bbox::{ordering_box, ordering_edges};

/// Position of a row in a list of parts: its spatial key, and its id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct RowSortKey(pub(super) i64, pub(super) String);

/// Some rows of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TableSlice {
    #[default]
    All,
    Nothing,
    Between(Box<KeyRange>),
}

/// A range of keys, and what is known about its parts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyRange {
    /// The first key of the range, and the first one after it. `None` leaves that side open.
    pub(super) from: Option<RowSortKey>,
    pub(super) to: Option<RowSortKey>,
    /// No other sorted parts of the base have such keys.
    pub(crate) base: Range<usize>,
    /// Whether each of these parts has some.
    pub(super) is_aligned: bool,
    /// About how much of the table lies before the middle of the range, in thousandths.
    pub(super) middle: usize,
    /// Its parts with one row and no box, whose keys a list does not show. `None` if any can be its own.
    pub(super) placeless: Option<Vec<PartPosition>>,
}

/// The index of a list, which is 0 for the base, and the index of a part in it.
pub(crate) type PartPosition = (usize, usize);

impl TableSlice {
    /// Returns whether it can have rows of a sorted part of the base.
    pub(crate) fn reaches_base_part(&self, index: usize) -> bool {
        match self {
            Self::Between(bounds) => bounds.base.contains(&index),
            other => *other == Self::All,
        }
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Nothing, _) | (_, Self::Nothing) => false,
            (Self::Between(one), Self::Between(other)) => {
                !one.is_before(other) && !other.is_before(one)
            }
            _ => true,
        }
    }
}

impl RowSortKey {
    pub(super) fn of(rows: &Rows, row: usize) -> Self {
        Self(spatial_key_of_row(rows, row), rows.id(row).to_owned())
    }

    pub(super) fn borrowed(&self) -> (i64, &str) {
        (self.0, &self.1)
    }
}

impl KeyRange {
    pub(super) fn begins_after(&self, key: (i64, &str)) -> bool {
        self.from.as_ref().is_some_and(|from| key < from.borrowed())
    }

    pub(super) fn ends_before(&self, key: (i64, &str)) -> bool {
        self.to.as_ref().is_some_and(|to| key >= to.borrowed())
    }

    fn is_before(&self, other: &Self) -> bool {
        other
            .from
            .as_ref()
            .is_some_and(|from| self.ends_before(from.borrowed()))
    }

    pub(crate) fn contains(&self, key: (i64, &str)) -> bool {
        !self.begins_after(key) && !self.ends_before(key)
    }

    /// Returns the first and the last spatial key that the range can have.
    pub(super) fn spatial_keys(&self) -> [i64; 2] {
        [
            self.from.as_ref().map_or(0, |from| from.0),
            self.to.as_ref().map_or(i64::MAX, |to| to.0),
        ]
    }
}

pub(super) fn spatial_key_of_row(rows: &Rows, row: usize) -> i64 {
    key_of_box(ordering_box(rows, row))
}

/// Returns the spatial key of the only row of a part.
pub(super) fn spatial_key_of_single_row(part: &PartFile) -> i64 {
    key_of_box(part.bbox.map(ordering_edges))
}

/// Returns the number of the parts of a list that are sorted. Long rows follow them in any order, each as a part.
pub(crate) fn sorted_count(list: &[PartFile]) -> usize {
    let last = list.iter().rposition(|part| part.rows > 1);
    last.map_or(0, |index| index + 1)
}
