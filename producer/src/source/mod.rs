//! Inputs of a publisher: files in any supported format, pipes and bytes.

mod bodies;
mod decompress;
mod files;
mod gdal;
mod names;
mod zip;

use std::{io, path::Path, sync::Arc};

use bytes::Bytes;
use geoclaim_common::{Fault, limits};
use geoclaim_geometry::{Bbox, geojson::BodyCrs};

pub use crate::read::is_compressed;
use crate::{
    identity::IdRule,
    read::{CrsRule, InputNotes, Reopen},
};
pub use bodies::SourceBodies;
use decompress::decompressed;
pub use names::{FileOptions, LAYER_SEPARATOR, split_layer};
#[cfg(feature = "parquet")]
pub(crate) use {files::check_folder, names::is_data};

/// Input of a publisher. It is opened only when its turn comes. It can be compressed with gzip or
/// zstd.
pub struct Source {
    name: String,
    open: Box<Opener>,
    ignores_crs: bool,
    declares_wgs84: bool,
    id_rule: IdRule,
}

type Opener = dyn FnOnce(&Opening) -> io::Result<OpenedText> + Send;

/// What a source needs to know when it is opened.
struct Opening {
    notes: InputNotes,
    rule: CrsRule,
    /// Maximum size of a body, in bytes.
    max_bytes: u64,
    id_rule: IdRule,
}

/// GeoJSON of a source.
struct OpenedText {
    text: Box<dyn io::Read + Send>,
    /// `None` if it can be read only once.
    reopen: Option<Reopen>,
    /// `None` for text, whose problems have a line and a column.
    table: Option<TableFacts>,
}

/// What is known about lines of GeoJSON that were made from a table.
#[derive(Clone, Copy)]
struct TableFacts {
    crs: BodyCrs,
    /// Whether each row of the table is a line.
    has_all_rows: bool,
}

impl OpenedText {
    fn once(text: Box<dyn io::Read + Send>) -> Self {
        Self {
            text,
            reopen: None,
            table: None,
        }
    }

    fn of_table(lines: impl io::Read + Send + 'static, table: TableFacts) -> Self {
        Self {
            table: Some(table),
            ..Self::once(Box::new(lines))
        }
    }
}

impl Source {
    /// Creates a source from a file: GeoJSON, GeoParquet with the feature `parquet`, or a format of
    /// GDAL if `ogr2ogr` is installed. [`Source::files`] also takes directories and patterns.
    pub fn file(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref().to_owned();
        Self::opened_by(path.display().to_string(), move |opening| {
            let source = files::single(&path, &FileOptions::default());
            (source.map_err(io::Error::other)?.open)(opening)
        })
    }

    /// Returns the sources that a user means by a path: a file as for [`Source::file`], a directory of
    /// GeoParquet files, or a pattern with `*`. `FILE|layername=NAME` selects a layer.
    ///
    /// Blocks while it looks at the files, which can start `ogrinfo`.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if a file is missing or cannot be read. The
    /// error has the command that converts it.
    pub fn files(path: impl AsRef<Path>, options: &FileOptions) -> Result<Vec<Self>, Fault> {
        files::all(path.as_ref(), options)
    }

    /// Creates a source from a GeoParquet file. With a box, it has only the features in that box.
    /// Without the feature `parquet`, it cannot be opened.
    pub fn parquet(path: impl AsRef<Path>, within: Option<Bbox>) -> Self {
        let path = path.as_ref().to_owned();
        let name = path.display().to_string();
        #[cfg(feature = "parquet")]
        return Self::of_parquet(name, move || std::fs::File::open(path), within);
        #[cfg(not(feature = "parquet"))]
        Self::opened_by(name, move |_| {
            let _ = within;
            Err(io::Error::other(files::without_parquet()))
        })
    }

    /// Returns a source for each GeoParquet file whose URL matches a pattern, such as
    /// `s3://bucket/release/*.parquet`. With a box, they have only the features in that box.
    ///
    /// # Errors
    /// Returns the errors of the store, and an error if no file matches.
    #[cfg(feature = "parquet")]
    #[deprecated(note = "use `remote_files` with `FileOptions::within`")]
    pub async fn remote_parquet(pattern: &str, within: Option<Bbox>) -> Result<Vec<Self>, Fault> {
        let options = FileOptions {
            within,
            ..FileOptions::default()
        };
        Self::remote_files(pattern, &options).await
    }

