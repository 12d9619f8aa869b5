//! Finds the feature of each row when the ids come from another place than before.
//!
//! The same id can then name another feature, which would get the values of the user. So each way to pair the
//! old rows with the new ones is checked against their geometries and values. If none holds, the change is refused.

use std::{
    collections::{HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher as _},
};

use geoclaim_common::{Fault, FaultKind, schema::ColumnType, values::Cell};
use geoclaim_table::TableShape;

use super::{
    change::TableChange,
    columns::TableColumns,
    layout::{TableColumn, TableLayout},
};

/// New id of each row that stays, by its old id.
pub(crate) type Successors = HashMap<String, String>;

/// The rows that stay.
pub(crate) struct RowPairing {
    pub(crate) successors: Successors,
    /// Old ids of those that may be other features now, and so must not keep the user's values.
    pub(crate) doubtful: HashSet<String>,
}

/// What identifies a row, apart from its key.
struct PairingRow {
    id: String,
    /// Its value in the column that has the ids of the other side.
    other_id: Option<String>,
    /// Digests of its geometry, and of the values that both sides have.
    geometry: Option<u64>,
    values: u64,
    has_user_values: bool,
}

/// Index of the new row for each old one.
type Pairs = Vec<Option<usize>>;

/// Returns one of the two ids of a row.
type IdGetter = fn(&PairingRow) -> Option<String>;

/// Pairs of rows that look the same, whatever their ids are.
struct Lookalikes {
    same_geometry: Pairs,
    same_values: Pairs,
    /// Both the geometry and the values are the same.
    same_row: Pairs,
}

/// Collects the rows of a table, and pairs them with those of a change.
pub(crate) struct Succession<'a, 'c> {
    change: &'a TableChange<'c>,
    layout: &'a TableLayout,
    /// Whether only the type of the ids has changed, so that another id is another feature.
    has_same_origin: bool,
    /// Whether the ids come from a column with the same name.
    has_same_column: bool,
    /// Column of the table with the new ids.
    new_ids: Option<&'a str>,
    /// Index in the new layout of the column with the old ids.
    old_ids: Option<usize>,
    /// Name in the table, and index in the new layout, of each column that is compared.
    shared: Vec<(&'a str, usize)>,
    old_rows: Vec<PairingRow>,
}

impl<'a, 'c> Succession<'a, 'c> {
    /// Most rows that are paired although none has a value of the user. A trigger or an undeclared reference can
    /// still depend on them, but each needs memory.
    pub(crate) const MAX_UNUSED_ROWS: u64 = 1_000_000;

    /// Prepares to pair the rows of a table, which has the schema `before` and the layout `old`,
    /// with those of a change. Returns `None` if the ids keep their source and their text form, so
    /// that no pairing is needed.
    pub(crate) fn new(
        change: &'a TableChange<'c>,
        before: &'a TableShape,
        old: &'a TableLayout,
        layout: &'a TableLayout,
        columns: &TableColumns,
    ) -> Option<Self> {
        let old_id = old.id_column();
        let new_id = layout.id_column();
        if change.ids_before == change.ids
            && before.key == change.shape.key
            && (old_id.kind == new_id.kind || has_same_text_form(old_id, new_id))
        {
            return None;
        }

        let old_property = change.ids_before.column(before);
        let new_property = change.ids.column(change.shape);
        let has_same_column = old_property == new_property;
        let in_table = |property: &str| {
            let column = &old.columns[old.index_of(property)?];
            columns.has(&column.name).then_some(column)
        };

        let mut new_ids = None;
        let mut old_ids = None;
        if !has_same_column {
            new_ids = new_property.and_then(in_table).map(|column| &*column.name);
            old_ids = old_property.and_then(|property| layout.index_of(property));
        }

        // Rows are compared in the columns, other than ids, that both sides print in the same way.
        let shared = before
            .columns
            .iter()
            .filter_map(|property| {
                let column = in_table(&property.name)?;
                let index = layout.index_of(&property.name)?;
                let has_ids = [old_property, new_property].contains(&Some(&property.name));
                (has_same_text_form(column, &layout.columns[index]) && !has_ids)
                    .then_some((&*column.name, index))
            })
            .collect();

        Some(Self {
            change,
            layout,
            has_same_origin: change.ids_before == change.ids && has_same_column,
            has_same_column,
            new_ids,
            old_ids,
            shared,
            old_rows: Vec::new(),
        })
    }

