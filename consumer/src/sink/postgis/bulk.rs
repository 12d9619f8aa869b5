//! Writes new features with `COPY`, for a load or a large batch.
//!
//! The rows are those that [`write`](super::write) would leave, except that a load needs
//! [no row in the ledger](super::loaded) for an applied event. Nothing is locked beforehand: if another
//! writer adds one of the features or events meanwhile, a unique index makes `COPY` fail.

use std::{collections::HashSet, pin::pin};

use bytes::Bytes;
use futures_util::SinkExt as _;
use geoclaim_common::{Fault, Spool, Timestamp, plumbing::unshared};
use tokio_postgres::{Error, Transaction};

use super::{
    binary_rows::BinaryRows,
    decide::{CLAIMED, overrule},
    rows::{EncodedBatch, storable, storable_properties},
    settings::BatchSettings,
    statements::PreparedStatements,
    types::type_of,
};
use crate::sink::{
    Change, Effect, FeatureState,
    attributes::{AttributeColumns, attributes, quoted},
    overrule::{StoredRow, WriteMode},
    wkb,
};

/// Number of changes whose rows are sent at once. The server works on them while the next are encoded.
const PART_CHANGES: usize = 128;

/// Maximum length of a body, in bytes. Its geometry is in memory several times.
pub(super) const BODY_BYTES: u64 = 512 << 10;

/// Returns the candidates that have no row, no last change and no recorded event. Returns none if the sink
/// is fenced, or if `COPY` cannot write the table.
pub(super) async fn find_new(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    settings: &BatchSettings<'_>,
    batch: &[Change],
    candidates: &[usize],
) -> Result<Vec<usize>, Error> {
    // The ids of a load rise, and so do those of most events. An id after the last needs no lookup.
    const ARE_NEW: &str = "SELECT array_agg((
        (SELECT row_security_active({features_name}))
        OR given.feature <= (SELECT feature_id FROM {geoclaim_features} WHERE consumer = $1 ORDER BY 1 DESC LIMIT 1) IS TRUE
          AND (SELECT true FROM {geoclaim_features} WHERE consumer = $1 AND feature_id = given.feature)
        OR given.feature <= (SELECT feature_id FROM {features} WHERE consumer = $1 ORDER BY 1 DESC LIMIT 1) IS TRUE
          AND (SELECT true FROM {features} WHERE consumer = $1 AND feature_id = given.feature)
        OR given.event <= (SELECT event_id FROM {geoclaim_ledger} WHERE consumer = $1 ORDER BY 1 DESC LIMIT 1) IS TRUE
          AND (SELECT true FROM {geoclaim_ledger} WHERE consumer = $1 AND event_id = given.event AND feature_id = given.feature)
      ) IS NOT TRUE ORDER BY number)
      FROM unnest($2::text[], $3::text[]) WITH ORDINALITY AS given (feature, event, number)";

    let consumer = settings.consumer;
    let pass = prepared.fence.pass(transaction, consumer, settings.binding);
    if candidates.is_empty() || !pass.await? {
        return Ok(Vec::new());
    }

    let (features, events): (Vec<_>, Vec<_>) = candidates
        .iter()
        .map(|index| (&batch[*index].feature_id, &batch[*index].event_id))
        .unzip();
    // Without statistics, PostgreSQL would sort all rows to find the last id.
    transaction
        .batch_execute("SET LOCAL enable_sort = off")
        .await?;
    let are_new: Vec<bool> = transaction
        .query_one(
            &*prepared.tables.sql(ARE_NEW),
            &[&consumer, &features, &events],
        )
        .await?
        .try_get(0)?;
    transaction
        .batch_execute("SET LOCAL enable_sort TO DEFAULT")
        .await?;
    if !are_new.contains(&true) || !has_expected_types(transaction, prepared).await? {
        return Ok(Vec::new());
    }

    Ok(candidates
        .iter()
        .zip(are_new)
        .filter_map(|(index, is_new)| is_new.then_some(*index))
        .collect())
}

