//! Recognises files in other formats, so that they are converted, or the error names the format.

use std::{fs::File, io::Read as _, path::Path};

use geoclaim_common::{Message, platform::peek};

use super::other_documents::MESSAGE_CHARS;

/// Number of bytes at the start of a file that show its format.
pub(crate) const START_BYTES: usize = 4_096;

/// First bytes of a gzip file.
pub(crate) const GZIP: &[u8] = &[0x1f, 0x8b];

/// First bytes of a zstd file.
pub(crate) const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// Returns whether a file with these first bytes is compressed with gzip or zstd.
pub fn is_compressed(start: &[u8]) -> bool {
    start.starts_with(GZIP) || start.starts_with(ZSTD)
}

/// Returns a text without the byte order mark of UTF-8.
pub(crate) fn without_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

/// How a format becomes readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    Gdal,
    Parquet,
    Zip,
    Csv,
    /// With this command, in which `{}` stands for the file.
    Command(&'static str),
    /// It is not the data that the user wanted.
    Download,
}

use Remedy::{Command, Csv, Download, Gdal, Parquet, Zip};

const FROM_XML: &str = "ogr2ogr -t_srs EPSG:4326 {}.gpkg {}";

const FROM_FEATHER: &str = "python3 -c 'import geopandas, sys; geopandas.read_feather(sys.argv[1]).to_parquet(sys.argv[1] + \".parquet\")' {}";

/// Formats by the first bytes of a file.
const FORMATS: [(&[u8], &str, Remedy); 16] = [
    (b"SQLite format 3\0", "GeoPackage", Gdal),
    (b"\x00\x00\x27\x0a", "Shapefile", Gdal),
    (b"fgb", "FlatGeobuf file", Gdal),
    (b"PAR1", "Parquet file", Parquet),
    (b"PK\x03\x04", "ZIP archive", Zip),
    (b"ARROW1", "Feather file", Command(FROM_FEATHER)),
    (b"BZh", "bzip2 file", Command("bzip2 -dc {} > {}.geojson")),
    (b"\xfd7zXZ\0", "xz file", Command("xz -dc {} > {}.geojson")),
    (
        b"\x04\x22\x4d\x18",
        "LZ4 file",
        Command("lz4 -dc {} > {}.geojson"),
    ),
    (b"7z\xbc\xaf", "7-Zip archive", Command("7z x {}")),
    (
        b"\xff\xfe\0\0",
        "text in UTF-32",
        Command("iconv -f UTF-32 -t UTF-8 {} > {}.geojson"),
    ),
    (
        b"\xff\xfe",
        "text in UTF-16",
        Command("iconv -f UTF-16 -t UTF-8 {} > {}.geojson"),
    ),
    (
        b"\xfe\xff",
        "text in UTF-16",
        Command("iconv -f UTF-16 -t UTF-8 {} > {}.geojson"),
    ),
    (
        b"{\0",
        "text in UTF-16",
        Command("iconv -f UTF-16LE -t UTF-8 {} > {}.geojson"),
    ),
    (
        b"\0{",
        "text in UTF-16",
        Command("iconv -f UTF-16BE -t UTF-8 {} > {}.geojson"),
    ),
    (b"<", "KML or other XML file", Command(FROM_XML)),
];

/// XML documents by a text near their start, in lower case.
const XML: [(&str, &str, Remedy); 6] = [
    ("<kml", "KML file", Gdal),
    ("<gpx", "GPX file", Gdal),
    ("exceptionreport", "server's error", Download),
    ("<error", "server's error", Download),
    ("<html", "web page (HTML)", Download),
    ("<!doctype html", "web page (HTML)", Download),
];

/// Format of a file that is not GeoJSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OtherFormat {
    pub(crate) name: &'static str,
    pub(crate) remedy: Remedy,
}

impl OtherFormat {
    /// Recognises a format by the first [`START_BYTES`] bytes. Returns `None` for JSON and for
    /// unknown formats.
    pub(crate) fn of(start: &[u8]) -> Option<Self> {
        let text = without_bom(start).trim_ascii_start();
        if text.starts_with(b"<")
            && let Some(format) = Self::of_xml(text)
        {
            return Some(format);
        }
        if let Some(format) = Self::by_magic(start) {
            return Some(format);
        }
        // 0x1e is the record separator that begins a JSON text sequence.
        if matches!(text.first()?, b'{' | b'[' | 0x1e) || is_compressed(start) {
            return None;
        }

        // A tar archive has its signature within the header of its first file.
        let (name, remedy) = if start.get(257..262) == Some(b"ustar") {
            ("tar archive", Command("tar -xf {}"))
        } else if is_text(text) && is_table(text) {
            ("CSV file or other text", Csv)
        } else {
            return None;
        };
        Some(Self { name, remedy })
    }

