//! Inputs of a publisher: files in any supported format, web addresses, tables of a database, pipes and bytes.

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
mod layer_ids;
mod layers;
mod names;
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
use geoclaim_common::{Fault, Setting, Spool, columns::ColumnChoice, limits};
use geoclaim_geometry::{Bbox, geojson::BodyCrs, system::ReferenceSystem};
use geoclaim_table::description::TableDescription;
use parking_lot::Mutex;

use crate::{
    identity::IdRule,
    path_columns::PathColumns,
    read::{CrsRule, InputNotes, NoteKind, Remedy, Reopen},
    table::{BatchRequest, GeometryFacts, TableFacts, TableOutput, TypedBatches},
};
pub use bodies::SourceBodies;
pub use csv::wkb_of_cells;
pub use database::is_database;
pub use file_ids::{FileIds, IdPlace};
pub use id_values::{IdColumns, IdSpelling};
pub use names::{DecimalMark, FileOptions, LAYER_SEPARATOR, split_layer};
pub use run::InputRun;
pub use run::{DescriptionNeed, EarlierData, EarlierKey, InputRole, WrittenLayer};
pub use size::InputSize;
pub use tables::TableSet;
pub use web::{WebDownload, WebRequest, advice_for_pages, is_address};
#[cfg(feature = "parquet")]
pub(crate) use {files::check_folder, names::is_data};

/// Input of a publisher. It is opened only when its turn comes. It can be compressed with gzip or
/// zstd.
pub struct Source {
    name: String,
    open: Arc<Opener>,
    /// Whether `open` works a second time.
    is_repeatable: bool,
    ignores_crs: bool,
    declares_wgs84: bool,
    /// Whether it is a whole file, and no part of a feed.
    is_file: bool,
    /// Whether it is a pipe, whose end does not show that its writer has succeeded.
    is_pipe: bool,
    /// Whether it stands for an absent or empty input of a push of changes.
    is_blank: bool,
    /// Whether it is a layer, whose ids can be row numbers.
    is_layer: bool,
    /// Whether its dataset has several sources, and a layer among them.
    is_beside_layers: bool,
    purpose: Purpose,
    choice: Option<Box<ColumnChoice>>,
    /// Box outside which it has no features.
    within: Option<Bbox>,
    /// Whether a user has named its file, and no folder or pattern.
    is_named: bool,
    path_columns: PathColumns,
    /// Whether a row that it lacks counts as deleted.
    needs_all_rows: bool,
    run: InputRun,
    /// What a push lists if its dataset has several tables.
    origin: Option<Arc<tables::InputOrigin>>,
    /// Table of a push that it belongs to.
    table: Option<String>,
    /// Lets the other sources of its table read it, if it is CSV.
    probe: Option<csv::CsvProbe>,
    /// `None` if it is the only source of its table.
    part: Option<csv::TablePart>,
    /// Where its rows are, if they are a relation of a database.
    #[cfg(feature = "postgis")]
    table_address: Option<Arc<postgis::TableAddress>>,
}

type Opener = dyn Fn(&Opening) -> io::Result<OpenedText> + Send + Sync;

/// What is wanted of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// Features in a CRS that geoclaim accepts.
    Events,
    /// Features with the coordinates that the source has.
    OwnCoordinates,
    /// Its schema. The features may be in any CRS.
    Schema,
}

/// What a source needs to know when it is opened.
struct Opening {
    name: String,
    notes: InputNotes,
    rule: CrsRule,
    /// Maximum size of a body, in bytes.
    max_bytes: u64,
    spool: Spool,
    purpose: Purpose,
    /// Box outside which no features are wanted.
    #[cfg_attr(not(feature = "parquet"), allow(dead_code))]
    within: Option<Bbox>,
    #[cfg_attr(not(feature = "parquet"), allow(dead_code))]
    path_columns: PathColumns,
    #[cfg_attr(not(feature = "postgis"), allow(dead_code))]
    needs_all_rows: bool,
    /// Properties that are wanted.
    choice: Option<Arc<ColumnChoice>>,
    run: InputRun,
    part: Option<csv::TablePart>,
}

impl Opening {
    /// Reports a choice that was made for the user, such as that of the geometry column.
    fn note_choice(&self, detail: impl std::fmt::Display) {
        self.notes.add(NoteKind::Choice, detail);
    }

    /// Returns whether a column is among the chosen ones.
    fn wants(&self, column: &str) -> bool {
        self.choice.as_ref().is_none_or(|choice| choice.has(column))
    }

    /// Returns the description of a table if a push wants it, and otherwise an empty one.
    fn read_description_if_needed(
        &self,
        read: impl FnOnce() -> Result<TableDescription, String>,
    ) -> io::Result<TableDescription> {
        match self.run.earlier.descriptions {
            DescriptionNeed::None => Ok(TableDescription::default()),
            DescriptionNeed::IfReadable => Ok(read().unwrap_or_default()),
            DescriptionNeed::Required => read().map_err(|cause| {
                io::Error::other(format!("its descriptions cannot be read: {cause}"))
            }),
        }
    }

