//! Finds the shape of the table that an input is, and how it breaks with that of the release before.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::{
    Fault, Message, Setting,
    schema::{ColumnType, SchemaColumn},
    values::{BinaryText, Spelling},
};
use geoclaim_geometry::{system::ReferenceSystem, wkb::GeometryKind};
use geoclaim_producer::{
    publish::table::SourceFacts,
    read::{InputNotes, NoteKind},
};
use geoclaim_table::{TableKey, TableShape, keeps};

use super::{
    column_types::{ColumnFacts, InputColumns, differ_in_case},
    exported::restore_exported_schema,
};
use crate::{
    push::input::{statistics::RowStatistics, type_conflicts::TypeConflicts},
    release::{InputRules, ReleasedTable},
};

/// What the schema of a table is inferred from: its input, and the schema before.
pub(crate) struct SchemaFacts<'a> {
    pub(crate) sources: &'a [Arc<SourceFacts>],
    pub(crate) stats: &'a RowStatistics,
    pub(crate) before: Option<&'a TableShape>,
    /// Whether inferred types are taken as they are, and not from the shape before.
    pub(crate) infers_anew: bool,
    /// Whether the input is an export of that table, which does not declare all that its first source has.
    pub(crate) is_export: bool,
}

/// Returns the value that all items have; `None` if they differ, or if there are none.
pub(crate) fn only<T: Ord>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut distinct: BTreeSet<T> = items.into_iter().collect();
    if distinct.len() == 1 {
        distinct.pop_first()
    } else {
        None
    }
}

/// Returns the name that a type shares with its multi type and its curved types.
pub(crate) fn family(kind: GeometryKind) -> &'static str {
    kind.straight().name().trim_start_matches("Multi")
}

/// Returns the columns and the CRS that a new table has unless its rows or further sources say otherwise.
pub(crate) fn expected_table(source: &Arc<SourceFacts>) -> Option<ReleasedTable> {
    let mut stats = RowStatistics::default();
    if !source.geometries.is_absent {
        stats
            .epsg_codes
            .insert(ReferenceSystem::of_body(source.crs).epsg);
    }
    let facts = SchemaFacts {
        sources: std::slice::from_ref(source),
        stats: &stats,
        before: None,
        infers_anew: false,
        is_export: false,
    };
    Some(ReleasedTable::new(
        facts.shape(&InputNotes::default()).ok()?,
        InputRules::default(),
    ))
}

impl SchemaFacts<'_> {
    /// Infers the schema of the table: its columns, key, geometry type and CRS. Adds warnings about
    /// its types to `notes`.
    pub(crate) fn shape(&self, notes: &InputNotes) -> Result<TableShape, Fault> {
        if self.stats.properties.has_others() {
            let detail = message!(
                "cannot push the input: it has more than 1,000 properties, or one with an empty or overlong name; hint: choose the columns"
            );
            return Err(Fault::malformed(detail).about(Setting::Columns));
        }

        let InputColumns {
            mut columns,
            warnings,
        } = self.columns();
        self.mark_padded(&mut columns);
        if !warnings.is_empty() {
            notes.add(NoteKind::MixedTypes, Message::joined(warnings, "; "));
        }

        let lacks_geometry = self
            .sources
            .iter()
            .all(|source| source.geometries.is_absent);
        if !lacks_geometry
            && let Some(source) = self
                .sources
                .iter()
                .find(|source| source.geometries.is_absent)
        {
            return Err(
                Fault::malformed(message!("cannot push the input: {} has no geometry, unlike the other files of its table; hint: leave it out, or push each file as a table", source.name)).about(Setting::AllTables)
            );
        }

        // What a table without geometry had before says nothing about the geometries that it gets.
        let before = self
            .before
            .filter(|schema| !schema.lacks_geometry && !lacks_geometry);
        let geometry_facts = SchemaFacts { before, ..*self };
        let crs = geometry_facts.crs()?;
        let name = only(
            self.sources
                .iter()
                .map(|source| source.geometries.column.clone()),
        )
        .flatten();
        let mut schema = TableShape {
            key: self.key(&columns),
            binary: self.binary(&columns),
            widths: self.widths(&columns),
            columns,
            lacks_geometry,
            // `None` stands for the usual name, which is `geom`.
            geometry_name: name.filter(|name| !matches!(name.as_str(), "" | "geom")),
            geometry_type: geometry_facts.geometry_type(),
            heights: self
                .ordinate_presence(|kind| kind.has_heights, before.map(|schema| schema.heights)),
            measures: self.ordinate_presence(
                |kind| kind.has_measures,
                before.map(|schema| schema.measures),
            ),
            extended_types: geometry_facts.extended_types(),
            edges: self.edges(&crs)?,
            system: crs,
        };
        if let Some(before) = self.before
            && self.is_export
        {
            restore_exported_schema(&mut schema, before, self.stats);
        }
        Ok(schema)
    }

    /// Marks the texts that a source fills up with spaces.
    fn mark_padded(&self, columns: &mut [SchemaColumn]) {
        let schemas = self.sources.iter().flat_map(|source| &source.schema);
        let declared = schemas.flat_map(|schema| &schema.columns);
        for column in columns {
            column.is_padded = column.kind == ColumnType::Text
                && declared
                    .clone()
                    .any(|other| other.is_padded && other.name == column.name);
        }
    }

    /// Returns the widths that all sources declare, and that their values keep to.
    fn widths(&self, columns: &[SchemaColumn]) -> BTreeMap<String, u32> {
        columns
            .iter()
            .filter_map(|column| {
                let name = &column.name;
                let declared =
                    only(self.sources.iter().map(|source| source.widths.get(name))).flatten()?;
                (column.kind == ColumnType::Text && !self.stats.overlong.contains(name))
                    .then(|| (name.clone(), *declared))
            })
            .collect()
    }

    /// Returns how binary values are written as text in a topic. A table that has had a binary
    /// column keeps its encoding.
    fn binary(&self, columns: &[SchemaColumn]) -> BinaryText {
        // The encoding also decides how many digits a 32-bit float gets.
        let matters = columns
            .iter()
            .any(|column| matches!(column.kind, ColumnType::Binary | ColumnType::Float32));
        if !matters {
            return BinaryText::Base64;
        }

        if let Some(before) = self.before
            && before
                .columns
                .iter()
                .any(|column| column.kind == ColumnType::Binary)
        {
            before.binary
        } else if self
            .sources
            .iter()
            .all(|source| source.spelling == Spelling::Layer)
        {
            // GDAL writes the bytes of a layer in this way.
            BinaryText::Hexadecimal
        } else {
            BinaryText::Base64
        }
    }

    fn columns(&self) -> InputColumns {
        let facts = ColumnFacts {
            sources: self.sources.iter().map(Arc::as_ref).collect(),
            stats: self.stats,
            before: self.before.map_or(&[][..], |shape| &shape.columns),
            infers_anew: self.infers_anew,
        };
        facts.columns()
    }

    /// Chooses the primary key: the column that has all ids, if its type is suitable, and otherwise
    /// a separate text or integer id.
    fn key(&self, columns: &[SchemaColumn]) -> TableKey {
        use ColumnType::{Decimal, Int16, Int32, Int64, Text, Uint64, Uuid};
        let stats = self.stats;
        let before = self.before.map(|shape| &shape.key);
        let declared_id_column = only(
            self.sources
                .iter()
                .map(|source| source.schema.as_ref()?.id_column.clone()),
        )
        .flatten();
        let kind_of = |name: &String| {
            columns
                .iter()
                .find(|column| column.name == *name)
                .map(|column| column.kind)
        };

        // `id_columns` is empty only without rows. The table then keeps the key that it has had.
        let has_rows = !stats.id_columns.is_empty();
        let id_column = if has_rows {
            only(&stats.id_columns).cloned().flatten()
        } else {
            match before {
                Some(TableKey::Column(name)) => Some(name.clone()),
                Some(key) => return key.clone(),
                None => declared_id_column.clone(),
            }
        };
        let key_column = id_column.filter(|name| match kind_of(name) {
            Some(Decimal | Uint64) => !stats.has_text_ids,
            kind => matches!(kind, Some(Int16 | Int32 | Int64 | Text | Uuid)),
        });

        if let Some(name) = key_column {
            TableKey::Column(name)
        } else if stats.has_text_ids || (before == Some(&TableKey::Text) && !self.infers_anew) {
            TableKey::Text
        } else {
            // The separate id takes the name of the source's key, unless a column has that.
            TableKey::Whole(declared_id_column.filter(|name| kind_of(name).is_none()))
        }
    }
}

