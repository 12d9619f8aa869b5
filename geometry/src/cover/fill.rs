//! Finds the cells inside rings, from the places where edges cross the southern sides of rows.

/// Crossings are merged after this many additions, plus as many as the last merge kept.
const MERGED_AFTER: usize = 1 << 14;

/// Edges that cross the southern side of one cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Crossing {
    /// Row and column in one number, so that crossings sort by row and then by column.
    place: u64,
    /// Number of northward crossings minus number of southward crossings.
    delta: i32,
}

/// Number of bits for the column in a place. With 2²⁰ columns a degree, they suffice for many turns
/// of the Earth.
const COLUMN_BITS: u32 = 34;

/// Offset that makes columns non-negative.
const COLUMN_ZERO: i64 = 1 << (COLUMN_BITS - 1);

/// Offset that makes rows non-negative. Rows are within ±2²⁸ and have 30 bits.
const ROW_ZERO: i64 = 1 << 29;

impl Crossing {
    fn new(row: i64, column: i64, delta: i32) -> Self {
        Self {
            place: ((row + ROW_ZERO) << COLUMN_BITS | (column + COLUMN_ZERO)) as u64,
            delta,
        }
    }

    fn row(self) -> i64 {
        (self.place >> COLUMN_BITS) as i64 - ROW_ZERO
    }

    fn column(self) -> i64 {
        (self.place & ((1 << COLUMN_BITS) - 1)) as i64 - COLUMN_ZERO
    }
}

/// The crossings of one or more rings.
#[derive(Clone, Debug, Default)]
pub(super) struct Crossings {
    all: Vec<Crossing>,
    /// Number of crossings that the last merge kept.
    merged: usize,
}

impl Crossings {
    /// Adds a crossing of an edge, northward (1) or southward (-1).
    #[inline]
    pub(super) fn push(&mut self, row: i64, column: i64, delta: i32) {
        let crossing = Crossing::new(row, column, delta);
        match self.all.last_mut() {
            // An edge that returns the same way cancels the last crossing.
            Some(last) if last.place == crossing.place => {
                last.delta += delta;
                if last.delta == 0 {
                    self.all.pop();
                }
            }
            _ => {
                self.all.push(crossing);
                self.merge_if_many();
            }
        }
    }

    /// Moves the crossings of `ring` into this set.
    pub(super) fn add(&mut self, ring: &mut Self) {
        self.all.append(&mut ring.all);
        ring.merged = 0;
        self.merge_if_many();
    }

    pub(super) fn clear(&mut self) {
        self.all.clear();
        self.merged = 0;
    }

    /// Converts the crossings to a level that is coarser by `shift`. Drops crossings of sides that
    /// the coarser level does not have.
    pub(super) fn coarsen(&mut self, shift: i8) {
        self.all.retain_mut(|crossing| {
            let row = crossing.row();
            let column = crossing.column();
            *crossing = Crossing::new(row >> shift, column >> shift, crossing.delta);
            row & ((1 << shift) - 1) == 0
        });
        self.merge();
    }

    /// Merges the crossings if many were added. Memory then depends on the number of crossed cells,
    /// not on the number of edges.
    fn merge_if_many(&mut self) {
        if self.all.len() > 2 * self.merged + MERGED_AFTER {
            self.merge();
        }
    }

    fn merge(&mut self) {
        self.all.sort();
        self.all.dedup_by(|next, kept| {
            let is_same_place = next.place == kept.place;
            if is_same_place {
                kept.delta += next.delta;
            }
            is_same_place
        });
        self.all.retain(|crossing| crossing.delta != 0);
        self.merged = self.all.len();
    }

    /// Returns the runs of cells between two crossings that the rings wind around, in order.
    /// Removes all crossings.
    fn take_inside(&mut self) -> Vec<Span> {
        self.merge();

        let mut spans = Vec::new();
        let mut winding = 0;
        for &[west, east] in self.all.array_windows() {
            winding += west.delta;
            let row = west.row();
            if row != east.row() {
                winding = 0;
            } else if winding != 0 && east.place - west.place > 1 {
                spans.push(Span {
                    row,
                    from: west.column() + 1,
                    to: east.column() - 1,
                });
            }
        }

        self.clear();
        spans
    }
}

/// Columns `from` to `to` of a row, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) row: i64,
    pub(super) from: i64,
    pub(super) to: i64,
}

/// Returns the cells inside `exterior` and outside all `holes`, except cells that an edge passes
/// through. Where holes of opposite orientation overlap, cells may count as inside: the result may
/// be too large, but never too small.
pub(super) fn inside(exterior: &mut Crossings, holes: &mut Crossings) -> Vec<Span> {
    let spans = exterior.take_inside();
    let holes = holes.take_inside();
    if holes.is_empty() {
        return spans;
    }

    let mut remaining = Vec::with_capacity(spans.len() + holes.len());
    let mut next_hole = 0;
    for mut span in spans {
        while holes
            .get(next_hole)
            .is_some_and(|hole| (hole.row, hole.to) < (span.row, span.from))
        {
            next_hole += 1;
        }

        let overlapping = holes[next_hole..]
            .iter()
            .take_while(|hole| hole.row == span.row && hole.from <= span.to);
        for hole in overlapping {
            if hole.from > span.from {
                remaining.push(Span {
                    to: hole.from - 1,
                    ..span
                });
            }
            span.from = span.from.max(hole.to + 1);
        }
        if span.from <= span.to {
            remaining.push(span);
        }
    }
    remaining
}
