//! Statements that read and write a batch, and the connection on which they are prepared.

use std::sync::Arc;

use geoclaim_common::{Fault, plumbing::TransactionClient};
use tokio::sync::OwnedMappedMutexGuard;
use tokio_postgres::{Error, Statement, Transaction};

use super::{
    columns::{self, RefusedChanges},
    fence::Fence,
    loaded,
    pool::TakenClient,
    schema, upload,
};
use crate::{
    postgres::fault_of,
    sink::{
        Change,
        attributes::{AttributeColumns, quoted},
        tables::LayerTables,
    },
};

/// Connection with its prepared statements.
#[derive(Debug)]
pub(super) struct PreparedConnection {
    pub(super) client: TakenClient,
    pub(super) prepared: OwnedMappedMutexGuard<Option<PreparedStatements>, PreparedStatements>,
}

impl PreparedConnection {
    /// Adds the columns that the properties of a batch need. Returns the changes that the server
    /// refuses; `None` if the columns were right.
    pub(super) async fn fit(&mut self, batch: &[Change]) -> Result<Option<RefusedChanges>, Fault> {
        let tables = &self.prepared.tables;
        let (columns, refused) =
            columns::fit(&mut self.client, tables, &self.prepared.columns, batch).await?;

        let has_changed = !columns.is_same(&self.prepared.columns);
        if has_changed {
            let sql = write_into(tables, &columns, false);
            let transaction = self.client.transaction().await.map_err(fault_of)?;
            self.prepared.write = transaction.prepare(&sql).await.map_err(fault_of)?;
            transaction.commit().await.map_err(fault_of)?;
        }
        self.prepared.columns = columns;
        self.prepared.leaves_gaps = !refused.is_empty();
        Ok((has_changed || self.prepared.leaves_gaps).then_some(refused))
    }
}

/// Prepared statements of a connection.
#[derive(Debug)]
pub(super) struct PreparedStatements {
    /// `None` if a load must write the ledger of this layer.
    pub(super) record_loaded: Option<Statement>,
    /// Inserts events into the ledger, and returns those that were new.
    pub(super) claim: Statement,
    /// Gives new features an empty last change, so that `lock` finds a row for each.
    pub(super) enter: Statement,
    /// Locks and reads the last changes.
    pub(super) lock: Statement,
    /// Stores last changes.
    pub(super) keep: Statement,
    /// Deletes the rows of features.
    pub(super) remove: Statement,
    /// Inserts or replaces the rows of features.
    pub(super) write: Statement,
    /// Sets `left_at`.
    pub(super) mark: Statement,
    /// Updates the column `areas`.
    pub(super) areas: Statement,
    /// Stores outcomes in the ledger.
    pub(super) outcome: Statement,
    /// Reads for each event the last change of its feature, and whether the ledger has the event.
    pub(super) recorded: Statement,
    /// Locks the last changes without reading them.
    pub(super) hold: Statement,
    /// Reads for each feature whether its row has `left_at`; null without a row.
    pub(super) marks: Statement,
    /// Lists the datasets of which a consumer has a copy.
    pub(super) datasets: Statement,
    pub(super) fence: Fence,
    pub(super) tables: Arc<LayerTables>,
    /// Attribute columns that `write` fills.
    pub(super) columns: AttributeColumns,
    /// Whether these columns cannot hold all properties of the next batch.
    pub(super) leaves_gaps: bool,
}

// These statements find rows by key and avoid joins. PostgreSQL keeps the plan of a prepared
// statement as long as the connection lives. A plan made for small tables would read whole tables
// for every later batch. Updates of existing rows are therefore written as inserts with ON CONFLICT
// DO UPDATE.
const CLAIM: &str = "INSERT INTO {geoclaim_ledger} (consumer, event_id, feature_id, outcome)
  SELECT $1, event_id, feature_id, $4 FROM unnest($2::text[], $3::text[]) AS given (event_id, feature_id)
  ON CONFLICT (consumer, event_id, feature_id) DO NOTHING RETURNING event_id, feature_id";

const ENTER: &str = "INSERT INTO {geoclaim_features} (consumer, feature_id)
  SELECT $1, feature_id FROM unnest($2::text[]) AS given (feature_id) ON CONFLICT (consumer, feature_id) DO NOTHING";

const LOCK: &str = "SELECT feature.* FROM unnest($2::text[]) AS given (feature_id) CROSS JOIN LATERAL (
  SELECT event_id, version, versioned, earlier, held, partition, record_offset, record_time, near_areas,
    (SELECT clipped_to FROM {features} WHERE consumer = $1 AND feature_id = given.feature_id), feature_id
  FROM {geoclaim_features} WHERE consumer = $1 AND feature_id = given.feature_id FOR UPDATE) AS feature";

