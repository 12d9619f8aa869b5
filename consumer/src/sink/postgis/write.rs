//! Writes a batch in one transaction, with a small fixed number of round trips.
//!
//! The isolation level is READ COMMITTED. The transaction passes the fence, records the
//! [loaded](super::loaded) events of its features, and claims the events of the batch in the ledger,
//! each in sorted order. A duplicate on another connection waits there until this transaction ends,
//! and then finds its event recorded. After that, the transaction locks the rows of the features,
//! also in sorted order, so that two batches cannot deadlock. New features of a load or a large batch
//! skip all that, and are [copied](super::bulk) at the end.
//!
//! A removal is not claimed, because most get no row in the ledger. Its duplicate waits for the lock of
//! the feature instead, and looks the event up afterwards.

use std::collections::{BTreeSet, HashMap, HashSet};

use geoclaim_common::{
    Fault, Timestamp, order::FeatureHistory, plumbing::TransactionClient, stream::LogPosition,
};
use tokio_postgres::{Error, Row, Statement, Transaction, types::ToSql};

use super::{
    bulk, columns, compare,
    decide::{BatchRows, CLAIMED, EventOfFeature, decide, overrule},
    fence, index, owners,
    pipeline::pipelined,
    rows::{EncodedBatch, LastChanges},
    settings::BatchSettings,
    statements::{PreparedConnection, PreparedStatements, write_into},
    upload,
};
use crate::{
    areas::AreaSetDigest,
    postgres::fault_of,
    sink::{
        Change, Effect, MatchedEnvelope,
        binding::{Binding, fenced},
        order::{LastChange, is_settled},
        overrule::WriteMode,
        stored::history_of,
    },
};

/// Why a batch is not applied.
pub(super) enum WriteError {
    /// Another session has changed the columns since the statements were prepared.
    StaleColumns,
    /// `COPY` has failed, as for a refused row or another writer. The usual path handles or reports the cause.
    NotCopied,
    Failed(Fault),
}

