//! Which rows and columns of a table a job wants, and in which CRS.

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

/// CRS of a copy or an export. Its text is `source`, or a name such as `EPSG:2056`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TargetCrs {
    /// That of the dataset, with exactly its coordinates.
    Source,
    /// A CRS with this EPSG code. Unless the dataset has it, it must be one that geoclaim can transform.
    Epsg(u16),
}

/// What a job takes of the features in its areas. Copies store it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableChoice {
    pub(crate) filter: Option<FeatureFilter>,
    pub(crate) columns: Option<Vec<String>>,
    /// `None` for the CRS of the source.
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
fn id_columns(schema: &TableShape) -> Vec<SchemaColumn> {
    match &schema.key {
        TableKey::Column(_) => Vec::new(),
        TableKey::Text => vec![SchemaColumn::new("id", ColumnType::Text)],
        TableKey::Whole(name) => name
            .as_deref()
            .into_iter()
            .chain(["id", "fid"])
            .map(|name| SchemaColumn::new(name, ColumnType::Int64))
            .collect(),
    }
}

/// Checks a filter against the columns of a dataset, and returns it for that dataset.
pub(crate) fn filter_for(
    filter: &FeatureFilter,
    schema: &TableShape,
) -> Result<FeatureFilter, Fault> {
    filter.for_table(&schema.columns, &id_columns(schema), schema.binary)
}

/// Returns the columns with these names, after the one with the ids unless that is among them.
fn chosen_columns(names: &[String], source: &TableShape) -> Result<Vec<SchemaColumn>, Fault> {
    let key = match &source.key {
        TableKey::Column(name) if !names.contains(name) => Some(name),
        _ => None,
    };

    let mut columns = Vec::new();
    for name in key.into_iter().chain(names) {
        match source.column(name) {
            Some(column) if columns.contains(column) => {}
            Some(column) => columns.push(column.clone()),
            None if is_geometry_or_id(name, source) => {}
            None => {
                let cause = no_such_column(name, &source.columns);
                return Err(Fault::configuration(message!(
                    "cannot choose the columns: {cause}; hint: name only columns that it has"
                )));
            }
        }
    }
    Ok(columns)
}

/// Returns whether a name stands for the geometry or the ids, which each result has anyway.
fn is_geometry_or_id(name: &str, schema: &TableShape) -> bool {
    matches!(name, "" | "geom" | "geometry")
        || schema.geometry_name.as_deref() == Some(name)
        || id_columns(schema).iter().any(|column| column.name == name)
}

impl TableChoice {
    /// Validates the filter, the columns and the CRS against the schema of a dataset. Returns the choice with
    /// its filter bound and its CRS and columns resolved, and the schema of the result.
    pub(crate) fn of_dataset(
        &self,
        source: &TableShape,
        is_clipping: bool,
    ) -> Result<(Self, TableShape), Fault> {
        let mut schema = source.clone();
        // A table without geometry has nothing to transform, so it ignores the chosen CRS.
        let epsg = if source.lacks_geometry {
            None
        } else {
            self.epsg
        };
        if epsg.is_some_and(|code| code != source.system.epsg) {
            // This fails if geoclaim cannot transform to the target CRS.
            self.system()?;
            source.system.check_transformable().map_err(|cause| {
                Fault::configuration(message!("{cause}; hint: keep the CRS of the dataset, and transform the result with ogr2ogr -t_srs")).about(Setting::ToCrs)
            })?;
            schema = TableShape {
                measures: schema.measures,
                ..schema.straight()
            };
        }
        schema.system = epsg.map_or(schema.system, ReferenceSystem::of_code);

        let mut chosen = Self {
            filter: None,
            columns: None,
            epsg: Some(schema.system.epsg),
        };
        if let Some(names) = &self.columns {
            schema.columns = chosen_columns(names, source)?;
            chosen.columns = Some(
                schema
                    .columns
                    .iter()
                    .map(|column| column.name.clone())
                    .collect(),
            );
        }
        if let Some(filter) = &self.filter {
            chosen.filter = Some(filter_for(filter, source)?);
        }

        if is_clipping && !source.lacks_geometry {
            schema = schema.clipped();
        }
        Ok((chosen, schema))
    }

    /// Returns the chosen CRS, unless that is WGS 84.
    pub(crate) fn system(&self) -> Result<Option<Epsg>, Fault> {
        self.epsg.map_or(Ok(None), |code| {
            parse_transformable_crs(&Epsg(code).to_string())
        })
    }
}

/// Parses the name of a CRS that geoclaim can transform to; `None` for WGS 84.
fn parse_transformable_crs(name: &str) -> Result<Option<Epsg>, Fault> {
    reproject::named(name).map_err(|why| {
        Fault::configuration(message!(
            "{why}; hint: choose another CRS, or transform the result with ogr2ogr -t_srs"
        ))
    })
}

impl FromStr for TargetCrs {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        if text == "source" {
            return Ok(Self::Source);
        }
        match parse_transformable_crs(text) {
            Ok(Some(Epsg(code))) => Ok(Self::Epsg(code)),
            Ok(None) => Ok(Self::Epsg(WGS_84)),
            // A dataset can have a CRS that geoclaim cannot transform.
            Err(fault) => match reproject::code(text) {
                Ok(Some(Epsg(code))) if ReferenceSystem::of_code(code).wkt().is_some() => {
                    Ok(Self::Epsg(code))
                }
                _ => Err(fault),
            },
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
