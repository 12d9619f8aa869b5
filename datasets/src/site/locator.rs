//! Map that shows the extent of a dataset between coasts and borders, as SVG.

use std::fmt::Write as _;

use geoclaim_geometry::land::{self, LandLine};

/// Size of the picture, in its own units.
const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 540.0;

/// Fewest degrees of latitude that the map shows. A smaller one often has no coast or border.
const LEAST_DEGREES: f64 = 10.0;

/// Length of the shortest edge that is drawn.
const STEP: i32 = 3;

/// Least width and height of the mark for the extent.
const MARK: f64 = 12.0;

/// Width of the hidden strip around the picture, along which lines go that leave it.
const MARGIN: f64 = 10.0;

/// Equirectangular projection.
struct LocatorView {
    centre: [f64; 2],
    /// Units for a degree of longitude, and of latitude.
    scale: [f64; 2],
}

impl LocatorView {
    /// Returns a view that shows a bounding box with some space around it, or the whole world if
    /// that is no wider.
    fn around([west, south, east, north]: [f64; 4]) -> Self {
        let latitude = (south + north) / 2.0;
        let is_regional = east - west < 120.0;
        // The cosine keeps shapes true at this latitude. Its lower limit matters near the poles.
        let longitude_factor = if is_regional {
            latitude.to_radians().cos().max(0.3)
        } else {
            1.0
        };
        let for_width = (east - west) * longitude_factor * HEIGHT / WIDTH;
        // The view is 40% larger than the box, to show its surroundings.
        let degrees = (1.4 * for_width.max(north - south)).max(LEAST_DEGREES);
        let scale = HEIGHT / degrees;

        if scale * longitude_factor * 360.0 <= WIDTH {
            return Self {
                centre: [(west + east) / 2.0, 0.0],
                scale: [WIDTH / 360.0; 2],
            };
        }
        Self {
            centre: [(west + east) / 2.0, latitude],
            scale: [scale * longitude_factor, scale],
        }
    }

    fn project(&self, [longitude, latitude]: [f64; 2]) -> [f64; 2] {
        [
            WIDTH / 2.0 + (longitude - self.centre[0]) * self.scale[0],
            HEIGHT / 2.0 - (latitude - self.centre[1]) * self.scale[1],
        ]
    }

    /// Returns the data of an SVG path with the visible parts of some lines. `end` follows each
    /// line.
    fn path(&self, lines: &[LandLine], end: &str) -> String {
        let mut data = String::new();
        for line in lines {
            let [west, east] = longitudes_of(line);
            // The view can cross the antimeridian, so each line is also tried one world to the west
            // and east.
            for shift in [-360.0, 0.0, 360.0] {
                let [left, _] = self.project([west + shift, 0.0]);
                let [right, _] = self.project([east + shift, 0.0]);
                if right <= -MARGIN || left >= WIDTH + MARGIN {
                    continue;
                }
                let points = self.visible_points(line, shift);
                let [[x, y], _, ..] = points[..] else {
                    continue;
                };

                let _ = write!(data, "M{x} {y}l");
                for pair in points.windows(2) {
                    let _ = write!(
                        data,
                        "{} {} ",
                        pair[1][0] - pair[0][0],
                        pair[1][1] - pair[0][1]
                    );
                }
                data += end;
            }
        }
        data
    }

    /// Returns the points that are worth drawing. Those outside move to the margin, so a ring still has the right inside.
    fn visible_points(&self, line: &LandLine, shift: f64) -> Vec<[i32; 2]> {
        let mut points: Vec<[i32; 2]> = Vec::new();
        for [longitude, latitude] in line {
            let [x, y] = self.project([longitude + shift, *latitude]);
            let point = [
                x.clamp(-MARGIN, WIDTH + MARGIN).round() as i32,
                y.clamp(-MARGIN, HEIGHT + MARGIN).round() as i32,
            ];
            if let Some(last) = points.last()
                && (0..2).all(|axis| (last[axis] - point[axis]).abs() < STEP)
            {
                continue;
            }

            // Of three points on one side of the margin, the middle one adds nothing.
            if let [.., first, second] = points[..]
                && lie_on_one_margin(&[first, second, point])
            {
                points.pop();
            }
            points.push(point);
        }

        if lie_on_one_margin(&points) {
            points.clear();
        }
        points
    }
}

/// Returns whether all points lie on the same outer edge of the margin.
fn lie_on_one_margin(points: &[[i32; 2]]) -> bool {
    [WIDTH, HEIGHT].into_iter().enumerate().any(|(axis, size)| {
        points.iter().all(|point| {
            let value = f64::from(point[axis]);
            (value <= -MARGIN || value >= size + MARGIN) && point[axis] == points[0][axis]
        })
    })
}

/// Returns the lowest and the highest longitude of a line.
fn longitudes_of(line: &LandLine) -> [f64; 2] {
    let mut west = f64::INFINITY;
    let mut east = f64::NEG_INFINITY;
    for [longitude, _] in line {
        west = west.min(*longitude);
        east = east.max(*longitude);
    }
    [west, east]
}

/// Returns the map for a bounding box in WGS 84, with a caption.
pub(super) fn figure([west, south, east, north]: [f64; 4]) -> String {
    // A box whose east is less than its west crosses the antimeridian.
    let unwrapped_east = if east < west { east + 360.0 } else { east };
    let view = LocatorView::around([west, south, unwrapped_east, north]);

    let [left, top] = view.project([west, north]);
    let [right, bottom] = view.project([unwrapped_east, south]);
    let width = (right - left).max(MARK);
    let height = (bottom - top).max(MARK);
    let x = (left + right - width) / 2.0;
    let y = (top + bottom - height) / 2.0;

    let [rings, borders] = land::lines();
    format!(
        r#"<figure>
<svg viewBox="0 0 {WIDTH} {HEIGHT}" role="img" aria-label="Map of the extent">
<path class="land" d="{}"/>
<path class="borders" d="{}"/>
<rect class="extent" x="{x:.1}" y="{y:.1}" width="{width:.1}" height="{height:.1}"/>
</svg>
<figcaption>Longitude {west:.4} to {east:.4}, latitude {south:.4} to {north:.4}. Coasts and borders: Natural Earth.</figcaption>
</figure>
"#,
        view.path(&rings, "z"),
        view.path(&borders, "")
    )
}
