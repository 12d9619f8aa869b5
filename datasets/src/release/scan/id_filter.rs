//! Some features of a table, and the parts that can have them.
#![cfg_attr(not(feature = "parquet"), allow(dead_code))]

use std::collections::HashSet;

use geoclaim_shard::plumbing::{PartFile, key_of_box};
use geoclaim_table::{RowHead, Rows};

use crate::release::format::bbox::joined;

/// Number of neighbouring boxes that are first compared as one.
const GROUP: usize = 256;

/// Collects features.
#[derive(Default)]
pub(super) struct IdFilterBuilder(IdFilter);

/// The ids of some features, and the bounding boxes that they have had.
#[derive(Default)]
pub(crate) struct IdFilter {
    ids: HashSet<Box<str>, foldhash::fast::RandomState>,
    /// Planar boxes, in spatial order.
    boxes: Vec<[f64; 4]>,
    /// The box around each group of them.
    groups: Vec<[f64; 4]>,
    has_boxless: bool,
}

fn intersects(one: &[f64; 4], other: &[f64; 4]) -> bool {
    one[0] <= other[2] && other[0] <= one[2] && one[1] <= other[3] && other[1] <= one[3]
}

impl IdFilterBuilder {
    /// Adds a feature, or another box of it.
    pub(super) fn add(&mut self, head: RowHead<'_>) {
        if !self.0.has(head.id) {
            self.0.ids.insert(head.id.into());
        }
        match joined(None, head.bbox.map(|edges| edges.map(f64::from))) {
            Some(planar) => self.0.boxes.push(planar),
            None => self.0.has_boxless = true,
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.0.ids.len() as u64
    }

    pub(super) fn finish(self) -> IdFilter {
        let mut filter = self.0;
        filter
            .boxes
            .sort_by_cached_key(|edges| key_of_box(Some(*edges)));
        filter.groups = filter
            .boxes
            .chunks(GROUP)
            .filter_map(|group| group.iter().copied().map(Some).fold(None, joined))
            .collect();
        filter
    }
}

impl IdFilter {
    pub(crate) fn of(rows: &Rows) -> Self {
        let mut filter = IdFilterBuilder::default();
        for row in 0..rows.len() {
            filter.add(rows.head(row));
        }
        filter.finish()
    }

    /// Returns the filter for one id without a box, for a reader that chooses the parts itself.
    pub(super) fn of_id(id: &str) -> Self {
        let mut filter = Self::default();
        filter.ids.insert(id.into());
        filter
    }

    pub(crate) fn has(&self, id: &str) -> bool {
        self.ids.contains(id)
    }

    /// Returns whether a part can have one of the features. Rows without a box have parts of their
    /// own.
    pub(crate) fn may_be_in(&self, part: &PartFile) -> bool {
        let Some(bbox) = &part.bbox else {
            return self.has_boxless;
        };
        // Two versions of geoclaim can give a geometry different boxes, but these intersect.
        let mut groups = self.groups.iter().zip(self.boxes.chunks(GROUP));
        groups.any(|(around, boxes)| {
            intersects(around, bbox) && boxes.iter().any(|edges| intersects(edges, bbox))
        })
    }
}
