//! Sets aside the user's values in the rows that are about to be deleted, or to become other features.

use std::collections::{HashMap, HashSet};

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::quoted;

use super::{
    super::{
        change::{RowScope, TableChange},
        layout::{Dialect, TableLayout},
        ownership::{FeatureScope, OwnOutcome},
        succession::RowPairing,
    },
    database::{BATCH_ROWS, OwnDatabase, json, literal, sent},
    layer::{FilledRow, OwnLayer},
    likeness,
    marks::MarkedRows,
    numbered,
    shelf::{COLUMNS, Shelf},
};

/// Rows whose values are set aside.
struct LeavingRows {
    rows: Vec<FilledRow>,
    /// Likenesses by id, if only its content identifies a row.
    likenesses: Option<HashMap<String, String>>,
}

/// Prepares a layer for a change. `pairing` is given if the ids come from another place than before.
pub(crate) async fn before_change<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
    pairing: Option<&RowPairing>,
    is_intact: bool,
) -> Result<OwnOutcome, Fault> {
    // A table of PostgreSQL without its key has no values, or was refused by now.
    if layer.own.is_empty()
        || (D::DIALECT == Dialect::Postgres && !layer.columns.has(&layer.layout.key.0))
    {
        return Ok(OwnOutcome::default());
    }
    let mut scope = change.lineage.before.clone();
    scope.is_by_content |= pairing.is_none() && change.lineage.now.is_by_content;
    scope.is_positional |= pairing.is_none() && change.lineage.now.is_positional;
    let shelf = Shelf::find(layer.database, layer.tables).await?;
    if let Some(shelf) = &shelf {
        shelf.follow_columns(layer, &scope.topic).await?;
    }
    let mut outcome = match pairing {
        Some(pairing) => of_unpaired(layer, &scope, pairing).await,
        None if change.scope == RowScope::Changes && !scope.is_by_content => {
            of_deleted(layer, change, shelf).await
        }
        None => of_replaced(layer, change, &scope, is_intact).await,
    }?;
    if change.lineage.now.is_surrogate && !scope.is_by_content && pairing.is_none() {
        outcome.marked = numbered::survey(layer, change).await?;
        if let Some(((_, rows), first)) = outcome.marked.as_ref().zip(outcome.first_entry) {
            numbered::mark_entries(layer, &scope, first, rows).await?;
        }
    }
    Ok(outcome)
}

/// Sets aside all values of a layer that is dropped, and the definitions of their columns. Returns their number.
pub(crate) async fn before_drop<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
) -> Result<u64, Fault> {
    if layer.own.is_empty() {
        return Ok(0);
    }
    let shelf = Shelf::open(layer.database, layer.tables).await?;
    shelf.follow_columns(layer, &scope.topic).await?;
    let columns = layer.own.iter().cloned();
    shelf
        .define(&Vec::from_iter(
            columns.map(|it| [it.name, it.kind, it.definition]),
        ))
        .await?;
    let leaving = LeavingRows::of(layer, scope, layer.filled_rows().await?).await?;
    let outcome = leaving.store(layer, scope).await?;
    if let Some(first) = outcome.first_entry.filter(|_| scope.is_surrogate) {
        let rows = likeness::marked(layer, &likeness::compared(layer.layout), scope).await?;
        numbered::mark_entries(layer, scope, first, &rows).await?;
    }
    Ok(outcome.set_aside)
}

/// Sets aside the values of rows that are other features already. `old` has the features that they were.
pub(super) async fn of_displaced<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    ids: &[i64],
    old: &MarkedRows,
    outcome: &mut OwnOutcome,
) -> Result<(), Fault> {
    let mut rows = layer
        .filled_among(ids.iter().map(|it| Ok(it.to_string())))
        .await?;
    for row in &mut rows {
        let before = row.id.parse().ok().and_then(|id: i64| old.get(&id)?.digest);
        row.digest = before.map(|it| it ^ scope.salt);
        outcome.staying.remove(&row.id);
    }
    let leaving = LeavingRows {
        rows,
        likenesses: None,
    };
    let stored = leaving.store(layer, scope).await?;
    if let Some(first) = stored.first_entry {
        outcome.set_aside += stored.set_aside;
        outcome.first_entry.get_or_insert(first);
        numbered::mark_entries(layer, scope, first, old).await?;
    }
    leaving.clear(layer, |_| true).await
}

