//! Time to compute the extent and digest of a body, on one core and on two.
//!
//! The references are plain SHA-256, and the crates `geojson` and `geo`.

use bytes::Bytes;
use geo::{BoundingRect as _, CoordsIter as _};
use geoclaim_common::{Body, Digest, limits};
use geoclaim_geometry::extent::{MeasureOptions, measure};
use geoclaim_tests::{
    components::datasets,
    sample::{fifteen_digits, largest, squares},
    timing::{median, timed},
};

use crate::figures::add;

/// Number of runs. There are many because other programs on the machine can slow down the scan for
/// several seconds, but hardly slow down SHA-256.
const RUNS: usize = 99;

/// Number of runs with `geojson` and `geo`, which take longer.
const GEO_RUNS: usize = 9;

/// Name of the largest real body.
const CANADA: &str = "Canada";

pub(crate) fn print() {
    println!(
        "extent and digest, medians of {RUNS} alternating runs; ratios to raw SHA-256 of the same body"
    );
    println!(
        "{:<22} {:>7} {:>11} | {:>6} {:>11} {:>13} | {:>8} {:>9} | {:>18}",
        "body",
        "MB",
        "sha256 MB/s",
        "extent",
        "with cover",
        "geojson + geo",
        "one core",
        "two cores",
        "extent/geojson+geo"
    );
    for (name, body) in bodies() {
        one(name, body);
    }
}

/// Returns two generated bodies and the largest real one, if its data set is installed.
fn bodies() -> Vec<(&'static str, Bytes)> {
    let mut bodies = vec![
        ("120 x 120 squares", squares(120).into()),
        ("15 digits", fifteen_digits(200_000).into()),
    ];
    match datasets::countries() {
        Ok(path) => bodies.push((CANADA, largest(&path))),
        Err(reason) => println!("largest real body: unavailable: {reason}"),
    }
    bodies
}

fn one(name: &str, body: Bytes) {
    let options = MeasureOptions::default();
    let with_cover = MeasureOptions {
        cover_bytes: limits::COVER_BYTES,
        ..options
    };
    // `geo` takes much memory, so its runs alternate with runs of their own.
    let mut by_us = Vec::new();
    let mut by_others = Vec::new();
    for _ in 0..GEO_RUNS {
        by_us.push(timed(|| measure(&body, &options).unwrap()).1);
        by_others.push(timed(|| by_geo(&body)).1);
    }
    let by_us = median(by_us);
    let geo = median(by_others);
    let mut seconds: [Vec<f64>; 6] = Default::default();
    for _ in 0..RUNS {
        let runs = [
            timed(|| Digest::of(&body)).1,
            timed(|| measure(&body, &options).unwrap()).1,
            timed(|| measure(&body, &with_cover).unwrap()).1,
            timed(|| (measure(&body, &options).unwrap(), Digest::of(&body))).1,
            timed(|| Body::new_with(body.clone(), |body| measure(body, &options).unwrap())).1,
            timed(|| Body::new_with(body.clone(), |body| measure(body, &with_cover).unwrap())).1,
        ];
        seconds
            .iter_mut()
            .zip(runs)
            .for_each(|(all, one)| all.push(one));
    }
    let [raw, extent, covered, one_core, two_cores, two_with_cover] = seconds.map(median);
    add(
        format!("scan of {name}, × the time of geojson + geo"),
        by_us / geo,
    );
    if name == CANADA {
        let cover_on_two = two_with_cover / raw;
        add(
            "bounding box and SHA-256, one core, × the time of raw SHA-256",
            one_core / raw,
        );
        add(
            "bounding box and SHA-256, two cores, × the time of raw SHA-256",
            two_cores / raw,
        );
        add(
            "bounding box, cover and SHA-256, one core, × the time of raw SHA-256",
            (covered + raw) / raw,
        );
        add(
            "bounding box, cover and SHA-256, two cores, × the time of raw SHA-256",
            cover_on_two,
        );
    }
    let megabytes = body.len() as f64 / 1e6;
    println!(
        "{name:<22} {megabytes:>7.1} {:>11.0} | {:>6.2} {:>11.2} {:>13.2} | {:>8.2} {:>9.2} | {:>18.1}",
        megabytes / raw,
        raw / extent,
        raw / covered,
        raw / geo,
        raw / one_core,
        raw / two_cores,
        geo / by_us,
    );
}

/// Computes the bounding box and the vertex count with `geojson` and `geo`.
fn by_geo(body: &[u8]) {
    let text = std::str::from_utf8(body).unwrap();
    let geometry = match text.parse::<geojson::GeoJson>().unwrap() {
        geojson::GeoJson::Feature(feature) => feature.geometry.unwrap(),
        geojson::GeoJson::Geometry(geometry) => geometry,
        geojson::GeoJson::FeatureCollection(_) => panic!("a body is a Feature or a geometry"),
    };
    let geometry: geo::Geometry = geometry.try_into().unwrap();
    std::hint::black_box((geometry.bounding_rect(), geometry.coords_count()));
}