impl From<Fault> for WriteError {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

/// Applies a batch. `candidates` has the indexes of the changes that may take the bulk path.
///
/// # Errors
/// Nothing was applied. If the connection ends before the response to COMMIT, the outcome is unknown.
pub(super) async fn apply(
    client: &mut TransactionClient,
    prepared: &PreparedStatements,
    settings: &BatchSettings<'_>,
    batch: &[Change],
    mode: WriteMode,
    candidates: &[usize],
) -> Result<Vec<Effect>, WriteError> {
    // A load into an empty table drops the indexes, which are faster to build afterwards.
    if mode == WriteMode::Overrule {
        index::defer(client, &prepared.tables).await?;
    }

    let transaction = client.transaction().await.map_err(fault_of)?;
    let new = bulk::find_new(&transaction, prepared, settings, batch, candidates)
        .await
        .map_err(fault_of)?;
    if new.is_empty() {
        let effects = lock_and_write(&transaction, prepared, settings, batch, mode).await?;
        return commit(transaction, prepared, settings, batch, effects).await;
    }

    // The others come first: a removal can free a value of a user's unique index.
    let copied: HashSet<&usize> = new.iter().collect();
    let others: Vec<usize> = (0..batch.len())
        .filter(|index| !copied.contains(index))
        .collect();
    let changes = bulk::changes_at(batch, &others);
    let mut written = lock_and_write(&transaction, prepared, settings, &changes, mode).await?;
    // `COPY` fails if another writer adds one of the features meanwhile. After any failure, the
    // caller repeats the batch without it.
    let added = bulk::write(&transaction, prepared, settings, batch, &new, mode)
        .await
        .map_err(|_| WriteError::NotCopied)?;
    written.extend(added);

    // The caller expects the effects in the order of the batch.
    let mut effects = vec![Effect::Applied; batch.len()];
    for (index, effect) in others.into_iter().chain(new).zip(written) {
        effects[index] = effect;
    }
    commit(transaction, prepared, settings, batch, effects).await
}

/// Decides and writes changes of any features, and returns their effects. This is the usual path.
async fn lock_and_write(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    settings: &BatchSettings<'_>,
    batch: &[Change],
    mode: WriteMode,
) -> Result<Vec<Effect>, Fault> {
    let BatchSettings {
        consumer,
        on_left,
        binding,
        has_state,
        ..
    } = *settings;
    let ids: BTreeSet<&str> = batch.iter().map(|change| &*change.feature_id).collect();
    let ids: Vec<&str> = ids.into_iter().collect();
    let features: [&(dyn ToSql + Sync); 2] = [&consumer, &ids];
    let (states, removals) = events_of(batch);

    // These futures do nothing yet. `pipelined!` sends their statements together, and the server
    // executes them in the order of its arguments.
    let pass = prepared.fence.pass(transaction, consumer, binding);
    let record_loaded = async {
        match &prepared.record_loaded {
            Some(record) => transaction.execute(record, &features).await,
            None => Ok(0),
        }
    };
    // The events of states are inserted into the ledger at once. Those of removals are only looked
    // up, because the ledger omits a removal that removes nothing.
    let claim = claim(transaction, prepared, consumer, &states);
    let look_up = look_up(transaction, prepared, consumer, &removals);
    let foreign = owners::foreign_entries(transaction, prepared, consumer, binding, &ids);

    let (decision, encoded) = match mode {
        WriteMode::Apply => {
            let enter = transaction.execute(&prepared.enter, &features);
            let lock = transaction.query(&prepared.lock, &features);
            let (has_passed, _, mut recorded, _, locked, recorded_removals, foreign) =
                pipelined!(pass, record_loaded, claim, enter, lock, look_up, foreign)
                    .map_err(fault_of)?;
            recorded.extend(recorded_removals);

            let encoded = encode_unless_fenced(batch, settings, has_passed)?;
            let last_changes = last_changes(&locked).map_err(fault_of)?;
            let decision = decide(
                batch,
                on_left,
                has_state,
                recorded,
                last_changes,
                &foreign,
                |index| encoded.flaw(index),
            );
            (decision, encoded)
        }
        WriteMode::Overrule => {
            let hold = transaction.execute(&prepared.hold, &features);
            let stored = compare::stored_rows(transaction, prepared, consumer, batch);
            let (has_passed, _, mut recorded, _, recorded_removals, mut stored, foreign) =
                pipelined!(pass, record_loaded, claim, hold, look_up, stored, foreign)
                    .map_err(fault_of)?;
            recorded.extend(recorded_removals);

            let encoded = encode_unless_fenced(batch, settings, has_passed)?;
            compare::compare_values(transaction, prepared, consumer, &encoded, &mut stored)
                .await
                .map_err(fault_of)?;
            let decision = overrule(batch, on_left, &recorded, &stored, &foreign, |index| {
                encoded.flaw(index)
            });
            (decision, encoded)
        }
    };

    write_rows(transaction, prepared, settings, &decision, &encoded)
        .await
        .map_err(fault_of)?;
    Ok(decision.effects)
}

/// Encodes the geometries of a batch. Fails if the transaction has not passed the fence.
fn encode_unless_fenced<'a>(
    batch: &'a [Change],
    settings: &BatchSettings<'a>,
    has_passed: bool,
) -> Result<EncodedBatch<'a>, Fault> {
    if !has_passed {
        return Err(fenced());
    }
    EncodedBatch::prepare(batch, settings.spool, settings.refused)
}

/// Ends the transaction of a batch whose rows are written.
async fn commit(
    transaction: Transaction<'_>,
    prepared: &PreparedStatements,
    settings: &BatchSettings<'_>,
    batch: &[Change],
    effects: Vec<Effect>,
) -> Result<Vec<Effect>, WriteError> {
    // The write can have waited for a change of a column. From then on, its lock prevents one.
    let columns = columns::load(&transaction, &prepared.tables)
        .await
        .map_err(fault_of)?;
    if !columns.is_same(&prepared.columns) {
        return Err(WriteError::StaleColumns);
    }

    if let Some(hook) = settings.hook {
        hook.run(&transaction, batch, &effects).await?;
    }

    // A rejected state is missing from the copy, which is then no longer known to be current.
    if let Some(dataset) = settings.dataset()
        && effects
            .iter()
            .any(|effect| matches!(effect, Effect::Rejected(_)))
    {
        fence::doubt(&transaction, &prepared.tables, settings.consumer, dataset)
            .await
            .map_err(fault_of)?;
    }
    if prepared.leaves_gaps {
        columns::record_gaps(&transaction, &prepared.tables)
            .await
            .map_err(fault_of)?;
    }

    transaction.commit().await.map_err(fault_of)?;
    Ok(effects)
}

