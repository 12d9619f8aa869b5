//! The tables of an input: the layers of files, the relations of a schema, or the files of a folder.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use geoclaim_common::{Fault, FaultKind, Setting};

#[cfg(feature = "postgis")]
use super::postgis::SchemaTables;
use super::{
    FileOptions, Source,
    database::is_database,
    files::{self, tables_in},
    gdal::{FileState, last_writes},
    layers,
    names::{extension, split_layer},
    web::{WebDownload, is_address},
    zip,
};
use crate::read::Remedy;

/// What a user has named as an input.
#[derive(Debug)]
pub(super) struct InputOrigin {
    pub(super) path: PathBuf,
    pub(super) options: FileOptions,
    /// Why it is not one table.
    pub(super) refusal: Option<Fault>,
    /// The download that has the file, if the user has named an address.
    pub(super) download: Option<Arc<WebDownload>>,
}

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
    /// Whether the sources ignore the system that they name, and whether they declare WGS 84.
    crs_flags: (bool, bool),
    downloads: Vec<Arc<WebDownload>>,
}

/// Returns the name of the table that a file or a folder is.
fn name_of(path: &Path) -> String {
    let is_pattern = |it: &&Path| it.to_string_lossy().contains(['*', '?']);
    let path = path.ancestors().find(|it| !is_pattern(it)).unwrap_or(path);
    let stem = Path::new(path.file_stem().unwrap_or_default());
    match &*extension(path) {
        "gz" | "zst" => stem.file_stem().unwrap_or_default().display().to_string(),
        _ => stem.display().to_string(),
    }
}

