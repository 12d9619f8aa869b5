//! Reads the features of a consumer from PostGIS.

use async_trait::async_trait;
use geoclaim_common::{Fault, plumbing::ReconnectingClient};
use tokio_postgres::{Error, Row, types::ToSql};

use super::{FeatureReader, StoredFeature};
use crate::sink::tables::LayerTables;

/// Read-only access to the features that a sink has written to PostGIS.
#[derive(Debug)]
pub struct PostgisFeatures {
    client: ReconnectingClient,
    consumer: String,
    sql: String,
}

impl PostgisFeatures {
    /// Connects to the database, for the layer `[SCHEMA.]TABLE`.
    ///
    /// # Errors
    /// - [`geoclaim_common::FaultKind::Configuration`] if the URL or the name of the layer is
    ///   invalid, or access is denied.
    /// - [`geoclaim_common::FaultKind::Unavailable`] if the server does not respond.
    pub async fn open(url: &str, layer: &str, consumer: impl Into<String>) -> Result<Self, Fault> {
        let tables = LayerTables::of_postgis(layer)?;
        let client = ReconnectingClient::open(url).await?;

        let features = tables.table("features");
        let sql = format!(
            "SELECT feature_id, version, left_at IS NOT NULL
             FROM {features} WHERE consumer = $1 AND ($2::text IS NULL OR feature_id > $2) ORDER BY feature_id LIMIT $3"
        );
        Ok(Self {
            client,
            consumer: consumer.into(),
            sql,
        })
    }
}

fn feature_in(row: &Row) -> Result<StoredFeature, Error> {
    Ok(StoredFeature {
        feature_id: row.try_get(0)?,
        version: row.try_get(1)?,
        has_left: row.try_get(2)?,
    })
}

#[async_trait]
impl FeatureReader for PostgisFeatures {
    async fn after(
        &self,
        feature_id: Option<&str>,
        most: u32,
    ) -> Result<Vec<StoredFeature>, Fault> {
        let parameters: [&(dyn ToSql + Sync); 3] = [&self.consumer, &feature_id, &i64::from(most)];
        self.client
            .rows("read the features", &self.sql, &parameters, feature_in)
            .await
    }
}
