//! Reads enough of a reference system in WKT to recognise it. It takes both versions, and the dialect of ESRI.

/// Maximum depth of brackets.
const DEPTH: usize = 16;

const HORIZONTAL: [&str; 8] = [
    "PROJCS",
    "PROJCRS",
    "PROJECTEDCRS",
    "GEOGCS",
    "GEOGCRS",
    "GEOGRAPHICCRS",
    "GEODCRS",
    "GEODETICCRS",
];
const VERTICAL: [&str; 4] = ["VERT_CS", "VERTCS", "VERTCRS", "VERTICALCRS"];
const UNITS: [&str; 3] = ["UNIT", "LENGTHUNIT", "ANGLEUNIT"];

/// A keyword, and what it has in its brackets.
#[derive(Debug, Default)]
pub(super) struct WktNode<'a> {
    keyword: String,
    /// Texts, numbers and bare words.
    values: Vec<&'a str>,
    children: Vec<Self>,
}

/// What makes a horizontal system. Names have only their letters and digits.
#[derive(Debug)]
pub(super) struct Essence {
    pub(super) name: String,
    pub(super) datum: String,
    /// Empty for longitude and latitude.
    method: String,
    /// The ellipsoid, the prime meridian, the unit, 1 if an axis points west, and 1 if only PROJ understands the rest.
    numbers: [f64; 6],
    /// Those of the projection that are not 0, by their names.
    parameters: Vec<(String, f64)>,
    /// All of them, by their names in version 1.
    stated: Vec<(String, f64)>,
}

pub(super) fn plain(name: &str) -> String {
    name.chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|it| it.to_ascii_lowercase())
        .collect()
}

fn plain_datum(name: &str) -> String {
    let name = plain(name.strip_prefix("D_").unwrap_or(name));
    match name.strip_suffix("ensemble").unwrap_or(&name) {
        "wgs84" => "wgs1984".to_owned(),
        // Each version of PROJ has its own name for a datum of which it knows only the ellipsoid.
        name if name.starts_with("unknown") => "unknown".to_owned(),
        name => name.to_owned(),
    }
}

/// Returns the name that version 1 of WKT has for a parameter.
fn in_version_1(name: String) -> String {
    match &*name {
        "latitudeofnaturalorigin" => "latitudeoforigin".to_owned(),
        "longitudeofnaturalorigin" => "centralmeridian".to_owned(),
        "scalefactoratnaturalorigin" => "scalefactor".to_owned(),
        _ => name,
    }
}

