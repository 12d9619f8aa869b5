//! Writes a batch in one transaction, with a small fixed number of round trips.
//!
//! The isolation level is READ COMMITTED. The transaction first claims the events in the ledger, in
//! order of their ids. A duplicate on another connection waits there until this transaction ends,
//! and then finds its event recorded. After that, the transaction locks the rows of the features,
//! also in order, so that two batches cannot deadlock.

use std::collections::{BTreeSet, HashMap, HashSet};

use geoclaim_common::{Fault, Spool, Timestamp, stream::LogPosition};
use tokio_postgres::{Client, Row, Statement, Transaction, types::ToSql};

use super::{
    PostgisHook, columns,
    decide::{BatchRows, CLAIMED, EventOfFeature, decide},
    rows::{EncodedBatch, LastChanges},
    upload,
};
use crate::{
    areas::AreaSetDigest,
    feature_index::hash,
    postgres::{cannot, fault_of},
    sink::{
        Change, Effect, MatchedEnvelope, OnLeft,
        attributes::{AttributeColumns, quoted},
        order::{LastChange, is_settled},
    },
};

/// Connection with its prepared statements.
#[derive(Debug)]
pub(super) struct PreparedConnection {
    pub(super) client: Client,
    pub(super) prepared: PreparedStatements,
}

impl PreparedConnection {
    /// Prepares the statements. The tables must exist.
    pub(super) async fn ready(client: Client) -> Result<Self, Fault> {
        let unusable = |error| cannot("use the tables", &error);
        let columns = columns::load(&client).await.map_err(unusable)?;
        let prepared = PreparedStatements::on(&client, columns).await;
        Ok(Self {
            prepared: prepared.map_err(unusable)?,
            client,
        })
    }

    /// Adds the columns that the properties of a batch need.
    pub(super) async fn fit(&mut self, batch: &[Change]) -> Result<(), Fault> {
        let columns = columns::fit(&mut self.client, &self.prepared.columns, batch).await?;
        if !columns.is_same(&self.prepared.columns) {
            let write = self.client.prepare(&write_into(&columns, WKB)).await;
            self.prepared.write = write.map_err(fault_of)?;
        }
        self.prepared.columns = columns;
        Ok(())
    }

    pub(super) fn is_open(&self) -> bool {
        !self.client.is_closed()
    }
}

/// Prepared statements of a connection.
#[derive(Debug)]
pub(super) struct PreparedStatements {
    claim: Statement,
    enter: Statement,
    lock: Statement,
    keep: Statement,
    remove: Statement,
    write: Statement,
    mark: Statement,
    areas: Statement,
    outcome: Statement,
    recorded: Statement,
    /// Attribute columns that `write` fills.
    columns: AttributeColumns,
}

/// Expression for a geometry that is a parameter.
const WKB: &str = "wkb";

// These statements find rows by key and avoid joins. PostgreSQL keeps the plan of a prepared
// statement as long as the connection lives. A plan made for small tables would read whole tables
// for every later batch. Updates of existing rows are therefore written as inserts with ON CONFLICT
// DO UPDATE.
const CLAIM: &str = "INSERT INTO geoclaim_ledger (consumer, event_id, feature_id, outcome)
  SELECT $1, event_id, feature_id, $4 FROM unnest($2::text[], $3::text[]) AS given (event_id, feature_id)
  ON CONFLICT (consumer, event_id, feature_id) DO NOTHING RETURNING event_id, feature_id";

const ENTER: &str = "INSERT INTO geoclaim_features (consumer, feature_id)
  SELECT $1, feature_id FROM unnest($2::text[]) AS given (feature_id) ON CONFLICT (consumer, feature_id) DO NOTHING";

const LOCK: &str = "SELECT feature.* FROM unnest($2::text[]) AS given (feature_id) CROSS JOIN LATERAL (
  SELECT feature_id, event_id, version, held, partition, record_offset, record_time, near_areas, versioned,
    (SELECT clipped_to FROM features WHERE consumer = $1 AND feature_id = given.feature_id) FROM geoclaim_features
  WHERE consumer = $1 AND feature_id = given.feature_id FOR UPDATE) AS feature";

