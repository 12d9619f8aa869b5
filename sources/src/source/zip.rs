//! Finds the layers in a ZIP archive. Text is read from it; other formats are unpacked first.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use tempfile::TempDir;
use zip::ZipArchive;

use super::{
    FileOptions, Source,
    decompress::Expansion,
    layers::{self, FileLayer},
    names::{LAYER_SEPARATOR, LayerRank, chosen, extension, is_data, shell_word},
};
use crate::{read::START_BYTES, table::Batches};

/// Ends of the names of files that geoclaim reads as text. GDAL would hide that one is a page.
const GEOJSON: [&str; 5] = ["geojson", "json", "geojsonl", "geojsons", "ndjson"];

/// Ends of the names of datasets with layers, apart from Shapefiles.
const WITH_LAYERS: [&str; 7] = ["gpkg", "fgb", "kml", "gpx", "tab", "mif", "gdb"];

/// Members that show a spreadsheet of Excel or of OpenDocument.
const OF_SPREADSHEETS: [&str; 2] = ["xl/workbook.xml", "content.xml"];

/// An archive, and the names of its files with the slashes of Unix.
#[derive(Clone)]
struct ZipListing {
    path: PathBuf,
    names: Arc<[String]>,
}

enum ZippedLayer {
    /// The file with this index.
    Text(usize),
    /// The file with this name. It is unpacked only if it is chosen.
    Shapefile(String),
    Unpacked(FileLayer, Arc<TempDir>),
}

/// Returns the source for the chosen layer of an archive.
pub(super) fn source(name: String, file: &Path, options: &FileOptions) -> Result<Source, String> {
    let listing = ZipListing::of(file).map_err(damaged)?;
    let layers = listing.layers(options.layer.as_deref(), options)?;
    if layers.is_empty() {
        return Err(listing.lack_of_data(&shell_word(file)));
    }
    let layer = chosen(layers, |it| &it.0, |it| it.1.rank(), file, options)?.1;
    Ok(source_of(name, layer, listing, options))
}

/// Returns the name of each table of an archive, whether it is one of all, and its source.
pub(super) fn sources(
    file: &Path,
    options: &FileOptions,
) -> Result<Vec<(String, bool, Source)>, String> {
    let listing = ZipListing::of(file).map_err(damaged)?;
    let mut layers = listing.layers(None, options)?;
    for (index, member) in listing.names.iter().enumerate() {
        let is_table = extension(member.as_ref()) == "csv" && member.split('/').all(is_data);
        if is_table && layers.iter().all(|it| it.0 != *member) {
            layers.push((member.clone(), ZippedLayer::Text(index)));
        }
    }
    let table = |(name, layer): (String, ZippedLayer)| {
        let shown = format!("{}{LAYER_SEPARATOR}{name}", file.display());
        let name = match layer {
            ZippedLayer::Text(_) => Path::new(&name)
                .file_stem()
                .unwrap_or_default()
                .display()
                .to_string(),
            _ => name,
        };
        let is_listed = layer.rank() != LayerRank::Hidden;
        (
            name,
            is_listed,
            source_of(shown, layer, listing.clone(), options),
        )
    };
    Ok(layers.into_iter().map(table).collect())
}

/// What an archive has, by the names of its files.
#[cfg(feature = "http")]
pub(super) enum ZipContent {
    Data,
    /// No data, but one archive or compressed file.
    Packed {
        index: usize,
        name: String,
    },
    /// The refusal calls the archive `FILE`.
    Other {
        refusal: String,
    },
}

/// Returns whether a member is read without being unpacked into a file.
#[cfg(feature = "http")]
pub(super) fn is_text(member: &str) -> bool {
    let end = extension(member.as_ref());
    end == "csv" || GEOJSON.contains(&&*end)
}

