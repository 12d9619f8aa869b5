//! Reads GeoJSON from a file or a pipe, one body at a time.
//!
//! [`Reader`] detects the format from the content: a feature collection, a feature, a geometry, an
//! array of these, several in a row or one per line, or an RFC 8142 text sequence. It returns the bytes of each feature
//! unchanged. Its memory depends on the largest feature that is not spooled, not on the length of
//! the input. The reader only finds the start and the end of each feature.
//! [`geoclaim_geometry::extent::measure`] checks whether the feature is valid GeoJSON.
//!
//! Each problem is reported with its location:
//!
//! - An invalid line, or an invalid text of a sequence, does not affect the others.
//! - In a collection, an element that is not an object is skipped.
//! - Invalid JSON in a collection ends the reading, because the start of the next feature is
//!   unknown.

mod accept;
mod answers;
mod brackets;
mod buffer;
mod collection;
mod context;
mod crs;
mod cut;
pub mod degrees;
mod format;
mod glance;
mod nested;
mod notes;
mod object_ids;
mod other_documents;
mod other_formats;
mod pages;
mod reader;
mod window;

use bytes::Bytes;
use geoclaim_common::{Message, Setting, Spool, ToMessage, limits, not_geojson};
use geoclaim_geometry::geojson::{BodyCrs, ScanError, member};

pub use accept::InputBody;
pub use crs::CrsRule;

pub use geoclaim_common::{InputNote, NoteKind};
pub use notes::InputNotes;
#[cfg(feature = "http")]
pub(crate) use object_ids::RowExclusion;
pub use other_formats::{file_start, is_compressed};
pub(crate) use other_formats::{has_json_below_title, without_bom};
pub use reader::Reader;
pub(crate) use {
    answers::ResponsePage,
    context::{ReadContext, Reopen, reopen_bytes},
    cut::FeatureCut,
    object_ids::ObjectIds,
    other_formats::{GZIP, OtherFormat, Remedy, START_BYTES, ZSTD},
};

/// Text of a table without rows. Empty input would be an error.
pub(crate) const NO_FEATURES: &[u8] = br#"{"type":"FeatureCollection","features":[]}"#;

/// Cause of a panic in a library that reads a file.
pub(crate) fn damaged() -> Message {
    message!("it is damaged, or a value is out of range; hint: write the file again")
}

/// Start of the line for a row that cannot become a feature. Its id, its cause and a brace follow.
pub(crate) const UNREADABLE_ROW: &str = r#"{"unreadable":"#;

/// Advice for a faulty row. The user often has the data from someone else.
pub(crate) const FOR_THE_OWNER: &str =
    "ask the owner of the data to correct it, or leave out the row";

/// Names the id of a row in its problem. The number of a row is hard to find, and can change.
pub(crate) fn with_row_id(id: Option<String>, problem: impl ToMessage) -> Message {
    match id {
        Some(id) => message!("id {id:.80}: {problem}"),
        None => problem.to_message(),
    }
}

/// Returns the line for a row that cannot become a feature, without its last brace.
pub(crate) fn unreadable_row(id: Option<String>, problem: impl ToMessage) -> String {
    let json = serde_json::Value::from(id.clone());
    format!(
        r#"{UNREADABLE_ROW}{json},"cause":{}"#,
        with_row_id(id, problem).to_json()
    )
}

/// Returns why a row is no feature, if the text of [`Source::open`](crate::source::Source::open) has such a row.
pub fn first_unreadable_row(text: &[u8]) -> Option<ReadProblem> {
    let mut lines = text.split(|byte| *byte == b'\n');
    let line = lines.find(|line| line.starts_with(UNREADABLE_ROW.as_bytes()))?;
    let value_of = |name| member(line, 0..line.len(), name).map(|range| &line[range]);
    let cause = value_of("cause").and_then(Message::from_json);
    Some(ReadProblem {
        feature_id: value_of("unreadable").and_then(|id| serde_json::from_slice(id).ok()),
        ..ReadProblem::new(SourceLocation::default(), cause.unwrap_or_else(damaged))
    })
}

/// Part of the input that becomes one body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum EventUnit {
    /// Each feature is a body.
    #[default]
    Feature,
    /// The whole document is one body, with all of its bytes unchanged.
    Body,
}

/// Settings for reading a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadOptions {
    /// Part of the input that becomes one body. Default: each feature.
    pub event_unit: EventUnit,
    /// Maximum size of a body, in bytes. A larger body is skipped and reported. Default: 256 MiB.
    pub max_bytes: u64,
    /// Handling of a `crs` member of a collection. Default: only WGS 84 is accepted.
    pub crs: BodyCrs,
    /// Settings for bodies that are kept in a file because they are too large for memory.
    pub spool: Spool,
}

impl Default for ReadOptions {
    fn default() -> Self {
        Self {
            event_unit: EventUnit::Feature,
            max_bytes: limits::BODY_BYTES,
            crs: BodyCrs::Wgs84,
            spool: Spool::default(),
        }
    }
}

