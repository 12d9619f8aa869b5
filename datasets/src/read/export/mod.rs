//! Writes features as GeoParquet or GeoJSON.
//!
//! The rows are first sorted in temporary files, and the resulting [`ExportTable`] writes them. Those of a dataset
//! have their types. Those of a stream get them then, because these are known only after the last feature.

#[cfg(feature = "gpkg")]
mod ahead;
mod columns;
#[cfg(feature = "gpkg")]
mod geopackage;
mod geoparquet;
mod partition;
mod partitioning;
mod table;

use std::{
    io::{self, BufWriter, Write},
    path::Path,
    sync::Arc,
};

use geoclaim_common::{Fault, clock::Stopwatch, platform};
use geoclaim_geometry::system::{NO_CODE, ReferenceSystem, WGS_84};
use geoclaim_shard::plumbing::{BoxedJob, Worker};
use geoclaim_table::{Destination, Losses};

use crate::{
    ReadJob, ReadReport, StateProgress, TargetCrs,
    read::{OpenedRead, PropertyForm, batches::feature_of_row},
    release::{ReleasedTable, straight_rows},
    topics::blocking,
};
pub use partition::TablePartition;
pub(crate) use table::TableSorter;
pub use table::{ExportTable, RowOrder, TableBuilder};

/// Format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExportFormat {
    /// GeoParquet 1.1, with a typed column for each property and a column with bounding boxes.
    GeoParquet,
    /// One GeoJSON feature collection.
    GeoJson,
    /// One GeoJSON feature on each line.
    GeoJsonLines,
}

impl ExportFormat {
    /// Returns the format that the extension of a file stands for.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](geoclaim_common::FaultKind::Configuration) for another extension.
    pub fn of_path(path: &Path) -> Result<Self, Fault> {
        let extension = path.extension().unwrap_or_default().to_string_lossy();
        match &*extension.to_lowercase() {
            "parquet" | "geoparquet" => Ok(Self::GeoParquet),
            "geojson" | "json" => Ok(Self::GeoJson),
            "geojsonl" | "geojsons" | "jsonl" | "ndjson" => Ok(Self::GeoJsonLines),
            _ => Err(Fault::configuration(message!(
                "cannot export to {}: its format is unknown; hint: end the name with .parquet, .gpkg, .geojson or .geojsonl; hint: for CSV or another format, convert such a file with ogr2ogr",
                path.display()
            ))),
        }
    }
}

impl ReadJob {
    /// Writes the features to a file, in the [format of its extension](ExportFormat::of_path), or with
    /// the extension `.gpkg` to a GeoPackage. That has all chosen tables of a dataset, each in its own CRS. The
    /// file appears, or replaces an older one, only when it is written to its end. If the report
    /// fails its [check](ReadReport::check), the file has the features that could be read.
    ///
    /// # Errors
    /// Returns an error if the topic or the store cannot be read, or the file cannot be written. Refuses to replace
    /// a GeoPackage that has other tables than those of the export.
    pub async fn export(self, path: impl AsRef<Path>) -> Result<ReadReport, Fault> {
        let path = path.as_ref().to_owned();
        #[cfg(feature = "gpkg")]
        if path
            .extension()
            .is_some_and(|extension| extension.eq_ignore_ascii_case("gpkg"))
        {
            return self.export_geopackage(path).await;
        }

        let format = ExportFormat::of_path(&path)?;
        let file = draft_of(&path)?;
        let order = match format {
            ExportFormat::GeoParquet => RowOrder::Place,
            _ => RowOrder::Id,
        };
        let (file, _, report) = self.write(format, order, file).await?;
        persist(file, &path)?;
        Ok(report)
    }

    /// Writes the features to `out`. Returns it, and the table, which can write them again.
    ///
    /// # Errors
    /// Returns an error if the topic or the store cannot be read, or `out` cannot be written.
    pub async fn write<W: Write + Send + 'static>(
        self,
        format: ExportFormat,
        order: RowOrder,
        mut out: W,
    ) -> Result<(W, ExportTable, ReadReport), Fault> {
        let started = Stopwatch::start();
        let progress = self.progress();
        let crs = self.crs;
        let opened = self.opened(crs).await?;
        let (table, mut report) = opened
            .read_sorted(order, Destination::GeoJson, crs, &progress)
            .await?;

        Worker::run(&progress, move |worker| {
            worker.begin("features written");
            worker.count_to(table.len());
            report.losses = table
                .write_counting(format, &mut out, &|rows| worker.count_many(rows))?
                .sentences();
            report.seconds = started.elapsed().as_secs_f64();
            Ok((out, table, report))
        })
        .await
    }
}