    /// Recognises an XML document by the marker from [`XML`] that comes first in it.
    fn of_xml(text: &[u8]) -> Option<Self> {
        let xml = String::from_utf8_lossy(text).to_lowercase();
        XML.into_iter()
            .filter_map(|(marker, name, remedy)| Some((xml.find(marker)?, Self { name, remedy })))
            .min_by_key(|(position, _)| *position)
            .map(|(_, format)| format)
    }

    fn by_magic(start: &[u8]) -> Option<Self> {
        let text = without_bom(start);
        FORMATS
            .into_iter()
            .find(|(magic, ..)| {
                text.trim_ascii_start().starts_with(magic) || text.starts_with(magic)
            })
            .map(|(_, name, remedy)| Self { name, remedy })
    }

    /// Returns what the input is, and what to do. `file` is its name for a shell.
    pub(crate) fn refusal(self, start: &[u8], file: &str) -> Message {
        let name = self.name;
        match self.remedy {
            Command(command) => {
                message!(
                    "it is a {name}; hint: convert it first:\n  {}",
                    command.replace("{}", file)
                )
            }
            Download => message!(
                "it is a {name}: {:?}; hint: check the download",
                words_of(start)
            ),
            Csv => message!("it is a {name}; hint: read it as a file"),
            Gdal | Parquet | Zip => {
                message!(
                    "it is a {name}, which cannot be read from a pipe, or through gzip or zstd; hint: save it as a plain file, and name that file"
                )
            }
        }
    }
}

/// Returns whether a JSON object follows the first line of a text, and any comments.
pub(crate) fn has_json_below_title(text: &[u8]) -> bool {
    let mut lines = text.trim_ascii_start().split(|byte| *byte == b'\n');
    // With these separators, a table can begin with a column of GeoJSON without quotes.
    let title = lines.next().unwrap_or_default();
    if title.iter().any(|byte| b";\t|".contains(byte)) {
        return false;
    }
    // A name in quotes must follow the brace, because a table can also begin with a GUID in braces.
    lines
        .filter(|line| !matches!(line.trim_ascii_start().first(), Some(b'/' | b'*' | b'#')))
        .flatten()
        .filter(|byte| !byte.is_ascii_whitespace())
        .take(2)
        .eq(b"{\"")
}

/// Returns whether the first line has no control character, and the whole text has few.
fn is_text(text: &[u8]) -> bool {
    let is_control = |byte: &u8| *byte < b' ' && !byte.is_ascii_whitespace();
    let mut first_line = text.iter().take_while(|byte| **byte != b'\n');
    !first_line.any(is_control)
        // Fewer than one byte in twelve may be a control character.
        && 12 * text.iter().filter(|byte| is_control(byte)).count() < text.len()
}

fn is_table(text: &[u8]) -> bool {
    // A single column of WKT has no separator, but it has parentheses.
    text.iter().any(|byte| b",;\t|(".contains(byte)) && !has_json_below_title(text)
}

/// Returns the first words between the tags of XML or HTML.
fn words_of(markup: &[u8]) -> String {
    let markup = String::from_utf8_lossy(markup);
    let texts = markup.split('<').filter_map(|piece| {
        let (tag, text) = piece.split_once('>')?;
        (!tag.starts_with("style") && !tag.starts_with("script")).then_some(text)
    });
    let words: Vec<_> = texts.flat_map(str::split_whitespace).collect();
    words.join(" ").chars().take(MESSAGE_CHARS).collect()
}

/// Returns the first 4 KiB of a regular file, or all of a shorter one. Returns `None` if the file
/// cannot be read, and for a pipe, which would lose these bytes.
pub fn file_start(file: &Path) -> Option<Vec<u8>> {
    if !file.is_file() {
        return None;
    }
    let mut start = Vec::new();
    peek(file, |opened: &File| {
        opened.take(START_BYTES as u64).read_to_end(&mut start)
    })
    .ok()?;
    Some(start)
}
