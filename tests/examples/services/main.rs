//! Runs Kafka, an S3 store and PostGIS on this machine. `tests/services` starts it.
//!
//! ```text
//! services FILE
//! services FILE --for-tests [PID]
//! ```
//!
//! Once all components answer, writes the environment variables for `geoclaim` to `FILE`, as lines
//! `export NAME=value`. When `FILE` is removed, stops the components and deletes their data.
//!
//! With `--for-tests`, starts each component only when a test asks for it, and also ends with the
//! process `PID`.
//!
//! `tests/services` compiles this file with `rustc` alone, in seconds. It therefore includes the
//! modules of the tests that start the components, and depends on no crate.

#![expect(dead_code, reason = "the tests use more of the included modules")]

#[path = "../../src/components/broker.rs"]
mod broker;
#[path = "../../src/components/cache.rs"]
mod cache;
#[path = "../../src/components/certificate_files.rs"]
mod certificate_files;
#[path = "../../src/components/datasets.rs"]
mod datasets;
#[path = "../../src/components/folder.rs"]
mod folder;
mod for_tests;
#[path = "../../src/components/http.rs"]
mod http;
#[path = "../../src/components/kafka.rs"]
mod kafka;
mod leftovers;
#[path = "../../src/components/minio.rs"]
mod minio;
#[path = "../../src/components/ports.rs"]
mod ports;
#[path = "../../src/components/postgres.rs"]
mod postgres;
#[path = "../../src/components/process.rs"]
mod process;
#[path = "../../src/components/psql.rs"]
mod psql;
#[path = "../../src/components/seaweedfs.rs"]
mod seaweedfs;
#[path = "../../src/components/service.rs"]
mod service;
#[path = "../../src/components/shared.rs"]
mod shared;
#[path = "../../src/components/unavailable.rs"]
mod unavailable;
#[path = "../../src/components/wire.rs"]
mod wire;

use std::{env, error::Error, fmt::Write as _, fs, path::Path, thread, time::Duration};

use certificate_files::CertificateFiles;
use kafka::Kafka;
use postgres::Postgres;
use seaweedfs::SeaweedFs;
use unavailable::Unavailable;

const BUCKET: &str = "geoclaim";

fn main() -> Result<(), Box<dyn Error>> {
    let file = env::args()
        .nth(1)
        .ok_or("expected a file for the environment variables")?;
    if env::args().nth(2).as_deref() == Some("--for-tests") {
        let servers = for_tests::TestServers::listen()?;
        let variable = (
            shared::SERVERS_VARIABLE.to_owned(),
            servers.port.to_string(),
        );
        let ended = announce_and_wait(&file, vec![variable], env::args().nth(3));
        servers.stop();
        return ended;
    }
    let kafka = Kafka::start()?;
    let store = SeaweedFs::start()?;
    let postgres = if env::var_os("GEOCLAIM_SERVICES_LOGICAL_LOG").is_some() {
        Postgres::start_with_logical_log()?
    } else {
        Postgres::start()?
    };
    store.create_bucket(BUCKET)?;
    postgres.query("postgres", "CREATE DATABASE geoclaim")?;
    let mut variables = vec![
        ("GEOCLAIM_BROKERS".to_owned(), kafka.bootstrap().to_owned()),
        ("GEOCLAIM_TOPIC".to_owned(), "features".to_owned()),
        (
            "GEOCLAIM_STORE".to_owned(),
            format!("s3://{BUCKET}/features"),
        ),
        ("POSTGIS".to_owned(), postgres.url("geoclaim")),
    ];
    variables.extend(store.env());
    announce_and_wait(&file, variables, None)
}

/// Writes the variables, and waits until their file or the process `owner` is gone.
fn announce_and_wait(
    file: &str,
    variables: Vec<(String, String)>,
    owner: Option<String>,
) -> Result<(), Box<dyn Error>> {
    let mut text = String::new();
    for (name, value) in variables {
        writeln!(text, "export {name}={value}")?;
    }
    // Renamed when complete, because the script waits for the file.
    let unfinished = format!("{file}.new");
    fs::write(&unfinished, text)?;
    fs::rename(unfinished, file)?;
    // A system without `/proc` cannot show the end of the owner.
    let owner = owner
        .map(|id| Path::new("/proc").join(id))
        .filter(|it| it.exists());
    while fs::exists(file)? && owner.as_deref().is_none_or(Path::exists) {
        thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}
