//! Selects the cells of a raster that fit into a cover. Cells that are mostly empty are split
//! first.

use std::collections::VecDeque;

use super::{
    coder::RangeEncoder,
    order::{Candidate, Candidates, Quarter},
    pyramid::Pyramid,
    raster::{Raster, TILE_LEVELS},
    walk::{CellState, Roots, walk},
};
use crate::Bbox;

/// Number of splits per available byte in the first attempt.
const SPLITS_PER_BYTE: f64 = 1.8;

/// Maximum number of attempts to fill the available bytes.
const ATTEMPTS: usize = 6;

/// Share of the available bytes above which no further attempt is made.
const ENOUGH_SHARE: f64 = 0.985;

/// Maximum number of roots in a cover that is written.
const ROOTS: i64 = 12;

/// Maximum number of raster cells along the longer side of the box. A cover has no room for finer
/// detail.
const MAX_CELLS_OF_A_SIDE: f64 = 32_768.0;

/// Share of marked cells above which the bbox alone is used instead of cells.
const FULL_SHARE: f64 = 0.98;

/// Encodes the cells of a raster within `bbox` in at most `max_bytes` bytes. Returns `None` if no such
/// cells are more precise than the box.
pub(super) fn choose(mut raster: Raster, bbox: &Bbox, max_bytes: usize) -> Option<Vec<u8>> {
    let longest = (bbox.unrolled_east() - bbox.west()).max(bbox.north() - bbox.south());
    while longest * f64::from(raster.level()).exp2() > MAX_CELLS_OF_A_SIDE && raster.coarsen() {}

    let roots = roots_of(bbox, raster.level() - TILE_LEVELS)?;
    let pyramid = Pyramid::new(raster, bbox, roots.level);
    if pyramid.share(roots) > FULL_SHARE {
        return None;
    }

    let candidates = Candidates::of(&pyramid, roots);
    let ranks = candidates.ranks();

    let mut best = None;
    let mut best_splits = 0;
    let mut too_many = ranks.len() + 1;
    let mut splits = ranks
        .len()
        .min((max_bytes as f64 * SPLITS_PER_BYTE) as usize);
    for _ in 0..ATTEMPTS {
        let chosen = ChosenSplits::new(&candidates, &ranks, splits);
        let encoded = write(&candidates, roots, &chosen);
        let length = encoded.len().max(1);
        if encoded.len() <= max_bytes {
            best = Some(encoded);
            best_splits = splits;
        } else {
            too_many = splits;
        }

        // Estimates the next number of splits from the length of this attempt. It stays between the
        // largest number that fits and the smallest that does not.
        let estimate = (splits as f64 * max_bytes as f64 / length as f64) as usize;
        splits = estimate.clamp(
            best_splits + 1,
            too_many.saturating_sub(1).max(best_splits + 1),
        );
        let is_nearly_full =
            (length as f64) > ENOUGH_SHARE * max_bytes as f64 && length <= max_bytes;
        if splits >= too_many || is_nearly_full {
            break;
        }
    }

    // The header alone has three bytes.
    best.filter(|encoded| encoded.len() > 3)
}

/// Returns the roots at the finest level, up to `finest`, that has at most [`ROOTS`] of them.
fn roots_of(bbox: &Bbox, finest: i8) -> Option<Roots> {
    (-8..=finest)
        .rev()
        .map(|level| Roots::over(bbox, level))
        .find(|roots| roots.count() <= ROOTS)
}

/// Encodes the tree: kind, level of the roots, deepest level, and the coded cells.
fn write(candidates: &Candidates, roots: Roots, chosen: &ChosenSplits) -> Vec<u8> {
    let deepest = chosen.deepest.unwrap_or(roots.level);
    let mut coder = RangeEncoder::new(vec![super::KIND, roots.level as u8, deepest as u8]);

    // `walk` asks for cells level by level, so the quarters of split cells are queued in order.
    let mut queue: VecDeque<Quarter> = candidates.roots.iter().copied().collect();
    let tree = walk(roots, deepest, &mut coder, || match queue.pop_front() {
        Some(Quarter::Candidate(split)) if chosen.splits[split] => {
            queue.extend(candidates.all[split].quarters);
            CellState::Split
        }
        Some(Quarter::Candidate(_) | Quarter::Marked) => CellState::Full,
        Some(Quarter::Empty) | None => CellState::Empty,
    });

    match tree {
        Some(_) => coder.finish(),
        // The tree has too many cells. Return a result that is too long, so that the caller tries
        // fewer splits.
        None => vec![0; usize::from(u16::MAX)],
    }
}

/// The splits that are written. Each of them leads to an empty cell.
struct ChosenSplits {
    splits: Vec<bool>,
    deepest: Option<i8>,
}

impl ChosenSplits {
    fn new(candidates: &Candidates, ranks: &[usize], max_splits: usize) -> Self {
        let mut chosen = Self {
            splits: vec![false; ranks.len()],
            deepest: None,
        };
        for root in &candidates.roots {
            chosen.visit(candidates, ranks, max_splits, *root);
        }
        chosen
    }

    /// Selects the splits below a cell that lead to an empty cell. Returns whether the cell is
    /// empty or contains an empty cell.
    fn visit(
        &mut self,
        candidates: &Candidates,
        ranks: &[usize],
        max_splits: usize,
        cell: Quarter,
    ) -> bool {
        let split = match cell {
            Quarter::Candidate(split) if ranks[split] < max_splits => split,
            _ => return cell == Quarter::Empty,
        };
        let Candidate {
            level, quarters, ..
        } = candidates.all[split];

        // `map` visits all four quarters, even if the first one is already useful.
        let is_useful = quarters
            .map(|quarter| self.visit(candidates, ranks, max_splits, quarter))
            .contains(&true);
        if is_useful {
            self.splits[split] = true;
            self.deepest = self.deepest.max(Some(level + 1));
        }
        is_useful
    }
}
