//! Finds the layers in a ZIP archive. Text is read from it; other formats are unpacked first.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use geoclaim_common::Message;
use tempfile::TempDir;
use zip::ZipArchive;

use super::{
    FileOptions, Source,
    decompress::Expansion,
    layers::{self, FileLayer, LayerSource},
    names::{LAYER_SEPARATOR, LayerRank, choose_layer, extension, is_data, shell_word},
};
use crate::{read::START_BYTES, table::Batches};

/// Extensions of files that geoclaim reads as text. GDAL would hide that one is a page.
const GEOJSON: [&str; 5] = ["geojson", "json", "geojsonl", "geojsons", "ndjson"];

/// Extensions of datasets with layers, apart from Shapefiles.
const WITH_LAYERS: [&str; 7] = ["gpkg", "fgb", "kml", "gpx", "tab", "mif", "gdb"];

/// Members that show a spreadsheet of Excel or of OpenDocument.
const SPREADSHEET_MEMBERS: [&str; 2] = ["xl/workbook.xml", "content.xml"];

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
pub(super) fn source(name: String, file: &Path, options: &FileOptions) -> Result<Source, Message> {
    let listing = ZipListing::read(file).map_err(damaged)?;
    let layers = listing.layers(options.layer.as_deref(), options)?;
    if layers.is_empty() {
        return Err(listing.no_data_error(&shell_word(file)));
    }
    let (_, layer) = choose_layer(
        layers,
        |(name, _)| name,
        |(_, layer)| layer.rank(),
        file,
        options,
    )?;
    Ok(source_of(name, layer, listing, options))
}

/// Returns the source of each table of an archive.
pub(super) fn sources(file: &Path, options: &FileOptions) -> Result<Vec<LayerSource>, Message> {
    let listing = ZipListing::read(file).map_err(damaged)?;
    let mut layers = listing.layers(None, options)?;
    // As tables, CSV files count also beside layers with geometries.
    for (index, member) in listing.names.iter().enumerate() {
        let is_table = extension(member.as_ref()) == "csv" && member.split('/').all(is_data);
        if is_table && layers.iter().all(|(name, _)| name != member) {
            layers.push((member.clone(), ZippedLayer::Text(index)));
        }
    }

    let sources = layers.into_iter().map(|(name, layer)| {
        let shown = format!("{}{LAYER_SEPARATOR}{name}", file.display());
        LayerSource {
            name: match layer {
                ZippedLayer::Text(_) => file_stem(&name),
                _ => name,
            },
            is_listed: layer.rank() != LayerRank::Hidden,
            source: source_of(shown, layer, listing.clone(), options),
        }
    });
    Ok(sources.collect())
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
        refusal: Message,
    },
}

/// Returns whether a member is read without being unpacked into a file.
#[cfg(feature = "http")]
pub(super) fn is_text(member: &str) -> bool {
    let suffix = extension(member.as_ref());
    suffix == "csv" || GEOJSON.contains(&&*suffix)
}

/// Classifies an archive by its members: it has data, or only one nested archive or compressed
/// file, or neither.
#[cfg(feature = "http")]
pub(super) fn content_of(file: &Path) -> io::Result<ZipContent> {
    let listing = ZipListing::read(file)?;
    let mut packed = Vec::new();
    let mut has_json = false;
    for (index, member) in listing.names.iter().enumerate() {
        let dataset = dataset_of(member);
        if !dataset.split('/').all(is_data) {
            continue;
        }
        match &*extension(dataset.as_ref()) {
            "zip" | "gz" | "zst" => packed.push(index),
            "json" if !listing.has_geojson(index)? => has_json = true,
            suffix if suffix == "shp" || is_text(dataset) || WITH_LAYERS.contains(&suffix) => {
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
            refusal: listing.no_data_error("FILE"),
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

/// Returns the source for a layer of an archive. Text is decompressed while it is read; a Shapefile
/// is unpacked when it is opened.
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
            let unzipped = Batches::start(move |output| {
                io::copy(&mut open(&path)?.by_index(index)?, output).map(drop)
            })?;
            Ok(Expansion::new(unzipped, max_bytes))
        })
        .of_file(),
        ZippedLayer::Shapefile(member) => Source::of_layer(name, move |opening| {
            // The folder is deleted when this returns. By then, GDAL has copied the layer.
            let (file, _folder) = listing.unpack(&member, &opening.spool.directory)?;
            let layer = layers::list(&file, "Shapefile")
                .map_err(io::Error::other)?
                .pop()
                .filter(|layer| options.is_for_push || layer.rank() == LayerRank::Spatial)
                .ok_or_else(|| {
                    io::Error::other(message!("it has no geometries; hint: check the file"))
                })?;
            layer.open(&options, opening, None)
        }),
        ZippedLayer::Unpacked(layer, folder) => Source::of_layer(name, move |opening| {
            layer.open(&options, opening, Some(Arc::clone(&folder)))
        }),
    }
}

