//! Converts geometries that are written as text to WKB: WKT, the EWKT of PostGIS, hexadecimal WKB, and GeoJSON.

use std::borrow::Cow;

use geoclaim_common::limits;
use serde_json::Value;
use wkt::{
    Wkt,
    types::{Coord, Dimension, LineString, Point, Polygon},
};

/// Names of the geometry types, by their number in WKB from 1 on.
const GEOMETRY_TYPES: [&str; 7] = [
    "Point",
    "LineString",
    "Polygon",
    "MultiPoint",
    "MultiLineString",
    "MultiPolygon",
    "GeometryCollection",
];

/// Types that the crate `wkt` lacks.
const CURVES: [&str; 8] = [
    "POLYHEDRALSURFACE",
    "TIN",
    "TRIANGLE",
    "CIRCULARSTRING",
    "COMPOUNDCURVE",
    "CURVEPOLYGON",
    "MULTICURVE",
    "MULTISURFACE",
];

/// Flags of PostGIS in the type of a geometry.
const HAS_Z: u32 = 0x8000_0000;
const HAS_M: u32 = 0x4000_0000;
const HAS_SRID: u32 = 0x2000_0000;

/// Length of a point in hexadecimal WKB.
const POINT_DIGITS: usize = 42;

/// Returns whether a text begins like a geometry.
pub(crate) fn is_text(text: &str) -> bool {
    let (_, text) = split_srid(text.trim());
    let start = String::from_iter(text.chars().take(32)).to_ascii_uppercase();
    let is_type = |name: &&str| {
        let rest = start.strip_prefix(&name.to_ascii_uppercase());
        let rest = rest.map(|it| it.trim_start_matches([' ', 'Z', 'M']));
        rest.is_some_and(|it| it.starts_with('(') || it.starts_with("EMPTY"))
    };
    GEOMETRY_TYPES.iter().chain(&CURVES).any(is_type)
        || of_hexadecimal(text).is_some_and(|it| super::to_geojson(&it).is_ok())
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
    GEOMETRY_TYPES
        .contains(&kind)
        .then(|| format!("{kind} {content}"))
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
    let is_type = |word: &str| {
        GEOMETRY_TYPES
            .iter()
            .any(|it| it.eq_ignore_ascii_case(word))
    };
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

/// Returns the EWKB of a text.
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
    let upper = text.to_ascii_uppercase();
    if CURVES.iter().any(|name| upper.contains(name)) || upper.contains("NAN") {
        let mut wkb = super::curved_text::parse(&upper)
            .ok_or("the geometry is no valid WKT")?
            .wkb();
        if let Some(srid) = srid {
            wkb[4] |= HAS_SRID.to_le_bytes()[3];
            wkb.splice(5..5, srid.to_le_bytes());
        }
        return Ok(wkb);
    }
    let geometry: Wkt = with_dimensions(text)
        .parse()
        .map_err(|cause| format!("the geometry is no valid WKT ({cause})"))?;
    let mut writer = EwkbWriter {
        bytes: Vec::new(),
        srid,
        flags: 0,
    };
    writer.geometry(&geometry);
    Ok(writer.bytes)
}

struct EwkbWriter {
    bytes: Vec<u8>,
    /// Only the outermost geometry has it.
    srid: Option<u32>,
    /// Dimensions of the present geometry.
    flags: u32,
}

impl EwkbWriter {
    fn begin(&mut self, kind: u32, dimension: Dimension) {
        self.flags = match dimension {
            Dimension::XY => 0,
            Dimension::XYZ => HAS_Z,
            Dimension::XYM => HAS_M,
            Dimension::XYZM => HAS_Z | HAS_M,
        };
        let srid = self.srid.take();
        self.bytes.push(1);
        self.bytes
            .extend((kind | self.flags | srid.map_or(0, |_| HAS_SRID)).to_le_bytes());
        self.bytes
            .extend(srid.into_iter().flat_map(u32::to_le_bytes));
    }

    fn list<T>(&mut self, items: &[T], add: impl Fn(&mut Self, &T)) {
        self.bytes.extend((items.len() as u32).to_le_bytes());
        items.iter().for_each(|item| add(self, item));
    }

    /// Adds a position; without one, that of an empty point.
    fn position(&mut self, at: Option<&Coord>) {
        let [x, y, z, m] = at.map_or([None; 4], |at| [Some(at.x), Some(at.y), at.z, at.m]);
        for (ordinate, flag) in [(x, 0), (y, 0), (z, HAS_Z), (m, HAS_M)] {
            if self.flags & flag == flag {
                self.bytes
                    .extend(ordinate.unwrap_or(f64::NAN).to_le_bytes());
            }
        }
    }

    fn ring(&mut self, ring: &LineString) {
        self.list(ring.coords(), |this, at| this.position(Some(at)));
    }

    fn point(&mut self, point: &Point) {
        self.begin(1, point.dimension());
        self.position(point.coord());
    }

    fn line(&mut self, line: &LineString) {
        self.begin(2, line.dimension());
        self.ring(line);
    }

    fn polygon(&mut self, polygon: &Polygon) {
        self.begin(3, polygon.dimension());
        self.list(polygon.rings(), Self::ring);
    }

    fn geometry(&mut self, geometry: &Wkt) {
        match geometry {
            Wkt::Point(it) => self.point(it),
            Wkt::LineString(it) => self.line(it),
            Wkt::Polygon(it) => self.polygon(it),
            Wkt::MultiPoint(it) => {
                self.begin(4, it.dimension());
                self.list(it.points(), Self::point);
            }
            Wkt::MultiLineString(it) => {
                self.begin(5, it.dimension());
                self.list(it.line_strings(), Self::line);
            }
            Wkt::MultiPolygon(it) => {
                self.begin(6, it.dimension());
                self.list(it.polygons(), Self::polygon);
            }
            Wkt::GeometryCollection(it) => {
                self.begin(7, it.dimension());
                self.list(it.geometries(), Self::geometry);
            }
        }
    }
}