/// Returns whether no user has changed the type of a column. PostgreSQL would read the bytes of a value as
/// one of that type.
async fn has_expected_types(
    transaction: &Transaction<'_>,
    PreparedStatements {
        tables, columns, ..
    }: &PreparedStatements,
) -> Result<bool, Error> {
    let sql = format!(
        "SELECT version, occurred_at, properties{} FROM {}",
        names_of(columns),
        tables.table("features")
    );
    let probe = transaction.prepare(&unshared(&sql)).await?;

    let declared = probe.columns().iter().map(|column| column.type_().name());
    let expected = ["int8", "timestamptz", "jsonb"]
        .into_iter()
        .chain(columns.iter().map(|(_, column)| type_of(column.kind)));
    Ok(declared.eq(expected))
}

/// Returns the names of the columns, each after a comma.
fn names_of(columns: &AttributeColumns) -> String {
    columns
        .iter()
        .map(|(_, column)| format!(", {}", quoted(&column.name)))
        .collect()
}

/// Returns the changes at these indexes. They share their bodies with the batch.
pub(super) fn changes_at(batch: &[Change], indexes: &[usize]) -> Vec<Change> {
    indexes.iter().map(|index| batch[*index].clone()).collect()
}

/// Writes the changes that [`find_new`] has chosen, and returns their effects.
pub(super) async fn write(
    transaction: &Transaction<'_>,
    PreparedStatements {
        tables,
        columns,
        record_loaded,
        ..
    }: &PreparedStatements,
    settings: &BatchSettings<'_>,
    batch: &[Change],
    indexes: &[usize],
    mode: WriteMode,
) -> Result<Vec<Effect>, Box<dyn std::error::Error + Send + Sync>> {
    // `COPY` does not keep the order of the usual locks. It times out before the server sees a deadlock.
    const START: &str =
        "SELECT (extract(epoch FROM now()) * 1000)::int8, current_setting('lock_timeout'),
      set_config('lock_timeout', '200ms', true)";
    let start = transaction.query_one(START, &[]).await?;
    let now = start.try_get(0)?;
    let lock_timeout: &str = start.try_get(1)?;

    // A load can omit the ledger entries of applied events: `loaded_at` of the last change stands
    // for them. Layers of earlier releases lack that column.
    let spares_ledger =
        mode == WriteMode::Overrule && record_loaded.is_some() && settings.binding.is_some();
    let changes_target = format!(
        "{} (consumer, feature_id, event_id, version, held, partition, record_offset, record_time, near_areas,
          versioned, dataset{})",
        tables.table("geoclaim_features"),
        if spares_ledger { ", loaded_at" } else { "" }
    );

    let ledger_target =
        tables.table("geoclaim_ledger") + " (consumer, event_id, feature_id, outcome)";
    let names = names_of(columns);
    let features = tables.table("features");
    let features_target = format!(
        "{features} (consumer, feature_id, event_id, version, occurred_at, geom, geom_z, properties, areas,
          body_sha256, clipped_to{names})"
    );

    let copy = async |target: &str| {
        let statement = format!("COPY {target} FROM STDIN (FORMAT binary)");
        transaction.copy_in::<_, Bytes>(&statement).await
    };
    let mut rows = CopyRows {
        loaded_at: spares_ledger.then_some(Timestamp::from_millis(now)),
        ..CopyRows::default()
    };
    let mut sink = pin!(copy(&features_target).await?);
    for part in indexes.chunks(PART_CHANGES) {
        rows.add(&changes_at(batch, part), settings, columns)?;
        sink.send(rows.features.take()).await?;
    }
    sink.send(rows.features.finish()).await?;
    sink.finish().await?;

    for (target, rows) in [(changes_target, rows.changes), (ledger_target, rows.ledger)] {
        if rows.is_empty() {
            continue;
        }
        let mut sink = pin!(copy(&target).await?);
        sink.send(rows.finish()).await?;
        sink.finish().await?;
    }

    transaction
        .batch_execute(&format!("SET LOCAL lock_timeout = '{lock_timeout}'"))
        .await?;
    Ok(rows.effects)
}