impl<'a> WktNode<'a> {
    /// Parses a system. The result has no keyword, and the system as its child. ESRI writes a compound one as two.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut rest = text.trim_start_matches('\u{feff}');
        let root = Self::list(&mut rest, DEPTH)?;
        (rest.is_empty() && root.values.is_empty() && !root.children.is_empty()).then_some(root)
    }

    /// Reads items up to a closing bracket or the end.
    fn list(rest: &mut &'a str, depth: usize) -> Option<Self> {
        let mut node = Self::default();
        loop {
            *rest = rest.trim_start_matches(|it: char| it.is_whitespace() || it == ',');
            if rest.is_empty() || rest.starts_with([']', ')']) {
                return Some(node);
            }
            if let Some(quoted) = rest.strip_prefix('"') {
                let text;
                (text, *rest) = quoted.split_once('"')?;
                node.values.push(text);
                continue;
            }
            let word;
            (word, *rest) =
                rest.split_at(rest.find([',', '[', ']', '(', ')']).unwrap_or(rest.len()));
            let Some(inner) = rest.strip_prefix(['[', '(']) else {
                node.values.push(word.trim());
                continue;
            };
            *rest = inner;
            let child = Self::list(rest, depth.checked_sub(1)?)?;
            *rest = rest.strip_prefix([']', ')'])?;
            node.children.push(Self {
                keyword: word.trim().to_ascii_uppercase(),
                ..child
            });
        }
    }

    /// Returns its only child, or else itself.
    pub(super) fn system(&self) -> &Self {
        match &self.children[..] {
            [only] => only,
            _ => self,
        }
    }

    fn child(&self, keywords: &[&str]) -> Option<&Self> {
        self.children
            .iter()
            .find(|it| keywords.contains(&&*it.keyword))
    }

    /// Returns the first node with one of these keywords, at any depth.
    fn find(&self, keywords: &[&str]) -> Option<&Self> {
        self.child(keywords)
            .or_else(|| self.children.iter().find_map(|it| it.find(keywords)))
    }

    pub(super) fn horizontal(&self) -> Option<&Self> {
        self.find(&HORIZONTAL)
    }

    pub(super) fn vertical(&self) -> Option<&Self> {
        self.find(&VERTICAL)
    }

    /// Returns whether it has the system of a site, which is not tied to the Earth.
    pub(super) fn is_local(&self) -> bool {
        self.find(&["LOCAL_CS", "ENGCRS", "ENGINEERINGCRS"])
            .is_some()
    }

    /// Returns whether it says how its datum is shifted to WGS 84.
    pub(super) fn has_own_shift(&self) -> bool {
        let is_zero = |number: &&str| number.parse() == Ok(0.0);
        self.find(&["TOWGS84"])
            .is_some_and(|it| !it.values.iter().all(is_zero))
            || self.find(&["ABRIDGEDTRANSFORMATION"]).is_some()
    }

    pub(super) fn is_projected(&self) -> bool {
        self.keyword.starts_with("PROJ")
    }

    pub(super) fn name(&self) -> &'a str {
        self.values
            .first()
            .copied()
            .or_else(|| Some(self.children.first()?.name()))
            .unwrap_or_default()
    }

    fn number(&self, at: usize) -> Option<f64> {
        self.values.get(at)?.parse().ok()
    }

    /// Returns its authority and its code there, as in `EPSG:2056`.
    pub(super) fn code(&self) -> Option<String> {
        let id = self.child(&["AUTHORITY", "ID"])?;
        Some(format!(
            "{}:{}",
            id.values.first()?.to_ascii_uppercase(),
            id.values.get(1)?
        ))
    }

    /// Returns the essence of a horizontal system.
    pub(super) fn essence(&self) -> Option<Essence> {
        let ellipsoid = self.find(&["SPHEROID", "ELLIPSOID"])?;
        let conversion = self
            .child(&["CONVERSION", "DERIVINGCONVERSION"])
            .unwrap_or(self);
        let unit = self
            .child(&UNITS)
            .or_else(|| self.child(&["AXIS"])?.child(&UNITS));
        let axes = self.children.iter().filter(|it| it.keyword == "AXIS");
        let points_west = axes
            .flat_map(|it| it.values.get(1))
            .any(|it| it.eq_ignore_ascii_case("west"));
        let parameters = conversion
            .children
            .iter()
            .filter(|it| it.keyword == "PARAMETER");
        let parameters = parameters.filter_map(|it| Some((plain(it.name()), it.number(1)?)));
        let stated = parameters.clone();
        let stated = Vec::from_iter(stated.map(|(name, value)| (in_version_1(name), value)));
        let mut parameters = Vec::from_iter(parameters.filter(|it| it.1 != 0.0));
        parameters.sort_by(|a, b| a.0.cmp(&b.0));
        Some(Essence {
            name: plain(self.name()),
            datum: plain_datum(self.find(&["DATUM", "ENSEMBLE"])?.name()),
            method: conversion
                .child(&["PROJECTION", "METHOD"])
                .map(|it| plain(it.name()))
                .unwrap_or_default(),
            numbers: [
                ellipsoid.number(1)?,
                ellipsoid.number(2)?,
                self.find(&["PRIMEM"])
                    .and_then(|it| it.number(1))
                    .unwrap_or(0.0),
                // Some writers give a degree with only ten digits.
                f64::from(unit?.number(1)? as f32),
                f64::from(points_west),
                f64::from(self.child(&["EXTENSION"]).is_some()),
            ],
            parameters,
            stated,
        })
    }
}

fn are_near(one: &[f64], other: &[f64]) -> bool {
    one.len() == other.len()
        && one
            .iter()
            .zip(other)
            .all(|(a, b)| (a - b).abs() <= 1e-9 * a.abs())
}

impl Essence {
    pub(super) fn is_projected(&self) -> bool {
        !self.method.is_empty()
    }

    /// Returns whether both have the same projection, and a parameter differs by more than its rounding.
    pub(super) fn contradicts(&self, other: &Self) -> bool {
        let differs = |(name, own): &(String, f64)| {
            let found = other.stated.iter().find(|stated| stated.0 == *name);
            found.is_some_and(|(_, value)| (value - own).abs() > 1e-6 * own.abs().max(1e-3))
        };
        self.method == other.method && self.stated.iter().any(differs)
    }

    /// Returns whether both give a place of their datum the same coordinates. Each dialect has its own names for the
    /// parameters, so with the same name of the system, only their values count.
    pub(super) fn has_coordinates_of(&self, other: &Self) -> bool {
        let [mut own, mut others] =
            [self, other].map(|it| Vec::from_iter(it.parameters.iter().map(|it| it.1)));
        let has_same_names = self
            .parameters
            .iter()
            .map(|it| &it.0)
            .eq(other.parameters.iter().map(|it| &it.0));
        if !(self.method == other.method && has_same_names) {
            if self.name != other.name
                || self.name == "unknown"
                || self.method.is_empty() != other.method.is_empty()
            {
                return false;
            }
            own.sort_by(f64::total_cmp);
            others.sort_by(f64::total_cmp);
        }
        are_near(&self.numbers, &other.numbers) && are_near(&own, &others)
    }
}
