//! Finds the columns that some rows need in a file, and the description of their geometries.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::values::{CellType, Column, Precision, PropertySurvey, TimeKind};
use geoclaim_geometry::{
    system::{ReferenceSystem, WGS_84},
    wkb::{self, GeometryKind},
};
use geoclaim_table::{
    ExportNote, Losses, Rows,
    arrow_array::{ArrayRef, RecordBatch, cast::AsArray as _},
    arrow_schema::DataType,
    cast,
    description::TableDescription,
};
use serde::{Deserialize, Serialize};

use crate::read::PropertyForm;

/// Most digits of a decimal that all readers of Parquet take.
const PORTABLE_DIGITS: i64 = 38;

/// Most digits of a decimal in Parquet.
const MAX_DIGITS: i64 = 76;

const ONE_SCALE: &str =
    "all numbers have the same number of decimals, because a column of Parquet has one scale";

/// Columns of a table.
#[derive(Clone, Debug)]
pub(super) struct TableSchema {
    pub(super) form: PropertyForm,
    /// The properties, with their types in Parquet.
    pub(super) columns: Arc<[Column]>,
    /// The columns for which Parquet has no type.
    pub(super) losses: Losses,
    pub(super) has_changes: bool,
    /// Whether some properties have no column.
    pub(super) has_others: bool,
    pub(super) geometry_types: BTreeSet<GeometryKind>,
    pub(super) system: ReferenceSystem,
    /// What no format gets: what the geometries have lost before they were sorted, and the members of features.
    pub(super) geometry_losses: Losses,
    pub(super) bounds: Option<[f64; 4]>,
    /// Whether the table has no geometry column.
    pub(super) lacks_geometry: bool,
    pub(super) description: Arc<TableDescription>,
    /// What a push needs to read the table back. It lacks the name of the column with the ids.
    pub(super) note: ExportNote,
}

/// What the values need in a column that Arrow has as text, although they are numbers or times.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct ValueNeeds {
    /// Most digits before the point, and after it.
    digits: (i64, i64),
    /// Whether one does not fit the narrow type, and the wide one: microseconds and nanoseconds for a time.
    exceeds: (bool, bool),
    /// Fewest digits after the point.
    least_scale: Option<i64>,
    /// Whether a number has zeros at the end of its decimals, and whether one has an exponent.
    has_final_zeros: bool,
    has_exponent: bool,
}

/// The same for all such columns of a table, by their indices.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ColumnNeeds(BTreeMap<usize, ValueNeeds>);

/// What the rows so far need.
#[derive(Debug, Default)]
pub(super) struct ColumnSurvey {
    /// Properties of untyped rows.
    properties: PropertySurvey,
    needs: ColumnNeeds,
    geometry_types: BTreeSet<GeometryKind>,
    bounds: Option<[f64; 4]>,
    /// Members of GeoJSON features that are no properties.
    lost_members: Losses,
}

fn time_type(kind: TimeKind, unit: Precision) -> CellType {
    match kind {
        TimeKind::Time => CellType::Time(unit),
        _ => CellType::timestamp(unit, kind == TimeKind::Timestamp),
    }
}

/// Returns whether the values decide which type of Parquet stands for this one.
fn depends_on_values(kind: &CellType) -> bool {
    matches!(kind, CellType::Numeric | CellType::TimeText(_))
}

impl ValueNeeds {
    fn of(array: &ArrayRef, kind: &CellType) -> Option<Self> {
        let mut needs = Self::default();
        match kind {
            CellType::Numeric => {
                for number in array.as_string::<i32>().iter().flatten() {
                    needs.add_number(number);
                }
            }
            CellType::TimeText(time) => {
                let exceeds = |unit| cast(array, kind, &time_type(*time, unit)).is_err();
                needs.exceeds = (exceeds(Precision::Micros), exceeds(Precision::Nanos));
            }
            _ => return None,
        }
        Some(needs)
    }

