//! Writes features as a GeoPackage, with the writer of pulled tables and without its bookkeeping.

use std::path::{Path, PathBuf};

use geoclaim_common::{Fault, clock::Stopwatch, schema::SchemaColumn};
use geoclaim_copies::{
    GroupChange, IdOrigin, LayerDescription, LayerLineage, RowScope, TableChange, TablePlace,
    TableRow,
};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{Destination, LongNumbers, Rows, TableHeights, TableKey, TableShape};

use super::{ExportTable, RowOrder, ahead::TablePrefetcher, cannot_write, columns::TableSchema};
use crate::{
    JobFuture, ReadJob, ReadReport, TargetCrs, base::selection::listed, release::ReleasedTable,
};

/// Derives the schema of a layer from the columns and geometry types that were found in a stream.
fn infer_shape(schema: &TableSchema) -> Result<TableShape, Fault> {
    if schema.has_others {
        return Err(Fault::malformed(message!(
            "cannot export to a GeoPackage: some properties cannot be columns; hint: export to .parquet or .geojson"
        )));
    }

    let kinds = &schema.geometry_types;
    let geometry_type = kinds
        .first()
        .map(|kind| kind.name())
        .filter(|name| kinds.iter().all(|kind| kind.name() == *name));
    let heights = match kinds.iter().filter(|kind| kind.has_heights).count() {
        0 => TableHeights::None,
        count if count < kinds.len() => TableHeights::Some,
        _ => TableHeights::All,
    };

    Ok(TableShape {
        columns: schema
            .columns
            .iter()
            .cloned()
            .map(SchemaColumn::of)
            .collect(),
        key: TableKey::Text,
        geometry_type: geometry_type.map(str::to_owned),
        heights,
        measures: TableHeights::None,
        extended_types: Default::default(),
        edges: None,
        system: schema.system.clone(),
        binary: Default::default(),
        lacks_geometry: false,
        geometry_name: None,
        widths: Default::default(),
    })
}

/// Fails if the file at a path is a copy with pulled layers.
async fn check_not_a_copy(path: &Path) -> Result<(), Fault> {
    let place = TablePlace::GeoPackage(path.to_owned());
    let statuses = crate::topics::blocking(move || place.statuses(None)).await;
    // A file that is missing or cannot be read is not known to be a copy, and may be replaced.
    let Ok([pulled, ..]) = statuses.as_deref() else {
        return Ok(());
    };

    let name = path.display();
    let layer = &pulled.layer;
    Err(Fault::configuration(message!(
        "cannot export to {name}: that would replace a copy with the pulled layer {layer:?}; hint: pull into it, or choose another file"
    )))
}

/// Fails if the file at `path` has a table that the `draft`, which is to replace it, lacks.
fn check_nothing_is_lost(path: &Path, draft: &Path) -> Result<(), Fault> {
    let written = geoclaim_common::sqlite::content_tables(draft)?;
    let mut lost = geoclaim_common::sqlite::content_tables(path)?;
    lost.retain(|name| !written.contains(name));
    if lost.is_empty() {
        return Ok(());
    }

    Err(Fault::configuration(message!(
        "cannot export to {}: that would replace the file, which also has {}; hint: choose another file, or delete it first",
        path.display(),
        listed(&lost)
    )))
}

impl ReadJob {
    /// Writes each selected table as a layer of a temporary GeoPackage, which then replaces the file at
    /// `path`. A layer has the name of its table, or without one, that of the file.
    #[inline(never)]
    pub(super) fn export_geopackage(self, path: PathBuf) -> JobFuture<ReadReport> {
        Box::pin(async move {
            let started = Stopwatch::start();
            let progress = self.progress();
            check_not_a_copy(&path).await?;

            let folder = tempfile::Builder::new()
                .prefix(".geoclaim-export-")
                .tempdir_in(path.parent().unwrap_or(&path))
                .map_err(|error| cannot_write(&path, &error))?;
            let draft = folder.path().join("export.gpkg");
            let stem = path
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();

            let crs = self.crs.or(Some(TargetCrs::Source));
            let opened_tables = self.open_tables(crs).await?;
            let mut prefetcher = TablePrefetcher::of(&opened_tables);
            let mut reports = Vec::new();
            for (index, opened) in opened_tables.into_iter().enumerate() {
                if let Some(prefetcher) = &mut prefetcher {
                    prefetcher.reach(index).await?;
                }
                let released = opened.table.clone();
                let stamp = opened.stamp.clone();
                let (table, mut report) = opened
                    .read_sorted(RowOrder::Id, Destination::GeoPackage, crs, &progress)
                    .await?;
                report.table = released
                    .as_ref()
                    .map(|released| released.name.clone())
                    .filter(|name| !name.is_empty());

                let place = TablePlace::GeoPackage(draft.clone());
                let layer = report.table.clone().unwrap_or_else(|| stem.clone());
                report.losses = Worker::run(&progress, move |worker| {
                    add_layer(&place, &layer, &table, released, &stamp, worker)?;
                    Ok(table.losses_in(Destination::GeoPackage)?.sentences())
                })
                .await?;
                reports.push(report);
            }

            check_nothing_is_lost(&path, &draft)?;
            super::keep_permissions(&draft, &path)?;
            geoclaim_common::sqlite::replace_file(&draft, &path)
                .map_err(|error| cannot_write(&path, &error))?;
            Ok(ReadReport {
                seconds: started.elapsed().as_secs_f64(),
                ..combine_reports(reports)
            })
        })
    }
}

