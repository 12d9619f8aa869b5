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
struct Portrait {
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
    held: Vec<Portrait>,
}

impl<'a, 'c> Succession<'a, 'c> {
    /// Most rows that are paired although none has a value of the user. A trigger or an undeclared reference can
    /// still depend on them, but each needs memory.
    pub(crate) const MOST_PLAIN_ROWS: u64 = 1_000_000;

    /// Returns `None` if the ids mean what they meant.
    pub(crate) fn of(
        change: &'a TableChange<'c>,
        (before, old): (&'a TableShape, &'a TableLayout),
        layout: &'a TableLayout,
        columns: &TableColumns,
    ) -> Option<Self> {
        let (old_id, new_id) = (old.id_column(), layout.id_column());
        if change.ids_before == change.ids
            && before.key == change.shape.key
            && (old_id.kind == new_id.kind || is_spelled_alike(old_id, new_id))
        {
            return None;
        }
        let earlier = change.ids_before.column(before);
        let now = change.ids.column(change.shape);
        let in_table = |property: &str| {
            let column = &old.columns[old.place_of(property)?];
            columns.has(&column.name).then_some(column)
        };
        let compared = |property: &str| {
            let column = in_table(property)?;
            let at = layout.place_of(property)?;
            let has_ids = [earlier, now].contains(&Some(property));
            (is_spelled_alike(column, &layout.columns[at]) && !has_ids)
                .then_some((&*column.name, at))
        };
        let is_other = |_: &&str| earlier != now;
        Some(Self {
            change,
            layout,
            has_same_origin: change.ids_before == change.ids && earlier == now,
            has_same_column: earlier == now,
            new_ids: now.filter(is_other).and_then(in_table).map(|it| &*it.name),
            old_ids: earlier.filter(is_other).and_then(|it| layout.place_of(it)),
            shared: (before.columns.iter())
                .filter_map(|it| compared(&it.name))
                .collect(),
            held: Vec::new(),
        })
    }

