//! Draws the positions of a body into a raster during a scan.
//!
//! Every cell that an edge passes through is marked. To fill rings, each crossing of an edge with
//! the southern side of a row is recorded with its direction. A cell without an edge is inside a
//! ring if the crossings west of it do not add up to zero. The southern sides of a coarser level
//! are among those of a finer level, so crossings remain usable when the raster becomes coarser.

mod lines;

use super::{
    fill::{Crossings, inside},
    raster::Raster,
};
use crate::wkb::NOWHERE;

/// Maximum number of cells that an edge may span. For a longer edge, the raster becomes coarser
/// first.
const MAX_CELLS_OF_AN_EDGE: f64 = 1_024.0;

/// Maximum number of cells across a body. Above it, the raster becomes coarser.
const MAX_CELLS_ACROSS: f64 = 8_192.0;

/// Maximum number of rows that the edges of a simple body pass through.
const FEW_ROWS: i64 = 1_000;

/// Limits that keep drawing cheap compared with reading. They depend on the size of the body.
#[derive(Debug)]
struct TracePrecision {
    /// Maximum number of cells across a body whose edges pass through more than [`FEW_ROWS`] rows.
    cells_across: f64,
    /// Number of marks after which the raster becomes coarser for the first time.
    first_marks: i64,
    /// Number of marks after which the raster becomes coarser each further time.
    further_marks: i64,
}

impl TracePrecision {
    /// Minimum length of a large body, in bytes.
    const LARGE_BODY: usize = 256 << 10;

    const SMALL: Self = Self {
        cells_across: 1_024.0,
        first_marks: 8_000,
        further_marks: 4_000,
    };

    /// The outline of a large body has more details than a cover can show.
    const LARGE: Self = Self {
        cells_across: 512.0,
        first_marks: 4_000,
        further_marks: 2_000,
    };
}

/// Number of positions that allow one more mark. This keeps drawing cheap compared with reading.
const POSITIONS_A_MARK: i64 = 12;

/// Tolerance for a computed crossing, in cells. The actual error is below a quarter of it.
const SLACK: f64 = 1e-6;

/// Draws one body into a raster.
#[derive(Clone, Debug)]
pub(crate) struct Trace {
    raster: Raster,
    /// Number of cells per degree: two to the power of the level of the raster.
    scale: f64,
    /// First position of the current line or ring.
    first: Option<[f64; 2]>,
    /// Last position of the current line or ring.
    at: [f64; 2],
    /// West, south, east and north of the cell that contains the last position. All zeros if
    /// unknown.
    cell: [f64; 4],
    ring: Crossings,
    in_ring: bool,
    /// Whether the body needs too many marks even at the coarsest level.
    is_given_up: bool,
    exterior: Crossings,
    holes: Crossings,
    rings: usize,
    precision: &'static TracePrecision,
    /// Number of remaining marks, times [`POSITIONS_A_MARK`].
    allowance: i64,
    /// Number of rows that edges have passed through.
    rows: i64,
    /// West, south, east and north of all positions.
    bounds: [f64; 4],
    /// Approximate west and east of all positions, if 360 degrees are added to negative longitudes.
    /// A body on both sides of the antimeridian is narrow in these coordinates.
    turned: [f64; 2],
}

impl Trace {
    /// Begins a body of this length, in bytes.
    pub(crate) fn new(length: usize) -> Self {
        let raster = Raster::new();
        let precision = if length < TracePrecision::LARGE_BODY {
            &TracePrecision::SMALL
        } else {
            &TracePrecision::LARGE
        };

        Self {
            scale: scale_of(raster.level()),
            raster,
            first: None,
            at: [0.0; 2],
            cell: [0.0; 4],
            ring: Crossings::default(),
            in_ring: false,
            is_given_up: false,
            exterior: Crossings::default(),
            holes: Crossings::default(),
            rings: 0,
            precision,
            allowance: precision.first_marks * POSITIONS_A_MARK,
            rows: 0,
            bounds: NOWHERE,
            turned: [f64::INFINITY, f64::NEG_INFINITY],
        }
    }

    pub(crate) fn begin_line(&mut self, is_ring: bool) {
        self.first = None;
        self.in_ring = is_ring;
    }

    /// Adds a position that is not part of a line or ring.
    pub(crate) fn point(&mut self, x: f64, y: f64) {
        self.reach([x, y]);
        self.mark_cell([x, y]);
        self.fit();
    }

    /// Adds the next position of a line or ring. The caller unrolls longitudes, so only an edge
    /// between -180 and 180 may span more than half a turn.
    #[inline]
    pub(crate) fn position(&mut self, x: f64, y: f64) {
        self.positions(&[[x, y]], 0.0, [x, y, x, y]);
    }

