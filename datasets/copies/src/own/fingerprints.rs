//! Tells from the rows before and after a change whether their numbers have passed to other features.

use std::collections::{BTreeMap, HashMap, HashSet};

use geoclaim_common::Digest;

/// Indices of the fingerprints of a row.
pub(super) const CONTENT: usize = 0;
pub(super) const GEOMETRY: usize = 1;
const ATTRIBUTES: usize = 2;

/// Number of moved parts that show a renumbering although the numbers have gaps.
const PARTS_DESPITE_GAPS: usize = 12;

/// Digests of the parts of a row. A part that is missing, or that another row shares, has none.
pub(super) type Fingerprints = [Option<u64>; 3];

#[derive(Clone, Copy, Debug)]
pub(crate) struct FingerprintedRow {
    /// Its digest in the release, which covers the number.
    pub(super) digest: Option<i64>,
    pub(super) fingerprints: Fingerprints,
}

/// Rows by their numbers.
pub(crate) type FingerprintedRows = BTreeMap<i64, FingerprintedRow>;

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
pub(super) fn ids_by_fingerprint(rows: &FingerprintedRows, part: usize) -> HashMap<u64, i64> {
    rows.iter()
        .filter_map(|(id, row)| Some((row.fingerprints[part]?, *id)))
        .collect()
}

/// Maps the old id of each row that can be recognised to its new id. Unchanged rows are matched
/// first, then rows with the same content, attributes or geometry.
fn match_rows(old: &FingerprintedRows, new: &FingerprintedRows) -> BTreeMap<i64, i64> {
    let mut successors = BTreeMap::new();
    for (id, row) in old {
        if new
            .get(id)
            .is_some_and(|new_row| new_row.digest == row.digest)
        {
            successors.insert(*id, *id);
        }
    }

    let mut taken: HashSet<_> = successors.values().copied().collect();
    // Rows that exchange their geometries, or their attributes, keep their numbers.
    for (part, may_move) in [
        (CONTENT, true),
        (ATTRIBUTES, false),
        (GEOMETRY, true),
        (ATTRIBUTES, true),
    ] {
        let numbers = ids_by_fingerprint(new, part);
        let pairs: Vec<_> = old
            .iter()
            .filter(|(id, _)| !successors.contains_key(*id))
            .filter_map(|(id, row)| Some((*id, *numbers.get(&row.fingerprints[part]?)?)))
            .filter(|(id, new_id)| (may_move || new_id == id) && !taken.contains(new_id))
            .collect();

        // A few rows can get the attributes of others by chance.
        let is_few = pairs.len() < 2 || 2 * pairs.len() <= old.len() - successors.len();
        if part == ATTRIBUTES && may_move && is_few {
            continue;
        }
        taken.extend(pairs.iter().map(|(_, new_id)| *new_id));
        successors.extend(pairs);
    }
    successors
}

/// Returns how many parts a recognised row has kept: its geometry, its attributes, or both.
fn matching_parts(old: &Fingerprints, new: &Fingerprints) -> usize {
    let has_both = old[CONTENT].is_some() && !old[GEOMETRY..].contains(&old[CONTENT]);
    1 + usize::from(has_both && old[CONTENT] == new[CONTENT])
}

/// Returns whether the changes of ids in `successors` look like a new export, which shifts or
/// shuffles many rows. Ordinary edits can also give a row the content of another.
fn looks_exported(
    successors: &BTreeMap<i64, i64>,
    old: &FingerprintedRows,
    new: &FingerprintedRows,
    has_gaps: bool,
) -> bool {
    let moved = || successors.iter().filter(|(id, new_id)| id != new_id);
    let evidence: usize = moved()
        .map(|(id, new_id)| matching_parts(&old[id].fingerprints, &new[new_id].fingerprints))
        .sum();
    let keeps_order = successors.values().is_sorted();
    let explains_most = moved().count() > old.len().min(new.len()) - successors.len();

    // An export leaves no gap between its numbers, but an edit of the exported file can.
    if has_gaps {
        return (keeps_order || explains_most) && evidence >= PARTS_DESPITE_GAPS;
    }

    // A shift moves all rows behind it, so a single one must be the last.
    let moves_last = moved().any(|(id, _)| Some(id) == old.keys().next_back());
    let is_shift = keeps_order && (evidence > 1 || moves_last);
    let is_swap =
        moved().count() == 2 && moved().all(|(id, new_id)| successors.get(new_id) == Some(id));
    // A row counts for at most two parts, so this takes at least two moved rows.
    let is_shuffle = explains_most && !is_swap && evidence > 3;
    is_shift || is_shuffle
}

/// Returns whether the ids of `rows` span a wider range than a table of `table_rows` rows can fill.
pub(super) fn has_gaps(rows: &FingerprintedRows, table_rows: Option<u64>) -> bool {
    let ends = rows.keys().next().zip(rows.keys().next_back());
    let span = ends.map_or(0, |(lowest, highest)| highest.abs_diff(*lowest));
    table_rows.is_some_and(|count| span >= count.max(1))
}

