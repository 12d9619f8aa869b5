//! A synthetic feature that is too large for a Kafka message. No country of the sample is.

use std::{
    f64::consts::TAU,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    sync::LazyLock,
};

use geoclaim::Source;

/// Longitude and latitude of its centre, in the South Atlantic.
const CENTRE: [f64; 2] = [-18.0, -28.0];

/// Mean distance of its coast from the centre, in degrees.
const RADIUS: f64 = 6.0;

/// Number of positions along its coast.
const POSITIONS: u32 = 200_000;

/// The demo reads its input three times.
static FEATURE: LazyLock<String> = LazyLock::new(feature);

/// Returns an input with this one feature.
pub(super) fn source() -> Source {
    Source::bytes("synthetic island", FEATURE.as_bytes())
}

/// Returns the island as GeoJSON.
fn feature() -> String {
    let positions: Vec<String> = (0..=POSITIONS)
        .map(|index| position(index % POSITIONS))
        .collect();
    format!(
        r#"{{"type":"Feature","id":"synthetic-island","properties":{{"name":"Synthetic island"}},"geometry":{{"type":"Polygon","coordinates":[[{}]]}}}}"#,
        positions.join(",")
    )
}

/// Returns a position of the coast as GeoJSON. Each has its own angle from the centre, so the ring
/// cannot cross itself.
fn position(index: u32) -> String {
    let angle = TAU * f64::from(index) / f64::from(POSITIONS);
    let bays = 0.2 * (3.0 * angle).sin() + 0.1 * (7.0 * angle).cos() + 0.04 * (23.0 * angle).sin();
    // A smooth coast would compress far better than a surveyed one.
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(index);
    let roughness = hash as f64 / u64::MAX as f64 / 1_000.0;

    let distance = RADIUS * (1.0 + bays + roughness);
    let longitude = CENTRE[0] + distance * angle.cos();
    let latitude = CENTRE[1] + distance * angle.sin();
    format!("[{longitude:.7},{latitude:.7}]")
}
