//! Looks through a downloaded text before its reader does. Each function blocks.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read},
    path::Path,
};

use encoding_rs::{DecoderResult, UTF_8};
use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, MapAccess, SeqAccess, Visitor},
};

use crate::{
    read::{Remedy, without_bom},
    source::{
        csv::split_header,
        decode::{decoded, encoding_named},
        decompress::decompressed,
        files::format_of,
    },
};

/// Size of the pieces in which a text is read, in bytes.
const PIECE_BYTES: usize = 64 << 10;

/// The byte that begins each text of a JSON text sequence (RFC 7464).
const RECORD_SEPARATOR: u8 = 0x1e;

/// Returns the bytes of a file of CSV or JSON without their compression; `None` for other formats.
fn open_decompressed(file: &Path) -> Option<Box<dyn Read + Send>> {
    if format_of(file).is_some_and(|format| format.remedy != Remedy::Csv) {
        return None;
    }
    decompressed(File::open(file).ok()?, u64::MAX).ok()
}

/// Returns the encoding in a header `Content-Type`, unless the text is UTF-8. Many servers name ISO-8859-1 for each file.
pub(super) fn encoding_of(file: &Path, content_type: &str) -> Option<String> {
    let content_type = content_type.to_lowercase();
    let (_, rest) = content_type.split_once("charset=")?;
    let label = rest.split(';').next()?.trim_matches([' ', '"', '\'']);
    let encoding = encoding_named(label).ok()?;
    let bytes = open_decompressed(file)?;

    let is_needed =
        encoding != UTF_8 && !(encoding.is_ascii_compatible() && is_utf8(bytes).ok()?);
    is_needed.then(|| encoding.name().to_owned())
}

fn is_utf8(mut bytes: impl Read) -> io::Result<bool> {
    let mut decoder = UTF_8.new_decoder_without_bom_handling();
    let mut piece = vec![0; PIECE_BYTES];
    let mut text = vec![0; 2 * PIECE_BYTES];
    loop {
        let length = bytes.read(&mut piece)?;
        let is_last = length == 0;
        let (result, ..) =
            decoder.decode_to_utf8_without_replacement(&piece[..length], &mut text, is_last);
        if result != DecoderResult::InputEmpty || is_last {
            return Ok(result == DecoderResult::InputEmpty);
        }
    }
}

/// Returns the number of rows of CSV, GeoJSON or Parquet; `None` for other formats, and for a broken file.
pub(super) fn rows_of(file: &Path) -> Option<u64> {
    #[cfg(feature = "parquet")]
    if format_of(file).is_some_and(|format| format.remedy == Remedy::Parquet) {
        return crate::source::parquet::rows_of(file);
    }

    let mut text = decoded(open_decompressed(file)?, None).ok()?;
    let mut start = Vec::new();
    text.by_ref()
        .take(PIECE_BYTES as u64)
        .read_to_end(&mut start)
        .ok()?;
    let start = without_bom(&start).trim_ascii_start();

    let full_text = BufReader::new(start.chain(text));
    match start.first() {
        None => Some(0),
        Some(b'{' | b'[') => serde_json::Deserializer::from_reader(full_text)
            .into_iter::<FeatureCount>()
            .map(|document| Some(document.ok()?.0))
            .sum(),
        // Each text follows a separator, so the piece before the first one does not count.
        Some(&RECORD_SEPARATOR) => Some(
            full_text
                .split(RECORD_SEPARATOR)
                .map_while(Result::ok)
                .count() as u64
                - 1,
        ),
        Some(_) => csv_rows(full_text, start),
    }
}

/// Counts the rows below the header, which is the first line of `start`.
fn csv_rows(text: impl Read, start: &[u8]) -> Option<u64> {
    let header = String::from_utf8_lossy(start.split(|byte| *byte == b'\n').next()?);
    let widest = split_header(&header, |_, names| names.len());
    let separator = widest.map_or(b',', |(separator, _)| separator);
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .flexible(true)
        .from_reader(text);

    let mut record = csv::ByteRecord::new();
    let mut rows = 0;
    while reader.read_byte_record(&mut record).ok()? {
        rows += 1;
    }
    Some(rows)
}

/// Number of features in a collection, an array or a single feature.
struct FeatureCount(u64);

impl<'de> Deserialize<'de> for FeatureCount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(0))
    }
}

impl<'de> Visitor<'de> for FeatureCount {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<Self, A::Error> {
        while elements.next_element::<IgnoredAny>()?.is_some() {
            self.0 += 1;
        }
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        let mut count = Self(1);
        while let Some(name) = members.next_key::<String>()? {
            if name == "features" {
                count = members.next_value()?;
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_counted_in_each_form_of_text() {
        for text in [
            "a;b\r\n1;\"x\ny\"\r\n2;z",
            "\u{feff}{\"features\":[{},{\"features\":[]}],\"bbox\":[1,2,3,4]}",
            "[{},{}]",
            "{\"id\":1}\n{\"id\":2}\n",
            "\x1e{}\n\x1e{}\n",
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();
            assert_eq!(rows_of(file.path()), Some(2), "{text}");
        }
    }
}
