//! Finds the shape of the table that an input is, and how it breaks with that of the release before.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::{
    Fault, Setting,
    schema::{ColumnType, SchemaColumn},
    values::{BinaryText, CellType, Column, Spelling},
};
use geoclaim_geometry::wkb::GeometryKind;
use geoclaim_producer::publish::table::SourceFacts;
use geoclaim_table::{TableKey, TableShape, common_type_of, keeps};

use super::{exported::continue_shape, survey::RowSurvey};

/// An input, and the shape before it.
pub(super) struct ShapeFacts<'a> {
    pub(super) sources: &'a [Arc<SourceFacts>],
    pub(super) survey: &'a RowSurvey,
    pub(super) before: Option<&'a TableShape>,
    /// Whether inferred types are taken as they are, and not from the shape before.
    pub(super) infers_anew: bool,
    /// Whether the input is an export of that table, which does not declare all that its first source has.
    pub(super) is_export: bool,
}

pub(super) fn only<T: Ord>(all: impl IntoIterator<Item = T>) -> Option<T> {
    let mut all = BTreeSet::from_iter(all);
    all.pop_first().filter(|_| all.is_empty())
}

impl ShapeFacts<'_> {
    /// Returns whether no source has a list of its columns, so that only values show them.
    fn is_all_geojson(&self) -> bool {
        self.sources.iter().all(|it| it.schema.is_none())
    }

    pub(super) fn shape(&self) -> Result<TableShape, Fault> {
        if self.survey.properties.has_others() {
            let detail = "cannot push the input: it has more than 1,000 properties, or one with an empty or overlong name; choose the columns";
            return Err(Fault::malformed(detail).about(Setting::Columns));
        }
        let mut columns = self.columns();
        self.mark_padded(&mut columns);
        let absent = self.sources.iter().filter(|it| it.geometries.is_absent);
        let lacks_geometry = absent.clone().count() == self.sources.len();
        if let Some(source) = absent.clone().next().filter(|_| !lacks_geometry) {
            return Err(Fault::malformed(format!(
                "cannot push the input: {} has no geometry, unlike the other files of its table; leave it out, or push each file as a table",
                source.name
            ))
            .about(Setting::AllTables));
        }
        // What a table without geometry had before says nothing about the geometries that it gets.
        let before = self
            .before
            .filter(|it| !it.lacks_geometry && !lacks_geometry);
        let of_geometries = ShapeFacts { before, ..*self };
        let system = of_geometries.system()?;
        let name = only(self.sources.iter().map(|it| it.geometries.column.clone())).flatten();
        let mut shape = TableShape {
            key: self.key(&columns),
            binary: self.binary(&columns),
            widths: self.widths(&columns),
            columns,
            lacks_geometry,
            geometry_name: name.filter(|it| !["", "geom"].contains(&&**it)),
            geometry_type: of_geometries.geometry_type(),
            heights: self.ordinate(|it| it.has_heights, before.map(|it| it.heights)),
            measures: self.ordinate(|it| it.has_measures, before.map(|it| it.measures)),
            extended_types: of_geometries.extended_types(),
            edges: self.edges(&system)?,
            system,
        };
        if let Some(before) = self.before
            && self.is_export
        {
            continue_shape(&mut shape, before, self.survey);
        }
        Ok(shape)
    }

    /// Marks the texts that a source fills up with spaces.
    fn mark_padded(&self, columns: &mut [SchemaColumn]) {
        let schemas = self.sources.iter().flat_map(|source| &source.schema);
        let declared = schemas.flat_map(|schema| &schema.columns);
        for column in columns {
            column.is_padded = column.kind == ColumnType::Text
                && declared
                    .clone()
                    .any(|own| own.is_padded && own.name == column.name);
        }
    }

    /// Returns the widths that all sources declare, and that their values keep to.
    fn widths(&self, columns: &[SchemaColumn]) -> BTreeMap<String, u32> {
        let width = |column: &SchemaColumn| {
            let name = &column.name;
            let declared = only(self.sources.iter().map(|it| it.widths.get(name))).flatten()?;
            (column.kind == ColumnType::Text && !self.survey.overlong.contains(name))
                .then(|| (name.clone(), *declared))
        };
        columns.iter().filter_map(width).collect()
    }

    /// Returns how a topic has bytes and floats. Once it has had some, that stays.
    fn binary(&self, columns: &[SchemaColumn]) -> BinaryText {
        let matters = |all: &[SchemaColumn]| {
            all.iter()
                .any(|it| matches!(it.kind, ColumnType::Binary | ColumnType::Float32))
        };
        let has_bytes =
            |it: &&TableShape| it.columns.iter().any(|it| it.kind == ColumnType::Binary);
        let is_of_layers = self.sources.iter().all(|it| it.spelling == Spelling::Layer);
        match self.before.filter(has_bytes) {
            Some(before) if matters(columns) => before.binary,
            _ if is_of_layers && matters(columns) => BinaryText::Hexadecimal,
            _ => BinaryText::Base64,
        }
    }

    fn columns(&self) -> Vec<SchemaColumn> {
        let declared = self
            .sources
            .iter()
            .flat_map(|it| &it.schema)
            .flat_map(|it| &it.columns);
        let inferred = self.survey.properties.clone().columns().into_iter();
        let all: Vec<Column> = declared
            .map(SchemaColumn::typed)
            .chain(inferred.map(|it| self.as_known(it)))
            .collect();
        let mut columns = Vec::<Column>::new();
        for Column { name, .. } in &all {
            if columns.iter().all(|known| known.name != *name) {
                let same = all.iter().filter(|column| column.name == *name);
                let kind = common_type_of(same.map(|column| &column.kind));
                columns.push(Column::new(name, kind));
            }
        }
        let before = self.before.map_or(&[][..], |it| &it.columns);
        let place = |name: &str| before.iter().position(|it| it.name == name);
        for column in columns.iter_mut().filter(|it| it.kind == CellType::Null) {
            column.kind = place(&column.name).map_or(CellType::Null, |at| before[at].typed().kind);
        }
        // Neither the order of members nor null against absent is a change.
        if self.is_all_geojson() {
            let is_empty = self.survey.id_columns.is_empty();
            let absent = before.iter().filter(|it| {
                (is_empty || it.kind == ColumnType::Null)
                    && columns.iter().all(|now| now.name != it.name)
            });
            columns.extend(Vec::from_iter(absent.map(SchemaColumn::typed)));
            columns.sort_by_key(|it| place(&it.name).unwrap_or(usize::MAX));
        }
        columns.into_iter().map(SchemaColumn::of).collect()
    }

    /// Returns a column with its declared or its earlier type, if its values only happen to fit a narrower one.
    fn as_known(&self, inferred: Column) -> Column {
        let Column { name, kind } = inferred;
        let properties = &self.survey.properties;
        let untyped = self.sources.iter().filter(|it| !it.has_types);
        let declared = untyped.flat_map(|it| &it.schema).flat_map(|it| &it.columns);
        let before = self
            .before
            .filter(|_| !self.infers_anew)
            .into_iter()
            .flat_map(|it| &it.columns);
        let holding = |known: &SchemaColumn| match known.kind {
            ColumnType::Decimal => properties
                .fits(&name, &CellType::Float64)
                .then_some(CellType::Numeric),
            ColumnType::Int64 if kind == CellType::Float64 => {
                properties.is_whole(&name).then_some(CellType::Int64)
            }
            ColumnType::Json if known.typed().kind != CellType::Json => None,
            _ => Some(known.kind.usual()).filter(|it| properties.fits(&name, it)),
        };
        let mut known = declared
            .chain(before)
            .filter(|it| it.name == name && kind != CellType::Null);
        let kind = known.find_map(holding).unwrap_or(kind);
        // As text, a time keeps its offset for a topic.
        SchemaColumn::of(Column { name, kind }).loosely_typed()
    }

    fn key(&self, columns: &[SchemaColumn]) -> TableKey {
        use ColumnType::{Decimal, Int16, Int32, Int64, Text, Uint64, Uuid};
        let (survey, before) = (self.survey, self.before.map(|it| &it.key));
        let of_sources = only(
            self.sources
                .iter()
                .map(|it| it.schema.as_ref()?.id_column.clone()),
        )
        .flatten();
        let kind_of = |name: &String| columns.iter().find(|it| it.name == *name).map(|it| it.kind);
        let column = match before {
            Some(TableKey::Column(name)) if survey.id_columns.is_empty() => Some(name.clone()),
            Some(key) if survey.id_columns.is_empty() => return key.clone(),
            None if survey.id_columns.is_empty() => of_sources.clone(),
            _ => only(&survey.id_columns).cloned().flatten(),
        };
        let is_key = |name: &String| match kind_of(name) {
            Some(Decimal | Uint64) => !survey.has_text_ids,
            kind => matches!(kind, Some(Int16 | Int32 | Int64 | Text | Uuid)),
        };
        match column.filter(is_key) {
            Some(name) => TableKey::Column(name),
            None if survey.has_text_ids
                || (before == Some(&TableKey::Text) && !self.infers_anew) =>
            {
                TableKey::Text
            }
            None => TableKey::Whole(of_sources.filter(|name| kind_of(name).is_none())),
        }
    }
}

