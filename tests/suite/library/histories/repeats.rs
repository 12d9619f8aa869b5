//! Steps of a history in which another producer writes to the topic.

use geoclaim_common::stream::StoredRecord;
use serde_json::Value;

use super::{History, pick, source::IDS};
use crate::support::{
    records::{days_ago, envelope, envelope_of, occurred_at},
    site::Offsets,
};

/// Records that can come again without changing the dataset, also after the topic has deleted them.
#[derive(Clone, Default)]
pub(super) struct RecordStock {
    records: Vec<(Value, StoredRecord)>,
    /// Offsets of the first records that the stock has not seen.
    next: Offsets,
}

impl RecordStock {
    /// Returns a stock that takes no record before these offsets.
    pub(super) fn after(next: Offsets) -> Self {
        Self {
            records: Vec::new(),
            next,
        }
    }

    pub(super) fn take_from(&mut self, log: Vec<StoredRecord>) {
        let seen = self.next.clone();
        for record in log {
            let next = self.next.entry(record.partition).or_default();
            *next = (record.offset + 1).max(*next);
            let new = envelope_of(&record);
            // An event that has lost against an equal version is no change that anyone remembers.
            let is_tie = |(old, _): &(Value, _)| {
                let is_same = |member: &str| old[member] == new[member];
                !new["version"].is_null() && is_same("feature_id") && is_same("version")
            };
            if record.offset >= seen.get(&record.partition).copied().unwrap_or(0)
                && IDS.iter().any(|id| new["feature_id"] == *id)
                && !self.records.iter().any(is_tie)
            {
                self.records.push((new, record));
            }
        }
    }

    /// Drops the records of a feature whose deletion is forgotten. They would count as new.
    pub(super) fn forget(&mut self, id: &str) {
        self.records.retain(|(old, _)| old["feature_id"] != id);
    }
}

impl History {
    /// Keeps the records of the topic for later repeats.
    pub(super) fn stock_up(&mut self) {
        self.oracle.data.stock.take_from(self.site.log());
    }

    pub(super) async fn repeat(&mut self) {
        self.stock_up();
        let count = self.oracle.data.stock.records.len() as u64;
        for _ in 0..count.min(1 + self.random.below(4)) {
            let at = self.random.below(count) as usize;
            let (old, record) = self.oracle.data.stock.records[at].clone();
            let (id, bbox) = (&old["feature_id"], &old["bbox"]);
            self.tell(format!("offset {}: {id} {bbox}", record.offset));
            if let Some(key) = old["body_key"].as_str() {
                let body = self.site.directory.join("bodies").join(key);
                self.oracle.data.has_orphans |= !body.exists();
            }
            self.site.repeat(&record).await;
        }
    }

    /// Appends events without a look at the state, so that late versions reach the topic.
    pub(super) async fn feed(&mut self) {
        for _ in 0..=self.random.below(3) {
            let id = pick(&mut self.random, &IDS);
            let mut line = self.any_line(id);
            line.is_padded = false;
            let line = (!self.random.one_in(5)).then_some(line);
            let mut event = envelope(id, line);
            let is_versioned = self.editor.top_version.is_some();
            if let Some(line) = line.filter(|_| is_versioned) {
                event["version"] = line.edit.into();
            }
            let days = pick(&mut self.random, &[None, Some(0), Some(0), Some(1)]);
            if let Some(days) = days {
                event = occurred_at(event, days_ago(days));
            }
            self.tell(format!("{id}: {line:?}, age in days: {days:?}"));
            self.site.append(&event).await;
            self.oracle.data.set(id, line, is_versioned);
        }
    }
}