    /// Returns what a push wants of a table in a CRS; `None` for any other reader.
    fn batch_request(&self, crs: BodyCrs, geometries: &GeometryFacts) -> Option<BatchRequest> {
        if !self.run.wants_batches {
            return None;
        }
        let system = geometries
            .system
            .clone()
            .unwrap_or(ReferenceSystem::of_body(crs));
        Some(BatchRequest::new(
            &self.run,
            self.choice.clone(),
            &system,
            geometries.edges.is_some(),
        ))
    }
}

/// GeoJSON of a source.
struct OpenedText {
    text: Box<dyn io::Read + Send>,
    /// `None` if it can be read only once.
    reopen: Option<Reopen>,
    /// `None` for text, whose problems have a line and a column.
    table: Option<TableFacts>,
    /// The rows of that table, if these take the place of the text.
    batches: Option<TypedBatches>,
}

impl OpenedText {
    fn once(text: Box<dyn io::Read + Send>) -> Self {
        Self {
            text,
            reopen: None,
            table: None,
            batches: None,
        }
    }

    fn of_table(rows: TableOutput, table: TableFacts) -> Self {
        let (text, batches): (Box<dyn io::Read + Send>, _) = match rows {
            TableOutput::Lines(lines) => (lines, None),
            TableOutput::Batches(batches) => (Box::new(io::empty()), Some(batches)),
        };
        Self {
            table: Some(table),
            batches,
            ..Self::once(text)
        }
    }
}

