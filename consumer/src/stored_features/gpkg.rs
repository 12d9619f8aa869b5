//! Reads the features of a GeoPackage.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use geoclaim_common::{Fault, sqlite::connect, task};
use parking_lot::Mutex;
use rusqlite::{Connection, OpenFlags, Row, params};

use super::{FeatureReader, StoredFeature};
use crate::sink::{gpkg::layer_names, tables::LayerTables};

/// Read-only access to the features of a GeoPackage that a sink has written.
#[derive(Clone, Debug)]
pub struct GeoPackageFeatures {
    path: PathBuf,
    tables: LayerTables,
    connection: Arc<Mutex<Connection>>,
}

impl GeoPackageFeatures {
    /// Opens a layer of an existing file.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the file cannot be opened, or no
    /// layer can have this name.
    pub fn open(path: impl AsRef<Path>, layer: &str) -> Result<Self, Fault> {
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
        let features = self.tables.table("features");
        let mut statement = connection.prepare_cached(&format!(
            "SELECT feature_id, version, left_at IS NOT NULL FROM {features}
                 WHERE ?1 IS NULL OR feature_id > ?1 ORDER BY feature_id LIMIT ?2",
        ))?;
        statement
            .query_map(params![after, most], feature_in)?
            .collect()
    }
}

fn failed(path: &Path, error: &rusqlite::Error) -> Fault {
    Fault::configuration(message!("cannot read {}: {error}", path.display())).caused_by(error)
}

fn feature_in(row: &Row<'_>) -> rusqlite::Result<StoredFeature> {
    Ok(StoredFeature {
        feature_id: row.get(0)?,
        version: row.get(1)?,
        has_left: row.get(2)?,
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
}
