//! The error of a component that is missing or does not start.

use std::{fmt, io};

/// Reason why a component is unavailable and, where possible, how to install it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unavailable(pub String);

impl Unavailable {
    /// Returns the reason `step: error`.
    pub(crate) fn because(step: &str, error: &io::Error) -> Self {
        Self(format!("{step}: {error}"))
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unavailable {}
