//! Walks the tree of cells level by level, for both encoder and decoder. The context of a decision
//! is the number of empty and the number of full cells among the four neighbours.

use super::coder::{Coder, Model};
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
        let ends = |low: f64, high: f64| {
            let first = (low * scale).floor();
            [first, ((high * scale).ceil() - 1.0).max(first)].map(|end| end as i32)
        };
        Self {
            level,
            columns: ends(bbox.west(), bbox.unrolled_east()),
            rows: ends(bbox.south(), bbox.north()),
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

/// A tree of cells. Node 0 represents the outside. The roots follow, row by row from the
/// south-west.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    pub(super) nodes: Vec<Node>,
    /// Number of roots.
    pub(super) roots: u32,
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
    let mut tree = plant(roots);
    let mut models = [[Model::NEW; 25]; 3];
    let mut level = 1..tree.nodes.len();
    while !level.is_empty() {
        for at in level.clone() {
            let Node {
                level, neighbours, ..
            } = tree.nodes[at];
            let count = |state| {
                neighbours
                    .iter()
                    .filter(|id| tree.nodes[**id as usize].state == state)
                    .count()
            };
            let context = 5 * count(CellState::Empty) + count(CellState::Full);
            let wanted = given();
            let is_last = level >= deepest;
            tree.nodes[at].state = if !coder.code(
                &mut models[usize::from(is_last)][context],
                wanted != CellState::Empty,
            ) {
                CellState::Empty
            } else if is_last || !coder.code(&mut models[2][context], wanted == CellState::Split) {
                CellState::Full
            } else {
                CellState::Split
            };
        }
        level = tree.split(level)?;
    }
    Some(tree)
}

/// Creates a tree that has only the roots.
fn plant(
    Roots {
        level,
        columns,
        rows,
    }: Roots,
) -> Tree {
    let outside = Node {
        level,
        column: 0,
        row: 0,
        state: CellState::Empty,
        quarters: 0,
        neighbours: [OUTSIDE; 4],
    };
    let width = columns[1] - columns[0] + 1;
    let id = |column: i32, row: i32| {
        let inside =
            (columns[0]..=columns[1]).contains(&column) && (rows[0]..=rows[1]).contains(&row);
        if inside {
            (1 + (row - rows[0]) * width + column - columns[0]) as u32
        } else {
            OUTSIDE
        }
    };
    let mut nodes = vec![outside];
    for row in rows[0]..=rows[1] {
        for column in columns[0]..=columns[1] {
            let neighbours = [
                id(column - 1, row),
                id(column + 1, row),
                id(column, row - 1),
                id(column, row + 1),
            ];
            nodes.push(Node {
                level,
                column,
                row,
                state: CellState::Open,
                quarters: 0,
                neighbours,
            });
        }
    }
    Tree {
        roots: nodes.len() as u32 - 1,
        nodes,
    }
}

impl Tree {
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
        for at in level
            .filter(|at| self.nodes[*at].state == CellState::Split)
            .collect::<Vec<_>>()
        {
            let quarters = self.quarters_of(&self.nodes[at]);
            self.nodes.extend(quarters);
        }
        Some(start..end)
    }

    fn quarters_of(&self, parent: &Node) -> [Node; 4] {
        let neighbour = |side: usize, quarter: u32, is_sibling: bool| {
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
        };
        std::array::from_fn(|quarter| {
            let (quarter, x, y) = (quarter as u32, quarter as u32 & 1, quarter as u32 >> 1);
            // Bit 0 of a quarter is its column, and bit 1 its row.
            let neighbours = [
                neighbour(0, quarter ^ 1, x == 1),
                neighbour(1, quarter ^ 1, x == 0),
                neighbour(2, quarter ^ 2, y == 1),
                neighbour(3, quarter ^ 2, y == 0),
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
