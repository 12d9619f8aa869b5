//! The last change of a feature, and the rule by which a record replaces it.

use geoclaim_common::{
    Digest, Envelope, Timestamp,
    envelope::{Content, check_id},
    limits,
    stream::{LogPosition, StoredRecord},
};
use geoclaim_consumer::{dead_letter::redriven_from, tombstone_event_id};
use rusqlite::types::Value;

/// Number of earlier events of a feature that are recognised when they are sent again.
const EARLIER_EVENTS: usize = 8;

/// Last change of a feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateEntry {
    pub(crate) feature_id: String,
    pub(crate) event_id: String,
    /// Result of [`content_of`]; `None` for a deleted feature.
    pub(crate) content: Option<i64>,
    /// Highest version so far.
    pub(crate) version: Option<i64>,
    /// Whether the change itself had a version.
    pub(crate) is_versioned: bool,
    pub(crate) position: LogPosition,
    /// Hashes of earlier events, of eight bytes each.
    earlier: Vec<u8>,
}

impl StateEntry {
    /// Returns the change that a record makes, with its envelope unless it deletes the feature.
    ///
    /// Returns `None` for a record that is no envelope, and for a redriven one: its original has
    /// counted.
    pub(super) fn of_record(
        topic: &str,
        record: &StoredRecord,
    ) -> Option<(Self, Option<Envelope>)> {
        if redriven_from(&record.headers).is_some() {
            return None;
        }
        let position = LogPosition {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
        };
        let envelope = match &record.value {
            Some(value) => Envelope::decode(std::str::from_utf8(value).ok()?.as_bytes()).ok()?,
            None => {
                let key = std::str::from_utf8(record.key.as_deref()?).ok()?;
                check_id("the key", key, limits::FEATURE_ID_BYTES).ok()?;
                Envelope::deleted(key, tombstone_event_id(topic, &position))
            }
        };
        let entry = Self {
            feature_id: envelope.feature_id.clone(),
            event_id: envelope.event_id.clone(),
            content: content_of(&envelope),
            version: envelope.version,
            is_versioned: envelope.version.is_some(),
            position,
            earlier: Vec::new(),
        };
        let envelope = entry.content.map(|_| envelope);
        Some((entry, envelope))
    }

    /// Returns whether a later record with this version is ignored. Sinks apply the same rule.
    pub(crate) fn hides(&self, version: Option<i64>) -> bool {
        let hides = |(new, highest)| new < highest || (new == highest && self.is_versioned);
        version.zip(self.version).is_some_and(hides)
    }

    /// Returns the last change after this record; `None` if the record repeats an event, or its
    /// version is too low.
    pub(super) fn after(self, before: Option<&Self>) -> Option<Self> {
        let Some(before) = before else {
            return Some(self);
        };
        let mut earlier = before.earlier.clone();
        earlier.extend(hash(before.event_id.as_bytes()));
        let (events, _) = earlier.as_chunks::<8>();
        if events.contains(&hash(self.event_id.as_bytes())) || before.hides(self.version) {
            return None;
        }
        earlier.drain(..earlier.len().saturating_sub(8 * EARLIER_EVENTS));
        Some(Self {
            version: self.version.max(before.version),
            earlier,
            ..self
        })
    }

    /// Returns the values of the columns in parts and temporary tables.
    pub(super) fn into_values(self) -> Vec<Value> {
        vec![
            self.feature_id.into(),
            self.event_id.into(),
            self.content.into(),
            self.version.into(),
            self.is_versioned.into(),
            self.position.partition.into(),
            self.position.offset.into(),
            self.position.timestamp.map(Timestamp::as_millis).into(),
            self.earlier.into(),
        ]
    }

