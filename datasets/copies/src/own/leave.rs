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
    aside_table::{AsideTable, COLUMNS},
    database::{BATCH_ROWS, OwnDatabase, json, literal, parameter_table},
    fingerprints::{FingerprintedRows, RowNumber},
    layer::{FilledRow, OwnLayer},
    likeness, numbered,
};

/// Rows whose values are set aside.
struct LeavingRows {
    rows: Vec<FilledRow>,
    /// By id, the digest of content that recognises a row at another position. `None` if the id
    /// identifies the row.
    likenesses: Option<HashMap<String, String>>,
}

/// Sets aside the user's values in the rows that a change deletes or turns into other features.
/// Returns their count, and what restoring them needs. `pairing` maps old ids to new ones if the
/// ids have another source than before.
pub(crate) async fn before_change<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
    pairing: Option<&RowPairing>,
    is_intact: bool,
) -> Result<OwnOutcome, Fault> {
    // A table of PostgreSQL without its key has no values, or was refused by now.
    if layer.own_columns.is_empty()
        || (D::DIALECT == Dialect::Postgres && !layer.columns.has(&layer.layout.key_name))
    {
        return Ok(OwnOutcome::default());
    }

    // Without a pairing, the ids are only as reliable as the weaker of the old and new scopes.
    let mut scope = change.lineage.before.clone();
    scope.is_by_content |= pairing.is_none() && change.lineage.now.is_by_content;
    scope.is_positional |= pairing.is_none() && change.lineage.now.is_positional;
    let aside_table = AsideTable::find(layer.database, layer.tables).await?;
    if let Some(aside_table) = &aside_table {
        aside_table.follow_columns(layer, &scope.topic).await?;
    }

    let mut outcome = match pairing {
        Some(pairing) => set_aside_unpaired(layer, &scope, pairing).await,
        None if change.scope == RowScope::Changes && !scope.is_by_content => {
            set_aside_deleted(layer, change, aside_table).await
        }
        None => set_aside_replaced(layer, change, &scope, is_intact).await,
    }?;

    // An export can renumber such keys. Fingerprints from before the change reveal that later.
    if change.lineage.now.is_surrogate && !scope.is_by_content && pairing.is_none() {
        outcome.old_fingerprints = numbered::read_fingerprints_before(layer, change).await?;
        if let Some((_, rows)) = &outcome.old_fingerprints
            && let Some(first) = outcome.first_entry
        {
            numbered::store_fingerprints(layer, &scope, first, rows).await?;
        }
    }
    Ok(outcome)
}

/// Sets aside all values of a layer that is dropped, and the definitions of their columns. Returns their number.
pub(crate) async fn before_drop<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
) -> Result<u64, Fault> {
    if layer.own_columns.is_empty() {
        return Ok(0);
    }

    let aside_table = AsideTable::open(layer.database, layer.tables).await?;
    aside_table.follow_columns(layer, &scope.topic).await?;
    let definitions: Vec<_> = layer
        .own_columns
        .iter()
        .cloned()
        .map(|column| [column.name, column.kind, column.definition])
        .collect();
    aside_table.store_definitions(&definitions).await?;

    let leaving = LeavingRows::new(layer, scope, layer.filled_rows().await?).await?;
    let outcome = leaving.store(layer, scope).await?;
    if scope.is_surrogate
        && let Some(first) = outcome.first_entry
    {
        let rows =
            likeness::read_fingerprints(layer, &likeness::compared_columns(layer.layout), scope)
                .await?;
        numbered::store_fingerprints(layer, scope, first, &rows).await?;
    }
    Ok(outcome.set_aside)
}