/// Ids of events, each with that of its feature.
type BatchEvents<'a> = BTreeSet<(&'a str, &'a str)>;

/// Returns the events of a batch that have a state, and all others.
fn events_of(batch: &[Change]) -> (BatchEvents<'_>, BatchEvents<'_>) {
    let mut states = BatchEvents::new();
    let mut removals = BatchEvents::new();
    for change in batch {
        let event = (&*change.event_id, &*change.feature_id);
        if change.state().is_some() {
            states.insert(event);
        } else {
            removals.insert(event);
        }
    }
    // The areas can change between two deliveries of an event. It would then find its own claim.
    removals.retain(|event| !states.contains(event));
    (states, removals)
}

/// Returns the ids of the events and the ids of their features, as two parameters of a statement.
fn id_columns<'a>(events: &BatchEvents<'a>) -> (Vec<&'a str>, Vec<&'a str>) {
    events.iter().copied().unzip()
}

fn owned_event(&(event_id, feature_id): &(&str, &str)) -> EventOfFeature {
    (event_id.to_owned(), feature_id.to_owned())
}

/// Returns those of the events that the ledger has.
async fn look_up(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    consumer: &str,
    events: &BatchEvents<'_>,
) -> Result<Vec<EventOfFeature>, Error> {
    let mut recorded = Vec::new();
    if events.is_empty() {
        return Ok(recorded);
    }

    let (event_ids, feature_ids) = id_columns(events);
    let rows = transaction
        .query(&prepared.recorded, &[&consumer, &event_ids, &feature_ids])
        .await?;
    for (event, row) in events.iter().zip(rows) {
        if row.try_get("is_recorded")? {
            recorded.push(owned_event(event));
        }
    }
    Ok(recorded)
}

/// Inserts the events into the ledger. Returns those that it had before.
async fn claim(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    consumer: &str,
    events: &BatchEvents<'_>,
) -> Result<HashSet<EventOfFeature>, Error> {
    let (event_ids, feature_ids) = id_columns(events);
    let rows = transaction
        .query(
            &prepared.claim,
            &[&consumer, &event_ids, &feature_ids, &CLAIMED],
        )
        .await?;

    let inserted: HashSet<(&str, &str)> = rows
        .iter()
        .map(|row| Ok((row.try_get(0)?, row.try_get(1)?)))
        .collect::<Result<_, Error>>()?;
    Ok(events
        .iter()
        .filter(|event| !inserted.contains(*event))
        .map(owned_event)
        .collect())
}

/// Returns the last change of each locked feature that has one.
fn last_changes(locked: &[Row]) -> Result<HashMap<String, LastChange>, Error> {
    let mut last_changes = HashMap::new();
    for row in locked {
        if let Some(last_change) = last_change_in(row)? {
            last_changes.insert(row.try_get("feature_id")?, last_change);
        }
    }
    Ok(last_changes)
}

/// Reads the last change of a feature; `None` for a row that `ENTER` has just created.
fn last_change_in(row: &Row) -> Result<Option<LastChange>, Error> {
    let Some(history) = history_in(row)? else {
        return Ok(None);
    };
    let time: Option<i64> = row.try_get(7)?;
    Ok(Some(LastChange {
        history,
        is_held: row.try_get(4)?,
        position: LogPosition {
            partition: row.try_get(5)?,
            offset: row.try_get(6)?,
            timestamp: time.map(Timestamp::from_millis),
        },
        near_areas: digest_in(row, 8)?,
        clipped_to: digest_in(row, 9)?,
    }))
}

/// Returns the history in a row that begins with `event_id`, `version`, `versioned` and `earlier`.
pub(super) fn history_in(row: &Row) -> Result<Option<FeatureHistory>, Error> {
    let Some(event_id) = row.try_get(0)? else {
        return Ok(None);
    };
    Ok(Some(history_of(
        event_id,
        row.try_get(1)?,
        row.try_get(2)?,
        row.try_get(3)?,
    )))
}

