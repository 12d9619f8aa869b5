//! Gives rows the columns and the boxes that they have in a table.

use std::sync::Arc;

use geoclaim_common::{Message, values::Column};
use geoclaim_geometry::extent::MeasureOptions;
use geoclaim_producer::{PublishSettings, publish::table::unfit_problem};
use geoclaim_table::Rows;

use crate::release::{ReleasedTable, format::bbox::box_of, store::claims::large_bytes};

/// What a row is to a release. It is the rank of the row.
#[derive(Clone, Copy)]
pub(crate) enum RowRole {
    Unchanged,
    Changed,
    /// A tombstone at the old box of a feature, whose new box is in another row.
    Moved,
    Deleted,
}

impl RowRole {
    pub(crate) fn is_in(roles: &[Self], rows: &Rows, row: usize) -> bool {
        roles
            .iter()
            .any(|role| *role as u8 == rows.ranks.value(row))
    }
}

/// A row that a table cannot hold.
pub(crate) struct UnfitRow {
    pub(crate) row: usize,
    pub(crate) why: Message,
}

/// Gives rows the column types and the bounding boxes that they have in a table.
#[derive(Debug)]
pub(crate) struct RowFitter {
    pub(crate) table: ReleasedTable,
    pub(crate) columns: Arc<[Column]>,
    /// Size from which a geometry is stored on its own.
    pub(crate) large_bytes: usize,
    options: MeasureOptions,
}

impl RowFitter {
    pub(crate) fn new(table: &ReleasedTable, settings: &PublishSettings) -> Self {
        let mut options = settings.measure;
        options.scan.crs = table.schema.system.body_crs();
        options.cover_bytes = 0;
        Self {
            table: table.clone(),
            columns: table.columns(),
            large_bytes: large_bytes(settings),
            options,
        }
    }

    /// Returns whether another one with the same settings gives the same rows.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.columns == other.columns
            && self.table.schema.system == other.table.schema.system
            && self.table.schema.edges == other.table.schema.edges
            && self.table.has_own_boxes == other.table.has_own_boxes
    }

    pub(crate) fn typed(&self, rows: &Rows) -> Result<Rows, UnfitRow> {
        rows.conformed(&self.columns)
            .map_err(|(row, unfit)| UnfitRow {
                row,
                why: unfit_problem(&self.columns, &unfit),
            })
    }

    pub(crate) fn box_of(&self, wkb: &[u8]) -> Result<Option<[f32; 4]>, Message> {
        box_of(wkb, &self.table, &self.options)
    }

    /// Returns rows with their columns and boxes. One with a claim keeps its box.
    pub(super) fn fitted(&self, rows: &Rows) -> Result<Rows, UnfitRow> {
        let typed = self.typed(rows)?;
        let mut boxes = Vec::with_capacity(rows.len());
        for row in 0..rows.len() {
            boxes.push(match rows.geometry(row) {
                Some(wkb) => self.box_of(wkb).map_err(|why| UnfitRow { row, why })?,
                None => rows.bbox(row),
            });
        }
        Ok(typed.with_boxes(boxes.into_iter()))
    }
}
