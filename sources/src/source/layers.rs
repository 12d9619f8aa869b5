//! Reads a layer of a GeoPackage, or of another format that GDAL has copied into a temporary one.
//!
//! Values always come from that GeoPackage. For a stream, GDAL makes a second one with the geometries that geoclaim does
//! not convert itself: curves, and all of a layer that is not in WGS 84. So a geometry that GDAL loses is
//! never taken for a null one.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use geoclaim_common::{Message, schema::SchemaColumn};
use geoclaim_geometry::{
    geojson::BodyCrs,
    system::{ReferenceSystem, WGS_84},
};
use geoclaim_table::description::is_table_of_qgis;
use tempfile::TempDir;

use super::{
    FileOptions, LAYER_SEPARATOR, OpenedText, Opening, Purpose, Source,
    gdal::{self, FileState, GdalLayer},
    gpkg::{self, GpkgSnapshot, GpkgTable, LayerRows, RowIds},
    layer_ids,
    names::LayerRank,
};
use crate::table::{BatchBuilder, GeometryFacts, TableFacts};

/// Layer of a file.
#[derive(Clone, Debug)]
pub(super) enum FileLayer {
    Table(GpkgLayer),
    Gdal(GdalLayer),
}

/// A table of a GeoPackage.
#[derive(Clone, Debug)]
pub(super) struct GpkgLayer {
    file: PathBuf,
    name: String,
    rank: LayerRank,
    /// The transaction that it shares with other tables, and the state of the file before that began.
    snapshot: Option<(Arc<GpkgSnapshot>, FileState)>,
}

/// The source of one layer of a file or an archive.
pub(super) struct LayerSource {
    pub(super) name: String,
    /// Whether "all tables" include it. Otherwise it is read only if it is named.
    pub(super) is_listed: bool,
    pub(super) source: Source,
}

/// Returns the layers of a file, empty ones last. `format` is its name for messages.
pub(super) fn list(file: &Path, format: &str) -> Result<Vec<FileLayer>, Message> {
    let shares_transaction = false;
    list_layers(file, format, shares_transaction)
}

/// Returns the source of each layer of a file. Those of a GeoPackage share one transaction.
pub(super) fn sources(
    file: &Path,
    format: &str,
    options: &FileOptions,
) -> Result<Vec<LayerSource>, Message> {
    let mut sources = Vec::new();
    let shares_transaction = true;
    for layer in list_layers(file, format, shares_transaction)? {
        let name = layer.name().clone();
        let shown = format!("{}{LAYER_SEPARATOR}{name}", file.display());
        let options = options.clone();
        sources.push(LayerSource {
            name,
            is_listed: layer.rank() != LayerRank::Hidden,
            source: Source::of_layer(shown, move |opening| layer.open(&options, opening, None)),
        });
    }
    Ok(sources)
}

/// Lists the layers of a GeoPackage with SQLite, and those of any other file with `ogrinfo`. With
/// `shares_transaction`, all tables of a GeoPackage are later read from one snapshot.
fn list_layers(
    file: &Path,
    format: &str,
    shares_transaction: bool,
) -> Result<Vec<FileLayer>, Message> {
    // GDAL takes an absolute path neither for an option nor for the URL of a database.
    let file = std::path::absolute(file).map_err(|error| message!("{error}"))?;
    let cannot = |cause: Message| message!("it is a {format}, and {cause}");
    let state = gdal::file_state(&file);
    let snapshot = if shares_transaction && gpkg::is_sqlite(&file) {
        Some(GpkgSnapshot::open(&file).map_err(cannot)?)
    } else {
        None
    };

    let names = match &snapshot {
        Some(snapshot) => gpkg::layers_in(&snapshot.lend()).map_err(gpkg::damaged),
        None => gpkg::layers(&file),
    };
    let Some(names) = names.map_err(cannot)? else {
        let layers = gdal::layers(&file, format)?;
        return Ok(layers.into_iter().map(FileLayer::Gdal).collect());
    };

    let layers = names.into_iter().map(|(name, rank)| {
        FileLayer::Table(GpkgLayer {
            file: file.clone(),
            name,
            rank,
            snapshot: snapshot.clone().map(|snapshot| (snapshot, state.clone())),
        })
    });
    Ok(layers.collect())
}

impl FileLayer {
    /// Returns the name by which a user selects the layer.
    pub(super) fn name(&self) -> &String {
        match self {
            Self::Table(layer) => &layer.name,
            Self::Gdal(layer) => &layer.name,
        }
    }

    pub(super) fn rank(&self) -> LayerRank {
        match self {
            Self::Table(layer) => layer.rank,
            Self::Gdal(layer) if layer.has_geometry() => LayerRank::Spatial,
            Self::Gdal(layer) if is_table_of_qgis(&layer.name) => LayerRank::Hidden,
            Self::Gdal(_) => LayerRank::Plain,
        }
    }

