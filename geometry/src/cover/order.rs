//! The order in which cells are split: splits that free the most empty area come first.
//!
//! A split frees the empty quarters of a cell. Empty areas further down need further splits, and a
//! cell must be split before its quarters.
//!
//! Method: find the group of splits that frees the most per split. If it depends on another group,
//! join the two. Otherwise, the group comes next in the order. Repeat until no group is left (Horn
//! 1972, "Single-machine job sequencing with treelike precedence ordering").

use std::collections::BinaryHeap;

use super::{
    pyramid::{Pyramid, PyramidCell, quarters},
    walk::Roots,
};

/// Maximum number of splits to consider. Cells with the most empty area come first. About 700
/// splits fill 400 bytes.
const MAX_SPLITS: usize = 2_000;

/// A cell that can be split.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) level: i8,
    /// State of its quarters: south-west, south-east, north-west, north-east.
    pub(super) quarters: [Quarter; 4],
    /// Number of raster cells in its empty quarters.
    freed: u64,
    /// The candidate that this cell is a quarter of; `None` for a root.
    parent: Option<usize>,
}

/// State of a cell, before the number of splits is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quarter {
    /// Contains no part of the geometry.
    Empty,
    /// Contains a part of the geometry.
    Marked,
    /// Contains a part of the geometry and is the candidate with this index.
    Candidate(usize),
}

/// The cells that can be split.
pub(super) struct Candidates {
    pub(super) all: Vec<Candidate>,
    /// State of the roots, in order.
    pub(super) roots: Vec<Quarter>,
}

impl Candidates {
    /// Finds the candidates below the roots.
    pub(super) fn of(pyramid: &Pyramid, roots: Roots) -> Self {
        let mut found = Self {
            all: Vec::new(),
            roots: Vec::new(),
        };
        let mut open: BinaryHeap<(u32, PyramidCell, CellOrigin)> = BinaryHeap::new();
        for (number, cell) in roots.cells().enumerate() {
            let quarter = look(
                pyramid,
                cell,
                CellOrigin {
                    parent: None,
                    number,
                },
                &mut open,
            )
            .0;
            found.roots.push(quarter);
        }
        while let Some((_, cell, place)) = open.pop().filter(|_| found.all.len() < MAX_SPLITS) {
            let number = found.all.len();
            let mut freed = 0;
            let mut at = 0;
            let within = quarters(cell).map(|quarter| {
                let place = CellOrigin {
                    parent: Some(number),
                    number: at,
                };
                at += 1;
                let (kind, all) = look(pyramid, quarter, place, &mut open);
                freed += if kind == Quarter::Empty {
                    u64::from(all)
                } else {
                    0
                };
                kind
            });
            found.all.push(Candidate {
                level: cell.0,
                quarters: within,
                freed,
                parent: place.parent,
            });
            match place.parent {
                Some(parent) => {
                    found.all[parent].quarters[place.number] = Quarter::Candidate(number)
                }
                None => found.roots[place.number] = Quarter::Candidate(number),
            }
        }
        found
    }

    /// Returns the rank of each candidate in the order of splits.
    pub(super) fn ranks(&self) -> Vec<usize> {
        let mut ranks = vec![usize::MAX; self.all.len()];
        let mut next = 0;
        self.in_order(|split| {
            ranks[split] = next;
            next += 1;
        });
        ranks
    }

    fn in_order(&self, mut take: impl FnMut(usize)) {
        let mut groups: Vec<SplitGroup> = self
            .all
            .iter()
            .enumerate()
            .map(|(split, candidate)| SplitGroup::of(split, candidate))
            .collect();
        let mut group_of: Vec<usize> = (0..groups.len()).collect();
        // The next split in the same group.
        let mut next: Vec<Option<usize>> = vec![None; groups.len()];
        let mut heap: BinaryHeap<(u64, usize)> = groups
            .iter()
            .enumerate()
            .map(|(id, group)| (group.worth(), id))
            .collect();
        while let Some((worth, id)) = heap.pop() {
            let group = groups[id];
            // The heap keeps old entries of groups that have been joined since. They are skipped.
            if group.is_done || group.worth() != worth || group_of[id] != id {
                continue;
            }
            let depends_on = group
                .parent
                .map(|parent| find(&mut group_of, parent))
                .filter(|parent| !groups[*parent].is_done);
            match depends_on {
                None => {
                    groups[id].is_done = true;
                    let mut split = Some(id);
                    while let Some(this) = split {
                        take(this);
                        split = next[this];
                    }
                }
                Some(parent) => {
                    let whole = &mut groups[parent];
                    (whole.freed, whole.count) =
                        (whole.freed + group.freed, whole.count + group.count);
                    next[whole.last] = Some(id);
                    whole.last = group.last;
                    group_of[id] = parent;
                    heap.push((whole.worth(), parent));
                }
            }
        }
    }
}

/// Place of a cell in the tree: which quarter of which candidate, or which root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CellOrigin {
    parent: Option<usize>,
    number: usize,
}

/// Returns the state of a cell and its number of raster cells. Adds the cell to `open` if it can be
/// split.
fn look(
    pyramid: &Pyramid,
    cell: PyramidCell,
    place: CellOrigin,
    open: &mut BinaryHeap<(u32, PyramidCell, CellOrigin)>,
) -> (Quarter, u32) {
    let marked = pyramid.marked(cell);
    let all = pyramid.all(cell);
    if marked == 0 {
        return (Quarter::Empty, all);
    }
    if pyramid.is_divided(cell) && all > marked {
        open.push((all - marked, cell, place));
    }
    (Quarter::Marked, all)
}

/// Splits that are taken together. The first split identifies the group.
#[derive(Clone, Copy)]
struct SplitGroup {
    freed: u64,
    count: u64,
    last: usize,
    /// The split that the first one depends on.
    parent: Option<usize>,
    is_done: bool,
}

impl SplitGroup {
    fn of(split: usize, candidate: &Candidate) -> Self {
        Self {
            freed: candidate.freed,
            count: 1,
            last: split,
            parent: candidate.parent,
            is_done: false,
        }
    }

    /// Returns the number of raster cells freed per split, times 2¹⁶.
    fn worth(&self) -> u64 {
        (self.freed << 16) / self.count
    }
}

/// Returns the group that a split belongs to now.
fn find(group_of: &mut [usize], mut split: usize) -> usize {
    while group_of[split] != split {
        group_of[split] = group_of[group_of[split]];
        split = group_of[split];
    }
    split
}
