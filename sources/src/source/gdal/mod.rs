//! Reads other formats through the programs of GDAL: `ogrinfo` describes the layers, and `ogr2ogr`
//! copies one into a temporary GeoPackage, which keeps the types of its values.

mod installation;
mod program;
mod shapefile;
mod summary;

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, UNIX_EPOCH},
};

use geoclaim_common::Message;
use geoclaim_geometry::system::{NO_CODE, ReferenceSystem};
use tempfile::TempDir;

pub(super) use shapefile::ShapefileFacts;

use super::{
    FileOptions, Opening,
    gpkg::{GpkgSnapshot, GpkgTable, declared_key},
    names::extension,
};
use crate::{identity::IdRule, read::NoteKind};
use program::GdalRun;
use summary::LayerSummary;

/// Names in a temporary GeoPackage that no column of a user has.
const KEY: &str = "geoclaim_row_key";
const GEOMETRY: &str = "geoclaim_row_geometry";
const PLACEMARK_ID: &str = "geoclaim_placemark_id";

/// Layer of a dataset.
#[derive(Clone, Debug)]
pub(super) struct GdalLayer {
    /// Name by which a user selects it.
    pub(super) name: String,
    dataset: PathBuf,
    /// Whether the dataset has no other layer.
    is_alone: bool,
    summary: LayerSummary,
    /// Result of [`file_state`] before the layer was first read.
    state_before_reading: FileState,
}

/// Sizes and times of the files of a dataset.
pub(super) type FileState = Vec<(u64, Option<Duration>)>;

/// A run of `ogr2ogr`, and the table if it has made one.
type CopyRun = (GdalRun, Result<GpkgTable, Message>);

/// Layer in a temporary GeoPackage.
pub(super) struct LayerCopy {
    pub(super) table: GpkgTable,
    /// Whether the file has a number for each feature. Otherwise, the keys count its rows.
    pub(super) has_stored_keys: bool,
    /// Whether a null stands for an absent value.
    pub(super) omits_nulls: bool,
    pub(super) shapefile: Option<ShapefileFacts>,
    pub(super) geometry_name: Option<String>,
    pub(super) converter: GeometryConverter,
}

/// Lets GDAL convert the geometries of a layer.
#[derive(Debug)]
pub(super) struct GeometryConverter {
    layer: GdalLayer,
    directory: PathBuf,
    as_areas: bool,
}

/// Returns the layers of a dataset. `format` is its name for messages.
pub(super) fn layers(dataset: &Path, format: &str) -> Result<Vec<GdalLayer>, Message> {
    let mut command = program::command("ogrinfo");
    command
        .args(["-ro", "-so", "-al", "-nomd", "-noextent"])
        .arg(dataset);
    // Otherwise, a damaged layer would look like an empty one.
    let run = GdalRun::execute(&mut command)
        .and_then(|run| run.check().map(|()| run))
        .map_err(|cause| message!("it is a {format}, and {cause}"))?;

    let summaries = LayerSummary::parse_all(&run.output);
    let is_alone = summaries.len() == 1;
    let mut layers: Vec<_> = summaries
        .into_iter()
        .map(|summary| GdalLayer {
            name: summary.name.clone(),
            dataset: dataset.to_owned(),
            is_alone,
            summary,
            state_before_reading: Vec::new(),
        })
        .collect();
    // An error proposes the first layer, so empty ones go last.
    layers.sort_by_key(|layer| layer.summary.features == Some(0));
    Ok(layers)
}

/// Returns the WKT of a CRS that has a code or PROJJSON. Version 1 comes first, because all programs read it.
pub(super) fn wkt_of(crs: &str) -> Option<String> {
    ["wkt1", "wkt2"].into_iter().find_map(|version| {
        let mut command = program::command("gdalsrsinfo");
        command.args(["--single-line", "-o", version, crs]);
        let run = GdalRun::execute(&mut command).ok()?;
        (run.has_succeeded && run.output.contains('[')).then_some(run.output)
    })
}

/// Returns the sizes and times of a file with its write-ahead log and its `.dbf` file, or of the files
/// in a folder. Empty ones do not count.
pub(super) fn file_state(dataset: &Path) -> FileState {
    let mut files = vec![
        dataset.to_owned(),
        geoclaim_common::sqlite::log_of(dataset),
        dataset.with_extension("dbf"),
    ];
    let entries = dataset.read_dir().into_iter().flatten().flatten();
    files.extend(
        entries
            .map(|entry| entry.path())
            .filter(|path| extension(path) != "lock"),
    );
    files.sort();

    files
        .iter()
        .filter_map(|file| file.metadata().ok())
        .filter(|metadata| metadata.is_file() && metadata.len() > 0)
        .map(|metadata| {
            let modified = metadata
                .modified()
                .ok()
                .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            (metadata.len(), modified)
        })
        .collect()
}

