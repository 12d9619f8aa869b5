//! Map of the changes between two releases, as one HTML file that works offline.

use std::{
    collections::{HashMap, HashSet},
    fmt,
};

use geoclaim_geometry::geojson::{ScanOptions, scan};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::{
    Line, Outline,
    dots::DotGrid,
    excerpt::excerpt,
    page::{filled, script_json},
    shape::rounded,
};

/// Maximum number of changes with values and shapes, and the bytes after which no more are kept.
const MAX_DETAILS: usize = 100_000;
const MAX_DETAIL_BYTES: usize = 32_000_000;

/// Maximum number of points of a geometry.
const MAX_POINTS: usize = 1_000;

/// Maximum number of points of a neighbour, and the bytes after which no more of them are kept.
const MAX_NEIGHBOUR_POINTS: usize = 200;
const MAX_NEIGHBOUR_BYTES: usize = 8_000_000;

/// Page that shows where features were added, changed and deleted, with their old and new values.
///
/// The first 100,000 changes, or 32 MB of them, keep their values and shapes. The others are dots,
/// so that neither the page nor the memory grows with their number.
#[derive(Debug, Default)]
pub struct DiffMap {
    title: String,
    summary: String,
    /// Number of changes of each kind.
    counts: [u64; 3],
    /// Number of changes without a location.
    unplaced: u64,
    /// Old side of a changed feature, until the new side follows.
    old: Option<DiffSide>,
    /// Kind and bounding box of each change with details.
    marks: Vec<(usize, Option<[f64; 4]>)>,
    /// One line of JSON for each mark. The script parses only the lines that it shows.
    details: String,
    dots: DotGrid,
    name_column: Option<String>,
    /// One line of JSON for each unchanged feature, with its bounding box and its shape.
    neighbours: String,
}

impl DiffMap {
    /// Creates a map without changes. `summary` stands below the title.
    pub fn new(title: &str, summary: &str) -> Self {
        Self {
            title: title.to_owned(),
            summary: summary.to_owned(),
            ..Self::default()
        }
    }

    /// Sets the column that has the names of the features.
    #[must_use]
    pub fn with_names(mut self, column: Option<String>) -> Self {
        self.name_column = column;
        self
    }

    /// Adds an unchanged GeoJSON Feature in WGS 84. The page draws it in grey, and has none of its
    /// values. Beyond 8 MB of them, further ones are ignored.
    pub fn add_neighbour(&mut self, feature: &[u8]) {
        if self.neighbours.len() >= MAX_NEIGHBOUR_BYTES {
            return;
        }
        let lines = lines_of(feature, MAX_NEIGHBOUR_POINTS);
        if let Some(bbox) = box_around(&lines) {
            self.neighbours += &script_json(&(bbox, compact(&lines)));
            self.neighbours.push('\n');
        }
    }

    /// Adds a GeoJSON Feature in WGS 84. A changed feature comes twice in a row: old, then new.
    ///
    /// The first three properties, whatever their names are, give the kind of change (`added`,
    /// `changed` or `deleted`), the side (`old` or `new`), and the list of the columns that differ.
    /// A feature without them is ignored.
    pub fn add(&mut self, feature: &[u8]) {
        let Some(side) = DiffSide::read(feature) else {
            return;
        };
        match (side.kind, side.is_old) {
            (DiffKind::Changed, true) => self.old = Some(side),
            (DiffKind::Changed, false) => {
                let old = self.old.take();
                self.record(old.as_ref(), &side);
            }
            _ => {
                self.old = None;
                self.record(None, &side);
            }
        }
    }

    /// Returns the page.
    pub fn html(self) -> String {
        let index = script_json(&DiffIndex {
            counts: self.counts,
            unplaced: self.unplaced,
            marks: &self.marks,
            dots: self.dots.centres(),
        });
        let data = [
            ("diff", index.as_str()),
            ("changes", self.details.as_str()),
            ("neighbours", self.neighbours.as_str()),
        ];
        let template = include_str!("../web/diff.html");
        filled(template, &self.title, &self.summary, &data)
    }

