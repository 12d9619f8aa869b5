//! Reads GeoJSON from a file or a pipe, one body at a time.
//!
//! [`Reader`] detects the format from the content: a feature collection, a feature, a geometry,
//! newline-delimited GeoJSON or an RFC 8142 text sequence. It returns the bytes of each feature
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

mod brackets;
mod buffer;
mod collection;
mod format;
mod other_formats;
mod reader;
mod window;

use bytes::Bytes;
use geoclaim_common::{Spool, limits};
use geoclaim_geometry::geojson::{BodyCrs, ScanError};

pub use other_formats::{file_start, other_format};
pub use reader::Reader;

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
        ReadProblem::new(self.place.within(&self.bytes, error), error.problem.clone())
    }
}

/// Location in the input.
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
    /// Returns the location of an error in the body that begins at this location.
    pub fn within(self, body: &[u8], error: &ScanError) -> Self {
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
    pub problem: String,
    /// Whether the system could not read the source, or write a temporary file. Otherwise, the
    /// content is damaged or invalid.
    pub is_failure: bool,
}

impl ReadProblem {
    /// Creates a problem of invalid content.
    pub fn new(place: SourceLocation, problem: impl Into<String>) -> Self {
        Self {
            place,
            problem: problem.into(),
            is_failure: false,
        }
    }
}

#[cfg(test)]
mod tests;
