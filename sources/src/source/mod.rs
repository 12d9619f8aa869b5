//! Inputs of a publisher: files in any supported format, web addresses, tables of a database, pipes and bytes.
//!
//! `input.rs` and `opening.rs` are below the readers, and know no format. This file and `files.rs`
//! are above them, and choose the reader.

mod addresses;
mod again;
mod blank;
mod bodies;
pub(crate) mod column_filter;
pub(crate) mod column_ledger;
mod csv;
mod database;
mod decode;
mod decompress;
mod file_ids;
mod files;
mod gdal;
mod gpkg;
mod id_copies;
mod id_list;
mod id_values;
mod input;
mod layer_ids;
mod layers;
mod names;
mod opening;
#[cfg(feature = "parquet")]
mod parquet;
#[cfg(feature = "postgis")]
pub(crate) mod postgis;
mod renamed_columns;
mod run;
mod schema;
mod size;
pub(crate) mod streamed_table;
mod system;
mod tables;
mod text;
mod web;
mod zip;

use std::{io, path::Path, sync::Arc};

use bytes::Bytes;
use geoclaim_common::Fault;
use geoclaim_geometry::Bbox;

use crate::{path_columns::PathColumns, read::Remedy};
pub use bodies::SourceBodies;
pub use csv::wkb_of_cells;
pub use database::is_database;
pub use file_ids::{FileIds, IdPlace};
pub use id_values::{IdColumns, IdSpelling};
use input::InputOrigin;
pub use input::Source;
pub use names::{DecimalMark, FileOptions, LAYER_SEPARATOR, split_layer};
#[cfg(feature = "parquet")]
pub(crate) use names::{check_folder, is_data};
use opening::{CsvCandidate, CsvText, OpenedText, Opening, Purpose, TablePart};
pub use run::InputRun;
pub use run::{DescriptionNeed, EarlierData, EarlierKey, InputRole, WrittenLayer};
pub use size::InputSize;
pub use tables::TableSet;
pub use web::{WebDownload, WebRequest, advice_for_pages, is_address};

/// Returns the text of an input that is not yet opened, if it is CSV.
fn probe_csv(origin: &InputOrigin, opening: &Opening) -> io::Result<Option<CsvText>> {
    let (file, _) = split_layer(&origin.path);
    // Only text and archives are opened, because another format can start GDAL.
    let remedy = files::format_of(file).map(|format| format.remedy);
    if !file.is_file() || !matches!(remedy, None | Some(Remedy::Csv | Remedy::Zip)) {
        return Ok(None);
    }
    let source = files::source_in_run(&origin.path, origin.options.clone(), opening)?;
    source.probe.map_or(Ok(None), |probe| probe(opening))
}

impl Source {
    /// Creates a source from a file: GeoJSON, CSV, a GeoPackage, GeoParquet with the feature `parquet`, or
    /// a format of GDAL if `ogr2ogr` is installed. [`Source::files`] also takes directories, patterns and
    /// databases.
    ///
    /// With the feature `http`, the path can be the web address of such a file, or of a layer of an ArcGIS service. It is
    /// downloaded when its turn comes.
    pub fn file(path: impl AsRef<Path>) -> Self {
        Self::unopened(path.as_ref().to_owned(), FileOptions::default())
    }

    /// Creates a source that does not look at its file or its URL before it is opened.
    fn unopened(path: std::path::PathBuf, mut options: FileOptions) -> Self {
        options.is_for_push = true;
        let origin = Arc::new(InputOrigin {
            path: path.clone(),
            options: options.clone(),
            refusal: None,
            download: None,
        });
        let name = match path.to_str() {
            Some(url) if is_address(url) => web::shown(url),
            _ => files::display_name(&path),
        };

        let source = Self::opened_by(name, move |opening| {
            let mut options = options.clone();
            options.is_for_push = opening.run.wants_batches;
            options.download_directory = Some(opening.spool.directory.clone());
            if let Some(request) = WebRequest::of(&path, &options) {
                return (Self::download_url(request).map_err(io::Error::other)?.open)(opening);
            }
            (files::source_in_run(&path, options, opening)?.open)(opening)
        });
        Self {
            origin: Some(Arc::clone(&origin)),
            probe: Some(Arc::new(move |opening| probe_csv(&origin, opening))),
            ..source.of_file()
        }
    }

