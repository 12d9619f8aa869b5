//! The last change of a feature, and how records replace it.

use std::sync::LazyLock;

use bytes::Bytes;
use geoclaim_common::{
    Envelope, Fault, Timestamp,
    digest::Digester,
    envelope::{Content, check_id, peek_stored_bytes},
    limits,
    order::{Arrival, FeatureHistory, Ruling, VersionMark, event_hash, generated_at, may_be_known},
    stream::{LogPosition, StoredRecord},
};
use geoclaim_consumer::{dead_letter::redriven_from, tombstone_event_id};
use memchr::memmem::Finder;

use super::{
    digests::values_of,
    spatial_order::{NO_GEOMETRY, class_of, sort_key},
};
use crate::base::number::shortened;

/// Position of a change that has no record.
pub(crate) const NO_POSITION: LogPosition = LogPosition {
    partition: -1,
    offset: -1,
    timestamp: None,
};

/// Last change of a feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateEntry {
    /// Id of the feature.
    pub feature_id: String,
    /// Id of the event of the change.
    pub event_id: String,
    /// Result of [`content_of`]; `None` for a deleted feature. It is 0 for any other if the record
    /// was read with `BodyDigests::Skipped`.
    pub content: Option<i64>,
    /// Result of [`values_of`]. Only the index has it, and only if its manifest says so.
    pub values: Option<i64>,
    /// Highest version so far.
    pub(crate) version: Option<i64>,
    /// Whether the change itself had a version.
    pub(crate) is_versioned: bool,
    /// Partition, offset and time of its record.
    pub position: LogPosition,
    /// Result of [`sort_key`], by which a part has the envelope; 0 for a deleted feature.
    pub(crate) sort_key: i64,
    /// See [`FeatureHistory::earlier`].
    pub(crate) earlier: Vec<u8>,
}

/// Change of a feature with its envelope.
#[derive(Clone, Debug, PartialEq)]
pub struct FeatureRow {
    /// Its last change.
    pub entry: StateEntry,
    /// Value of the record; empty for a deletion, and if the job does not need it.
    pub envelope: Bytes,
    /// Bounding box of the envelope, if that has one.
    pub bbox: Option<[f64; 4]>,
}

/// Whether the entries of records get [`content_of`] and [`values_of`], which cost more than the
/// rest of reading a record.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BodyDigests {
    /// For a reader that compares or stores them.
    Computed,
    /// The content only tells whether the feature exists.
    Skipped,
}

/// The change that a record makes.
pub(crate) struct RecordedChange {
    pub(crate) envelope: Envelope,
    pub(crate) position: LogPosition,
}

impl RecordedChange {
    /// Returns `None` for a redriven record, because its original has counted, and an error for a
    /// record that is no envelope.
    pub(crate) fn of(topic: &str, record: &StoredRecord) -> Option<Result<Self, Fault>> {
        if redriven_from(&record.headers).is_some() {
            return None;
        }
        let position = LogPosition {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
        };
        Some(envelope_of(topic, record, &position).map(|envelope| Self { envelope, position }))
    }
}

/// Returns the envelope that a record stands for. A tombstone is the deletion of its key.
fn envelope_of(
    topic: &str,
    record: &StoredRecord,
    position: &LogPosition,
) -> Result<Envelope, Fault> {
    let text = |bytes| {
        std::str::from_utf8(bytes)
            .map_err(|error| Fault::malformed(message!("cannot decode the record: {error}")))
    };
    if let Some(value) = record.value.as_deref() {
        // Also a reader that keeps no body checks it. Otherwise a record that no snapshot accepts
        // would take a feature out of a region.
        return Envelope::decode(text(value)?.as_bytes());
    }

    let key = text(record.key.as_deref().unwrap_or_default())?;
    check_id("the key", key, limits::FEATURE_ID_BYTES)?;
    Ok(Envelope::deleted(key, tombstone_event_id(topic, position)))
}

impl FeatureRow {
    /// Returns the change that a record makes, with its envelope if `keeps` accepts that.
    ///
    /// Returns `None` for a record that is no envelope, and for a redriven one: its original has
    /// counted.
    pub(crate) fn of_record(
        topic: &str,
        record: StoredRecord,
        digests: BodyDigests,
        keeps: impl Fn(&Envelope) -> bool,
    ) -> Option<Self> {
        let RecordedChange { envelope, position } = RecordedChange::of(topic, &record)?.ok()?;
        let (content, values) = match digests {
            BodyDigests::Computed => (content_of(&envelope), values_of(&envelope)),
            // Without a digest, 0 stands for any content, and `None` still for a deletion.
            BodyDigests::Skipped => ((envelope.content != Content::Deleted).then_some(0), None),
        };
        let is_kept = content.is_some() && keeps(&envelope);

        let mut row = Self::from(StateEntry {
            content,
            values,
            version: envelope.version,
            is_versioned: envelope.version.is_some(),
            position,
            sort_key: if content.is_some() {
                sort_key(&envelope)
            } else {
                0
            },
            earlier: Vec::new(),
            feature_id: envelope.feature_id,
            event_id: envelope.event_id,
        });
        if is_kept {
            row.envelope = record.value.unwrap_or_default();
            row.bbox = envelope.bbox.map(|bbox| bbox.to_array());
        }
        Some(row)
    }