    /// Adds the next positions of a line or ring. `shift` is added to their longitudes. The shifted
    /// positions lie within `bounds`: west, south, east, north.
    #[inline]
    pub(crate) fn positions(&mut self, positions: &[[f64; 2]], shift: f64, bounds: [f64; 4]) {
        let [west, south, east, north] = self.cell;
        let [w, s, e, n] = bounds;
        if w >= west && e < east && s >= south && n < north {
            return self.stay(positions, shift);
        }

        let mut rest = positions;
        while !rest.is_empty() {
            let scale = self.scale;
            let (group, _) = rest.split_at(rest.len().min(64));
            let mut changes = self.changes(group, shift, self.corner());
            let mut done = 0;
            // If the cells have become larger, the positions are compared again.
            while changes != 0 && self.scale == scale {
                let at = changes.trailing_zeros() as usize;
                changes &= changes - 1;
                self.stay(&group[done..at], shift);
                self.allowance += 1;
                self.leave([group[at][0] + shift, group[at][1]]);
                done = at + 1;
            }

            if self.scale == scale {
                self.stay(&group[done..], shift);
                done = group.len();
            }
            rest = &rest[done..];
        }
    }

    /// Returns the column and the row of the cell that contains the last position. Returns NaN if
    /// it is unknown.
    fn corner(&self) -> [f64; 2] {
        let [west, south, east, _] = self.cell;
        if west == east {
            [f64::NAN; 2]
        } else {
            [west * self.scale, south * self.scale]
        }
    }

    /// Adds positions that are in the same cell as the last one. This cell is marked already, also
    /// for the start of another line.
    #[inline]
    fn stay(&mut self, positions: &[[f64; 2]], shift: f64) {
        let (Some([x, y]), Some(last)) = (positions.first(), positions.last()) else {
            return;
        };
        self.allowance += positions.len() as i64;
        self.first.get_or_insert([x + shift, *y]);
        self.at = [last[0] + shift, last[1]];
    }

    /// Adds a position that is in another cell than the last one.
    #[inline(never)]
    fn leave(&mut self, to: [f64; 2]) {
        if self.is_given_up {
            return;
        }

        if self.rows > FEW_ROWS {
            self.limit_cells_across();
        }
        self.reach(to);
        match self.first {
            None => {
                self.first = Some(to);
                self.mark_cell(to);
            }
            // `edge` marks the cells of both ends.
            Some(_) => self.edge(self.at, to),
        }

        self.at = to;
        self.fit();
        self.enter(to);
    }

    /// Ends a line string.
    pub(crate) fn end_line(&mut self) {
        self.first = None;
    }

    /// Ends a ring and draws the edge that closes it.
    pub(crate) fn end_ring(&mut self) {
        let Some(first) = self.first.take() else {
            return;
        };
        if first != self.at {
            self.edge(self.at, first);
        }
        self.fit();

        let crossings = if self.rings == 0 {
            &mut self.exterior
        } else {
            &mut self.holes
        };
        crossings.add(&mut self.ring);
        self.rings += 1;
    }

    /// Ends a part. Fills the cells inside its exterior ring and outside its holes.
    pub(crate) fn end_part(&mut self) {
        self.rings = 0;
        let level = self.raster.level();
        for span in inside(&mut self.exterior, &mut self.holes) {
            self.raster.mark(level, span.row, span.from, span.to);
            self.allowance -= POSITIONS_A_MARK * (1 + (span.to - span.from) / 64);
            self.raster.fit();
        }

        self.economise();
        if level != self.raster.level() {
            self.scale = scale_of(self.raster.level());
            self.cell = [0.0; 4];
        }
    }

    /// Ends a ring around a pole. Marks all longitudes between two latitudes.
    pub(crate) fn end_polar_ring(&mut self, south: f64, north: f64) {
        let level = self.raster.level();
        // The coarsest level has room for every band around the Earth.
        while self.raster.coarsen() {}
        self.ring.clear();
        self.follow(level);

        let half = 180 << self.raster.level();
        for row in floor(south * self.scale)..=floor(north * self.scale) {
            self.raster.mark(self.raster.level(), row, -half, half - 1);
        }

        self.first = None;
        self.cell = [0.0; 4];
        self.rings += 1;
    }

    /// Returns the marked cells. Returns `None` if the body needs too many marks even at the
    /// coarsest level. Such a body covers large parts of the Earth, and its bbox is precise enough.
    pub(super) fn finish(self) -> Option<Raster> {
        (!self.is_given_up).then_some(self.raster)
    }

    /// Extends the bounds to a position. Makes the raster coarser if the body spans too many cells:
    /// a cover has no room for such detail.
    fn reach(&mut self, [x, y]: [f64; 2]) {
        let [west, south, east, north] = self.bounds;
        let [turned_west, turned_east] = self.turned;
        let turned = if x < 0.0 { x + 360.0 } else { x };
        let is_within = x >= west && x <= east && y >= south && y <= north;
        if is_within && turned >= turned_west && turned <= turned_east {
            return;
        }

        self.bounds = [west.min(x), south.min(y), east.max(x), north.max(y)];
        self.turned = [turned_west.min(turned), turned_east.max(turned)];
        self.limit_cells_across();
    }

