//! Reads the features of a GeoPackage.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use geoclaim_common::{Digest, Fault, Spool, sqlite::connect, task};
use parking_lot::Mutex;
use rusqlite::{Connection, OpenFlags, Row, params};

use super::{FeatureReader, StoredFeature};
use crate::sink::{
    DEFAULT_LAYER,
    gpkg::{as_multi, layer_names},
    tables::LayerTables,
};

/// Read-only access to the features of a GeoPackage that a sink has written.
#[derive(Clone, Debug)]
pub struct GeoPackageFeatures {
    path: PathBuf,
    tables: LayerTables,
    connection: Arc<Mutex<Connection>>,
}

impl GeoPackageFeatures {
    /// Opens an existing file.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the file cannot be opened.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, Fault> {
        Self::open_layer(path, DEFAULT_LAYER)
    }

    /// Opens a layer like [`Self::open`].
    ///
    /// # Errors
    /// Also if no layer can have this name.
    pub fn open_layer(path: impl AsRef<Path>, layer: &str) -> Result<Self, Fault> {
        let path = path.as_ref().to_owned();
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = connect(&path, flags).map_err(|error| failed(&path, &error))?;
        let present = layer_names(&connection).map_err(|error| failed(&path, &error))?;
        Ok(Self {
            tables: LayerTables::of_gpkg(layer, &present)?,
            path,
            connection: Arc::new(Mutex::new(connection)),
        })
    }
}

fn failed(path: &Path, error: &rusqlite::Error) -> Fault {
    Fault::configuration(format!("cannot read {}: {error}", path.display()))
}

fn held(row: &Row<'_>) -> rusqlite::Result<StoredFeature> {
    let areas: String = row.get(4)?;
    let (geometry, properties): (Option<Vec<u8>>, Option<String>) = (row.get(6)?, row.get(7)?);
    let geometry = geometry.unwrap_or_default();
    // Whether a polygon is stored as a multipolygon depends on the other features of its layer.
    let memory = Spool {
        from_bytes: u64::MAX,
        ..Spool::default()
    };
    let multi = as_multi(&geometry, &memory).ok().flatten();
    let properties = properties.unwrap_or_default();
    let content = [multi.as_deref().unwrap_or(&geometry), properties.as_bytes()].concat();
    Ok(StoredFeature {
        feature_id: row.get(0)?,
        event_id: row.get(1)?,
        version: row.get(2)?,
        body_sha256: row.get(3)?,
        areas: serde_json::from_str(&areas).unwrap_or_else(|_| vec![areas]),
        has_left: row.get(5)?,
        clipped_to: row.get(8)?,
        content: Some(Digest::of(&content).to_string()),
    })
}

#[async_trait]
impl FeatureReader for GeoPackageFeatures {
    async fn after(
        &self,
        feature_id: Option<&str>,
        most: u32,
    ) -> Result<Vec<StoredFeature>, Fault> {
        let features = self.clone();
        let after = feature_id.map(str::to_owned);
        let read = move || {
            let connection = features.connection.lock();
            // A file of an earlier version has no such column.
            let clipped_to =
                match connection.column_exists(None, features.tables.name(), "clipped_to")? {
                    true => "clipped_to",
                    false => "NULL",
                };
            let features = features.tables.table("features");
            let mut rows = connection.prepare_cached(&format!(
                "SELECT feature_id, event_id, version, body_sha256, areas, left_at IS NOT NULL, geom, properties, {clipped_to} FROM {features}
                 WHERE ?1 IS NULL OR feature_id > ?1 ORDER BY feature_id LIMIT ?2",
            ))?;
            rows.query_map(params![after, most], held)?
                .collect::<rusqlite::Result<Vec<_>>>()
        };
        let path = self.path.clone();
        task::blocking(move || read().map_err(|error| failed(&path, &error))).await
    }

    fn kind(&self) -> &'static str {
        "GeoPackage"
    }
}
