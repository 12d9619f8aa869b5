//! Finds the feature of each row after a change, if its id is a number that can pass to another feature.

use std::collections::{BTreeMap, HashMap, HashSet};

use geoclaim_common::Digest;

/// Indices of the fingerprints of a row.
pub(super) const CONTENT: usize = 0;
pub(super) const GEOMETRY: usize = 1;
pub(super) const ATTRIBUTES: usize = 2;

/// Digests of the parts of a row. A part that is missing, or that another row shares, has none.
pub(super) type Fingerprints = [Option<u64>; 3];

/// An id that can be the number of a row. Shorter ones sort first, as numbers do.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct RowNumber {
    length: usize,
    pub(super) id: String,
}

impl RowNumber {
    /// Returns `None` unless an id is an integer, also after the name of a file, as in `east.gpkg/5`.
    pub(super) fn parse(id: &str) -> Option<Self> {
        let number = match id.rsplit_once('/') {
            Some((file, number)) if file.contains('.') => number,
            _ => id,
        };
        number.parse::<i64>().ok()?;
        Some(Self {
            length: id.len(),
            id: id.to_owned(),
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct FingerprintedRow {
    /// Its digest in the release, which covers the number.
    pub(super) digest: Option<i64>,
    pub(super) fingerprints: Fingerprints,
    /// The same digests, also those that other rows share.
    parts: Fingerprints,
}

impl FingerprintedRow {
    pub(super) fn new(digest: Option<i64>, fingerprints: Fingerprints) -> Self {
        Self {
            digest,
            fingerprints,
            parts: fingerprints,
        }
    }

    /// Returns whether both rows have a part, and no other row on either side does.
    pub(super) fn shares(&self, other: &Self, part: usize) -> bool {
        self.fingerprints[part].is_some() && self.fingerprints[part] == other.fingerprints[part]
    }
}

/// Rows by their numbers.
pub(crate) type FingerprintedRows = BTreeMap<RowNumber, FingerprintedRow>;

/// The new number of each row that is recognised, by its old one.
type NewNumbers<'a> = BTreeMap<&'a RowNumber, &'a RowNumber>;

/// Returns the digests of a row's whole content, its geometry and its attributes. A null is an
/// empty text, and a part that is all null has no digest.
pub(super) fn fingerprint_row(attributes: &[String], geometry: &str) -> Fingerprints {
    let has_values = attributes.iter().any(|value| !value.is_empty());
    let attributes = if has_values {
        fingerprint(&attributes.join("\0"))
    } else {
        None
    };
    let geometry = if geometry.is_empty() {
        None
    } else {
        fingerprint(geometry)
    };
    let content = attributes
        .into_iter()
        .chain(geometry)
        .reduce(u64::wrapping_add);
    [content, geometry, attributes]
}

fn fingerprint(text: &str) -> Option<u64> {
    let digest = Digest::of(text.as_bytes()).to_string();
    u64::from_str_radix(&digest[..16], 16).ok()
}

/// Removes the fingerprints that several rows share, because these identify none of them.
pub(super) fn drop_shared(rows: &mut FingerprintedRows) {
    for part in [CONTENT, GEOMETRY, ATTRIBUTES] {
        let mut seen = HashSet::new();
        let shared: HashSet<_> = rows
            .values()
            .filter_map(|row| row.fingerprints[part])
            .filter(|fingerprint| !seen.insert(*fingerprint))
            .collect();
        for row in rows.values_mut() {
            if row.fingerprints[part].is_some_and(|fingerprint| shared.contains(&fingerprint)) {
                row.fingerprints[part] = None;
            }
        }
    }

    // Where most rows share their attributes, these are states, which pass from row to row.
    let distinct = rows
        .values()
        .filter_map(|row| row.fingerprints[ATTRIBUTES])
        .count();
    if 2 * distinct < rows.len() {
        for row in rows.values_mut() {
            if row.fingerprints[CONTENT] == row.fingerprints[ATTRIBUTES] {
                row.fingerprints[CONTENT] = None;
            }
            row.fingerprints[ATTRIBUTES] = None;
        }
    }
}

/// Returns the numbers of the rows by one of their fingerprints.
pub(super) fn ids_by_fingerprint(
    rows: &FingerprintedRows,
    part: usize,
) -> HashMap<u64, &RowNumber> {
    rows.iter()
        .filter_map(|(id, row)| Some((row.fingerprints[part]?, id)))
        .collect()
}

/// Matches the unchanged rows first, then rows with the same content, geometry or attributes.
fn match_rows<'a>(old: &'a FingerprintedRows, new: &'a FingerprintedRows) -> NewNumbers<'a> {
    let mut successors = BTreeMap::new();
    for (id, row) in old {
        if new
            .get(id)
            .is_some_and(|new_row| new_row.digest == row.digest)
        {
            successors.insert(id, id);
        }
    }

    let mut taken: HashSet<_> = successors.values().copied().collect();
    for part in [CONTENT, GEOMETRY, ATTRIBUTES] {
        let numbers = ids_by_fingerprint(new, part);
        let mut pairs: Vec<_> = old
            .iter()
            .filter(|(id, _)| !successors.contains_key(id))
            .filter_map(|(id, row)| Some((id, *numbers.get(&row.fingerprints[part]?)?)))
            .filter(|(_, new_id)| !taken.contains(new_id))
            .collect();

        // A few rows can get the attributes of others by chance.
        let moved = pairs.iter().filter(|(id, new_id)| id != new_id).count();
        let is_few = moved < 2 || 2 * moved <= old.len() - successors.len();
        if part == ATTRIBUTES && is_few {
            pairs.retain(|(id, new_id)| id == new_id);
        }
        taken.extend(pairs.iter().map(|(_, new_id)| *new_id));
        successors.extend(pairs);
    }
    successors
}

/// Returns the new number of each row whose feature is certain. An equal number alone proves nothing.
pub(super) fn find_successors<'a>(
    old: &'a FingerprintedRows,
    new: &'a FingerprintedRows,
) -> NewNumbers<'a> {
    let mut successors = match_rows(old, new);
    // A row has moved if all its content is at another number. If only its geometry or its
    // attributes are, one of the two numbers must occur on both sides, because the rows of another
    // area or year can share names or geometries. Equal content needs no such proof: in a regional
    // copy, a row's number mostly passes to a row that the copy lacks.
    let has_moved_row = successors.iter().any(|(&id, &new_id)| {
        let is_equal = old[id].shares(&new[new_id], CONTENT);
        id != new_id && (is_equal || new.contains_key(id) || old.contains_key(new_id))
    });
    successors.retain(|id, new_id| has_moved_row || id == new_id);

    // A row that keeps a part, between two that have stayed, was edited. The last number can have
    // been given out again, and one of several equal rows can have moved unseen.
    let taken: HashSet<_> = successors.values().copied().collect();
    let mut anchors = successors.clone();
    anchors.retain(|&id, _| old[id].fingerprints[CONTENT].is_some());
    for (id, row) in old {
        let keeps = |part: usize| {
            new.get(id)
                .is_some_and(|new_row| new_row.parts[part] == row.parts[part])
        };
        let before = anchors.range::<&RowNumber, _>(..id).next_back();
        let after = anchors.range::<&RowNumber, _>(id..).next();
        let neighbours_stay = before.iter().chain(&after).all(|(id, new_id)| id == new_id);
        let is_alike =
            keeps(CONTENT) || (after.is_some() && (keeps(GEOMETRY) || keeps(ATTRIBUTES)));
        if neighbours_stay && is_alike && !taken.contains(id) {
            successors.entry(id).or_insert(id);
        }
    }

    // If the geometry has another number and the attributes do not, either row can be the feature.
    successors.retain(|&id, new_id| {
        id == *new_id
            || !new
                .get(id)
                .is_some_and(|row| row.shares(&old[id], ATTRIBUTES))
    });
    successors
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a row: a letter for its attributes, and a digit for its geometry. A dash is a gap.
    fn rows(words: &str) -> FingerprintedRows {
        let mut rows = FingerprintedRows::new();
        for (id, word) in (1..).zip(words.split(' ')) {
            if word != "-" {
                let digest = i64::from_str_radix(word, 36).ok();
                let fingerprints = fingerprint_row(&[word[..1].to_owned()], &word[1..]);
                let number = RowNumber::parse(&format!("{id}")).unwrap();
                rows.insert(number, FingerprintedRow::new(digest, fingerprints));
            }
        }
        drop_shared(&mut rows);
        rows
    }

    /// Returns the old and the new number of each recognised row, as in `2>1 3>2`.
    fn successors(old: &str, new: &str) -> String {
        let (old, new) = (rows(old), rows(new));
        let pairs: Vec<_> = find_successors(&old, &new)
            .into_iter()
            .map(|(old, new)| format!("{}>{}", old.id, new.id))
            .collect();
        pairs.join(" ")
    }

    #[test]
    fn a_row_that_keeps_a_part_keeps_its_number() {
        assert_eq!(successors("a1 b2 c3", "x1 b7 c3"), "1>1 2>2 3>3");
        assert_eq!(successors("a b c", "a x c"), "1>1 2>2 3>3");
    }

    #[test]
    fn an_equal_number_alone_is_no_feature() {
        assert_eq!(successors("a1 b2 c3", "a1 x8 y9"), "1>1");
        assert_eq!(successors("a b c", "a b x"), "1>1 2>2");
    }

    #[test]
    fn any_part_of_its_own_shows_where_a_row_is() {
        for new in ["b2 c3", "x2 y3", "b7 c8"] {
            assert_eq!(successors("a1 b2 c3", new), "2>1 3>2", "{new}");
        }
        assert_eq!(successors("a1 b2 c3", "b2 a1 c3"), "1>2 2>1 3>3");
    }

    #[test]
    fn rows_that_exchange_their_geometries_are_in_doubt() {
        assert_eq!(successors("a1 b2 c3", "a2 b1 c3"), "3>3");
    }

    #[test]
    fn only_an_equal_row_shows_a_move_to_numbers_that_a_region_never_had() {
        assert_eq!(successors("- a1 - b2", "a1 - x2"), "2>1 4>3");
        for new in ["x1 - y2", "a7 - b8"] {
            assert_eq!(successors("- a1 - b2", new), "", "{new}");
        }
    }
}