    /// Returns the columns whose values [`Self::add`] needs.
    pub(crate) fn columns(&self) -> Vec<&'a str> {
        let shared = self.shared.iter().map(|it| it.0);
        shared.chain(self.new_ids).collect()
    }

    /// Adds a row of the table, with its values as text.
    pub(crate) fn add(
        &mut self,
        id: String,
        has_user_values: bool,
        wkb: Option<&[u8]>,
        mut values: Vec<Option<String>>,
    ) {
        self.held.push(Portrait {
            id,
            other_id: self.new_ids.and_then(|_| values.pop()?),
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
        let (old, new) = (&self.held, &self.new_rows()?);
        let keeps_values = |pairs: &Pairs| {
            let mut all = old.iter().zip(pairs);
            all.all(|(row, pair)| pair.is_some() || !row.has_user_values)
        };
        let own_id: fn(&Portrait) -> Option<String> = |it| Some(it.id.clone());
        let other_id: fn(&Portrait) -> Option<String> = |it| it.other_id.clone();
        let same_geometry = join(old, new, |it| it.geometry, |it| it.geometry);
        let whole = |it: &Portrait| Some((it.geometry, it.values));
        let same_row = join(old, new, whole, whole);
        let values = |it: &Portrait| (!self.shared.is_empty()).then_some(it.values);
        let same_values = join(old, new, values, values);
        let likenesses = [&same_geometry, &same_values, &same_row];
        let by_ids = |(of_old, of_new)| {
            let mut pairs = join_ids(old, new, of_old, of_new);
            if !is_plausible(&likenesses, &pairs)
                || contradicts(&same_geometry, &pairs, new.len())
                || contradicts(&same_row, &pairs, new.len())
            {
                return None;
            }
            // A missing pair proves a deletion only if each row has an id, and none is back with another.
            let mut is_complete = is_key(old, of_old) && is_key(new, of_new);
            if !self.has_same_origin {
                let has_no_stray = |same: &&Pairs| strays(same, &pairs, new.len()).is_empty();
                is_complete &= likenesses.iter().all(has_no_stray);
                for (row, pair) in strays(&same_row, &pairs, new.len()) {
                    pairs[row] = Some(pair);
                }
            }
            (is_complete || keeps_values(&pairs)).then_some(pairs)
        };
        let ways = [(other_id, own_id), (own_id, other_id), (own_id, own_id)];
        let found = ways.into_iter().find_map(by_ids);
        let found =
            found.or_else(|| (new.is_empty() || keeps_values(&same_row)).then(|| same_row.clone()));
        let Some(pairs) = found else {
            let detail = format!(
                "cannot pull into the layer {layer:?}: its ids now come from another place, and your own columns or tables have values for rows whose features cannot be found again; the copy is unchanged; hint: pull into a new layer and move your values there, or remove them and pull again"
            );
            return Err(Fault::new(FaultKind::Rejected, detail));
        };
        let paired = || {
            old.iter()
                .zip(&pairs)
                .filter_map(|(row, pair)| Some((row, &new[(*pair)?])))
        };
        let doubtful = paired().filter(|(old, new)| self.is_doubtful(old, new));
        Ok(RowPairing {
            successors: paired()
                .map(|(old, new)| (old.id.clone(), new.id.clone()))
                .collect(),
            doubtful: doubtful.map(|it| it.0.id.clone()).collect(),
        })
    }

    /// Returns whether a pair rests only on an id that has another meaning now.
    fn is_doubtful(&self, old: &Portrait, new: &Portrait) -> bool {
        let names = |one: &Portrait, other: &Portrait| {
            one.other_id.clone().map(plain) == Some(plain(other.id.clone()))
        };
        if !old.has_user_values
            || (old.geometry, old.values) == (new.geometry, new.values)
            || names(old, new)
            || names(new, old)
        {
            return false;
        }
        let lineage = self.change.lineage;
        let has_positions = [&lineage.before, &lineage.now]
            .iter()
            .any(|it| it.is_by_content && !it.is_guessed);
        let is_alike = (old.geometry.is_some() && old.geometry == new.geometry)
            || (!self.shared.is_empty() && old.values == new.values);
        has_positions || !(self.has_same_column || is_alike)
    }

    fn new_rows(&self) -> Result<Vec<Portrait>, Fault> {
        let mut all = Vec::new();
        for row in (self.change.rows)() {
            let row = row?;
            if row.digest.is_none() {
                continue;
            }
            let values = self.layout.values(&row)?;
            let text = |at: usize| match &values[at] {
                Cell::Whole(it) => Some(it.to_string()),
                Cell::Real(it) => Some(it.to_string()),
                Cell::Decimal(it) | Cell::Text(it) => Some(it.to_string()),
                _ => None,
            };
            let fitted = |wkb| digest(&*self.change.shape.fitted(wkb, row.bounds.is_none()));
            all.push(Portrait {
                id: row.id.clone(),
                other_id: self.old_ids.and_then(text),
                geometry: row.wkb().map(fitted),
                values: digest(&Vec::from_iter(self.shared.iter().map(|it| text(it.1)))),
                has_user_values: false,
            });
        }
        Ok(all)
    }
}

/// Returns whether both databases print equal values of two columns as the same text.
fn is_spelled_alike(one: &TableColumn, other: &TableColumn) -> bool {
    let is_text = matches!(one.kind, ColumnType::Text | ColumnType::Uuid);
    (one.is_whole() && other.is_whole()) || (is_text && one.kind == other.kind)
}

fn digest(value: &(impl Hash + ?Sized)) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Returns the index of the row for each key; `None` if several rows have it.
fn index<K: Hash + Eq>(
    rows: &[Portrait],
    key: impl Fn(&Portrait) -> Option<K>,
) -> HashMap<K, Option<usize>> {
    let mut all = HashMap::new();
    for (at, row) in rows.iter().enumerate() {
        if let Some(key) = key(row) {
            all.entry(key)
                .and_modify(|it| *it = None)
                .or_insert(Some(at));
        }
    }
    all
}

fn is_key(rows: &[Portrait], key: fn(&Portrait) -> Option<String>) -> bool {
    index(rows, key).len() == rows.len()
}

/// Pairs the rows whose key occurs once on each side.
fn join<K: Hash + Eq>(
    old: &[Portrait],
    new: &[Portrait],
    of_old: impl Fn(&Portrait) -> Option<K>,
    of_new: impl Fn(&Portrait) -> Option<K>,
) -> Pairs {
    let new = index(new, of_new);
    let mut pairs = vec![None; old.len()];
    for (key, at) in index(old, of_old) {
        if let Some(at) = at {
            pairs[at] = new.get(&key).copied().flatten();
        }
    }
    pairs
}

/// Pairs rows by ids that can have changed their type, and with it their spelling.
fn join_ids(
    old: &[Portrait],
    new: &[Portrait],
    of_old: fn(&Portrait) -> Option<String>,
    of_new: fn(&Portrait) -> Option<String>,
) -> Pairs {
    let exact = join(old, new, of_old, of_new);
    let loose = join(
        old,
        new,
        |it| of_old(it).map(plain),
        |it| of_new(it).map(plain),
    );
    let either = |(exact, loose): (Option<usize>, _)| exact.or(loose);
    exact.into_iter().zip(loose).map(either).collect()
}

/// Returns an id without what a type adds or takes: `007` and `7.0` are `7`, and a UUID has small letters.
fn plain(id: String) -> String {
    let digits = match id.split_once('.') {
        Some((whole, decimals)) if decimals.bytes().all(|it| it == b'0') => whole,
        _ => &id,
    };
    match digits.parse::<i128>() {
        Ok(number) => number.to_string(),
        Err(_) => id.to_lowercase(),
    }
}

/// Returns whether at least half of the pairs share a geometry or values that no other row has.
fn is_plausible(likenesses: &[&Pairs], pairs: &Pairs) -> bool {
    let paired = || pairs.iter().enumerate().filter(|it| it.1.is_some());
    let alike = paired().filter(|(at, pair)| likenesses.iter().any(|same| same[*at] == **pair));
    2 * alike.count() >= paired().count().max(1)
}

/// Returns for each new row whether it has a pair.
fn paired(pairs: &Pairs, new_rows: usize) -> Vec<bool> {
    let mut is_paired = vec![false; new_rows];
    pairs.iter().flatten().for_each(|at| is_paired[*at] = true);
    is_paired
}

/// Returns whether two rows that look the same are paired with others.
fn contradicts(same: &Pairs, pairs: &Pairs, new_rows: usize) -> bool {
    let is_paired = paired(pairs, new_rows);
    same.iter().zip(pairs).any(|(same, pair)| match same {
        Some(at) => pair != same && (pair.is_some() || is_paired[*at]),
        None => false,
    })
}

/// Returns each old and new row that look the same, and both have no pair.
fn strays(same: &Pairs, pairs: &Pairs, new_rows: usize) -> Vec<(usize, usize)> {
    let is_paired = paired(pairs, new_rows);
    (0..pairs.len())
        .filter(|row| pairs[*row].is_none())
        .filter_map(|row| Some((row, same[row].filter(|at| !is_paired[*at])?)))
        .collect()
}
