//! Writes a batch in one transaction, or compares it with the rows.

use std::sync::atomic::Ordering;

use rusqlite::{Result, params};

use super::{
    bulk, columns,
    compare::{self, find_row, stored_row},
    connection::LayerConnection,
    index, ledger, owners,
    row::WantedRow,
    settings::WriteSettings,
    status,
    table::FeatureTable,
};
use crate::sink::{
    Change, ChangeKind, Effect, OnLeft, RowDifference,
    binding::Binding,
    foreign::{ForeignEntry, OtherOwners},
    order::{ApplyDecision, LastChange, decide_for_copy, ledger_outcome},
    overrule::{StoredRow, WriteMode},
};

/// Returns whether each statement of a batch is known to change only a few pages. Those of a hook are
/// unknown, and a mark rewrites a row of any size.
pub(super) fn has_small_statements(settings: &WriteSettings, batch: &[Change]) -> bool {
    settings.hook.is_none()
        && batch.iter().all(|change| match change.kind {
            ChangeKind::Leave => settings.on_left == OnLeft::Remove,
            _ => change.body_bytes() <= bulk::BODY_BYTES,
        })
}

/// Applies a batch, records it in the ledger, and runs the user's hook, all in one transaction.
/// Returns `None` if the sink is fenced: another writer has replaced its token.
pub(super) fn apply(
    connection: LayerConnection<'_>,
    settings: &WriteSettings,
    binding: Option<Binding>,
    batch: &[Change],
    mode: WriteMode,
) -> Result<Option<Vec<Effect>>> {
    // The transaction is immediate: a deferred one that has read cannot wait for another writer.
    let transaction = connection.begin()?;
    if status::is_fenced(connection, &settings.consumer, binding)? {
        return Ok(None);
    }

    let others = &owners::others(connection, &settings.consumer, binding)?;
    let dataset = others.dataset;
    // A load into an empty layer drops the spatial index, which is faster to build afterwards.
    if mode == WriteMode::Overrule {
        index::defer(connection)?;
    }

    // The columns outlast the batch, so that the next one knows which column changes SQLite has
    // refused.
    let mut columns = settings.columns.lock();
    let mut table = FeatureTable::open(connection, &columns, &settings.spool)?;
    // Small new features are inserted in bulk, and count as applied. The others follow one by one.
    let is_added = bulk::add_new(&mut table, settings, dataset, batch, mode)?;
    let mut effects = vec![Effect::Applied; batch.len()];
    for (index, change) in batch.iter().enumerate() {
        if !is_added[index] {
            effects[index] = write_one(&mut table, settings, others, change, mode)?;
        }
    }
    *columns = table.close()?;

    if let Some(hook) = &settings.hook {
        hook.run(&transaction, batch, &effects)?;
    }
    // A rejected state is missing from the copy, which is then no longer known to be current.
    if let Some(dataset) = dataset
        && effects
            .iter()
            .any(|effect| matches!(effect, Effect::Rejected(_)))
    {
        status::doubt(connection, &settings.consumer, dataset)?;
    }
    transaction.commit()?;
    Ok(Some(effects))
}

/// Returns how the rows differ from a batch. The transaction only reads, and sees one state of the
/// rows and their columns.
pub(super) fn differences(
    connection: LayerConnection<'_>,
    settings: &WriteSettings,
    others: &OtherOwners,
    batch: &[Change],
) -> Result<Vec<Option<RowDifference>>> {
    let _transaction = connection.file.unchecked_transaction()?;
    let columns = columns::load(connection)?.refusing_as(&settings.columns.lock());
    let query = compare::query(connection, &columns);

    batch
        .iter()
        .map(|change| {
            // The row of another owner does not belong to this copy, so it counts as absent.
            if owners::foreign_entry(connection, others, &change.feature_id)?.is_some() {
                return Ok(StoredRow::Absent.difference(change, settings.on_left));
            }
            let wanted = WantedRow::of(change, change.version, &settings.spool)?;
            let stored = stored_row(
                connection,
                &columns,
                &query,
                &change.feature_id,
                wanted.row(),
                &settings.spool,
            )?;
            Ok(stored.difference(change, settings.on_left))
        })
        .collect()
}

/// Writes a change, unless another owner has the row of its feature.
fn write_one(
    table: &mut FeatureTable<'_>,
    settings: &WriteSettings,
    others: &OtherOwners,
    change: &Change,
    mode: WriteMode,
) -> Result<Effect> {
    let transaction = table.transaction();
    let foreign = owners::foreign_entry(transaction, others, &change.feature_id)?;
    if let Some(effect) = foreign.as_ref().and_then(|entry| entry.refusal(change)) {
        ledger::record(
            transaction,
            &settings.consumer,
            change,
            effect.recorded_as(),
            true,
        )?;
        return Ok(effect);
    }

    match mode {
        WriteMode::Apply => apply_one(table, settings, others.dataset, change, foreign),
        WriteMode::Overrule => overrule_one(table, settings, others.dataset, change),
    }
}

