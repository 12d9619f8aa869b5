//! Reads other formats through the programs of GDAL: `ogrinfo` describes the layers, and `ogr2ogr`
//! converts one.

mod conversion;
mod summary;

use std::{
    ffi::{OsStr, OsString},
    io,
    process::{Command, Stdio},
};

use geoclaim_geometry::{geojson::BodyCrs, reproject};

use super::{FileOptions, OpenedText, Opening, Source, TableFacts};
use crate::{identity::IdRule, read::NoteKind};
use conversion::Conversion;
use summary::LayerSummary;

/// Layer with geometries.
#[derive(Debug)]
pub(super) struct GdalLayer {
    /// Name by which a user selects it.
    pub(super) name: String,
    dataset: OsString,
    summary: LayerSummary,
}

/// Returns the layers of a dataset that have geometries. `format` is its name for messages.
pub(super) fn layers(dataset: &OsStr, format: &str) -> Result<Vec<GdalLayer>, String> {
    let text = ogrinfo(dataset, &["-so", "-al", "-nomd", "-noextent"]);
    let text = text.map_err(|cause| format!("it is a {format}, and {cause}"))?;
    let layers = LayerSummary::all(&text).into_iter();
    let layers = layers.filter(|summary| !summary.geometry_types.is_empty());
    let layer = |summary: LayerSummary| GdalLayer {
        name: summary.name.clone(),
        dataset: dataset.to_owned(),
        summary,
    };
    let mut layers = Vec::from_iter(layers.map(layer));
    // An error proposes the first.
    layers.sort_by_key(|layer| layer.summary.features == Some(0));
    Ok(layers)
}

/// Runs `ogrinfo`, and returns its output.
fn ogrinfo(dataset: &OsStr, options: &[&str]) -> Result<String, String> {
    let output = program("ogrinfo")
        .arg("-ro")
        .args(options)
        .arg(dataset)
        .output();
    let output = output.map_err(|error| not_started("ogrinfo", &error))?;
    let messages = String::from_utf8_lossy(&output.stderr);
    // Otherwise, a damaged layer would look like an empty one.
    match failure(&messages, output.status) {
        Some(cause) => Err(cause),
        None => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
    }
}

fn program(name: &str) -> Command {
    let mut command = Command::new(name);
    // These drivers would open the files and servers that a file names.
    command.args(["--config", "OGR_SKIP", "OGR_VRT,WFS,OAPIF,GML,NAS"]);
    command.stdin(Stdio::null());
    command
}

fn not_started(program: &str, error: &io::Error) -> String {
    format!(
        "{program} of GDAL cannot be started ({error}); install GDAL, for example with apt-get install gdal-bin"
    )
}

/// Returns the cause if a program has failed. After some errors, GDAL goes on and exits with 0.
fn failure(messages: &str, status: std::process::ExitStatus) -> Option<String> {
    let mut lines = messages.lines();
    let error = lines.clone().find(|line| line.starts_with("ERROR"));
    let ending = || {
        lines
            .next()
            .map_or_else(|| status.to_string(), str::to_owned)
    };
    let cause = error
        .map(str::to_owned)
        .or_else(|| (!status.success()).then(ending))?;
    Some(format!("GDAL fails: {cause}; check that the file is whole"))
}

impl GdalLayer {
    /// Returns the source with the features of the layer.
    pub(super) fn source(self, name: String, options: &FileOptions) -> Source {
        let as_areas = options.as_areas;
        Source::opened_by(name.clone(), move |opening| {
            self.open(&name, as_areas, opening)
                .map_err(io::Error::other)
        })
    }

    fn open(&self, name: &str, as_areas: bool, opening: &Opening) -> Result<OpenedText, String> {
        let summary = &self.summary;
        // GDAL would read the geometries alone, and every feature would lose its properties.
        if self.is_shapefile() && summary.columns.is_empty() && !as_areas {
            return Err("its .dbf file is missing or empty; copy that too, or convert the geometries alone with ogr2ogr FILE.gpkg FILE".to_owned());
        }
        let mut command = program("ogr2ogr");
        command.args(["-f", "GeoJSON"]);
        // With 17 figures, GDAL rounds numbers that end in many zeros or nines.
        for option in [
            "SIGNIFICANT_FIGURES=20",
            "WRITE_NON_FINITE_VALUES=YES",
            "AUTODETECT_JSON_STRINGS=NO",
        ] {
            command.args(["-lco", option]);
        }
        let crs = self.transformation(opening, &mut command)?;
        if as_areas {
            // In metres or feet. This adds no position to degrees.
            command.args(["-segmentize", "1000"]);
        }
        let has_id_column = !as_areas && !summary.stores_ids && self.has_unique_ids()?;
        // An export can number its rows anew. In a body, that number would look like a change.
        let needs_fid = match &opening.id_rule {
            IdRule::Member => true,
            IdRule::Property(name) => !summary.has_column(name),
            IdRule::Content => summary.stores_ids,
            IdRule::Index => false,
        };
        let uses_fid = needs_fid && !as_areas && !has_id_column;
        if uses_fid {
            command.arg("-preserve_fid");
        }
        command.arg("/vsistdout/").arg(&self.dataset);
        match summary.name.starts_with('-') {
            // The name would be an option.
            true => command.args(["-sql", &format!("SELECT * FROM {}", self.quoted_name())]),
            false => command.arg(&summary.name),
        };
        self.add_notes(name, uses_fid, opening);
        let notes = opening.notes.clone();
        // The count of a Shapefile includes its deleted rows.
        let expected = summary.features.filter(|_| !self.is_shapefile());
        let lines = Conversion::start(command, expected, has_id_column, notes)?;
        let has_all_rows = false;
        Ok(OpenedText::of_table(
            lines,
            TableFacts { crs, has_all_rows },
        ))
    }

