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
        let name = self.name.clone();
        let id_rule = self.run.id_rule.clone();
        self.purpose = Purpose::Schema;
        let bodies = self.bodies(options, notes);
        let (mut schema, has_types) = bodies.declared().unwrap_or_default();
        match id_rule {
            IdRule::Property(column) => schema.id_column = Some(column),
            IdRule::Properties(_) => schema.id_column = None,
            _ => {}
        }
        if has_types {
            return Ok(schema);
        }

        let mut survey = FeatureSurvey::default();
        for body in bodies {
            body.and_then(|mut body| body.accept(notes, |raw, crs| survey.add(raw, crs)))
                .map_err(|problem| {
                    let location = at(&name, &problem.place);
                    Fault::malformed(message!("cannot read {location}: {}", problem.problem))
                })?;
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
    crs_codes: BTreeSet<Option<String>>,
}

impl FeatureSurvey {
    /// Records the properties, the geometry type and the CRS of a feature.
    fn add(&mut self, raw: &RawBody, crs: BodyCrs) -> Result<(), ReadProblem> {
        let body = &*raw.bytes;
        let mut heights = Heights(false);
        let options = ScanOptions::for_crs(crs);
        let members = scan(body, &options, &mut heights).map_err(|error| raw.problem(&error))?;

        if let Some(properties) = members.properties {
            self.properties
                .add(&String::from_utf8_lossy(&body[properties]));
        }
        // A body without a member `geometry` can be a bare geometry.
        let kind = member(body, members.geometry.unwrap_or(0..body.len()), "type")
            .map(|range| String::from_utf8_lossy(&body[range]));
        if let Some(kind) = kind.filter(|kind| !kind.contains("Feature")) {
            let z = if heights.0 { " Z" } else { "" };
            self.geometry_types
                .insert(format!("{}{z}", kind.trim_matches('"')));
            self.crs_codes.insert(match crs {
                BodyCrs::Epsg(epsg) => Some(epsg.to_string()),
                _ => None,
            });
        }
        Ok(())
    }

    /// Completes the `schema` that the source declares with the inferred column types, geometry
    /// type and CRS. A declared column type or CRS wins.
    fn complete(self, mut schema: Schema) -> Schema {
        let columns: Vec<_> = self
            .properties
            .columns()
            .into_iter()
            .map(|inferred| {
                schema
                    .columns
                    .iter()
                    .find(|declared| {
                        declared.name == inferred.name && declared.kind != ColumnType::Null
                    })
                    .cloned()
                    .unwrap_or_else(|| SchemaColumn::of(inferred))
            })
            .collect();
        if !columns.is_empty() {
            schema.columns = columns;
        }

        schema.geometry_type = only(self.geometry_types);
        let inferred_crs =
            only(self.crs_codes).map(|code| code.unwrap_or_else(|| "EPSG:4326".to_owned()));
        schema.crs = schema.crs.or(inferred_crs);
        schema
    }
}

/// Returns the element of a set that has exactly one.
fn only<T: Ord>(mut set: BTreeSet<T>) -> Option<T> {
    if set.len() == 1 {
        set.pop_first()
    } else {
        None
    }
}

/// Visitor that finds whether a position has a height.
struct Heights(bool);

impl Visitor for Heights {
    fn position(&mut self, position: Position) {
        self.0 |= position.z.is_some();
    }
}
