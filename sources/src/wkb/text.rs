//! Converts geometries that are written as text to WKB: WKT, the EWKT of PostGIS, hexadecimal WKB, and GeoJSON.

use std::borrow::Cow;

use geoclaim_common::limits;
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
    let start = String::from_iter(text.chars().take(32)).to_ascii_uppercase();
    let is_type = |base: &WkbType| {
        let rest = start.strip_prefix(&base.name().to_ascii_uppercase());
        let rest = rest.map(|it| it.trim_start_matches([' ', 'Z', 'M']));
        rest.is_some_and(|it| it.starts_with('(') || it.starts_with("EMPTY"))
    };
    WkbType::ALL.iter().any(is_type)
        || of_hexadecimal(text).is_some_and(|it| to_geojson(&it).is_ok())
}

/// Returns whether a text looks like a geometry of GeoJSON.
pub(crate) fn is_geojson(text: &str) -> bool {
    text.trim_start().starts_with('{')
        && ["\"coordinates\"", "\"geometries\""]
            .iter()
            .any(|it| text.contains(it))
}

fn wkt_of_geojson(geometry: &Value) -> Option<String> {
    /// Returns the numbers of a position, or a list in parentheses.
    fn list(value: &Value) -> Option<String> {
        let items = value.as_array()?;
        if items.first().is_some_and(Value::is_number) {
            let numbers = items.iter().map(|it| Some(it.as_number()?.to_string()));
            return Some(numbers.collect::<Option<Vec<_>>>()?.join(" "));
        }
        Some(joined(&items.iter().map(list).collect::<Option<Vec<_>>>()?))
    }
    fn joined(items: &[String]) -> String {
        match items.is_empty() {
            true => "EMPTY".to_owned(),
            false => format!("({})", items.join(",")),
        }
    }
    let kind = geometry["type"]
        .as_str()
        .filter(|_| geometry["crs"].is_null())?;
    let content = match kind {
        "Feature" => return wkt_of_geojson(&geometry["geometry"]),
        "GeometryCollection" => {
            let parts = geometry["geometries"]
                .as_array()?
                .iter()
                .map(wkt_of_geojson);
            joined(&parts.collect::<Option<Vec<_>>>()?)
        }
        "Point" if geometry["coordinates"][0].is_number() => {
            joined(&[list(&geometry["coordinates"])?])
        }
        _ => list(&geometry["coordinates"])?,
    };
    WkbType::named(kind)
        .filter(|base| !base.is_extended() && base.name() == kind)
        .map(|_| format!("{kind} {content}"))
}

/// Adds `Z` or `ZM` after each type of a WKT that has more than two numbers in a position and does not say so.
fn with_dimensions(text: &str) -> Cow<'_, str> {
    let mut positions = text.split(['(', ')', ',']);
    let first = positions.find(|it| it.contains(|it: char| it.is_ascii_digit()));
    let tag = match first.map(|it| it.split_whitespace().count()) {
        Some(3) => " Z",
        Some(4) => " ZM",
        _ => return text.into(),
    };
    let is_type = |word: &str| WkbType::named(word).is_some_and(|base| !base.is_extended());
    let mut tagged = String::with_capacity(text.len() + tag.len());
    for piece in text.split_inclusive(|it: char| !it.is_ascii_alphabetic()) {
        let word = piece.trim_end_matches(|it: char| !it.is_ascii_alphabetic());
        if !is_type(word) && word.ends_with(['Z', 'z', 'M', 'm']) {
            return text.into();
        }
        tagged.extend([
            word,
            if is_type(word) { tag } else { "" },
            &piece[word.len()..],
        ]);
    }
    tagged.into()
}

fn split_srid(text: &str) -> (Option<u32>, &str) {
    let split = || {
        let (start, rest) = text.split_once(';')?;
        let (name, number) = start.split_once('=')?;
        let srid = number
            .trim()
            .parse()
            .ok()
            .filter(|_| name.eq_ignore_ascii_case("SRID"))?;
        Some((Some(srid), rest.trim_start()))
    };
    split().unwrap_or((None, text))
}