impl GdalLayer {
    pub(super) fn has_geometry(&self) -> bool {
        self.summary.geometry_columns > 0
    }

    /// Returns a layer of a GeoPackage, without starting GDAL.
    pub(super) fn of_geopackage(file: &Path, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            dataset: file.to_owned(),
            is_alone: false,
            summary: LayerSummary::default(),
            state_before_reading: file_state(file),
        }
    }

    pub(super) fn converter(self, options: &FileOptions, opening: &Opening) -> GeometryConverter {
        GeometryConverter {
            layer: self,
            directory: opening.spool.directory.clone(),
            as_areas: options.as_areas,
        }
    }

    /// Copies the layer unchanged into a temporary GeoPackage. Fails if GDAL has lost rows or
    /// values.
    pub(super) fn copy_to_geopackage(
        mut self,
        options: &FileOptions,
        opening: &Opening,
    ) -> Result<LayerCopy, Message> {
        self.state_before_reading = file_state(&self.dataset);
        let suffix = extension(&self.dataset);
        let mut shapefile = if suffix == "shp" {
            Some(ShapefileFacts::read(&self.dataset, options.as_areas)?)
        } else {
            None
        };
        let (run, table) = self.run_ogr2ogr(&opening.spool.directory, |command| {
            if let Some(encoding) = &options.encoding {
                command.args(["--config", "SHAPE_ENCODING", encoding]);
            }
            // Only newer versions of GDAL give KML this column, and they invent its values if the
            // file has none.
            if opening.run.id_rule != IdRule::Property("id".to_owned()) {
                command.args(["--config", "LIBKML_ID_FIELD", PLACEMARK_ID]);
            }
        })?;

        match (run.check(), &mut shapefile) {
            // If only single shapes are damaged, only their rows are rejected.
            (Err(cause), Some(shapefile)) if run.has_lost_only_shapes() => {
                shapefile.record_loss(cause)
            }
            (checked, _) => checked?,
        }
        if run
            .warnings()
            .any(|warning| warning.contains("List type for field"))
        {
            return Err(message!(
                "it has lists, which this GDAL cannot copy; hint: convert it with ogr2ogr -preserve_fid FILE.geojson FILE"
            ));
        }
        let mut table = table?;
        let rows = table.aggregate_integer("count(*)")?.unsigned_abs();
        // The count of a Shapefile includes its deleted rows.
        if shapefile.is_none()
            && let Some(expected) = self.summary.features
            && rows < expected
        {
            return Err(message!(
                "GDAL has converted {rows} of {expected} features; hint: write the file again with ogr2ogr, and check it"
            ));
        }

        self.report_warnings(&run, opening);
        self.restore_description(&mut table, &run, opening);

        // GDAL's GeoJSON has no member for an unset value, and ids from the content must stay the
        // same.
        let has_unset =
            ["fgb", "tab", "mif"].contains(&&*suffix) && opening.run.id_rule == IdRule::Content;
        Ok(LayerCopy {
            table,
            has_stored_keys: self.summary.key.is_some(),
            omits_nulls: has_unset || ["kml", "gpx"].contains(&&*suffix),
            shapefile,
            geometry_name: self.summary.geometry_name.clone(),
            converter: self.converter(options, opening),
        })
    }

    fn report_warnings(&self, run: &GdalRun, opening: &Opening) {
        for warning in run.warnings() {
            opening.notes.add(NoteKind::Converter, warning);
        }
        if self.summary.geometry_columns > 1 {
            let name = &opening.name;
            let choice =
                format!("{name} has several geometry columns, and only the first is taken");
            opening.note_choice(choice);
        }
    }

    /// Gives a copy the CRS, the column names, the widths and the key that the layer has in its source.
    fn restore_description(&self, table: &mut GpkgTable, run: &GdalRun, opening: &Opening) {
        let suffix = extension(&self.dataset);
        // Some versions of GDAL write this for any layer without a CRS.
        let has_prj = suffix == "shp" && self.dataset.with_extension("prj").is_file();
        if table.system == ReferenceSystem::cartesian() && suffix != "gpkg" && !has_prj {
            table.system = ReferenceSystem::of_code(NO_CODE);
        }

        table
            .columns
            .retain(|column| column.stored_name != PLACEMARK_ID);
        for column in &mut table.columns {
            column.schema.name = run.original_name(&column.stored_name).to_owned();
        }
        table.widths.clone_from(&self.summary.widths);

        if opening.run.wants_batches
            && ["gpkg", "sqlite", "db"].contains(&&*suffix)
            && let Ok(snapshot) = GpkgSnapshot::open(&self.dataset)
        {
            // Only GDAL can describe a view with its functions, and a view has no key.
            table.declared_key = declared_key(&snapshot.lend(), &self.name).unwrap_or_default();
        }
        table.key_name = self.summary.key.as_deref().unwrap_or(KEY).to_owned();
    }

    /// Copies the layer into a temporary GeoPackage in `directory`. Returns the run of `ogr2ogr`,
    /// which the caller must check, and the table if there is one.
    fn run_ogr2ogr(
        &self,
        directory: &Path,
        add_options: impl Fn(&mut Command),
    ) -> Result<CopyRun, Message> {
        let folder = temporary_folder(directory)?;
        let file = folder.path().join("layer.gpkg");

        let mut command = copy_command();
        add_options(&mut command);
        command.arg(&file).arg(&self.dataset);
        if !self.is_alone && self.name.starts_with(['-', '@']) {
            // The name would be an option. The SQL of GDAL escapes with a backslash.
            let name = self.name.replace('\\', "\\\\").replace('"', "\\\"");
            command.args([
                "-dialect",
                "OGRSQL",
                "-sql",
                &format!("SELECT * FROM \"{name}\""),
            ]);
        } else if !self.is_alone {
            command.arg(&self.name);
        }

        let run = GdalRun::execute(&mut command)?;
        let table = GpkgSnapshot::open_temporary(&file, folder)
            .and_then(|snapshot| GpkgTable::open(snapshot.lend(), "layer"))
            .and_then(|table| table.ok_or_else(|| message!("GDAL has written no table")));
        Ok((run, table))
    }
}

