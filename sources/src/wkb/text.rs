//! Converts geometries that are written as text to WKB: WKT, the EWKT of PostGIS, hexadecimal WKB, and GeoJSON.

use std::borrow::Cow;

use geoclaim_common::{Message, limits};
use geoclaim_geometry::wkb::{GeometryKind, WkbType, to_geojson, with_srid};
use serde_json::Value;
use wkt::{
    Wkt,
    types::{Coord, Dimension, LineString, Point, Polygon},
};

/// Length of a point in hexadecimal WKB.
const POINT_DIGITS: usize = 42;

/// Returns whether a text begins like a geometry.
pub(crate) fn is_text(text: &str) -> bool {
    let (_, text) = split_srid(text.trim());
    let start = text
        .chars()
        .take(32)
        .collect::<String>()
        .to_ascii_uppercase();
    let is_wkt = WkbType::ALL.iter().any(|base| {
        start
            .strip_prefix(&base.name().to_ascii_uppercase())
            .map(|rest| rest.trim_start_matches([' ', 'Z', 'M']))
            .is_some_and(|rest| rest.starts_with('(') || rest.starts_with("EMPTY"))
    });
    is_wkt || decode_hex_wkb(text).is_some_and(|wkb| to_geojson(&wkb).is_ok())
}

/// Returns whether a text looks like a geometry of GeoJSON.
pub(crate) fn is_geojson(text: &str) -> bool {
    text.trim_start().starts_with('{')
        && ["\"coordinates\"", "\"geometries\""]
            .iter()
            .any(|member| text.contains(member))
}

/// Returns the WKT of coordinates in GeoJSON: the numbers of a position, or a list in parentheses.
fn wkt_of_coordinates(value: &Value) -> Option<String> {
    let items = value.as_array()?;
    if items.first().is_some_and(Value::is_number) {
        let numbers = items.iter().map(|item| Some(item.as_number()?.to_string()));
        return Some(numbers.collect::<Option<Vec<_>>>()?.join(" "));
    }
    Some(wkt_list(
        &items
            .iter()
            .map(wkt_of_coordinates)
            .collect::<Option<Vec<_>>>()?,
    ))
}

fn wkt_list(items: &[String]) -> String {
    if items.is_empty() {
        "EMPTY".to_owned()
    } else {
        format!("({})", items.join(","))
    }
}

/// Converts a GeoJSON geometry, or that of a feature, to WKT. Returns `None` if it is invalid or has
/// a member `crs`.
fn wkt_of_geojson(geometry: &Value) -> Option<String> {
    if !geometry["crs"].is_null() {
        return None;
    }

    let kind = geometry["type"].as_str()?;
    let content = match kind {
        "Feature" => return wkt_of_geojson(&geometry["geometry"]),
        "GeometryCollection" => {
            let parts = geometry["geometries"]
                .as_array()?
                .iter()
                .map(wkt_of_geojson);
            wkt_list(&parts.collect::<Option<Vec<_>>>()?)
        }
        // WKT puts the single position of a point in parentheses too.
        "Point" if geometry["coordinates"][0].is_number() => {
            wkt_list(&[wkt_of_coordinates(&geometry["coordinates"])?])
        }
        _ => wkt_of_coordinates(&geometry["coordinates"])?,
    };

    let base = WkbType::named(kind)?;
    (!base.is_extended() && base.name() == kind).then(|| format!("{kind} {content}"))
}

/// Adds `Z` or `ZM` after each type of a WKT that has more than two numbers in a position and does not say so.
fn with_dimensions(text: &str) -> Cow<'_, str> {
    let first_position = text
        .split(['(', ')', ','])
        .find(|piece| piece.contains(|letter: char| letter.is_ascii_digit()));
    let tag = match first_position.map(|position| position.split_whitespace().count()) {
        Some(3) => " Z",
        Some(4) => " ZM",
        _ => return text.into(),
    };

    let mut tagged = String::with_capacity(text.len() + tag.len());
    for piece in text.split_inclusive(|letter: char| !letter.is_ascii_alphabetic()) {
        let word = piece.trim_end_matches(|letter: char| !letter.is_ascii_alphabetic());
        let is_type = WkbType::named(word).is_some_and(|base| !base.is_extended());
        // A word such as `Z` or `POINTM` shows that the text names its dimensions already.
        if !is_type && word.ends_with(['Z', 'z', 'M', 'm']) {
            return text.into();
        }
        tagged.extend([word, if is_type { tag } else { "" }, &piece[word.len()..]]);
    }
    tagged.into()
}

/// Separates the SRID in a text such as `SRID=4326;POINT(1 2)` from the WKT.
fn split_srid(text: &str) -> (Option<u32>, &str) {
    if let Some((start, rest)) = text.split_once(';')
        && let Some((name, number)) = start.split_once('=')
        && name.eq_ignore_ascii_case("SRID")
        && let Ok(srid) = number.trim().parse()
    {
        return (Some(srid), rest.trim_start());
    }
    (None, text)
}

fn decode_hex_wkb(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("\\x").unwrap_or(text);
    if digits.len() < POINT_DIGITS {
        return None;
    }
    hex::decode(digits).ok()
}

