//! Records that are no envelopes, and so may refer to any body.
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

/// Undecodable records with one value that nobody has checked.
struct UncheckedValue {
    /// Position of the first record, as `LOG/PARTITION/OFFSET`.
    position: String,
    cause: String,
    /// Number of further records.
    copies: u64,
}

/// The undecodable records that one sweep has found.
#[derive(Default)]
pub(super) struct UndecodableRecords {
    ignored_positions: BTreeSet<String>,
    /// Values that have a mark in the store.
    marked: BTreeSet<Digest>,
    /// Values of this sweep's records that have a mark, or are at a position that the user has named.
    checked: BTreeSet<Digest>,
    unchecked: BTreeMap<Digest, UncheckedValue>,
    /// Number of records for which `unchecked` had no room.
    unlisted: u64,
}

impl UndecodableRecords {
    pub(super) fn new(ignored_positions: BTreeSet<String>, marked: BTreeSet<Digest>) -> Self {
        Self {
            ignored_positions,
            marked,
            ..Self::default()
        }
    }

    /// Adds a record. Returns `true` once for each ignored value, whose digests must then count as references.
    pub(super) fn add(&mut self, position: String, value: &[u8], fault: &Fault) -> bool {
        let digest = Digest::of(value);
        if self.checked.contains(&digest)
            || self.marked.contains(&digest)
            || self.ignored_positions.contains(&position)
        {
            self.unchecked.remove(&digest);
            return self.checked.insert(digest);
        }

        if let Some(known) = self.unchecked.get_mut(&digest) {
            known.copies += 1;
        } else if self.unchecked.len() < MAX_NAMED + self.ignored_positions.len() {
            // The extra room is for values whose named record comes later.
            let cause = fault.one_line();
            self.unchecked.insert(
                digest,
                UncheckedValue {
                    position,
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

        let mut values: Vec<_> = self.unchecked.values().collect();
        values.sort_by_key(|value| &value.position);
        let mut records: Vec<_> = values.iter().map(|value| value.describe()).collect();
        if self.unlisted > 0 {
            records.push(format!(
                "{} more, which the next sweeps name",
                self.unlisted
            ));
        }

        let positions: Vec<_> = values.iter().map(|value| &*value.position).collect();
        let detail = message!(
            "cannot decode {}; such a record may refer to any body; hint: check it, then let one sweep ignore {}",
            records.join("; nor "),
            positions.join(" and ")
        );
        Err(Fault::configuration(detail).about(Setting::IgnoredRecords))
    }
}

impl UncheckedValue {
    fn describe(&self) -> String {
        let Self {
            position,
            cause,
            copies,
        } = self;
        match copies {
            0 => format!("record {position}: {cause}"),
            _ => format!("record {position} and {copies} more with its value: {cause}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(records: &mut UndecodableRecords, position: &str, value: &str) -> bool {
        records.add(
            position.into(),
            value.as_bytes(),
            &Fault::malformed("no JSON"),
        )
    }

    #[test]
    fn any_record_with_a_value_stands_for_all_of_them() {
        let mut records = UndecodableRecords::new(["letters/0/0".into()].into(), BTreeSet::new());
        let positions = ["topic/0/0", "letters/0/0", "letters/0/1"];
        assert_eq!(
            positions.map(|position| add(&mut records, position, "a")),
            [false, true, false]
        );
        assert_eq!(records.check(), Ok(()));
        add(&mut records, "letters/0/2", "b");
        assert!(
            records
                .check()
                .unwrap_err()
                .message
                .without_settings()
                .to_string()
                .ends_with("ignore letters/0/2")
        );
    }

    #[test]
    fn records_beyond_the_list_are_counted() {
        let mut records = UndecodableRecords::default();
        for offset in 0..MAX_NAMED + 7 {
            add(
                &mut records,
                &format!("topic/0/{offset}"),
                &offset.to_string(),
            );
        }
        assert_eq!(records.unchecked.len(), MAX_NAMED);
        assert!(
            records
                .check()
                .unwrap_err()
                .to_string()
                .contains("nor 7 more")
        );
    }
}
