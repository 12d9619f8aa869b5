//! Finds the columns that some features need, and the description of their geometries.

use std::collections::{BTreeSet, HashMap};

use geoclaim_common::values::{self, MemberList, PropertySurvey, ValueType};

use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::BinaryText,
};
use geoclaim_consumer::sink::table::{GEOMETRY_TYPES, TableShape};

use crate::RegionFeature;

/// Columns of a table.
#[derive(Clone, Debug, Default)]
pub(super) struct TableSchema {
    pub(super) rows: u64,
    /// Names and types of the properties.
    pub(super) properties: Vec<(String, ValueType)>,
    /// For each property, the type of its dataset where Parquet has a closer one than its values show.
    pub(super) declared: Vec<Option<ColumnType>>,
    pub(super) binary: BinaryText,
    /// Place of each name in `properties`.
    pub(super) places: HashMap<String, usize, foldhash::fast::RandomState>,
    pub(super) has_changes: bool,
    /// Whether some properties have no column.
    pub(super) has_others: bool,
    /// Types as GeoParquet names them, such as `Polygon Z`.
    pub(super) geometry_types: BTreeSet<String>,
    /// `None` for WGS 84.
    pub(super) epsg: Option<u16>,
    pub(super) bounds: Option<[f64; 4]>,
}

impl TableSchema {
    /// Returns the name of a column that is no property. A property keeps its name, so this one gets
    /// underscores before it if necessary.
    pub(super) fn own_name(&self, name: &str) -> String {
        let is_taken = |name: &str| self.places.keys().any(|it| it.eq_ignore_ascii_case(name));
        let mut name = name.to_owned();
        while is_taken(&name) {
            name.insert(0, '_');
        }
        name
    }
}

/// What the features so far need.
#[derive(Debug, Default)]
pub(super) struct ColumnSurvey {
    pub(super) has_changes: bool,
    schema: TableSchema,
    properties: PropertySurvey,
    /// Numbers of the geometry types in ISO WKB.
    geometry_types: BTreeSet<u32>,
}

impl ColumnSurvey {
    pub(super) fn add(&mut self, feature: &RegionFeature) {
        self.schema.rows += 1;
        let code = feature
            .wkb
            .as_ref()
            .and_then(|wkb| wkb.get(1..)?.first_chunk());
        self.geometry_types
            .extend(code.map(|it| u32::from_le_bytes(*it)));
        self.enlarge(feature.bounds);
        self.properties.add(properties_of(feature));
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.schema.rows += other.schema.rows;
        self.geometry_types.extend(other.geometry_types);
        self.enlarge(other.schema.bounds);
        self.properties.merge(other.properties);
    }

    fn enlarge(&mut self, bounds: Option<[f64; 4]>) {
        if let Some(new) = bounds {
            let all = self.schema.bounds.get_or_insert(new);
            *all = [
                all[0].min(new[0]),
                all[1].min(new[1]),
                all[2].max(new[2]),
                all[3].max(new[3]),
            ];
        }
    }

    pub(super) fn finish(self, shape: Option<&TableShape>) -> TableSchema {
        let has_others = self.properties.has_others();
        let mut sorted = self.properties.clone().columns();
        let mut declared = vec![None; sorted.len()];
        if let Some(shape) = shape {
            let column = |it: &SchemaColumn| {
                let found = sorted
                    .iter()
                    .find(|found| found.0 == it.name)
                    .and_then(|found| found.1);
                let kind = value_types(it.kind)
                    .iter()
                    .find(|kind| self.properties.fits(&it.name, **kind));
                (it.name.clone(), kind.copied().or(found))
            };
            sorted = shape.columns.iter().map(column).collect();
            declared = shape
                .columns
                .iter()
                .map(|it| Some(it.kind).filter(|it| OWN_TYPES.contains(it)))
                .collect();
        }
        let name = |code: u32| {
            let name = GEOMETRY_TYPES.get((code as usize % 1_000).checked_sub(1)?)?;
            Some(format!("{name}{}", if code > 1_000 { " Z" } else { "" }))
        };
        TableSchema {
            places: sorted.iter().map(|it| it.0.clone()).zip(0..).collect(),
            properties: Vec::from_iter(
                sorted
                    .into_iter()
                    .map(|(name, it)| (name, it.unwrap_or(ValueType::Text))),
            ),
            declared,
            binary: shape.map(|it| it.binary).unwrap_or_default(),
            has_changes: self.has_changes,
            has_others,
            geometry_types: self.geometry_types.into_iter().filter_map(name).collect(),
            ..self.schema
        }
    }
}

/// Types of a dataset that no inferred type stands for.
const OWN_TYPES: [ColumnType; 5] = [
    ColumnType::Int16,
    ColumnType::Int32,
    ColumnType::Int64,
    ColumnType::Float32,
    ColumnType::Binary,
];

/// Returns the types that a column of a dataset gets, if its values fit them.
fn value_types(kind: ColumnType) -> &'static [ValueType] {
    const fn moment(is_utc: bool, has_nanos: bool) -> ValueType {
        ValueType::Moment { is_utc, has_nanos }
    }
    match kind {
        ColumnType::Boolean => &[ValueType::Boolean],
        ColumnType::Uint64 => &[ValueType::Unsigned],
        ColumnType::Float64 | ColumnType::Decimal => &[ValueType::Real],
        ColumnType::Date => &[ValueType::Date],
        ColumnType::Time => &[ValueType::Time],
        ColumnType::Timestamp => const { &[moment(true, false), moment(true, true)] },
        ColumnType::LocalTimestamp => const { &[moment(false, false), moment(false, true)] },
        ColumnType::Json => &[ValueType::Json],
        _ => &[ValueType::Text],
    }
}

fn properties_of(feature: &RegionFeature) -> &str {
    feature.properties.as_deref().unwrap_or("{}")
}

/// Returns the properties of a feature; `None` if they are no object, or a name is no valid text.
pub(super) fn members(feature: &RegionFeature) -> Option<MemberList<'_>> {
    values::members(properties_of(feature))
}
