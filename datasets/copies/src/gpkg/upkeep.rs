//! Removes the spatial index of a layer in which many geometries change.
//!
//! Its triggers then cost more than a new index, which the same transaction builds at its end. So
//! readers, and a file whose writer is killed, have the old index or the new one.

use geoclaim_consumer::database::gpkg::{connection::LayerConnection, index};
use rusqlite::Result;

/// Number of rows that a new index takes in the time that the triggers need for one.
const TRIGGER_COST: u64 = 20;

/// Number of changed geometries from which their share is estimated.
const SAMPLE: u64 = 64;

/// Triggers, apart from those of spatial indexes and of GDAL.
const OWN_TRIGGERS: &str = "SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = {features_name} COLLATE NOCASE
  AND name NOT GLOB 'rtree_*' AND name NOT GLOB 'trigger_*_feature_count_*'";

/// Triggers and views that can use a spatial index.
const INDEX_USERS: &str = "SELECT 1 FROM sqlite_schema WHERE type IN ('trigger', 'view')
  AND name NOT GLOB 'rtree_*' AND instr(lower(sql), 'rtree_')";

/// Counts the geometries that one pass over the rows of a change writes or deletes.
pub(super) struct IndexUpkeep<'c> {
    connection: LayerConnection<'c>,
    /// Number of the rows of the pass.
    rows: u64,
    changed: u64,
    /// Number of the rows of the layer, as far as it matters.
    layer_rows: Option<u64>,
    is_decided: bool,
}

impl<'c> IndexUpkeep<'c> {
    pub(super) fn new(connection: LayerConnection<'c>, rows: u64) -> Self {
        Self {
            connection,
            rows,
            changed: 0,
            layer_rows: None,
            is_decided: false,
        }
    }

    /// Counts a changed geometry. The pass has `seen` so many rows, with this one.
    pub(super) fn count(&mut self, seen: u64) -> Result<()> {
        self.changed += 1;
        if self.is_decided || self.changed < SAMPLE {
            return Ok(());
        }
        let expected = self.changed.saturating_mul(self.rows) / seen.max(1);
        if TRIGGER_COST * expected <= self.layer_rows()? {
            return Ok(());
        }

        self.is_decided = true;
        let has = |query| self.connection.prepare_cached(query)?.exists([]);
        let is_needed = has(OWN_TRIGGERS)? && has(INDEX_USERS)?;
        if !is_needed && index::exists(self.connection)? {
            index::remove(self.connection)?;
        }
        Ok(())
    }

    /// Counts the rows of the layer up to a limit, which keeps a small change from reading a large layer.
    fn layer_rows(&mut self) -> Result<u64> {
        const COUNT: &str = "SELECT count(*) FROM (SELECT 1 FROM {geoclaim_rows} LIMIT ?1)";
        if let Some(count) = self.layer_rows {
            return Ok(count);
        }
        let limit = (TRIGGER_COST * self.rows).cast_signed();
        let count: i64 = self
            .connection
            .query_row(COUNT, [limit], |row| row.get(0))?;
        Ok(*self.layer_rows.insert(count.unsigned_abs()))
    }
}