    /// Returns the sources that a user means by a path: a file as for [`Source::file`], a directory of
    /// GeoParquet files, or a pattern with `*`. `FILE|layername=NAME` selects a layer. With the feature
    /// `postgis`, it can be a database: `postgres://USER@HOST/DATABASE`, or a `PG:` string of GDAL. With the feature `http`,
    /// it can be a web address.
    ///
    /// Blocks while it looks at the files, which can start `ogrinfo`, or at the database. An address is downloaded now.
    ///
    /// # Errors
    /// - [`geoclaim_common::FaultKind::Configuration`] if a file or table is missing or cannot be read.
    ///   The error has the command that converts it.
    /// - [`geoclaim_common::FaultKind::Unavailable`] if the database does not answer, or if a download is incomplete.
    pub fn files(path: impl AsRef<Path>, options: &FileOptions) -> Result<Vec<Self>, Fault> {
        if let Some(request) = WebRequest::of(path.as_ref(), options) {
            return Ok(Self::of_one_dataset(vec![Self::download_url(request)?]));
        }
        files::sources_of_path(path.as_ref(), options).map(Self::of_one_dataset)
    }

    /// Marks sources as the parts of one dataset. Each partition key in their paths and each column
    /// of their CSV files then has one type, and row numbers of one are kept apart from the ids of
    /// another.
    #[doc(hidden)]
    pub fn of_one_dataset(mut sources: Vec<Self>) -> Vec<Self> {
        Self::make_url_names_unique(&mut sources);

        #[cfg(feature = "parquet")]
        let mut path_columns =
            crate::parquet::hive::of_dataset(&sources.iter().map(Self::name).collect::<Vec<_>>());
        #[cfg(not(feature = "parquet"))]
        let mut path_columns = PathColumns::default();
        let has_several = sources.len() > 1;
        let is_one_named_file = matches!(&sources[..], [only] if only.is_named);
        let has_layers = has_several && sources.iter().any(|source| source.is_layer);
        let candidates = sources.iter().map(|source| CsvCandidate {
            name: source.name.clone(),
            probe: source.probe.clone(),
            is_pipe: source.is_pipe,
        });
        let mut parts = TablePart::of_all(candidates.collect());

        for source in &mut sources {
            source.part = if has_several { parts.next() } else { None };
            source.is_beside_layers = has_layers;
            // Only the first source gets the shared folder.
            source.path_columns = PathColumns {
                are_ignored: is_one_named_file,
                shared: path_columns.shared.take(),
                ..path_columns.clone()
            };
        }
        sources
    }

    /// Creates a source from a GeoParquet file. With a box, it has only the features in that box.
    /// Without the feature `parquet`, it cannot be opened.
    pub fn parquet(path: impl AsRef<Path>, within: Option<Bbox>) -> Self {
        #[cfg(feature = "parquet")]
        return Self::of_parquet_file(path.as_ref(), within);
        #[cfg(not(feature = "parquet"))]
        Self::opened_by(path.as_ref().display().to_string(), move |_| {
            let _ = within;
            Err(io::Error::other(files::without_parquet()))
        })
    }

    /// Creates a source from standard input, with the options that concern text.
    pub fn stdin(options: &FileOptions) -> Self {
        Self::of_pipe("-".to_owned(), options, || Ok(io::stdin()))
    }

    /// Creates a source from bytes in memory.
    pub fn bytes(name: impl Into<String>, bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        Self::of_text(name.into(), &FileOptions::default(), move |_| {
            Ok(io::Cursor::new(bytes.clone()))
        })
    }
}