    /// Records one change. `old` is the earlier side of a changed feature.
    fn record(&mut self, old: Option<&DiffSide>, side: &DiffSide) {
        let kind = side.kind as usize;
        self.counts[kind] += 1;
        let moved_from = old.filter(|old| old.lines != side.lines);
        let old_lines = moved_from.map(|old| old.lines.as_slice());
        let bbox = box_around(&side.lines).or_else(|| box_around(old_lines?));
        self.unplaced += u64::from(bbox.is_none());

        if self.marks.len() >= MAX_DETAILS || self.details.len() >= MAX_DETAIL_BYTES {
            if let Some(bbox) = bbox {
                self.dots.add(kind, bbox);
            }
            return;
        }

        self.marks.push((kind, bbox));
        let name = self
            .name_column
            .as_deref()
            .and_then(|column| side.name(column).or_else(|| old?.name(column)));
        self.details += &script_json(&(
            side.id.as_deref().map(|id| excerpt(id, None)),
            &side.changed,
            rows(old, side),
            compact(&side.lines),
            old_lines.map(compact),
            name,
        ));
        self.details.push('\n');
    }
}

/// Kind of a change. The script knows the kinds by their position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum DiffKind {
    Added,
    Changed,
    Deleted,
}

/// Data that the script needs for its first picture.
#[derive(Serialize)]
struct DiffIndex<'a> {
    counts: [u64; 3],
    unplaced: u64,
    marks: &'a [(usize, Option<[f64; 4]>)],
    dots: Vec<(usize, f64, f64)>,
}

/// Old or new state of a feature.
#[derive(Debug)]
struct DiffSide {
    kind: DiffKind,
    is_old: bool,
    id: Option<String>,
    changed: Vec<String>,
    /// Names and values. Values are text, because the script would round 64-bit integers.
    values: Vec<(String, Option<String>)>,
    lines: Vec<Line>,
}

impl DiffSide {
    fn read(feature: &[u8]) -> Option<Self> {
        let parsed: DiffFeature<'_> = serde_json::from_slice(feature).ok()?;
        let mut members = parsed.properties.0.into_iter();
        let kind = serde_json::from_str(members.next()?.1.get()).ok()?;
        let is_old = members.next()?.1.get() == "\"old\"";
        let changed = serde_json::from_str(members.next()?.1.get()).unwrap_or_default();
        Some(Self {
            kind,
            is_old,
            id: parsed.id.and_then(shown),
            changed,
            values: members.map(|(name, value)| (name, shown(value))).collect(),
            lines: lines_of(feature, MAX_POINTS),
        })
    }

    /// Returns the value in a column, unless it is blank.
    fn name(&self, column: &str) -> Option<String> {
        let (_, value) = self.values.iter().find(|(name, _)| name == column)?;
        let name = value.as_deref().filter(|text| !text.trim().is_empty())?;
        Some(excerpt(name, None))
    }

    /// Returns the name and the value of each column.
    fn columns(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.values
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_deref()))
    }
}

fn lines_of(feature: &[u8], max_points: usize) -> Vec<Line> {
    let mut outline = Outline::new(max_points);
    match scan(feature, &ScanOptions::default(), &mut outline) {
        Ok(_) => outline.rounded(),
        Err(_) => Vec::new(),
    }
}

#[derive(Deserialize)]
struct DiffFeature<'a> {
    #[serde(borrow, default)]
    id: Option<&'a RawValue>,
    #[serde(borrow)]
    properties: OrderedProperties<'a>,
}

/// Members of a JSON object in their order.
struct OrderedProperties<'a>(Vec<(String, &'a RawValue)>);

impl<'de: 'a, 'a> Deserialize<'de> for OrderedProperties<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let members = deserializer.deserialize_map(InOrder)?;
        Ok(Self(members))
    }
}

/// Reads the members of [`OrderedProperties`].
struct InOrder;

impl<'de> Visitor<'de> for InOrder {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = map.next_entry::<String, &'de RawValue>()? {
            members.push(member);
        }
        Ok(members)
    }
}

/// Returns a value as text for people; `None` for null.
fn shown(value: &RawValue) -> Option<String> {
    let json = value.get();
    match json.as_bytes().first() {
        Some(b'n') => None,
        Some(b'"') => Some(serde_json::from_str(json).unwrap_or_else(|_| json.to_owned())),
        _ => Some(json.to_owned()),
    }
}