    /// Leaves only the entry.
    pub(crate) fn drop_envelope(&mut self) {
        self.envelope = Bytes::new();
        self.bbox = None;
    }

    /// Returns what the row adds to the size of a part, in bytes.
    pub(crate) fn weight(&self) -> u64 {
        match self.envelope.len() {
            0 => 100,
            bytes => bytes as u64,
        }
    }

    /// Returns the size of its body in the store, in bytes.
    pub(crate) fn body_bytes(&self) -> u64 {
        peek_stored_bytes(&self.envelope).unwrap_or(0)
    }

    pub(crate) fn has_envelope(&self) -> bool {
        !self.envelope.is_empty()
    }

    /// Returns whether the envelope may have a claim check. Most others need not be decoded for that.
    pub fn has_claim(&self) -> bool {
        // The second is the name in a CloudEvent.
        static KEYS: LazyLock<[Finder<'static>; 2]> =
            LazyLock::new(|| ["\"body_key\"", "\"dataref\""].map(Finder::new));
        KEYS.iter().any(|key| key.find(&self.envelope).is_some())
            && Envelope::decode_shared(&self.envelope).map_or(true, |envelope| {
                matches!(envelope.content, Content::Claim(_))
            })
    }
}

impl From<StateEntry> for FeatureRow {
    fn from(entry: StateEntry) -> Self {
        Self {
            entry,
            envelope: Bytes::new(),
            bbox: None,
        }
    }
}

impl StateEntry {
    /// Returns the entry of a feature of which only the existence is known.
    pub fn assumed(feature_id: &str) -> Self {
        Self {
            feature_id: feature_id.to_owned(),
            event_id: String::new(),
            content: Some(0),
            values: None,
            version: None,
            is_versioned: false,
            position: NO_POSITION,
            sort_key: 0,
            earlier: Vec::new(),
        }
    }

    /// Returns the entry of a feature of which only the digest of its content is known.
    pub fn known_by(feature_id: &str, content: Option<i64>) -> Self {
        Self {
            content,
            ..Self::assumed(feature_id)
        }
    }

    /// Returns the entry of an event with this content, whose record has no position yet.
    pub(crate) fn sent(envelope: &Envelope, content: Option<i64>) -> Self {
        Self {
            event_id: envelope.event_id.clone(),
            values: values_of(envelope),
            sort_key: sort_key(envelope),
            ..Self::known_by(&envelope.feature_id, content)
        }
    }

    /// Returns the entry of a deletion that has no record.
    pub(crate) fn deleted(feature_id: &str, event_id: String) -> Self {
        Self {
            event_id,
            ..Self::known_by(feature_id, None)
        }
    }

    /// Returns whether the feature exists with a geometry.
    pub fn has_geometry(&self) -> bool {
        self.content.is_some() && class_of(self.sort_key) != NO_GEOMETRY
    }

    /// Returns whether the feature exists with a geometry, and this event leaves it without one.
    pub fn loses_geometry_by(&self, envelope: &Envelope) -> bool {
        self.has_geometry() && class_of(sort_key(envelope)) == NO_GEOMETRY
    }

    /// Returns whether both come from the same record.
    pub(crate) fn is_same_record(&self, other: &Self) -> bool {
        self.position == other.position && self.event_id == other.event_id
    }

    /// Returns when a publisher has generated the event id; `None` for any other id.
    pub(crate) fn generated_at(&self) -> Option<Timestamp> {
        generated_at(&self.event_id, self.position.timestamp?)
    }

    /// Returns whether this record can neither repeat an event up to a time, nor lose to one: it has no
    /// version, and its event id was generated later.
    pub(crate) fn postdates(&self, since: Timestamp) -> bool {
        !may_be_known(self.version, self.generated_at(), Some(since))
    }

    /// Returns what the ordering rule knows about the versions of the feature.
    pub fn versions(&self) -> VersionMark {
        VersionMark {
            highest: self.version,
            is_of_last: self.is_versioned,
        }
    }

    /// Returns what the ordering rule knows about the earlier events of the feature.
    pub fn history(&self) -> FeatureHistory {
        FeatureHistory {
            last: event_hash(&self.event_id),
            versions: self.versions(),
            earlier: self.earlier.clone(),
        }
    }

    /// Returns whether the history says more than the last event does.
    pub(crate) fn has_past(&self) -> bool {
        !self.earlier.is_empty()
    }

