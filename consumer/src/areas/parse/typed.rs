//! Areas as people type or paste them: boxes and WKT.

use geo_types::{Geometry, LineString, Polygon};
use geoclaim_common::limits;
use serde_json::json;
use wkt::TryFromWkt as _;

use super::{Area, AreaError, boxed, parse_areas, wrong};

/// First words of WKT, and of the EWKT of PostGIS.
const WKT_STARTS: [&str; 7] = [
    "POLYGON",
    "MULTIPOLYGON",
    "GEOMETRYCOLLECTION",
    "POINT",
    "LINESTRING",
    "MULTI",
    "SRID=",
];

/// Parses a box `west,south,east,north`. It can be in brackets, and have spaces instead of commas.
/// Returns `None` if the text is not a list of numbers.
pub fn parse_box(text: &str) -> Option<Result<Area, AreaError>> {
    let numbers = box_numbers(text)?;
    // A single number can be a file name.
    (numbers.len() > 1).then(|| boxed("aoi", &numbers))
}

/// Returns the numbers of a box as [`parse_box`] reads them.
pub fn box_numbers(text: &str) -> Option<Vec<f64>> {
    let text = text.trim().to_ascii_uppercase().replace('\u{2212}', "-");
    let text = text.strip_prefix("BOX").unwrap_or(&text).trim_start();
    let inner = |(open, close)| text.strip_prefix(open)?.strip_suffix(close);
    let text = [('[', ']'), ('(', ')')]
        .into_iter()
        .find_map(inner)
        .unwrap_or(text);
    let parse = |word: &str| word.trim().parse().ok();
    let by = |separator| {
        text.split(separator)
            .map(parse)
            .collect::<Option<Vec<f64>>>()
    };
    let words = text.split([' ', '\t', ',']).filter(|word| !word.is_empty());
    // With both separators, a comma could be a decimal one. So only `5 45, 11 48` is a box.
    let is_plain = |numbers: &Vec<f64>| numbers.len() == 4 || !text.contains(',');
    by(',')
        .or_else(|| by(';'))
        .or_else(|| words.map(parse).collect::<Option<_>>().filter(is_plain))
}

/// Parses areas that are given as text: a box, WKT or GeoJSON. Returns `None` for other text, such as
/// the name of a file.
pub fn parse_typed(text: &str) -> Option<Result<Vec<Area>, AreaError>> {
    let is_json =
        text.trim_start().starts_with(['{', '[']) && text.trim_end().ends_with(['}', ']']);
    match parse_box(text) {
        Some(area) => Some(area.map(|area| vec![area])),
        None => (is_json || is_wkt(text)).then(|| parse_areas(text.as_bytes())),
    }
}

pub(super) fn is_wkt(text: &str) -> bool {
    let start = text
        .trim_start()
        .chars()
        .take(20)
        .collect::<String>()
        .to_ascii_uppercase();
    WKT_STARTS.iter().any(|word| start.starts_with(word)) && text.trim_end().ends_with(')')
}

/// Returns a line of GeoJSON for each geometry of a text in WKT.
pub(super) fn wkt_as_geojson(text: &str) -> Result<String, AreaError> {
    let (mut lines, mut start, mut depth) = (String::new(), 0, 0_usize);
    for (at, bracket) in text.match_indices(['(', ')']) {
        depth = if bracket == "(" {
            depth + 1
        } else {
            depth.saturating_sub(1)
        };
        if depth > limits::COLLECTION_DEPTH {
            return Err(wrong("the WKT", "it is nested too deeply"));
        }
        if depth == 0 {
            lines +=
                &one_geometry(text[start..=at].trim()).map_err(|cause| wrong("the WKT", cause))?;
            start = at + 1;
        }
    }
    match depth {
        0 => Ok(lines),
        _ => Err(wrong("the WKT", "a closing parenthesis is missing")),
    }
}

fn one_geometry(text: &str) -> Result<String, String> {
    let (srid, wkt) = text.split_once(';').unzip();
    let geometry = Geometry::try_from_wkt_str(wkt.unwrap_or(text));
    let mut waiting = vec![geometry.map_err(|error| error.to_string())?];
    let mut polygons = Vec::new();
    while let Some(geometry) = waiting.pop() {
        match geometry {
            Geometry::Polygon(polygon) => polygons.push(polygon),
            Geometry::MultiPolygon(parts) => polygons.extend(parts),
            Geometry::GeometryCollection(members) => waiting.extend(members),
            _ => return Err("a point or line needs a distance; hint: give a GeoJSON feature with the property radius_m".to_owned()),
        }
    }
    let ring = |ring: &LineString| Vec::from_iter(ring.coords().map(|at| [at.x, at.y]));
    let rings =
        |it: &Polygon| Vec::from_iter([it.exterior()].into_iter().chain(it.interiors()).map(ring));
    let coordinates = Vec::from_iter(polygons.iter().map(rings));
    Ok(format!(
        "{}\n",
        json!({"type": "MultiPolygon", "coordinates": coordinates, "crs": srid})
    ))
}
