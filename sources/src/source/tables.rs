//! The tables of an input: the layers of files, the relations of a schema, or the files of a folder.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use geoclaim_common::{Fault, FaultKind, Setting};

#[cfg(feature = "postgis")]
use super::postgis::SchemaTables;
use super::{
    FileOptions, InputOrigin, Source,
    database::is_database,
    files::{self, tables_in, unreadable},
    gdal::{FileState, file_state},
    layers,
    names::{extension, split_layer},
    web::{WebDownload, is_address},
    zip,
};
use crate::read::Remedy;

enum TableOrigin {
    Sources(Vec<Source>),
    /// A file that is looked at only if its table is chosen.
    File(PathBuf, Box<FileOptions>),
    /// The relation with this name in the schema of the set.
    #[cfg(feature = "postgis")]
    Relation,
}

struct FoundTable {
    name: String,
    /// Whether it is one of "all tables". Others count only by their names.
    is_listed: bool,
    origin: TableOrigin,
}

/// The tables that some sources offer.
#[derive(Default)]
pub struct TableSet {
    tables: Vec<FoundTable>,
    #[cfg(feature = "postgis")]
    schema: Option<SchemaTables>,
    /// Files that are not read in a transaction.
    watched: Vec<(PathBuf, FileState)>,
    /// Whether the sources ignore the CRS that they name.
    ignores_crs: bool,
    declares_wgs84: bool,
    downloads: Vec<Arc<WebDownload>>,
}

/// Returns the name of the table that a file or a folder is.
fn name_of(path: &Path) -> String {
    let path = path
        .ancestors()
        .find(|ancestor| !ancestor.to_string_lossy().contains(['*', '?']))
        .unwrap_or(path);
    let stem = Path::new(path.file_stem().unwrap_or_default());
    match &*extension(path) {
        "gz" | "zst" => stem.file_stem().unwrap_or_default().display().to_string(),
        _ => stem.display().to_string(),
    }
}

impl Source {
    /// Returns the sources for a push of a path, as [`Source::files`] does. The path may also have several tables, or
    /// one without geometry. Which tables are read is decided by the push, and by what its dataset remembers. A web address is
    /// downloaded by the push, and only if it has changed.
    ///
    /// # Errors
    /// Returns an error if a database does not answer. The push has the other errors of [`Source::files`].
    pub fn tables(path: impl AsRef<Path>, options: &FileOptions) -> Result<Vec<Self>, Fault> {
        let path = path.as_ref().to_owned();
        let mut options = options.clone();
        options.is_for_push = true;
        if path.to_str().is_some_and(is_address) {
            return Ok(vec![Self::unopened(path, options)]);
        }

        // Most errors are only recorded, because the push may still take the input as several
        // tables.
        let (mut sources, refusal) = match Self::files(&path, &options) {
            Ok(sources) => (sources, None),
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            Err(fault) if tables_in(&path).is_ok_and(|tables| tables.len() > 1) => {
                let fault = fault.offering("or take each as a table");
                (
                    vec![Self::file(&path)],
                    Some(fault.about(Setting::AllTables)),
                )
            }
            Err(fault) => (
                vec![Self::unopened(path.clone(), options.clone())],
                Some(fault),
            ),
        };

        let origin = Arc::new(InputOrigin {
            path,
            options,
            refusal,
            download: None,
        });
        for source in &mut sources {
            source.origin = Some(Arc::clone(&origin));
        }
        Ok(sources)
    }

    /// Makes the source a table of a push, or a part of one. The release then has the tables that its sources name.
    #[must_use]
    pub fn in_table(mut self, name: impl Into<String>) -> Self {
        self.table = Some(name.into());
        self
    }

    /// Returns the name that [`Self::in_table`] has given it.
    #[doc(hidden)]
    pub fn table_name(&self) -> Option<&str> {
        self.table.as_deref()
    }

    /// Returns why a source of [`Self::tables`] is not one table.
    #[doc(hidden)]
    pub fn refusal(&self) -> Option<&Fault> {
        self.origin.as_ref()?.refusal.as_ref()
    }
}

