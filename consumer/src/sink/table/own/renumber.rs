//! Keeps the user's values with their features if the key is a row number that an export can assign anew.
//!
//! The change is applied as for lasting ids. Only if the [marks] then show a renumbering do any values move.

use std::collections::{BTreeMap, HashSet};

use geoclaim_common::Fault;

use super::{
    super::{
        change::{RowScope, TableChange},
        layout::TableLayout,
        ownership::{FeatureScope, OwnOutcome},
    },
    database::{BATCH_ROWS, OwnDatabase, json, sent},
    layer::OwnLayer,
    leave, likeness,
    marks::{self, MarkedRow, MarkedRows},
    shelf::Shelf,
};

/// Stands in the column `compared` of an entry whose number no longer identifies its feature.
const STALE: &str = "[]";

struct NumberedEntry {
    number: i64,
    id: i64,
    row: MarkedRow,
    is_stale: bool,
}

async fn entries<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
) -> Result<Vec<NumberedEntry>, Fault> {
    let Some(shelf) = Shelf::find(layer.database, layer.tables).await? else {
        return Ok(Vec::new());
    };
    let query = format!(
        "SELECT DISTINCT CAST(entry AS TEXT), id, digest, likeness, compared FROM {} WHERE origin = $1 AND compared IN ('', '{STALE}')",
        shelf.table
    );
    let rows = layer.database.all(&query, &[&scope.origin]).await?;
    let entries = rows.iter().filter_map(|row| {
        Some(NumberedEntry {
            number: row[0].parse().ok()?,
            id: row[1].parse().ok()?,
            row: MarkedRow {
                digest: row[2].parse().ok(),
                marks: serde_json::from_str(&row[3]).unwrap_or_default(),
            },
            is_stale: row[4] == STALE,
        })
    });
    Ok(entries.collect())
}

/// Writes the marks of some entries, and whether they are stale.
async fn save<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    entries: &[NumberedEntry],
) -> Result<(), Fault> {
    let (table, _) = layer.database.find_shelf(layer.tables).await?;
    let update = format!(
        "UPDATE {table} SET likeness = sent.c1, compared = sent.c2 FROM {} WHERE entry = CAST(sent.c0 AS bigint)",
        sent(D::DIALECT, 3)
    );
    for batch in entries.chunks(BATCH_ROWS) {
        let lines = Vec::from_iter(batch.iter().map(|it| {
            let compared = if it.is_stale { STALE } else { "" };
            (it.number, json(&it.row.marks), compared)
        }));
        layer.database.all(&update, &[&json(&lines)]).await?;
    }
    Ok(())
}

/// Gives the entries from `first` on the marks of their rows.
pub(super) async fn mark_entries<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    first: i64,
    rows: &MarkedRows,
) -> Result<(), Fault> {
    let mut entries = entries(layer, scope).await?;
    entries.retain(|it| it.number >= first && rows.contains_key(&it.id));
    for entry in &mut entries {
        entry.row = rows[&entry.id];
    }
    save(layer, &entries).await
}

/// Returns the columns that outlast a change, and the marks in them, if the change can concern a value of the user.
pub(super) async fn survey<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
) -> Result<Option<(Vec<String>, MarkedRows)>, Fault> {
    let scope = &change.lineage.before;
    let filled = if change.scope == RowScope::Changes {
        let ids = (change.rows)().map(|row| Ok(row?.id));
        layer.filled_among(ids).await?
    } else {
        layer.filled_rows().await?
    };
    if filled.is_empty() && entries(layer, scope).await?.is_empty() {
        return Ok(None);
    }
    let wanted = likeness::compared(&TableLayout::of(change.shape, D::DIALECT));
    let mut columns = likeness::compared(layer.layout);
    columns.retain(|it| wanted.contains(it) && likeness::column(layer, it).is_some());
    let rows = likeness::marked(layer, &columns, scope).await?;
    Ok(Some((columns, rows)))
}

/// Sets aside the values of the rows that have become other features. Returns the ids for stale entries.
pub(super) async fn follow<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    outcome: &mut OwnOutcome,
) -> Result<BTreeMap<i64, String>, Fault> {
    let (columns, old) = match outcome.marked.take() {
        Some(marked) => marked,
        None if entries(layer, scope).await?.is_empty() => return Ok(BTreeMap::new()),
        None => (likeness::compared(layer.layout), MarkedRows::new()),
    };
    let new = likeness::marked(layer, &columns, scope).await?;
    let moves = marks::renumbering(&old, &new);
    let successor = |id: i64| match &moves {
        Some(moves) => moves.get(&id).copied(),
        None => new.contains_key(&id).then_some(id),
    };
    let is_displaced = |id: &i64| new.contains_key(id) && successor(*id) != Some(*id);
    let displaced = Vec::from_iter(old.keys().copied().filter(is_displaced));
    leave::of_displaced(layer, scope, &displaced, &old, outcome).await?;

    let mut entries = entries(layer, scope).await?;
    entries.sort_unstable_by_key(|it| it.number);
    let absent = entries
        .iter()
        .filter(|it| !it.is_stale && !old.contains_key(&it.id));
    let mut absent: MarkedRows = absent.map(|it| (it.id, it.row)).collect();
    marks::drop_shared(&mut absent);
    let returns = marks::renumbering(&absent, &new);
    let is_renumbered = moves.is_some() || returns.is_some();
    entries.retain(|it| it.is_stale || is_renumbered);
    if entries.is_empty() {
        return Ok(BTreeMap::new());
    }

    let known: HashSet<_> = old.keys().filter_map(|it| successor(*it)).collect();
    let contents = marks::index(&new, marks::CONTENT);
    let mut geometries = marks::index(&new, marks::GEOMETRY);
    geometries.retain(|_, id| !known.contains(id));
    // A few attributes are too little to recognise a feature.
    let may_move = layer.layout.has_geometry || !scope.is_narrowed;
    let mut targets = BTreeMap::new();
    for entry in &mut entries {
        let own = entry.row.marks;
        let target = if entry.is_stale || !old.contains_key(&entry.id) {
            let returns = returns.as_ref().filter(|_| !entry.is_stale);
            own[marks::CONTENT]
                .and_then(|it| contents.get(&it))
                .or_else(|| geometries.get(&own[marks::GEOMETRY]?))
                .or_else(|| returns?.get(&entry.id).filter(|it| !known.contains(*it)))
                .copied()
        } else {
            successor(entry.id)
        };
        entry.is_stale = true;
        if let Some(id) = target.filter(|it| may_move || *it == entry.id) {
            // If the row rejects the value, the next pull finds it by these.
            entry.row = new[&id];
            targets.insert(entry.number, id.to_string());
            if old.contains_key(&id) && !is_displaced(&id) {
                outcome.staying.insert(id.to_string());
            }
        }
    }
    if is_renumbered || !targets.is_empty() {
        save(layer, &entries).await?;
    }
    Ok(targets)
}
