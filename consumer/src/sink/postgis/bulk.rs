//! Writes new features with `COPY`, for a load.
//!
//! The rows are those that [`write`](super::write) would leave, except that an applied event needs
//! [no row in the ledger](super::loaded). Nothing is locked beforehand: if another
//! writer adds one of the features meanwhile, a unique index makes `COPY` fail.

use std::{collections::HashSet, pin::pin};

use bytes::Bytes;
use futures_util::SinkExt as _;
use geoclaim_common::{Fault, Spool, Timestamp};
use tokio_postgres::{Error, Transaction};

use super::{
    binary_rows::BinaryRows,
    columns::type_of,
    decide::{CLAIMED, overrule},
    rows::{EncodedBatch, storable},
    settings::BatchSettings,
    statements::PreparedStatements,
};
use crate::sink::{
    Change, Effect, FeatureState,
    attributes::{AttributeColumns, attributes, quoted},
    overrule::StoredRow,
    tables::LayerTables,
    wkb,
};

/// Number of changes whose rows are sent at once. The server works on them while the next are encoded.
const PART_CHANGES: usize = 128;

/// Returns whether no feature of a batch has a row or a last change.
pub(super) async fn is_new(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    consumer: &str,
    batch: &[Change],
) -> Result<bool, Error> {
    // A load comes in the order of the ids, so most of them need no lookup.
    let has = |table: &str| {
        let table = tables.table(table);
        format!(
            "given.id <= (SELECT feature_id FROM {table} WHERE consumer = $1 ORDER BY feature_id DESC LIMIT 1)
             AND (SELECT true FROM {table} WHERE consumer = $1 AND feature_id = given.id)"
        )
    };
    let [row, last] = ["features", "geoclaim_features"].map(has);
    let find =
        format!("SELECT FROM unnest($2::text[]) AS given (id) WHERE {row} OR {last} LIMIT 1");
    // Without statistics, PostgreSQL would sort all rows to find the last id.
    let by_index = "SET LOCAL enable_sort = off; SET LOCAL jit = off";
    transaction.batch_execute(by_index).await?;
    let ids: Vec<&str> = batch.iter().map(|change| &*change.feature_id).collect();
    let found = transaction.query(&find, &[&consumer, &ids]).await?;
    let as_before = "SET LOCAL enable_sort TO DEFAULT; SET LOCAL jit TO DEFAULT";
    transaction.batch_execute(as_before).await?;
    Ok(found.is_empty())
}

/// Writes a batch for which [`is_new`] holds, and that has no large geometry. Returns its effects.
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
) -> Result<Vec<Effect>, BulkError> {
    let spares_ledger = record_loaded.is_some() && settings.binding.is_some();
    let changes = format!(
        "{} (consumer, feature_id, event_id, version, held, partition, record_offset, record_time, near_areas,
          versioned, dataset{})",
        tables.table("geoclaim_features"),
        if spares_ledger { ", loaded_at" } else { "" }
    );
    let ledger = tables.table("geoclaim_ledger") + " (consumer, event_id, feature_id, outcome)";
    let names = columns.iter().map(|(_, column)| quoted(&column.name));
    let names = String::from_iter(names.map(|name| format!(", {name}")));
    let features = tables.table("features");
    let probe = format!(
        "SELECT (extract(epoch FROM now()) * 1000)::int8, version, occurred_at, properties{names}
         FROM (SELECT) AS one LEFT JOIN {features} ON false"
    );
    let probe = transaction.query_one(&probe, &[]).await?;
    // PostgreSQL would read the bytes of a value as one of the type that a user has given the column.
    let declared = probe.columns()[1..].iter().map(|it| it.type_().name());
    let of_properties = columns.iter().map(|(_, column)| type_of(column.kind));
    if !declared.eq(["int8", "timestamptz", "jsonb"]
        .into_iter()
        .chain(of_properties))
    {
        return Err(BulkError::OtherTypes);
    }
    let features = format!(
        "{features} (consumer, feature_id, event_id, version, occurred_at, geom, geom_z, properties, areas,
          body_sha256, clipped_to{names})"
    );
    let copy = async |target: &str| {
        let statement = format!("COPY {target} FROM STDIN (FORMAT binary)");
        transaction.copy_in::<_, Bytes>(&statement).await
    };
    let mut rows = CopyRows {
        loaded_at: spares_ledger.then_some(Timestamp::from_millis(probe.try_get(0)?)),
        ..CopyRows::default()
    };
    let mut sink = pin!(copy(&features).await?);
    for part in batch.chunks(PART_CHANGES) {
        rows.add(part, settings, columns)
            .map_err(BulkError::Encoding)?;
        sink.send(rows.features.take()).await?;
    }
    sink.send(rows.features.finish()).await?;
    sink.finish().await?;
    for (target, rows) in [(changes, rows.changes), (ledger, rows.ledger)] {
        if rows.is_empty() {
            continue;
        }
        let mut sink = pin!(copy(&target).await?);
        sink.send(rows.finish()).await?;
        sink.finish().await?;
    }
    Ok(rows.effects)
}