impl TableSet {
    /// Lists the tables. They have no choice of columns. `schema` is for a database whose options name none. Blocks.
    ///
    /// # Errors
    /// Returns an error if an input cannot be read.
    pub fn of(sources: Vec<Source>, schema: Option<&str>) -> Result<Self, Fault> {
        let mut set = Self::default();
        let mut last_origin: Option<Arc<InputOrigin>> = None;
        for mut source in sources {
            set.ignores_crs = source.ignores_crs;
            set.declares_wgs84 = source.declares_wgs84;
            source.choice = None;

            if let Some(name) = source.table.clone() {
                if let Some(refusal) = source.refusal() {
                    return Err(refusal.clone());
                }
                set.add_part(name, source);
            } else if let Some(origin) = source.origin.clone() {
                // The sources of one input follow each other, and share their origin.
                if last_origin
                    .as_ref()
                    .is_some_and(|last| Arc::ptr_eq(last, &origin))
                {
                    continue;
                }
                set.downloads.extend(origin.download.clone());
                set.add_input(last_origin.insert(origin), schema)
                    .map_err(|fault| set.with_urls(fault))?;
            } else if source.is_named {
                set.add(
                    name_of(source.name.as_ref()),
                    TableOrigin::Sources(vec![source]),
                );
            } else {
                // The files of a folder in a bucket are the parts of one table.
                let folder = Path::new(&source.name)
                    .ancestors()
                    .skip(1)
                    .map(name_of)
                    .find(|name| !name.contains('='));
                set.add_part(folder.unwrap_or_default(), source);
            }
        }
        Ok(set)
    }

    /// Replaces the files of downloads in an error by their URLs.
    fn with_urls(&self, fault: Fault) -> Fault {
        self.downloads
            .iter()
            .fold(fault, |fault, download| download.named(fault))
    }

    fn add(&mut self, name: String, origin: TableOrigin) {
        self.tables.push(FoundTable {
            name,
            is_listed: true,
            origin,
        });
    }

    /// Adds a table whose file is looked at only if the table is chosen.
    fn add_unopened(&mut self, name: String, path: PathBuf, options: &FileOptions) {
        self.add(name, TableOrigin::File(path, options.clone().into()));
    }

    fn add_part(&mut self, name: String, source: Source) {
        let table = self.tables.iter_mut().find(|table| table.name == name);
        match table.map(|table| &mut table.origin) {
            Some(TableOrigin::Sources(parts)) => parts.push(source),
            _ => self.add(name, TableOrigin::Sources(vec![source])),
        }
    }

    /// Adds the tables of one input: the relations of a database schema, a named layer, a
    /// partitioned dataset, or the tables of each file.
    fn add_input(&mut self, origin: &InputOrigin, schema: Option<&str>) -> Result<(), Fault> {
        let InputOrigin { path, options, .. } = origin;
        if options.sql.is_some() || options.layer.is_some() || options.within.is_some() {
            let cause = message!(
                "the release has named tables, and a query, a layer or a box is for an input that is one table; hint: name the tables instead"
            );
            return Err(unreadable(path, cause).about(Setting::Tables));
        }
        if is_database(&path.to_string_lossy()) && !path.exists() {
            return self.add_schema(origin, schema);
        }
        if let (_, Some(layer)) = split_layer(path) {
            self.add_unopened(layer.to_owned(), path.clone(), options);
            return Ok(());
        }

        let paths = files::expand_pattern(path)?;
        // Files in Hive partitions (`NAME=value`) are the parts of one table.
        let is_partitioned = paths.len() > 1
            && paths
                .iter()
                .all(|path| path.to_string_lossy().contains('='));
        if is_partitioned {
            self.add_unopened(name_of(path), path.clone(), options);
            return Ok(());
        }
        for path in paths {
            for file in tables_in(&path).map_err(|error| unreadable(&path, error))? {
                self.add_file(file, options)?;
            }
        }
        Ok(())
    }

    /// Adds the layers of a file, or the file itself as one table. Unless it is read in a SQLite
    /// transaction, its state is recorded for [`Self::check_unchanged`].
    fn add_file(&mut self, file: PathBuf, options: &FileOptions) -> Result<(), Fault> {
        if !file.exists() {
            return Err(unreadable(
                &file,
                message!("no such file; hint: check the path"),
            ));
        }

        let state = file_state(&file);
        let layers = match files::format_of(&file) {
            Some(format) if format.remedy == Remedy::Gdal => {
                layers::sources(&file, format.name, options)
            }
            Some(format) if format.remedy == Remedy::Zip => zip::sources(&file, options),
            _ => {
                self.watched.push((file.clone(), state));
                self.add_unopened(name_of(&file), file, options);
                return Ok(());
            }
        };

        for layer in layers.map_err(|cause| unreadable(&file, cause))? {
            self.tables.push(FoundTable {
                name: layer.name,
                is_listed: layer.is_listed,
                origin: TableOrigin::Sources(vec![layer.source]),
            });
        }
        if !super::gpkg::is_sqlite(&file) {
            self.watched.push((file, state));
        }
        Ok(())
    }

