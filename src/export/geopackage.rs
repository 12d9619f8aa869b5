//! Writes features as a GeoPackage, with the writer of pulled tables and without its bookkeeping.

use std::path::PathBuf;

use geoclaim_common::{
    Fault,
    clock::Stopwatch,
    schema::SchemaColumn,
    table::{Destination, Rows},
};
use geoclaim_consumer::sink::table::{
    IdOrigin, RowScope, TableChange, TableHeights, TableKey, TablePlace, TableRow, TableShape,
};

use super::{RowOrder, columns::TableSchema};
use crate::{ReadJob, ReadReport, state::Worker};

/// Returns the shape that the features of a stream show.
fn shape_of(schema: &TableSchema) -> Result<TableShape, Fault> {
    if schema.has_others {
        return Err(Fault::malformed(
            "cannot export to a GeoPackage: some properties cannot be columns; export to .parquet or .geojson",
        ));
    }
    let all = schema.geometry_types.len();
    let mut types = schema.geometry_types.iter().map(|it| it.name());
    let first = types.next();
    Ok(TableShape {
        columns: schema
            .columns
            .iter()
            .cloned()
            .map(SchemaColumn::of)
            .collect(),
        key: TableKey::Text,
        geometry_type: first
            .filter(|first| types.all(|it| it == *first))
            .map(str::to_owned),
        heights: match schema
            .geometry_types
            .iter()
            .filter(|it| it.has_heights)
            .count()
        {
            0 => TableHeights::None,
            some if some < all => TableHeights::Some,
            _ => TableHeights::All,
        },
        measures: TableHeights::None,
        extended_types: Default::default(),
        edges: None,
        system: schema.system.clone(),
        binary: Default::default(),
    })
}

impl ReadJob {
    /// The layer has the name of the file.
    pub(super) async fn export_geopackage(self, path: PathBuf) -> Result<ReadReport, Fault> {
        let (started, progress) = (Stopwatch::start(), self.progress());
        let place = TablePlace::GeoPackage(path.clone());
        if let Ok([pulled, ..]) = crate::topics::blocking(move || place.statuses(None))
            .await
            .as_deref()
        {
            let (name, layer) = (path.display(), &pulled.layer);
            return Err(Fault::configuration(format!(
                "cannot export to {name}: that would replace a copy with the pulled layer {layer:?}; pull into it, or choose another file"
            )));
        }
        let name = path.clone();
        let cannot = move |error| super::cannot_write(&name, &error);
        let folder = tempfile::Builder::new()
            .prefix(".geoclaim-export-")
            .tempdir_in(path.parent().unwrap_or(&path));
        let folder = folder.map_err(&cannot)?;
        let (table, report, shape) = self.table(RowOrder::Id, Destination::GeoPackage).await?;
        Worker::run(&progress, move |worker| {
            worker.begin("features written");
            worker.count_to(table.len());
            let is_typed = shape.is_some();
            let batch = |rows: Result<Rows, Fault>| {
                let rows = rows?;
                worker.count_many(rows.len() as u64)?;
                if is_typed {
                    Ok(rows)
                } else {
                    table.schema.conformed(&rows)
                }
            };
            let (draft, shape) = (
                folder.path().join("export.gpkg"),
                shape.map_or_else(|| shape_of(&table.schema), Ok)?,
            );
            let change = TableChange {
                expected: None,
                note: None,
                shape: &shape,
                ids_before: &IdOrigin::default(),
                ids: &IdOrigin::default(),
                scope: RowScope::Whole,
                rows: &|| TableRow::all(table.rows.all().map(batch), 0),
                spool: worker.spool(),
                on_wait: &|_| Ok(()),
            };
            let stem = path.file_stem().unwrap_or_default().to_string_lossy();
            let place = TablePlace::GeoPackage(draft.clone());
            let layer = if place.statuses(Some(&stem)).is_ok() {
                &*stem
            } else {
                geoclaim_consumer::sink::DEFAULT_LAYER
            };
            place.write(|transaction| transaction.apply(layer, &change))?;
            // SQLite would lay the log of an older file over the new one.
            let _ = std::fs::remove_file(geoclaim_common::sqlite::log_of(&path));
            std::fs::rename(draft, &path).map_err(cannot)?;
            Ok(ReadReport {
                losses: table.losses_in(Destination::GeoPackage)?.sentences(),
                seconds: started.elapsed().as_secs_f64(),
                ..report
            })
        })
        .await
    }
}
