//! What a pull and a table tell each other about the user's own values.

use std::collections::{HashMap, HashSet};

#[cfg(any(feature = "gpkg", feature = "postgis"))]
use super::own::fingerprints::FingerprintedRows;

/// What identifies the features of a layer.
#[derive(Clone, Debug, Default)]
pub struct FeatureScope {
    /// Name of the dataset.
    pub topic: String,
    /// Text that is equal wherever an id means the same.
    pub origin: String,
    /// Whether only its content identifies a row, as when the ids are positions.
    pub is_by_content: bool,
    /// Whether an id can pass to another feature, as a position does. A digest of the content cannot.
    pub is_positional: bool,
    /// Whether that is a guess, because the release does not say whether its numbers are positions.
    pub is_guessed: bool,
    /// Whether the publisher has not named the ids, so that those which are integers can be row numbers.
    pub is_surrogate: bool,
    /// Whether the layer has only some columns, so that different features can look equal.
    pub is_narrowed: bool,
    /// Number that has entered the digest of each row.
    pub salt: i64,
}

/// How the features of a change relate to those that the copy has had.
#[derive(Clone, Debug, Default)]
pub struct LayerLineage {
    /// The features that the layer has.
    pub before: FeatureScope,
    /// The features of the change.
    pub now: FeatureScope,
    /// Name that the layer has so far, if the change renames it.
    pub former_name: Option<String>,
    /// Dropped layers whose tables have left the dataset. A new layer can be one of them under another name.
    pub departed: Vec<String>,
}

/// What a change has done with the user's own values.
#[derive(Clone, Debug, Default)]
pub struct OwnOutcome {
    /// Values whose features have left.
    pub set_aside: u64,
    /// Values whose features have returned.
    pub restored: u64,
    /// Values that stay aside, because their column refuses them.
    pub rejected: u64,
    /// Values of manual edits in the publisher's columns that were set aside.
    pub edits: u64,
    /// Number of the first entry that this change has set aside.
    pub(super) first_entry: Option<i64>,
    /// Ids of rows that have stayed, and whose values no entry may overwrite.
    pub(super) staying: HashSet<String>,
    /// If the layer loses columns: those that remain, and the likeness of each new entry in them.
    pub(super) entry_likenesses: Option<(Vec<String>, HashMap<i64, String>)>,
    /// If the ids may be no positions: some columns, and the likeness that each id had in them.
    pub(super) old_likenesses: Option<(Vec<String>, HashMap<String, String>)>,
    /// If the rows may get other numbers: some columns, and the fingerprints that each row had in them.
    #[cfg(any(feature = "gpkg", feature = "postgis"))]
    pub(super) old_fingerprints: Option<(Vec<String>, FingerprintedRows)>,
}

/// A request for the values that are set aside.
#[derive(Clone, Copy)]
pub struct AsideRequest<'a> {
    /// Takes the name of a layer and of its dataset, and returns whether the request is for it.
    pub is_meant: &'a dyn Fn(&str, &str) -> bool,
    /// Whether the values are deleted.
    pub purges: bool,
}

/// Layer, feature id, column and text of a value that is set aside.
pub type AsideCell = (String, String, String, Option<String>);
