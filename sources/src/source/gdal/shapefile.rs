//! Checks that the parts of a Shapefile belong together. GDAL reads as many rows as the shortest part has.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    str::Utf8Error,
};

use geoclaim_common::{Message, ToMessage};

/// Size of the header of the index, and of each of its entries, in bytes.
const INDEX_HEADER: usize = 100;
const INDEX_ENTRY: usize = 8;

/// Length of a record without a shape, in words of 16 bits.
const NULL_WORDS: u32 = 2;

/// What the parts of a Shapefile say about its rows.
#[derive(Debug)]
pub(in crate::source) struct ShapefileFacts {
    /// Whether each row has a shape.
    has_shape: Vec<bool>,
    is_utf8: bool,
    /// Why GDAL has lost shapes, if it has.
    loss: Option<Message>,
}

impl ShapefileFacts {
    /// Reads the `.shx` index and the header of the `.dbf` file, and checks that they have the same
    /// number of rows. With `as_areas`, the `.dbf` file may be missing.
    pub(super) fn read(file: &Path, as_areas: bool) -> Result<Self, Message> {
        let index = read_part(file, "shx");
        let (entries, _) = index
            .get(INDEX_HEADER..)
            .unwrap_or_default()
            .as_chunks::<INDEX_ENTRY>();
        // The last four bytes of an entry are the length of its record.
        let has_shape: Vec<_> = entries
            .iter()
            .map(|[.., a, b, c, d]| u32::from_be_bytes([*a, *b, *c, *d]) > NULL_WORDS)
            .collect();

        let shapes = has_shape.len() as u64;
        match count_dbf_rows(&part(file, "dbf")) {
            // GDAL would read the geometries alone, and every feature would lose its properties.
            Err(_) if !as_areas => {
                return Err(message!(
                    "its .dbf file is missing or empty; hint: copy that too, or convert the geometries alone with ogr2ogr FILE.gpkg FILE"
                ));
            }
            // Without an index, GDAL has been told to make one.
            Ok(rows) if rows != shapes && !index.is_empty() => {
                return Err(message!(
                    "its parts do not belong together: it has {shapes} shapes, but its .dbf file has {rows} rows; hint: copy all parts again"
                ));
            }
            _ => {}
        }

        let code_page = String::from_utf8_lossy(&read_part(file, "cpg")).to_uppercase();
        Ok(Self {
            has_shape,
            // 65001 is the Windows code page for UTF-8.
            is_utf8: code_page.contains("UTF") || code_page.contains("65001"),
            loss: None,
        })
    }

    pub(super) fn record_loss(&mut self, cause: impl ToMessage) {
        self.loss = Some(cause.to_message());
    }

    /// Returns the problem of a row for which GDAL has no geometry, unless the file has none either.
    pub(in crate::source) fn loss_of(&self, row: i64) -> Option<Message> {
        let loss = self.loss.as_ref()?;
        let has_shape = usize::try_from(row)
            .ok()
            .and_then(|row| self.has_shape.get(row));
        if has_shape == Some(&false) {
            return None;
        }
        Some(message!("its shape cannot be read: {loss}"))
    }

    /// Returns the problem of a text that is not UTF-8.
    pub(in crate::source) fn problem_of_text(&self, column: &str, error: Utf8Error) -> Message {
        if self.is_utf8 && error.error_len().is_none() {
            message!(
                "the text in the column {column:?} is cut inside a letter, because the column is too narrow; hint: shorten the text, or export a GeoPackage"
            )
        } else {
            message!(
                "the column {column:?} has invalid UTF-8; hint: if the Shapefile is in Latin-1, set the variable SHAPE_ENCODING=CP1252"
            )
        }
    }
}

/// Returns the path of another part, whose extension can be in upper case.
fn part(file: &Path, extension: &str) -> PathBuf {
    let lower = file.with_extension(extension);
    if lower.exists() {
        lower
    } else {
        file.with_extension(extension.to_uppercase())
    }
}

/// Returns the bytes of another part; none if it cannot be read.
fn read_part(file: &Path, extension: &str) -> Vec<u8> {
    std::fs::read(part(file, extension)).unwrap_or_default()
}

/// Returns the number of whole rows in a table of dBASE, with those that are marked as deleted.
fn count_dbf_rows(table: &Path) -> io::Result<u64> {
    let mut file = File::open(table)?;
    let mut header = [0; 12];
    file.read_exact(&mut header)?;

    let declared_rows = u32::from_le_bytes([header[4], header[5], header[6], header[7]]);
    let header_bytes = u64::from(u16::from_le_bytes([header[8], header[9]]));
    let row_bytes = u64::from(u16::from_le_bytes([header[10], header[11]]));
    let present = file.metadata()?.len().saturating_sub(header_bytes) / row_bytes.max(1);
    Ok(present.min(declared_rows.into()))
}
