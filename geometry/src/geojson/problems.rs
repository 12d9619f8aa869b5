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

/// What helps against an invalid body. Each reader has its own words for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanRemedy {
    /// A collection without features needs an empty list of them.
    EmptyFeatures,
    /// The coordinates are too large for degrees, so they may be projected.
    DeclareProjection,
    /// The member `crs` has no name.
    IgnoreCrs,
    /// The member `crs` names another CRS than WGS 84, with this EPSG code if it is understood.
    DeclareCrs(Option<u16>),
}

impl ScanError {
    pub(super) fn because(self, cause: ScanCause) -> Self {
        Self { cause, ..self }
    }

    pub(super) fn with_remedy(self, remedy: ScanRemedy) -> Self {
        let remedy = Some(remedy);
        Self { remedy, ..self }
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
}
