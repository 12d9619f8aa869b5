//! Rows in temporary files, sorted, with the columns that their values need.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::sync::Arc;

use geoclaim_common::{
    Fault, Spool,
    values::{CellType, Column},
};
use geoclaim_geometry::{hilbert, system::ReferenceSystem};
use geoclaim_table::{
    Losses, RowKey, RowSort, Rows, SortedBatches, TableKey, by_number,
    description::TableDescription,
};
use parking_lot::Mutex;

use super::columns::{ColumnSurvey, TableSchema};
use crate::{
    RegionFeature,
    read::{
        PropertyForm,
        batches::{feature_of_row, rows_of_features},
    },
    release::{IdSource, ReleasedTable, ordering_box, typed},
};

/// Most features that wait for the others of their batch, and their size.
const BATCH_FEATURES: usize = 1_024;
const BATCH_BYTES: usize = 512 << 10;

/// Order of the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RowOrder {
    /// By id: integers by their value, then texts.
    Id,
    /// Along a Hilbert curve, so that a reader of a box can skip most row groups.
    Place,
}

/// Returns a sort key: the row's position on a Hilbert curve, and then its numeric id.
fn hilbert_key(rows: &Rows, row: usize) -> u128 {
    let position = ordering_box(rows, row).map_or(u64::MAX, hilbert::place);
    u128::from(position) << 64 | by_number(rows, row).min(u64::MAX.into())
}

/// Collects the batches of an [`ExportTable`], from any thread.
#[derive(Debug)]
pub(crate) struct TableSorter {
    order: RowOrder,
    form: PropertyForm,
    columns: Arc<[Column]>,
    collected: Mutex<(RowSort, ColumnSurvey)>,
    spool: Spool,
}

impl TableSorter {
    /// Creates a sorter for rows of this form. Typed ones have these columns.
    pub(crate) fn new(
        order: RowOrder,
        form: PropertyForm,
        columns: Arc<[Column]>,
        spool: &Spool,
    ) -> Self {
        let key: RowKey = match order {
            RowOrder::Id => by_number,
            RowOrder::Place => hilbert_key,
        };
        let collected = Mutex::new((RowSort::new(key, spool), ColumnSurvey::default()));
        Self {
            order,
            form,
            columns,
            collected,
            spool: spool.clone(),
        }
    }

    /// Adds rows. Of two with one id, the lower rank comes first.
    pub(crate) fn push(&self, rows: Rows) -> Result<(), Fault> {
        let survey = ColumnSurvey::of(&rows, self.form);
        let (sort, total) = &mut *self.collected.lock();
        total.merge(survey);
        match self.order {
            // The parts of a release have this order already.
            RowOrder::Place => sort.push_piece(rows),
            RowOrder::Id => sort.push(rows),
        }
    }

    /// Returns the table. The sorter cannot be used after that.
    pub(crate) fn finish(&self) -> Result<ExportTable, Fault> {
        let (sort, survey) = &mut *self.collected.lock();
        Ok(ExportTable {
            rows: sort.finish()?,
            schema: std::mem::take(survey).finish(self.form, &self.columns),
            spool: self.spool.clone(),
        })
    }
}

/// Collects the features of an [`ExportTable`].
#[derive(Debug)]
pub struct TableBuilder {
    sorter: TableSorter,
    has_changes: bool,
    /// The next batch, and its size.
    batch: Vec<RegionFeature>,
    batch_bytes: usize,
}

impl TableBuilder {
    /// Creates a table without features, whose temporary files are in `spool`.
    pub fn new(order: RowOrder, spool: &Spool) -> Self {
        Self {
            sorter: TableSorter::new(order, PropertyForm::Text, Arc::default(), spool),
            has_changes: false,
            batch: Vec::new(),
            batch_bytes: 0,
        }
    }

    /// Adds the column `change`, with the [name](crate::FeatureChange::name) of each change.
    #[must_use]
    pub fn with_changes(mut self) -> Self {
        self.has_changes = true;
        self
    }

    /// Adds a feature.
    ///
    /// # Errors
    /// Returns an error if a temporary file cannot be written.
    pub fn push(&mut self, feature: &RegionFeature) -> Result<(), Fault> {
        self.batch.push(feature.clone());
        self.batch_bytes += feature.wkb.as_ref().map_or(0, |wkb| wkb.len());
        self.batch_bytes += feature.properties.as_ref().map_or(0, String::len);
        if self.batch.len() < BATCH_FEATURES && self.batch_bytes < BATCH_BYTES {
            return Ok(());
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), Fault> {
        let features = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        self.sorter.push(rows_of_features(&features))
    }

    /// Returns the table.
    ///
    /// # Errors
    /// Returns an error if a temporary file cannot be written.
    pub fn finish(mut self) -> Result<ExportTable, Fault> {
        self.flush()?;
        let mut table = self.sorter.finish()?;
        table.schema.has_changes = self.has_changes;
        Ok(table)
    }
}

/// Sorted features, which can be [written](Self::write) several times. Their temporary files end with the table.
#[derive(Clone, Debug)]
pub struct ExportTable {
    pub(super) rows: SortedBatches,
    pub(super) schema: TableSchema,
    spool: Spool,
}

impl ExportTable {
    /// Returns the number of features.
    pub fn len(&self) -> u64 {
        self.rows.rows
    }