/// Returns the text of an input that is not yet opened, if it is CSV.
fn probe_csv(origin: &tables::InputOrigin, opening: &Opening) -> io::Result<Option<csv::CsvText>> {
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
        let origin = Arc::new(tables::InputOrigin {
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
        let candidates = sources.iter().map(|source| csv::CsvCandidate {
            name: source.name.clone(),
            probe: source.probe.clone(),
            is_pipe: source.is_pipe,
        });
        let mut parts = csv::TablePart::of_all(candidates.collect());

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

    /// Creates a source from a function that opens it.
    pub fn new<R: io::Read + Send + 'static>(
        name: impl Into<String>,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Self {
        let open = Mutex::new(Some(open));
        let source = Self::opened_by(name.into(), move |_| {
            let open = open.lock().take().ok_or(io::ErrorKind::BrokenPipe)?;
            Ok(OpenedText::once(Box::new(open()?)))
        });
        Self {
            is_repeatable: false,
            ..source
        }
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

    /// Creates a source with the default settings, which `open` can open any number of times.
    fn opened_by(
        name: String,
        open: impl Fn(&Opening) -> io::Result<OpenedText> + Send + Sync + 'static,
    ) -> Self {
        Self {
            name,
            open: Arc::new(open),
            is_repeatable: true,
            ignores_crs: false,
            declares_wgs84: false,
            is_file: false,
            is_pipe: false,
            is_blank: false,
            is_layer: false,
            is_beside_layers: false,
            purpose: Purpose::Events,
            choice: None,
            within: None,
            is_named: true,
            path_columns: PathColumns::default(),
            needs_all_rows: false,
            run: InputRun::default(),
            origin: None,
            table: None,
            probe: None,
            part: None,
            #[cfg(feature = "postgis")]
            table_address: None,
        }
    }

    fn of_layer(
        name: String,
        open: impl Fn(&Opening) -> io::Result<OpenedText> + Send + Sync + 'static,
    ) -> Self {
        Self {
            is_layer: true,
            ..Self::opened_by(name, open)
        }
    }

    /// Declares that the source is whole, and no part of a feed. A chosen column that it lacks is then an
    /// error.
    #[doc(hidden)]
    #[must_use]
    pub fn of_file(mut self) -> Self {
        self.is_file = true;
        self
    }

    /// Keeps only these properties of each feature, and those that the settings name for its id and its version. The others are
    /// neither compared nor sent. A file or table that lacks one of the names is refused, unless an earlier
    /// source of the run has had it. The topic or the dataset remembers the choice.
    #[must_use]
    pub fn with_columns(mut self, names: impl IntoIterator<Item: Into<String>>) -> Self {
        self.choice.get_or_insert_default().kept =
            Some(names.into_iter().map(Into::into).collect());
        self
    }

    /// Leaves out these properties of each feature, as [`Source::with_columns`] does with the others. After the
    /// first whole input, a new column is withheld too, with a notice.
    #[must_use]
    pub fn without_columns(mut self, names: impl IntoIterator<Item: Into<String>>) -> Self {
        let names = names.into_iter().map(Into::into);
        self.choice.get_or_insert_default().dropped.extend(names);
        self
    }

    /// Adds a choice of columns to its own.
    #[doc(hidden)]
    #[must_use]
    pub fn with_choice(mut self, choice: &ColumnChoice) -> Self {
        self.choice.get_or_insert_default().add(choice);
        self
    }

    /// Returns the choice of columns that the user has given.
    #[doc(hidden)]
    pub fn column_choice(&self) -> Option<&ColumnChoice> {
        self.choice.as_deref()
    }

    /// Declares that a row that the source lacks counts as deleted. A table is then refused if row-level
    /// security can hide rows.
    #[doc(hidden)]
    #[must_use]
    pub fn with_all_rows(mut self) -> Self {
        self.needs_all_rows = true;
        self
    }

    /// Declares that it is one of the files that a folder or a pattern has.
    fn mark_as_listed(mut self) -> Self {
        self.is_named = false;
        self
    }

    /// Returns the box outside which it has no features.
    pub fn chosen_box(&self) -> Option<Bbox> {
        self.within
    }

    /// Repeats the [box](Self::chosen_box) of an earlier run. A source that cannot select by a box is then
    /// refused, because it would add the features outside.
    #[doc(hidden)]
    #[must_use]
    pub fn with_earlier_box(self, within: Bbox) -> Self {
        let open = self.open;
        Self {
            open: Arc::new(move |opening| {
                let opened = open(opening)?;
                if !opened
                    .table
                    .as_ref()
                    .is_some_and(|table| table.is_filtered_by_bbox)
                {
                    return Err(io::Error::other(Setting::NoBbox.after(format!(
                        "the dataset takes only the features in the box {within}, and a box selects only from GeoParquet in WGS 84; hint: to take all features of this input, drop the box"
                    ))));
                }
                Ok(opened)
            }),
            within: Some(within),
            ..self
        }
    }

    /// Returns whether it is a layer of a GeoPackage, or of a format of GDAL.
    #[doc(hidden)]
    pub fn is_layer(&self) -> bool {
        self.is_layer
    }

    /// Keeps the exact coordinates of the source, in its own reference system. Otherwise, GDAL transforms
    /// those of a GeoPackage, a Shapefile and its other formats to WGS 84. A source in a system that
    /// geoclaim does not accept is then refused.
    #[must_use]
    pub fn in_own_crs(mut self) -> Self {
        self.purpose = Purpose::OwnCoordinates;
        self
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

    /// Tells the source how its features will be identified. A publisher does that itself.
    #[doc(hidden)]
    #[must_use]
    pub fn identified_by(self, id_rule: IdRule) -> Self {
        self.in_run(InputRun::new(id_rule, None))
    }

    #[doc(hidden)]
    pub fn in_run(self, run: InputRun) -> Self {
        Self { run, ..self }
    }

    /// Returns the name that messages use for the source.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns `SCHEMA.TABLE` if the source is a whole table of a database.
    pub fn database_table(&self) -> Option<&str> {
        #[cfg(feature = "postgis")]
        if let Some(address) = &self.table_address {
            return Some(&address.name);
        }
        None
    }

    /// Opens the source as GeoJSON text. [`Source::bodies`] also finds its features and their
    /// reference system, and leaves out the properties that are not chosen.
    ///
    /// # Errors
    /// Returns an error if the source cannot be opened.
    pub fn open(self) -> io::Result<Box<dyn io::Read + Send>> {
        self.open_with_defaults().map(|opened| opened.text)
    }

    /// Opens the source as GeoJSON text with its original coordinates. Also returns the CRS of a table
    /// that declares one.
    ///
    /// # Errors
    /// Returns an error if the source cannot be opened.
    #[doc(hidden)]
    pub fn open_as_written(
        mut self,
    ) -> io::Result<(Box<dyn io::Read + Send>, Option<ReferenceSystem>)> {
        self.run.takes_any_system = true;
        let opened = self.in_own_crs().open_with_defaults()?;
        Ok((
            opened.text,
            opened.table.and_then(|table| table.geometries.system),
        ))
    }

    fn open_with_defaults(self) -> io::Result<OpenedText> {
        let mut rule = CrsRule::of(BodyCrs::Wgs84);
        rule.accepts_any_crs = self.run.takes_any_system;
        let opening = self.opening(
            InputNotes::default(),
            rule,
            limits::BODY_BYTES,
            Spool::default(),
        );
        (self.open)(&opening)
    }

    fn opening(&self, notes: InputNotes, rule: CrsRule, max_bytes: u64, spool: Spool) -> Opening {
        Opening {
            name: self.name.clone(),
            notes,
            rule,
            max_bytes,
            spool,
            purpose: self.purpose,
            within: self.within,
            path_columns: self.path_columns.clone(),
            needs_all_rows: self.needs_all_rows,
            choice: self.choice.as_deref().cloned().map(Arc::new),
            run: self.run.clone(),
            part: self.part.clone(),
        }
    }
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Source({})", self.name)
    }
}
