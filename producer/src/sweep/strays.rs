//! Stray records: records that are no envelopes, and so may refer to any body.
//!
//! A person checks such a record, and lets the sweep ignore it. The decision is about its value, which each
//! dead letter and each redrive repeats. An empty object, named by the digest of the value, keeps the decision.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Digest, Fault, Setting,
    store::{Store, layout::SWEEP},
};
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};

/// Folder of the marks, inside that of the sweep.
const IGNORED: &str = "ignored";

/// Number of different values up to which an error names a record for each.
const MAX_NAMED: usize = 100;

/// Returns the digests of the values that sweeps ignore.
pub(crate) async fn ignored_values(store: &Store) -> Result<BTreeSet<Digest>, Fault> {
    let mut marks = store.list(Some(&Path::from_iter([SWEEP, IGNORED])));
    let mut digests = BTreeSet::new();
    while let Some(mark) = marks.try_next().await? {
        let name = mark.location.filename().unwrap_or_default();
        digests.extend(name.parse::<Digest>().ok());
    }
    Ok(digests)
}

/// Stray records with one value that nobody has checked.
struct StrayValue {
    /// Place of the first record.
    place: String,
    cause: String,
    /// Number of further records.
    copies: u64,
}

/// The stray records that one sweep has found.
#[derive(Default)]
pub(super) struct StrayRecords {
    named_places: BTreeSet<String>,
    /// Values that have a mark in the store.
    marked: BTreeSet<Digest>,
    /// Values of this sweep's records that have a mark, or are at a named place.
    checked: BTreeSet<Digest>,
    unchecked: BTreeMap<Digest, StrayValue>,
    /// Number of records for which `unchecked` had no room.
    unlisted: u64,
}

impl StrayRecords {
    pub(super) fn new(named_places: BTreeSet<String>, marked: BTreeSet<Digest>) -> Self {
        Self {
            named_places,
            marked,
            ..Self::default()
        }
    }

    /// Adds a record. Returns `true` once for each ignored value, whose digests must then count as references.
    pub(super) fn add(&mut self, place: String, value: &[u8], fault: &Fault) -> bool {
        let digest = Digest::of(value);
        if self.checked.contains(&digest)
            || self.marked.contains(&digest)
            || self.named_places.contains(&place)
        {
            self.unchecked.remove(&digest);
            return self.checked.insert(digest);
        }
        if let Some(known) = self.unchecked.get_mut(&digest) {
            known.copies += 1;
        } else if self.unchecked.len() < MAX_NAMED + self.named_places.len() {
            // The extra room is for values whose named record comes later.
            let cause = fault.marked_line();
            self.unchecked.insert(
                digest,
                StrayValue {
                    place,
                    cause,
                    copies: 0,
                },
            );
        } else {
            self.unlisted += 1;
        }
        false
    }

    /// Stores a mark for each value that was named for the first time.
    pub(super) async fn mark(&self, store: &Store) -> Result<(), Fault> {
        for digest in self.checked.difference(&self.marked) {
            let key = Path::from_iter([SWEEP, IGNORED, &digest.to_string()]);
            store.put(&key, "".into()).await?;
        }
        Ok(())
    }

    /// Returns an error that names the records which nobody has checked, if there are any.
    pub(super) fn check(&self) -> Result<(), Fault> {
        if self.unchecked.is_empty() && self.unlisted == 0 {
            return Ok(());
        }
        let mut values = Vec::from_iter(self.unchecked.values());
        values.sort_by_key(|value| &value.place);
        let mut records = Vec::from_iter(values.iter().map(|value| value.describe()));
        if self.unlisted > 0 {
            records.push(format!(
                "{} more, which the next sweeps name",
                self.unlisted
            ));
        }
        let places = Vec::from_iter(values.iter().map(|value| &*value.place));
        let detail = format!(
            "cannot decode {}; such a record may refer to any body; hint: check it, then let one sweep ignore {}",
            records.join("; nor "),
            places.join(" and ")
        );
        Err(Fault::configuration(detail).about(Setting::IgnoredRecords))
    }
}

impl StrayValue {
    fn describe(&self) -> String {
        let Self {
            place,
            cause,
            copies,
        } = self;
        match copies {
            0 => format!("record {place}: {cause}"),
            _ => format!("record {place} and {copies} more with its value: {cause}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(strays: &mut StrayRecords, place: &str, value: &str) -> bool {
        strays.add(place.into(), value.as_bytes(), &Fault::malformed("no JSON"))
    }

    #[test]
    fn any_record_with_a_value_stands_for_all_of_them() {
        let mut strays = StrayRecords::new(["letters/0/0".into()].into(), BTreeSet::new());
        let places = ["topic/0/0", "letters/0/0", "letters/0/1"];
        assert_eq!(
            places.map(|place| add(&mut strays, place, "a")),
            [false, true, false]
        );
        assert_eq!(strays.check(), Ok(()));
        add(&mut strays, "letters/0/2", "b");
        assert!(
            strays
                .check()
                .unwrap_err()
                .message()
                .ends_with("ignore letters/0/2")
        );
    }

    #[test]
    fn records_beyond_the_list_are_counted() {
        let mut strays = StrayRecords::default();
        for offset in 0..MAX_NAMED + 7 {
            add(
                &mut strays,
                &format!("topic/0/{offset}"),
                &offset.to_string(),
            );
        }
        assert_eq!(strays.unchecked.len(), MAX_NAMED);
        assert!(strays.check().unwrap_err().detail.contains("nor 7 more"));
    }
}
