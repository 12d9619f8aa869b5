//! In-memory ledger, built from the records of the output topic.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap, hash_map::Entry},
};

use geoclaim_common::{
    Message, Timestamp,
    kafka::DeliveredPosition,
    order::{Arrival, FeatureHistory},
    stream::{Header, LogPosition, StoredRecord},
};
use serde::{Deserialize, Serialize};
use siphasher::sip128::SipHasher13;

use crate::{
    feature_index::{ByHash, hash},
    sink::{
        Change, Effect, Features, MatchedEnvelope,
        order::{LastChange, effect_of, is_settled},
    },
};

/// Name of the ledger header, which each record of the sink has.
pub(super) const HEADER: &str = "geoclaim.ledger";

/// Value of the ledger header, as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LedgerHeader<'a> {
    #[serde(borrow)]
    consumer: Cow<'a, str>,
    #[serde(borrow)]
    feature: Cow<'a, str>,
    #[serde(borrow)]
    event: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i64>,
    is_held: bool,
    partition: i32,
    offset: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<i64>,
    /// Digest of the areas to which the geometry is clipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    clipped_to: Option<String>,
    /// Digest of the areas near the feature, when it was compared with them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    near_areas: Option<String>,
}

impl<'a> LedgerHeader<'a> {
    pub(super) fn of(change: &'a Change, consumer: &'a str) -> Self {
        Self {
            consumer: consumer.into(),
            feature: change.feature_id.as_str().into(),
            event: change.event_id.as_str().into(),
            version: change.version,
            is_held: change.state().is_some(),
            partition: change.position.partition,
            offset: change.position.offset,
            time: change.position.timestamp.map(Timestamp::as_millis),
            clipped_to: clipped_to(change),
            near_areas: change.near_areas.map(|digest| digest.to_string()),
        }
    }

    fn read(headers: &'a [Header]) -> Option<Self> {
        let (_, value) = headers.iter().find(|(name, _)| name == HEADER)?;
        serde_json::from_slice(value.as_deref()?).ok()
    }

    fn last_change(&self, before: Option<&LastChange>) -> LastChange {
        let timestamp = self.time.map(Timestamp::from_millis);
        let digest = |text: &Option<String>| text.as_ref().and_then(|digest| digest.parse().ok());
        let before = before.filter(|last| last.counts_at(timestamp));
        let winner = Arrival::new(&self.event, self.version);
        LastChange {
            history: FeatureHistory::after(before.map(|before| &before.history), winner),
            position: LogPosition {
                partition: self.partition,
                offset: self.offset,
                timestamp,
            },
            is_held: self.is_held,
            clipped_to: digest(&self.clipped_to),
            near_areas: digest(&self.near_areas),
        }
    }
}

/// Returns the digest of the areas to which the geometry of a change is clipped.
pub(super) fn clipped_to(change: &Change) -> Option<String> {
    let digest = change.state()?.clipped_to?;
    Some(digest.to_string())
}

/// 128-bit hash of an id. Collisions are negligible for all events that a topic can contain.
type LedgerHash = u128;

fn ledger_hash(text: &str) -> LedgerHash {
    SipHasher13::new().hash(text.as_bytes()).as_u128()
}

/// Returns the hash of an event. Includes the feature, because two features can share an event id.
fn event_key(event: &str, feature: LedgerHash) -> LedgerHash {
    ledger_hash(event).rotate_left(1) ^ feature
}

/// Applied events, and the last change of each feature.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Partition and offset of each event's record. `None` if the broker did not report them; they
    /// are known once the record is read.
    events: HashMap<LedgerHash, Option<(i32, i64)>, ByHash>,
    /// First offset of each partition, as of the last read.
    starts: BTreeMap<i32, i64>,
    features: LedgerFeatures,
    /// Partition and time of each feature's latest record in the read that is going on.
    latest: HashMap<LedgerHash, (i32, Option<Timestamp>), ByHash>,
}

/// Last change of each feature.
#[derive(Debug, Default)]
struct LedgerFeatures {
    /// Hash for the feature index, and last change, in the order in which features were first seen.
    list: Vec<(u64, LastChange)>,
    /// Index into `list` for each feature.
    indexes: HashMap<LedgerHash, usize, ByHash>,
}

impl LedgerFeatures {
    fn get(&self, feature: LedgerHash) -> Option<&LastChange> {
        self.indexes.get(&feature).map(|index| &self.list[*index].1)
    }

