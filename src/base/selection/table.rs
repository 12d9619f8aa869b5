//! Which rows and columns of a table a job wants, and in which reference system.

use std::{fmt, str::FromStr};

use geoclaim_common::{
    Fault, FeatureFilter, Setting,
    schema::{ColumnType, SchemaColumn, no_such_column},
};
use geoclaim_geometry::{
    geojson::Epsg,
    reproject,
    system::{ReferenceSystem, WGS_84},
};
use geoclaim_table::{TableKey, TableShape};
use serde::{Deserialize, Serialize};

/// Reference system of a copy or an export. Its text is `source`, or a name such as `EPSG:2056`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TargetCrs {
    /// That of the dataset, with exactly its coordinates.
    Source,
    /// A system with this EPSG code. Unless the dataset has it, it must be one that geoclaim can transform.
    Epsg(u16),
}

/// What a job takes of the features in its areas. Copies store it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableChoice {
    pub(crate) filter: Option<FeatureFilter>,
    pub(crate) columns: Option<Vec<String>>,
    /// `None` for the system of the source.
    pub(crate) epsg: Option<u16>,
}

impl TargetCrs {
    pub(crate) fn code(self) -> Option<u16> {
        match self {
            Self::Source => None,
            Self::Epsg(code) => Some(code),
        }
    }
}

/// Returns the names under which copies show the ids of a table that has them in no column.
fn id_columns(shape: &TableShape) -> Vec<SchemaColumn> {
    match &shape.key {
        TableKey::Column(_) => Vec::new(),
        TableKey::Text => vec![SchemaColumn::new("id", ColumnType::Text)],
        TableKey::Whole(name) => {
            let names = name.as_deref().into_iter().chain(["id", "fid"]);
            names
                .map(|it| SchemaColumn::new(it, ColumnType::Int64))
                .collect()
        }
    }
}

/// Checks a filter against the columns of a dataset, and returns it for that dataset.
pub(crate) fn filter_for(
    filter: &FeatureFilter,
    shape: &TableShape,
) -> Result<FeatureFilter, Fault> {
    filter.for_table(&shape.columns, &id_columns(shape), shape.binary)
}

impl TableChoice {
    /// Checks the choice against a dataset. Returns it with all that the dataset decides, and the shape of its result.
    pub(crate) fn of_dataset(
        &self,
        source: &TableShape,
        is_clipping: bool,
    ) -> Result<(Self, TableShape), Fault> {
        let mut shape = source.clone();
        let epsg = self.epsg.filter(|_| !source.lacks_geometry);
        if epsg.is_some_and(|it| it != source.system.epsg) {
            self.system()?;
            source.system.check_transformable().map_err(|cause| {
                Fault::configuration(format!("{cause}; hint: keep the CRS of the dataset, and transform the result with ogr2ogr -t_srs")).about(Setting::ToCrs)
            })?;
            shape = TableShape {
                measures: shape.measures,
                ..shape.straight()
            };
        }
        shape.system = epsg.map_or(shape.system, ReferenceSystem::of_code);
        if let Some(names) = &self.columns {
            let key = match &source.key {
                TableKey::Column(name) if !names.contains(name) => Some(name),
                _ => None,
            };
            shape.columns.clear();
            for name in key.into_iter().chain(names) {
                match source.column(name) {
                    Some(column) if shape.columns.contains(column) => {}
                    Some(column) => shape.columns.push(column.clone()),
                    // Each table has these.
                    None if matches!(&**name, "" | "geom" | "geometry")
                        || source.geometry_name.as_ref() == Some(name)
                        || id_columns(source).iter().any(|it| it.name == *name) => {}
                    None => {
                        let cause = no_such_column(name, &source.columns);
                        return Err(Fault::configuration(format!(
                            "cannot choose the columns: {cause}; hint: name only columns that it has"
                        )));
                    }
                }
            }
        }
        let chosen = Self {
            filter: self
                .filter
                .as_ref()
                .map(|it| filter_for(it, source))
                .transpose()?,
            columns: self
                .columns
                .as_ref()
                .map(|_| shape.columns.iter().map(|it| it.name.clone()).collect()),
            epsg: Some(shape.system.epsg),
        };
        Ok((
            chosen,
            if is_clipping && !source.lacks_geometry {
                shape.clipped()
            } else {
                shape
            },
        ))
    }

    /// Returns the chosen system, unless that is WGS 84.
    pub(crate) fn system(&self) -> Result<Option<Epsg>, Fault> {
        self.epsg
            .map_or(Ok(None), |code| accepted(&Epsg(code).to_string()))
    }
}

fn accepted(name: &str) -> Result<Option<Epsg>, Fault> {
    reproject::named(name).map_err(|why| {
        Fault::configuration(format!(
            "{why}; hint: choose another CRS, or transform the result with ogr2ogr -t_srs"
        ))
    })
}

impl FromStr for TargetCrs {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        match text {
            "source" => Ok(Self::Source),
            // A dataset can have a system that geoclaim cannot transform.
            _ => {
                let has_definition = |code: &Option<Epsg>| {
                    code.is_some_and(|it| ReferenceSystem::of_code(it.0).wkt().is_some())
                };
                let code = accepted(text).or_else(|fault| {
                    reproject::code(text)
                        .ok()
                        .filter(has_definition)
                        .ok_or(fault)
                })?;
                Ok(Self::Epsg(code.map_or(WGS_84, |it| it.0)))
            }
        }
    }
}

impl fmt::Display for TargetCrs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source => f.write_str("source"),
            Self::Epsg(code) => Epsg(*code).fmt(f),
        }
    }
}
