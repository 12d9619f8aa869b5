//! Walks the tree of cells level by level, for both encoder and decoder. The context of a decision
//! is the number of empty and the number of full cells among the four neighbours.

use super::{
    FINEST_CELLS_PER_DEGREE, LEVELS,
    coder::{Coder, Model},
};
use crate::Bbox;

/// State of a cell in the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CellState {
    /// Contains no part of the geometry.
    Empty,
    /// Belongs to the cover as a whole.
    Full,
    /// Is divided into quarters.
    Split,
    /// Is not decided yet.
    Open,
}

/// A cell of the tree. Columns and rows begin at longitude and latitude 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct Node {
    pub(super) level: i8,
    pub(super) column: i32,
    pub(super) row: i32,
    pub(super) state: CellState,
    /// Index of the first of its four quarters: south-west, south-east, north-west, north-east.
    pub(super) quarters: u32,
    /// Indices of the neighbours to the west, east, south and north. A neighbour is a cell of the
    /// same level, or the undivided larger cell in its place.
    neighbours: [u32; 4],
}

/// Index of the node for everything outside the roots. It is empty.
const OUTSIDE: u32 = 0;

/// Maximum number of cells in a tree. Written covers stay far below it.
pub(super) const MAX_NODES: usize = 1 << 14;

/// Maximum number of roots in a tree.
pub(super) const MAX_ROOTS: i64 = 64;

/// First and last column and row of the roots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Roots {
    pub(super) level: i8,
    pub(super) columns: [i32; 2],
    pub(super) rows: [i32; 2],
}

impl Roots {
    /// Returns the cells of a level that overlap a bbox.
    pub(super) fn over(bbox: &Bbox, level: i8) -> Self {
        let scale = f64::from(level).exp2();
        Self {
            level,
            columns: first_and_last_cell(bbox.west(), bbox.unrolled_east(), scale),
            rows: first_and_last_cell(bbox.south(), bbox.north(), scale),
        }
    }

    /// Returns the index of the node of a root, or [`OUTSIDE`] if the cell is no root.
    #[inline]
    fn node_index(&self, column: i32, row: i32) -> u32 {
        let [west, east] = self.columns;
        let [south, north] = self.rows;
        if (west..=east).contains(&column) && (south..=north).contains(&row) {
            let width = east - west + 1;
            (1 + (row - south) * width + column - west) as u32
        } else {
            OUTSIDE
        }
    }

    /// Returns the number of roots.
    pub(super) fn count(&self) -> i64 {
        [self.columns, self.rows]
            .into_iter()
            .map(|[first, last]| i64::from(last) - i64::from(first) + 1)
            .product()
    }

    /// Returns level, column and row of each root, row by row from the south-west.
    pub(super) fn cells(self) -> impl Iterator<Item = (i8, i32, i32)> {
        let level = self.level;
        let [west, east] = self.columns;
        let [south, north] = self.rows;
        (south..=north).flat_map(move |row| (west..=east).map(move |column| (level, column, row)))
    }
}

/// Returns the first and the last cell that overlap a range of degrees. `scale` is the number of
/// cells per degree.
#[inline]
fn first_and_last_cell(low: f64, high: f64, scale: f64) -> [i32; 2] {
    let first = (low * scale).floor();
    let last = ((high * scale).ceil() - 1.0).max(first);
    [first as i32, last as i32]
}

/// A tree of cells. Node 0 represents the outside. The roots follow, row by row from the
/// south-west.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    pub(super) nodes: Vec<Node>,
    /// Number of roots.
    pub(super) roots: u32,
    grid: Roots,
}

/// Encodes or decodes a tree of cells. `given` returns the state of each cell in the order of the
/// walk; a decoder ignores it. Cells of level `deepest` are not split. Returns `None` if the tree
/// has more than [`MAX_NODES`] cells.
pub(super) fn walk(
    roots: Roots,
    deepest: i8,
    coder: &mut impl Coder,
    mut given: impl FnMut() -> CellState,
) -> Option<Tree> {
    let mut tree = Tree::of_roots(roots);
    // By context: "not empty" above the deepest level, "not empty" at that level, and "split".
    let mut models = [[Model::NEW; 25]; 3];

    let mut level_nodes = 1..tree.nodes.len();
    while !level_nodes.is_empty() {
        for at in level_nodes.clone() {
            let node = tree.nodes[at];
            let context = 5 * tree.count_neighbours(&node, CellState::Empty)
                + tree.count_neighbours(&node, CellState::Full);
            let given_state = given();
            let is_deepest = node.level >= deepest;

            let not_empty = &mut models[usize::from(is_deepest)][context];
            tree.nodes[at].state = if !coder.code(not_empty, given_state != CellState::Empty) {
                CellState::Empty
            } else if is_deepest
                || !coder.code(&mut models[2][context], given_state == CellState::Split)
            {
                CellState::Full
            } else {
                CellState::Split
            };
        }
        level_nodes = tree.split(level_nodes)?;
    }
    Some(tree)
}