    /// Widens the needs so that they cover a decimal number, given as text.
    fn add_number(&mut self, number: &str) {
        let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let integer = integer.trim_start_matches(['-', '+', '0']);
        // A value such as NaN has no digits, and fits no decimal.
        let has_digits = integer.bytes().all(|byte| byte.is_ascii_digit());
        let exponent = if has_digits {
            exponent.parse::<i32>().ok()
        } else {
            None
        };

        let shift = exponent.map_or(0, i64::from);
        self.merge(Self {
            digits: (integer.len() as i64 + shift, fraction.len() as i64 - shift),
            // `exponent` is `None` for a text that is no finite number, or has a huge exponent.
            exceeds: (exponent.is_none(), exponent.is_none()),
            least_scale: Some(fraction.len() as i64),
            has_final_zeros: fraction.ends_with('0'),
            has_exponent: digits.len() < number.len(),
        });
    }

    fn merge(&mut self, other: Self) {
        self.digits = (
            self.digits.0.max(other.digits.0),
            self.digits.1.max(other.digits.1),
        );
        self.exceeds = (
            self.exceeds.0 | other.exceeds.0,
            self.exceeds.1 | other.exceeds.1,
        );
        self.least_scale = self.least_scale.into_iter().chain(other.least_scale).min();
        self.has_final_zeros |= other.has_final_zeros;
        self.has_exponent |= other.has_exponent;
    }

    /// Returns whether a decimal of Parquet writes some numbers with other digits.
    fn is_rescaled(self) -> bool {
        let (_, scale) = self.digits;
        self.has_exponent || self.least_scale.is_some_and(|least| least < scale)
    }

    /// Returns the type for a column in Parquet, or what it loses as text.
    fn parquet_type(self, kind: &CellType) -> Result<CellType, &'static str> {
        let (integer, scale) = self.digits;
        let (exceeds_narrow, exceeds_wide) = self.exceeds;
        match kind {
            CellType::Null => Ok(CellType::Text),
            CellType::Numeric => {
                let precision = (integer + scale).max(PORTABLE_DIGITS);
                let fits = !exceeds_narrow && precision <= MAX_DIGITS;
                let decimal = if fits {
                    CellType::decimal(precision, scale)
                } else {
                    None
                };
                decimal.ok_or("the numbers are texts, because no decimal of Parquet holds them all")
            }
            CellType::TimeText(time) if !exceeds_narrow => Ok(time_type(*time, Precision::Micros)),
            CellType::TimeText(time) if !exceeds_wide => Ok(time_type(*time, Precision::Nanos)),
            CellType::TimeText(_) => {
                Err("the times are texts, because no type of Parquet holds them all")
            }
            _ => Ok(kind.clone()),
        }
    }
}

impl ColumnNeeds {
    /// Returns whether the type of a column in Parquet depends on its values.
    pub(super) fn depends_on_values(column: &Column) -> bool {
        depends_on_values(&column.kind)
    }

    pub(super) fn of(rows: &Rows) -> Self {
        let columns = rows.cells.iter().zip(rows.columns.iter()).enumerate();
        let needs = columns.filter_map(|(index, (array, column))| {
            Some((index, ValueNeeds::of(array, &column.kind)?))
        });
        Self(needs.collect())
    }