    fn set(&mut self, feature: LedgerHash, feature_id: &str, last_change: LastChange) {
        let index = *self.indexes.entry(feature).or_insert(self.list.len());
        match self.list.get_mut(index) {
            Some((_, known)) => *known = last_change,
            None => self.list.push((hash(feature_id), last_change)),
        }
    }

    /// Undoes the latest call of [`Self::set`]. `replaced` is the feature's last change before it.
    fn undo(&mut self, feature: LedgerHash, replaced: Option<LastChange>) {
        match replaced {
            Some(replaced) => self.list[self.indexes[&feature]].1 = replaced,
            None => {
                self.indexes.remove(&feature);
                self.list.pop();
            }
        }
    }
}

impl Ledger {
    /// Adds a record of the topic. Ignores records of other consumers.
    pub(super) fn read(&mut self, record: &StoredRecord, consumer: &str) {
        let Some(entry) =
            LedgerHeader::read(&record.headers).filter(|entry| entry.consumer == consumer)
        else {
            return;
        };

        let feature = ledger_hash(&entry.feature);
        // After partitions were added, the records of a feature can arrive out of order.
        let is_latest = self.latest.get(&feature).is_none_or(|(partition, time)| {
            *partition == record.partition || *time <= record.timestamp
        });
        if is_latest {
            self.latest
                .insert(feature, (record.partition, record.timestamp));
            let last_change = entry.last_change(self.features.get(feature));
            self.features.set(feature, &entry.feature, last_change);
        }
        self.events.insert(
            event_key(&entry.event, feature),
            Some((record.partition, record.offset)),
        );
    }

    /// Returns whether the ledger has the event of an envelope, and its body would change nothing.
    pub(super) fn has_applied(&self, event: &MatchedEnvelope) -> bool {
        let feature = ledger_hash(&event.envelope.feature_id);
        let key = event_key(&event.envelope.event_id, feature);
        is_settled(
            event,
            self.features.get(feature),
            self.events.contains_key(&key),
        )
    }

    /// Ends a read. Removes the events whose records the topic has deleted.
    pub(super) fn forget(&mut self, starts: BTreeMap<i32, i64>) {
        self.latest = HashMap::default();
        if self.starts != starts {
            self.events.retain(|_, position| match position {
                Some((partition, offset)) => {
                    starts.get(partition).is_none_or(|start| *offset >= *start)
                }
                None => true,
            });
            self.starts = starts;
        }
    }

    /// Returns the features added since the cursor `cursor`, and the next cursor.
    pub(super) fn features(&self, cursor: u64) -> Features {
        let list = &self.features.list;
        let since = list
            .iter()
            .skip(usize::try_from(cursor).unwrap_or(usize::MAX));
        Features::of(since.map(|(hash, _)| *hash).collect(), list.len() as u64)
    }
}

/// Changes of the ledger during a Kafka transaction. Dropping the draft undoes them, unless it is
/// committed.
pub(super) struct LedgerDraft<'a> {
    ledger: &'a mut Ledger,
    /// One entry for each record of the transaction.
    entries: Vec<DraftEntry>,
}

/// Keys of a change in the ledger, and what the ledger had before.
struct DraftEntry {
    feature: LedgerHash,
    event: LedgerHash,
    was_recorded: bool,
    replaced: Option<LastChange>,
}

impl<'a> LedgerDraft<'a> {
    /// Begins a draft for up to `changes` changes.
    pub(super) fn new(ledger: &'a mut Ledger, changes: usize) -> Self {
        let entries = Vec::with_capacity(changes);
        Self { ledger, entries }
    }

    /// Decides on a change. Returns its effect, and its record if one must be written.
    ///
    /// A feature that left or was deleted gets a record even if the topic does not have the
    /// feature, so that late older versions are ignored.
    ///
    /// `build` returns the record, or why the change is rejected. Its argument is whether the event
    /// was recorded before. Such an event can take effect again after the areas have changed.
    pub(super) fn add<R>(
        &mut self,
        change: &Change,
        build: impl FnOnce(bool) -> Result<R, Message>,
    ) -> (Effect, Option<R>) {
        let feature = ledger_hash(&change.feature_id);
        let event = event_key(&change.event_id, feature);
        let position = self.ledger.events.entry(event);
        let was_recorded = matches!(position, Entry::Occupied(_));
        let replaced = self.ledger.features.get(feature).cloned();
        let effect = effect_of(change, replaced.as_ref(), was_recorded);
        if !matches!(effect, Effect::Applied | Effect::Left | Effect::NotStored) {
            return (effect, None);
        }

        let record = match build(was_recorded) {
            Ok(record) => record,
            Err(why) => return (Effect::Rejected(why.sentence()), None),
        };

        // The event counts as recorded from now on. Its position is known only after the write.
        position.or_default();
        // A removal is forgotten after some time, and the history of its feature then begins anew.
        let before = replaced
            .as_ref()
            .filter(|last| last.counts_at(change.position.timestamp));
        let last_change = LastChange::after(change, before);
        self.ledger
            .features
            .set(feature, &change.feature_id, last_change);
        self.entries.push(DraftEntry {
            feature,
            event,
            was_recorded,
            replaced,
        });
        (effect, Some(record))
    }