/// Returns `[name, value]` for each column, or `[name, new, old]` if its value differs.
fn rows(old: Option<&DiffSide>, side: &DiffSide) -> Vec<Vec<Option<String>>> {
    let old_values: HashMap<_, _> = old.into_iter().flat_map(DiffSide::columns).collect();
    let names: HashSet<&str> = side.columns().map(|(name, _)| name).collect();
    let dropped = old
        .into_iter()
        .flat_map(DiffSide::columns)
        .filter(|(name, _)| !names.contains(name))
        .map(|(name, _)| (name, None));

    let mut rows = Vec::new();
    for (name, value) in side.columns().chain(dropped) {
        let old_value = old_values.get(name).copied().flatten();
        let name = Some(name.to_owned());
        rows.push(if old.is_some() && old_value != value {
            vec![
                name,
                value.map(|text| excerpt(text, old_value)),
                old_value.map(|text| excerpt(text, value)),
            ]
        } else {
            vec![name, value.map(|text| excerpt(text, None))]
        });
    }
    rows
}

/// Returns each line as `[is ring, points]`.
fn compact(lines: &[Line]) -> Vec<(u8, &[[f64; 2]])> {
    lines
        .iter()
        .map(|line| (u8::from(line.is_ring), line.points.as_slice()))
        .collect()
}

/// Returns `[west, south, east, north]`. West is above east if the lines cross the antimeridian.
fn box_around(lines: &[Line]) -> Option<[f64; 4]> {
    let points = || lines.iter().flat_map(|line| &line.points);
    let (west, east) = span(points().map(|point| point[0]))?;
    let (south, north) = span(points().map(|point| point[1]))?;
    let (from, to) = span(points().map(|point| point[0].rem_euclid(360.0)))?;
    let is_across = east - west > 180.0 && from < to && to - from < 180.0 && to > 180.0;
    let bbox = if is_across {
        [from, south, to - 360.0, north]
    } else {
        [west, south, east, north]
    };
    Some(bbox.map(rounded))
}

/// Returns the least and the greatest value.
fn span(values: impl Iterator<Item = f64>) -> Option<(f64, f64)> {
    values
        .map(|value| (value, value))
        .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const POINT: &str = r#"{"type":"Point","coordinates":[8.5,47.5]}"#;

    fn add(map: &mut DiffMap, geometry: &str, properties: &str) {
        let feature = format!(
            r#"{{"type":"Feature","id":7,"geometry":{geometry},"properties":{{{properties}}}}}"#
        );
        map.add(feature.as_bytes());
    }

    #[test]
    fn two_sides_are_one_change_with_exact_values() {
        let mut map = DiffMap::new("", "");
        for (side, values) in [
            ("old", r#""n":9007199254740993,"gone":true"#),
            ("new", r#""n":9007199254740992"#),
        ] {
            let start = r#""_change":"changed","side":"SIDE","changed":["n","gone"],"change":"a""#;
            let start = start.replace("SIDE", side);
            add(&mut map, POINT, &format!("{start},{values}"));
        }

        assert_eq!(map.counts, [0, 1, 0]);
        let details: Value = serde_json::from_str(&map.details).unwrap();
        let rows = json!([
            ["change", "a"],
            ["n", "9007199254740992", "9007199254740993"],
            ["gone", null, "true"]
        ]);
        assert_eq!(details[2], rows);
        assert_eq!(details[4], Value::Null);
    }

    #[test]
    fn values_never_become_markup() {
        let hostile = "</script><img src=x>{{script}}";
        let mut map = DiffMap::new(hostile, hostile);
        let start = r#""change":"added","side":"new","changed":null"#;
        let properties = format!(r#"{start},"{hostile}":"{hostile}""#);
        add(&mut map, "null", &properties);
        assert_eq!((map.counts, map.unplaced), ([1, 0, 0], 1));
        let html = map.html();
        assert!(!html.contains("<img src=x"));
        assert_eq!(html.matches("</script>").count(), 5);
        assert_eq!(html.matches(crate::SCRIPT).count(), 1);
    }

    #[test]
    fn changes_beyond_the_limit_are_dots() {
        let mut map = DiffMap::new("", "");
        map.marks = vec![(0, None); MAX_DETAILS];
        let properties = r#""change":"deleted","side":"old","changed":null"#;
        add(&mut map, POINT, properties);
        assert_eq!(
            (map.marks.len(), map.dots.centres().len()),
            (MAX_DETAILS, 1)
        );
    }

    #[test]
    fn a_box_can_cross_the_antimeridian() {
        let line = Line {
            points: vec![[178.0, -20.0], [-178.0, -15.0]],
            is_ring: false,
        };
        assert_eq!(box_around(&[line]), Some([178.0, -20.0, -178.0, -15.0]));
    }
}
