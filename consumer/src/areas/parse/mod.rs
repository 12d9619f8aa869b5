//! Parser for areas files.

mod typed;

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use geoclaim_common::{
    Fault, FeatureFilter, Message, Setting, ToMessage, limits, not_geojson, telemetry,
};
use geoclaim_geometry::{
    Bbox,
    geojson::{BodyCrs, Epsg, Mending, crs_name, member, scalar_text},
    reproject,
    system::{NO_CODE, ReferenceSystem},
};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Area, WrittenAreas};
pub use typed::{box_numbers, parse_box, parse_typed};

/// Error in an areas file, with the area that caused it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{area}: {problem}")]
pub struct AreaError {
    /// Id of the area or its position in the file, or `the file`.
    pub area: String,
    /// Cause of the error and how to fix it.
    pub problem: Message,
    /// Whether the coordinates are in another CRS than the one that the areas declare.
    pub is_of_crs: bool,
}

impl ToMessage for AreaError {
    fn to_message(&self) -> Message {
        message!("{}: {}", self.area, self.problem)
    }
}

impl From<AreaError> for Fault {
    fn from(error: AreaError) -> Self {
        Self::configuration(message!("cannot read areas: {error}"))
    }
}

/// Properties that contain the distance around an area, in metres.
const DISTANCES: [&str; 2] = ["radius_m", "buffer_m"];

/// Advice for areas in projected coordinates.
const TRANSFORM: &str =
    "transform the areas with ogr2ogr -t_srs EPSG:4326 wgs84.geojson AREAS.geojson";

/// Parses areas.
///
/// The text is one of these, or several of these in a row:
///
/// - a GeoJSON feature collection, feature or geometry
/// - a box `[west, south, east, north]`, or a list of boxes
/// - a polygon in WKT
///
/// A `crs` member names the reference system of its object. Default: WGS 84.
///
/// A feature without a geometry but with a `bbox` is a box. If `west` is greater than `east`, the
/// box crosses the antimeridian. A feature with neither is left out, with a warning. So is one that
/// has no positions, or only rings with fewer than three.
///
/// A feature with the property `radius_m` or `buffer_m` includes everything within this distance,
/// in metres. The number may be in quotes. Null, 0 and an empty text mean no distance. Points and
/// lines need a distance.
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
    parse_areas_where(text, None)
}

/// Parses only the areas whose properties match a filter. The others need not be valid.
///
/// # Errors
/// Returns the errors of [`parse_areas`].
pub fn parse_areas_where(
    text: &[u8],
    filter: Option<&FeatureFilter>,
) -> Result<Vec<Area>, AreaError> {
    parse_in(text, filter, BodyCrs::Wgs84)
}

/// Does the same for a text whose system is `crs` unless it names one.
pub(super) fn parse_in(
    text: &[u8],
    filter: Option<&FeatureFilter>,
    crs: BodyCrs,
) -> Result<Vec<Area>, AreaError> {
    parse(
        text,
        Nesting {
            filter,
            crs,
            ..Nesting::default()
        },
    )
}

/// Returns the areas with their own coordinates, if all are polygons in one other system than WGS 84. `system` is that
/// of a text that names none.
pub(super) fn parse_written(
    text: &[u8],
    filter: Option<&FeatureFilter>,
    system: Option<&ReferenceSystem>,
) -> Option<Arc<WrittenAreas>> {
    if system.is_none() && !may_name_system(text) {
        return None;
    }

    let common_system = RefCell::new(system.cloned());
    let crs = system.map_or(BodyCrs::Wgs84, ReferenceSystem::body_crs);
    let areas = parse(
        text,
        Nesting {
            filter,
            crs,
            written: Some(&common_system),
            ..Nesting::default()
        },
    )
    .ok()?;
    Some(Arc::new(WrittenAreas::new(
        common_system.into_inner()?,
        areas,
    )))
}

/// Returns whether a text has one of the words by which GeoJSON and WKT name a reference system.
fn may_name_system(text: &[u8]) -> bool {
    ["\"crs\"", "SRID", "srid"]
        .iter()
        .any(|word| memchr::memmem::find(text, word.as_bytes()).is_some())
}

