//! Recognises a renamed table, so that its layer keeps the user's columns and selection.
//!
//! A release does not record a renaming: one table leaves, and another comes with the same rows.

use std::collections::HashSet;

use geoclaim_common::Fault;
use geoclaim_copies::TableRow;
use geoclaim_shard::plumbing::Worker;

use super::{PullJob, group::ExistingLayer};
use crate::release::{Release, ReleaseFiles, ReleasedTable};

/// Most rows of a layer that are sought in a new table.
const SAMPLE_ROWS: usize = 100_000;

impl PullJob {
    /// Finds the customised layers whose table has left the release, and has exactly one likely successor
    /// among the new `tables`. Returns each such layer with the name of that successor.
    pub(super) async fn predecessors(
        &self,
        tables: &[&str],
        existing: &[ExistingLayer],
        files: &ReleaseFiles,
        release: &Release,
    ) -> Result<Vec<(String, ExistingLayer)>, Fault> {
        let mut new_tables: Vec<&ReleasedTable> = tables
            .iter()
            .filter(|name| existing.iter().all(|layer| layer.table() != **name))
            .filter_map(|name| release.table(name))
            .collect();

        let mut predecessors = Vec::new();
        for layer in existing {
            let has_left =
                layer.metadata.dataset == release.dataset && release.table(layer.table()).is_none();
            if !has_left || !layer.is_customised() || layer.status.is_missing {
                continue;
            }

            let mut candidates = Vec::new();
            for table in &new_tables {
                if self.has_rows_of(layer, table, files).await? {
                    candidates.push(*table);
                }
            }
            let has_same_rows = !candidates.is_empty();
            // The only table of a dataset has no name to compare, and can come from another format afterwards.
            if !has_same_rows && (layer.table().is_empty() || !release.has_names()) {
                candidates.extend(
                    new_tables
                        .iter()
                        .copied()
                        .filter(|table| has_columns_of(layer, table)),
                );
            }

            if let [table] = candidates[..] {
                new_tables.retain(|other| other.name != table.name);
                let layer = ExistingLayer {
                    is_same_table: has_same_rows,
                    ..layer.clone()
                };
                predecessors.push((table.name.clone(), layer));
            }
        }
        Ok(predecessors)
    }

    /// Returns whether a table has more than half of the rows of a layer, with their ids and values.
    async fn has_rows_of(
        &self,
        layer: &ExistingLayer,
        table: &ReleasedTable,
        files: &ReleaseFiles,
    ) -> Result<bool, Fault> {
        let Ok(areas) = table.areas_for(layer.metadata.areas().as_ref()) else {
            return Ok(false);
        };
        if !has_columns_of(layer, table) {
            return Ok(false);
        }

        let place = self.place()?;
        let name = layer.status.layer.clone();
        let salt = layer.metadata.salt();
        let table = table.clone();
        let files = files.clone();
        Worker::run(&self.progress, move |worker| {
            let mut unmatched = HashSet::new();
            place.each_digest(&name, &mut |_, digest| {
                if unmatched.len() < SAMPLE_ROWS {
                    // The layer stores each digest XORed with the salt.
                    unmatched.insert(digest ^ salt);
                }
                Ok(())
            })?;
            let sample_size = unmatched.len();

            for rows in files.scan(&table, worker).within(areas.as_ref()).sorted()? {
                let rows = rows?()?;
                for digest in (0..rows.len()).filter_map(|row| rows.digest(row)) {
                    unmatched.remove(&TableRow::short_digest(digest));
                }
            }
            Ok(2 * unmatched.len() < sample_size)
        })
        .await
    }
}

fn has_columns_of(layer: &ExistingLayer, table: &ReleasedTable) -> bool {
    let shape = &layer.status.shape;
    shape.lacks_geometry == table.schema.lacks_geometry
        && shape
            .columns
            .iter()
            .all(|column| table.schema.column(&column.name).is_some())
}