/// Returns the number of rows whose number has passed to another row, while their whole content has another number.
pub(super) fn count_exchanged(old: &FingerprintedRows, new: &FingerprintedRows) -> usize {
    let numbers = ids_by_fingerprint(new, CONTENT);
    old.iter()
        .filter(|(id, row)| {
            let new_id =
                row.fingerprints[CONTENT].and_then(|fingerprint| numbers.get(&fingerprint));
            new_id.is_some_and(|new_id| new_id != *id && new.contains_key(id))
        })
        .count()
}

/// Maps old ids to new ones if the source has renumbered its rows. Returns `None` if the ids still
/// name the same features. `has_gaps` says that the new ids are not consecutive.
pub(super) fn detect_renumbering(
    old: &FingerprintedRows,
    new: &FingerprintedRows,
    has_gaps: bool,
) -> Option<BTreeMap<i64, i64>> {
    let mut successors = match_rows(old, new);
    // A row has moved if all its content is at another number. If only its geometry or its
    // attributes are, one of the two numbers must occur on both sides, because the rows of another
    // area or year can share names or geometries. Equal content needs no such proof: in a regional
    // copy, a row's number mostly passes to a row that the copy lacks.
    let has_moved_row = successors.iter().any(|(id, new_id)| {
        let is_equal = old[id].fingerprints[CONTENT] == new[new_id].fingerprints[CONTENT];
        id != new_id && (is_equal || new.contains_key(id) || old.contains_key(new_id))
    });
    if !has_moved_row || !looks_exported(&successors, old, new, has_gaps) {
        return None;
    }

    // A row between two that have stayed was edited. One of several equal rows can have moved unseen.
    let taken: HashSet<_> = successors.values().copied().collect();
    let mut anchors = successors.clone();
    anchors.retain(|id, _| old[id].fingerprints[CONTENT].is_some());
    for &id in old.keys() {
        let neighbours = [anchors.range(..id).next_back(), anchors.range(id..).next()];
        let neighbours_stay = neighbours.iter().flatten().all(|(id, new_id)| id == new_id);
        if neighbours_stay && new.contains_key(&id) && !taken.contains(&id) {
            successors.entry(id).or_insert(id);
        }
    }
    Some(successors)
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
                rows.insert(
                    id,
                    FingerprintedRow {
                        digest,
                        fingerprints,
                    },
                );
            }
        }
        drop_shared(&mut rows);
        rows
    }

    fn moves(old: &str, new: &str) -> Option<Vec<(i64, i64)>> {
        let new = rows(new);
        let has_gaps = has_gaps(&new, Some(new.len() as u64));
        detect_renumbering(&rows(old), &new, has_gaps).map(|moves| moves.into_iter().collect())
    }

    #[test]
    fn edits_and_exchanges_are_no_renumbering() {
        for new in ["x1 b7 y8", "a2 b1 c3", "b1 a2 c3", "a1 b2", "x7 a8 c3"] {
            assert_eq!(moves("a1 b2 c3", new), None, "{new}");
        }
        assert_eq!(moves("a a b", "b a a"), None);
    }

    #[test]
    fn stable_numbers_outweigh_a_few_rows_that_look_moved() {
        for new in [
            "b2 a1 c3 d4",
            "d4 b2 c3 x9",
            "x2 y9 c3 d4",
            "c3 - x9 d4",
            "a1 b2 x9 d4 c3",
        ] {
            assert_eq!(moves("a1 b2 c3 d4", new), None, "{new}");
        }
    }

    #[test]
    fn numbers_without_gaps_can_begin_anywhere() {
        assert_eq!(
            moves("- - a1 b2 c3", "- - b2 c3"),
            Some(vec![(4, 3), (5, 4)])
        );
    }

    #[test]
    fn many_moved_rows_show_a_shuffle_and_outweigh_a_gap() {
        let shuffled = moves("a1 b2 c3", "b2 c3 a1");
        assert_eq!(shuffled, Some(vec![(1, 3), (2, 1), (3, 2)]));
        let shifted = moves("a1 b2 c3 d4 e5 f6 g7 h8", "b2 c3 - e5 f6 g7 h8");
        assert_eq!(shifted.map(|moves| moves[0]), Some((2, 1)));
    }

    #[test]
    fn only_an_equal_row_shows_a_move_to_numbers_that_a_region_never_had() {
        let in_region = |new| {
            detect_renumbering(&rows("- a1 - b2"), &rows(new), false)
                .map(|moves| moves.into_iter().collect::<Vec<_>>())
        };
        assert_eq!(in_region("a1 - b2"), Some(vec![(2, 1), (4, 3)]));
        assert_eq!(in_region("a1 - x2"), Some(vec![(2, 1), (4, 3)]));
        assert_eq!(in_region("- a1 b2"), Some(vec![(2, 2), (4, 3)]));
        assert_eq!(in_region("b2 - a1"), Some(vec![(2, 3), (4, 1)]));
        for new in ["x1 - y2", "a7 - b8", "- a1 - - x2", "- b2 - a1"] {
            assert_eq!(in_region(new), None, "{new}");
        }
    }

    #[test]
    fn any_part_of_its_own_shows_where_a_row_is() {
        for new in ["b2 c3", "x2 y3", "b7 c8"] {
            assert_eq!(moves("a1 b2 c3", new), Some(vec![(2, 1), (3, 2)]), "{new}");
        }
        assert_eq!(moves("a1 b1 c3", "x1 c3"), Some(vec![(3, 2)]));
    }
}
