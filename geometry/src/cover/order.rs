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

/// Cells that can still become candidates. The one with the most empty raster cells comes first.
type OpenCells = BinaryHeap<(u32, PyramidCell, CellOrigin)>;

impl Candidates {
    /// Finds the candidates below the roots.
    pub(super) fn of(pyramid: &Pyramid, roots: Roots) -> Self {
        let mut candidates = Self {
            all: Vec::new(),
            roots: Vec::new(),
        };
        let mut open = OpenCells::new();
        for (number, cell) in roots.cells().enumerate() {
            let origin = CellOrigin {
                parent: None,
                number,
            };
            let (state, _) = classify(pyramid, cell, origin, &mut open);
            candidates.roots.push(state);
        }

        while let Some((_, cell, origin)) = open.pop()
            && candidates.all.len() < MAX_SPLITS
        {
            candidates.add(pyramid, cell, origin, &mut open);
        }
        candidates
    }

    /// Makes a cell a candidate, and adds those of its quarters to `open` that can be split.
    #[inline]
    fn add(
        &mut self,
        pyramid: &Pyramid,
        cell: PyramidCell,
        origin: CellOrigin,
        open: &mut OpenCells,
    ) {
        let index = self.all.len();
        let mut states = [Quarter::Empty; 4];
        let mut freed = 0;
        for (number, quarter) in quarters(cell).into_iter().enumerate() {
            let quarter_origin = CellOrigin {
                parent: Some(index),
                number,
            };
            let (state, size) = classify(pyramid, quarter, quarter_origin, open);
            if state == Quarter::Empty {
                freed += u64::from(size);
            }
            states[number] = state;
        }

        self.all.push(Candidate {
            level: cell.0,
            quarters: states,
            freed,
            parent: origin.parent,
        });
        match origin.parent {
            Some(parent) => self.all[parent].quarters[origin.number] = Quarter::Candidate(index),
            None => self.roots[origin.number] = Quarter::Candidate(index),
        }
    }

    /// Returns the rank of each candidate in the order of splits.
    pub(super) fn ranks(&self) -> Vec<usize> {
        let mut ranks = vec![usize::MAX; self.all.len()];
        let mut next_rank = 0;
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
                        ranks[this] = next_rank;
                        next_rank += 1;
                        split = next[this];
                    }
                }
                Some(parent) => {
                    let parent_group = &mut groups[parent];
                    parent_group.freed += group.freed;
                    parent_group.count += group.count;
                    next[parent_group.last] = Some(id);
                    parent_group.last = group.last;
                    group_of[id] = parent;
                    heap.push((parent_group.worth(), parent));
                }
            }
        }
        ranks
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
fn classify(
    pyramid: &Pyramid,
    cell: PyramidCell,
    origin: CellOrigin,
    open: &mut OpenCells,
) -> (Quarter, u32) {
    let marked = pyramid.marked(cell);
    let size = pyramid.size(cell);
    if marked == 0 {
        return (Quarter::Empty, size);
    }
    if pyramid.is_divided(cell) && size > marked {
        open.push((size - marked, cell, origin));
    }
    (Quarter::Marked, size)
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