    /// Adds those columns of a table that a batch from a part has.
    pub(super) fn add_named(&mut self, batch: &RecordBatch, columns: &[Column]) {
        for (index, column) in columns.iter().enumerate() {
            // An earlier part can lack the column, or have it without a type.
            if let Some(array) = batch.column_by_name(&column.name)
                && *array.data_type() == DataType::Utf8
                && let Some(needs) = ValueNeeds::of(array, &column.kind)
            {
                self.0.entry(index).or_default().merge(needs);
            }
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (index, needs) in &other.0 {
            self.0.entry(*index).or_default().merge(*needs);
        }
    }

    /// Returns whether both give `columns` the same types and the same export metadata.
    pub(super) fn gives_same_types(&self, other: &Self, columns: &[Column]) -> bool {
        let (types, _, export_metadata) = self.parquet_columns(columns);
        let (other_types, _, other_metadata) = other.parquet_columns(columns);
        types == other_types && export_metadata == other_metadata
    }

    /// Returns some columns with their types in Parquet, what they lose, and what a push needs to know about them.
    fn parquet_columns(&self, columns: &[Column]) -> (Arc<[Column]>, Losses, ExportNote) {
        let mut columns = columns.to_vec();
        let mut losses = Losses::default();
        let mut export_metadata = ExportNote::default();

        for (index, column) in columns.iter_mut().enumerate() {
            let needs = self.0.get(&index).copied().unwrap_or_default();
            let parquet_type = needs.parquet_type(&column.kind);
            if column.kind.contains(&depends_on_values) {
                export_metadata
                    .types
                    .insert(column.name.clone(), column.kind.clone());
            }
            if parquet_type.is_ok() && needs.is_rescaled() {
                export_metadata.rescaled.push(column.name.clone());
                // A push of the export strips trailing zeros again. That restores the original
                // text, unless a number has had such zeros or an exponent.
                if needs.has_final_zeros || needs.has_exponent {
                    losses.add(&column.name, ONE_SCALE);
                }
            }

            column.kind = parquet_type.unwrap_or_else(|loss| {
                losses.add(&column.name, loss);
                CellType::Text
            });
        }
        (columns.into(), losses, export_metadata)
    }
}

impl TableSchema {
    /// Gives the typed rows of a partition, which have these columns, the types of the whole result.
    pub(super) fn retype(&mut self, columns: &[Column], needs: &ColumnNeeds) {
        let (columns, losses, export_metadata) = needs.parquet_columns(columns);
        self.columns = columns;
        self.losses = losses;
        self.note.rescaled = export_metadata.rescaled;
    }
}

impl ColumnSurvey {
    pub(super) fn of(rows: &Rows, form: PropertyForm) -> Self {
        let mut survey = Self::default();
        for geometry in rows.geometries.iter().flatten() {
            survey.geometry_types.extend(GeometryKind::of(geometry));
            survey.extend_bounds(wkb::bounds(geometry).flatten());
        }
        survey.lost_members = Losses::of_members(rows);
        if matches!(form, PropertyForm::Text) {
            for properties in rows.cells[0].as_string::<i32>() {
                survey.properties.add(properties.unwrap_or("{}"));
            }
        }
        survey.needs = ColumnNeeds::of(rows);
        survey
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.geometry_types.extend(other.geometry_types);
        self.extend_bounds(other.bounds);
        self.lost_members.merge(other.lost_members);
        self.properties.merge(other.properties);
        self.needs.merge(&other.needs);
    }

    fn extend_bounds(&mut self, bounds: Option<[f64; 4]>) {
        self.bounds = self.bounds.into_iter().chain(bounds).reduce(wkb::joined);
    }

    /// Returns the schema for rows in WGS 84. Typed ones have these columns.
    pub(super) fn finish(self, form: PropertyForm, columns: &[Column]) -> TableSchema {
        let has_others = self.properties.has_others();
        let columns = match form {
            PropertyForm::Text => self.properties.columns(),
            PropertyForm::Cells(_) => columns.to_vec(),
        };
        let (columns, losses, note) = self.needs.parquet_columns(&columns);

        TableSchema {
            form,
            columns,
            losses,
            has_changes: false,
            lacks_geometry: false,
            description: Arc::default(),
            has_others,
            geometry_types: self.geometry_types,
            system: ReferenceSystem::of_code(WGS_84),
            geometry_losses: self.lost_members,
            note,
            bounds: self.bounds,
        }
    }
}
