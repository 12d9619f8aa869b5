//! Sources that are GeoParquet files.

use std::{io, path::Path};

use geoclaim_common::{Fault, Message, schema::ColumnType};
use geoclaim_geometry::{
    Bbox,
    geojson::BodyCrs,
    system::{ReferenceSystem, WGS_84},
};
use geoclaim_table::ExportNote;
use parquet::file::reader::ChunkReader;

use super::{EarlierKey, FileOptions, InputRole, OpenedText, Opening, Source};
use crate::{
    identity::IdRule,
    parquet::{DASK_INDEX, ParquetFeatures, ParquetReading, RemoteFile, cause_of, files_in_bucket},
    read::NO_FEATURES,
    table::TableOutput,
};

/// Further advice for a CRS that only PROJ knows. The GDAL of Debian cannot open Parquet.
const WITH_GEOPANDAS: &str = "transform the file with ogr2ogr -t_srs EPSG:4326 FILE.geojson FILE, or in Python with geopandas.read_parquet(FILE).to_crs(4326).to_parquet(FILE)";

/// Returns the number of rows that the footer of a file names.
pub(super) fn rows_of(file: &Path) -> Option<u64> {
    let file = std::fs::File::open(file).ok()?;
    // The reader can panic in a damaged file.
    let metadata = std::panic::catch_unwind(|| {
        parquet::file::metadata::ParquetMetaDataReader::new().parse_and_finish(&file)
    })
    .ok()?
    .ok()?;
    metadata.file_metadata().num_rows().try_into().ok()
}

impl Opening {
    /// Returns whether the dataset has a column, the options name it, or the ids of a stream depend on it.
    fn needs_column(&self, name: &str) -> bool {
        self.choice
            .as_ref()
            .is_some_and(|choice| choice.names().any(|column| column == name))
            || self.run.earlier.former_types.contains_key(name)
            || (self.run.is_stream && self.run.id_rule == IdRule::Content)
    }

    /// Returns whether a push reads a file that geoclaim has exported as the table that it was made
    /// from, with the ids in the column that the export has added. It does not if the options or
    /// the dataset use that column as a property, or want other ids.
    fn takes_export(&self, export: &ExportNote) -> bool {
        let earlier = &self.run.earlier;
        let mut named: Vec<_> = self.run.id_rule.columns().iter().collect();
        named.extend(self.choice.iter().flat_map(|choice| choice.names()));
        let wants_other_ids = match &earlier.key {
            EarlierKey::Open => self.run.id_rule == IdRule::Index,
            EarlierKey::Columns(names) => {
                *names == ["id"] && !export.source_key.is_empty() && export.source_key != *names
            }
            _ => false,
        };

        self.run.wants_batches
            && earlier.role != InputRole::DeletedIds
            && !named.contains(&&export.id_column)
            && earlier.former_types.get(&export.id_column) != Some(&ColumnType::Text)
            && !wants_other_ids
    }
}

impl Source {
    /// Returns a source for each GeoParquet file in a bucket that matches a pattern, or is in a
    /// folder whose URL ends with a slash. A public bucket needs no credentials.
    ///
    /// # Errors
    /// Returns the errors of the store, and an error if no file matches.
    pub async fn remote_files(pattern: &str, options: &FileOptions) -> Result<Vec<Self>, Fault> {
        let files = files_in_bucket(pattern, &options.bucket).await?;
        let is_listed = pattern.contains('*') || pattern.ends_with('/');
        let sources = files.into_iter().map(|file: RemoteFile| {
            let name = file.name().to_owned();
            let source = Self::of_parquet(name, move || Ok(file.clone()), options.within);
            if is_listed {
                source.mark_as_listed()
            } else {
                source
            }
        });
        Ok(Self::of_one_dataset(sources.collect()))
    }

    /// Creates a source from the temporary GeoParquet file of a frame or of Arrow data.
    #[doc(hidden)]
    pub fn of_frame(path: &Path, within: Option<Bbox>) -> Self {
        let open = Self::of_parquet_file(path, within).open;
        let source = Self::opened_by("the data".to_owned(), move |opening| {
            let mut opened = open(opening)?;
            if let Some(table) = &mut opened.table {
                table.key.is_frame = !table.geometries.lists_kinds;
            }
            Ok(opened)
        });
        Self { within, ..source }
    }