fn temporary_folder(directory: &Path) -> Result<TempDir, Message> {
    std::path::absolute(directory)
        .and_then(|parent| TempDir::with_prefix_in("geoclaim-", parent))
        .map_err(|error| {
            let problem = message!(
                "no temporary folder can be made in {}: {error}; hint: name another directory",
                directory.display()
            );
            geoclaim_common::Setting::SpoolDirectory.after(problem)
        })
}

/// Returns `ogr2ogr` with the options that each copy into a temporary GeoPackage has.
fn copy_command() -> Command {
    let mut command = program::command("ogr2ogr");
    command.args(["-f", "GPKG", "-nln", "layer", "-preserve_fid"]);
    command.args(["-forceNullable", "-unsetDefault", "-unsetFieldWidth"]);
    for option in [
        &format!("FID={KEY}"),
        &format!("GEOMETRY_NAME={GEOMETRY}"),
        "SPATIAL_INDEX=NO",
    ] {
        command.args(["-lco", option]);
    }

    // GDAL's Arrow API would give all values of a column the same time zone.
    for option in [
        ["OGR2OGR_USE_ARROW_API", "NO"],
        ["OGR_SQLITE_SYNCHRONOUS", "OFF"],
        ["OGR_SQLITE_JOURNAL", "MEMORY"],
    ] {
        command.arg("--config").args(option);
    }
    command
}

impl GeometryConverter {
    /// Returns a table with the geometries without curves, and with `to_wgs84` in WGS 84. It lacks those
    /// that GDAL cannot convert.
    pub(super) fn convert(&self, to_wgs84: bool) -> Result<GpkgTable, Message> {
        let skips_failures = false;
        let (mut run, mut table) = self.copy(to_wgs84, skips_failures)?;
        if !run.has_succeeded {
            // This is slow: each row gets a transaction.
            let skips_failures = true;
            (run, table) = self.copy(to_wgs84, skips_failures)?;
        }

        // With `-skipfailures`, errors about single rows are expected. They count only if the whole
        // run has failed.
        if !run.has_succeeded || table.is_err() {
            run.check()?;
        }
        if file_state(&self.layer.dataset) != self.layer.state_before_reading {
            return Err(message!(
                "it was changed while GDAL read it; hint: publish it again"
            ));
        }
        table
    }

    /// Copies only the geometries, with curves converted to lines. With `skips_failures`, GDAL
    /// leaves out the rows that it cannot convert.
    fn copy(&self, to_wgs84: bool, skips_failures: bool) -> Result<CopyRun, Message> {
        let copied = self.layer.run_ogr2ogr(&self.directory, |command| {
            // An empty `-select` leaves out all attribute columns.
            command.args(["-nlt", "CONVERT_TO_LINEAR", "-select", ""]);
            if to_wgs84 {
                command.args(["-t_srs", "EPSG:4326"]);
            }
            if to_wgs84 && self.as_areas {
                // In metres or feet. This adds no position to degrees.
                command.args(["-segmentize", "1000"]);
            }
            if skips_failures {
                command.arg("-skipfailures");
            }
        });

        let reason = if to_wgs84 {
            "it is not in WGS 84"
        } else {
            "it has curves"
        };
        copied.map_err(|cause| message!("{reason}, and {cause}"))
    }
}
