//! Finds the files that a path stands for, and chooses the reader of each.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use geoclaim_common::{Fault, Message, Setting, ToMessage, limits};

use super::{
    Opening, Source,
    csv::CsvLayout,
    database::{DatabaseName, is_database},
    layers::{self, FileLayer},
    names::{FileOptions, check_folder, choose_layer, extension, is_data, shell_word, split_layer},
    text, zip,
};
use crate::read::{OtherFormat, Remedy, file_start};

/// Returns the error for a file that cannot be read.
pub(super) fn file_error(path: &Path, cause: impl ToMessage) -> Fault {
    Fault::configuration(message!("cannot read {}: {cause}", path.display())).with_quoted_cause()
}

/// Extensions of the files in a folder that are tables, or have some.
const TABLE_EXTENSIONS: [&str; 15] = [
    "csv",
    "tsv",
    "parquet",
    "geoparquet",
    "geojson",
    "geojsonl",
    "geojsons",
    "shp",
    "gpkg",
    "fgb",
    "gdb",
    "tab",
    "mif",
    "zip",
    "gz",
];

fn is_pattern(path: &Path) -> bool {
    !split_layer(path).0.exists() && path.to_string_lossy().contains(['*', '?', '['])
}

/// Returns the paths that match a pattern; for any other path, itself.
pub(super) fn expand_pattern(path: &Path) -> Result<Vec<PathBuf>, Fault> {
    if !is_pattern(path) {
        return Ok(vec![path.to_owned()]);
    }
    let paths = glob_paths(&path.to_string_lossy()).map_err(|cause| file_error(path, cause))?;
    if paths.is_empty() {
        return Err(file_error(
            path,
            message!("no file matches; hint: check the path"),
        ));
    }
    Ok(paths)
}

/// Returns the sources of a file, a directory or a pattern.
pub(super) fn sources_of_path(path: &Path, options: &FileOptions) -> Result<Vec<Source>, Fault> {
    let pattern = path.to_string_lossy();
    if is_database(&pattern) && !path.exists() {
        return database_source(&pattern, options).map(|source| vec![source]);
    }

    let is_pattern = is_pattern(path);
    let mut sources = Vec::new();
    for path in expand_pattern(path)? {
        let is_listed = is_pattern || path.is_dir();
        let files = if path.is_dir() && !is_geodatabase(&path) {
            files_of_dataset(&path).map_err(|cause| file_error(&path, cause))?
        } else {
            vec![path]
        };
        for file in files {
            let source =
                source_of_file(&file, options).map_err(|cause| file_error(&file, cause))?;
            sources.push(if is_listed {
                source.mark_as_listed()
            } else {
                source
            });
        }
    }
    Ok(sources)
}

/// Returns the name of an input for messages. It has no password.
pub(super) fn display_name(path: &Path) -> String {
    let name = path.to_string_lossy();
    if is_database(&name) {
        DatabaseName::parse(&name)
            .map_or_else(|_| "the database".to_owned(), |database| database.shown)
    } else {
        name.into_owned()
    }
}

/// Returns the error for an input that can be a database, whose password it must not show.
pub(super) fn unreadable(input: &Path, cause: impl ToMessage) -> Fault {
    Fault::configuration(message!("cannot read {}: {cause}", display_name(input)))
        .with_quoted_cause()
}

fn database_source(input: &str, options: &FileOptions) -> Result<Source, Fault> {
    let cannot = |cause: Message| unreadable(input.as_ref(), cause);
    let name = DatabaseName::parse(input).map_err(cannot)?;
    if options.within.is_some() {
        let problem =
            message!("a box selects only from GeoParquet files; hint: select with a query");
        return Err(cannot(Setting::Sql.after(problem)));
    }

    #[cfg(feature = "postgis")]
    return super::postgis::source(&name, options);
    #[cfg(not(feature = "postgis"))]
    {
        drop(name);
        let problem = message!("it is a database; hint: build with the Cargo feature postgis");
        Err(cannot(Setting::CargoFeatures.after(problem)))
    }
}

