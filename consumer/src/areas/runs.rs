//! Boxes around runs of the positions of a ring, by which a cut skips those far from its window.

use std::{borrow::Cow, sync::OnceLock};

use geo_types::{Coord, LineString, Polygon};

use super::{
    area::rings,
    boxes::Bounds,
    planar::{bounds_of_positions, boxes_meet},
};

/// Number of the positions, or of the shorter runs, in a run.
const RUN: usize = 16;

/// A polygon of an area, as clipping needs it.
pub(crate) struct AreaPolygon<'a> {
    pub(crate) bounds: Bounds,
    pub(crate) polygon: Cow<'a, Polygon>,
    /// A box needs none.
    pub(crate) runs: Option<&'a PolygonRuns>,
}

/// The runs of each ring of one polygon, found at first use.
#[derive(Debug, Default)]
pub(crate) struct PolygonRuns(OnceLock<Box<[RingRuns]>>);

/// For each length of runs, the shortest first, the box around each run.
#[derive(Debug)]
struct RingRuns(Vec<Vec<Bounds>>);

impl PolygonRuns {
    /// Returns the positions of each ring. Of a run that lies beyond one side of the window, only
    /// its ends remain, so that the ring passes the window as before.
    pub(crate) fn near<'a>(
        &'a self,
        polygon: &'a Polygon,
        window: Bounds,
    ) -> impl Iterator<Item = Vec<Coord>> + 'a {
        let runs = self
            .0
            .get_or_init(|| rings(polygon).map(RingRuns::new).collect());
        rings(polygon).zip(runs).map(move |(ring, runs)| {
            let mut near = Vec::new();
            runs.collect(&ring.0, 0, runs.0.len(), window, &mut near);
            near
        })
    }
}

impl RingRuns {
    fn new(ring: &LineString) -> Self {
        let mut levels = Vec::new();
        let mut length = 1;
        while length < ring.0.len() {
            length *= RUN;
            levels.push(ring.0.chunks(length).map(bounds_of_positions).collect());
        }
        Self(levels)
    }

    /// Adds the needed positions of the run with a number. At level 0, a run is one position.
    fn collect(
        &self,
        run: &[Coord],
        number: usize,
        level: usize,
        window: Bounds,
        output: &mut Vec<Coord>,
    ) {
        let [first, _, .., last] = run else {
            return output.extend(run);
        };
        if !boxes_meet(self.0[level - 1][number], window) {
            return output.extend([first, last]);
        }
        if level == 1 {
            return output.extend(run);
        }

        for (index, shorter_run) in run.chunks(RUN.pow(level as u32 - 1)).enumerate() {
            self.collect(shorter_run, RUN * number + index, level - 1, window, output);
        }
    }
}
