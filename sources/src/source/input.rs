//! A source with its settings, whatever its format is.

use std::{io, path::PathBuf, sync::Arc};

use geoclaim_common::{Fault, Setting, Spool, columns::ColumnChoice, limits};
use geoclaim_geometry::{Bbox, geojson::BodyCrs, system::ReferenceSystem};
use parking_lot::Mutex;

#[cfg(feature = "postgis")]
use super::postgis::TableAddress;
use super::{
    FileOptions,
    opening::{CsvProbe, OpenedText, Opening, Purpose, TablePart},
    run::InputRun,
    web::WebDownload,
};
use crate::{
    identity::IdRule,
    path_columns::PathColumns,
    read::{CrsRule, InputNotes},
};

/// Input of a publisher. It is opened only when its turn comes. It can be compressed with gzip or
/// zstd.
pub struct Source {
    pub(super) name: String,
    pub(super) open: Arc<Opener>,
    /// Whether `open` works a second time.
    pub(super) is_repeatable: bool,
    pub(super) ignores_crs: bool,
    /// Whether the text is the value of a record, to which no advice for files applies.
    pub(super) is_record: bool,
    pub(super) declares_wgs84: bool,
    /// Whether it is a whole file, and no part of a feed.
    pub(super) is_file: bool,
    /// Whether it is a pipe, whose end does not show that its writer has succeeded.
    pub(super) is_pipe: bool,
    /// Whether it stands for an absent or empty input of a push of changes.
    pub(super) is_blank: bool,
    /// Whether it is a layer, whose ids can be row numbers.
    pub(super) is_layer: bool,
    /// Whether its dataset has several sources, and a layer among them.
    pub(super) is_beside_layers: bool,
    pub(super) purpose: Purpose,
    pub(super) choice: Option<Box<ColumnChoice>>,
    /// Box outside which it has no features.
    pub(super) within: Option<Bbox>,
    /// Whether a user has named its file, and no folder or pattern.
    pub(super) is_named: bool,
    pub(super) path_columns: PathColumns,
    /// Whether a row that it lacks counts as deleted.
    pub(super) needs_all_rows: bool,
    pub(super) run: InputRun,
    /// What a push lists if its dataset has several tables.
    pub(super) origin: Option<Arc<InputOrigin>>,
    /// Table of a push that it belongs to.
    pub(super) table: Option<String>,
    /// Lets the other sources of its table read it, if it is CSV.
    pub(super) probe: Option<CsvProbe>,
    /// `None` if it is the only source of its table.
    pub(super) part: Option<TablePart>,
    /// Where its rows are, if they are a relation of a database.
    #[cfg(feature = "postgis")]
    pub(super) table_address: Option<Arc<TableAddress>>,
}

type Opener = dyn Fn(&Opening) -> io::Result<OpenedText> + Send + Sync;

impl Source {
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

    /// Creates a source with the default settings, which `open` can open any number of times.
    pub(super) fn opened_by(
        name: String,
        open: impl Fn(&Opening) -> io::Result<OpenedText> + Send + Sync + 'static,
    ) -> Self {
        Self {
            name,
            open: Arc::new(open),
            is_repeatable: true,
            ignores_crs: false,
            is_record: false,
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

    pub(super) fn of_layer(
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
    pub(super) fn mark_as_listed(mut self) -> Self {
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
                    return Err(io::Error::other(Setting::NoBbox.after(message!(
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

    /// Returns the name of the database and `SCHEMA.TABLE`, if the source is a whole table of a database.
    pub fn database_table(&self) -> Option<(&str, &str)> {
        #[cfg(feature = "postgis")]
        if let Some(address) = &self.table_address {
            return Some((&address.database_name, &address.name));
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

    pub(super) fn opening(
        &self,
        notes: InputNotes,
        rule: CrsRule,
        max_bytes: u64,
        spool: Spool,
    ) -> Opening {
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

/// What a user has named as an input.
pub(super) struct InputOrigin {
    pub(super) path: PathBuf,
    pub(super) options: FileOptions,
    /// Why it is not one table.
    pub(super) refusal: Option<Fault>,
    /// The download that has the file, if the user has named a URL.
    pub(super) download: Option<Arc<WebDownload>>,
}

impl WebDownload {
    /// Names a source of the downloaded file after the URL, and keeps the file for it. Other
    /// sources stay as they are.
    pub(super) fn adopt(self: &Arc<Self>, source: Source) -> Source {
        let name = self.with_url(&source.name).to_string();
        if name == source.name {
            return source;
        }

        let download = Arc::clone(self);
        let open_file = source.open;
        Source {
            name,
            open: Arc::new(move |opening: &Opening| download.open_source(opening, &*open_file)),
            ..source
        }
    }
}