const KEEP: &str = "INSERT INTO geoclaim_features
    (consumer, feature_id, event_id, version, held, partition, record_offset, record_time, near_areas, versioned)
  SELECT $1, given.* FROM unnest($2::text[], $3::text[], $4::bigint[], $5::boolean[], $6::integer[], $7::bigint[], $8::bigint[],
    $9::text[], $10::boolean[]) AS given
  ON CONFLICT (consumer, feature_id) DO UPDATE SET event_id = excluded.event_id, version = excluded.version,
    held = excluded.held, partition = excluded.partition, record_offset = excluded.record_offset,
    record_time = excluded.record_time, near_areas = excluded.near_areas, versioned = excluded.versioned";

const RECORDED: &str = "SELECT
    (SELECT true FROM geoclaim_ledger WHERE consumer = $1 AND event_id = given.event_id AND feature_id = given.feature_id),
    (SELECT event_id FROM geoclaim_features WHERE consumer = $1 AND feature_id = given.feature_id),
    (SELECT near_areas FROM geoclaim_features WHERE consumer = $1 AND feature_id = given.feature_id)
  FROM unnest($2::text[], $3::text[]) WITH ORDINALITY AS given (event_id, feature_id, number) ORDER BY number";

const REMOVE: &str = "DELETE FROM features WHERE consumer = $1 AND feature_id = ANY ($2)";

/// Returns the statement that inserts or replaces features, with all their attribute columns. `wkb`
/// is the expression for the geometry.
fn write_into(columns: &AttributeColumns, wkb: &str) -> String {
    let mut names = String::new();
    let mut values = String::new();
    let mut updates = String::new();
    for (_, column) in columns.iter() {
        let name = quoted(&column.name);
        names += &format!(", {name}");
        values += &format!(", {}", columns::expression(column));
        updates += &format!(", {name} = excluded.{name}");
    }
    // OFFSET 0 prevents PostgreSQL from building each geometry twice.
    format!(
        "INSERT INTO features AS feature
    (consumer, feature_id, geom, geom_z, properties, areas, event_id, version, occurred_at, body_sha256, left_at,
      clipped_to{names})
  SELECT $1, feature_id, ST_Force2D(made), CASE WHEN has_z THEN made END, properties::jsonb,
    ARRAY (SELECT jsonb_array_elements_text(areas::jsonb)), event_id, version,
    to_timestamp(occurred_at / 1000.0), body_sha256, CASE WHEN has_left THEN now() END, clipped_to{values}
  FROM (SELECT *, ST_GeomFromWKB({wkb}, 4326) AS made, attributes::jsonb AS members
    FROM unnest($2::text[], $3::bytea[], $4::boolean[], $5::text[], $6::text[], $7::text[], $8::bigint[], $9::bigint[],
      $10::text[], $11::boolean[], $12::text[], $13::text[])
      AS given (feature_id, wkb, has_z, properties, areas, event_id, version, occurred_at, body_sha256, has_left, clipped_to,
        attributes) OFFSET 0) AS given
  ON CONFLICT (consumer, feature_id) DO UPDATE SET geom = excluded.geom, geom_z = excluded.geom_z,
    properties = excluded.properties, areas = excluded.areas, event_id = excluded.event_id,
    version = excluded.version, occurred_at = excluded.occurred_at,
    body_sha256 = excluded.body_sha256, left_at = excluded.left_at, clipped_to = excluded.clipped_to{updates}"
    )
}

const MARK: &str = "UPDATE features SET left_at = now() WHERE consumer = $1 AND feature_id = ANY ($2) AND left_at IS NULL";

const AREAS: &str = "UPDATE features AS feature SET areas = given.areas
  FROM (SELECT feature_id, ARRAY (SELECT jsonb_array_elements_text(areas::jsonb)) AS areas
    FROM unnest($2::text[], $3::text[]) AS given (feature_id, areas)) AS given
  WHERE feature.consumer = $1 AND feature.feature_id = given.feature_id AND feature.areas <> given.areas";

const OUTCOME: &str = "INSERT INTO geoclaim_ledger (consumer, event_id, feature_id, outcome)
  SELECT $1, event_id, feature_id, outcome FROM unnest($2::text[], $3::text[], $4::text[]) AS given (event_id, feature_id, outcome)
  ON CONFLICT (consumer, event_id, feature_id) DO UPDATE SET outcome = excluded.outcome";

