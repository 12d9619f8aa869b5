//! Areas as people type or paste them: boxes and WKT.

use geo_types::Geometry;
use geoclaim_common::{Message, limits};
use serde_json::json;
use wkt::TryFromWkt as _;

use super::{Area, AreaError, area_error, box_area, parse_areas};
use crate::areas::area::coordinates_of;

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
    (numbers.len() > 1).then(|| box_area("aoi", &numbers))
}

/// Returns the numbers of a box as [`parse_box`] reads them.
pub fn box_numbers(text: &str) -> Option<Vec<f64>> {
    let text = text.trim().to_ascii_uppercase().replace('\u{2212}', "-");
    let text = text.strip_prefix("BOX").unwrap_or(&text).trim_start();
    let text = [('[', ']'), ('(', ')')]
        .into_iter()
        .find_map(|(open, close)| text.strip_prefix(open)?.strip_suffix(close))
        .unwrap_or(text);

    for separator in [',', ';'] {
        if let Some(numbers) = parse_numbers(text.split(separator)) {
            return Some(numbers);
        }
    }

    let numbers = parse_numbers(text.split([' ', '\t', ',']).filter(|word| !word.is_empty()))?;
    // Beside spaces, a comma could be a decimal one. So only four numbers, as in `5 45, 11 48`, are a box.
    (numbers.len() == 4 || !text.contains(',')).then_some(numbers)
}

fn parse_numbers<'a>(words: impl Iterator<Item = &'a str>) -> Option<Vec<f64>> {
    words.map(|word| word.trim().parse().ok()).collect()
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
    let mut lines = String::new();
    let mut start = 0;
    let mut depth = 0_usize;
    for (index, bracket) in text.match_indices(['(', ')']) {
        depth = if bracket == "(" {
            depth + 1
        } else {
            depth.saturating_sub(1)
        };
        if depth > limits::COLLECTION_DEPTH {
            return Err(area_error("the WKT", "it is nested too deeply"));
        }
        if depth == 0 {
            lines += &one_geometry(text[start..=index].trim())
                .map_err(|cause| area_error("the WKT", cause))?;
            start = index + 1;
        }
    }

    if depth > 0 {
        return Err(area_error("the WKT", "a closing parenthesis is missing"));
    }
    Ok(lines)
}

/// Converts the polygons of one WKT geometry to a line of GeoJSON. A prefix such as `SRID=2056;`
/// becomes the member `crs`.
fn one_geometry(text: &str) -> Result<String, Message> {
    let (srid, wkt) = text.split_once(';').unzip();
    let geometry =
        Geometry::try_from_wkt_str(wkt.unwrap_or(text)).map_err(|error| message!("{error}"))?;

    let mut stack = vec![geometry];
    let mut polygons = Vec::new();
    while let Some(geometry) = stack.pop() {
        match geometry {
            Geometry::Polygon(polygon) => polygons.push(polygon),
            Geometry::MultiPolygon(parts) => polygons.extend(parts),
            Geometry::GeometryCollection(members) => stack.extend(members),
            _ => {
                return Err(message!(
                    "a point or line needs a distance; hint: give a GeoJSON feature with the property radius_m"
                ));
            }
        }
    }

    let coordinates = coordinates_of(&polygons);
    Ok(format!(
        "{}\n",
        json!({"type": "MultiPolygon", "coordinates": coordinates, "crs": srid})
    ))
}
