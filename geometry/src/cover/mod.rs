//! Covers: small sets of cells that locate a body more precisely than its bbox.
//!
//! A cover takes a few hundred bytes and always contains the whole body.
//!
//! A cover consists of closed cells. A cell of level n is 2⁻ⁿ degrees wide and high. Columns and
//! rows are counted from longitude and latitude 0, so every edge of a cell is exact in binary. A
//! box that crosses the antimeridian continues beyond 180. Only the parts of cells within the bbox
//! belong to the cover.
//!
//! [`crate::extent::measure`] finds the cells in one pass over the body, in memory that does not
//! grow with the body.
//!
//! # Encoding
//!
//! The bytes follow the bbox in the `cover` member of an envelope:
//!
//! | Offset | Length | Content |
//! | --- | --- | --- |
//! | 0 | 1 | kind: 1. Readers ignore cells of any other kind and use the bbox |
//! | 1 | 1 | level of the roots, signed |
//! | 2 | 1 | deepest level, signed |
//! | 3 | to the end | the coded tree; bytes missing at the end are zeros |
//!
//! **Roots** are the cells of the root level that overlap the bbox. Their columns run from
//! ⌊west·2ⁿ⌋ up to but not including ⌈east·2ⁿ⌉, and their rows from ⌊south·2ⁿ⌋ up to but not
//! including ⌈north·2ⁿ⌉. There is at least one column and one row. If east is below west, 360 is
//! added to east first. Roots are ordered row by row, from the south-west.
//!
//! **The tree** is coded level by level. For each cell of a level, in order, the first decision is:
//! is the cell *not empty*? If it is not empty and above the deepest level, a second decision
//! follows: is it *split*? A cell that is neither empty nor split is *full*. The next level
//! consists of the quarters of the split cells, in the same order. The quarters of a cell are
//! ordered south-west, south-east, north-west, north-east.
//!
//! **Each decision** has a context: 5 × the number of empty neighbours + the number of full
//! neighbours. A cell has four neighbours, one across each edge: the cell of the same level, or the
//! undivided larger cell in its place. Cells outside the roots are empty. Cells that are split or
//! not decided yet count as neither.
//!
//! There are 25 contexts for *not empty* above the deepest level, 25 for *not empty* at the deepest
//! level, and 25 for *split*. Each context starts with the counts (1, 1) of no and yes. Each
//! decision adds 2 to its count. If the sum then exceeds 255, both counts are halved, rounding up.
//!
//! **The decoder** keeps `code` (at first the first four bytes, big-endian) and `range` (at first
//! 2³² - 1). For each decision, p = ⌊4096·no / (no + yes)⌋, limited to 1 to 4095, and bound =
//! ⌊range / 4096⌋·p. If code < bound, the decision is no, and range becomes bound. Otherwise the
//! decision is yes, and bound is subtracted from both code and range. While range < 2²⁴, both are
//! shifted left by eight bits, and the next byte becomes the lowest byte of code.

pub(crate) mod check;
mod choose;
mod coder;
mod fill;
mod order;
mod pyramid;
mod raster;
mod trace;
mod walk;

use std::fmt;

use crate::{Bbox, bbox::are_disjoint};
use coder::RangeDecoder;
use walk::{CellState, Node, Roots, Tree, walk};

pub use check::holds;
pub(crate) use trace::Trace;

/// The only supported kind of cells.
const KIND: u8 = 1;

/// Levels that a cell may have: from 256 degrees to about a decimetre.
const LEVELS: std::ops::RangeInclusive<i8> = -8..=20;

/// Number of cells of the deepest possible level in one degree.
const FINEST_CELLS_PER_DEGREE: f64 = (1 << *LEVELS.end()) as f64;

/// The encoded cells of a cover.
#[derive(Clone, PartialEq, Eq)]
pub struct Cells(Box<[u8]>);

impl Cells {
    /// Copies encoded cells, such as those of an envelope. [`Cover::new`] validates them.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }

    /// Returns the encoded bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Selects the cells of a trace within `bbox` and encodes them in at most `max_bytes` bytes. Returns
    /// `None` if no such cells are more precise than the bbox.
    pub(crate) fn of(trace: Trace, bbox: &Bbox, max_bytes: usize) -> Option<Self> {
        choose::choose(trace.finish()?, bbox, max_bytes).map(|bytes| Self(bytes.into()))
    }
}

impl fmt::Debug for Cells {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cells({} bytes)", self.0.len())
    }
}

/// Error for cells that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid cells in the cover: {0}")]
pub struct InvalidCells(&'static str);

/// The region that may contain a body: its bbox, or cells within the bbox.
///
/// ```
/// use geoclaim_geometry::{cover::Cover, extent::{MeasureOptions, measure}};
/// let ring: Vec<_> = (0..=360)
///     .map(|degrees| f64::from(degrees).to_radians().sin_cos())
///     .map(|(y, x)| [x, y])
///     .collect();
/// let body = format!(r#"{{"type":"Polygon","coordinates":[{ring:?}]}}"#);
/// let options = MeasureOptions { cover_bytes: 100, ..MeasureOptions::default() };
/// let (extent, _) = measure(body.as_bytes(), &options)?;
/// let cover = Cover::new(extent.bbox.unwrap(), extent.cells.as_ref())?;
/// assert!(cover.meets([0.0, 0.0, 0.1, 0.1]));
/// assert!(!cover.meets([0.95, 0.95, 1.0, 1.0]), "a corner of the bbox");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Cover {
    bbox: Bbox,
    tree: Option<Tree>,
}