/// Reads only the rows that a change set deletes.
async fn of_deleted<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
    shelf: Option<Shelf<'_, D>>,
) -> Result<OwnOutcome, Fault> {
    let mut staying = HashSet::new();
    if let Some(shelf) = shelf {
        let present = format!(
            "SELECT notes.id FROM {} AS aside CROSS JOIN {} AS notes WHERE notes.id = aside.id",
            shelf.table,
            layer.notes()
        );
        layer
            .database
            .each(&present, &[], &mut |row| staying.extend(row))
            .await?;
    }
    let deleted = (change.rows)().filter(|row| !row.as_ref().is_ok_and(|it| it.digest.is_some()));
    let rows = layer.filled_among(deleted.map(|row| Ok(row?.id))).await?;
    let leaving = LeavingRows {
        rows,
        likenesses: None,
    };
    let outcome = leaving.store(layer, &change.lineage.before).await?;
    Ok(OwnOutcome { staying, ..outcome })
}

async fn of_unpaired<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    pairing: &RowPairing,
) -> Result<OwnOutcome, Fault> {
    let successor = |row: &FilledRow| {
        pairing
            .successors
            .get(&row.id)
            .filter(|_| !pairing.doubtful.contains(&row.id))
    };
    let mut rows = layer.filled_rows().await?;
    let staying = rows.iter().filter_map(successor).cloned().collect();
    rows.retain(|it| successor(it).is_none());
    let leaving = LeavingRows::of(layer, scope, rows).await?;
    let outcome = leaving.store(layer, scope).await?;
    leaving
        .clear(layer, |id| pairing.doubtful.contains(id))
        .await?;
    Ok(OwnOutcome { staying, ..outcome })
}

/// Compares all rows that have values with the change.
async fn of_replaced<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
    scope: &FeatureScope,
    is_intact: bool,
) -> Result<OwnOutcome, Fault> {
    let mut rows = layer.filled_rows().await?;
    if rows.is_empty() {
        return Ok(OwnOutcome::default());
    }
    let held = |row: &FilledRow| row.digest.map(|it| it ^ scope.salt);
    let is_partial = change.scope == RowScope::Changes;
    // The digest that each of these rows has afterwards, if it exists.
    let mut next: HashMap<_, _> = rows
        .iter()
        .map(|it| (it.id.clone(), held(it).filter(|_| is_partial)))
        .collect();
    for row in (change.rows)() {
        let row = row?;
        if let Some(digest) = next.get_mut(&row.id) {
            *digest = row.digest.map(|it| it ^ change.lineage.now.salt);
        }
    }
    let leaves = |row: &mut FilledRow| match next[&row.id] {
        None => !is_partial || row.digest.is_some(),
        digest => scope.is_positional && (digest != held(row) || !is_intact),
    };
    let mut leaving = LeavingRows::of(layer, scope, rows.extract_if(.., leaves).collect()).await?;
    if let Some(likenesses) = &leaving.likenesses {
        // Equal rows move together, or one would be in the way of the next.
        let content = |row: &FilledRow| likenesses.get(&row.id).map(|it| likeness::content(it));
        let moving: HashSet<_> = leaving.rows.iter().filter_map(content).collect();
        let moves = |row: &mut FilledRow| {
            row.digest.is_some() && content(row).is_some_and(|it| moving.contains(it))
        };
        leaving.rows.extend(rows.extract_if(.., moves));
    }
    let mut outcome = leaving.store(layer, scope).await?;
    outcome.staying = rows.into_iter().map(|it| it.id).collect();
    let wanted = likeness::compared(&TableLayout::of(change.shape, D::DIALECT));
    let (remaining, lost): (Vec<_>, Vec<_>) = likeness::compared(layer.layout)
        .into_iter()
        .partition(|it| wanted.contains(it));
    if scope.is_guessed && change.lineage.now.is_guessed && !leaving.rows.is_empty() {
        let all = likeness::of_rows(layer, &remaining, true).await?;
        outcome.earlier = Some((remaining.clone(), all));
        let marked = likeness::marked(layer, &remaining, scope).await?;
        outcome.marked = Some((remaining.clone(), marked));
    }
    if let Some(first) = outcome
        .first_entry
        .filter(|_| scope.is_by_content && !lost.is_empty())
    {
        let mut all = likeness::of_rows(layer, &remaining, true).await?;
        let entries = (first..)
            .zip(&leaving.rows)
            .filter_map(|(entry, row)| Some((entry, all.remove(&row.id)?)));
        outcome.remaining = Some((remaining, entries.collect()));
    }
    leaving.clear(layer, |id| next[id].is_some()).await?;
    Ok(outcome)
}