impl Tree {
    /// Creates a tree that has only the roots.
    fn of_roots(roots: Roots) -> Self {
        let outside = Node {
            level: roots.level,
            column: 0,
            row: 0,
            state: CellState::Empty,
            quarters: 0,
            neighbours: [OUTSIDE; 4],
        };

        let mut nodes = vec![outside];
        for (level, column, row) in roots.cells() {
            nodes.push(Node {
                level,
                column,
                row,
                state: CellState::Open,
                quarters: 0,
                neighbours: [
                    roots.node_index(column - 1, row),
                    roots.node_index(column + 1, row),
                    roots.node_index(column, row - 1),
                    roots.node_index(column, row + 1),
                ],
            });
        }

        Self {
            roots: nodes.len() as u32 - 1,
            nodes,
            grid: roots,
        }
    }

    /// Returns the undivided cell at a position, or the outside.
    pub(super) fn leaf_at(&self, position: [f64; 2]) -> &Node {
        let [column, row] = position.map(|at| (at * FINEST_CELLS_PER_DEGREE).floor() as i32);
        let mut shift = LEVELS.end() - self.grid.level;
        let mut node = &self.nodes[self.grid.node_index(column >> shift, row >> shift) as usize];
        while node.state == CellState::Split {
            shift -= 1;
            let quarter = ((column >> shift) & 1) + 2 * ((row >> shift) & 1);
            node = &self.nodes[node.quarters as usize + quarter as usize];
        }
        node
    }

    #[inline]
    fn count_neighbours(&self, node: &Node, state: CellState) -> usize {
        node.neighbours
            .iter()
            .filter(|id| self.nodes[**id as usize].state == state)
            .count()
    }

    /// Appends the quarters of the split cells of a level and returns where they are. All cells of
    /// the level must be decided. Returns `None` if the tree has more than [`MAX_NODES`] cells.
    fn split(&mut self, level: std::ops::Range<usize>) -> Option<std::ops::Range<usize>> {
        let start = self.nodes.len();
        let mut end = start;
        for node in self.nodes[level.clone()]
            .iter_mut()
            .filter(|node| node.state == CellState::Split)
        {
            node.quarters = end as u32;
            end += 4;
        }
        if end > MAX_NODES {
            return None;
        }

        for at in level {
            if self.nodes[at].state == CellState::Split {
                let quarters = self.quarters_of(&self.nodes[at]);
                self.nodes.extend(quarters);
            }
        }
        Some(start..end)
    }

    /// Returns the index of a neighbour of one of the quarters of `parent`. The neighbour lies
    /// towards `side`, and is the quarter `quarter` of its own parent.
    #[inline]
    fn neighbour(&self, parent: &Node, side: usize, quarter: u32, is_sibling: bool) -> u32 {
        if is_sibling {
            return parent.quarters + quarter;
        }

        // Across the parent's edge: a quarter of its neighbour, or the neighbour itself if it is
        // undivided.
        let id = parent.neighbours[side];
        let neighbour = &self.nodes[id as usize];
        if neighbour.state == CellState::Split {
            neighbour.quarters + quarter
        } else {
            id
        }
    }

    fn quarters_of(&self, parent: &Node) -> [Node; 4] {
        std::array::from_fn(|quarter| {
            // Bit 0 of a quarter is its column, and bit 1 its row.
            let quarter = quarter as u32;
            let x = quarter & 1;
            let y = quarter >> 1;

            let neighbours = [
                self.neighbour(parent, 0, quarter ^ 1, x == 1),
                self.neighbour(parent, 1, quarter ^ 1, x == 0),
                self.neighbour(parent, 2, quarter ^ 2, y == 1),
                self.neighbour(parent, 3, quarter ^ 2, y == 0),
            ];
            let column = 2 * parent.column + x as i32;
            let row = 2 * parent.row + y as i32;
            Node {
                level: parent.level + 1,
                column,
                row,
                state: CellState::Open,
                quarters: 0,
                neighbours,
            }
        })
    }
}