    /// Returns the last change after this record; `None` if the record does not win.
    pub(crate) fn after(self, before: Option<&Self>) -> Option<Self> {
        let Some(before) = before.map(Self::history) else {
            return Some(self);
        };
        let arrival = Arrival::new(&self.event_id, self.version);
        (before.judge(arrival) == Ruling::Wins).then(|| {
            let history = FeatureHistory::after(Some(&before), arrival);
            Self {
                version: history.versions.highest,
                earlier: history.earlier,
                ..self
            }
        })
    }
}

/// Returns a digest of all that an envelope says about its feature; `None` for a deletion.
pub fn content_of(envelope: &Envelope) -> Option<i64> {
    let mut digester = Digester::default();
    let mut add = |member: &[u8]| {
        // The length keeps the end of one member apart from the start of the next.
        digester.update(&(member.len() as u32).to_le_bytes());
        digester.update(member);
    };

    match &envelope.content {
        Content::Deleted => return None,
        Content::Inline(inline) => {
            add(inline.member.name().as_bytes());
            add(&inline.bytes);
        }
        Content::Claim(_) => {
            let content = envelope.content.clone();
            // An envelope with nothing but the claim check keeps the ids and times out of the
            // digest.
            let bare = Envelope::deleted("", "");
            add(&Envelope { content, ..bare }.encode());
        }
    }

    add(envelope.crs.as_bytes());
    add(envelope
        .cells
        .as_ref()
        .map_or(&[], |cells| cells.as_bytes()));
    let edges = envelope
        .bbox
        .map(|bbox| bbox.to_array().map(f64::to_le_bytes));
    add(edges.as_ref().map_or(&[], |edges| edges.as_flattened()));
    for number in [
        envelope.version.map(i64::cast_unsigned),
        envelope.vertex_count,
    ] {
        add(number.map(u64::to_le_bytes).as_slice().as_flattened());
    }
    add(&[envelope.suspect.into()]);
    Some(i64::from_le_bytes(shortened(digester.finish())))
}

/// Folds the records of one feature, in the order in which they were read, onto its last change.
/// Returns the new last change; `None` if no record takes effect.
pub(crate) fn fold(before: Option<&StateEntry>, records: Vec<StateEntry>) -> Option<StateEntry> {
    in_order_of_time(records, |record| record.position)
        .into_iter()
        .fold(None, |last, record| {
            record.after(last.as_ref().or(before)).or(last)
        })
}

/// Orders the records of one feature, of which those of each partition are in their order.
///
/// After partitions were added, a feature has records in several. Their times order them.
pub(crate) fn in_order_of_time<T>(records: Vec<T>, position: impl Fn(&T) -> LogPosition) -> Vec<T> {
    if records.len() < 2 {
        return records;
    }

    let mut latest = std::collections::BTreeMap::new();
    let mut timed_records: Vec<_> = records
        .into_iter()
        .map(|record| {
            // Clocks of producers can run backwards, but the order in a partition must stay.
            let position = position(&record);
            let time = latest.entry(position.partition).or_insert(None);
            *time = position.timestamp.max(*time);
            (*time, record)
        })
        .collect();
    timed_records.sort_by_key(|(time, _)| *time);
    timed_records
        .into_iter()
        .map(|(_, record)| record)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the event that wins, among events with a version, a partition and a time.
    fn winner(records: &[(&'static str, Option<i64>, i32, i64)]) -> String {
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
            FeatureRow::of_record("t", record, BodyDigests::Computed, |_| true)
                .unwrap()
                .entry
        };
        let entry = fold(None, records.iter().map(record).collect());
        let entry = entry.unwrap();
        let mut bytes = Vec::new();
        entry.write(&mut bytes);
        assert_eq!(StateEntry::read(&mut &*bytes).as_ref(), Some(&entry));
        entry.event_id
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
    fn each_member_changes_the_content_except_the_event_and_its_time() {
        let content = |members: &str, body: &str| {
            let text = format!(r#"{{"feature_id":"f",{members},{body}}}"#);
            content_of(&Envelope::decode(text.as_bytes()).unwrap())
        };
        let body = r#""geojson":{}"#;
        let later = r#""event_id":"b","occurred_at":"2020-01-01T00:00:00Z""#;
        assert_eq!(content(later, body), content(r#""event_id":"a""#, body));
        let members = [
            r#""x":0"#,
            r#""version":1"#,
            r#""vertex_count":1"#,
            r#""crs":"EPSG:2056""#,
            r#""bbox":[0,0,1,1]"#,
            r#""bbox":[0,0,1,2]"#,
            r#""suspect":true"#,
        ];
        let bodies = members.map(|member| format!("{member},{body}"));
        let others = [r#""geometry":{}"#, r#""geojson":{ }"#];
        let all = bodies.iter().map(String::as_str).chain(others);
        let all: std::collections::BTreeSet<_> = all.map(|body| content(later, body)).collect();
        assert_eq!(all.len(), members.len() + others.len());
    }

    #[test]
    fn times_order_only_the_records_of_different_partitions() {
        assert_eq!(winner(&[("new", None, 3, 9), ("old", None, 0, 5)]), "new");
        assert_eq!(winner(&[("old", None, 0, 9), ("new", None, 0, 5)]), "new");
    }
}