/// Returns the paths that match a pattern, in the order of their names. Leaves out hidden ones, and
/// those like `_SUCCESS`.
fn glob_paths(pattern: &str) -> Result<Vec<PathBuf>, Message> {
    let options = glob::MatchOptions {
        case_sensitive: geoclaim_common::platform::MATCHES_CASE,
        require_literal_leading_dot: true,
        ..glob::MatchOptions::new()
    };
    let mut paths = glob::glob_with(pattern, options)
        .map_err(|error| message!("{error}; hint: check the path"))?
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| message!("{error}"))?;

    for name in paths.iter().flat_map(|path| path.iter()) {
        let name = name.to_string_lossy();
        // The user has asked for a folder that the pattern names.
        if !pattern.contains(&*name) {
            check_folder(&name)?;
        }
    }
    paths.retain(|path| {
        path.extension().is_some()
            || is_data(&path.file_name().unwrap_or_default().to_string_lossy())
    });
    Ok(paths)
}

/// Returns the files of a directory that is one Parquet dataset, with those in its subfolders.
/// Fails if it has a file in another format.
fn files_of_dataset(directory: &Path) -> Result<Vec<PathBuf>, Message> {
    /// Number of files that are listed to give advice. The directory can be a whole disk.
    const SAMPLE: usize = 1_000;

    let mut files = Vec::new();
    let mut folders = vec![directory.to_owned()];
    let mut first_non_parquet = None;
    while let Some(folder) = folders.pop()
        && (first_non_parquet.is_none() || files.len() < SAMPLE)
    {
        let mut entries = match folder
            .read_dir()
            .and_then(Iterator::collect::<io::Result<Vec<_>>>)
        {
            Ok(entries) => entries,
            // The directory is refused anyway, and the search only serves the hint.
            Err(_) if first_non_parquet.is_some() => continue,
            Err(error) => return Err(message!("{}: {error}", folder.display())),
        };
        entries.sort_by_key(std::fs::DirEntry::file_name);

        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            check_folder(&name)?;
            if !is_data(&name) {
                continue;
            }
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            if first_non_parquet.is_none() && !is_parquet(&path) {
                first_non_parquet = Some(path.clone());
            }
            files.push(path);
        }
    }
    files.sort();

    match first_non_parquet {
        None if files.is_empty() => {
            Err(message!("the directory has no files; hint: check the path"))
        }
        None => Ok(files),
        Some(other) => Err(message!(
            "it is a directory, and {} is no Parquet file; hint: name its files, such as {}",
            other.display(),
            shell_word(&directory.join(suggested_pattern(&files)))
        )),
    }
}

fn is_parquet(file: &Path) -> bool {
    format_of(file).is_some_and(|format| format.remedy == Remedy::Parquet)
}

/// Returns the pattern that most likely selects the data among the files of a directory.
fn suggested_pattern(files: &[PathBuf]) -> &'static str {
    if files.iter().any(|file| extension(file) == "parquet") {
        "**/*.parquet"
    } else if files.iter().any(|file| extension(file) == "shp") {
        "*.shp"
    } else {
        "*.geojson"
    }
}

/// Returns the files and folders in a folder that are tables; for a file, itself. A folder with the parts of one table
/// of Parquet is that table.
pub(super) fn tables_in(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() || extension(path) == "gdb" {
        return Ok(vec![path.to_owned()]);
    }

    let mut tables = Vec::new();
    for entry in path.read_dir()? {
        let entry = entry?;
        let name = entry.file_name().display().to_string();
        let inner = entry.path();
        // Hive partitions (`NAME=value`) and files such as `part-0` are parts of one table.
        if name.contains('=') || name.starts_with("part-") {
            return Ok(vec![path.to_owned()]);
        }
        if is_data(&name) && (inner.is_dir() || TABLE_EXTENSIONS.contains(&&*extension(&inner))) {
            tables.push(inner);
        }
    }
    tables.sort();
    Ok(tables)
}

/// Returns the source of one file that a run is opening. If that fails, tries again with the
/// geometry columns that the dataset has had before.
pub(super) fn source_in_run(
    path: &Path,
    mut options: FileOptions,
    opening: &Opening,
) -> io::Result<Source> {
    let source = source_of_file(path, &options).or_else(|cause| {
        // A CSV file with several geometries is ambiguous without the columns that its dataset remembers.
        let earlier = &opening.run.earlier.geometry_columns;
        if earlier.is_empty() || !options.geometry_columns.is_empty() {
            return Err(cause);
        }
        options.geometry_columns.clone_from(earlier);
        source_of_file(path, &options)
    });
    source.map_err(io::Error::other)
}