    /// Returns the columns whose values [`Self::add`] needs.
    pub(crate) fn columns(&self) -> Vec<&'a str> {
        self.shared
            .iter()
            .map(|(name, _)| *name)
            .chain(self.new_ids)
            .collect()
    }

    /// Adds a row of the table, with its values as text.
    pub(crate) fn add(
        &mut self,
        id: String,
        has_user_values: bool,
        wkb: Option<&[u8]>,
        mut values: Vec<Option<String>>,
    ) {
        // If the table has a column with the new ids, that is the last of the values.
        let other_id = if self.new_ids.is_some() {
            values.pop().flatten()
        } else {
            None
        };
        self.old_rows.push(PairingRow {
            id,
            other_id,
            geometry: wkb.map(digest),
            values: digest(&values),
            has_user_values,
        });
    }

    /// Pairs the rows.
    ///
    /// # Errors
    /// Returns an error if a value of the user could be lost, or reach another feature.
    pub(crate) fn finish(self, layer: &str) -> Result<RowPairing, Fault> {
        let new_rows = self.new_rows()?;
        let Some(pairs) = self.pair(&new_rows) else {
            let detail = message!(
                "cannot pull into the layer {layer:?}: its ids now come from another place, and your own columns or tables have values for rows whose features cannot be found again; the copy is unchanged; hint: pull into a new layer and move your values there, or remove them and pull again"
            );
            return Err(Fault::new(FaultKind::Rejected, detail));
        };

        let mut successors = Successors::new();
        let mut doubtful = HashSet::new();
        for (old, pair) in self.old_rows.iter().zip(pairs) {
            let Some(index) = pair else { continue };
            let new = &new_rows[index];
            successors.insert(old.id.clone(), new.id.clone());
            if self.is_doubtful(old, new) {
                doubtful.insert(old.id.clone());
            }
        }
        Ok(RowPairing {
            successors,
            doubtful,
        })
    }

    /// Returns the first pairing that the content of the rows supports: by one of their ids, or
    /// else by the content alone. Returns `None` if each could lose a value of the user.
    fn pair(&self, new: &[PairingRow]) -> Option<Pairs> {
        let lookalikes = Lookalikes {
            same_geometry: join_by(&self.old_rows, new, |row| row.geometry),
            same_values: join_by(&self.old_rows, new, |row| {
                (!self.shared.is_empty()).then_some(row.values)
            }),
            same_row: join_by(&self.old_rows, new, |row| Some((row.geometry, row.values))),
        };

        let own_id: IdGetter = |row| Some(row.id.clone());
        let other_id: IdGetter = |row| row.other_id.clone();
        // Tries the new ids in a column of the old rows, then the reverse, then equal ids.
        for (old_key, new_key) in [(other_id, own_id), (own_id, other_id), (own_id, own_id)] {
            if let Some(pairs) = self.pair_by_ids(new, &lookalikes, old_key, new_key) {
                return Some(pairs);
            }
        }

        let pairs = lookalikes.same_row;
        (new.is_empty() || self.keeps_values(&pairs)).then_some(pairs)
    }