    pub(super) fn of_parquet_file(path: &Path, within: Option<Bbox>) -> Self {
        let name = path.display().to_string();
        let path = path.to_owned();
        Self::of_parquet(name, move || std::fs::File::open(&path), within)
    }

    fn of_parquet<F: ChunkReader + 'static>(
        name: String,
        open: impl Fn() -> io::Result<F> + Send + Sync + 'static,
        within: Option<Bbox>,
    ) -> Self {
        let source = Self::opened_by(name, move |opening| open_parquet(open()?, within, opening));
        Self { within, ..source }
    }
}

/// Reads the metadata of a file, and returns its rows: as batches for a push, and otherwise as
/// lines of GeoJSON. In a push of changes, a file of 0 bytes has no rows.
fn open_parquet<F: ChunkReader + 'static>(
    file: F,
    within: Option<Bbox>,
    opening: &Opening,
) -> io::Result<OpenedText> {
    match (file.len(), opening.run.earlier.role) {
        (0, InputRole::Upserts) => {
            let warning = format!(
                "{} has 0 bytes, so it has no upserts; check that its writer has succeeded",
                opening.name
            );
            opening.note_choice(warning);
            return Ok(OpenedText::once(Box::new(NO_FEATURES)));
        }
        (0, InputRole::DeletedIds) => return Ok(OpenedText::once(Box::new(io::empty()))),
        _ => {}
    }

    let reading = ParquetReading {
        path: &opening.name,
        within,
        within_if_possible: opening.within,
        is_in_wgs84: !matches!(opening.rule.declared, BodyCrs::Epsg(_)),
        wraps_longitudes: opening.run.wraps_longitudes(),
        reports_crs_separately: opening.rule.accepts_any_crs,
        needs_geometry: !(opening.run.wants_batches || opening.run.is_verified),
        id_columns: opening.run.id_rule.columns(),
        keeps_dask_index: opening.needs_column(DASK_INDEX),
        takes_export: &|export| opening.takes_export(export),
        on_renamed: &|name, new| opening.report_renamed(name, new),
        path_columns: &opening.path_columns,
        notes: &opening.notes,
    };
    let features = ParquetFeatures::at_path(file, &reading)
        .map_err(|error| io::Error::other(cause_of(error)))?;

    opening.warn_of_lost_epoch(features.epoch());
    let mut table = features.facts();
    if table.geometries.is_absent && opening.run.earlier.is_new && !table.key.is_exported {
        let choice = format!(
            "{} has neither GeoParquet metadata nor a column of the type GEOMETRY, so it is a table without geometry",
            opening.name
        );
        opening.note_choice(choice);
    }
    (table.crs, table.geometries.system) =
        choose_crs(table.geometries.system.take(), opening).map_err(io::Error::other)?;
    table.description = opening.read_description_if_needed(|| Ok(features.description()))?;

    let rows = match opening.batch_request(table.crs, &table.geometries) {
        Some(mut request) => {
            request.id_rule = table.key.rule_for(&request.id_rule).clone();
            TableOutput::Batches(features.batches(request))
        }
        None => TableOutput::Lines(Box::new(features)),
    };
    Ok(OpenedText::of_table(rows, table))
}

/// Returns the CRS of the rows of a file that names this one, and the CRS that a push carries.
fn choose_crs(
    file_crs: Option<ReferenceSystem>,
    opening: &Opening,
) -> Result<(BodyCrs, Option<ReferenceSystem>), Message> {
    // WGS 84 is also what a file has by default, so the settings can overrule it.
    let Some(file_crs) =
        file_crs.filter(|system| !(opening.rule.is_declared && system.epsg == WGS_84))
    else {
        return Ok((opening.rule.declared, None));
    };
    opening.system_by(opening.rule.converted_by(WITH_GEOPANDAS), file_crs)
}