const KEEP: &str = "INSERT INTO {geoclaim_features}
    (consumer, feature_id, event_id, version, held, partition, record_offset, record_time, near_areas, versioned, earlier,
      dataset)
  SELECT $1, given.*, $12::bigint FROM unnest($2::text[], $3::text[], $4::bigint[], $5::boolean[], $6::integer[], $7::bigint[], $8::bigint[],
    $9::text[], $10::boolean[], $11::bytea[]) AS given
  ON CONFLICT (consumer, feature_id) DO UPDATE SET event_id = excluded.event_id, version = excluded.version,
    held = excluded.held, partition = excluded.partition, record_offset = excluded.record_offset,
    record_time = excluded.record_time, near_areas = excluded.near_areas, versioned = excluded.versioned,
    earlier = excluded.earlier, dataset = excluded.dataset";

/// Begins with the columns of `LOCK`. `OFFSET 0` keeps the subquery a lookup by key.
const RECORDED: &str = "SELECT feature.*,
    (SELECT true FROM {geoclaim_ledger} WHERE consumer = $1 AND event_id = given.event_id AND feature_id = given.feature_id)
      IS TRUE AS is_recorded
  FROM unnest($2::text[], $3::text[]) WITH ORDINALITY AS given (event_id, feature_id, number) LEFT JOIN LATERAL (
    SELECT event_id, version, versioned, earlier, held, partition, record_offset, record_time, near_areas, NULL::text
    FROM {geoclaim_features} WHERE consumer = $1 AND feature_id = given.feature_id OFFSET 0) AS feature ON true
  ORDER BY number";

const REMOVE: &str = "DELETE FROM {features} WHERE consumer = $1 AND feature_id = ANY ($2)";

/// Locks the last changes like `ENTER` and `LOCK` together, without reading them.
const HOLD: &str = "INSERT INTO {geoclaim_features} (consumer, feature_id)
  SELECT $1, feature_id FROM unnest($2::text[]) AS given (feature_id)
  ON CONFLICT (consumer, feature_id) DO UPDATE SET held = false WHERE false";

const MARKS: &str = "SELECT (SELECT left_at IS NOT NULL FROM {features} WHERE consumer = $1 AND feature_id = given.feature_id)
  FROM unnest($2::text[]) WITH ORDINALITY AS given (feature_id, number) ORDER BY number";

const DATASETS: &str = "SELECT dataset FROM {geoclaim_copies} WHERE consumer = $1";

/// Returns the rows of the parameters as the table `given`. With `has_pieces`, some geometries were
/// [uploaded](upload).
fn given(has_pieces: bool) -> String {
    let wkb = if has_pieces {
        format!("coalesce(wkb, {})", upload::JOINED)
    } else {
        "wkb".to_owned()
    };
    // OFFSET 0 prevents PostgreSQL from building each geometry twice.
    format!(
        "(SELECT *, ST_GeomFromWKB({wkb}, 4326) AS made, attributes::jsonb AS members
    FROM unnest($2::text[], $3::bytea[], $4::boolean[], $5::text[], $6::text[], $7::text[], $8::bigint[], $9::bigint[],
      $10::text[], $11::boolean[], $12::text[], $13::text[]) WITH ORDINALITY
      AS given (feature_id, wkb, has_z, properties, areas, event_id, version, occurred_at, body_sha256, has_left, clipped_to,
        attributes, number) OFFSET 0) AS given"
    )
}

/// Values of `geom`, `geom_z`, `areas`, `event_id`, `body_sha256` and `clipped_to`.
const VALUES: &str = "ST_Force2D(given.made), CASE WHEN given.has_z THEN given.made END,
    ARRAY (SELECT jsonb_array_elements_text(given.areas::jsonb)), given.event_id, given.body_sha256, given.clipped_to";

/// Value of `occurred_at`.
const TIME: &str = "to_timestamp(given.occurred_at / 1000.0)";

/// Returns the query whether each row has the values that [`write_into`] would write; null without a
/// row.
pub(super) fn compare_with(
    tables: &LayerTables,
    columns: &AttributeColumns,
    has_pieces: bool,
) -> String {
    let features = tables.table("features");
    let mut attributes = String::new();
    for (property, column) in columns.iter() {
        let name = quoted(&column.name);
        let value = columns::expression(column);
        // A column that was filled or widened from `properties` has the value as jsonb prints it.
        attributes += &format!(
            " AND (stored.{name} IS NOT DISTINCT FROM {value} OR stored.{name}::text = stored.properties ->> {})",
            columns::literal(property)
        );
    }

    // As jsonb, 1.0 equals 1.00. A row keeps the highest version when a state has none. It can
    // have any of the times of an event that is sent again.
    format!(
        "SELECT (SELECT ((stored.geom, stored.geom_z, stored.areas, stored.event_id,
        stored.body_sha256, stored.clipped_to) IS NOT DISTINCT FROM ({VALUES})
      AND stored.properties::text IS NOT DISTINCT FROM given.properties::jsonb::text AND stored.left_at IS NULL
      AND (stored.occurred_at IS NULL) = (given.occurred_at IS NULL)
      AND (given.version IS NULL OR stored.version = given.version){attributes}) IS TRUE
    FROM {features} AS stored WHERE stored.consumer = $1 AND stored.feature_id = given.feature_id)
  FROM {} ORDER BY given.number",
        given(has_pieces)
    )
}