/// Sets aside and resets the user's values in the rows `ids`, which a renumbering has already
/// turned into other features. `old` has the fingerprints from before the change.
pub(super) async fn set_aside_displaced<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    ids: &[RowNumber],
    old: &FingerprintedRows,
    outcome: &mut OwnOutcome,
) -> Result<(), Fault> {
    let mut rows = layer
        .filled_among(ids.iter().map(|number| Ok(number.id.clone())))
        .await?;
    for row in &mut rows {
        let old_digest = RowNumber::parse(&row.id).and_then(|id| old.get(&id)?.digest);
        // XOR adds the layer's salt, which the digest of a row in the table has.
        row.digest = old_digest.map(|digest| digest ^ scope.salt);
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
        numbered::store_fingerprints(layer, scope, first, old).await?;
    }
    leaving.clear(layer, |_| true).await
}

/// Copies the filled cells of some rows, and leaves them in the layer. Returns their number.
pub(super) async fn copy_aside<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    rows: Vec<FilledRow>,
) -> Result<u64, Fault> {
    let leaving = LeavingRows {
        rows,
        likenesses: None,
    };
    Ok(leaving.store(layer, scope).await?.set_aside)
}

/// Sets aside the user's values in the rows that a change set deletes, and reads no other rows. The
/// outcome also lists the ids that are both in the layer and set aside, whose current values must
/// not be overwritten.
async fn set_aside_deleted<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
    aside_table: Option<AsideTable<'_, D>>,
) -> Result<OwnOutcome, Fault> {
    let mut staying = HashSet::new();
    if let Some(aside_table) = aside_table {
        let present = format!(
            "SELECT notes.id FROM {} AS aside CROSS JOIN {} AS notes WHERE notes.id = aside.id",
            aside_table.table,
            layer.bookkeeping_table()
        );
        layer
            .database
            .query_each(&present, &[], &mut |row| staying.extend(row))
            .await?;
    }

    // A row without a digest is a deletion. Errors pass the filter, so that they are returned.
    let deleted = (change.rows)().filter(|row| !row.as_ref().is_ok_and(|row| row.digest.is_some()));
    let rows = layer.filled_among(deleted.map(|row| Ok(row?.id))).await?;
    let leaving = LeavingRows {
        rows,
        likenesses: None,
    };
    let outcome = leaving.store(layer, &change.lineage.before).await?;
    Ok(OwnOutcome { staying, ..outcome })
}

/// Sets aside the values of the rows that have no certain successor.
async fn set_aside_unpaired<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    pairing: &RowPairing,
) -> Result<OwnOutcome, Fault> {
    let mut rows = layer.filled_rows().await?;
    let mut staying = HashSet::new();
    rows.retain(|row| match pairing.successors.get(&row.id) {
        Some(successor) if !pairing.doubtful.contains(&row.id) => {
            staying.insert(successor.clone());
            false
        }
        _ => true,
    });

    let leaving = LeavingRows::new(layer, scope, rows).await?;
    let outcome = leaving.store(layer, scope).await?;
    // A doubtful row stays in the table, but may be another feature now.
    leaving
        .clear(layer, |id| pairing.doubtful.contains(id))
        .await?;
    Ok(OwnOutcome { staying, ..outcome })
}

