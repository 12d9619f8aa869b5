//! Parser for areas files.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{Fault, limits};
use geoclaim_geometry::{
    Bbox,
    geojson::{BodyCrs, check_crs, scalar_text},
};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::Area;

/// Error in an areas file, with the area that caused it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{area}: {problem}")]
pub struct AreaError {
    /// Id of the area or its position in the file, or `the file`.
    pub area: String,
    /// Cause of the error and how to fix it.
    pub problem: String,
}

impl From<AreaError> for Fault {
    fn from(error: AreaError) -> Self {
        Self::configuration(format!("cannot read areas: {error}"))
    }
}

/// Properties that contain the distance around an area, in metres.
const DISTANCES: [&str; 2] = ["radius_m", "buffer_m"];

/// Advice for areas in projected coordinates.
const TRANSFORM: &str =
    "transform the areas with ogr2ogr -t_srs EPSG:4326 wgs84.geojson AREAS.geojson";

/// Parses areas.
///
/// The text is one of these, or one of these per line:
///
/// - a GeoJSON feature collection, feature or geometry
/// - a box `[west, south, east, north]`, or a list of boxes
///
/// A feature without a geometry but with a `bbox` is a box. If `west` is greater than `east`, the
/// box crosses the antimeridian.
///
/// A feature with the property `radius_m` or `buffer_m` includes everything within this distance,
/// in metres. Points and lines need one of these properties.
///
/// The id of an area is the `id` of the feature, its property `id` or `name`, or its position in
/// the file. Areas with the same id are merged into one.
///
/// ```
/// let fiji = br#"{"type":"Feature","id":"fiji","bbox":[176,-21,-178,-15],"geometry":null}"#;
/// let areas = geoclaim_consumer::areas::parse_areas(fiji)?;
/// assert_eq!((&*areas[0].id, areas[0].polygons.len()), ("fiji", 2));
/// # Ok::<(), geoclaim_consumer::areas::AreaError>(())
/// ```
///
/// # Errors
/// Returns the first invalid area. Also returns an error if there are no areas.
pub fn parse_areas(text: &[u8]) -> Result<Vec<Area>, AreaError> {
    let text = std::str::from_utf8(text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text))
        .map_err(|error| wrong("the file", error))?;
    let mut found = Vec::new();
    match serde_json::from_str::<&RawValue>(text) {
        Ok(document) => take(document.get(), 0, &mut found)?,
        Err(whole) => {
            let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
            let documents: Result<Vec<&RawValue>, _> = lines.map(serde_json::from_str).collect();
            // Neither one document nor one per line: the error of the first attempt is more useful.
            for document in documents.map_err(|_| wrong("the file", whole))? {
                take(document.get(), 0, &mut found)?;
            }
        }
    }
    if found.is_empty() {
        return Err(wrong("the file", "no areas found"));
    }
    Ok(merged(found))
}

/// Parses a box `west,south,east,north`. Returns `None` if the text is not a list of numbers.
pub fn parse_box(text: &str) -> Option<Result<Area, AreaError>> {
    let numbers: Vec<f64> = text
        .split(',')
        .map(|number| number.trim().parse().ok())
        .collect::<Option<_>>()?;
    // A single number can be a file name.
    (numbers.len() > 1).then(|| boxed("aoi", &numbers))
}

#[derive(Deserialize)]
struct Document<'a> {
    #[serde(rename = "type")]
    kind: Option<String>,
    #[serde(borrow)]
    features: Option<Vec<&'a RawValue>>,
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    bbox: Option<Vec<f64>>,
    #[serde(borrow)]
    crs: Option<&'a RawValue>,
    #[serde(borrow)]
    geometry: Option<&'a RawValue>,
    #[serde(borrow)]
    properties: Option<&'a RawValue>,
}

/// Parses the areas of a JSON text that is nested `depth` levels deep.
fn take(text: &str, depth: usize, found: &mut Vec<Area>) -> Result<(), AreaError> {
    let place = format!("area {}", found.len() + 1);
    if depth > limits::COLLECTION_DEPTH {
        return Err(wrong(
            &place,
            format!(
                "lists or collections are nested deeper than {} levels",
                limits::COLLECTION_DEPTH
            ),
        ));
    }
    if text.starts_with('[') {
        return take_boxes(text, &place, depth, found);
    }
    let document: Document<'_> =
        serde_json::from_str(text).map_err(|error| wrong(&place, error))?;
    if let Some(crs) = document.crs.map(|crs| crs.get().as_bytes()) {
        // Areas must use longitude and latitude, as the bboxes of envelopes do.
        let problem = |_| {
            wrong(
                &place,
                format!("the crs is not WGS 84; {TRANSFORM}, or remove the member if it is wrong"),
            )
        };
        check_crs(crs, 0..crs.len(), BodyCrs::Wgs84).map_err(problem)?;
    }
    if document.kind.as_deref() == Some("FeatureCollection") {
        let features = document
            .features
            .ok_or_else(|| wrong(&place, "the FeatureCollection has no features"))?;
        return features
            .into_iter()
            .try_for_each(|feature| take(feature.get(), depth + 1, found));
    }
    let name = document
        .id
        .and_then(text_of)
        .or_else(|| document.properties.and_then(name_of));
    let id = name.unwrap_or_else(|| (found.len() + 1).to_string());
    let geometry = document
        .geometry
        .map(RawValue::get)
        .filter(|geometry| *geometry != "null");
    let metres = || {
        Ok(document
            .properties
            .map(|properties| distance_of(&id, properties))
            .transpose()?
            .flatten())
    };
    let area = match (document.kind.as_deref(), geometry, &document.bbox) {
        (Some("Feature") | None, Some(geometry), _) => geometry_area(&id, geometry, metres()?)?,
        (Some("Feature") | None, None, Some(bbox)) => {
            let area = boxed(&id, bbox)?;
            match metres()? {
                Some(metres) => area
                    .widened(metres)
                    .map_err(|error| wrong(&id, error.problem))?,
                None => area,
            }
        }
        (Some("Feature") | None, None, None) => {
            return Err(wrong(&id, "the area has neither a geometry nor a bbox"));
        }
        (Some(_), _, _) => geometry_area(&id, text, None)?,
    };
    found.push(area);
    Ok(())
}

