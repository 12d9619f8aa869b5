//! A dataset, and the rows that a copy of it must have. Uses no code of geoclaim to compute them.

use std::{collections::BTreeMap, path::Path};

use geoclaim::Source;
use geoclaim_tests::components::Postgres;
use serde_json::json;

/// Range of longitudes of a copy.
pub type Strip = (i32, i32);

/// Strip of most tests. It has half of [`Release::of`].
pub const WEST: Strip = (0, 10);

/// Each row as `WEST..EAST #EDIT`, by its id.
pub type Rows = BTreeMap<String, String>;

/// Inline limit under which a padded feature is stored.
pub const INLINE_BYTES: usize = 2_048;

/// A feature: a line of four degrees along latitude 1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Line {
    /// `None` for a feature without a geometry.
    pub west: Option<i32>,
    /// Value of the property `edit`.
    pub edit: u64,
    /// Whether the feature is longer than [`INLINE_BYTES`].
    pub is_padded: bool,
}

impl Line {
    pub fn at(west: i32) -> Self {
        Self {
            west: Some(west),
            edit: 0,
            is_padded: false,
        }
    }

    /// Returns the feature as a line of GeoJSON.
    pub fn text(&self, id: &str) -> String {
        let line = |x| json!({"type": "LineString", "coordinates": [[x, 1], [x + 4, 1]]});
        let padding = "x".repeat(if self.is_padded { INLINE_BYTES } else { 0 });
        let properties = json!({"edit": self.edit, "padding": padding});
        let geometry = json!(self.west.map(line));
        format!(
            r#"{{"type":"Feature","id":"{id}","properties":{properties},"geometry":{geometry}}}"#
        ) + "\n"
    }
}

/// All features of a dataset at one time, by their ids.
#[derive(Clone, Debug, Default)]
pub struct Release(pub BTreeMap<String, Line>);

/// Returns the id of the feature with a number.
pub fn id(number: usize) -> String {
    format!("f{number:05}")
}

impl Release {
    /// Returns `count` features. Those with even numbers are in [`WEST`].
    pub fn of(count: usize) -> Self {
        let feature = |n| (id(n), Line::at([1, 25][n % 2]));
        Self((0..count).map(feature).collect())
    }

    /// Returns the release with other values of some features.
    pub fn with(&self, numbers: impl IntoIterator<Item = usize>, change: fn(&mut Line)) -> Self {
        let mut next = self.clone();
        for number in numbers {
            change(next.0.get_mut(&id(number)).unwrap());
        }
        next
    }

    pub fn edited(&self, numbers: impl IntoIterator<Item = usize>) -> Self {
        self.with(numbers, |line| line.edit += 1)
    }

    /// Returns the release in which some features have entered or left [`WEST`].
    pub fn moved(&self, numbers: impl IntoIterator<Item = usize>) -> Self {
        self.with(numbers, |line| line.west = line.west.map(|west| 26 - west))
    }

    pub fn without(&self, numbers: impl IntoIterator<Item = usize>) -> Self {
        let mut next = self.clone();
        for number in numbers {
            next.0.remove(&id(number)).unwrap();
        }
        next
    }

    pub fn text(&self) -> String {
        self.0.iter().map(|(id, line)| line.text(id)).collect()
    }

    pub fn sources(&self) -> [Source; 1] {
        [Source::bytes("release", self.text())]
    }

    /// Returns the rows of a copy.
    pub fn rows(&self, (from, to): Strip, is_clipping: bool) -> Rows {
        let row = |(id, line): (&String, &Line)| {
            let (west, east) = (line.west?, line.west? + 4);
            let part = (west.max(from), east.min(to));
            let (west, east) = if is_clipping { part } else { (west, east) };
            (part.0 <= part.1).then(|| (id.clone(), format!("{west}..{east} #{}", line.edit)))
        };
        self.0.iter().filter_map(row).collect()
    }

    /// Returns the rows of a copy of [`WEST`].
    pub fn west(&self) -> Rows {
        self.rows(WEST, false)
    }
}

/// Returns a strip as a box.
pub fn area((west, east): Strip) -> String {
    format!("{west},0,{east},2")
}

/// Returns the rows of a GeoPackage that are not marked as left.
pub fn gpkg_rows(file: &Path) -> Rows {
    let database = rusqlite::Connection::open(file).unwrap();
    let query =
        "SELECT feature_id, geom, properties ->> 'edit' FROM features WHERE left_at IS NULL";
    let mut query = database.prepare(query).unwrap();
    let rows = query.query_map([], |row| {
        // The header of a geometry has eight bytes, and then its least and greatest longitude.
        let (geometry, edit): (Vec<u8>, i64) = (row.get(1)?, row.get(2)?);
        let x = |at: usize| f64::from_le_bytes(geometry[at..at + 8].try_into().unwrap());
        Ok((row.get(0)?, format!("{:.0}..{:.0} #{edit}", x(8), x(16))))
    });
    rows.unwrap().map(Result::unwrap).collect()
}

/// Returns the rows of PostGIS; none before the table exists.
pub fn postgis_rows(postgres: &Postgres, database: &str) -> Rows {
    let query =
        "SELECT format('%s=%s..%s #%s', feature_id, round(ST_XMin(geom)), round(ST_XMax(geom)),
        properties ->> 'edit') FROM features";
    let text = postgres.query(database, query).unwrap_or_default();
    let rows = text.lines().map(|row| row.split_once('=').unwrap());
    rows.map(|(id, row)| (id.into(), row.into())).collect()
}