    /// Keeps the changes. `written` has the positions of their records.
    pub(super) fn commit(mut self, written: &[DeliveredPosition]) {
        for (entry, position) in self.entries.drain(..).zip(written) {
            self.ledger.events.insert(entry.event, *position);
        }
    }
}

impl Drop for LedgerDraft<'_> {
    fn drop(&mut self) {
        for entry in self.entries.drain(..).rev() {
            if !entry.was_recorded {
                self.ledger.events.remove(&entry.event);
            }
            self.ledger.features.undo(entry.feature, entry.replaced);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::ChangeKind;
    use Effect::{Duplicate, NotStored, Stale};
    use geoclaim_common::Envelope;

    fn deletion(feature: &str, offset: i64) -> Change {
        let position = LogPosition {
            partition: 0,
            offset,
            timestamp: None,
        };
        Change::new(
            Envelope::deleted(feature, offset.to_string()),
            position,
            ChangeKind::Delete,
        )
    }

    fn add(draft: &mut LedgerDraft<'_>, (feature, offset): (&str, i64)) -> Effect {
        draft.add(&deletion(feature, offset), |_| Ok(())).0
    }

    #[test]
    fn the_later_record_of_a_feature_counts_in_whichever_order_its_partitions_arrive() {
        for partitions in [[0, 1], [1, 0]] {
            let mut ledger = Ledger::default();
            for partition in partitions {
                let change = deletion("a", i64::from(partition));
                let header = serde_json::to_vec(&LedgerHeader::of(&change, "c")).unwrap();
                let record = StoredRecord {
                    partition,
                    offset: 0,
                    timestamp: Some(Timestamp::from_millis(i64::from(partition))),
                    key: None,
                    value: None,
                    headers: vec![(HEADER.to_owned(), Some(header.into()))],
                };
                ledger.read(&record, "c");
            }
            assert_eq!(
                ledger
                    .features
                    .get(ledger_hash("a"))
                    .unwrap()
                    .position
                    .offset,
                1
            );
        }
    }

    #[test]
    fn a_draft_without_a_commit_leaves_the_ledger_as_it_was() {
        let mut ledger = Ledger::default();
        let mut draft = LedgerDraft::new(&mut ledger, 1);
        add(&mut draft, ("a", 1));
        draft.commit(&[Some((0, 0))]);

        let batch = [
            ("a", 0),
            ("a", 1),
            ("a", 2),
            ("b", 3),
            ("a", 4),
            ("b", 5),
            ("b", 3),
        ];

        for _attempt in 0..2 {
            let mut draft = LedgerDraft::new(&mut ledger, batch.len());
            assert_eq!(
                batch.map(|change| add(&mut draft, change)),
                [
                    Stale, Duplicate, NotStored, NotStored, NotStored, NotStored, Duplicate
                ]
            );
            drop(draft);
            assert_eq!(ledger.features(0).into_ids(), [hash("a")]);
        }
    }

    #[test]
    fn an_event_stays_recorded_if_its_second_effect_is_not_committed() {
        let leave = Change {
            kind: ChangeKind::Leave,
            ..deletion("a", 1)
        };
        let mut ledger = Ledger::default();
        let held = LastChange {
            is_held: true,
            ..LastChange::after(&leave, None)
        };
        ledger.features.set(ledger_hash("a"), "a", held);
        ledger.events.insert(event_key("1", ledger_hash("a")), None);
        for _attempt in 0..2 {
            let added = LedgerDraft::new(&mut ledger, 1).add(&leave, Ok);
            assert_eq!(added, (Effect::Left, Some(true)));
        }
    }

    #[test]
    fn a_rejected_change_is_not_recorded() {
        let mut ledger = Ledger::default();
        let mut draft = LedgerDraft::new(&mut ledger, 2);
        let rejected = draft.add::<()>(&deletion("a", 1), |_| Err("too large".into()));
        assert_eq!(rejected, (Effect::Rejected("too large".into()), None));
        assert_eq!(add(&mut draft, ("a", 1)), NotStored);
    }
}
