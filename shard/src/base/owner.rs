//! Owner of rows in a layer, as reports and notices name it.

use std::fmt;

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
