//! Generated input: features, bodies, areas and envelopes.

use std::{
    fs::File,
    io::{BufWriter, Write as _},
    path::Path,
};

use bytes::Bytes;
use geoclaim_producer::read::{ReadOptions, Reader};

/// Returns a multipolygon of `n` × `n` squares that extends east and north from the origin.
///
/// `squares(120)` has 14,400 squares and about 800 kB.
pub fn squares(n: usize) -> String {
    let square = |i: usize, j: usize| {
        let w = i as f64 / 2.0;
        let s = j as f64 / 2.0;
        let e = i as f64 / 2.0 + 0.45;
        let t = j as f64 / 2.0 + 0.45;
        format!("[[[{w},{s}],[{w},{t}],[{e},{t}],[{e},{s}],[{w},{s}]]]")
    };
    let all: Vec<String> = (0..n)
        .flat_map(|i| (0..n).map(move |j| square(i, j)))
        .collect();
    format!(
        r#"{{"type":"MultiPolygon","coordinates":[{}]}}"#,
        all.join(",")
    )
}

/// Returns a feature with the given id and geometry.
pub fn feature(id: &str, geometry: &str) -> String {
    format!(
        r#"{{"type":"Feature","id":"{id}","properties":{{"name":"{id}"}},"geometry":{geometry}}}"#
    )
}

/// Returns a point feature.
pub fn point(id: &str, x: f64, y: f64) -> String {
    feature(
        id,
        &format!(r#"{{"type":"Point","coordinates":[{x},{y}]}}"#),
    )
}

/// Returns a feature above the inline limit with the bbox `[0, 0, 37.95, 37.95]`.
///
/// Each id gives different bytes, and so a different digest.
pub fn large(id: &str) -> String {
    feature(id, &squares(76))
}

/// Returns features as lines, one feature per line.
pub fn lines(features: &[String]) -> String {
    features
        .iter()
        .map(|feature| format!("{feature}\n"))
        .collect()
}

/// Returns a line string whose coordinates have about fifteen significant digits.
pub fn fifteen_digits(vertices: usize) -> String {
    line(vertices, |x, y| {
        format!("[{:.13},{:.13}]", 8.0 + x, 47.0 + y)
    })
}

/// Returns a line whose longitudes are above 180 degrees, as in data that counts from 0 to 360.
pub fn beyond_180(vertices: usize) -> String {
    line(vertices, |x, y| {
        format!("[{:.4},{:.4}]", 200.0 + x, 47.0 + y)
    })
}

fn line(vertices: usize, position: impl Fn(f64, f64) -> String) -> String {
    let positions: Vec<String> = (0..vertices)
        .map(|n| position((n as f64).sin() / 3.0, (n as f64).cos() / 3.0))
        .collect();
    format!(
        r#"{{"type":"LineString","coordinates":[{}]}}"#,
        positions.join(",")
    )
}

/// Writes a feature with the id `giant` and at least `bytes` bytes. Returns its number of vertices.
///
/// The geometry consists of islands with 1,001 vertices each, between 0° and 170° east.
///
/// # Errors
/// If the file cannot be written.
pub fn write_giant(path: &Path, bytes: u64) -> std::io::Result<u64> {
    let mut out = BufWriter::new(File::create(path)?);
    out.write_all(br#"{"type":"Feature","id":"giant","properties":{},"geometry":{"type":"MultiPolygon","coordinates":["#)?;
    let mut islands = 0_u64;
    let mut written = 0;
    while written < bytes {
        let x = (islands % 170) as f64 + 0.5;
        let y = (islands / 170 % 80) as f64 + 0.5;
        let around = |n: u32| (f64::from(n % 1_000) / 1_000.0 * std::f64::consts::TAU).sin_cos();
        let position = |n: u32| (x + around(n).0 / 3.0, y + around(n).1 / 3.0);
        let ring: Vec<String> = (0..=1_000)
            .map(position)
            .map(|(x, y)| format!("[{x:.13},{y:.13}]"))
            .collect();
        let island = format!(
            "{}[[{}]]",
            if islands == 0 { "" } else { "," },
            ring.join(",")
        );
        out.write_all(island.as_bytes())?;
        (islands, written) = (islands + 1, written + island.len() as u64);
    }
    out.write_all(b"]}}")?;
    out.flush().map(|()| islands * 1_001)
}

/// Returns the largest feature of a GeoJSON file. For the countries data set, this is Canada.
///
/// # Panics
/// If the file cannot be opened.
pub fn largest(path: &Path) -> Bytes {
    let features = Reader::new(
        File::open(path).expect("the file opens"),
        ReadOptions::default(),
    );
    features
        .filter_map(Result::ok)
        .map(|body| body.bytes)
        .max_by_key(Bytes::len)
        .unwrap_or_default()
}

/// Areas used by the measurements in the design: west, south, east, north.
pub const AREAS: [[f64; 4]; 11] = [
    [-11.0, 49.0, 2.0, 61.0],
    [-10.0, 35.5, 4.0, 44.0],
    [5.9, 47.3, 15.0, 55.0],
    [128.0, 30.0, 146.0, 46.0],
    [176.0, -21.0, -178.0, -15.0],
    [170.0, 50.0, -165.0, 56.0],
    [-46.0, -16.0, -34.0, -2.0],
    [79.0, 5.0, 82.0, 10.0],
    [-102.0, 37.0, -94.6, 40.0],
    [-25.0, 63.0, -13.0, 67.0],
    [-1.0, -1.0, 1.0, 1.0],
];
