//! A regional ingest service: shards on one topic, each with its own region and its own table of PostGIS.
//! `README.md` beside this file is its guide.
//!
//! ```console
//! $ eval "$(tests/services up)"
//! $ cargo build --example service --features aws,kafka,postgis,prometheus
//! $ echo 'rhine 3000 7,48' | target/debug/examples/service feed
//! $ target/debug/examples/service run 127.0.0.1:8081 west=0,40,10,50 east=10,40,20,50
//! ```
//!
//! It reads the variables of `Connection::from_env`, `POSTGIS` and those of AWS.

mod alerts;
mod feed;
mod routes;
mod shard;

use std::{env, process::ExitCode, sync::Arc};

use geoclaim::{
    Connection, PrometheusMetrics,
    object_store::{aws::AmazonS3Builder, prefix::PrefixStore},
    store::Store,
    url::Url,
};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::watch,
    task::JoinSet,
};

use shard::Shard;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const USAGE: &str =
    "usage: service feed | service run HOST:PORT SHARD[=AREAS]... | service alerts NAME AREAS";

#[tokio::main]
async fn main() -> ExitCode {
    let log = tracing_subscriber::fmt().with_writer(std::io::stderr);
    log.with_max_level(tracing::Level::WARN).init();
    let done = match &*Vec::from_iter(env::args().skip(1)) {
        [command] if command == "feed" => feed::run().await,
        [command, address, shards @ ..] if command == "run" && !shards.is_empty() => {
            run(address, shards).await
        }
        [command, name, areas] if command == "alerts" => alerts::run(name, areas).await,
        _ => Err(USAGE.into()),
    };
    done.inspect_err(|error| eprintln!("{error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Runs the shards until a signal comes, or one of them fails.
async fn run(address: &str, arguments: &[String]) -> Result<()> {
    let signalled = signalled()?;
    let metrics = PrometheusMetrics::install()?;
    let listener = TcpListener::bind(address)
        .await
        .map_err(|error| format!("cannot listen on {address}: {error}"))?;
    let (zones, bucket) = connect()?;
    let mut opened = Vec::<(Shard, _)>::new();
    for argument in arguments {
        let (name, areas) = argument.split_once('=').unzip();
        let name = name.unwrap_or(argument);
        if opened.iter().any(|(other, _)| other.name == name) {
            return Err(
                format!("cannot run the shard {name} twice; give each its own name").into(),
            );
        }
        opened.push(Shard::open(&zones, &bucket, name, areas).await?);
    }

    let (running, stopped) = watch::channel(());
    let (mut shards, mut jobs) = (Vec::new(), JoinSet::<Result<()>>::new());
    for (shard, job) in opened {
        let (name, mut stopped) = (shard.name.clone(), stopped.clone());
        shards.push(shard);
        jobs.spawn(async move {
            let stop = async { stopped.changed().await.unwrap_or_default() };
            let named = |fault| format!("{name}: {fault}");
            let consumed = job.run_until(stop).await.map_err(named)?;
            let (applied, fetched) = (consumed.report.applied, consumed.report.fetched);
            println!("{name}: {applied} events applied, {fetched} bodies fetched");
            Ok(consumed.check().map_err(named)?)
        });
    }
    println!("listening on {}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, routes::of(shards, metrics)).into_future());

    // A job outlives outages, so one that ends needs a person. The others then end cleanly, too.
    let first = tokio::select! {
        () = signalled => None,
        ended = jobs.join_next() => ended,
    };
    drop(running);
    let others = jobs.join_all().await;
    first.transpose()?.into_iter().chain(others).collect()
}

/// Returns the connection, and the client of the bucket, which the service also uses for its own objects.
fn connect() -> Result<(Connection, Store)> {
    let zones = Connection::from_env()?;
    geoclaim::common::tls::install_provider();
    let url = variable("GEOCLAIM_STORE")?;
    let bucket: Store = Arc::new(AmazonS3Builder::from_env().with_url(&url).build()?);
    let bodies = PrefixStore::new(Arc::clone(&bucket), Url::parse(&url)?.path());
    Ok((zones.object_store(Arc::new(bodies)), bucket))
}

fn variable(name: &str) -> Result<String> {
    env::var(name).map_err(|error| format!("cannot read {name}: {error}").into())
}

/// Returns a future that completes at SIGINT or SIGTERM.
fn signalled() -> Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