impl PreparedStatements {
    pub(super) async fn on(
        client: &Client,
        columns: AttributeColumns,
    ) -> Result<Self, tokio_postgres::Error> {
        let prepare = |sql| client.prepare(sql);
        let write = write_into(&columns, WKB);
        Ok(Self {
            claim: prepare(CLAIM).await?,
            enter: prepare(ENTER).await?,
            lock: prepare(LOCK).await?,
            keep: prepare(KEEP).await?,
            remove: prepare(REMOVE).await?,
            write: prepare(&write).await?,
            mark: prepare(MARK).await?,
            areas: prepare(AREAS).await?,
            outcome: prepare(OUTCOME).await?,
            recorded: prepare(RECORDED).await?,
            columns,
        })
    }
}

/// Settings of one batch.
pub(super) struct BatchSettings<'a> {
    pub(super) consumer: &'a str,
    pub(super) on_left: OnLeft,
    pub(super) statements: Option<&'a dyn PostgisHook>,
    /// Temporary files of large geometries.
    pub(super) spool: &'a Spool,
    /// Reason why the states of the batch cannot be stored, if an earlier attempt has found one.
    pub(super) refused: Option<&'a str>,
}

/// Applies a batch.
///
/// # Errors
/// Nothing was applied. If the connection ends before COMMIT is answered, the outcome is unknown.
pub(super) async fn apply(
    client: &mut Client,
    prepared: &PreparedStatements,
    applying: &BatchSettings<'_>,
    batch: &[Change],
) -> Result<Vec<Effect>, Fault> {
    let transaction = client.transaction().await.map_err(fault_of)?;
    let (recorded, last_changes) = claim(&transaction, prepared, applying.consumer, batch)
        .await
        .map_err(fault_of)?;
    let written = EncodedBatch::prepare(batch, applying.spool)?;
    let decision = decide(batch, applying.on_left, recorded, last_changes, |place| {
        applying
            .refused
            .map(str::to_owned)
            .or_else(|| written.flaw(place))
    });
    write(
        &transaction,
        prepared,
        applying.consumer,
        &decision,
        &written,
    )
    .await
    .map_err(fault_of)?;
    let effects = decision.effects;
    if let Some(statements) = applying.statements {
        statements.run(&transaction, batch, &effects).await?;
    }
    transaction.commit().await.map_err(fault_of)?;
    Ok(effects)
}

/// Claims the events and locks the features. Returns the changes, by event and feature, that were
/// recorded before, and the last change of each feature.
async fn claim(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    consumer: &str,
    batch: &[Change],
) -> Result<(HashSet<EventOfFeature>, HashMap<String, LastChange>), tokio_postgres::Error> {
    let changes: BTreeSet<(&str, &str)> = batch
        .iter()
        .map(|change| (&*change.event_id, &*change.feature_id))
        .collect();
    let (events, of): (Vec<&str>, Vec<&str>) = changes.iter().copied().unzip();
    let ids: BTreeSet<&str> = batch.iter().map(|change| &*change.feature_id).collect();
    let ids: Vec<&str> = ids.into_iter().collect();
    let claiming: [&(dyn ToSql + Sync); 4] = [&consumer, &events, &of, &CLAIMED];
    let locking: [&(dyn ToSql + Sync); 2] = [&consumer, &ids];
    // Sent together, executed in this order.
    let (claimed, _, locked) = futures_util::try_join!(
        transaction.query(&prepared.claim, &claiming),
        transaction.execute(&prepared.enter, &locking),
        transaction.query(&prepared.lock, &locking),
    )?;
    let claimed = claimed
        .iter()
        .map(|row| Ok((row.try_get(0)?, row.try_get(1)?)));
    let claimed: HashSet<(&str, &str)> = claimed.collect::<Result<_, tokio_postgres::Error>>()?;
    let recorded = changes.iter().filter(|change| !claimed.contains(*change));
    let recorded = recorded
        .map(|(event, feature)| ((*event).to_owned(), (*feature).to_owned()))
        .collect();
    let mut last_changes = HashMap::new();
    for row in &locked {
        if let Some(last_change) = standing_of(row)? {
            last_changes.insert(row.try_get(0)?, last_change);
        }
    }
    Ok((recorded, last_changes))
}

/// Reads the last change of a feature; `None` for a row that `ENTER` has just created.
fn standing_of(row: &Row) -> Result<Option<LastChange>, tokio_postgres::Error> {
    let Some(event) = row.try_get::<_, Option<&str>>(1)? else {
        return Ok(None);
    };
    let timestamp = row
        .try_get::<_, Option<i64>>(6)?
        .map(Timestamp::from_millis);
    let position = LogPosition {
        partition: row.try_get(4)?,
        offset: row.try_get(5)?,
        timestamp,
    };
    Ok(Some(LastChange {
        event: hash(event),
        version: row.try_get(2)?,
        position,
        is_held: row.try_get(3)?,
        near_areas: digest_of(row, 7)?,
        is_versioned: row.try_get(8)?,
        clipped_to: digest_of(row, 9)?,
    }))
}