/// Describes the breaking changes of a table against the schema `before`: lost columns,
/// incompatible types, and changes of the ids or the geometry column. The `excused` columns may
/// have any type.
pub(crate) fn breaks(
    before: &TableShape,
    table: &ReleasedTable,
    excused: &[String],
    conflicts: &TypeConflicts,
) -> Vec<String> {
    let now = &table.schema;
    let mut causes = Vec::new();
    for old @ SchemaColumn { name, .. } in &before.columns {
        let is_respelled =
            |new: &SchemaColumn| differ_in_case(&new.name, name) && !before.columns.contains(new);
        match now.column(name) {
            // A column without values may change the case of its name, because no value is lost.
            None if old.kind == ColumnType::Null && now.columns.iter().any(is_respelled) => {}
            None if table.rules.withholds(name) => causes.push(format!(
                "the column {name:?} is left out by the choice of columns"
            )),
            None => causes.push(format!("the column {name:?} is missing")),
            Some(now)
                if !keeps(&old.typed().kind, &now.typed().kind) && !excused.contains(name) =>
            {
                causes.push(conflicts.describe(old, now))
            }
            Some(_) => {}
        }
    }

    if matches!(
        (&before.key, &now.key),
        (TableKey::Whole(_), TableKey::Text)
    ) {
        causes.push("the ids were whole numbers, and are texts".to_owned());
    }
    causes.extend(geometry_breaks(before, now));
    causes
}

/// Describes the breaking changes of the geometry column: its presence, CRS, edges and type.
fn geometry_breaks(before: &TableShape, now: &TableShape) -> Vec<String> {
    if before.lacks_geometry != now.lacks_geometry {
        let cause = if now.lacks_geometry {
            "the geometries are missing"
        } else {
            "it had no geometries, and has some"
        };
        return vec![cause.to_owned()];
    }

    let mut causes = Vec::new();
    let old = &before.system;
    let new = &now.system;
    // Earlier versions of geoclaim recorded only the EPSG code, so a new definition of it is no change.
    if old.epsg != new.epsg || !(old.is_plain() || old.is_same(new)) {
        let other = if old.to_string() == new.to_string() {
            "another definition of "
        } else {
            ""
        };
        causes.push(format!(
            "the coordinates were in {old}, and are in {other}{new}"
        ));
    }

    if before.edges.is_some() && now.edges.is_none() {
        causes.push("the edges were geodesic, and are straight".to_owned());
    }
    if let (Some(old), Some(new)) = (&before.geometry_type, &now.geometry_type)
        && GeometryKind::named(old).map(family) != GeometryKind::named(new).map(family)
    {
        causes.push(format!(
            "the geometries were of the type {old}, and are of the type {new}"
        ));
    }
    causes
}