/// Returns the statement that inserts or replaces features, with all their attribute columns.
pub(super) fn write_into(
    tables: &LayerTables,
    columns: &AttributeColumns,
    has_pieces: bool,
) -> String {
    let features = tables.table("features");
    let mut names = String::new();
    let mut values = String::new();
    let mut updates = String::new();
    for (_, column) in columns.iter() {
        let name = quoted(&column.name);
        names += &format!(", {name}");
        values += &format!(", {}", columns::expression(column));
        updates += &format!(", {name} = excluded.{name}");
    }

    let given = given(has_pieces);
    format!(
        "INSERT INTO {features} AS feature
    (consumer, feature_id, geom, geom_z, areas, event_id, body_sha256, clipped_to, occurred_at, properties, version,
      left_at{names})
  SELECT $1, feature_id, {VALUES}, {TIME}, properties::jsonb, version, CASE WHEN has_left THEN now() END{values}
  FROM {given}
  ON CONFLICT (consumer, feature_id) DO UPDATE SET geom = excluded.geom, geom_z = excluded.geom_z,
    properties = excluded.properties, areas = excluded.areas, event_id = excluded.event_id,
    version = excluded.version, occurred_at = excluded.occurred_at,
    body_sha256 = excluded.body_sha256, left_at = excluded.left_at, clipped_to = excluded.clipped_to{updates}"
    )
}

const MARK: &str = "UPDATE {features} SET left_at = now() WHERE consumer = $1 AND feature_id = ANY ($2) AND left_at IS NULL";

const AREAS: &str = "UPDATE {features} AS feature SET areas = given.areas
  FROM (SELECT feature_id, ARRAY (SELECT jsonb_array_elements_text(areas::jsonb)) AS areas
    FROM unnest($2::text[], $3::text[]) AS given (feature_id, areas)) AS given
  WHERE feature.consumer = $1 AND feature.feature_id = given.feature_id AND feature.areas <> given.areas";

const OUTCOME: &str = "INSERT INTO {geoclaim_ledger} (consumer, event_id, feature_id, outcome)
  SELECT $1, event_id, feature_id, outcome FROM unnest($2::text[], $3::text[], $4::text[]) AS given (event_id, feature_id, outcome)
  ON CONFLICT (consumer, event_id, feature_id) DO UPDATE SET outcome = excluded.outcome";

impl PreparedStatements {
    /// Prepares the statements in a transaction of their own. The tables must exist.
    pub(super) async fn new(
        client: &mut TransactionClient,
        tables: &Arc<LayerTables>,
    ) -> Result<Self, Fault> {
        let unusable = |error| schema::unusable(tables, &error);
        let transaction = client.transaction().await.map_err(unusable)?;
        let prepared = Self::prepare(&transaction, tables)
            .await
            .map_err(unusable)?;
        transaction.commit().await.map_err(unusable)?;
        Ok(prepared)
    }

    pub(super) async fn prepare(
        transaction: &Transaction<'_>,
        tables: &Arc<LayerTables>,
    ) -> Result<Self, Error> {
        let columns = columns::load(transaction, tables).await?;
        let prepare = |sql| async move { transaction.prepare(&tables.sql(sql)).await };
        let write = write_into(tables, &columns, false);
        let record_loaded = loaded::prepare_recording(transaction, tables).await?;
        let mut keep = tables.sql(KEEP).to_string();
        // A batch first moves the events of a load to the ledger, so `loaded_at` no longer stands
        // for an entry.
        if record_loaded.is_some() {
            keep += ", loaded_at = NULL";
        }

        Ok(Self {
            record_loaded,
            claim: prepare(CLAIM).await?,
            enter: prepare(ENTER).await?,
            lock: prepare(LOCK).await?,
            keep: transaction.prepare(&keep).await?,
            remove: prepare(REMOVE).await?,
            write: transaction.prepare(&write).await?,
            mark: prepare(MARK).await?,
            areas: prepare(AREAS).await?,
            outcome: prepare(OUTCOME).await?,
            recorded: prepare(RECORDED).await?,
            hold: prepare(HOLD).await?,
            marks: prepare(MARKS).await?,
            datasets: prepare(DATASETS).await?,
            fence: Fence::prepare(transaction, tables).await?,
            tables: Arc::clone(tables),
            columns,
            leaves_gaps: false,
        })
    }
}
