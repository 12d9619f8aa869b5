//! Owner of rows in a layer, as reports and notices name it.

use std::{collections::BTreeSet, fmt};

use geoclaim_common::text::counted;
use serde::Serialize;

/// A consumer name with a dataset, which has rows or bookkeeping in a layer of a GeoPackage or PostGIS.
/// No owner changes the rows of another.
///
/// `Display` gives its id, its number of rows and its topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SinkOwner {
    /// Name of the consumer, and digits for the dataset, as in `alps@3fa2c901`.
    pub id: String,
    /// Name of the consumer.
    pub consumer: String,
    /// Name of its topic, if the sink knows it.
    pub topic: Option<String>,
    /// Number of its rows.
    pub rows: u64,
    /// Command that removes the owner with its rows. It has no password.
    pub removal: String,
}

impl fmt::Display for SinkOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {}", self.id, counted(self.rows, "row", "rows"))?;
        if let Some(topic) = &self.topic {
            write!(f, " from the topic {topic}")?;
        }
        Ok(())
    }
}

/// Returns an option with its value, as a shell reads it.
pub(crate) fn option(name: &str, value: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-:,@".contains(letter);
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    if value.chars().all(is_plain) && !value.is_empty() {
        format!(" --{name}{separator}{value}")
    } else {
        format!(" --{name}{separator}'{}'", value.replace('\'', r"'\''"))
    }
}

/// Returns the options that choose one of these consumers, such as ` --group a or --group b`.
pub(crate) fn group_options<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: BTreeSet<_> = names.collect();
    let options: Vec<_> = names.iter().map(|name| option("group", name)).collect();
    options.join(" or")
}
