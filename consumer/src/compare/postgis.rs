//! Reads the features of a consumer from PostGIS.

use async_trait::async_trait;
use geoclaim_common::{Fault, plumbing::ReconnectingClient};
use tokio_postgres::{Error, Row, types::ToSql};

use super::{FeatureReader, StoredFeature};
use crate::sink::{DEFAULT_LAYER, tables::LayerTables};

/// Read-only access to the features that a sink has written to PostGIS.
#[derive(Debug)]
pub struct PostgisFeatures {
    client: ReconnectingClient,
    consumer: String,
    sql: String,
}

impl PostgisFeatures {
    /// Connects to the database.
    ///
    /// # Errors
    /// - [`geoclaim_common::FaultKind::Configuration`] if the URL is invalid or access is denied.
    /// - [`geoclaim_common::FaultKind::Unavailable`] if the server does not respond.
    pub async fn open(url: &str, consumer: impl Into<String>) -> Result<Self, Fault> {
        Self::open_layer(url, DEFAULT_LAYER, consumer).await
    }

    /// Opens the table `[SCHEMA.]TABLE` like [`Self::open`].
    ///
    /// # Errors
    /// Also if no table can have this name.
    pub async fn open_layer(
        url: &str,
        layer: &str,
        consumer: impl Into<String>,
    ) -> Result<Self, Fault> {
        let tables = LayerTables::of_postgis(layer)?;
        let client = ReconnectingClient::open(url).await?;

        // Tables of earlier versions lack this column.
        let find_column = "SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass({features_name}) AND attname = 'clipped_to')";
        let has_column = client
            .rows(
                "read the columns",
                &tables.sql(find_column),
                &[],
                |row: &Row| row.try_get::<_, bool>(0),
            )
            .await?;
        let clipped_to = if has_column == [true] {
            "clipped_to"
        } else {
            "NULL"
        };

        let features = tables.table("features");
        let sql = format!(
            "SELECT feature_id, event_id, version, body_sha256, areas, left_at IS NOT NULL,
               encode(sha256(coalesce(ST_AsEWKB(geom), '') || coalesce(ST_AsEWKB(geom_z), '')
                 || convert_to(coalesce(properties::text, ''), 'UTF8')), 'hex'), {clipped_to}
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
        event_id: row.try_get(1)?,
        version: row.try_get(2)?,
        body_sha256: row.try_get(3)?,
        areas: row.try_get(4)?,
        has_left: row.try_get(5)?,
        content: row.try_get(6)?,
        clipped_to: row.try_get(7)?,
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

    fn kind(&self) -> &'static str {
        "PostGIS"
    }
}
