//! Gives each column of an input one type for all its sources, and tells where only JSON holds them.

use geoclaim_common::{
    Message, Setting,
    schema::{ColumnType, SchemaColumn},
    values::{CellType, Column},
};
use geoclaim_producer::publish::table::SourceFacts;
use geoclaim_table::{common_type_of, inferred_type, keeps, with_known_types};

use crate::push::input::statistics::RowStatistics;

/// A column in one source, or in all GeoJSON.
struct SourceColumn<'a> {
    column: Column,
    /// `None` for GeoJSON.
    source: Option<&'a SourceFacts>,
}

/// The columns of an input.
pub(super) struct InputColumns {
    pub(super) columns: Vec<SchemaColumn>,
    /// What the publisher must know about their types.
    pub(super) warnings: Vec<Message>,
}

/// What decides the columns of an input.
pub(super) struct ColumnFacts<'a> {
    pub(super) sources: Vec<&'a SourceFacts>,
    pub(super) stats: &'a RowStatistics,
    /// The columns of the release before.
    pub(super) before: &'a [SchemaColumn],
    /// Whether types are taken as they are, and not from those columns.
    pub(super) infers_anew: bool,
}

/// Returns whether two names differ, but only in their case.
pub(super) fn differ_in_case(one: &str, other: &str) -> bool {
    one != other && one.to_lowercase() == other.to_lowercase()
}

impl<'a> ColumnFacts<'a> {
    /// Returns the columns of all sources, each with one type for all its values, and warnings
    /// about these types.
    pub(super) fn columns(&self) -> InputColumns {
        let source_columns = self.of_sources();
        let mut columns = Vec::<Column>::new();
        let mut warnings = Vec::new();
        for name in source_columns.iter().map(|part| &part.column.name) {
            if columns.iter().all(|known| known.name != *name) {
                let parts: Vec<_> = source_columns
                    .iter()
                    .filter(|part| part.column.name == *name)
                    .collect();
                let kind = self.unite_types(name, &parts, &mut warnings);
                columns.push(Column::new(name, kind));
            }
        }

        for index in (0..columns.len()).rev() {
            if self.is_empty_spelling(index, &columns) {
                columns.remove(index);
            }
        }

        // A column without values keeps the type that it has had.
        for column in &mut columns {
            if let Some(earlier) = self.earlier(&column.name) {
                column.kind = with_known_types(&column.kind, &earlier.typed().kind);
            }
        }
        if self.sources.iter().all(|source| source.schema.is_none()) {
            self.keep_geojson_columns(&mut columns);
        }
        InputColumns {
            columns: columns.into_iter().map(SchemaColumn::of).collect(),
            warnings,
        }
    }