/// Parses the areas of a file: the numbers of a box, WKT, or one or more JSON documents. Merges the
/// areas that have the same id.
fn parse(text: &[u8], nesting: Nesting<'_>) -> Result<Vec<Area>, AreaError> {
    let mended_text = Mending::of(text).apply(text);
    let text = mended_text.as_deref().unwrap_or(text);
    // The file can begin with a UTF-8 byte order mark.
    let text = std::str::from_utf8(text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)).map_err(
        |error| {
            area_error(
                "the file",
                message!(
                    "{error}; hint: if it is in Latin-1, convert it with iconv -f CP1252 -t UTF-8"
                ),
            )
        },
    )?;

    let text = if let Some(numbers) = typed::box_numbers(text)
        && numbers.len() > 1
    {
        serde_json::json!(numbers).to_string()
    } else if typed::is_wkt(text) {
        typed::wkt_as_geojson(text)?
    } else {
        // A GeoJSON text sequence has this separator before each document.
        text.replace('\u{1e}', " ")
    };

    let mut areas = Vec::new();
    for document in serde_json::Deserializer::from_str(&text).into_iter::<&RawValue>() {
        let parsed = document
            .map_err(|error| area_error("the file", error.to_string()))
            .and_then(|document| parse_value(document.get(), nesting, &mut areas));
        if parsed.is_err() && not_geojson::is_other_format(text.as_bytes()) {
            let problem = not_geojson::problem(text.as_bytes());
            return Err(area_error("the file", problem));
        }
        parsed?;
    }

    if areas.is_empty() {
        let problem = match nesting.filter {
            Some(filter) => message!(
                "no area matches {filter}; hint: check the names and the values of its properties"
            ),
            None => "no areas found".into(),
        };
        return Err(area_error("the file", problem));
    }
    Ok(merge_by_id(areas))
}

/// What a value gets from the lists and objects around it.
#[derive(Clone, Copy, Default)]
struct Nesting<'a> {
    filter: Option<&'a FeatureFilter>,
    depth: usize,
    crs: BodyCrs,
    /// Set if the areas are read without a transformation. Holds the system that all of them must share.
    written: Option<&'a RefCell<Option<ReferenceSystem>>>,
}

impl Nesting<'_> {
    fn deeper(self) -> Self {
        Self {
            depth: self.depth + 1,
            ..self
        }
    }

    /// Takes the system of a `crs` member, if there is one.
    fn with_crs(self, label: &str, member: Option<&[u8]>) -> Result<Self, AreaError> {
        // JTS writes the code 0 for a geometry without an SRID. `SRID=0` has a meaning of its own.
        let names_system =
            |name: &String| name.parse() != Ok(Epsg(0)) || name.eq_ignore_ascii_case("SRID=0");
        let Some(name) = member.and_then(crs_name).filter(names_system) else {
            return Ok(self);
        };

        if let Some(common_system) = self.written {
            // `SRID=0` stands for coordinates in a CRS that has no code.
            let system = if name.eq_ignore_ascii_case("SRID=0") {
                ReferenceSystem::of_code(NO_CODE)
            } else {
                ReferenceSystem::parse(&name)
            };
            let is_usable = system.is_unknown() || !system.is_local();
            let crs = system.body_crs();
            let is_same = *common_system
                .borrow_mut()
                .get_or_insert_with(|| system.clone())
                == system;
            if !is_usable || !is_same {
                return Err(no_polygon(label));
            }
            return Ok(Self { crs, ..self });
        }

        let epsg = reproject::named(&name)
            .map_err(|cause| area_error(label, message!("{cause}; hint: {TRANSFORM}")))?;
        let crs = epsg.map_or(BodyCrs::IgnoredMember, BodyCrs::Epsg);
        Ok(Self { crs, ..self })
    }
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

impl Document<'_> {
    /// Returns the properties after the member `id`, so that a property of that name counts instead.
    fn properties_with_id(&self) -> String {
        let rest = self
            .properties
            .and_then(|properties| properties.get().strip_prefix('{'))
            .map_or("}", str::trim_start);
        let comma = if rest == "}" { "" } else { "," };
        format!(
            r#"{{"id":{}{comma}{rest}"#,
            self.id.map_or("null", RawValue::get)
        )
    }
}