/// Decides a change by the ledger and the last change of its feature, and writes it.
fn apply_one(
    table: &mut FeatureTable<'_>,
    settings: &WriteSettings,
    dataset: Option<i64>,
    change: &Change,
    foreign: Option<ForeignEntry>,
) -> Result<Effect> {
    let consumer = &*settings.consumer;
    let transaction = table.transaction();

    let known = ledger::look_up(transaction, consumer, &change.event_id, &change.feature_id)?;
    // The last change of another owner does not order the events of this one.
    let before = if foreign.is_some() { None } else { known.last };
    let after = LastChange::after(change, before.as_ref());
    let has_state = settings.has_state.load(Ordering::Relaxed);
    // An event that only another consumer has applied is new to this one.
    let decision = if known.is_of_other {
        ApplyDecision::Apply
    } else {
        decide_for_copy(change, before.as_ref(), known.is_recorded, has_state)
    };

    let effect = match decision {
        ApplyDecision::Duplicate => return Ok(Effect::Duplicate),
        ApplyDecision::Renew => {
            renew_areas(transaction, change)?;
            if let Some(renewed) = before.and_then(|before| before.renewed(change)) {
                ledger::store_last_change(transaction, consumer, change, &renewed, dataset)?;
            }
            return Ok(Effect::Duplicate);
        }
        ApplyDecision::Stale => Effect::Stale,
        ApplyDecision::Apply => {
            let wanted = WantedRow::of(change, after.history.versions.highest, &settings.spool)?;
            let (stored, _) = find_row(transaction, &change.feature_id)?;
            take_effect(table, settings, change, wanted, stored)?
        }
    };

    let outcome = ledger_outcome(change, before.as_ref(), &effect);
    ledger::record(transaction, consumer, change, outcome, true)?;
    // A stale or rejected change does not replace the last accepted change.
    if !matches!(effect, Effect::Stale | Effect::Rejected(_)) {
        ledger::store_last_change(transaction, consumer, change, &after, dataset)?;
    }
    Ok(effect)
}

/// Writes a change if the row of its feature differs from it, whatever the ledger says.
fn overrule_one(
    table: &mut FeatureTable<'_>,
    settings: &WriteSettings,
    dataset: Option<i64>,
    change: &Change,
) -> Result<Effect> {
    let transaction = table.transaction();
    let consumer = &*settings.consumer;
    let wanted = WantedRow::of(change, change.version, &settings.spool)?;
    let columns = table.columns();
    let stored = stored_row(
        transaction,
        columns,
        &compare::query(transaction, columns),
        &change.feature_id,
        wanted.row(),
        &settings.spool,
    )?;

    let differs = stored.difference(change, settings.on_left).is_some();
    let (effect, outcome) = if differs {
        let effect = take_effect(table, settings, change, wanted, stored)?;
        let outcome = effect.recorded_as();
        (effect, outcome)
    } else {
        (stored.unchanged(), stored.outcome())
    };

    // If the row is already right, an outcome that the ledger has for this event stays.
    ledger::record(transaction, consumer, change, outcome, differs)?;
    if !matches!(effect, Effect::Rejected(_)) {
        let after = LastChange::after(change, None);
        ledger::store_last_change(transaction, consumer, change, &after, dataset)?;
    }
    Ok(effect)
}

/// Writes, marks or deletes the row of a feature.
fn take_effect(
    table: &mut FeatureTable<'_>,
    settings: &WriteSettings,
    change: &Change,
    wanted: WantedRow<'_>,
    stored: StoredRow,
) -> Result<Effect> {
    match wanted {
        WantedRow::Flawed(reason) => Ok(Effect::Rejected(reason)),
        WantedRow::Row(row) => {
            let is_replaced = table.write(&row, stored != StoredRow::Absent)?;
            settings.has_shrunk.fetch_or(is_replaced, Ordering::Relaxed);
            Ok(Effect::Applied)
        }
        WantedRow::Gone => mark_or_delete(table, settings, change),
    }
}

fn mark_or_delete(
    table: &mut FeatureTable<'_>,
    settings: &WriteSettings,
    change: &Change,
) -> Result<Effect> {
    let statement = match (&change.kind, settings.on_left) {
        (ChangeKind::Leave, OnLeft::Mark) => {
            "UPDATE {features} SET left_at = strftime('%Y-%m-%dT%H:%M:%fZ','now') WHERE feature_id = ?1 AND left_at IS NULL"
        }
        _ => "DELETE FROM {features} WHERE feature_id = ?1",
    };
    if !table.remove(statement, &change.feature_id)? {
        return Ok(Effect::NotStored);
    }
    settings.has_shrunk.store(true, Ordering::Relaxed);
    Ok(Effect::Left)
}

/// Updates the areas of a stored state after the configured areas have changed.
fn renew_areas(transaction: LayerConnection<'_>, change: &Change) -> Result<()> {
    let Some(state) = change.state() else {
        return Ok(());
    };
    transaction
        .prepare_cached("UPDATE {features} SET areas = ?2 WHERE feature_id = ?1 AND areas <> ?2")?
        .execute(params![change.feature_id, state.areas_json()])?;
    Ok(())
}
