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

    /// Reads a page of features. Blocks.
    fn read_page(&self, after: Option<&str>, most: u32) -> rusqlite::Result<Vec<StoredFeature>> {
        let connection = self.connection.lock();
        // A file of an earlier version has no such column.
        let has_clipped_to = connection.column_exists(None, self.tables.name(), "clipped_to")?;
        let clipped_to = if has_clipped_to { "clipped_to" } else { "NULL" };

        let features = self.tables.table("features");
        let mut statement = connection.prepare_cached(&format!(
            "SELECT feature_id, event_id, version, body_sha256, areas, left_at IS NOT NULL, geom, properties, {clipped_to} FROM {features}
                 WHERE ?1 IS NULL OR feature_id > ?1 ORDER BY feature_id LIMIT ?2",
        ))?;
        statement
            .query_map(params![after, most], feature_in)?
            .collect()
    }
}

fn failed(path: &Path, error: &rusqlite::Error) -> Fault {
    Fault::configuration(format!("cannot read {}: {error}", path.display())).caused_by(error)
}

fn feature_in(row: &Row<'_>) -> rusqlite::Result<StoredFeature> {
    let areas: String = row.get(4)?;
    let geometry = row.get::<_, Option<Vec<u8>>>(6)?.unwrap_or_default();
    let properties = row.get::<_, Option<String>>(7)?.unwrap_or_default();

    // Whether a polygon is stored as a multipolygon depends on the other features of its layer.
    let memory = Spool {
        from_bytes: u64::MAX,
        ..Spool::default()
    };
    let multi = as_multi(&geometry, &memory).ok().flatten();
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
        task::blocking(move || {
            features
                .read_page(after.as_deref(), most)
                .map_err(|error| failed(&features.path, &error))
        })
        .await
    }

    fn kind(&self) -> &'static str {
        "GeoPackage"
    }
}
