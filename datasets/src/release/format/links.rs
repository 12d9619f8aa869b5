//! How a manifest stores its links to earlier ones. `history/ancestors.rs` makes and follows them.

use serde::{Deserialize, Serialize};

/// The links of a manifest beyond its parent. They form a skip list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ancestors {
    /// Start of the digest of the parent. The dates of the links hold only for that history, so
    /// they are void in a manifest that was edited to have another parent.
    pub(crate) via: String,
    /// The oldest first.
    pub(crate) links: Vec<AncestorLink>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AncestorLink {
    pub(crate) number: u64,
    pub(crate) sha256: String,
    /// Earliest date of the releases that the link skips. A clock can have been wrong, so this need
    /// not be the date of the first of them.
    pub(crate) earliest_ms: i64,
}

impl Ancestors {
    pub(crate) fn is_empty(&self) -> bool {
        self.links.is_empty()
    }
}