#[cfg(feature = "http")]
pub(super) fn content_of(file: &Path) -> io::Result<ZipContent> {
    let listing = ZipListing::of(file)?;
    let mut packed = Vec::new();
    let mut has_json = false;
    for (index, member) in listing.names.iter().enumerate() {
        let dataset = dataset_of(member);
        match &*extension(dataset.as_ref()) {
            _ if !dataset.split('/').all(is_data) => {}
            "zip" | "gz" | "zst" => packed.push(index),
            "json" if !listing.has_geojson(index)? => has_json = true,
            end if end == "shp" || is_text(dataset) || WITH_LAYERS.contains(&end) => {
                return Ok(ZipContent::Data);
            }
            _ => {}
        }
    }
    Ok(match packed[..] {
        [] if has_json => ZipContent::Data,
        [index] => ZipContent::Packed {
            index,
            name: listing.names[index].clone(),
        },
        _ => ZipContent::Other {
            refusal: listing.lack_of_data("FILE"),
        },
    })
}

impl ZippedLayer {
    fn rank(&self) -> LayerRank {
        match self {
            Self::Unpacked(layer, _) => layer.rank(),
            _ => LayerRank::Spatial,
        }
    }
}

fn source_of(
    name: String,
    layer: ZippedLayer,
    listing: ZipListing,
    options: &FileOptions,
) -> Source {
    let options = options.clone();
    match layer {
        ZippedLayer::Text(index) => Source::of_text(name, &options, move |max_bytes| {
            let path = listing.path.clone();
            let unzip =
                move |to: &mut _| io::copy(&mut open(&path)?.by_index(index)?, to).map(drop);
            Ok(Expansion::new(Batches::start(unzip)?, max_bytes))
        })
        .of_file(),
        ZippedLayer::Shapefile(member) => Source::of_layer(name, move |opening| {
            let (file, _folder) = listing.unpack(&member, &opening.spool.directory)?;
            let layer = layers::of(&file, "Shapefile")
                .map_err(io::Error::other)?
                .pop()
                .filter(|it| options.is_for_push || it.rank() == LayerRank::Spatial);
            let layer = layer
                .ok_or_else(|| io::Error::other("it has no geometries; hint: check the file"))?;
            layer.open(&options, opening, None)
        }),
        ZippedLayer::Unpacked(layer, folder) => Source::of_layer(name, move |opening| {
            layer.open(&options, opening, Some(Arc::clone(&folder)))
        }),
    }
}

fn damaged(error: io::Error) -> String {
    format!("it is a damaged ZIP archive ({error}); hint: download it again")
}

pub(super) fn open(file: &Path) -> io::Result<ZipArchive<io::BufReader<File>>> {
    Ok(ZipArchive::new(io::BufReader::new(File::open(file)?))?)
}

/// Returns the dataset of a member. A File Geodatabase is a folder.
fn dataset_of(member: &str) -> &str {
    let folder = member.to_ascii_lowercase().find(".gdb/");
    folder.map_or(member, |at| &member[..at + 4])
}

impl ZipListing {
    fn of(file: &Path) -> io::Result<Self> {
        let usual = |name: &str| {
            let parts = name.split(['/', '\\']).filter(|it| !["", "."].contains(it));
            let is_folder = name.ends_with(['/', '\\']);
            Vec::from_iter(parts.filter(|_| !is_folder)).join("/")
        };
        let archive = open(file)?;
        let names = archive
            .file_names()
            .map(|name| usual(&name.unwrap_or_default()));
        Ok(Self {
            path: std::path::absolute(file)?,
            names: names.collect(),
        })
    }

    /// Returns why an archive without layers is refused. `word` is its name for a shell.
    fn lack_of_data(&self, word: &str) -> String {
        if self
            .names
            .iter()
            .any(|name| OF_SPREADSHEETS.contains(&&**name))
        {
            return format!(
                "it is a spreadsheet; hint: save it as CSV, or convert it first:\n  ogr2ogr -f CSV {word}.csv {word}"
            );
        }
        format!(
            "it is a ZIP archive without GeoJSON, CSV, a Shapefile or a GeoPackage; hint: unpack it first:\n  unzip {word}"
        )
    }