pub(super) enum BulkError {
    Database(Error),
    Encoding(Fault),
    /// A user has changed the type of a column.
    OtherTypes,
}

impl From<Error> for BulkError {
    fn from(error: Error) -> Self {
        Self::Database(error)
    }
}

/// Rows of the three tables, and the effects of their changes.
#[derive(Default)]
struct CopyRows {
    /// Time of the transaction, if the last change of a feature stands for a row of the ledger that would say `applied`.
    loaded_at: Option<Timestamp>,
    features: BinaryRows,
    changes: BinaryRows,
    ledger: BinaryRows,
    effects: Vec<Effect>,
}

impl CopyRows {
    fn add(
        &mut self,
        part: &[Change],
        settings: &BatchSettings<'_>,
        columns: &AttributeColumns,
    ) -> Result<(), Fault> {
        let consumer = settings.consumer;
        let encoded = EncodedBatch::prepare(part, settings.spool, settings.refused)?;
        let (stored, flaw) = (vec![StoredRow::Absent; part.len()], |at| encoded.flaw(at));
        let decision = overrule(
            part,
            settings.on_left,
            &HashSet::new(),
            &stored,
            &Default::default(),
            flaw,
        );
        for (place, state) in decision.rows.values().filter_map(|row| row.state) {
            let (to, change) = (&mut self.features, &part[place]);
            to.texts([consumer, &change.feature_id, &change.event_id]);
            to.integer(change.version);
            to.instant(change.occurred_at);
            add_state(to, state, encoded.wkb(place), columns);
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
            to.integer(settings.binding.map(|binding| binding.dataset));
            if let Some(now) = self.loaded_at {
                to.instant((outcome_of((*event, *id)) == CLAIMED).then_some(now));
            }
            to.end_row();
        }
        for change in part {
            let key = (&*change.event_id, &*change.feature_id);
            let outcome = outcome_of(key);
            if self.loaded_at.is_some() && outcome == CLAIMED {
                continue;
            }
            self.ledger.texts([consumer, key.0, key.1, outcome]);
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
    if state.extent.has_z {
        let mut flat = state.clone();
        flat.extent.has_z = false;
        // Without a file, no error is possible.
        let spool = Spool {
            from_bytes: u64::MAX,
            ..Spool::default()
        };
        let flat = wkb::encode(&flat, &spool, |_| []).ok().flatten();
        to.geometry(flat.as_ref().map(|flat| &*flat.bytes));
        to.geometry(wkb);
    } else {
        to.geometry(wkb);
        to.geometry(None);
    }
    to.jsonb(state.properties());
    to.text_array(state.areas.iter().map(|id| storable(id)));
    to.printed(state.body.claim().map(|claim| claim.digest));
    to.printed(state.clipped_to);
    let attributes = attributes(state.properties());
    for (property, column) in columns.iter() {
        let attribute = attributes.get(property).filter(|it| it.fits(column.kind));
        to.attribute(column.kind, attribute.map(|attribute| &*attribute.text));
    }
}