impl LeavingRows {
    async fn of<D: OwnDatabase>(
        layer: &OwnLayer<'_, D>,
        scope: &FeatureScope,
        rows: Vec<FilledRow>,
    ) -> Result<Self, Fault> {
        let likenesses = if !scope.is_by_content || rows.is_empty() {
            None
        } else if scope.is_narrowed && !layer.layout.has_geometry {
            // A few attributes are too little to recognise a feature.
            Some(HashMap::new())
        } else {
            Some(
                likeness::of_rows(layer, &likeness::compared(layer.layout), scope.is_narrowed)
                    .await?,
            )
        };
        Ok(Self { rows, likenesses })
    }

    /// Copies the values. The entries have the order of the rows.
    async fn store<D: OwnDatabase>(
        &self,
        layer: &OwnLayer<'_, D>,
        scope: &FeatureScope,
    ) -> Result<OwnOutcome, Fault> {
        let mut outcome = OwnOutcome::default();
        if self.rows.is_empty() {
            return Ok(outcome);
        }
        let database = layer.database;
        let shelf = Shelf::open(database, layer.tables).await?;
        let first = shelf.last_entry().await? + 1;
        outcome.first_entry = Some(first);
        let any_note = format!("SELECT 'x' FROM {} LIMIT 1", layer.notes());
        let has_notes = !database.all(&any_note, &[]).await?.is_empty();
        let compared = self
            .likenesses
            .as_ref()
            .map(|_| json(&likeness::compared(layer.layout)))
            .unwrap_or_default();
        let line = |(entry, row): (i64, &FilledRow)| {
            // A row that was added by hand is no feature, although one can get its id.
            let is_feature = row.digest.is_some() || !has_notes;
            let likeness = self.likenesses.as_ref().and_then(|it| it.get(&row.id));
            [
                row.address.clone(),
                entry.to_string(),
                if is_feature {
                    scope.origin.clone()
                } else {
                    String::new()
                },
                row.id.clone(),
                row.digest
                    .map(|it| (it ^ scope.salt).to_string())
                    .unwrap_or_default(),
                likeness.cloned().unwrap_or_default(),
            ]
        };
        let cast = match D::DIALECT {
            Dialect::Sqlite => "",
            Dialect::Postgres => "::text",
        };
        for (start, batch) in (first..)
            .step_by(BATCH_ROWS)
            .zip(self.rows.chunks(BATCH_ROWS))
        {
            for (at, column) in layer.own.iter().enumerate() {
                let lines =
                    Vec::from_iter((start..).zip(batch).filter(|it| it.1.filled[at]).map(line));
                let copy = format!(
                    "INSERT INTO {} (entry, {COLUMNS})
                     SELECT CAST(sent.c1 AS bigint), {}, held.{}{cast}, sent.c2, sent.c3, sent.c4, sent.c5, CAST($2 AS TEXT)
                     FROM {} CROSS JOIN {} AS held WHERE {}",
                    shelf.table, literal(&column.name), quoted(&column.name),
                    sent(D::DIALECT, 6), layer.table(), OwnLayer::<D>::is_addressed()
                );
                database.all(&copy, &[&json(&lines), &compared]).await?;
                outcome.set_aside += lines.len() as u64;
            }
        }
        Ok(outcome)
    }

    /// Gives the own columns their defaults in the rows that remain in the table as other features.
    async fn clear<D: OwnDatabase>(
        &self,
        layer: &OwnLayer<'_, D>,
        remains: impl Fn(&str) -> bool,
    ) -> Result<(), Fault> {
        let resets = layer
            .own
            .iter()
            .map(|it| format!("{} = {}", quoted(&it.name), it.reset));
        let clear = format!(
            "{} {} AS held SET {} FROM {} WHERE {} RETURNING 'x'",
            D::UPDATE,
            layer.table(),
            Vec::from_iter(resets).join(", "),
            sent(D::DIALECT, 1),
            OwnLayer::<D>::is_addressed()
        );
        let rows = self.rows.iter().filter(|it| remains(&it.id));
        for batch in Vec::from_iter(rows.map(|it| [&it.address])).chunks(BATCH_ROWS) {
            if !layer
                .database
                .tries(&clear, &[&json(batch)], batch.len())
                .await?
            {
                let detail = format!(
                    "cannot pull into the layer {:?}: rows with your own values become other features, and a constraint or trigger of yours refuses to reset these values; the copy is unchanged; hint: let your columns take their defaults, and pull again",
                    layer.tables.name()
                );
                return Err(Fault::new(FaultKind::Rejected, detail));
            }
        }
        Ok(())
    }
}
