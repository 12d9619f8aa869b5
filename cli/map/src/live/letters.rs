//! Dead letters of the topic: counts the failed records, and keeps the latest letters for the page.

use std::collections::{BTreeMap, VecDeque};

use geoclaim_common::stream::StoredRecord;
use geoclaim_consumer::dead_letter::Letter;
use serde::Serialize;

/// Number of dead letters that a new page receives, and maximum number in one update.
const LATEST: usize = 100;

/// Maximum number of dead letters that are remembered, to ignore repeated ones and to find those
/// that were sent again.
const MAX_LETTERS: usize = 100_000;

/// Returns a command that redrives the dead letters of a feature with one reason. Both texts come
/// from records.
pub type RedriveCommand = dyn Fn(&str, &str) -> String + Send + Sync;

/// Partition and offset of a record.
pub(super) type RecordPlace = (i32, i64);

/// Dead letter in the list of the page.
#[derive(Clone, Debug, Serialize)]
pub(super) struct ListedLetter {
    /// Place of the dead letter in its own topic.
    place: RecordPlace,
    /// Place of the record that failed.
    partition: i32,
    offset: i64,
    feature: String,
    reason: String,
    detail: String,
    /// Name of the consumer that wrote the dead letter.
    consumer: String,
    /// Whether the record is an envelope in an area of the map.
    #[serde(skip)]
    is_in_area: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
}

/// Describes a dead letter of `topic`. Returns `None` for other records. `is_in_area` returns
/// whether a record is an envelope in an area of the map.
pub(super) fn describe(
    record: StoredRecord,
    topic: &str,
    command: Option<&RedriveCommand>,
    is_in_area: impl Fn(&StoredRecord) -> bool,
) -> Option<ListedLetter> {
    let place = (record.partition, record.offset);
    let letter = Letter::read(record).filter(|letter| letter.topic == topic)?;
    let key = letter.record().key.as_deref().unwrap_or_default();
    let feature = String::from_utf8_lossy(key).into_owned();
    let is_in_area = is_in_area(letter.record());
    Some(ListedLetter {
        place,
        partition: letter.original.partition,
        offset: letter.original.offset,
        command: command.map(|command| command(&feature, &letter.reason)),
        detail: letter.detail.clone(),
        reason: letter.reason,
        is_in_area,
        consumer: letter.consumer,
        feature,
    })
}

/// Dead letters that were not sent again.
#[derive(Debug, Default)]
pub(super) struct LetterList {
    /// Place of the failed record, by the place of its dead letter.
    known: BTreeMap<RecordPlace, RecordPlace>,
    failed: BTreeMap<RecordPlace, FailedRecord>,
    new: VecDeque<ListedLetter>,
    latest: VecDeque<ListedLetter>,
    changes: LetterChanges,
}

/// Record with dead letters.
#[derive(Debug)]
struct FailedRecord {
    is_in_area: bool,
    /// Number of dead letters. Several consumers can fail at the same record.
    letters: u32,
}

/// Dead letters that were sent again since the last update.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct LetterChanges {
    /// Places of the dead letters.
    redriven: Vec<RecordPlace>,
    /// Places of the records that have no other dead letter.
    recovered: Vec<RecordPlace>,
}

impl LetterList {
    /// Adds a dead letter, unless it is known.
    pub(super) fn take(&mut self, letter: ListedLetter) {
        let failed = (letter.partition, letter.offset);
        if self.known.insert(letter.place, failed).is_some() {
            return;
        }
        let new = FailedRecord {
            is_in_area: letter.is_in_area,
            letters: 0,
        };
        self.failed.entry(failed).or_insert(new).letters += 1;

        if self.known.len() > MAX_LETTERS
            && let Some((_, failed)) = self.known.pop_first()
        {
            self.forget(failed);
        }
        push(&mut self.new, letter);
    }

    /// Removes the dead letter at `place`, because its record was sent again.
    pub(super) fn remove(&mut self, place: RecordPlace) {
        let Some(failed) = self.known.remove(&place) else {
            return;
        };
        self.new.retain(|letter| letter.place != place);
        self.latest.retain(|letter| letter.place != place);
        self.changes.redriven.push(place);
        if self.forget(failed) {
            self.changes.recovered.push(failed);
        }
    }

    /// Removes one dead letter of a failed record. Returns whether it was the last one.
    fn forget(&mut self, failed: RecordPlace) -> bool {
        if let Some(failure) = self.failed.get_mut(&failed)
            && failure.letters > 1
        {
            failure.letters -= 1;
            return false;
        }
        self.failed.remove(&failed);
        true
    }

    /// Returns the places of the envelopes in the areas that have a dead letter.
    pub(super) fn failed_in_areas(&self) -> impl Iterator<Item = &RecordPlace> {
        self.failed
            .iter()
            .filter(|(_, failure)| failure.is_in_area)
            .map(|(place, _)| place)
    }

    /// Returns the dead letters since the last update, and those that were sent again.
    pub(super) fn update(&self) -> (&VecDeque<ListedLetter>, &LetterChanges) {
        (&self.new, &self.changes)
    }

    /// Returns the latest dead letters, without those that the next update will send.
    pub(super) fn latest(&self) -> &VecDeque<ListedLetter> {
        &self.latest
    }

    /// Begins the next update.
    pub(super) fn end_update(&mut self) {
        for letter in self.new.drain(..) {
            push(&mut self.latest, letter);
        }
        self.changes = LetterChanges::default();
    }
}

/// Adds a letter, and removes the oldest one if there are too many.
fn push(letters: &mut VecDeque<ListedLetter>, letter: ListedLetter) {
    letters.push_back(letter);
    if letters.len() > LATEST {
        letters.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(place: i64, offset: i64) -> ListedLetter {
        ListedLetter {
            place: (0, place),
            partition: 0,
            offset,
            feature: String::new(),
            reason: "missing".to_owned(),
            detail: String::new(),
            consumer: String::new(),
            is_in_area: true,
            command: None,
        }
    }

    #[test]
    fn a_record_that_fails_again_stays_in_the_list() {
        let mut letters = LetterList::default();
        letters.take(letter(0, 7));
        letters.take(letter(0, 7));
        letters.end_update();
        letters.take(letter(1, 7));
        letters.remove((0, 0));
        assert_eq!(letters.failed_in_areas().collect::<Vec<_>>(), [&(0, 7)]);
        let (new, changes) = letters.update();
        assert_eq!((new.len(), letters.latest().len()), (1, 0));
        assert_eq!(
            (&changes.redriven[..], &changes.recovered[..]),
            (&[(0, 0)][..], &[][..])
        );
        letters.remove((0, 1));
        assert_eq!(letters.failed_in_areas().count(), 0);
        assert_eq!(letters.update().1.recovered, [(0, 7)]);
    }
}