    /// Opens the layer, decides its CRS, ids and schema, and starts to write its rows. `folder` has
    /// its file, if that was unpacked.
    pub(super) fn open(
        &self,
        options: &FileOptions,
        opening: &Opening,
        folder: Option<Arc<TempDir>>,
    ) -> io::Result<OpenedText> {
        let mut rows = self
            .clone()
            .open_rows(options, opening)
            .map_err(io::Error::other)?;

        let is_transformed = must_transform(&rows.table, opening);
        let is_absent = rows.table.geometry.is_empty();
        let (crs, system) = if is_absent {
            (opening.rule.declared, None)
        } else {
            choose_crs(&rows.table, is_transformed, options, opening).map_err(io::Error::other)?
        };
        opening.warn_of_lost_epoch(rows.table.epoch());

        let mut description = opening.read_description_if_needed(|| rows.table.description())?;
        // GDAL also writes what changes with each export, such as the date of a Shapefile.
        if rows.is_of_gdal {
            description.about = description.full_about();
            description.documents.clear();
        }

        let geometries = GeometryFacts {
            system,
            kind: rows.table.kind,
            is_absent,
            column: rows.geometry_name.clone(),
            ..GeometryFacts::default()
        };
        if is_transformed {
            rows.transform().map_err(io::Error::other)?;
        }
        let key = layer_ids::identify(&mut rows, options, opening).map_err(io::Error::other)?;
        let mut schema = rows.table.schema();
        schema.id_column = match &rows.ids {
            RowIds::Column(index) => Some(rows.table.columns[*index].schema.name.clone()),
            RowIds::Joined(_) | RowIds::Added => None,
            _ => rows.has_stored_keys.then(|| rows.table.key_name.clone()),
        };

        let mut builder = None;
        let mut guessed_columns = Vec::new();
        if let Some(mut request) = opening.batch_request(crs, &geometries) {
            request.id_rule = key.rule_for(&request.id_rule).clone();
            let (columns, guessed) = rows
                .table
                .typed_columns(opening)
                .map_err(io::Error::other)?;
            guessed_columns = guessed;
            schema.columns = columns.iter().cloned().map(SchemaColumn::of).collect();
            builder = Some(BatchBuilder::new(request, columns));
        }

        let table = TableFacts {
            crs,
            geometries,
            has_all_rows: true,
            schema,
            has_types: true,
            is_numbered: matches!(rows.ids, RowIds::Key(_)),
            other_columns: vec![rows.table.geometry.clone(), rows.table.key_name.clone()],
            key,
            guessed_columns,
            widths: rows.table.widths.clone(),
            description,
            ..TableFacts::default()
        };
        Ok(OpenedText::of_table(
            rows.start(opening, builder, folder)?,
            table,
        ))
    }

    /// Opens a table of a GeoPackage directly. Any other layer, and a view, is first copied by GDAL
    /// into a temporary GeoPackage.
    fn open_rows(self, options: &FileOptions, opening: &Opening) -> Result<LayerRows, Message> {
        let GpkgLayer {
            file,
            name,
            snapshot,
            ..
        } = match self {
            Self::Gdal(layer) => {
                return layer
                    .copy_to_geopackage(options, opening)
                    .map(LayerRows::of_copy);
            }
            Self::Table(layer) => layer,
        };

        // This records the state of the file before it is read, so that a later run of GDAL can
        // check that it has not changed.
        let layer = GdalLayer::of_geopackage(&file, &name);
        let (snapshot, state) = snapshot.unzip();
        let snapshot = snapshot.map_or_else(|| GpkgSnapshot::open(&file), Ok)?;
        if let Some(table) = GpkgTable::open(snapshot.lend(), &name)? {
            return Ok(LayerRows::new(table, layer.converter(options, opening)));
        }

        // A view can need the functions of GDAL.
        let layer = gdal::layers(&file, "GeoPackage with a view")?
            .into_iter()
            .find(|layer| layer.name == name)
            .ok_or(message!(
                "GDAL cannot read this layer; hint: check it with ogrinfo"
            ))?;
        let copy = layer.copy_to_geopackage(options, opening)?;
        if state.is_some_and(|state| state != gdal::file_state(&file)) {
            return Err(message!(
                "GDAL must read this layer, and the file has changed since the other tables were read; hint: try again"
            ));
        }
        Ok(LayerRows::of_copy(copy))
    }
}

/// Returns the CRS of the geometries of a layer, and the CRS that a push carries.
fn choose_crs(
    table: &GpkgTable,
    is_transformed: bool,
    options: &FileOptions,
    opening: &Opening,
) -> Result<(BodyCrs, Option<ReferenceSystem>), Message> {
    let declared = if is_transformed {
        ReferenceSystem::of_code(WGS_84)
    } else {
        table.system.clone()
    };
    match opening.crs_with_earlier_code(&declared, &options.former_system_codes) {
        Some(kept) => Ok((kept.body_crs(), Some(kept))),
        None => opening.system_of(declared),
    }
}

/// Returns whether GDAL must transform the features to WGS 84. PROJ knows more CRSs than geoclaim.
fn must_transform(table: &GpkgTable, opening: &Opening) -> bool {
    opening.purpose == Purpose::Events
        && !opening.rule.is_overruled()
        && table.system.epsg != WGS_84
        && !table.system.is_local()
}