    /// Returns the layers, each with the name by which a user selects it. `wanted` is the selected one.
    fn layers(
        &self,
        wanted: Option<&str>,
        options: &FileOptions,
    ) -> Result<Vec<(String, ZippedLayer)>, String> {
        let datasets = self.names.iter().map(|name| dataset_of(name)).zip(0..);
        let datasets = datasets.filter(|(name, _)| name.split('/').all(is_data));
        // These count only if there is nothing else, or by their names.
        let (mut layers, mut others) = (Vec::<(String, _)>::new(), Vec::new());
        for (member, index) in std::collections::BTreeMap::from_iter(datasets) {
            let (end, mut found) = (extension(member.as_ref()), Vec::new());
            let is_other =
                end == "csv" || (end == "json" && !self.has_geojson(index).map_err(damaged)?);
            if is_other && wanted != Some(member) {
                others.push((member.to_owned(), ZippedLayer::Text(index)));
            } else if is_other || GEOJSON.contains(&&*end) {
                layers.push((member.to_owned(), ZippedLayer::Text(index)));
            } else if end == "shp" {
                let stem = Path::new(member).file_stem().unwrap_or_default();
                found.push((
                    stem.display().to_string(),
                    ZippedLayer::Shapefile(member.to_owned()),
                ));
            } else if WITH_LAYERS.contains(&&*end) {
                let directory = options.download_directory.clone();
                let unpacked = self.unpack(member, &directory.unwrap_or_else(std::env::temp_dir));
                let (file, folder) = unpacked.map_err(|error| error.to_string())?;
                for layer in layers::of(&file, "ZIP archive")? {
                    let name = layer.name().clone();
                    found.push((name, ZippedLayer::Unpacked(layer, Arc::clone(&folder))));
                }
            }
            for (mut name, layer) in found {
                if layers.iter().any(|(other, _)| *other == name) {
                    let folder = member.rsplit_once('/').map_or(member, |(folder, _)| folder);
                    name = format!("{folder}/{name}");
                }
                layers.push((name, layer));
            }
        }
        if others
            .iter()
            .any(|(name, _)| extension(name.as_ref()) == "csv")
        {
            others.retain(|(name, _)| extension(name.as_ref()) == "csv");
        }
        if layers.iter().all(|it| it.1.rank() != LayerRank::Spatial) {
            layers.extend(others);
        }
        Ok(layers)
    }

    /// Returns whether a file of JSON begins like GeoJSON, and not like metadata.
    fn has_geojson(&self, index: usize) -> io::Result<bool> {
        let mut start = Vec::new();
        let mut archive = open(&self.path)?;
        archive
            .by_index(index)?
            .take(16 * START_BYTES as u64)
            .read_to_end(&mut start)?;
        // UTF-16 has a zero beside each of these letters.
        start.retain(|byte| *byte != 0);
        let has = |word: &&str| memchr::memmem::find(&start, word.as_bytes()).is_some();
        Ok(["\"Feature", "\"features\"", "\"coordinates\""]
            .iter()
            .any(has))
    }

    /// Unpacks the files of a dataset into a new folder in `directory`. Returns its path, and that folder.
    fn unpack(&self, dataset: &str, directory: &Path) -> io::Result<(PathBuf, Arc<TempDir>)> {
        let folder = TempDir::with_prefix_in("geoclaim-", std::path::absolute(directory)?)?;
        // Only the last part of a name is used, so no file lands outside the folder.
        let last = |name: &str| PathBuf::from(Path::new(name).file_name().unwrap_or_default());
        let stem = |name: &str| name.rsplit_once('.').map(|(stem, _)| stem.to_owned());
        let (main, mut archive) = (folder.path().join(last(dataset)), open(&self.path)?);
        for (index, name) in self.names.iter().enumerate() {
            let target = match dataset_of(name) {
                of if of == dataset && of != name => {
                    std::fs::create_dir_all(&main)?;
                    main.join(last(name))
                }
                _ if stem(name) == stem(dataset) => folder.path().join(last(name)),
                _ => continue,
            };
            let mut target = File::create(target)?;
            let copied = archive.by_index(index).map_err(io::Error::from);
            let copied = copied.and_then(|mut member| io::copy(&mut member, &mut target));
            copied.map_err(|error| match error.raw_os_error() {
                Some(_) => error,
                None => io::Error::other(damaged(error)),
            })?;
        }
        Ok((main, Arc::new(folder)))
    }
}
