//! What the rows of an input show about their table.

use std::collections::BTreeSet;

use geoclaim_common::{
    Message,
    values::{Cell, JsonWriter, PropertySurvey, members},
};
use geoclaim_geometry::{
    geojson::scalar_text,
    system::NO_CODE,
    wkb::{self, GeometryKind, GeometryTree},
};
use geoclaim_producer::{IdRule, publish::table::SourceFacts};
use geoclaim_table::{Rows, arrow_array::cast::AsArray as _};

use super::long_integers::LongIntegers;

/// Findings about some rows.
#[derive(Debug, Default)]
pub(crate) struct RowStatistics {
    /// Properties of the sources that are GeoJSON.
    pub(crate) properties: PropertySurvey,
    /// Types of the geometries that have a position, and of the others.
    pub(crate) kinds: BTreeSet<GeometryKind>,
    pub(crate) empty_kinds: BTreeSet<GeometryKind>,
    /// Names of the types with arcs and of the surfaces, also among the parts of geometries.
    pub(crate) extended_types: BTreeSet<String>,
    /// Whether a source with an unknown CRS has coordinates that are no degrees.
    pub(crate) exceeds_degrees: bool,
    /// EPSG codes.
    pub(crate) epsg_codes: BTreeSet<u16>,
    /// Columns that have the id of a row; `None` for a row whose id is in no column.
    pub(crate) id_columns: BTreeSet<Option<String>>,
    /// Whether an id is not a non-negative integer.
    pub(crate) has_text_ids: bool,
    /// Columns with a text that is longer than they declare.
    pub(crate) overlong: BTreeSet<String>,
    /// Columns of an export that have a value.
    pub(crate) filled: BTreeSet<String>,
    pub(crate) long_integers: LongIntegers,
}

/// Adds the rows of one source to the statistics.
pub(crate) struct StatisticsCollector<'a> {
    source: &'a SourceFacts,
    id_column: &'a str,
    /// Type and EPSG code of the last geometry.
    last_geometry: Option<(GeometryKind, u16)>,
    /// Whether the last id has been in its column.
    last_id: Option<bool>,
    pub(crate) stats: RowStatistics,
}

/// Returns the number that an id is, if it is a non-negative integer without a sign or leading zeros.
fn number_of(id: &str) -> Option<i64> {
    let is_usual = id == "0" || id.starts_with(|digit| matches!(digit, '1'..='9'));
    if is_usual { id.parse().ok() } else { None }
}

impl<'a> StatisticsCollector<'a> {
    pub(crate) fn new(source: &'a SourceFacts, id_rule: &'a IdRule) -> Self {
        let of_source = source
            .schema
            .as_ref()
            .and_then(|schema| schema.id_column.as_deref());
        Self {
            source,
            id_column: match id_rule {
                IdRule::Property(name) => name,
                _ => of_source.unwrap_or("id"),
            },
            last_geometry: None,
            last_id: None,
            stats: RowStatistics::default(),
        }
    }

    /// Records the type and the CRS of a WKB geometry. Returns whether it has any coordinates.
    pub(crate) fn add_geometry(&mut self, geometry: &[u8], epsg: u16) -> bool {
        let Some(kind) = GeometryKind::of(geometry) else {
            return false;
        };
        if !kind.base.is_simple()
            && let Ok(tree) = GeometryTree::read(geometry)
        {
            self.stats.add_extended(&tree);
        }
        if wkb::is_empty(geometry) {
            self.stats.empty_kinds.insert(kind);
            return false;
        }

        // Most geometries are like the one before, which spares the insertions.
        if self.last_geometry.replace((kind, epsg)) != Some((kind, epsg)) {
            self.stats.kinds.insert(kind);
            self.stats.epsg_codes.insert(epsg);
        }
        // The table may count an unknown CRS as WGS 84 only if all coordinates can be degrees.
        if epsg == NO_CODE && !self.stats.exceeds_degrees {
            let [west, south, east, north] = wkb::bounds(geometry)
                .flatten()
                .unwrap_or_default()
                .map(f64::abs);
            self.stats.exceeds_degrees = west.max(east) > 360.0 || south.max(north) > 90.0;
        }
        true
    }

    fn add_id(&mut self, number: Option<i64>, is_in_column: bool) {
        self.stats.has_text_ids |= number.is_none();
        if self.last_id.replace(is_in_column) != Some(is_in_column) {
            self.stats
                .id_columns
                .insert(is_in_column.then(|| self.id_column.to_owned()));
        }
    }

    /// Checks typed rows against the widths of their source. SQLite does not enforce these.
    pub(super) fn add_widths(&mut self, rows: &Rows) {
        for (column, values) in rows.columns.iter().zip(&rows.cells) {
            let width = self.source.widths.get(&column.name);
            let Some((texts, width)) = values.as_string_opt::<i32>().zip(width) else {
                continue;
            };
            let width = *width as usize;
            if texts
                .iter()
                .flatten()
                .any(|text| text.len() > width && text.chars().count() > width)
            {
                self.stats.overlong.insert(column.name.clone());
            }
        }
    }

    /// Notes the columns of an export that have a value.
    pub(super) fn add_filled(&mut self, rows: &Rows) {
        for (column, values) in rows.columns.iter().zip(&rows.cells) {
            if self.source.key.is_exported && values.null_count() < values.len() {
                self.stats.filled.insert(column.name.clone());
            }
        }
    }

    /// Adds the ids of typed rows.
    pub(super) fn add_ids(&mut self, rows: &Rows) {
        let column = rows.position_of(self.id_column);
        let mut writer = JsonWriter::new(self.source.spelling);
        for row in 0..rows.len() {
            let id = rows.id(row);
            let number = number_of(id);
            let is_in_column = column.is_some_and(|index| match (rows.cell(index, row), number) {
                (Cell::Whole(value), Some(number)) => value == number.into(),
                (Cell::Text(value), _) => value == id,
                (value, _) => {
                    scalar_text(writer.text(&value).as_bytes()).is_some_and(|text| text == id)
                }
            });
            self.add_id(number, is_in_column);
        }
    }

    /// Adds the id and the properties of a feature. Returns why no table can hold it, if that is so.
    pub(super) fn add_feature(&mut self, id: &str, properties: &str) -> Result<(), Message> {
        let members = members(properties)
            .ok_or(message!("its properties are no object; hint: correct them"))?;
        let is_in_column = members
            .iter()
            .rfind(|(name, _)| name == self.id_column)
            .and_then(|(_, value)| scalar_text(value.get().as_bytes()))
            .is_some_and(|text| text == id);
        self.add_id(number_of(id), is_in_column);
        self.stats.properties.add_members(members);
        Ok(())
    }
}

impl RowStatistics {
    fn add_extended(&mut self, geometry: &GeometryTree) {
        if geometry.kind.is_extended() && !self.extended_types.contains(geometry.kind.name()) {
            self.extended_types.insert(geometry.kind.name().to_owned());
        }
        for part in &geometry.parts {
            self.add_extended(part);
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.properties.merge(other.properties);
        self.kinds.extend(other.kinds);
        self.empty_kinds.extend(other.empty_kinds);
        self.extended_types.extend(other.extended_types);
        self.exceeds_degrees |= other.exceeds_degrees;
        self.epsg_codes.extend(other.epsg_codes);
        self.id_columns.extend(other.id_columns);
        self.has_text_ids |= other.has_text_ids;
        self.overlong.extend(other.overlong);
        self.filled.extend(other.filled);
        self.long_integers.merge(other.long_integers);
    }
}
