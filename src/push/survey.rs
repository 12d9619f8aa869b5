//! What the rows of an input show about their table, and whether they fit the types that it declares.

use std::collections::{BTreeSet, HashMap};

use geoclaim_common::{
    schema::ColumnType,
    values::{PropertySurvey, TypedValue, members},
};
use geoclaim_consumer::sink::table::GEOMETRY_TYPES;
use geoclaim_geometry::geojson::{BodyCrs, member, scalar_text};
use geoclaim_producer::{
    IdRule,
    publish::table::{MeasuredRow, SourceFacts, crs_name},
    read::InputBody,
};

/// Bits of the *traits* of a row: what a survey needs of it, apart from its system and the values of its
/// properties. The lowest three are the number of its geometry type, or 0. Releases store them.
const HAS_HEIGHTS: u8 = 8;
const HAS_ID_IN_COLUMN: u8 = 16;
const HAS_TEXT_ID: u8 = 32;
const HAS_PROPERTIES: u8 = 64;
/// Keeps the traits from being 0.
const IS_ROW: u8 = 128;

/// Findings about some rows.
#[derive(Debug, Default)]
pub(super) struct RowSurvey {
    /// Properties of the sources that declare no types.
    pub(super) properties: PropertySurvey,
    pub(super) geometry_types: BTreeSet<String>,
    /// For geometries with and without heights, whether there are any.
    pub(super) heights: BTreeSet<bool>,
    pub(super) systems: BTreeSet<String>,
    /// Columns that have the id of a row; `None` for a row whose id is in no column.
    pub(super) id_columns: BTreeSet<Option<String>>,
    /// Whether an id is no whole number from 0 on.
    pub(super) has_text_ids: bool,
}

/// Adds the rows of one source to a survey.
pub(super) struct Surveyor<'a> {
    source: &'a SourceFacts,
    declared: HashMap<&'a str, ColumnType, foldhash::fast::RandomState>,
    id_column: &'a str,
    /// Traits and system of the last row.
    last: Option<(u8, BodyCrs)>,
    pub(super) survey: RowSurvey,
}

fn add(set: &mut BTreeSet<String>, text: &str) {
    if !set.contains(text) {
        set.insert(text.to_owned());
    }
}

impl<'a> Surveyor<'a> {
    pub(super) fn new(source: &'a SourceFacts, id_rule: &'a IdRule) -> Self {
        let columns = source
            .schema
            .iter()
            .filter(|_| source.has_types)
            .flat_map(|it| &it.columns);
        let of_source = source
            .schema
            .as_ref()
            .and_then(|it| it.id_column.as_deref());
        Self {
            source,
            declared: columns.map(|it| (&*it.name, it.kind)).collect(),
            id_column: match id_rule {
                IdRule::Property(name) => name,
                _ => of_source.unwrap_or("id"),
            },
            last: None,
            survey: RowSurvey::default(),
        }
    }

    /// Adds a row by its traits. Returns whether it has a geometry.
    pub(super) fn add_known(&mut self, traits: u8, input: &InputBody) -> bool {
        if !self.source.has_types && traits & HAS_PROPERTIES != 0 {
            let body = input.raw.bytes.trim_ascii();
            let found = member(body, 0..body.len(), "properties");
            let properties = found.and_then(|at| str::from_utf8(&body[at]).ok());
            self.survey.properties.add(properties.unwrap_or("{}"));
        }
        self.add_traits(traits, input.crs);
        traits & 7 != 0
    }

    fn add_traits(&mut self, traits: u8, crs: BodyCrs) {
        if self.last.replace((traits, crs)) == Some((traits, crs)) {
            return;
        }
        let survey = &mut self.survey;
        if let Some(at) = usize::from(traits & 7).checked_sub(1) {
            add(&mut survey.geometry_types, GEOMETRY_TYPES[at]);
            survey.systems.insert(crs_name(crs));
            survey.heights.insert(traits & HAS_HEIGHTS != 0);
        }
        survey.has_text_ids |= traits & HAS_TEXT_ID != 0;
        let has_id = traits & HAS_ID_IN_COLUMN != 0;
        survey
            .id_columns
            .insert(has_id.then(|| self.id_column.to_owned()));
    }

    /// Adds a row, and returns its traits. Returns why no table can hold it, if that is so.
    pub(super) fn add(&mut self, row: &MeasuredRow, crs: BodyCrs) -> Result<u8, String> {
        let text =
            |at: &std::ops::Range<usize>| str::from_utf8(&row.body[at.clone()]).unwrap_or_default();
        let id = &row.envelope.feature_id;
        let kind = row.geometry_type.as_ref().and_then(|at| {
            let find = |name: &str| GEOMETRY_TYPES.iter().position(|it| *it == name);
            find(text(at).trim_matches('"')).or_else(|| find(&scalar_text(text(at).as_bytes())?))
        });
        let is_whole = id
            .parse::<i64>()
            .is_ok_and(|it| it >= 0 && it.to_string() == *id);
        let properties = row.properties.as_ref().map_or("{}", text);
        let mut has_id = false;
        for (name, value) in
            members(properties).ok_or("its properties are no object; correct them")?
        {
            let json = value.get();
            if name == self.id_column {
                has_id = scalar_text(json.as_bytes()).as_ref() == Some(id);
            }
            match self.declared.get(&*name) {
                None | Some(ColumnType::Text | ColumnType::Json) => {}
                Some(kind)
                    if json == "null"
                        || TypedValue::of(json, *kind, self.source.binary).is_some() => {}
                Some(kind) => {
                    let problem = format!(
                        "the column {name:?} has the type {kind}, but the value {json:.60}; correct the value, or leave out the column"
                    );
                    return Err(crate::Setting::DropColumns.after(problem));
                }
            }
        }
        if !self.source.has_types {
            self.survey.properties.add(properties);
        }
        let flags = [
            (HAS_HEIGHTS, row.has_heights),
            (HAS_ID_IN_COLUMN, has_id),
            (HAS_TEXT_ID, !is_whole),
            (HAS_PROPERTIES, row.properties.is_some()),
            (IS_ROW, true),
        ];
        let flags: u8 = flags.iter().filter(|it| it.1).map(|it| it.0).sum();
        let traits = flags | kind.map_or(0, |at| at as u8 + 1);
        self.add_traits(traits, crs);
        Ok(traits)
    }
}

impl RowSurvey {
    pub(super) fn merge(&mut self, other: Self) {
        self.properties.merge(other.properties);
        self.geometry_types.extend(other.geometry_types);
        self.heights.extend(other.heights);
        self.systems.extend(other.systems);
        self.id_columns.extend(other.id_columns);
        self.has_text_ids |= other.has_text_ids;
    }
}
