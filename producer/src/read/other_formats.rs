//! Recognises files in other formats, so that the error names the format.

use std::{fs::File, io::Read as _, path::Path};

/// Formats by the first bytes of a file.
const FORMATS: [(&[u8], &str); 6] = [
    (b"SQLite format 3\0", "GeoPackage"),
    (b"\x00\x00\x27\x0a", "Shapefile"),
    (b"fgb", "FlatGeobuf file"),
    (b"PAR1", "Parquet file"),
    (b"PK\x03\x04", "ZIP archive"),
    (b"<", "KML or other XML file"),
];

/// Returns the name of the format of a file that is not GeoJSON. `start` is the first 16 bytes or
/// more. Returns `None` for GeoJSON and for unknown formats.
///
/// ```
/// use geoclaim_producer::read::other_format;
///
/// assert_eq!(other_format(b"SQLite format 3\0"), Some("GeoPackage"));
/// assert_eq!(other_format(b"{\"type\":\"FeatureCollection\""), None);
/// ```
pub fn other_format(start: &[u8]) -> Option<&'static str> {
    let text = start.strip_prefix(b"\xef\xbb\xbf").unwrap_or(start);
    let known = FORMATS
        .iter()
        .find(|(magic, _)| text.trim_ascii_start().starts_with(magic) || text.starts_with(magic));
    known.map(|(_, name)| *name)
}

/// Returns the first 64 bytes of a regular file, or all of a shorter one. Returns `None` if the file
/// cannot be read, and for a pipe, which would lose these bytes.
pub fn file_start(file: &Path) -> Option<Vec<u8>> {
    let mut start = Vec::new();
    let file = Some(file).filter(|file| file.is_file())?;
    let opened = File::open(file).ok()?;
    opened.take(64).read_to_end(&mut start).ok()?;
    Some(start)
}
