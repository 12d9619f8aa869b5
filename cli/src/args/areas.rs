//! The option `--aoi`: areas of interest.

use std::path::Path;

use clap::Args;
use geoclaim::{
    consumer::areas::{Area, AreaSet, parse_areas, parse_box},
    producer::read::other_format,
};

use crate::{failure::Failure, output::shell_word};

/// Reads the value of --aoi.
pub(crate) fn read_areas(aoi: &str) -> Result<Vec<Area>, Failure> {
    let wrong = |error: &dyn std::fmt::Display| {
        Failure::misuse(format!("cannot read --aoi {aoi}: {error}"))
    };
    match parse_box(aoi) {
        Some(area) => Ok(vec![area.map_err(|error| wrong(&error.problem))?]),
        None => {
            let text = std::fs::read(aoi).map_err(|error| {
                wrong(&format!(
                    "{error}; give an existing GeoJSON file, or a box WEST,SOUTH,EAST,NORTH"
                ))
            })?;
            if let Some(format) = other_format(&text) {
                let file = shell_word(aoi.as_ref());
                return Err(wrong(&format!(
                    "it is a {format}; convert it first:\n  ogr2ogr areas.geojson {file}"
                )));
            }
            parse_areas(&text).map_err(|error| wrong(&error))
        }
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct AreaArgs {
    /// Areas of interest: one box WEST,SOUTH,EAST,NORTH in degrees, or a GeoJSON file
    #[arg(
        long,
        value_name = "BOX|FILE",
        visible_alias = "bbox",
        allow_hyphen_values = true
    )]
    aoi: String,
}

impl AreaArgs {
    /// Reads all areas.
    pub(crate) fn read(&self) -> Result<Vec<Area>, Failure> {
        read_areas(&self.aoi)
    }

    /// Selects the areas with the given ids. No ids select all areas.
    pub(crate) fn select(&self, areas: Vec<Area>, ids: &[String]) -> Result<AreaSet, Failure> {
        if ids.is_empty() {
            return Ok(AreaSet::new(areas));
        }
        AreaSet::choose(areas, ids).map_err(|missing| {
            let missing = missing.join(", ");
            Failure::misuse(format!(
                "cannot use --areas-only: {} has no area {missing}; use ids of the file",
                self.aoi
            ))
        })
    }

    /// Returns the value of --aoi.
    pub(crate) fn text(&self) -> &str {
        &self.aoi
    }

    /// Returns the file of areas; `None` for a box.
    pub(crate) fn file(&self) -> Option<&Path> {
        parse_box(&self.aoi).is_none().then(|| Path::new(&self.aoi))
    }
}
