//! The planar area of a geometry in WKB.

use super::{
    error::WkbError,
    kind::WkbContent,
    walk::{WkbElement, WkbLine, WkbVisitor, walk},
};

/// Returns the area of the polygons of a geometry, in its own units; `None` for invalid bytes or a
/// curve.
pub fn area(wkb: &[u8]) -> Option<f64> {
    let mut sum = AreaSum(0.0);
    walk(wkb, &mut sum).ok()?;
    Some(sum.0)
}

struct AreaSum(f64);

impl WkbVisitor for AreaSum {
    type Error = WkbError;

    fn begin(&mut self, element: &WkbElement) -> Result<(), WkbError> {
        element.check_straight()
    }

    fn line(&mut self, element: &WkbElement, line: WkbLine<'_>) -> Result<(), WkbError> {
        if element.base().content() != WkbContent::Rings {
            return Ok(());
        }
        let edges = line.vertices().zip(line.vertices().skip(1));
        let strips = edges.map(|(from, to)| (to[0] - from[0]) * (to[1] + from[1]) / 2.0);
        let area = strips.sum::<f64>().abs();
        self.0 += if line.index == 0 { area } else { -area };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn square(start: f64, end: f64) -> Vec<u8> {
        let ordinates = [start, start, end, start, end, end, start, end, start, start];
        [
            &5_u32.to_le_bytes(),
            ordinates.map(f64::to_le_bytes).as_flattened(),
        ]
        .concat()
    }

    #[test]
    fn a_hole_is_subtracted_and_a_line_has_no_area() {
        let header = vec![1, 3, 0, 0, 0, 2, 0, 0, 0];
        let polygon = [header, square(-1.0, 3.0), square(2.0, 1.0)].concat();
        assert_eq!(area(&polygon), Some(15.0));
        let line = [vec![1, 2, 0, 0, 0], square(0.0, 4.0)].concat();
        assert_eq!(area(&line), Some(0.0));
    }
}