fn digest_in(row: &Row, column: usize) -> Result<Option<AreaSetDigest>, Error> {
    let digest: Option<&str> = row.try_get(column)?;
    Ok(digest.and_then(|digest| digest.parse().ok()))
}

/// Returns for each event whether the ledger or the last change has it, and its body would change
/// nothing.
pub(super) async fn has_applied(
    PreparedConnection { client, prepared }: &mut PreparedConnection,
    consumer: &str,
    binding: Option<Binding>,
    events: &[MatchedEnvelope],
) -> Result<Vec<bool>, Error> {
    let (event_ids, feature_ids): (Vec<&str>, Vec<&str>) = events
        .iter()
        .map(|event| (&*event.envelope.event_id, &*event.envelope.feature_id))
        .unzip();
    let parameters: [&(dyn ToSql + Sync); 3] = [&consumer, &event_ids, &feature_ids];
    let transaction = client.transaction().await?;
    let recorded = transaction.query(&prepared.recorded, &parameters);
    let foreign = owners::foreign_entries(&transaction, prepared, consumer, binding, &feature_ids);
    let (rows, foreign) = pipelined!(recorded, foreign)?;
    transaction.commit().await?;

    events
        .iter()
        .zip(&rows)
        .map(|(event, row)| {
            let is_recorded = row.try_get("is_recorded")?;
            let is_foreign = foreign.contains_key(&event.envelope.feature_id);
            Ok(!is_foreign && is_settled(event, last_change_in(row)?.as_ref(), is_recorded))
        })
        .collect()
}

/// Writes the decided rows. Each kind of row takes one statement, and all statements are sent
/// together.
async fn write_rows(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    settings: &BatchSettings<'_>,
    decision: &BatchRows<'_>,
    encoded: &EncodedBatch<'_>,
) -> Result<(), Error> {
    let consumer = settings.consumer;
    let dataset = settings.dataset();
    let last_changes = LastChanges::of(&decision.last_changes);
    let rows = encoded.columns(decision, &prepared.columns);
    let ((event_ids, feature_ids), outcomes): ((Vec<&str>, Vec<&str>), Vec<&str>) = decision
        .outcomes
        .iter()
        .map(|(event, outcome)| (*event, *outcome))
        .unzip();

    // The table of the pieces exists only after an upload, so its statement cannot be prepared earlier.
    upload::send(transaction, &rows.large).await?;
    let write_statement = if rows.large.is_empty() {
        &prepared.write
    } else {
        let sql = write_into(&prepared.tables, &prepared.columns, true);
        &transaction.prepare(&sql).await?
    };

    let keep_values = last_changes.parameters(&consumer, &dataset);
    let remove_values: [&(dyn ToSql + Sync); 2] = [&consumer, &rows.removed];
    let write_values = rows.parameters(&consumer);
    let mark_values: [&(dyn ToSql + Sync); 2] = [&consumer, &rows.marked];
    let areas_values: [&(dyn ToSql + Sync); 3] = [&consumer, &rows.renewed, &rows.renewed_areas];
    let outcome_values: [&(dyn ToSql + Sync); 4] = [&consumer, &event_ids, &feature_ids, &outcomes];

    let run = async |statement: &Statement, row_count: usize, values: &[&(dyn ToSql + Sync)]| {
        if row_count > 0 {
            transaction.execute(statement, values).await.map(drop)
        } else {
            Ok(())
        }
    };
    let keep = run(&prepared.keep, last_changes.features.len(), &keep_values);
    let remove = run(&prepared.remove, rows.removed.len(), &remove_values);
    let write = run(write_statement, rows.features.len(), &write_values);
    let mark = run(&prepared.mark, rows.marked.len(), &mark_values);
    let areas = run(&prepared.areas, rows.renewed.len(), &areas_values);
    let outcome = run(&prepared.outcome, outcomes.len(), &outcome_values);
    pipelined!(keep, remove, write, mark, areas, outcome)?;
    Ok(())
}