    /// Pairs the rows for which `old_key` and `new_key` return the same id. Returns `None` if their
    /// content contradicts that, or if a row with values of the user has no pair and is not known
    /// to be deleted.
    fn pair_by_ids(
        &self,
        new: &[PairingRow],
        lookalikes: &Lookalikes,
        old_key: IdGetter,
        new_key: IdGetter,
    ) -> Option<Pairs> {
        let Lookalikes {
            same_geometry,
            same_values,
            same_row,
        } = lookalikes;
        let likenesses = [same_geometry, same_values, same_row];
        let mut pairs = join_ids(&self.old_rows, new, old_key, new_key);
        if !is_plausible(&likenesses, &pairs)
            || contradicts(same_geometry, &pairs, new.len())
            || contradicts(same_row, &pairs, new.len())
        {
            return None;
        }

        // A missing pair proves a deletion only if each row has an id, and none is back with another.
        let mut is_complete = is_key(&self.old_rows, old_key) && is_key(new, new_key);
        if !self.has_same_origin {
            is_complete &= likenesses
                .iter()
                .all(|same| unpaired_lookalikes(same, &pairs, new.len()).is_empty());
            for (row, pair) in unpaired_lookalikes(same_row, &pairs, new.len()) {
                pairs[row] = Some(pair);
            }
        }
        (is_complete || self.keeps_values(&pairs)).then_some(pairs)
    }

    /// Returns whether each row with values of the user has a pair.
    fn keeps_values(&self, pairs: &Pairs) -> bool {
        self.old_rows
            .iter()
            .zip(pairs)
            .all(|(row, pair)| pair.is_some() || !row.has_user_values)
    }

    /// Returns whether two paired rows may be different features, so that the new one must not
    /// inherit the user's values: their content differs, and only an id with a new meaning links
    /// them.
    fn is_doubtful(&self, old: &PairingRow, new: &PairingRow) -> bool {
        if !old.has_user_values
            || (old.geometry, old.values) == (new.geometry, new.values)
            || old.refers_to(new)
            || new.refers_to(old)
        {
            return false;
        }

        let lineage = self.change.lineage;
        let has_positions = [&lineage.before, &lineage.now]
            .iter()
            .any(|scope| scope.is_by_content && !scope.is_guessed);
        let is_alike = (old.geometry.is_some() && old.geometry == new.geometry)
            || (!self.shared.is_empty() && old.values == new.values);
        has_positions || !(self.has_same_column || is_alike)
    }

    /// Returns the fingerprint of each row of the change, apart from deletions.
    fn new_rows(&self) -> Result<Vec<PairingRow>, Fault> {
        let mut fingerprints = Vec::new();
        for row in (self.change.rows)() {
            let row = row?;
            if row.digest.is_none() {
                continue;
            }

            let values = self.layout.values(&row)?;
            let shared: Vec<_> = self
                .shared
                .iter()
                .map(|(_, index)| text_of(&values[*index]))
                .collect();
            fingerprints.push(PairingRow {
                id: row.id.clone(),
                other_id: self.old_ids.and_then(|index| text_of(&values[index])),
                geometry: row
                    .wkb()
                    .map(|wkb| digest(&*self.change.shape.fitted(wkb, row.bounds.is_none()))),
                values: digest(&shared),
                has_user_values: false,
            });
        }
        Ok(fingerprints)
    }
}

impl PairingRow {
    /// Returns whether this row has the id of a row of the other side in a column.
    fn refers_to(&self, other: &Self) -> bool {
        self.other_id.clone().map(normalize_id) == Some(normalize_id(other.id.clone()))
    }
}

/// Returns the text of a value that can be an id.
fn text_of(cell: &Cell<'_>) -> Option<String> {
    match cell {
        Cell::Whole(number) => Some(number.to_string()),
        Cell::Real(number) => Some(number.to_string()),
        Cell::Decimal(text) | Cell::Text(text) => Some(text.to_string()),
        _ => None,
    }
}

/// Returns whether both databases print equal values of two columns as the same text.
fn has_same_text_form(one: &TableColumn, other: &TableColumn) -> bool {
    let is_text = matches!(one.kind, ColumnType::Text | ColumnType::Uuid);
    (one.is_integer() && other.is_integer()) || (is_text && one.kind == other.kind)
}

fn digest(value: &(impl Hash + ?Sized)) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns the index of the row for each key; `None` if several rows have it.
fn index_by_key<K: Hash + Eq>(
    rows: &[PairingRow],
    key: impl Fn(&PairingRow) -> Option<K>,
) -> HashMap<K, Option<usize>> {
    let mut positions = HashMap::new();
    for (index, row) in rows.iter().enumerate() {
        if let Some(key) = key(row) {
            positions
                .entry(key)
                .and_modify(|position| *position = None)
                .or_insert(Some(index));
        }
    }
    positions
}

