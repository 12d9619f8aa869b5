//! Checks that the parts of a Shapefile belong together. GDAL reads as many rows as the shortest part has.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    str::Utf8Error,
};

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
    loss: Option<String>,
}

impl ShapefileFacts {
    /// Reads the index, and the header of the table. `as_areas` allows geometries without a table.
    pub(super) fn of(file: &Path, as_areas: bool) -> Result<Self, String> {
        let read = |end: &str| std::fs::read(part(file, end)).unwrap_or_default();
        let index = read("shx");
        let (entries, _) = index
            .get(INDEX_HEADER..)
            .unwrap_or_default()
            .as_chunks::<INDEX_ENTRY>();
        let has_shape =
            |[.., a, b, c, d]: &[u8; 8]| u32::from_be_bytes([*a, *b, *c, *d]) > NULL_WORDS;
        let has_shape = Vec::from_iter(entries.iter().map(has_shape));
        let shapes = has_shape.len() as u64;
        match rows_of(&part(file, "dbf")) {
            // GDAL would read the geometries alone, and every feature would lose its properties.
            Err(_) if !as_areas => return Err("its .dbf file is missing or empty; hint: copy that too, or convert the geometries alone with ogr2ogr FILE.gpkg FILE".to_owned()),
            // Without an index, GDAL has been told to make one.
            Ok(rows) if rows != shapes && !index.is_empty() => return Err(format!(
                "its parts do not belong together: it has {shapes} shapes, but its .dbf file has {rows} rows; hint: copy all parts again"
            )),
            _ => {}
        }
        let page = String::from_utf8_lossy(&read("cpg")).to_uppercase();
        Ok(Self {
            has_shape,
            is_utf8: page.contains("UTF") || page.contains("65001"),
            loss: None,
        })
    }

    pub(super) fn note_loss(&mut self, cause: String) {
        self.loss = Some(cause);
    }

    /// Returns the problem of a row for which GDAL has no geometry, unless the file has none either.
    pub(in crate::source) fn loss_of(&self, row: i64) -> Option<String> {
        let has_shape = usize::try_from(row)
            .ok()
            .and_then(|row| self.has_shape.get(row));
        let loss = self.loss.as_ref().filter(|_| has_shape != Some(&false))?;
        Some(geoclaim_common::Setting::inert(format!(
            "its shape cannot be read: {loss}"
        )))
    }

    /// Returns the problem of a text that is not UTF-8.
    pub(in crate::source) fn problem_of_text(&self, column: &str, error: Utf8Error) -> String {
        match self.is_utf8 && error.error_len().is_none() {
            true => format!(
                "the text in the column {column:?} is cut inside a letter, because the column is too narrow; hint: shorten the text, or export a GeoPackage"
            ),
            false => format!(
                "the column {column:?} has invalid UTF-8; hint: if the Shapefile is in Latin-1, set the variable SHAPE_ENCODING=CP1252"
            ),
        }
    }
}

/// Returns the path of another part, whose ending can be in upper case.
fn part(file: &Path, end: &str) -> PathBuf {
    let lower = Some(file.with_extension(end)).filter(|it| it.exists());
    lower.unwrap_or_else(|| file.with_extension(end.to_uppercase()))
}

/// Returns the number of whole rows in a table of dBASE, with those that are marked as deleted.
fn rows_of(table: &Path) -> io::Result<u64> {
    let (mut file, mut header) = (File::open(table)?, [0; 12]);
    file.read_exact(&mut header)?;
    let [_, _, _, _, a, b, c, d, e, f, g, h] = header;
    let [start, row_bytes] = [[e, f], [g, h]].map(|it| u64::from(u16::from_le_bytes(it)));
    let present = file.metadata()?.len().saturating_sub(start) / row_bytes.max(1);
    Ok(present.min(u32::from_le_bytes([a, b, c, d]).into()))
}
