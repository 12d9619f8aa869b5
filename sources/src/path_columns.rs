//! The rule by which the path of a file gives columns.

use std::{collections::BTreeSet, sync::Arc};

/// What the folders `NAME=value` in the path of a Parquet file stand for.
#[derive(Clone, Debug, Default)]
#[cfg_attr(not(feature = "parquet"), allow(dead_code))]
pub(crate) struct PathColumns {
    /// Whether they are only the place of the file.
    pub(crate) are_ignored: bool,
    /// Names whose values are text in other files of its dataset.
    pub(crate) texts: Arc<BTreeSet<String>>,
    /// A folder that all files of the dataset share, and that can be another one for each delivery.
    pub(crate) shared: Option<String>,
}