/// Parses a JSON array: one box, or a list of areas.
fn take_boxes(
    text: &str,
    place: &str,
    depth: usize,
    found: &mut Vec<Area>,
) -> Result<(), AreaError> {
    if let Ok(numbers) = serde_json::from_str::<Vec<f64>>(text) {
        found.push(boxed(&(found.len() + 1).to_string(), &numbers)?);
        return Ok(());
    }
    let elements: Vec<&RawValue> =
        serde_json::from_str(text).map_err(|error| wrong(place, error))?;
    elements
        .into_iter()
        .try_for_each(|element| take(element.get(), depth + 1, found))
}

fn geometry_area(id: &str, geometry: &str, metres: Option<f64>) -> Result<Area, AreaError> {
    let area = match metres {
        Some(metres) => Area::around_geojson(id, geometry.as_bytes(), metres),
        None => Area::from_geojson(id, geometry.as_bytes()),
    };
    area.map_err(|error| {
        // Areas have no setting for the reference system.
        let advice =
            "for projected coordinates, declare their reference system as EPSG:n (setting `crs`)";
        wrong(id, error.problem.replace(advice, TRANSFORM))
    })
}

/// Returns the distance around an area from its properties, in metres.
fn distance_of(id: &str, properties: &RawValue) -> Result<Option<f64>, AreaError> {
    let Ok(properties) = serde_json::from_str::<BTreeMap<String, &RawValue>>(properties.get())
    else {
        return Ok(None);
    };
    let Some((name, value)) = DISTANCES
        .iter()
        .find_map(|name| properties.get_key_value(*name))
    else {
        return Ok(None);
    };
    let metres = serde_json::from_str::<Option<f64>>(value.get());
    metres.map_err(|_| {
        wrong(
            id,
            format!("{name} is {}; it must be a number of metres", value.get()),
        )
    })
}

fn boxed(id: &str, numbers: &[f64]) -> Result<Area, AreaError> {
    let [west, south, east, north] = match *numbers {
        [west, south, east, north] | [west, south, _, east, north, _] => [west, south, east, north],
        _ => {
            return Err(wrong(
                id,
                format!(
                    "a box has 4 numbers, [west, south, east, north], but this one has {}",
                    numbers.len()
                ),
            ));
        }
    };
    if west <= east && (east > 180.0 || west < -180.0) {
        // A box can extend beyond ±180: 170 to 190 is the same as 170 to -170.
        let pieces = geoclaim_geometry::extent::planar_longitudes(west, east);
        let areas: Result<Vec<_>, _> = pieces
            .map(|[west, east]| boxed(id, &[west, south, east, north]))
            .collect();
        return Ok(Area {
            id: id.into(),
            polygons: areas?.into_iter().flat_map(|area| area.polygons).collect(),
        });
    }
    let bbox = Bbox::new(west, south, east, north).map_err(|error| wrong(id, error))?;
    Ok(Area::from_bbox(id, &bbox))
}

fn text_of(raw: &RawValue) -> Option<String> {
    scalar_text(raw.get().as_bytes())
}

fn name_of(properties: &RawValue) -> Option<String> {
    let properties: BTreeMap<String, &RawValue> = serde_json::from_str(properties.get()).ok()?;
    ["id", "name"]
        .iter()
        .find_map(|name| properties.get(*name).and_then(|raw| text_of(raw)))
}

/// Merges areas with the same id. Keeps the order of their first occurrence.
fn merged(found: Vec<Area>) -> Vec<Area> {
    let mut places: BTreeMap<Arc<str>, usize> = BTreeMap::new();
    let mut areas: Vec<Area> = Vec::with_capacity(found.len());
    for area in found {
        match places.get(&area.id) {
            Some(place) => areas[*place].polygons.extend(area.polygons),
            None => {
                places.insert(Arc::clone(&area.id), areas.len());
                areas.push(area);
            }
        }
    }
    areas
}

fn wrong(area: &str, problem: impl ToString) -> AreaError {
    AreaError {
        area: area.to_owned(),
        problem: problem.to_string(),
    }
}

#[cfg(test)]
mod tests;