/// Compares each row that has values of the user with the change, and sets these values aside if
/// the row is deleted or may become another feature.
async fn set_aside_replaced<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    change: &TableChange<'_>,
    scope: &FeatureScope,
    is_intact: bool,
) -> Result<OwnOutcome, Fault> {
    let mut rows = layer.filled_rows().await?;
    if rows.is_empty() {
        return Ok(OwnOutcome::default());
    }

    let is_partial = change.scope == RowScope::Changes;
    // A row leaves if it is deleted, or if ids are positions and its content may have changed.
    let new_digests = digests_after(change, scope, &rows)?;
    let leaving_rows = rows
        .extract_if(.., |row| match new_digests[&row.id] {
            None => !is_partial || row.digest.is_some(),
            digest => scope.is_positional && (digest != row.release_digest(scope) || !is_intact),
        })
        .collect();
    let mut leaving = LeavingRows::new(layer, scope, leaving_rows).await?;
    leaving.take_equal_rows(&mut rows);

    let mut outcome = leaving.store(layer, scope).await?;
    outcome.staying = rows.into_iter().map(|row| row.id).collect();

    // Record what recognises the rows after the change, while the table still has them.
    let new_columns = likeness::compared_columns(&TableLayout::new(change.shape, D::DIALECT));
    let (remaining, lost): (Vec<_>, Vec<_>) = likeness::compared_columns(layer.layout)
        .into_iter()
        .partition(|column| new_columns.contains(column));
    if scope.is_guessed && change.lineage.now.is_guessed && !leaving.rows.is_empty() {
        let skips_duplicates = true;
        let likenesses = likeness::read_likenesses(layer, &remaining, skips_duplicates).await?;
        outcome.old_likenesses = Some((remaining.clone(), likenesses));
        let fingerprints = likeness::read_fingerprints(layer, &remaining, scope).await?;
        outcome.old_fingerprints = Some((remaining.clone(), fingerprints));
    }
    // The stored likenesses cover columns that the change drops, so they would match no row.
    if scope.is_by_content
        && !lost.is_empty()
        && let Some(first) = outcome.first_entry
    {
        let skips_duplicates = true;
        let mut likenesses = likeness::read_likenesses(layer, &remaining, skips_duplicates).await?;
        let entries = (first..)
            .zip(&leaving.rows)
            .filter_map(|(entry, row)| Some((entry, likenesses.remove(&row.id)?)));
        outcome.entry_likenesses = Some((remaining, entries.collect()));
    }

    // Rows that stay in the table as other features must not keep the user's values.
    leaving.clear(layer, |id| new_digests[id].is_some()).await?;
    Ok(outcome)
}

/// Returns by id the digest that each of some rows has after a change; `None` if it is gone then.
fn digests_after(
    change: &TableChange<'_>,
    scope: &FeatureScope,
    rows: &[FilledRow],
) -> Result<HashMap<String, Option<i64>>, Fault> {
    let is_partial = change.scope == RowScope::Changes;
    let mut digests: HashMap<_, _> = rows
        .iter()
        .map(|row| {
            let digest = if is_partial {
                row.release_digest(scope)
            } else {
                None
            };
            (row.id.clone(), digest)
        })
        .collect();

    for row in (change.rows)() {
        let row = row?;
        if let Some(new_digest) = digests.get_mut(&row.id) {
            // XOR removes the layer's salt, which gives the digest that the release has.
            *new_digest = row.digest.map(|digest| digest ^ change.lineage.now.salt);
        }
    }
    Ok(digests)
}