fn is_key(rows: &[PairingRow], key: IdGetter) -> bool {
    index_by_key(rows, key).len() == rows.len()
}

/// Pairs the rows whose key occurs once on each side.
fn join<K: Hash + Eq>(
    old: &[PairingRow],
    new: &[PairingRow],
    old_key: impl Fn(&PairingRow) -> Option<K>,
    new_key: impl Fn(&PairingRow) -> Option<K>,
) -> Pairs {
    let new = index_by_key(new, new_key);
    let mut pairs = vec![None; old.len()];
    for (key, index) in index_by_key(old, old_key) {
        if let Some(index) = index {
            pairs[index] = new.get(&key).copied().flatten();
        }
    }
    pairs
}

/// Pairs the rows like [`join`], with the same key for both sides.
fn join_by<K: Hash + Eq>(
    old: &[PairingRow],
    new: &[PairingRow],
    key: impl Fn(&PairingRow) -> Option<K>,
) -> Pairs {
    join(old, new, &key, &key)
}

/// Pairs rows by ids that can have changed their type, and with it their spelling.
fn join_ids(old: &[PairingRow], new: &[PairingRow], old_key: IdGetter, new_key: IdGetter) -> Pairs {
    let exact = join(old, new, old_key, new_key);
    let loose = join(
        old,
        new,
        |row| old_key(row).map(normalize_id),
        |row| new_key(row).map(normalize_id),
    );
    exact
        .into_iter()
        .zip(loose)
        .map(|(exact, loose)| exact.or(loose))
        .collect()
}

/// Returns an id without what a type adds or takes: `007` and `7.0` are `7`, and a UUID has small letters.
fn normalize_id(id: String) -> String {
    let digits = match id.split_once('.') {
        Some((integer, decimals)) if decimals.bytes().all(|digit| digit == b'0') => integer,
        _ => &id,
    };
    match digits.parse::<i128>() {
        Ok(number) => number.to_string(),
        Err(_) => id.to_lowercase(),
    }
}

/// Returns whether at least half of the pairs share a geometry or values that no other row has.
fn is_plausible(likenesses: &[&Pairs], pairs: &Pairs) -> bool {
    let pair_count = pairs.iter().flatten().count();
    let alike = pairs
        .iter()
        .enumerate()
        .filter(|(index, pair)| {
            pair.is_some() && likenesses.iter().any(|same| same[*index] == **pair)
        })
        .count();
    2 * alike >= pair_count.max(1)
}

/// Returns for each new row whether it has a pair.
fn paired_flags(pairs: &Pairs, new_row_count: usize) -> Vec<bool> {
    let mut is_paired = vec![false; new_row_count];
    for &index in pairs.iter().flatten() {
        is_paired[index] = true;
    }
    is_paired
}

/// Returns whether two rows that look the same are paired with others.
fn contradicts(same: &Pairs, pairs: &Pairs, new_row_count: usize) -> bool {
    let is_paired = paired_flags(pairs, new_row_count);
    same.iter().zip(pairs).any(|(same, pair)| match same {
        Some(index) => pair != same && (pair.is_some() || is_paired[*index]),
        None => false,
    })
}

/// Returns each old and new row that look the same, and both have no pair.
fn unpaired_lookalikes(same: &Pairs, pairs: &Pairs, new_row_count: usize) -> Vec<(usize, usize)> {
    let is_paired = paired_flags(pairs, new_row_count);
    (0..pairs.len())
        .filter(|row| pairs[*row].is_none())
        .filter_map(|row| Some((row, same[row].filter(|index| !is_paired[*index])?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pairing_is_plausible_if_half_of_its_pairs_look_alike() {
        let same = vec![Some(0), None, None];
        assert!(is_plausible(&[&same], &vec![Some(0), Some(1), None]));
        assert!(!is_plausible(&[&same], &vec![Some(0), Some(1), Some(2)]));
        assert!(!is_plausible(&[&same], &vec![None; 3]));
    }
}
