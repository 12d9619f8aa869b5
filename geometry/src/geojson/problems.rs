//! Problems of a body that a reader can explain better than the scanner.

use super::ScanError;

/// Why a body is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanCause {
    InvalidUtf8,
    DuplicateType,
    MissingType,
    UnknownType,
    /// An object lacks the member that its type demands.
    MissingContent,
    Other,
}

/// Ends the problem of coordinates that are too large for degrees.
pub(super) const DECLARE_CRS: &str =
    "for projected coordinates, declare their reference system as EPSG:n (setting `crs`)";

impl ScanError {
    pub(super) fn because(self, cause: ScanCause) -> Self {
        Self { cause, ..self }
    }

    /// Returns whether the body is not UTF-8.
    pub fn is_of_encoding(&self) -> bool {
        self.cause == ScanCause::InvalidUtf8
    }

    /// Returns whether an object has no single, known type, as in JSON of another format.
    pub fn is_of_type(&self) -> bool {
        matches!(
            self.cause,
            ScanCause::DuplicateType | ScanCause::MissingType | ScanCause::UnknownType
        )
    }

    /// Returns whether an object lacks a member that it must have.
    pub fn is_of_missing_member(&self) -> bool {
        matches!(
            self.cause,
            ScanCause::MissingType | ScanCause::MissingContent
        )
    }

    /// Returns the problem, with `advice` instead of any advice to declare a CRS.
    pub fn with_crs_advice(self, advice: &str) -> String {
        match self.problem.strip_suffix(DECLARE_CRS) {
            Some(cause) => format!("{cause}{advice}"),
            None => self.problem,
        }
    }
}