/// One body of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawBody {
    /// Bytes as written in the input.
    pub bytes: Bytes,
    /// Location of the first byte.
    pub place: SourceLocation,
}

impl RawBody {
    /// Returns the problem of a body that is not valid GeoJSON.
    pub fn problem(&self, error: &ScanError) -> ReadProblem {
        let place = self.place.within(&self.bytes, error);
        if error.is_of_type()
            && let Some(problem) = other_documents::describe(&self.bytes)
        {
            return ReadProblem::new(place, problem);
        }
        if self.place.index == 0 && not_geojson::is_other_format(&self.bytes) {
            return ReadProblem::new(self.place, not_geojson::problem(&self.bytes));
        }

        let mut problem = problem_with_advice(error, place);
        let geometry = member(&self.bytes, 0..self.bytes.len(), "geometry");
        if geometry.is_some_and(|geometry| geometry.start == error.at)
            && error.is_of_missing_member()
        {
            problem = message!("{problem}; hint: write null for no geometry");
        }
        ReadProblem::new(place, problem)
    }
}

/// Returns the problem of an error, with the advice that only a reader of files can give.
fn problem_with_advice(error: &ScanError, place: SourceLocation) -> Message {
    let problem = Message::of_scan(error, "");
    if error.is_of_encoding() && place.line > 0 {
        return message!(
            "{problem}; hint: if the file is in Latin-1, convert it with iconv -f CP1252 -t UTF-8 FILE > FILE.geojson"
        );
    }
    problem
}

/// Returns how many bytes the input may have without a feature, for a maximum size of a body.
pub(crate) fn max_gap_bytes(max_bytes: u64) -> u64 {
    max_bytes.saturating_mul(2).max(limits::EXPANSION_BYTES)
}

/// Returns the problem of a feature that is larger than a body may be.
pub(crate) fn too_large(max_bytes: u64) -> Message {
    Setting::BodyBytes.after(message!(
        "the body has more than {max_bytes} bytes, the maximum size of a body; hint: raise it"
    ))
}

/// Returns the problem of input that has no feature within [`max_gap_bytes`].
pub(crate) fn without_feature(max_bytes: u64) -> Message {
    Setting::BodyBytes.after(message!(
        "a feature, or other text, has more than {max_bytes} bytes, the maximum size of a body; hint: check the input, or raise that size"
    ))
}

/// Location in the input.
///
/// A table, such as a Parquet file, has no lines. There, `line` is 0, and `offset` is the number of
/// the row from 1, or 0 if it is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceLocation {
    /// Index of the feature in its source, from 0.
    pub index: u64,
    /// Byte offset from the start of the source.
    pub offset: u64,
    /// Line, from 1.
    pub line: u64,
    /// Column in bytes, from 1.
    pub column: u64,
}

impl SourceLocation {
    /// Returns the location of a feature in a table. `is_row` is whether no row was left out.
    #[doc(hidden)]
    pub fn in_table(index: u64, is_row: bool) -> Self {
        Self {
            index,
            offset: if is_row { index + 1 } else { 0 },
            line: 0,
            column: 1,
        }
    }

    /// Returns the location of an error in the body that begins at this location.
    pub fn within(self, body: &[u8], error: &ScanError) -> Self {
        if self.line == 0 {
            return self;
        }
        let (line, column) = error.line_and_column(body);
        let column = if line == 1 {
            self.column + column as u64 - 1
        } else {
            column as u64
        };
        Self {
            index: self.index,
            offset: self.offset + error.at as u64,
            line: self.line + line as u64 - 1,
            column,
        }
    }
}

/// Part of the input that cannot be read as a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadProblem {
    /// Location of the problem.
    pub place: SourceLocation,
    /// Description of the problem.
    pub problem: Message,
    /// Whether the system could not read the source, or write a temporary file. Otherwise, the
    /// content is damaged or invalid.
    pub is_failure: bool,
    /// Id of the feature that it concerns, if that is known.
    pub feature_id: Option<Box<str>>,
}

impl ReadProblem {
    /// Creates a problem of invalid content.
    pub fn new(place: SourceLocation, problem: impl ToMessage) -> Self {
        Self {
            place,
            problem: problem.to_message(),
            is_failure: false,
            feature_id: None,
        }
    }
}

/// Returns a location as `source:line:column, byte N, feature N`. Features are counted from 1. In a
/// table, it is `source, row N` or `source, feature N`.
pub fn at(source: &str, place: &SourceLocation) -> String {
    let SourceLocation {
        line,
        column,
        offset,
        index,
    } = place;
    let feature = index + 1;
    match (line, offset) {
        (1.., _) => format!("{source}:{line}:{column}, byte {offset}, feature {feature}"),
        (0, 1..) => format!("{source}, row {offset}"),
        (0, 0) if *place == SourceLocation::default() => source.to_owned(),
        (0, 0) => format!("{source}, feature {feature}"),
    }
}

#[cfg(test)]
mod tests;
