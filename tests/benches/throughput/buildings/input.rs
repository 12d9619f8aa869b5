//! Buildings as one GeoJSON feature a line: polygons of 4 to 12 corners with five properties, random
//! ids of 32 digits, in random spatial order.

use std::{
    f64::consts::TAU,
    fs::File,
    io::{BufWriter, Write as _},
    path::Path,
};

use geoclaim_tests::random::Random;

/// One hundredth of the square in which the buildings lie.
pub(crate) const REGION: &str = "--aoi=3.3,44.2,4.3,45.2";

pub(crate) const WORLD: &str = "--aoi=-180,-90,180,90";

/// Writes the buildings after some nights. Each night moves one in a hundred, and changes its height.
pub(crate) fn write(path: &Path, count: u64, nights: u64) {
    const CLASSES: [&str; 6] = [
        "house",
        "garage",
        "school",
        "apartments",
        "shed",
        "industrial",
    ];
    let mut file = BufWriter::new(File::create(path).unwrap());
    let mut random = Random::new(1);
    for number in 0..count {
        let change = if number % 100 == 0 {
            nights as f64
        } else {
            0.0
        };
        let (x, y) = (
            10.0 * random.unit() + change / 1e4,
            40.0 + 10.0 * random.unit(),
        );
        let (corners, radius) = (4 + random.below(9), 5e-5 + 2e-4 * random.unit());
        let corner = |at: u64| {
            let (sin, cos) = (TAU * (at % corners) as f64 / corners as f64).sin_cos();
            format!("[{:.7},{:.7}]", x + radius * cos, y + radius * sin)
        };
        writeln!(
            file,
            r#"{{"type":"Feature","id":"{:016x}{:016x}","properties":{{"name":"Building {number}","height":{:.1},"floors":{},"class":"{}","listed":{}}},"geometry":{{"type":"Polygon","coordinates":[[{}]]}}}}"#,
            random.number(),
            random.number(),
            3.0 + 30.0 * random.unit() + change,
            1 + random.below(9),
            CLASSES[random.below(6) as usize],
            random.one_in(7),
            Vec::from_iter((0..=corners).map(corner)).join(","),
        )
        .unwrap();
    }
    file.into_inner().unwrap().sync_all().unwrap();
}