fn unreadable(path: &Path, cause: impl std::fmt::Display) -> Fault {
    Fault::configuration(format!("cannot read {}: {cause}", files::shown(path)))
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
        let (sources, refusal) = match Self::files(&path, &options) {
            Ok(sources) => (sources, None),
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            Err(fault) if tables_in(&path).is_ok_and(|it| it.len() > 1) => {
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
        let with_origin = |source| Self {
            origin: Some(Arc::clone(&origin)),
            ..source
        };
        Ok(sources.into_iter().map(with_origin).collect())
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
        let mut last = None::<Arc<InputOrigin>>;
        for mut source in sources {
            set.crs_flags = (source.ignores_crs, source.declares_wgs84);
            source.choice = None;
            match (source.table.clone(), source.origin.clone()) {
                (Some(name), _) => {
                    source.refusal().cloned().map_or(Ok(()), Err)?;
                    set.add_part(name, source);
                }
                (None, Some(origin))
                    if last.as_ref().is_some_and(|it| Arc::ptr_eq(it, &origin)) => {}
                (None, Some(origin)) => {
                    set.downloads.extend(origin.download.clone());
                    let added = set.add_input(last.insert(origin), schema);
                    added.map_err(|fault| set.with_addresses(fault))?;
                }
                // The files of a folder in a bucket are the parts of one table.
                (None, None) if !source.is_named => {
                    let folders = Path::new(&source.name).ancestors().skip(1);
                    let mut names = folders.map(name_of).filter(|it| !it.contains('='));
                    set.add_part(names.next().unwrap_or_default(), source);
                }
                (None, None) => set.add(
                    name_of(source.name.as_ref()),
                    TableOrigin::Sources(vec![source]),
                ),
            }
        }
        Ok(set)
    }

    /// Replaces the files of downloads in an error by their addresses.
    fn with_addresses(&self, fault: Fault) -> Fault {
        let downloads = self.downloads.iter();
        downloads.fold(fault, |fault, it| it.named(fault))
    }

    fn add(&mut self, name: String, origin: TableOrigin) {
        self.tables.push(FoundTable {
            name,
            is_listed: true,
            origin,
        });
    }

    fn add_part(&mut self, name: String, source: Source) {
        let table = self.tables.iter_mut().find(|it| it.name == name);
        match table.map(|it| &mut it.origin) {
            Some(TableOrigin::Sources(parts)) => parts.push(source),
            _ => self.add(name, TableOrigin::Sources(vec![source])),
        }
    }

    fn add_input(&mut self, origin: &InputOrigin, schema: Option<&str>) -> Result<(), Fault> {
        let InputOrigin { path, options, .. } = origin;
        if options.sql.is_some() || options.layer.is_some() || options.within.is_some() {
            let cause = "the release has named tables, and a query, a layer or a box is for an input that is one table; hint: name the tables instead";
            return Err(unreadable(path, cause).about(Setting::Tables));
        }
        if is_database(&path.to_string_lossy()) && !path.exists() {
            return self.add_schema(origin, schema);
        }
        if let (_, Some(layer)) = split_layer(path) {
            self.add(
                layer.to_owned(),
                TableOrigin::File(path.clone(), options.clone().into()),
            );
            return Ok(());
        }
        let found = files::expanded(path)?;
        let is_partitioned = |it: &PathBuf| it.to_string_lossy().contains('=');
        if found.len() > 1 && found.iter().all(is_partitioned) {
            self.add(
                name_of(path),
                TableOrigin::File(path.clone(), options.clone().into()),
            );
            return Ok(());
        }
        for path in found {
            for file in tables_in(&path).map_err(|error| unreadable(&path, error))? {
                self.add_file(file, options)?;
            }
        }
        Ok(())
    }

    fn add_file(&mut self, file: PathBuf, options: &FileOptions) -> Result<(), Fault> {
        if !file.exists() {
            return Err(unreadable(&file, "no such file; hint: check the path"));
        }
        let state = last_writes(&file);
        let found = match files::format_of(&file) {
            Some(format) if format.remedy == Remedy::Gdal => {
                layers::sources(&file, format.name, options)
            }
            Some(format) if format.remedy == Remedy::Zip => zip::sources(&file, options),
            _ => {
                self.watched.push((file.clone(), state));
                self.add(
                    name_of(&file),
                    TableOrigin::File(file, options.clone().into()),
                );
                return Ok(());
            }
        };
        for (name, is_listed, source) in found.map_err(|cause| unreadable(&file, cause))? {
            self.tables.push(FoundTable {
                name,
                is_listed,
                origin: TableOrigin::Sources(vec![source]),
            });
        }
        if !super::gpkg::is_sqlite(&file) {
            self.watched.push((file, state));
        }
        Ok(())
    }

    #[cfg(feature = "postgis")]
    fn add_schema(&mut self, origin: &InputOrigin, schema: Option<&str>) -> Result<(), Fault> {
        let InputOrigin { path, options, .. } = origin;
        if self.schema.is_some() {
            return Err(unreadable(
                path,
                "the tables of a release come from one database; hint: name only one",
            ));
        }
        let name = super::database::DatabaseName::of(&path.to_string_lossy());
        let found = SchemaTables::of(name.map_err(|it| unreadable(path, it))?, options, schema)?;
        self.tables
            .extend(found.names().map(|(name, is_listed)| FoundTable {
                name: name.to_owned(),
                is_listed,
                origin: TableOrigin::Relation,
            }));
        self.schema = Some(found);
        Ok(())
    }

    #[cfg(not(feature = "postgis"))]
    fn add_schema(&mut self, origin: &InputOrigin, _: Option<&str>) -> Result<(), Fault> {
        Source::files(&origin.path, &origin.options).map(drop)
    }

    /// Returns the schema of the tables that come from a database.
    pub fn schema(&self) -> Option<&str> {
        #[cfg(feature = "postgis")]
        return self.schema.as_ref().map(|it| &*it.schema);
        #[cfg(not(feature = "postgis"))]
        None
    }

    /// Returns the names of all tables, apart from those that count only if they are named.
    pub fn listed(&self) -> Vec<String> {
        let listed = self.tables.iter().filter(|it| it.is_listed);
        listed.map(|it| it.name.clone()).collect()
    }

    /// Returns the tables with data of the user that count only if they are named.
    pub fn unlisted(&self) -> Vec<String> {
        let has_data = |table: &&FoundTable| match table.origin {
            #[cfg(feature = "postgis")]
            TableOrigin::Relation => {
                let schema = self.schema.as_ref();
                schema.is_some_and(|schema| schema.is_unreadable(&table.name))
            }
            _ => !table.is_listed && !super::gpkg::is_table_of_program(&table.name),
        };
        let unlisted = self.tables.iter().filter(has_data);
        unlisted.map(|table| table.name.clone()).collect()
    }

    /// Returns whether it has a table.
    pub fn has(&self, name: &str) -> bool {
        self.tables.iter().any(|it| it.name == name)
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
        let (ignores_crs, declares_wgs84) = self.crs_flags;
        let mut all = Vec::new();
        for name in names {
            let found = Vec::from_iter(self.tables.extract_if(.., |it| it.name == *name));
            let Ok([table]) = <[FoundTable; 1]>::try_from(found) else {
                return Err(Fault::configuration(format!(
                    "cannot read the table {name:?}: several inputs have one of this name; hint: rename one, or leave it out"
                )));
            };
            let sources = match table.origin {
                TableOrigin::Sources(sources) => sources,
                TableOrigin::File(path, options) => {
                    Source::files(path, &options).map_err(|it| self.with_addresses(it))?
                }
                #[cfg(feature = "postgis")]
                TableOrigin::Relation => Vec::from_iter(relations.remove(name)),
            };
            let with_flags = |source: Source| match source.table {
                Some(_) => source,
                None => Source {
                    ignores_crs,
                    declares_wgs84,
                    ..source
                },
            };
            let downloads = self.downloads.iter();
            let adopted = |source| {
                downloads
                    .clone()
                    .fold(source, |source, it| it.adopt(source))
            };
            let sources = sources.into_iter().map(with_flags).map(adopted);
            all.push(Source::of_one_dataset(sources.collect()));
        }
        // The other tables would keep the transaction of their file open.
        self.tables.clear();
        Ok(all)
    }

    /// Checks that the files without transactions are still as they were when they were listed.
    ///
    /// # Errors
    /// Returns an error that names a changed one.
    pub fn check_unchanged(&self) -> Result<(), Fault> {
        match self.watched.iter().find(|it| last_writes(&it.0) != it.1) {
            Some((file, _)) => Err(Fault::unavailable(format!(
                "cannot read the tables at one moment: {} has changed meanwhile; hint: push again when it is written",
                file.display()
            ))),
            None => Ok(()),
        }
    }
}

impl std::fmt::Debug for TableSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TableSet({:?})", self.listed())
    }
}
