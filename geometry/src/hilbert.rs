//! Hilbert curve: an order of places in which most neighbours are close.

/// Number of bits of each ordinate. A cell is about ten metres wide.
const BITS: u32 = 22;

/// Number of bits of a result of [`place`].
pub const PLACE_BITS: u32 = 2 * BITS;

/// Returns the place of the centre of a planar box `[west, south, east, north]` on the curve.
pub fn place([west, south, east, north]: [f64; 4]) -> u64 {
    let cell = |share: f64| ((share * f64::from(1 << BITS)) as u32).min((1 << BITS) - 1);
    // Both axes have the same scale, so that pieces of the curve are squares in degrees.
    let [x, y] = [west + east, south + north].map(|sum| cell((sum / 2.0 + 180.0) / 360.0));
    of_cell(x, y)
}

fn of_cell(mut x: u32, mut y: u32) -> u64 {
    (0..BITS).rev().fold(0, |place, bit| {
        let (right, up) = (x >> bit & 1, y >> bit & 1);
        // The lower quadrants swap the axes, and the right one also mirrors them. Masks replace
        // branches, which could not be predicted.
        let swapped = (x ^ y ^ right.wrapping_neg()) & up.wrapping_sub(1);
        (x, y) = (x ^ swapped, y ^ swapped);
        place << 2 | u64::from((3 * right) ^ up)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_curve_visits_each_cell_from_a_neighbour() {
        let mut cells: Vec<(u32, u32)> = (0..256).map(|at| (at / 16, at % 16)).collect();
        cells.sort_by_key(|(x, y)| of_cell(x << (BITS - 4), y << (BITS - 4)));
        let distance = |[a, b]: &[(u32, u32); 2]| a.0.abs_diff(b.0) + a.1.abs_diff(b.1);
        assert!(cells.array_windows().all(|pair| distance(pair) == 1));
    }
}