    /// Returns a source for each GeoParquet file in a bucket that matches a pattern, or is in a
    /// folder whose URL ends with a slash. A public bucket needs no credentials.
    ///
    /// # Errors
    /// Returns the errors of the store, and an error if no file matches.
    #[cfg(feature = "parquet")]
    pub async fn remote_files(pattern: &str, options: &FileOptions) -> Result<Vec<Self>, Fault> {
        let files = crate::parquet::files_in_bucket(pattern, &options.bucket).await?;
        let source = |file: crate::parquet::RemoteFile| {
            Self::of_parquet(file.name().to_owned(), move || Ok(file), options.within)
        };
        Ok(files.into_iter().map(source).collect())
    }

    #[cfg(feature = "parquet")]
    fn of_parquet<F: parquet::file::reader::ChunkReader + 'static>(
        name: String,
        open: impl FnOnce() -> io::Result<F> + Send + 'static,
        within: Option<Bbox>,
    ) -> Self {
        use crate::parquet::{ParquetFeatures, cause_of};

        Self::opened_by(name.clone(), move |opening| {
            let features = ParquetFeatures::at_path(open()?, &name, within, &opening.notes);
            let features = features.map_err(|error| io::Error::other(cause_of(error)))?;
            let table = TableFacts {
                crs: opening
                    .rule
                    .choose(features.crs())
                    .map_err(io::Error::other)?,
                has_all_rows: within.is_none(),
            };
            Ok(OpenedText::of_table(features, table))
        })
    }

    /// Creates a source from a function that opens it.
    pub fn new<R: io::Read + Send + 'static>(
        name: impl Into<String>,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Self {
        Self::opened_by(name.into(), |_| Ok(OpenedText::once(Box::new(open()?))))
    }

    /// Creates a source from standard input.
    pub fn stdin() -> Self {
        Self::of_pipe("-".to_owned(), || Ok(io::stdin()))
    }

    /// Creates a source from bytes in memory.
    pub fn bytes(name: impl Into<String>, bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        Self::of_text(name.into(), move || Ok(io::Cursor::new(bytes.clone())))
    }

    /// Creates a source from text that can be compressed, and can be read only once.
    fn of_pipe<R: io::Read + Send + 'static>(
        name: String,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Self {
        Self::opened_by(name, |opening| {
            decompressed(open()?, opening.max_bytes).map(OpenedText::once)
        })
    }

    /// Creates a source from text that can be compressed, and can be read again.
    fn of_text<R: io::Read + Send + 'static>(
        name: String,
        open: impl Fn() -> io::Result<R> + Send + Sync + 'static,
    ) -> Self {
        Self::opened_by(name, |opening| {
            let max_bytes = opening.max_bytes;
            let reopen: Reopen = Arc::new(move || decompressed(open()?, max_bytes));
            Ok(OpenedText {
                text: reopen()?,
                reopen: Some(reopen),
                table: None,
            })
        })
    }

    fn opened_by(
        name: String,
        open: impl FnOnce(&Opening) -> io::Result<OpenedText> + Send + 'static,
    ) -> Self {
        Self {
            name,
            open: Box::new(open),
            ignores_crs: false,
            declares_wgs84: false,
            id_rule: IdRule::Member,
        }
    }

    /// Ignores the reference system that the source names, because it is wrong. The coordinates are
    /// then in the system of the settings.
    #[must_use]
    pub fn ignoring_crs(mut self) -> Self {
        self.ignores_crs = true;
        self
    }

    /// Declares that the source is in WGS 84, which is otherwise only the default. It is then refused
    /// if it names another system.
    #[must_use]
    pub fn in_wgs84(mut self) -> Self {
        self.declares_wgs84 = true;
        self
    }

    /// Tells the source how its features will be identified.
    pub(crate) fn identified_by(self, id_rule: IdRule) -> Self {
        Self { id_rule, ..self }
    }

    /// Returns the name that messages use for the source.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Opens the source as GeoJSON text. [`Source::bodies`] also finds its features and their
    /// reference system.
    ///
    /// # Errors
    /// Returns an error if the source cannot be opened.
    pub fn open(self) -> io::Result<Box<dyn io::Read + Send>> {
        let opening = Opening {
            notes: InputNotes::default(),
            rule: CrsRule::of(BodyCrs::Wgs84),
            max_bytes: limits::BODY_BYTES,
            id_rule: self.id_rule,
        };
        (self.open)(&opening).map(|opened| opened.text)
    }
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Source({})", self.name)
    }
}