impl OpenedRead {
    /// Reads all features into a sorted table. Curved and geodesic edges become straight, unless the
    /// destination is a GeoPackage. `crs` must be the CRS that the read was opened with.
    #[inline(never)]
    fn read_sorted(
        self,
        order: RowOrder,
        destination: Destination,
        crs: Option<TargetCrs>,
        progress: &StateProgress,
    ) -> BoxedJob<'_, (ExportTable, ReadReport)> {
        Box::pin(async move {
            let released = self.table.clone();
            let form = released
                .as_ref()
                .map_or(PropertyForm::Text, PropertyForm::of);
            let columns = released
                .as_ref()
                .map(ReleasedTable::columns)
                .unwrap_or_default();
            let description = self.description().await?;
            let losses = self.losses(destination);
            let schema_to_straighten = match &released {
                Some(table) if destination != Destination::GeoPackage => Some(table.schema.clone()),
                _ => None,
            };

            let sorter = Arc::new(TableSorter::new(order, form, columns, progress.spool()));
            let shared = Arc::clone(&sorter);
            let take = Arc::new(move |rows| match &schema_to_straighten {
                Some(shape) => shared.push(straight_rows(rows, shape)?),
                None => shared.push(rows),
            });
            let report = self.rows(take).await?;
            let mut table = blocking(move || sorter.finish()).await?;

            if let Some(released) = &released {
                table.describe(released.schema.system.clone(), losses);
                table.set_description(released.schema.lacks_geometry, description);
                table.describe_ids(released);
            } else {
                let code = crs.and_then(TargetCrs::code).unwrap_or(WGS_84);
                table.describe(ReferenceSystem::of_code(code), losses);
            }
            Ok((table, report))
        })
    }
}

impl ExportTable {
    /// Writes all features.
    ///
    /// # Errors
    /// Returns an error if `out` cannot be written, or a temporary file cannot be read.
    pub fn write(&self, format: ExportFormat, out: impl Write + Send) -> Result<(), Fault> {
        self.write_counting(format, out, &|_| Ok(())).map(drop)
    }

    /// Returns a sentence for each column with values that a format cannot hold as they are.
    ///
    /// # Errors
    /// Returns an error if a temporary file cannot be read.
    pub fn losses(&self, format: ExportFormat) -> Result<Vec<String>, Fault> {
        let losses = match format {
            ExportFormat::GeoParquet => self.losses_in_parquet(),
            _ => self.losses_in(Destination::GeoJson)?,
        };
        Ok(losses.sentences())
    }

    fn losses_in_parquet(&self) -> Losses {
        let mut losses = self.schema.losses.clone();
        losses.merge(self.schema.geometry_losses.clone());
        let crs = &self.schema.system;
        if !crs.is_plain() && !crs.is_unknown() && crs.projjson().is_none() {
            losses.add("geometry", "the reference system is undefined, because GeoParquet needs PROJJSON, which the source lacks; a GeoPackage keeps it");
        }
        losses
    }

    /// Returns what GeoJSON loses of the geometries.
    fn losses_in_geojson(&self) -> Losses {
        let mut losses = self.schema.geometry_losses.clone();
        let crs = &self.schema.system;
        if !crs.is_plain() && crs.authority().is_none() && crs.has_vertical() {
            losses.add("geometry", "the reference system lacks the datum of the heights, because GeoJSON names it by one code");
        }
        losses
    }

    fn losses_in(&self, destination: Destination) -> Result<Losses, Fault> {
        let mut losses = if destination == Destination::GeoJson {
            self.losses_in_geojson()
        } else {
            self.schema.geometry_losses.clone()
        };
        for rows in self.rows.all() {
            losses.merge(Losses::of(&rows?, destination));
        }
        Ok(losses)
    }