/// Writes `table` as a new layer. `released` has its schema if it comes from a dataset, and `stamp` is the
/// line that names the release in its description.
fn add_layer(
    place: &TablePlace,
    name: &str,
    table: &ExportTable,
    released: Option<ReleasedTable>,
    stamp: &str,
    worker: &Worker,
) -> Result<(), Fault> {
    worker.begin("features written");
    worker.count_to(table.len());

    let is_typed = released.is_some();
    let has_name = released
        .as_ref()
        .is_some_and(|released| !released.name.is_empty());
    let mut shape = match released {
        Some(released) => released.schema.without_details(),
        None => infer_shape(&table.schema)?,
    };
    let typed = |rows: Result<Rows, Fault>| {
        if is_typed {
            rows
        } else {
            table.schema.conformed(&rows?)
        }
    };
    let count_and_type = |rows: Result<Rows, Fault>| {
        let rows = typed(rows)?;
        worker.count_many(rows.len() as u64)?;
        Ok(rows)
    };
    if shape.has_exact_numbers() {
        let mut numbers = LongNumbers::default();
        for rows in table.rows.all() {
            numbers.add(&typed(rows)?);
        }
        shape.widen(&numbers.wider_types(&shape));
    }

    let change = TableChange {
        expected: None,
        note: None,
        shape: &shape,
        ids_before: &IdOrigin::default(),
        ids: &IdOrigin::default(),
        lineage: &LayerLineage::default(),
        scope: RowScope::Whole,
        keeps_edits: false,
        is_withheld: &|_| false,
        // The rows get the salt 0, because the layer keeps no digests for a later pull.
        rows: &|| TableRow::all(table.rows.all().map(count_and_type), 0),
        row_count: table.len(),
        departure_count: 0,
        description: LayerDescription {
            stamp,
            content: Some(&table.schema.description),
        },
        hides_bookkeeping: false,
        spool: worker.spool(),
        on_wait: &|_| Ok(()),
    };

    // The name of the file may be no valid name for a layer.
    let layer = if has_name || place.statuses(Some(&[name.to_owned()])).is_ok() {
        name
    } else {
        geoclaim_consumer::sink::DEFAULT_LAYER
    };
    let group = GroupChange {
        changes: &[(layer, change)],
        ..GroupChange::default()
    };
    place.apply(&group).map(drop)
}

/// Returns the report of a file from those of its layers.
fn combine_reports(mut tables: Vec<ReadReport>) -> ReadReport {
    if tables.first().is_none_or(|report| report.table.is_none()) {
        return tables.pop().unwrap_or_default();
    }

    let sum = |count: fn(&ReadReport) -> u64| tables.iter().map(count).sum();
    let losses = tables.iter().flat_map(|report| {
        let name = report.table.as_deref().unwrap_or_default();
        report
            .losses
            .iter()
            .map(move |loss| format!("in the table {name:?}, {loss}"))
    });
    ReadReport {
        table: None,
        features: sum(|report| report.features),
        unreadable: sum(|report| report.unreadable),
        snapshot_bytes: sum(|report| report.snapshot_bytes),
        bytes_fetched: sum(|report| report.bytes_fetched),
        first_unreadable: tables
            .iter()
            .find_map(|report| report.first_unreadable.clone()),
        first_fault: tables.iter().find_map(|report| report.first_fault.clone()),
        losses: losses.collect(),
        tables: tables.clone(),
        ..tables[0].clone()
    }
}
