//! Finds the layers in a ZIP archive. GDAL does not look into its folders.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::mpsc,
};

use zip::ZipArchive;

use super::{
    FileOptions, Source,
    decompress::Expansion,
    gdal::{self, GdalLayer},
    names::{chosen, extension, is_data, shell_word},
};

/// Ends of the names of files that geoclaim reads itself. GDAL would hide that one is a page.
const GEOJSON: [&str; 5] = ["geojson", "json", "geojsonl", "geojsons", "ndjson"];

/// Ends of the names of datasets that GDAL reads.
const OF_GDAL: [&str; 8] = ["shp", "gpkg", "fgb", "kml", "gpx", "tab", "mif", "gdb"];

enum ZippedLayer {
    /// A file with this name.
    GeoJson(String),
    Gdal(GdalLayer),
}

impl ZippedLayer {
    fn name(&self) -> &String {
        match self {
            Self::GeoJson(name) => name,
            Self::Gdal(layer) => &layer.name,
        }
    }
}

/// Returns the source for the chosen layer of an archive.
pub(super) fn source(name: String, file: &Path, options: &FileOptions) -> Result<Source, String> {
    let damaged =
        |error: io::Error| format!("it is a damaged ZIP archive ({error}); download it again");
    let archive = open(file).map_err(damaged)?;
    let members = archive.file_names().flatten();
    // A File Geodatabase is a folder.
    let dataset = |name: &str| {
        name.find(".gdb/")
            .map_or(name, |at| &name[..at + 4])
            .to_owned()
    };
    let members = BTreeSet::from_iter(members.map(|name| dataset(&name)));
    let absolute = std::path::absolute(file).map_err(damaged)?;
    let mut layers = Vec::new();
    for member in members
        .into_iter()
        .filter(|name| name.split('/').all(is_data))
    {
        let end = extension(member.as_ref());
        if GEOJSON.contains(&&*end) {
            layers.push(ZippedLayer::GeoJson(member));
        } else if OF_GDAL.contains(&&*end) {
            let mut dataset = std::ffi::OsString::from("/vsizip/{");
            dataset.push(&absolute);
            dataset.push(format!("}}/{member}"));
            let folder = member.rsplit_once('/').map(|(folder, _)| folder);
            for mut layer in gdal::layers(&dataset, "ZIP archive")? {
                if layers.iter().any(|other| *other.name() == layer.name) {
                    layer.name = format!("{}/{}", folder.unwrap_or(&member), layer.name);
                }
                layers.push(ZippedLayer::Gdal(layer));
            }
        }
    }
    if layers.is_empty() {
        return Err(format!(
            "it is a ZIP archive without GeoJSON, a Shapefile or a GeoPackage; unpack it first:\n  unzip {}",
            shell_word(file)
        ));
    }
    Ok(match chosen(layers, ZippedLayer::name, file, options)? {
        ZippedLayer::Gdal(layer) => layer.source(name, options),
        ZippedLayer::GeoJson(member) => Source::opened_by(name.clone(), move |opening| {
            let max_bytes = opening.max_bytes;
            let text = move || {
                let unzipped = Unzipped::start(absolute.clone(), member.clone())?;
                Ok(Expansion::new(unzipped, max_bytes))
            };
            (Source::of_text(name, text).open)(opening)
        }),
    })
}

fn open(file: &Path) -> io::Result<ZipArchive<io::BufReader<File>>> {
    Ok(ZipArchive::new(io::BufReader::new(File::open(file)?))?)
}

/// Bytes of a file in an archive. They come from a thread, because their reader borrows the archive.
struct Unzipped {
    pieces: mpsc::Receiver<io::Result<Vec<u8>>>,
    piece: io::Cursor<Vec<u8>>,
}

impl Unzipped {
    fn start(file: PathBuf, member: String) -> io::Result<Self> {
        let (sender, pieces) = mpsc::sync_channel(2);
        let thread = std::thread::Builder::new().name("geoclaim-unzip".into());
        thread.spawn(move || {
            let send_all = || {
                let mut archive = open(&file)?;
                let mut member = archive.by_name(&member)?;
                loop {
                    let mut piece = Vec::new();
                    let read = member.by_ref().take(256 << 10).read_to_end(&mut piece)?;
                    if sender.send(Ok(piece)).is_err() || read == 0 {
                        return Ok(());
                    }
                }
            };
            send_all().or_else(|error| sender.send(Err(error)))
        })?;
        let piece = io::Cursor::default();
        Ok(Self { pieces, piece })
    }
}

impl io::Read for Unzipped {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            // The thread has sent an empty piece or an error before it ends.
            self.piece = io::Cursor::new(self.pieces.recv().unwrap_or(Ok(Vec::new()))?);
        }
        self.piece.read(buffer)
    }
}