    fn earlier(&self, name: &str) -> Option<&'a SchemaColumn> {
        self.before.iter().find(|column| column.name == name)
    }

    /// Returns the earlier column whose type stays if it holds the values.
    fn binding_column(&self, name: &str) -> Option<&'a SchemaColumn> {
        if self.infers_anew {
            return None;
        }
        self.earlier(name)
    }

    /// Returns each column as each source declares it, and the properties of all GeoJSON with their
    /// inferred types.
    fn of_sources(&self) -> Vec<SourceColumn<'a>> {
        let mut columns = Vec::new();
        for source in self.sources.iter().copied() {
            columns.extend(declared_by(source).map(|column| SourceColumn {
                column: column.typed(),
                source: Some(source),
            }));
        }

        let properties = &self.stats.properties;
        for mut column in properties.clone().columns() {
            let untyped = self.sources.iter().filter(|source| !source.has_types);
            let known = untyped
                .flat_map(|source| declared_by(source))
                .filter(|declared| declared.name == column.name)
                .chain(self.binding_column(&column.name));
            if let Some(values) = properties.values(&column.name) {
                column.kind = inferred_type(values, known);
            }
            columns.push(SourceColumn {
                column,
                source: None,
            });
        }
        columns
    }

    /// Returns a type for all `parts`, which are the same column in different sources. Adds a
    /// warning if the values become JSON, or dates become timestamps.
    fn unite_types(
        &self,
        name: &str,
        parts: &[&SourceColumn<'_>],
        warnings: &mut Vec<Message>,
    ) -> CellType {
        let mut distinct = Vec::<&SourceColumn<'_>>::new();
        for part in parts.iter().copied() {
            let kind = &part.column.kind;
            if *kind != CellType::Null && distinct.iter().all(|seen| seen.column.kind != *kind) {
                distinct.push(part);
            }
        }

        let kinds: Vec<_> = distinct.iter().map(|part| &part.column.kind).collect();
        let common = common_type_of(kinds.iter().copied());
        let mut common = self.stats.long_integers.exact_type(name, &common);
        let values = self.stats.properties.values(name);
        // GeoJSON can have such integers too.
        if common == CellType::Float64 && values.is_some_and(|values| !values.fit(&common)) {
            common = CellType::Numeric;
        }

        if kinds.len() < 2 {
            if values.is_some_and(|values| values.are_mixed()) {
                warnings.push(message!(
                    "no type holds all values of the property {name:?}, so it is JSON; give its values one type"
                ));
            }
            return common;
        }
        // The sources differ only in whether their texts look like times, so text holds them all.
        if common == CellType::Json && parts.iter().all(|part| part.is_inferred_from_text()) {
            return CellType::Text;
        }

        let listed = distinct
            .iter()
            .map(|part| part.type_and_source())
            .collect::<Vec<_>>()
            .join(" and ");
        let has_dates = kinds.contains(&&CellType::Date);
        let binding_column = self.binding_column(name).map(|column| column.typed().kind);
        // Earlier versions have united fewer types, and their datasets continue as they are.
        match (binding_column, &common) {
            (Some(CellType::Numeric), CellType::Decimal { .. } | CellType::Float64) => {
                return CellType::Numeric;
            }
            (Some(CellType::Json), wider)
                if wider.is_nested() || (has_dates && *wider != CellType::Json) =>
            {
                warnings.push(Setting::SchemaChange.after(message!(
                    "the column {name:?} is {listed}, and stays JSON as in the release before; to make it {wider}, allow that change"
                )));
                return CellType::Json;
            }
            _ => {}
        }

        let has_json = common.contains(&|kind| *kind == CellType::Json);
        if has_json && !kinds.iter().all(|kind| keeps(kind, &common)) {
            let result = match common {
                CellType::Json => "JSON".to_owned(),
                _ => format!("{common}, with JSON inside"),
            };
            warnings.push(message!(
                "the column {name:?} is {listed}, so it becomes {result}; give it one type in all files"
            ));
        } else if has_dates && ColumnType::of(&common) == ColumnType::Timestamp {
            warnings.push(message!(
                "the column {name:?} is {listed}, so each date becomes its midnight in UTC; for another time, give it one type in all files"
            ));
        }
        common
    }

    /// Returns whether a column has no values, and is only how some files spell another one. A copy
    /// would have to give one of them a suffix.
    fn is_empty_spelling(&self, index: usize, columns: &[Column]) -> bool {
        let Column { name, kind } = &columns[index];
        if *kind != CellType::Null || self.stats.properties.values(name).is_some() {
            return false;
        }
        columns.iter().enumerate().any(|(position, other)| {
            differ_in_case(name, &other.name)
                && (other.kind != CellType::Null || position < index)
                && !self.are_distinct(name, &other.name)
        })
    }

    /// Returns whether a source or the release before shows that a column is more than another
    /// spelling of `other`.
    fn are_distinct(&self, name: &str, other: &str) -> bool {
        let is_beside_other = self.sources.iter().any(|source| {
            declared_by(source).any(|column| column.name == name)
                && declared_by(source).any(|column| column.name == other)
        });
        let is_released = self.earlier(name).is_some_and(|earlier| {
            earlier.kind != ColumnType::Null || self.earlier(other).is_some()
        });
        is_beside_other || is_released
    }

    /// Keeps the order of the columns in the release before, and those of them that GeoJSON merely
    /// omits. In that format, neither the order of members nor null against absent is a change.
    fn keep_geojson_columns(&self, columns: &mut Vec<Column>) {
        // `id_columns` is empty only for an input without rows, which keeps all columns.
        let is_empty = self.stats.id_columns.is_empty();
        let absent: Vec<_> = self
            .before
            .iter()
            .filter(|earlier| {
                (is_empty || earlier.kind == ColumnType::Null) && !self.is_among(earlier, columns)
            })
            .map(SchemaColumn::typed)
            .collect();
        columns.extend(absent);

        columns.sort_by_key(|column| {
            self.before
                .iter()
                .position(|earlier| earlier.name == column.name)
                .unwrap_or(usize::MAX)
        });
    }

    /// Returns whether some columns have an earlier one, also with a new spelling.
    fn is_among(&self, earlier: &SchemaColumn, columns: &[Column]) -> bool {
        columns.iter().any(|now| {
            let is_respelled =
                differ_in_case(&now.name, &earlier.name) && self.earlier(&now.name).is_none();
            now.name == earlier.name || is_respelled
        })
    }
}

impl SourceColumn<'_> {
    fn type_and_source(&self) -> String {
        let source = self.source.map_or("GeoJSON", |source| &source.name);
        format!("{} in {source}", self.column.kind)
    }

    /// Returns whether its source has only texts, some of which may look like times.
    fn is_inferred_from_text(&self) -> bool {
        use CellType::{Date, Null, Text, TimeText};
        self.source.is_none_or(|source| !source.has_types)
            && matches!(self.column.kind, Null | Text | Date | TimeText(_))
    }
}

fn declared_by(source: &SourceFacts) -> impl Iterator<Item = &SchemaColumn> {
    source.schema.iter().flat_map(|schema| &schema.columns)
}