    #[cfg(feature = "postgis")]
    /// Adds the relations of one schema of a database. Fails for a second database.
    fn add_schema(&mut self, origin: &InputOrigin, schema: Option<&str>) -> Result<(), Fault> {
        let InputOrigin { path, options, .. } = origin;
        if self.schema.is_some() {
            return Err(unreadable(
                path,
                message!("the tables of a release come from one database; hint: name only one"),
            ));
        }

        let database = super::database::DatabaseName::parse(&path.to_string_lossy())
            .map_err(|cause| unreadable(path, cause))?;
        let relations = SchemaTables::list(database, options, schema)?;
        self.tables
            .extend(relations.names().map(|(name, is_listed)| FoundTable {
                name: name.to_owned(),
                is_listed,
                origin: TableOrigin::Relation,
            }));
        self.schema = Some(relations);
        Ok(())
    }

    #[cfg(not(feature = "postgis"))]
    fn add_schema(&mut self, origin: &InputOrigin, _: Option<&str>) -> Result<(), Fault> {
        Source::files(&origin.path, &origin.options).map(drop)
    }

    /// Returns the schema of the tables that come from a database.
    pub fn schema(&self) -> Option<&str> {
        #[cfg(feature = "postgis")]
        return self.schema.as_ref().map(|relations| &*relations.schema);
        #[cfg(not(feature = "postgis"))]
        None
    }

    /// Returns the names of all tables, apart from those that count only if they are named.
    pub fn listed(&self) -> Vec<String> {
        self.tables
            .iter()
            .filter(|table| table.is_listed)
            .map(|table| table.name.clone())
            .collect()
    }

    /// Returns the tables with data of the user that count only if they are named.
    pub fn unlisted(&self) -> Vec<String> {
        self.tables
            .iter()
            .filter(|table| self.is_unlisted_data(table))
            .map(|table| table.name.clone())
            .collect()
    }

    fn is_unlisted_data(&self, table: &FoundTable) -> bool {
        match table.origin {
            #[cfg(feature = "postgis")]
            TableOrigin::Relation => self
                .schema
                .as_ref()
                .is_some_and(|schema| schema.is_unreadable(&table.name)),
            _ => !table.is_listed && !super::gpkg::is_table_of_program(&table.name),
        }
    }

    /// Returns whether it has a table.
    pub fn has(&self, name: &str) -> bool {
        self.tables.iter().any(|table| table.name == name)
    }

    /// Returns the sources of each of some tables. They must be read one after the other. Blocks.
    ///
    /// # Errors
    /// Returns an error if a table cannot be opened, or if two have one of the names.
    pub fn take(&mut self, names: &[String]) -> Result<Vec<Vec<Source>>, Fault> {
        #[cfg(feature = "postgis")]
        let mut relations = match &self.schema {
            Some(schema) => schema.sources(names)?,
            None => Default::default(),
        };

        let mut taken = Vec::new();
        for name in names {
            let matching: Vec<_> = self
                .tables
                .extract_if(.., |table| table.name == *name)
                .collect();
            let Ok([table]) = <[FoundTable; 1]>::try_from(matching) else {
                return Err(Fault::configuration(message!(
                    "cannot read the table {name:?}: several inputs have one of this name; hint: rename one, or leave it out"
                )));
            };
            let sources = match table.origin {
                TableOrigin::Sources(sources) => sources,
                TableOrigin::File(path, options) => {
                    Source::files(path, &options).map_err(|fault| self.with_urls(fault))?
                }
                #[cfg(feature = "postgis")]
                TableOrigin::Relation => relations.remove(name).into_iter().collect(),
            };
            let sources = sources.into_iter().map(|source| self.adopt(source));
            taken.push(Source::of_one_dataset(sources.collect()));
        }

        // The other tables would keep the transaction of their file open.
        self.tables.clear();
        Ok(taken)
    }

    /// Gives a source the CRS settings and the downloads of the inputs. A source that has named its
    /// table is an input itself, and keeps its settings.
    fn adopt(&self, mut source: Source) -> Source {
        if source.table.is_none() {
            source.ignores_crs = self.ignores_crs;
            source.declares_wgs84 = self.declares_wgs84;
        }
        self.downloads
            .iter()
            .fold(source, |source, download| download.adopt(source))
    }

    /// Checks that the files without transactions are still as they were when they were listed.
    ///
    /// # Errors
    /// Returns an error that names a changed one.
    pub fn check_unchanged(&self) -> Result<(), Fault> {
        match self
            .watched
            .iter()
            .find(|(file, state)| file_state(file) != *state)
        {
            Some((file, _)) => Err(Fault::unavailable(message!(
                "cannot read the tables at one moment: {} has changed meanwhile; hint: push again when it is written",
                file.display()
            ))),
            None => Ok(()),
        }
    }
}
