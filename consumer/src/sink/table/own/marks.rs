//! Tells from the rows before and after a change whether their numbers have passed to other features.

use std::collections::{BTreeMap, HashMap, HashSet};

use geoclaim_common::Digest;

/// Indices of the marks of a row.
pub(super) const CONTENT: usize = 0;
pub(super) const GEOMETRY: usize = 1;
const ATTRIBUTES: usize = 2;

/// Digests of the parts of a row. A part that is missing, or that another row shares, has none.
pub(super) type Marks = [Option<u64>; 3];

#[derive(Clone, Copy, Debug)]
pub(in crate::sink) struct MarkedRow {
    /// Its digest in the release, which covers the number.
    pub(super) digest: Option<i64>,
    pub(super) marks: Marks,
}

/// Rows by their numbers.
pub(in crate::sink) type MarkedRows = BTreeMap<i64, MarkedRow>;

/// Returns the marks of a row. A null is an empty text.
pub(super) fn of_row(attributes: &[String], geometry: &str) -> Marks {
    let mark = |text: &str| {
        let digest = Digest::of(text.as_bytes()).to_string();
        u64::from_str_radix(&digest[..16], 16).ok()
    };
    let has_values = attributes.iter().any(|it| !it.is_empty());
    let attributes = mark(&attributes.join("\0")).filter(|_| has_values);
    let geometry = mark(geometry).filter(|_| !geometry.is_empty());
    let content = attributes.into_iter().chain(geometry);
    [content.reduce(u64::wrapping_add), geometry, attributes]
}

/// Removes the marks that several rows have.
pub(super) fn drop_shared(rows: &mut MarkedRows) {
    for part in [CONTENT, GEOMETRY, ATTRIBUTES] {
        let mut seen = HashSet::new();
        let all = rows.values().filter_map(|it| it.marks[part]);
        let shared: HashSet<_> = all.filter(|it| !seen.insert(*it)).collect();
        for row in rows.values_mut() {
            row.marks[part].take_if(|it| shared.contains(it));
        }
    }
    // Where most rows share their attributes, these are states, which pass from row to row.
    let distinct = rows.values().filter_map(|it| it.marks[ATTRIBUTES]).count();
    if 2 * distinct < rows.len() {
        for row in rows.values_mut() {
            let attributes = row.marks[ATTRIBUTES].take();
            row.marks[CONTENT].take_if(|it| Some(*it) == attributes);
        }
    }
}

/// Returns the numbers of the rows by one of their marks.
pub(super) fn index(rows: &MarkedRows, part: usize) -> HashMap<u64, i64> {
    rows.iter()
        .filter_map(|(id, row)| Some((row.marks[part]?, *id)))
        .collect()
}

/// Returns the new number of each row that is recognised, by the strongest evidence.
fn recognised(old: &MarkedRows, new: &MarkedRows) -> BTreeMap<i64, i64> {
    let mut found = BTreeMap::new();
    for (id, row) in old {
        if new.get(id).is_some_and(|it| it.digest == row.digest) {
            found.insert(*id, *id);
        }
    }
    let mut taken: HashSet<_> = found.values().copied().collect();
    // Rows that exchange their geometries, or their attributes, keep their numbers.
    for (part, may_move) in [
        (CONTENT, true),
        (ATTRIBUTES, false),
        (GEOMETRY, true),
        (ATTRIBUTES, true),
    ] {
        let numbers = index(new, part);
        let open = old.iter().filter(|it| !found.contains_key(it.0));
        let pairs = open.filter_map(|(id, row)| Some((*id, *numbers.get(&row.marks[part]?)?)));
        let pairs = Vec::from_iter(
            pairs.filter(|(id, now)| (may_move || now == id) && !taken.contains(now)),
        );
        // A few rows can get the attributes of others by chance.
        let is_few = pairs.len() < 2 || 2 * pairs.len() <= old.len() - found.len();
        if !(part == ATTRIBUTES && may_move && is_few) {
            taken.extend(pairs.iter().map(|it| it.1));
            found.extend(pairs);
        }
    }
    found
}

/// Returns the new number of each row that has one, if some number has passed from one feature to another.
pub(super) fn renumbering(old: &MarkedRows, new: &MarkedRows) -> Option<BTreeMap<i64, i64>> {
    let mut found = recognised(old, new);
    let is_reused =
        |(id, now): (&i64, &i64)| id != now && (new.contains_key(id) || old.contains_key(now));
    if !found.iter().any(is_reused) {
        return None;
    }
    // A row between two that have stayed was edited. One of several equal rows can have moved unseen.
    let taken: HashSet<_> = found.values().copied().collect();
    let mut anchors = found.clone();
    anchors.retain(|id, _| old[id].marks[CONTENT].is_some());
    for &id in old.keys() {
        let neighbours = [anchors.range(..id).next_back(), anchors.range(id..).next()];
        let is_calm = neighbours.iter().flatten().all(|(id, now)| id == now);
        if is_calm && new.contains_key(&id) && !taken.contains(&id) {
            found.entry(id).or_insert(id);
        }
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a row: a letter for its attributes, and a digit for its geometry.
    fn rows(words: &str) -> MarkedRows {
        let row = |word: &str| MarkedRow {
            digest: i64::from_str_radix(word, 36).ok(),
            marks: of_row(&[word[..1].to_owned()], &word[1..]),
        };
        let mut all = (1..).zip(words.split(' ').map(row)).collect();
        drop_shared(&mut all);
        all
    }

    fn moves(old: &str, new: &str) -> Option<Vec<(i64, i64)>> {
        renumbering(&rows(old), &rows(new)).map(Vec::from_iter)
    }

    #[test]
    fn edits_and_exchanges_are_no_renumbering() {
        for new in ["x1 b7 y8", "a2 b1 c3", "b1 a2 c3", "a1 b2", "x7 a8 c3"] {
            assert_eq!(moves("a1 b2 c3", new), None, "{new}");
        }
        assert_eq!(moves("a a b", "b a a"), None);
    }

    #[test]
    fn any_part_of_its_own_shows_where_a_row_is() {
        for new in ["b2 c3", "x2 y3", "b7 c8"] {
            assert_eq!(moves("a1 b2 c3", new), Some(vec![(2, 1), (3, 2)]), "{new}");
        }
        assert_eq!(moves("a1 b1 c3", "x1 c3"), Some(vec![(3, 2)]));
    }
}