    /// Takes the result of [`StateEntry::into_values`] from the start of a row.
    pub(super) fn of_values(values: &mut impl Iterator<Item = Value>) -> Option<Self> {
        let (Value::Text(feature_id), Value::Text(event_id)) = (values.next()?, values.next()?)
        else {
            return None;
        };
        let mut number = || match values.next() {
            Some(Value::Integer(number)) => Some(number),
            _ => None,
        };
        Some(Self {
            feature_id,
            event_id,
            content: number(),
            version: number(),
            is_versioned: number()? != 0,
            position: LogPosition {
                partition: number()?.try_into().ok()?,
                offset: number()?,
                timestamp: number().map(Timestamp::from_millis),
            },
            earlier: match values.next()? {
                Value::Blob(earlier) => earlier,
                _ => Vec::new(),
            },
        })
    }
}

/// Returns a digest of all that an envelope says about its feature; `None` for a deletion.
pub(crate) fn content_of(envelope: &Envelope) -> Option<i64> {
    if envelope.content == Content::Deleted {
        return None;
    }
    let timeless = Envelope {
        event_id: String::new(),
        occurred_at: None,
        others: Default::default(),
        ..envelope.clone()
    };
    Some(number_of(&timeless.encode()))
}

/// Returns a number that stands for these bytes. Snapshots and sinks store such numbers.
pub(crate) fn number_of(bytes: &[u8]) -> i64 {
    i64::from_le_bytes(hash(bytes))
}

fn hash(bytes: &[u8]) -> [u8; 8] {
    let [a, b, c, d, e, f, g, h, ..] = *Digest::of(bytes).as_bytes();
    [a, b, c, d, e, f, g, h]
}

/// Folds the records of one feature, in the order in which they were read, onto its last change.
/// Returns the new last change with the tag of its record; `None` if no record takes effect.
///
/// After partitions were added, a feature has records in several. Their times order them.
pub(super) fn fold<T>(
    before: Option<&StateEntry>,
    records: Vec<(StateEntry, T)>,
) -> Option<(StateEntry, T)> {
    let mut latest = std::collections::BTreeMap::new();
    let timed = records.into_iter().map(|(record, tag)| {
        // Clocks of producers can run backwards, but the order in a partition must stay.
        let time = latest.entry(record.position.partition).or_insert(None);
        *time = record.position.timestamp.max(*time);
        (*time, record, tag)
    });
    let mut timed: Vec<_> = timed.collect();
    timed.sort_by_key(|(time, ..)| *time);
    timed.into_iter().fold(None, |last, (_, record, tag)| {
        let before = last.as_ref().map(|(last, _)| last).or(before);
        record.after(before).map(|entry| (entry, tag)).or(last)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the event that wins, among events with a version, a partition and a time.
    fn winner(records: &[(&'static str, Option<i64>, i32, i64)]) -> &'static str {
        let record = |&(event, version, partition, time): &(&'static str, _, _, _)| {
            let envelope = Envelope {
                version,
                ..Envelope::deleted("f", event)
            };
            let record = StoredRecord {
                partition,
                offset: 0,
                timestamp: Some(Timestamp::from_millis(time)),
                key: None,
                value: Some(envelope.encode().into()),
                headers: Vec::new(),
            };
            (StateEntry::of_record("t", &record).unwrap().0, event)
        };
        let (entry, event) = fold(None, records.iter().map(record).collect()).unwrap();
        let values = &mut entry.clone().into_values().into_iter();
        assert_eq!(StateEntry::of_values(values), Some(entry));
        event
    }

    #[test]
    fn the_last_new_event_wins_unless_its_version_is_too_low() {
        let [a, b] = [("a", None, 0, 1), ("b", None, 0, 1)];
        assert_eq!(winner(&[a, b, a]), "b");
        let versions = |first, second| [("a", Some(first), 0, 1), ("c", Some(second), 0, 1)];
        assert_eq!(winner(&versions(2, 3)), "c");
        assert_eq!(winner(&versions(2, 2)), "a");
        for (second, event) in [(2, "c"), (1, "b")] {
            let [first, second] = versions(2, second);
            assert_eq!(winner(&[first, b, second]), event);
        }
    }

    #[test]
    fn times_order_only_the_records_of_different_partitions() {
        assert_eq!(winner(&[("new", None, 3, 9), ("old", None, 0, 5)]), "new");
        assert_eq!(winner(&[("old", None, 0, 9), ("new", None, 0, 5)]), "new");
    }
}
