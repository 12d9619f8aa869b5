//! Writes synthetic features as GeoJSON. Fast, because the generator must not limit the load.

use std::sync::LazyLock;

/// Number of units in a degree. Coordinates have seven decimals, about one centimetre.
const UNITS: f64 = 1e7;

/// Average length of a vertex in the text, in bytes.
const VERTEX_BYTES: usize = 24;

/// Maximum number of vertices of one ring. Larger shapes have several polygons.
const RING_VERTICES: usize = 2_000;

/// Directions of the vertices, as sine and cosine.
static CIRCLE: LazyLock<Vec<(f64, f64)>> = LazyLock::new(|| {
    (0..CIRCLE_STEPS)
        .map(|step| (step as f64 / CIRCLE_STEPS as f64 * std::f64::consts::TAU).sin_cos())
        .collect()
});

const CIRCLE_STEPS: usize = 1 << 14;

/// Multipolygon of one or more islands in a square grid.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Shape {
    /// Approximate size of the GeoJSON.
    pub(super) bytes: usize,
    /// Seed of the coastlines.
    pub(super) seed: u64,
    /// Centre of the first island, in degrees.
    pub(super) centre: (f64, f64),
    /// Whether the first ring crosses itself.
    pub(super) crosses_itself: bool,
}

impl Shape {
    pub(super) fn of_size(bytes: usize, seed: u64) -> Self {
        Self {
            bytes,
            seed,
            centre: (0.0, 0.0),
            crosses_itself: false,
        }
    }

    fn vertices(&self) -> usize {
        (self.bytes.saturating_sub(150) / VERTEX_BYTES).max(3)
    }

    fn islands(&self) -> usize {
        self.vertices().div_ceil(RING_VERTICES)
    }

    /// Islands in a row of the grid.
    fn columns(&self) -> usize {
        self.islands().isqrt().max(1)
    }

    /// Maximum distance of a vertex from the centre of its island, in degrees.
    fn radius(&self) -> f64 {
        0.002 * (self.vertices().min(RING_VERTICES) as f64).sqrt()
    }

    /// Returns the first vertex of the first island.
    pub(super) fn first_vertex(&self) -> (f64, f64) {
        let distance = distance(self.radius(), &mut fastrand::Rng::with_seed(self.seed));
        (self.centre.0 + distance, self.centre.1)
    }

    /// Returns how far the shape extends from its centre to the west, south, east and north, in
    /// degrees.
    pub(super) fn reach(&self) -> [f64; 4] {
        let radius = self.radius();
        let columns = self.columns();
        let rows = self.islands().div_ceil(columns);
        let beyond = |islands: usize| radius + (islands - 1) as f64 * 2.5 * radius;
        [radius, radius, beyond(columns), beyond(rows)]
    }
}

/// Returns the GeoJSON of a feature. `fixed` has its further properties, each after a comma.
pub(super) fn write_feature(id: &str, version: u32, fixed: &str, shape: &Shape) -> Vec<u8> {
    let mut text = Vec::with_capacity(shape.bytes + shape.bytes / 8 + 256);
    text.extend_from_slice(
        format!(r#"{{"type":"Feature","id":"{id}","properties":{{"version":{version},"islands":{}{fixed}}},"geometry":{{"type":"MultiPolygon","coordinates":["#, shape.islands())
            .as_bytes(),
    );

    let mut random = fastrand::Rng::with_seed(shape.seed);
    let radius = shape.radius();
    let columns = shape.columns();
    let mut left = shape.vertices();
    for island in 0..shape.islands() {
        if island > 0 {
            text.push(b',');
        }
        let column = island % columns;
        let row = island / columns;
        let centre = (
            shape.centre.0 + column as f64 * 2.5 * radius,
            shape.centre.1 + row as f64 * 2.5 * radius,
        );
        let vertices = left.clamp(3, RING_VERTICES);
        left = left.saturating_sub(vertices);
        let crosses = shape.crosses_itself && island == 0;
        write_ring(&mut text, centre, radius, vertices, crosses, &mut random);
    }

    text.extend_from_slice(b"]}}");
    text
}

/// Draws the distance of a vertex from the centre of its island.
fn distance(radius: f64, random: &mut fastrand::Rng) -> f64 {
    radius * (0.5 + 0.5 * random.f64())
}

/// Writes a polygon around `centre`. The angles of its vertices grow, so that it does not cross
/// itself.
fn write_ring(
    text: &mut Vec<u8>,
    (x, y): (f64, f64),
    radius: f64,
    vertices: usize,
    crosses_itself: bool,
    random: &mut fastrand::Rng,
) {
    text.extend_from_slice(b"[[");
    let first = text.len();
    for vertex in 0..vertices {
        let mut step = vertex * CIRCLE_STEPS / vertices;
        if crosses_itself && vertex == 1 {
            step += CIRCLE_STEPS / 2;
        }
        let (sine, cosine) = CIRCLE[step % CIRCLE_STEPS];
        let distance = distance(radius, random);
        text.push(b'[');
        write_degrees(text, x + cosine * distance);
        text.push(b',');
        write_degrees(text, y + sine * distance);
        text.extend_from_slice(b"],");
    }

    // The last position is the first one again.
    let end = text[first..]
        .iter()
        .position(|byte| *byte == b']')
        .unwrap_or(0);
    text.extend_from_within(first..=first + end);
    text.extend_from_slice(b"]]");
}

/// Writes a coordinate with seven decimals.
fn write_degrees(text: &mut Vec<u8>, degrees: f64) {
    let units = (degrees * UNITS).round() as i64;
    if units < 0 {
        text.push(b'-');
    }

    let mut digits = [b'0'; 12];
    let mut left = units.unsigned_abs();
    let mut at = digits.len();
    while left > 0 || at > digits.len() - 8 {
        at -= 1;
        digits[at] = b'0' + (left % 10) as u8;
        left /= 10;
    }

    let (whole, decimals) = digits[at..].split_at(digits.len() - at - 7);
    text.extend_from_slice(whole);
    text.push(b'.');
    text.extend_from_slice(decimals);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(degrees: f64) -> String {
        let mut text = Vec::new();
        write_degrees(&mut text, degrees);
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn coordinates_have_seven_decimals() {
        assert_eq!(written(8.5), "8.5000000");
        assert_eq!(written(-0.000_000_1), "-0.0000001");
        assert_eq!(written(-179.123_456_78), "-179.1234568");
        assert_eq!(written(0.0), "0.0000000");
    }

    #[test]
    fn a_body_has_about_the_wanted_size() {
        for bytes in [400, 4_000, 300_000, 5_000_000] {
            let written = write_feature("load-1", 3, "", &Shape::of_size(bytes, 9)).len();
            assert!(
                (bytes * 8 / 10..bytes * 12 / 10).contains(&written),
                "{bytes}: {written}"
            );
        }
    }
}
