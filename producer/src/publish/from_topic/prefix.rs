//! Prefix for the ids of features, so that several tables can share a topic.

use super::FeatureTopic;
use crate::foreign::{ForeignRecord, outline_of};
use geoclaim_common::Message;

/// Part of a prefix that stands for the table of a change event.
const TABLE: &str = "{table}";

impl FeatureTopic {
    /// Returns the prefix for the features of a record, or the problem of the record.
    pub(super) fn prefix_for(&self, record: &ForeignRecord<'_>) -> Result<String, Message> {
        let prefix = &self.id_prefix;
        if !prefix.contains(TABLE) {
            return Ok(prefix.clone());
        }
        let table = outline_of(record).and_then(|row| row.name).ok_or_else(|| {
            message!(
                "the prefix of the ids has {TABLE}, and the record is no change event of a table"
            )
        })?;
        Ok(prefix.replace(TABLE, &table))
    }
}