    /// Writes all features, and calls `count` with the size of each batch. Returns what the format has lost.
    fn write_counting(
        &self,
        format: ExportFormat,
        out: impl Write + Send,
        count: &dyn Fn(u64) -> Result<(), Fault>,
    ) -> Result<Losses, Fault> {
        let mut out = BufWriter::with_capacity(256 << 10, out);
        let crs = crs_member(&self.schema.system);
        let collection = format!(
            "{{\"type\":\"FeatureCollection\",{}\"features\":[\n",
            crs.as_deref().unwrap_or_default()
        );
        let [start, between, end] = match format {
            ExportFormat::GeoParquet => {
                geoparquet::write(&self.schema, &self.rows, &mut out, count)?;
                out.flush().map_err(unwritten)?;
                return Ok(self.losses_in_parquet());
            }
            ExportFormat::GeoJson => [&*collection, ",\n", "\n]}\n"],
            ExportFormat::GeoJsonLines if crs.is_some() => {
                return Err(Fault::configuration(message!(
                    "cannot write lines of GeoJSON in this reference system: readers take them for WGS 84; hint: choose another format"
                )));
            }
            ExportFormat::GeoJsonLines => ["", "\n", if self.is_empty() { "" } else { "\n" }],
        };

        let mut prefix = start;
        let mut losses = self.losses_in_geojson();
        for rows in self.rows.all() {
            let rows = rows?;
            count(rows.len() as u64)?;
            losses.merge(Losses::of(&rows, Destination::GeoJson));
            for row in 0..rows.len() {
                out.write_all(prefix.as_bytes()).map_err(unwritten)?;
                let feature = feature_of_row(&rows, row, self.schema.form);
                feature.write_geojson(&mut out).map_err(unwritten)?;
                prefix = between;
            }
        }

        // Without a feature, the start is still to be written.
        let start = if self.is_empty() { start } else { "" };
        write!(out, "{start}{end}").map_err(unwritten)?;
        out.flush().map_err(unwritten)?;
        Ok(losses)
    }
}

/// Returns the member `crs` of a feature collection, with a comma; `None` for WGS 84. RFC 7946 has
/// no such member, but GDAL writes and reads it.
fn crs_member(crs: &ReferenceSystem) -> Option<String> {
    if crs.epsg == WGS_84 {
        return None;
    }
    let name = match crs.authority() {
        Some((authority, code)) => format!("urn:ogc:def:crs:{authority}::{code}"),
        None if crs.epsg != NO_CODE => format!("urn:ogc:def:crs:EPSG::{}", crs.epsg),
        None => crs
            .wkt()
            .unwrap_or_else(|| r#"LOCAL_CS["Undefined SRS"]"#.to_owned()),
    };
    Some(format!(
        r#""crs":{{"type":"name","properties":{{"name":{}}}}},"#,
        serde_json::Value::from(name)
    ))
}

fn cannot_write(path: &Path, error: &io::Error) -> Fault {
    let name = path.display();
    if platform::is_in_use(error) && path.is_file() {
        return Fault::unavailable(message!(
            "cannot replace {name}: it is open in another program, such as QGIS, or protected; hint: close it there, or choose another name"
        ));
    }
    // The whole error would name the temporary file.
    let cause = error.kind();
    Fault::configuration(message!(
        "cannot write {name}: {cause}; hint: check the path"
    ))
    .caused_by(error)
}

/// Creates a temporary file, which [`persist`] turns into the file at a path.
pub(crate) fn draft_of(path: &Path) -> Result<tempfile::NamedTempFile, Fault> {
    let draft = platform::drafts()
        .prefix(".geoclaim-export-")
        .tempfile_in(path.parent().unwrap_or(path))
        .map_err(|error| cannot_write(path, &error))?;
    keep_permissions(draft.path(), path)?;
    Ok(draft)
}

/// Gives a draft the permissions of the file that it is going to replace, which can be private.
fn keep_permissions(draft: &Path, path: &Path) -> Result<(), Fault> {
    let Ok(replaced) = path.metadata() else {
        return Ok(());
    };
    std::fs::set_permissions(draft, replaced.permissions())
        .map_err(|error| cannot_write(path, &error))
}

pub(crate) fn persist(file: tempfile::NamedTempFile, path: &Path) -> Result<(), Fault> {
    sync_and_replace(file, path).map_err(|error| cannot_write(path, &error))
}

fn sync_and_replace(file: tempfile::NamedTempFile, path: &Path) -> io::Result<()> {
    file.as_file().sync_all()?;
    let bytes = file
        .as_file()
        .metadata()
        .ok()
        .map(|metadata| metadata.len());
    tracing::info!(?path, bytes, "wrote the file");

    let (_, draft) = file.keep()?;
    platform::replace(&draft, path).inspect_err(|_| drop(std::fs::remove_file(&draft)))
}

pub(crate) fn unwritten(error: impl std::error::Error + 'static) -> Fault {
    Fault::unavailable(message!("cannot write the features: {error}")).caused_by(&error)
}