/// Parses the areas of a JSON text.
fn parse_value(text: &str, nesting: Nesting<'_>, areas: &mut Vec<Area>) -> Result<(), AreaError> {
    let label = format!("area {}", areas.len() + 1);
    if nesting.depth > limits::COLLECTION_DEPTH {
        return Err(area_error(
            &label,
            format!(
                "lists or collections are nested deeper than {} levels",
                limits::COLLECTION_DEPTH
            ),
        ));
    }
    if text.starts_with('[') {
        return parse_array(text, &label, nesting, areas);
    }

    let document: Document<'_> =
        serde_json::from_str(text).map_err(|error| area_error(&label, error.to_string()))?;
    let nesting = nesting.with_crs(&label, document.crs.map(|crs| crs.get().as_bytes()))?;
    if document.kind.as_deref() == Some("FeatureCollection") {
        // A member that is null stands for an empty list.
        if document.features.is_none()
            && member(text.as_bytes(), 0..text.len(), "features").is_none()
        {
            return Err(area_error(&label, "the FeatureCollection has no features"));
        }
        return document
            .features
            .into_iter()
            .flatten()
            .try_for_each(|feature| parse_value(feature.get(), nesting.deeper(), areas));
    }
    if let Some(filter) = nesting.filter
        && !filter
            .matches("", &document.properties_with_id())
            .map_err(|fault| area_error(&label, fault))?
    {
        return Ok(());
    }

    let id = document
        .id
        .and_then(text_of)
        .or_else(|| document.properties.and_then(name_of))
        .unwrap_or_else(|| (areas.len() + 1).to_string());
    let geometry = document
        .geometry
        .map(RawValue::get)
        .filter(|geometry| *geometry != "null");

    let area = match (document.kind.as_deref(), geometry, &document.bbox) {
        (Some("Feature") | None, Some(geometry), _) => geometry_area(
            &id,
            geometry,
            nesting,
            distance_of(&id, document.properties)?,
        )?,
        (Some("Feature") | None, None, Some(_))
            if matches!(nesting.crs, BodyCrs::Epsg(_)) || nesting.written.is_some() =>
        {
            return Err(area_error(
                &id,
                message!("a bbox is an area only in WGS 84; hint: give the area a polygon"),
            ));
        }
        (Some("Feature") | None, None, Some(bbox)) => {
            let area = box_area(&id, bbox)?;
            Some(match distance_of(&id, document.properties)? {
                Some(metres) => area
                    .widened(metres)
                    .map_err(|error| area_error(&id, error))?,
                None => area,
            })
        }
        (Some("Feature"), None, None) => {
            // A file can be parsed twice: in WGS 84, and as written. Only the first pass warns.
            if nesting.written.is_none() {
                telemetry::empty_area(&id);
            }
            return Ok(());
        }
        (None, None, None) => {
            return Err(area_error(
                &id,
                "the area has neither a geometry nor a bbox",
            ));
        }
        (Some(_), _, _) => geometry_area(&id, text, nesting, None)?,
    };
    areas.extend(area);
    Ok(())
}

/// Parses a JSON array: one box, or a list of areas.
fn parse_array(
    text: &str,
    label: &str,
    nesting: Nesting<'_>,
    areas: &mut Vec<Area>,
) -> Result<(), AreaError> {
    if let Ok(numbers) = serde_json::from_str::<Vec<f64>>(text) {
        if nesting.written.is_some() {
            return Err(no_polygon(label));
        }
        if nesting
            .filter
            .is_none_or(|filter| filter.matches("", "") == Ok(true))
        {
            areas.push(box_area(&(areas.len() + 1).to_string(), &numbers)?);
        }
        return Ok(());
    }

    let elements: Vec<&RawValue> =
        serde_json::from_str(text).map_err(|error| area_error(label, error.to_string()))?;
    elements
        .into_iter()
        .try_for_each(|element| parse_value(element.get(), nesting.deeper(), areas))
}

/// Returns the area of a GeoJSON geometry, widened by `metres`. Returns `None` for a sliver, which
/// is left out.
fn geometry_area(
    id: &str,
    geometry: &str,
    nesting: Nesting<'_>,
    metres: Option<f64>,
) -> Result<Option<Area>, AreaError> {
    let mut geometry = geometry.as_bytes().to_vec();
    let crs_range = member(&geometry, 0..geometry.len(), "crs");
    let nesting = nesting.with_crs(id, crs_range.clone().map(|range| &geometry[range]))?;
    // The member is blanked, because the scan would refuse some spellings of a CRS that are valid here.
    if let Some(range) = crs_range {
        geometry.splice(range, *b"null");
    }

    match area_of(id, &geometry, nesting, metres) {
        Err(_) if Area::is_sliver(&geometry, nesting.crs) => {
            // A file can be parsed twice: in WGS 84, and as written. Only the first pass warns.
            if nesting.written.is_none() {
                telemetry::sliver_area(id);
            }
            Ok(None)
        }
        area => area.map(Some),
    }
}