/// Returns the WKB of a text, with the SRID that it names.
pub(crate) fn of_text(text: &str) -> Result<Vec<u8>, Message> {
    if let Some(bytes) = decode_hex_wkb(text) {
        return Ok(bytes);
    }
    if text.starts_with('{') {
        let geometry = serde_json::from_str(text).ok();
        let wkt = geometry.as_ref().and_then(wkt_of_geojson);
        return of_text(&wkt.ok_or("the geometry is no valid GeoJSON without a member \"crs\"")?);
    }

    let (srid, text) = split_srid(text);
    check_parentheses(text)?;
    let wkb = wkt_to_wkb(text)?;
    Ok(srid.and_then(|srid| with_srid(&wkb, srid)).unwrap_or(wkb))
}

/// Refuses WKT that is nested too deeply, or that goes on after its last parenthesis. The parser
/// allows a greater depth, and ignores the rest.
fn check_parentheses(text: &str) -> Result<(), &'static str> {
    let mut depth = 0_usize;
    for (index, bracket) in text.match_indices(['(', ')']) {
        depth = if bracket == "(" {
            depth + 1
        } else {
            depth.saturating_sub(1)
        };
        if depth > limits::COLLECTION_DEPTH {
            return Err("the WKT is nested too deeply");
        } else if depth == 0 && index + 1 < text.len() {
            return Err("text follows the WKT");
        }
    }
    Ok(())
}

/// Returns the ISO WKB of a WKT whose depth the caller has checked.
fn wkt_to_wkb(text: &str) -> Result<Vec<u8>, Message> {
    let upper = text.to_ascii_uppercase();
    // The crate `wkt` lacks these types.
    let has_extended_type = WkbType::ALL
        .iter()
        .any(|base| base.is_extended() && upper.contains(&base.name().to_ascii_uppercase()));
    if has_extended_type || upper.contains("NAN") {
        let tree = super::curved_text::parse(&upper).ok_or("the geometry is no valid WKT")?;
        return Ok(tree.wkb());
    }

    let geometry: Wkt = with_dimensions(text)
        .parse()
        .map_err(|cause| format!("the geometry is no valid WKT ({cause})"))?;
    let mut writer = WktEncoder {
        bytes: Vec::new(),
        kind: GeometryKind::flat(WkbType::Point),
    };
    writer.geometry(&geometry);
    Ok(writer.bytes)
}

struct WktEncoder {
    bytes: Vec<u8>,
    /// Type of the present geometry.
    kind: GeometryKind,
}

impl WktEncoder {
    fn begin(&mut self, base: WkbType, dimension: Dimension) {
        self.kind = GeometryKind {
            base,
            has_heights: matches!(dimension, Dimension::XYZ | Dimension::XYZM),
            has_measures: matches!(dimension, Dimension::XYM | Dimension::XYZM),
        };
        self.bytes.extend(self.kind.header());
    }

    fn list<T>(&mut self, items: &[T], add: impl Fn(&mut Self, &T)) {
        self.bytes.extend((items.len() as u32).to_le_bytes());
        for item in items {
            add(self, item);
        }
    }

    /// Adds a position; without one, that of an empty point.
    fn position(&mut self, coord: Option<&Coord>) {
        let [x, y, z, m] = coord.map_or([None; 4], |coord| {
            [Some(coord.x), Some(coord.y), coord.z, coord.m]
        });
        let are_present = [true, true, self.kind.has_heights, self.kind.has_measures];
        for (ordinate, is_present) in [x, y, z, m].into_iter().zip(are_present) {
            if is_present {
                self.bytes
                    .extend(ordinate.unwrap_or(f64::NAN).to_le_bytes());
            }
        }
    }

    fn ring(&mut self, ring: &LineString) {
        self.list(ring.coords(), |encoder, coord| {
            encoder.position(Some(coord))
        });
    }

    fn point(&mut self, point: &Point) {
        self.begin(WkbType::Point, point.dimension());
        self.position(point.coord());
    }

    fn line(&mut self, line: &LineString) {
        self.begin(WkbType::LineString, line.dimension());
        self.ring(line);
    }

    fn polygon(&mut self, polygon: &Polygon) {
        self.begin(WkbType::Polygon, polygon.dimension());
        self.list(polygon.rings(), Self::ring);
    }

    /// Appends a geometry as WKB.
    fn geometry(&mut self, geometry: &Wkt) {
        match geometry {
            Wkt::Point(point) => self.point(point),
            Wkt::LineString(line) => self.line(line),
            Wkt::Polygon(polygon) => self.polygon(polygon),
            Wkt::MultiPoint(multi) => {
                self.begin(WkbType::MultiPoint, multi.dimension());
                self.list(multi.points(), Self::point);
            }
            Wkt::MultiLineString(multi) => {
                self.begin(WkbType::MultiLineString, multi.dimension());
                self.list(multi.line_strings(), Self::line);
            }
            Wkt::MultiPolygon(multi) => {
                self.begin(WkbType::MultiPolygon, multi.dimension());
                self.list(multi.polygons(), Self::polygon);
            }
            Wkt::GeometryCollection(collection) => {
                self.begin(WkbType::GeometryCollection, collection.dimension());
                self.list(collection.geometries(), Self::geometry);
            }
        }
    }
}