/// Rows of the three tables, and the effects of their changes.
#[derive(Default)]
struct CopyRows {
    /// Time of the transaction, if `loaded_at` of a last change replaces its row `applied` in the ledger.
    loaded_at: Option<Timestamp>,
    features: BinaryRows,
    changes: BinaryRows,
    ledger: BinaryRows,
    effects: Vec<Effect>,
}

impl CopyRows {
    /// Decides some changes as for features without a row, and appends their rows.
    fn add(
        &mut self,
        part: &[Change],
        settings: &BatchSettings<'_>,
        columns: &AttributeColumns,
    ) -> Result<(), Fault> {
        let consumer = settings.consumer;
        let encoded = EncodedBatch::prepare(part, settings.spool, settings.refused)?;
        let stored = vec![StoredRow::Absent; part.len()];
        let decision = overrule(
            part,
            settings.on_left,
            &HashSet::new(),
            &stored,
            &Default::default(),
            |index| encoded.flaw(index),
        );

        for (index, state) in decision.rows.values().filter_map(|row| row.state) {
            let change = &part[index];
            let to = &mut self.features;
            to.texts([consumer, &change.feature_id, &change.event_id]);
            to.integer(change.version);
            to.instant(change.occurred_at);
            add_state(to, state, encoded.wkb(index), columns);
            to.end_row();
        }

        let outcome_of = |key| decision.outcomes.get(&key).copied().unwrap_or(CLAIMED);
        for (id, (last, event)) in &decision.last_changes {
            let to = &mut self.changes;
            to.texts([consumer, id, event]);
            to.integer(last.history.versions.highest);
            to.boolean(last.is_held);
            to.small_integer(last.position.partition);
            to.integer(Some(last.position.offset));
            to.integer(last.position.timestamp.map(Timestamp::as_millis));
            to.printed(last.near_areas);
            to.boolean(last.history.versions.is_of_last);
            to.integer(settings.dataset());
            if let Some(now) = self.loaded_at {
                let is_applied = last.is_held && outcome_of((*event, *id)) == CLAIMED;
                to.instant(is_applied.then_some(now));
            }
            to.end_row();
        }

        for change in part {
            let event_id = &*change.event_id;
            let feature_id = &*change.feature_id;
            let outcome = outcome_of((event_id, feature_id));
            // The removal of a new feature removes nothing, so the ledger does not get it. Neither
            // does it get an applied event for which `loaded_at` stands.
            if change.state().is_none() || (self.loaded_at.is_some() && outcome == CLAIMED) {
                continue;
            }
            self.ledger.texts([consumer, event_id, feature_id, outcome]);
            self.ledger.end_row();
        }

        self.effects.extend(decision.effects);
        Ok(())
    }
}

/// Adds the columns from `geom` on.
fn add_state(
    to: &mut BinaryRows,
    state: &FeatureState,
    wkb: Option<&[u8]>,
    columns: &AttributeColumns,
) {
    // `geom` is always two-dimensional. `geom_z` is null unless the geometry has heights.
    if state.extent.has_z {
        let mut flat = state.clone();
        flat.extent.has_z = false;
        // Without a file, no error is possible.
        let spool = Spool {
            from_bytes: u64::MAX,
            ..Spool::default()
        };
        let flat_wkb = wkb::encode(&flat, &spool, |_| []).ok().flatten();
        to.geometry(flat_wkb.as_ref().map(|wkb| &*wkb.bytes));
        to.geometry(wkb);
    } else {
        to.geometry(wkb);
        to.geometry(None);
    }

    let properties = storable_properties(state);
    to.jsonb(properties.as_deref());
    to.text_array(state.areas.iter().map(|id| storable(id)));
    to.printed(state.body.claim().map(|claim| claim.digest));
    to.printed(state.clipped_to);

    let attributes = attributes(properties.as_deref());
    for (property, column) in columns.iter() {
        let attribute = attributes
            .get(property)
            .filter(|attribute| attribute.fits(column.kind));
        to.attribute(column.kind, attribute);
    }
}