fn digest_of(row: &Row, column: usize) -> Result<Option<AreaSetDigest>, tokio_postgres::Error> {
    let digest: Option<&str> = row.try_get(column)?;
    Ok(digest.and_then(|digest| digest.parse().ok()))
}

/// Returns for each event whether the ledger has it and its body would change nothing.
pub(super) async fn has_applied(
    PreparedConnection { client, prepared }: &PreparedConnection,
    consumer: &str,
    events: &[MatchedEnvelope],
) -> Result<Vec<bool>, tokio_postgres::Error> {
    let envelopes = events.iter().map(|event| &event.envelope);
    let (ids, features): (Vec<&str>, Vec<&str>) = envelopes
        .map(|envelope| (&*envelope.event_id, &*envelope.feature_id))
        .unzip();
    let rows = client
        .query(&prepared.recorded, &[&consumer, &ids, &features])
        .await?;
    let has_applied = |(event, row): (&MatchedEnvelope, &Row)| {
        let is_recorded = row.try_get::<_, Option<bool>>(0)?.is_some();
        let last = match row.try_get::<_, Option<&str>>(1)? {
            Some(last) => Some((hash(last), digest_of(row, 2)?)),
            None => None,
        };
        Ok(is_recorded && is_settled(event, last))
    };
    events.iter().zip(&rows).map(has_applied).collect()
}

/// Writes the decided rows. Each kind of row takes one statement, and all statements are sent
/// together.
async fn write(
    transaction: &Transaction<'_>,
    prepared: &PreparedStatements,
    consumer: &str,
    decision: &BatchRows<'_>,
    written: &EncodedBatch<'_>,
) -> Result<(), tokio_postgres::Error> {
    let kept = LastChanges::of(&decision.last_changes);
    let rows = written.columns(decision, &prepared.columns);
    upload::send(transaction, &rows.large).await?;
    let with_pieces = match rows.large.is_empty() {
        true => None,
        false => {
            let wkb = format!("coalesce({WKB}, {})", upload::JOINED);
            Some(
                transaction
                    .prepare(&write_into(&prepared.columns, &wkb))
                    .await?,
            )
        }
    };
    let (events, outcomes): (Vec<_>, Vec<&str>) = decision.outcomes.iter().unzip();
    let (events, of): (Vec<&str>, Vec<&str>) = events.into_iter().copied().unzip();
    let run = async |statement: &Statement, count: usize, parameters: &[&(dyn ToSql + Sync)]| {
        if count > 0 {
            transaction.execute(statement, parameters).await.map(drop)
        } else {
            Ok(())
        }
    };
    let keep: [&(dyn ToSql + Sync); 10] = [
        &consumer,
        &kept.features,
        &kept.events,
        &kept.versions,
        &kept.held,
        &kept.partitions,
        &kept.offsets,
        &kept.times,
        &kept.near_areas,
        &kept.versioned,
    ];
    let columns: [&(dyn ToSql + Sync); 13] = [
        &consumer,
        &rows.features,
        &rows.wkbs,
        &rows.has_z,
        &rows.properties,
        &rows.areas,
        &rows.events,
        &rows.versions,
        &rows.occurred,
        &rows.digests,
        &rows.left,
        &rows.clipped_to,
        &rows.attributes,
    ];
    let remove: [&(dyn ToSql + Sync); 2] = [&consumer, &rows.removed];
    let mark: [&(dyn ToSql + Sync); 2] = [&consumer, &rows.marked];
    let areas: [&(dyn ToSql + Sync); 3] = [&consumer, &rows.renewed, &rows.renewed_areas];
    let outcome: [&(dyn ToSql + Sync); 4] = [&consumer, &events, &of, &outcomes];
    futures_util::try_join!(
        run(&prepared.keep, kept.features.len(), &keep),
        run(&prepared.remove, rows.removed.len(), &remove),
        run(
            with_pieces.as_ref().unwrap_or(&prepared.write),
            rows.features.len(),
            &columns
        ),
        run(&prepared.mark, rows.marked.len(), &mark),
        run(&prepared.areas, rows.renewed.len(), &areas),
        run(&prepared.outcome, events.len(), &outcome),
    )?;
    Ok(())
}