fn damaged(error: io::Error) -> Message {
    message!("it is a damaged ZIP archive ({error}); hint: download it again")
}

pub(super) fn open(file: &Path) -> io::Result<ZipArchive<io::BufReader<File>>> {
    Ok(ZipArchive::new(io::BufReader::new(File::open(file)?))?)
}

/// Returns the dataset of a member. A File Geodatabase is a folder.
fn dataset_of(member: &str) -> &str {
    let folder = member.to_ascii_lowercase().find(".gdb/");
    folder.map_or(member, |offset| &member[..offset + 4])
}

/// Returns the name of a member with single slashes and without `./`. A folder gets an empty name.
fn normalise_name(member: &str) -> String {
    if member.ends_with(['/', '\\']) {
        return String::new();
    }
    member
        .split(['/', '\\'])
        .filter(|part| !["", "."].contains(part))
        .collect::<Vec<_>>()
        .join("/")
}

fn file_name(member: &str) -> &Path {
    Path::new(member).file_name().unwrap_or_default().as_ref()
}

fn file_stem(member: &str) -> String {
    Path::new(member)
        .file_stem()
        .unwrap_or_default()
        .display()
        .to_string()
}

fn without_extension(member: &str) -> Option<&str> {
    member.rsplit_once('.').map(|(stem, _)| stem)
}

impl ZipListing {
    fn read(file: &Path) -> io::Result<Self> {
        let archive = open(file)?;
        let names = archive
            .file_names()
            .map(|name| normalise_name(&name.unwrap_or_default()));
        Ok(Self {
            path: std::path::absolute(file)?,
            names: names.collect(),
        })
    }

    /// Returns why an archive without layers is refused. `shell_name` is its name for a shell.
    fn no_data_error(&self, shell_name: &str) -> Message {
        if self
            .names
            .iter()
            .any(|name| SPREADSHEET_MEMBERS.contains(&&**name))
        {
            return message!(
                "it is a spreadsheet; hint: save it as CSV, or convert it first:\n  ogr2ogr -f CSV {shell_name}.csv {shell_name}"
            );
        }
        message!(
            "it is a ZIP archive without GeoJSON, CSV, a Shapefile or a GeoPackage; hint: unpack it first:\n  unzip {shell_name}"
        )
    }