impl Cover {
    /// Decodes the cells within a bbox. Without cells, or with cells of an unsupported kind, the
    /// cover is the whole bbox.
    ///
    /// # Errors
    /// Returns an error if cells of the supported kind are truncated, have invalid levels, or are
    /// more than any writer creates.
    pub fn new(bbox: Bbox, cells: Option<&Cells>) -> Result<Self, InvalidCells> {
        let tree = match cells.map(Cells::as_bytes) {
            Some([KIND, rest @ ..]) => Some(read(&bbox, rest)?),
            Some(_) | None => None,
        };
        Ok(Self { bbox, tree })
    }

    /// Returns the bbox.
    pub fn bbox(&self) -> &Bbox {
        &self.bbox
    }

    /// Returns whether the cover intersects a planar box `[west, south, east, north]`, in which
    /// west is not above east.
    pub fn meets(&self, planar: [f64; 4]) -> bool {
        self.any_within(planar, |_| true)
    }

    /// Returns whether `test` accepts a planar box of the cover that intersects `window`. Stops at
    /// the first accepted box. Boxes are closed. Those that intersect the whole world make up the
    /// cover.
    pub fn any_within(&self, window: [f64; 4], mut test: impl FnMut([f64; 4]) -> bool) -> bool {
        let Some(tree) = &self.tree else {
            return self
                .bbox
                .planar()
                .any(|planar| !are_disjoint(planar, window) && test(planar));
        };

        (1..=tree.roots).any(|root| self.any_in_cell(tree, root, window, &mut test))
    }

    /// Does the work of [`Self::any_within`] for one cell and its quarters.
    fn any_in_cell(
        &self,
        tree: &Tree,
        id: u32,
        window: [f64; 4],
        test: &mut impl FnMut([f64; 4]) -> bool,
    ) -> bool {
        let node = &tree.nodes[id as usize];
        let mut pieces = self
            .within_bbox(node)
            .filter(|piece| !are_disjoint(*piece, window));
        match node.state {
            CellState::Empty | CellState::Open => false,
            CellState::Full => pieces.any(test),
            CellState::Split => {
                pieces.next().is_some()
                    && (node.quarters..node.quarters + 4)
                        .any(|quarter| self.any_in_cell(tree, quarter, window, test))
            }
        }
    }

    /// Returns a planar box of the cells that contains a position. Looks only at one cell, so it can miss a
    /// position on an edge.
    fn piece_at(&self, x: f64, y: f64) -> Option<[f64; 4]> {
        let unrolled = if x < self.bbox.west() { x + 360.0 } else { x };
        let node = self.tree.as_ref()?.leaf_at([unrolled, y]);
        self.within_bbox(node)
            .find(|piece| node.state == CellState::Full && !are_disjoint(*piece, [x, y, x, y]))
    }

    /// Returns the planar boxes of the cover.
    pub fn boxes(&self) -> Vec<[f64; 4]> {
        let mut boxes = Vec::new();
        self.any_within(Bbox::WORLD.to_array(), |planar| {
            boxes.push(planar);
            false
        });
        boxes
    }

    /// Returns the part of a cell within the bbox, as at most two planar boxes. If the bbox crosses
    /// the antimeridian, a cell that touches ±180 yields a box on each side.
    fn within_bbox(&self, node: &Node) -> impl Iterator<Item = [f64; 4]> + use<> {
        // 2⁻ⁿ, without the time of `exp2`.
        let size = f64::from(1 << (LEVELS.end() - node.level)) / FINEST_CELLS_PER_DEGREE;
        let [column, row] = [node.column, node.row].map(|at| f64::from(at) * size);
        // The second piece of a box that crosses the antimeridian lies 360 degrees further east.
        // The edges of cells are exact, so the comparison needs no tolerance.
        self.bbox.planar().zip([0.0, 360.0]).filter_map(
            move |([west, south, east, north], turn)| {
                let west = (column - turn).max(west);
                let east = (column + size - turn).min(east);
                let south = row.max(south);
                let north = (row + size).min(north);
                (west <= east && south <= north).then_some([west, south, east, north])
            },
        )
    }
}

fn read(bbox: &Bbox, bytes: &[u8]) -> Result<Tree, InvalidCells> {
    let &[level, deepest, ref coded @ ..] = bytes else {
        return Err(InvalidCells("the header is truncated"));
    };
    let level = level as i8;
    let deepest = deepest as i8;
    if !LEVELS.contains(&level) || !LEVELS.contains(&deepest) || deepest < level {
        return Err(InvalidCells("the levels are out of range"));
    }

    let roots = Roots::over(bbox, level);
    if roots.count() > walk::MAX_ROOTS {
        return Err(InvalidCells("too many roots"));
    }
    walk(roots, deepest, &mut RangeDecoder::new(coded), || {
        CellState::Open
    })
    .ok_or(InvalidCells("too many cells"))
}

#[cfg(test)]
mod tests;