fn area_of(
    id: &str,
    geometry: &[u8],
    nesting: Nesting<'_>,
    metres: Option<f64>,
) -> Result<Area, AreaError> {
    if nesting.written.is_some() {
        if !matches!(nesting.crs, BodyCrs::Epsg(_)) || metres.is_some() {
            return Err(no_polygon(id));
        }
        return Area::as_written(id.into(), geometry, nesting.crs).ok_or_else(|| no_polygon(id));
    }

    Area::in_system(id.into(), geometry, nesting.crs, metres)
        .map_err(|problem| area_error(id, problem))
}

/// Returns the distance around an area from its properties, in metres.
fn distance_of(id: &str, properties: Option<&RawValue>) -> Result<Option<f64>, AreaError> {
    let Some(properties) = properties.and_then(members_of) else {
        return Ok(None);
    };

    let mut largest = None;
    for (name, value) in properties {
        if !DISTANCES.iter().any(|key| name.eq_ignore_ascii_case(key)) {
            continue;
        }
        // KML and many converters of CSV make each property text, also that of a blank cell.
        let json = value.get();
        let text = text_of(value).unwrap_or_else(|| json.to_owned());
        if json == "null" || text.trim().is_empty() {
            continue;
        }

        let number = text.trim().parse::<f64>().ok();
        let metres = number.filter(|metres| metres.is_finite()).ok_or_else(|| {
            area_error(
                id,
                format!("{name} is {json}; it must be a number of metres"),
            )
        })?;
        if metres != 0.0 {
            largest = Some(largest.map_or(metres, |other| metres.max(other)));
        }
    }
    Ok(largest)
}

/// Returns the area of a GeoJSON bbox in degrees. Ignores the heights of one with six numbers.
fn box_area(id: &str, numbers: &[f64]) -> Result<Area, AreaError> {
    let ([west, south, east, north] | [west, south, _, east, north, _]) = *numbers else {
        return Err(area_error(
            id,
            format!(
                "a box has 4 numbers, [west, south, east, north], but this one has {}",
                numbers.len()
            ),
        ));
    };
    if south.abs().min(north.abs()) > 360.0 {
        let problem = message!(
            "the box is not in degrees; hint: for other coordinates, give a polygon such as 'SRID=2056;POLYGON((…))'"
        );
        return Err(area_error(id, problem));
    }

    if west <= east && (east > 180.0 || west < -180.0) {
        // A box can extend beyond ±180: 170 to 190 is the same as 170 to -170.
        let mut polygons = Vec::new();
        for [west, east] in geoclaim_geometry::extent::planar_longitudes(west, east) {
            polygons.extend(box_area(id, &[west, south, east, north])?.polygons);
        }
        return Ok(Area {
            id: id.into(),
            polygons,
        });
    }

    let bbox =
        Bbox::new(west, south, east, north).map_err(|error| area_error(id, error.to_string()))?;
    Ok(Area::from_bbox(id, &bbox))
}

fn text_of(raw: &RawValue) -> Option<String> {
    scalar_text(raw.get().as_bytes())
}

/// Returns the members of a JSON object, or `None` for another value.
fn members_of(raw: &RawValue) -> Option<BTreeMap<String, &RawValue>> {
    serde_json::from_str(raw.get()).ok()
}

fn name_of(properties: &RawValue) -> Option<String> {
    let properties = members_of(properties)?;
    ["id", "name"]
        .iter()
        .find_map(|name| properties.get(*name).and_then(|raw| text_of(raw)))
}

/// Merges areas with the same id. Keeps the order of their first occurrence.
fn merge_by_id(parts: Vec<Area>) -> Vec<Area> {
    let mut index_by_id: BTreeMap<Arc<str>, usize> = BTreeMap::new();
    let mut areas: Vec<Area> = Vec::with_capacity(parts.len());
    for area in parts {
        match index_by_id.get(&area.id) {
            Some(index) => areas[*index].polygons.extend(area.polygons),
            None => {
                index_by_id.insert(Arc::clone(&area.id), areas.len());
                areas.push(area);
            }
        }
    }
    areas
}

/// Returns the error by which [`parse_written`] gives up. No user sees it.
fn no_polygon(area: &str) -> AreaError {
    area_error(area, "it is no polygon in the system of the others")
}

pub(super) fn area_error(area: &str, problem: impl ToMessage) -> AreaError {
    // Areas have no setting for their CRS, so the message must not name that of the features.
    let problem = problem.to_message();
    let is_of_crs = problem.settings() == [Setting::Crs];
    AreaError {
        area: area.to_owned(),
        problem: if is_of_crs {
            problem.without_settings()
        } else {
            problem
        },
        is_of_crs,
    }
}

#[cfg(test)]
mod tests;