    /// Returns the layers, each with the name by which a user selects it. `selected` is the selected one.
    fn layers(
        &self,
        selected: Option<&str>,
        options: &FileOptions,
    ) -> Result<Vec<(String, ZippedLayer)>, Message> {
        let datasets: BTreeMap<_, _> = self
            .names
            .iter()
            .map(|name| dataset_of(name))
            .zip(0..)
            .filter(|(name, _)| name.split('/').all(is_data))
            .collect();

        let mut layers: Vec<(String, _)> = Vec::new();
        // CSV and other JSON count only if there is nothing else, or by their names.
        let mut fallbacks = Vec::new();
        for (member, index) in datasets {
            let suffix = extension(member.as_ref());
            let is_fallback = suffix == "csv"
                || (suffix == "json" && !self.has_geojson(index).map_err(damaged)?);
            if is_fallback && selected != Some(member) {
                fallbacks.push((member.to_owned(), ZippedLayer::Text(index)));
            } else if is_fallback || GEOJSON.contains(&&*suffix) {
                layers.push((member.to_owned(), ZippedLayer::Text(index)));
            } else {
                for (mut name, layer) in self.layers_of(member, options)? {
                    // Layers with the same name are told apart by their folder.
                    if layers.iter().any(|(other, _)| *other == name) {
                        let folder = member.rsplit_once('/').map_or(member, |(folder, _)| folder);
                        name = format!("{folder}/{name}");
                    }
                    layers.push((name, layer));
                }
            }
        }

        // CSV is preferred to JSON that is no GeoJSON.
        if fallbacks
            .iter()
            .any(|(name, _)| extension(name.as_ref()) == "csv")
        {
            fallbacks.retain(|(name, _)| extension(name.as_ref()) == "csv");
        }
        if layers
            .iter()
            .all(|(_, layer)| layer.rank() != LayerRank::Spatial)
        {
            layers.extend(fallbacks);
        }
        Ok(layers)
    }

    /// Returns the layers of a dataset that is no text, with their names. A format with several
    /// layers is unpacked for that.
    fn layers_of(
        &self,
        dataset: &str,
        options: &FileOptions,
    ) -> Result<Vec<(String, ZippedLayer)>, Message> {
        let suffix = extension(dataset.as_ref());
        if suffix == "shp" {
            return Ok(vec![(
                file_stem(dataset),
                ZippedLayer::Shapefile(dataset.to_owned()),
            )]);
        }
        if !WITH_LAYERS.contains(&&*suffix) {
            return Ok(Vec::new());
        }

        let directory = options
            .download_directory
            .clone()
            .unwrap_or_else(std::env::temp_dir);
        let (file, folder) = self
            .unpack(dataset, &directory)
            .map_err(|error| message!("{error}"))?;
        let layers = layers::list(&file, "ZIP archive")?
            .into_iter()
            .map(|layer| {
                (
                    layer.name().clone(),
                    ZippedLayer::Unpacked(layer, Arc::clone(&folder)),
                )
            });
        Ok(layers.collect())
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
        Ok(["\"Feature", "\"features\"", "\"coordinates\""]
            .iter()
            .any(|word| memchr::memmem::find(&start, word.as_bytes()).is_some()))
    }

    /// Unpacks the files of a dataset into a new folder in `directory`. Returns its path, and that folder.
    fn unpack(&self, dataset: &str, directory: &Path) -> io::Result<(PathBuf, Arc<TempDir>)> {
        let folder = TempDir::with_prefix_in("geoclaim-", std::path::absolute(directory)?)?;
        // Only the last part of a name is used, so no file lands outside the folder.
        let main = folder.path().join(file_name(dataset));
        let mut archive = open(&self.path)?;

        for (index, name) in self.names.iter().enumerate() {
            let is_in_geodatabase = dataset_of(name) == dataset && name != dataset;
            let target = if is_in_geodatabase {
                std::fs::create_dir_all(&main)?;
                main.join(file_name(name))
            // The parts of a dataset, such as `.shp` and `.dbf`, differ only in their extension.
            } else if without_extension(name) == without_extension(dataset) {
                folder.path().join(file_name(name))
            } else {
                continue;
            };

            let mut target = File::create(target)?;
            archive
                .by_index(index)
                .map_err(io::Error::from)
                .and_then(|mut member| io::copy(&mut member, &mut target))
                // Only errors of the operating system have a code. The others come from the
                // archive.
                .map_err(|error| match error.raw_os_error() {
                    Some(_) => error,
                    None => io::Error::other(damaged(error)),
                })?;
        }
        Ok((main, Arc::new(folder)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_member_is_the_same_from_each_archiver() {
        for member in ["data/roads.shp", "./data//roads.shp", "data\\roads.shp"] {
            assert_eq!(normalise_name(member), "data/roads.shp");
        }
        assert_eq!(normalise_name("data/roads.gdb/"), "");
    }
}