    /// Returns whether there are no features.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Checks that the features are in WGS 84. Those of a diff are not if their dataset cannot be transformed.
    ///
    /// # Errors
    /// Returns an error that names their CRS.
    pub fn check_wgs84(&self) -> Result<(), Fault> {
        let system = &self.schema.system;
        if system.epsg == geoclaim_geometry::system::WGS_84 {
            return Ok(());
        }
        Err(Fault::configuration(message!(
            "cannot show the features in WGS 84: they are in {system}; hint: write them to a .parquet file"
        )))
    }

    /// Describes the geometries of a dataset: their CRS, and what they have lost.
    pub(crate) fn describe(&mut self, crs: ReferenceSystem, losses: Losses) {
        self.schema.system = crs;
        self.schema.geometry_losses.merge(losses);
    }

    /// Sets whether the table has no geometry column, and the descriptions of the table and its columns.
    pub(crate) fn set_description(&mut self, lacks_geometry: bool, description: TableDescription) {
        self.schema.lacks_geometry = lacks_geometry;
        self.schema.description = Arc::new(description);
    }

    /// Records where the ids of a dataset come from, for a push of the export.
    pub(super) fn describe_ids(&mut self, table: &ReleasedTable) {
        let note = &mut self.schema.note;
        if let TableKey::Column(name) = &table.schema.key {
            note.key_column = Some(name.clone());
        }
        if let Some(IdSource::Key(names)) = table.id_source() {
            note.source_key = names;
        }
        note.has_number_ids = matches!(table.schema.key, TableKey::Whole(_));
        note.widths.clone_from(&table.schema.widths);
    }

    /// Returns the rows in their order. Those with one id are in one batch.
    pub(crate) fn batches(&self) -> impl Iterator<Item = Result<Rows, Fault>> + Send + use<> {
        self.rows.all()
    }

    /// Removes all features.
    pub(crate) fn clear(&mut self) -> Result<(), Fault> {
        self.rows = RowSort::new(by_number, &self.spool).finish()?;
        Ok(())
    }

    /// Returns a table in the order of the ids that lacks some columns.
    pub(crate) fn without_columns(&self, names: &[String]) -> Result<Self, Fault> {
        let is_kept = |column: &Column| !names.contains(&column.name);
        let mut sort = RowSort::new(by_number, &self.spool);
        for rows in self.batches() {
            let mut rows = rows?;
            let (columns, cells): (Vec<_>, _) = rows
                .columns
                .iter()
                .cloned()
                .zip(rows.cells)
                .filter(|(column, _)| is_kept(column))
                .unzip();
            rows.columns = columns.into();
            rows.cells = cells;
            sort.push(rows)?;
        }

        let mut table = self.clone();
        table.rows = sort.finish()?;
        table.schema.columns = self
            .columns()
            .iter()
            .filter(|column| is_kept(column))
            .cloned()
            .collect();
        Ok(table)
    }

    /// Returns the columns of the properties, with their types in Parquet.
    pub(crate) fn columns(&self) -> &[Column] {
        &self.schema.columns
    }

    /// Returns the features in their order. An error is one of a temporary file.
    pub fn features(&self) -> impl Iterator<Item = Result<RegionFeature, Fault>> + Send + use<> {
        let form = self.schema.form;
        self.rows.all().flat_map(move |batch| {
            let fault = batch.as_ref().err().cloned();
            batch
                .into_iter()
                .flat_map(move |rows| {
                    (0..rows.len()).map(move |row| Ok(feature_of_row(&rows, row, form)))
                })
                .chain(fault.map(Err))
        })
    }
}

impl TableSchema {
    /// Casts rows to the column types of the file.
    pub(super) fn conformed(&self, rows: &Rows) -> Result<Rows, Fault> {
        if matches!(self.form, PropertyForm::Text) {
            return Ok(typed(rows, &self.columns, Default::default()).0);
        }

        // A text keeps its characters, also that of a time.
        let mut columns = rows.columns.to_vec();
        for (column, target) in columns.iter_mut().zip(self.columns.iter()) {
            if target.kind == CellType::Text && column.kind != CellType::Null {
                column.kind = CellType::Text;
            }
        }
        let rows = Rows {
            columns: columns.into(),
            ..rows.clone()
        };
        rows.conformed(&self.columns).map_err(|(_, unfit)| {
            super::unwritten(std::io::Error::other(message!(
                "no column holds {}",
                unfit.value
            )))
        })
    }
}