/// Describes what a shape loses of the one before. The columns that are `excused` may have any type.
pub(super) fn breaks(before: &TableShape, now: &TableShape, excused: &[String]) -> Vec<String> {
    let mut found = Vec::new();
    for old @ SchemaColumn { name, .. } in &before.columns {
        match now.columns.iter().find(|it| it.name == *name) {
            None => found.push(format!("the column {name:?} is missing")),
            Some(now)
                if !keeps(&old.typed().kind, &now.typed().kind) && !excused.contains(name) =>
            {
                found.push(format!(
                    "the column {name:?} was {}, and is {}",
                    old.type_name(),
                    now.type_name()
                ))
            }
            Some(_) => {}
        }
    }
    if matches!(
        (&before.key, &now.key),
        (TableKey::Whole(_), TableKey::Text)
    ) {
        found.push("the ids were whole numbers, and are texts".to_owned());
    }
    if before.lacks_geometry != now.lacks_geometry {
        let cause = if now.lacks_geometry {
            "the geometries are missing"
        } else {
            "it had no geometries, and has some"
        };
        found.push(cause.to_owned());
        return found;
    }
    let [was, is] = [&before.system, &now.system];
    // Earlier versions have not recorded a definition beside the code.
    if was.epsg != is.epsg || !(was.is_plain() || was.is_same(is)) {
        let other = if was.to_string() == is.to_string() {
            "another definition of "
        } else {
            ""
        };
        found.push(format!(
            "the coordinates were in {was}, and are in {other}{is}"
        ));
    }
    if before.edges.is_some() && now.edges.is_none() {
        found.push("the edges were geodesic, and are straight".to_owned());
    }
    let family = |name: &str| {
        GeometryKind::named(name).map(|it| it.straight().name().trim_start_matches("Multi"))
    };
    if let (Some(was), Some(is)) = (&before.geometry_type, &now.geometry_type)
        && family(was) != family(is)
    {
        found.push(format!(
            "the geometries were of the type {was}, and are of the type {is}"
        ));
    }
    found
}
