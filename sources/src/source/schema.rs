//! Finds the schema of a source: the one that a table declares, or the one that all features show.

use std::collections::BTreeSet;

use geoclaim_common::{
    Fault,
    schema::{ColumnType, Schema, SchemaColumn},
    values::PropertySurvey,
};
use geoclaim_geometry::geojson::{BodyCrs, Position, ScanOptions, Visitor, member, scan};

use super::{Purpose, Source};
use crate::{
    identity::IdRule,
    read::{InputNotes, RawBody, ReadOptions, ReadProblem, at},
};

impl Source {
    /// Returns the schema of the source, with the columns that are chosen. Blocks.
    ///
    /// GeoJSON and CSV declare no types, so all their features are read. Each column then has the
    /// narrowest type that changes none of its values. What is changed or left out is added to `notes`.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Malformed`] with the first problem of the source.
    pub fn schema(mut self, options: ReadOptions, notes: &InputNotes) -> Result<Schema, Fault> {
        let (name, id_rule) = (self.name.clone(), self.run.id_rule.clone());
        let cannot = |it: ReadProblem| {
            let place = at(&name, &it.place);
            Fault::malformed(format!("cannot read {place}: {}", it.problem))
        };
        self.purpose = Purpose::Schema;
        let bodies = self.bodies(options, notes);
        let (mut schema, has_types) = bodies.declared().unwrap_or_default();
        match id_rule {
            IdRule::Property(name) => schema.id_column = Some(name),
            IdRule::Properties(_) => schema.id_column = None,
            _ => {}
        }
        if has_types {
            return Ok(schema);
        }
        let mut survey = FeatureSurvey::default();
        for body in bodies {
            let added = body.and_then(|mut it| it.accept(notes, |raw, crs| survey.add(raw, crs)));
            added.map_err(cannot)?;
        }
        Ok(survey.complete(schema))
    }
}

/// What the features so far have.
#[derive(Default)]
struct FeatureSurvey {
    properties: PropertySurvey,
    geometry_types: BTreeSet<String>,
    /// `None` stands for WGS 84.
    systems: BTreeSet<Option<String>>,
}

impl FeatureSurvey {
    fn add(&mut self, raw: &RawBody, crs: BodyCrs) -> Result<(), ReadProblem> {
        let (body, mut heights) = (&*raw.bytes, Heights(false));
        let options = ScanOptions::for_crs(crs);
        let members = scan(body, &options, &mut heights).map_err(|error| raw.problem(&error))?;
        let text = |at: std::ops::Range<usize>| String::from_utf8_lossy(&body[at]);
        if let Some(properties) = members.properties {
            self.properties.add(&text(properties));
        }
        let kind = member(body, members.geometry.unwrap_or(0..body.len()), "type").map(text);
        if let Some(kind) = kind.filter(|kind| !kind.contains("Feature")) {
            let z = if heights.0 { " Z" } else { "" };
            self.geometry_types
                .insert(format!("{}{z}", kind.trim_matches('"')));
            self.systems.insert(match crs {
                BodyCrs::Epsg(epsg) => Some(epsg.to_string()),
                _ => None,
            });
        }
        Ok(())
    }

    /// Adds what was inferred to what the source has declared.
    fn complete(self, mut schema: Schema) -> Schema {
        let declared = |name: &str| {
            let is_it = |it: &&SchemaColumn| it.name == name && it.kind != ColumnType::Null;
            schema.columns.iter().find(is_it).cloned()
        };
        let columns = self.properties.columns().into_iter();
        let columns = Vec::from_iter(
            columns.map(|it| declared(&it.name).unwrap_or_else(|| SchemaColumn::of(it))),
        );
        if !columns.is_empty() {
            schema.columns = columns;
        }
        schema.geometry_type = only(self.geometry_types);
        let found = only(self.systems).map(|code| code.unwrap_or_else(|| "EPSG:4326".to_owned()));
        schema.crs = schema.crs.or(found);
        schema
    }
}

fn only<T: Ord>(mut all: BTreeSet<T>) -> Option<T> {
    all.pop_first().filter(|_| all.is_empty())
}

/// Visitor that finds whether a position has a height.
struct Heights(bool);

impl Visitor for Heights {
    fn position(&mut self, position: Position) {
        self.0 |= position.z.is_some();
    }
}
