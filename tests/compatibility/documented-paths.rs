//! Uses the Rust items that the manual of the latest release names outside its code blocks.
//! `check-manual.py` compiles this file. Change it only together with an upgrade step.

use std::{sync::Arc, time::Duration};

use geoclaim::{
    Connection, Consumed, EventOrder, Fault, FaultKind, FileOptions, NewFeature, PrometheusMetrics,
    PublishJob, PublishSettings, Published, Referrers, RegionEvent, SelectionHandle, SendHandler,
    Source, TableDiff, Verified, async_trait,
    common::{telemetry::metrics::describe, tls::install_provider},
    contract,
    geojson::Feature,
    kafka::KafkaSettings,
    lease::{Intents, PostgresLeases, SqliteLeases},
    object_store::ObjectStore,
    sink::{
        Bookmark, BookmarkMove, Change, Effect, Features, Replica, Sink,
        postgis::{PostgisHook, PostgisSink},
        side_effect::{SideEffect, SideEffectSink, SideEffectStatus, sweep},
    },
    store::{Lifecycle, Store},
    table_rows,
};

#[derive(Debug)]
struct Own;

/// The optional methods store a position, skip downloads, and let a sink be compared with the state.
#[async_trait]
impl Sink for Own {
    async fn apply(&self, _batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        Ok(Vec::new())
    }

    async fn bookmarks(&self, _topic: &str) -> Result<Option<Vec<Bookmark>>, Fault> {
        Ok(None)
    }

    async fn move_bookmarks(&self, _topic: &str, _moves: Vec<BookmarkMove>) -> Result<bool, Fault> {
        Ok(true)
    }

    async fn has_applied(
        &self,
        events: Arc<Vec<geoclaim::sink::MatchedEnvelope>>,
    ) -> Result<Vec<bool>, Fault> {
        Ok(vec![false; events.len()])
    }

    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        Ok(Features::since(cursor))
    }

    fn replica(&self) -> Option<&dyn Replica> {
        None
    }
}

#[async_trait]
impl PostgisHook for Own {
    async fn run(
        &self,
        _transaction: &tokio_postgres::Transaction<'_>,
        _batch: &[Change],
        _effects: &[Effect],
    ) -> Result<(), Fault> {
        Ok(())
    }
}

#[async_trait]
impl SideEffect for Own {
    fn key(&self, _change: &Change) -> Option<String> {
        None
    }

    async fn perform(&self, key: &str, _change: &Change) -> Result<String, Fault> {
        Ok(key.to_owned())
    }

    async fn status(&self, _key: &str) -> Result<SideEffectStatus, Fault> {
        Ok(SideEffectStatus::Unknown)
    }
}

async fn sinks(connection: Connection, intents: Arc<dyn Intents>) -> Result<(), Fault> {
    connection.consume_into(Own).ordered(true).await?.check()?;
    contract::sink(|| async { Arc::new(Own) as Arc<dyn Sink> }).await;

    let table = PostgisSink::open("postgres://me@db/gis", "consumer").await?;
    connection.consume_into(table.with_statements(Arc::new(Own)));

    sweep(&Own, &intents, Duration::from_secs(60), 100).await?;
    connection.consume_into(SideEffectSink::new(Arc::new(Own), intents));
    Ok(())
}

fn own_store(connection: Connection, client: Arc<dyn ObjectStore>) -> (Connection, Referrers) {
    let store: Store = client;
    let mut referrers = Referrers::default();
    referrers.lifecycle = Some(Lifecycle::Never);
    (connection.object_store(store).on_notice(|_| {}), referrers)
}

fn follower(connection: Connection, table: Vec<Source>) {
    connection
        .publish(table)
        .on_problem(|_| {})
        .delete_missing()
        .follow(Duration::from_secs(1));
}

async fn database(connection: Connection, url: &str) -> Result<(), Box<dyn std::error::Error>> {
    let interval = Duration::from_secs(1);
    let table = Source::files(url, &FileOptions::default())?;
    let job = connection.publish(table).delete_missing();
    let job = job.all_columns().columns(["id"]).drop_columns(["keeper"]);
    job.follow(interval).await?;

    let tables = Source::tables(url, &FileOptions::default())?;
    let job = connection.publish(tables).delete_missing();
    job.tables(["zones"]).follow(interval).await?;

    connection.erase().delete().await?;
    Ok(())
}

async fn template(table: Vec<Source>) -> Result<(), Fault> {
    let connection = Connection::from_env()?.topic("agency.{table}");
    let job = || {
        connection.consume_with(async |event: RegionEvent| {
            let _ = event.table;
            Ok(())
        })
    };
    let open = job().tables(["zones"]).keep_crs().open().await?;
    let _ = open.status().now().tables;

    job().accept_expired().without_group();
    let rows = table_rows(table, PublishSettings::default());
    job().verify_rows(rows).await?;
    Ok(())
}

fn results(
    published: Published,
    verified: Verified,
    diff: TableDiff,
    effect: Effect,
    fault: Fault,
) -> bool {
    let _ = (diff.table, fault.settings(), EventOrder::Feature);
    let is_rejected =
        matches!(effect, Effect::Rejected { .. }) || fault.kind == FaultKind::Rejected;
    published.is_complete() && verified.is_equal() && !is_rejected
}