fn of_hexadecimal(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("\\x").unwrap_or(text);
    (digits.len() >= POINT_DIGITS).then(|| hexadecimal_bytes(digits))?
}

/// Returns the bytes that some pairs of digits stand for.
pub(crate) fn hexadecimal_bytes(digits: &str) -> Option<Vec<u8>> {
    let (pairs, []) = digits.as_bytes().as_chunks::<2>() else {
        return None;
    };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |[a, b]: &[u8; 2]| u8::try_from(digit(*a)? << 4 | digit(*b)?).ok();
    pairs.iter().map(byte).collect()
}

/// Returns the WKB of a text, with the SRID that it names.
pub(crate) fn of_text(text: &str) -> Result<Vec<u8>, String> {
    if let Some(bytes) = of_hexadecimal(text) {
        return Ok(bytes);
    }
    if text.starts_with('{') {
        let geometry = serde_json::from_str(text).ok();
        let wkt = geometry.as_ref().and_then(wkt_of_geojson);
        return of_text(&wkt.ok_or("the geometry is no valid GeoJSON without a member \"crs\"")?);
    }
    let (srid, text) = split_srid(text);
    let mut depth = 0_usize;
    for (at, bracket) in text.match_indices(['(', ')']) {
        depth = if bracket == "(" {
            depth + 1
        } else {
            depth.saturating_sub(1)
        };
        // The parser has no limit of its own, and ignores what follows the geometry.
        if depth > limits::COLLECTION_DEPTH {
            return Err("the WKT is nested too deeply".to_owned());
        } else if depth == 0 && at + 1 < text.len() {
            return Err("text follows the WKT".to_owned());
        }
    }
    let wkb = of_wkt(text)?;
    Ok(srid.and_then(|srid| with_srid(&wkb, srid)).unwrap_or(wkb))
}

/// Returns the ISO WKB of a WKT whose depth the caller has checked.
fn of_wkt(text: &str) -> Result<Vec<u8>, String> {
    let upper = text.to_ascii_uppercase();
    // The crate `wkt` lacks these types.
    let is_named =
        |base: &WkbType| base.is_extended() && upper.contains(&base.name().to_ascii_uppercase());
    if WkbType::ALL.iter().any(is_named) || upper.contains("NAN") {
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
        items.iter().for_each(|item| add(self, item));
    }

    /// Adds a position; without one, that of an empty point.
    fn position(&mut self, at: Option<&Coord>) {
        let [x, y, z, m] = at.map_or([None; 4], |at| [Some(at.x), Some(at.y), at.z, at.m]);
        let are_present = [true, true, self.kind.has_heights, self.kind.has_measures];
        for (ordinate, is_present) in [x, y, z, m].into_iter().zip(are_present) {
            if is_present {
                self.bytes
                    .extend(ordinate.unwrap_or(f64::NAN).to_le_bytes());
            }
        }
    }

    fn ring(&mut self, ring: &LineString) {
        self.list(ring.coords(), |this, at| this.position(Some(at)));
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

    fn geometry(&mut self, geometry: &Wkt) {
        match geometry {
            Wkt::Point(it) => self.point(it),
            Wkt::LineString(it) => self.line(it),
            Wkt::Polygon(it) => self.polygon(it),
            Wkt::MultiPoint(it) => {
                self.begin(WkbType::MultiPoint, it.dimension());
                self.list(it.points(), Self::point);
            }
            Wkt::MultiLineString(it) => {
                self.begin(WkbType::MultiLineString, it.dimension());
                self.list(it.line_strings(), Self::line);
            }
            Wkt::MultiPolygon(it) => {
                self.begin(WkbType::MultiPolygon, it.dimension());
                self.list(it.polygons(), Self::polygon);
            }
            Wkt::GeometryCollection(it) => {
                self.begin(WkbType::GeometryCollection, it.dimension());
                self.list(it.geometries(), Self::geometry);
            }
        }
    }
}