impl LeavingRows {
    /// Wraps the rows. If only content identifies a feature, also reads the content digests
    /// (likenesses) by which they can be found again.
    async fn new<D: OwnDatabase>(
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
            let columns = likeness::compared_columns(layer.layout);
            Some(likeness::read_likenesses(layer, &columns, scope.is_narrowed).await?)
        };
        Ok(Self { rows, likenesses })
    }

    /// Takes those of `others` that equal a leaving row. Equal rows move together, or one would be
    /// in the way of the next.
    fn take_equal_rows(&mut self, others: &mut Vec<FilledRow>) {
        let Some(likenesses) = &self.likenesses else {
            return;
        };
        let content = |row: &FilledRow| Some(likeness::content(likenesses.get(&row.id)?));
        let moving: HashSet<_> = self.rows.iter().filter_map(content).collect();
        self.rows.extend(others.extract_if(.., |row| {
            row.digest.is_some() && content(row).is_some_and(|content| moving.contains(content))
        }));
    }

    /// Copies the user's values of these rows to the table of values that are set aside. Each row
    /// gets the next entry number. Returns the first number and the count of values.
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
        let aside_table = AsideTable::open(database, layer.tables).await?;
        let first = aside_table.last_entry().await? + 1;
        outcome.first_entry = Some(first);

        // `parameter_row` needs to know whether a row without a digest was added by hand.
        let any_record = format!("SELECT 'x' FROM {} LIMIT 1", layer.bookkeeping_table());
        let has_bookkeeping = !database.query_all(&any_record, &[]).await?.is_empty();
        let compared = if self.likenesses.is_some() {
            json(&likeness::compared_columns(layer.layout))
        } else {
            String::new()
        };
        let cast = match D::DIALECT {
            Dialect::Sqlite => "",
            Dialect::Postgres => "::text",
        };

        for (batch_first_entry, batch) in (first..)
            .step_by(BATCH_ROWS)
            .zip(self.rows.chunks(BATCH_ROWS))
        {
            for (index, column) in layer.own_columns.iter().enumerate() {
                let parameter_rows: Vec<_> = (batch_first_entry..)
                    .zip(batch)
                    .filter(|(_, row)| row.filled[index])
                    .map(|(entry, row)| self.parameter_row(entry, row, scope, has_bookkeeping))
                    .collect();
                let insert = format!(
                    "INSERT INTO {} (entry, {COLUMNS})
                     SELECT CAST(sent.c1 AS bigint), {}, held.{}{cast}, sent.c2, sent.c3, sent.c4, sent.c5, CAST($2 AS TEXT)
                     FROM {} CROSS JOIN {} AS held WHERE {}",
                    aside_table.table, literal(&column.name), quoted(&column.name),
                    parameter_table(D::DIALECT, 6), layer.table(), OwnLayer::<D>::matches_row_locator()
                );
                database
                    .query_all(&insert, &[&json(&parameter_rows), &compared])
                    .await?;
                outcome.set_aside += parameter_rows.len() as u64;
            }
        }
        Ok(outcome)
    }

    /// Returns the columns `c0` to `c5` that [`Self::store`] sends for a row.
    fn parameter_row(
        &self,
        entry: i64,
        row: &FilledRow,
        scope: &FeatureScope,
        has_bookkeeping: bool,
    ) -> [String; 6] {
        // A row that was added by hand is no feature, although one can get its id.
        let is_feature = row.digest.is_some() || !has_bookkeeping;
        let origin = if is_feature {
            scope.origin.clone()
        } else {
            String::new()
        };
        let digest = row.release_digest(scope).map(|digest| digest.to_string());
        let likeness = self
            .likenesses
            .as_ref()
            .and_then(|likenesses| likenesses.get(&row.id));
        [
            row.locator.clone(),
            entry.to_string(),
            origin,
            row.id.clone(),
            digest.unwrap_or_default(),
            likeness.cloned().unwrap_or_default(),
        ]
    }

    /// Gives the own columns their defaults in the rows that remain in the table as other features.
    async fn clear<D: OwnDatabase>(
        &self,
        layer: &OwnLayer<'_, D>,
        remains: impl Fn(&str) -> bool,
    ) -> Result<(), Fault> {
        let resets: Vec<_> = layer
            .own_columns
            .iter()
            .map(|column| format!("{} = {}", quoted(&column.name), column.reset))
            .collect();
        let clear = format!(
            "{} {} AS held SET {} FROM {} WHERE {} RETURNING 'x'",
            D::UPDATE,
            layer.table(),
            resets.join(", "),
            parameter_table(D::DIALECT, 1),
            OwnLayer::<D>::matches_row_locator()
        );

        let locators: Vec<_> = self
            .rows
            .iter()
            .filter(|row| remains(&row.id))
            .map(|row| [&row.locator])
            .collect();
        for batch in locators.chunks(BATCH_ROWS) {
            let is_cleared = layer
                .database
                .try_in_savepoint(&clear, &[&json(batch)], batch.len())
                .await?;
            if !is_cleared {
                let detail = message!(
                    "cannot pull into the layer {:?}: rows with your own values become other features, and a constraint or trigger of yours refuses to reset these values; the copy is unchanged; hint: let your columns take their defaults, and pull again",
                    layer.tables.name()
                );
                return Err(Fault::new(FaultKind::Rejected, detail));
            }
        }
        Ok(())
    }
}