    fn limit_cells_across(&mut self) {
        let [west, south, east, north] = self.bounds;
        let [turned_west, turned_east] = self.turned;
        let width = (east - west).min(turned_east - turned_west);
        let across = width.max(north - south);
        let max_cells = if self.rows > FEW_ROWS {
            self.precision.cells_across
        } else {
            MAX_CELLS_ACROSS
        };
        if across * self.scale <= max_cells {
            return;
        }

        let level = self.raster.level();
        while across * scale_of(self.raster.level()) > max_cells && self.raster.coarsen() {}
        self.follow(level);
    }

    fn mark_cell(&mut self, [x, y]: [f64; 2]) {
        let column = floor(x * self.scale);
        self.raster
            .mark(self.raster.level(), floor(y * self.scale), column, column);
    }

    /// Stores the cell that contains a position.
    fn enter(&mut self, [x, y]: [f64; 2]) {
        let column = floor(x * self.scale);
        let row = floor(y * self.scale);
        // The scale is a power of two, so the division is exact.
        let side = 1.0 / self.scale;
        self.cell = [column, row, column + 1, row + 1].map(|edge| edge as f64 * side);
    }

    /// Makes the raster coarser if it has too many tiles, or if no marks remain.
    #[inline]
    fn fit(&mut self) {
        if self.allowance < 0 || !self.raster.fits() {
            self.shrink();
        }
    }

    #[cold]
    fn shrink(&mut self) {
        let level = self.raster.level();
        self.raster.fit();
        self.economise();
        self.follow(level);
    }

    /// Makes the raster coarser if no marks remain.
    fn economise(&mut self) {
        if self.allowance < 0 {
            self.is_given_up |= !self.raster.coarsen();
            self.allowance = self.precision.further_marks * POSITIONS_A_MARK;
        }
    }

    /// Makes the crossings as coarse as the raster. `level` is the previous level of the raster.
    fn follow(&mut self, level: i8) {
        let shift = level - self.raster.level();
        if shift > 0 {
            self.scale = scale_of(self.raster.level());
            self.ring.coarsen(shift);
            self.exterior.coarsen(shift);
            self.holes.coarsen(shift);
            self.cell = [0.0; 4];
        }
    }

    /// Marks the cells that an edge passes through, and records its crossings if it is in a ring.
    fn edge(&mut self, from: [f64; 2], to: [f64; 2]) {
        let longest = (to[0] - from[0]).abs().max((to[1] - from[1]).abs());
        if longest * self.scale > MAX_CELLS_OF_AN_EDGE {
            let level = self.raster.level();
            while longest * scale_of(self.raster.level()) > MAX_CELLS_OF_AN_EDGE
                && self.raster.coarsen()
            {}
            self.follow(level);
        }

        // `u` and `v` are longitude and latitude in cells. The edge is drawn from south to north.
        let [u0, v0] = from.map(|degrees| degrees * self.scale);
        let [u1, v1] = to.map(|degrees| degrees * self.scale);
        let (delta, [low_u, low_v], [high_u, high_v]) = if v0 <= v1 {
            (1, [u0, v0], [u1, v1])
        } else {
            (-1, [u1, v1], [u0, v0])
        };
        let (west, east) = if u0 <= u1 { (u0, u1) } else { (u1, u0) };
        let [first_column, last_column] = [west, east].map(floor);
        let first_row = floor(low_v);
        let last_row = floor(high_v);
        let rows = last_row - first_row + 1;
        self.allowance -= POSITIONS_A_MARK * rows;
        self.rows += rows;

        // An edge within one row or one column needs no interpolation.
        let level = self.raster.level();
        if first_row == last_row {
            return self
                .raster
                .mark(level, first_row, first_column, last_column);
        }
        if first_column == last_column {
            for row in first_row..=last_row {
                self.raster.mark(level, row, first_column, first_column);
                if self.in_ring && row > first_row {
                    self.ring.push(row, first_column, delta);
                }
            }
            return;
        }

        // In each row, mark the cells between the places where the edge enters and leaves it.
        let mut entry = low_u;
        for row in first_row..=last_row {
            let exit = if row == last_row {
                high_u
            } else {
                let side = (row + 1) as f64;
                let crossing = low_u + (side - low_v) / (high_v - low_v) * (high_u - low_u);
                let crossing = crossing.clamp(west, east);
                if self.in_ring {
                    self.ring.push(row + 1, floor(crossing), delta);
                }
                crossing
            };
            let (left, right) = if entry <= exit {
                (entry, exit)
            } else {
                (exit, entry)
            };
            let left = (left - SLACK).max(west);
            let right = (right + SLACK).min(east);
            self.raster.mark(level, row, floor(left), floor(right));
            entry = exit;
        }
    }
}

/// Returns the largest integer that is not above a number of cells. [`f64::floor`] is slower: it is
/// a function call if the target CPU may lack an instruction for it.
#[inline]
fn floor(cells: f64) -> i64 {
    let towards_zero = cells as i64;
    towards_zero - i64::from(towards_zero as f64 > cells)
}

fn scale_of(level: i8) -> f64 {
    f64::from(1_u32 << level)
}