    /// Lets GDAL transform a layer that has a reference system, because PROJ knows more of them.
    /// Returns the system of the output.
    fn transformation(&self, opening: &Opening, command: &mut Command) -> Result<BodyCrs, String> {
        let rule = opening.rule;
        let Some(wkt) = self.summary.crs.as_ref().filter(|_| !rule.ignores_names) else {
            // The member that GDAL writes is not read.
            return Ok(rule.declared);
        };
        if rule.is_declared {
            let code = reproject::code(wkt).map(|code| code.map_or(4326, |epsg| epsg.0));
            return rule.choose(code.ok().map(|code| format!("EPSG:{code}")).as_deref());
        }
        command.args(["-t_srs", "EPSG:4326"]);
        Ok(BodyCrs::Wgs84)
    }

    /// Returns whether the layer has a column `id` that tells all features apart.
    fn has_unique_ids(&self) -> Result<bool, String> {
        if !self.summary.has_column("id") {
            return Ok(false);
        }
        let query = format!(
            "SELECT COUNT(DISTINCT id), COUNT(*) FROM {}",
            self.quoted_name()
        );
        let answer = ogrinfo(&self.dataset, &["-q", "-dialect", "OGRSQL", "-sql", &query])?;
        let counts = Vec::from_iter(answer.lines().filter_map(|line| line.rsplit_once(" = ")));
        Ok(matches!(counts[..], [(_, distinct), (_, all)] if distinct == all))
    }

    fn is_shapefile(&self) -> bool {
        super::names::extension(self.dataset.as_ref()) == "shp"
    }

    fn quoted_name(&self) -> String {
        format!("\"{}\"", self.summary.name.replace('"', "\"\""))
    }

    /// Notes what the conversion changes. `uses_fid` is whether GDAL's number is the id.
    fn add_notes(&self, name: &str, uses_fid: bool, opening: &Opening) {
        let (summary, notes) = (&self.summary, &opening.notes);
        let has_type = |word| {
            summary
                .geometry_types
                .iter()
                .any(|kind| kind.contains(word))
        };
        // Of a layer with mixed types, only the tables of a GeoPackage tell.
        let declares = |rows: &str| {
            let layer = summary.name.replace('\'', "''");
            let query = format!("SELECT table_name FROM {rows} AND table_name = '{layer}'");
            let has_row = |answer: String| answer.contains("OGRFeature");
            summary.stores_ids
                && has_type("Unknown")
                && ogrinfo(&self.dataset, &["-q", "-sql", &query]).is_ok_and(has_row)
        };
        if has_type("Measured") || declares("gpkg_geometry_columns WHERE m > 0") {
            notes.add(NoteKind::Measures, name);
        }
        if ["Curve", "Circular", "Multi Surface"]
            .into_iter()
            .any(has_type)
            || declares("gpkg_extensions WHERE extension_name LIKE 'gpkg_geom_%'")
        {
            notes.add(NoteKind::Curves, name);
        }
        if summary.geometry_types.len() > 1 {
            let choice =
                format!("{name} has several geometry columns, and only the first is published");
            notes.add(NoteKind::Choice, choice);
        }
        if let Some((column, _)) = summary.columns.iter().find(|(_, kind)| kind == "Binary") {
            notes.add(
                NoteKind::BinaryColumn,
                format!("column {column:?} of {name}, in hexadecimal"),
            );
        }
        if uses_fid && !summary.stores_ids {
            notes.add(NoteKind::RowNumbers, name);
        } else if uses_fid && summary.has_column("id") {
            let choice = format!(
                "the features of {name} are identified by its primary key, and not by its column \"id\""
            );
            notes.add(
                NoteKind::Choice,
                geoclaim_common::Setting::IdRule.after(choice),
            );
        }
    }
}