/// Returns the source of one file, with the reader for its format, or why it cannot be read.
pub(super) fn source_of_file(path: &Path, options: &FileOptions) -> Result<Source, Message> {
    if let Some(input) = path.to_str()
        && is_database(input)
        && !path.exists()
    {
        return database_source(input, options).map_err(|fault| fault.message);
    }
    if options.sql.is_some() {
        return Err(Setting::Sql.after(message!(
            "a query reads only from a database; hint: leave it out"
        )));
    }

    let (file, layer) = split_layer(path);
    let options = &FileOptions {
        layer: layer.map(str::to_owned).or(options.layer.clone()),
        ..options.clone()
    };
    let name = path.display().to_string();
    check_files(file)?;
    let format = format_of(file);
    let remedy = format.map(|format| format.remedy);
    if options.within.is_some() && remedy != Some(Remedy::Parquet) {
        return Err(Setting::Within.after(message!(
            "a box selects only from GeoParquet files; hint: leave it out"
        )));
    }

    let Some(format) = format else {
        return Ok(text_source(name, file.to_owned(), options));
    };
    match format.remedy {
        Remedy::Parquet if cfg!(feature = "parquet") => Ok(Source::parquet(file, options.within)),
        Remedy::Parquet => Err(without_parquet()),
        Remedy::Zip => zip::source(name, file, options),
        Remedy::Csv => {
            // A wrong layout must show now, before a topic is created.
            let text = File::open(file)
                .and_then(|bytes| text::open_as_utf8(bytes, options, limits::BODY_BYTES))
                .map_err(|error| message!("{error}"))?;
            let likely_column = "id";
            CsvLayout::detect(text, options, likely_column)?;
            Ok(text_source(name, file.to_owned(), options))
        }
        Remedy::Gdal => {
            let layers = layers::list(file, format.name)?;
            let layer = choose_layer(layers, FileLayer::name, FileLayer::rank, file, options)?;
            let options = options.clone();
            Ok(Source::of_layer(name, move |opening| {
                layer.open(&options, opening, None)
            }))
        }
        Remedy::Command(_) | Remedy::Download => {
            Err(format.refusal(&file_start(file).unwrap_or_default(), &shell_word(file)))
        }
    }
}

/// Checks that a file exists, is the main file of its dataset, and has the companion that it needs.
fn check_files(file: &Path) -> Result<(), Message> {
    if !file.exists() {
        return Err(message!("no such file; hint: check the path"));
    }
    if ["dbf", "shx", "prj", "cpg"].contains(&&*extension(file)) {
        let main = shell_word(&file.with_extension("shp"));
        return Err(message!(
            "it is a part of a Shapefile; hint: name only {main}"
        ));
    }
    if extension(file) == "mif"
        && !["mid", "MID"]
            .iter()
            .any(|end| file.with_extension(end).exists())
    {
        return Err(message!("its .mid file is missing; hint: copy that too"));
    }
    Ok(())
}

/// Returns the source for GeoJSON or CSV in a regular file or a named pipe.
fn text_source(name: String, file: PathBuf, options: &FileOptions) -> Source {
    if file.is_file() {
        Source::of_text(name, options, move |_| File::open(&file)).of_file()
    } else {
        Source::of_pipe(name, options, move || File::open(file))
    }
}

/// Detects the format of a file by its first bytes and its extension. Returns `None` for GeoJSON,
/// for UTF-16, and if it cannot be read.
pub(super) fn format_of(file: &Path) -> Option<OtherFormat> {
    let by_name = |name, remedy| Some(OtherFormat { name, remedy });
    if is_geodatabase(file) {
        return by_name("File Geodatabase", Remedy::Gdal);
    }

    let start = file_start(file)?;
    // The format of UTF-16 shows only after it is decoded. The byte order mark of UTF-32 begins
    // with the same two bytes.
    if encoding_rs::Encoding::for_bom(&start).is_some_and(|(_, bom_bytes)| bom_bytes == 2)
        && !start.starts_with(b"\xff\xfe\0\0")
    {
        return None;
    }

    let is_json = matches!(start.trim_ascii_start().first(), Some(b'{' | b'['));
    match (&*extension(file), OtherFormat::of(&start)) {
        ("tab" | "mif", _) if !is_json => by_name("MapInfo file", Remedy::Gdal),
        // The Parquet reader reports what is wrong with the file.
        ("parquet" | "geoparquet", None) if !is_json => by_name("Parquet file", Remedy::Parquet),
        (_, format) => format,
    }
}

fn is_geodatabase(path: &Path) -> bool {
    extension(path) == "gdb" && path.is_dir()
}

pub(super) fn without_parquet() -> Message {
    Setting::CargoFeatures.after(message!(
        "it is a Parquet file; hint: build with the Cargo feature parquet"
    ))
}
