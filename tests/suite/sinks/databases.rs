//! A GeoPackage or a PostGIS database, for tests that hold for both.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_consumer::sink::{OnLeft, Sink, gpkg::GeoPackageSink, postgis::PostgisSink};
use geoclaim_tests::components::{Postgres, require};
use rusqlite::types::Value;

/// New, empty destination of sinks.
pub enum SinkDatabase {
    GeoPackage(tempfile::TempDir),
    Postgis(&'static Postgres, String),
}

/// Defines a test for each kind of database, from async functions that take a [`SinkDatabase`].
macro_rules! for_both {
    ($($test:ident),* $(,)?) => {
        mod gpkg {
            $(#[tokio::test(flavor = "multi_thread")]
            async fn $test() {
                super::$test(super::SinkDatabase::gpkg()).await;
            })*
        }
        mod postgis {
            $(#[tokio::test(flavor = "multi_thread")]
            async fn $test() {
                if let Some(database) = super::SinkDatabase::postgis() {
                    super::$test(database).await;
                }
            })*
        }
    };
}
pub(super) use for_both;

impl SinkDatabase {
    pub fn gpkg() -> Self {
        Self::GeoPackage(tempfile::tempdir().unwrap())
    }

    /// Returns a new database of the same kind.
    pub fn another(&self) -> Self {
        match self {
            Self::GeoPackage(_) => Self::gpkg(),
            Self::Postgis(cluster, _) => {
                Self::Postgis(cluster, cluster.create_database_with_postgis().unwrap())
            }
        }
    }

    pub fn postgis() -> Option<Self> {
        let cluster = require("postgres", Postgres::shared())?;
        Some(Self::Postgis(
            cluster,
            cluster.create_database_with_postgis().unwrap(),
        ))
    }

    /// Returns a database in which the sink has to create the extension.
    pub fn postgres_without_postgis() -> Option<Self> {
        let cluster = require("postgres", Postgres::shared())?;
        Some(Self::Postgis(cluster, cluster.create_database().unwrap()))
    }

    pub fn is_postgis(&self) -> bool {
        matches!(self, Self::Postgis(..))
    }

    /// Returns the path of the file, or the URL of the database.
    pub fn url(&self) -> String {
        match self {
            Self::GeoPackage(folder) => folder.path().join("f.gpkg").display().to_string(),
            Self::Postgis(cluster, name) => cluster.url(name),
        }
    }

    pub async fn sink(&self, consumer: &str) -> Arc<dyn Sink> {
        self.open(consumer, OnLeft::Remove).await.unwrap()
    }

    pub async fn open(&self, consumer: &str, on_left: OnLeft) -> Result<Arc<dyn Sink>, Fault> {
        let url = self.url();
        Ok(match self {
            Self::GeoPackage(_) => Arc::new(GeoPackageSink::open(url, consumer)?.on_left(on_left)),
            Self::Postgis(..) => {
                Arc::new(PostgisSink::open(&url, consumer).await?.on_left(on_left))
            }
        })
    }

    /// Opens a layer for the consumer `c`.
    pub async fn layer(&self, layer: &str) -> Result<Arc<dyn Sink>, Fault> {
        let url = self.url();
        Ok(match self {
            Self::GeoPackage(_) => Arc::new(GeoPackageSink::open_layer(
                url.as_ref(),
                layer,
                "c".into(),
                &Default::default(),
            )?),
            Self::Postgis(..) => Arc::new(PostgisSink::open_layer(&url, layer, "c").await?),
        })
    }

    /// Runs one statement, and returns its rows as `psql` prints them.
    pub fn query(&self, sql: &str) -> String {
        if let Self::Postgis(cluster, name) = self {
            return cluster.query(name, sql).unwrap();
        }
        let connection = rusqlite::Connection::open(self.url()).unwrap();
        // The triggers of the spatial index call functions that this connection lacks.
        let triggers = rusqlite::config::DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER;
        let has_triggers = !sql.starts_with("UPDATE features SET geom");
        connection.set_db_config(triggers, has_triggers).unwrap();
        let mut statement = connection.prepare(sql).unwrap();
        let count = statement.column_count();
        let rows = statement.query_map([], |row| {
            let text = |at| match row.get_unwrap(at) {
                Value::Null => String::new(),
                Value::Integer(number) => number.to_string(),
                Value::Real(number) => number.to_string(),
                Value::Text(text) => text,
                Value::Blob(bytes) => format!("{bytes:?}"),
            };
            Ok((0..count).map(text).collect::<Vec<_>>().join("|"))
        });
        let rows: Vec<String> = rows.unwrap().map(Result::unwrap).collect();
        rows.join("\n")
    }
}
