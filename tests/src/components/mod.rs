//! Starts the real components that tests need: a Kafka broker, object stores, PostGIS, real data.
//!
//! `tests/setup` installs them into a [`cache`]. This module only finds and starts them, and
//! returns [`Unavailable`] if one is missing. A machine without Java can therefore run the other
//! tests:
//!
//! ```no_run
//! use geoclaim_tests::components::{Kafka, require};
//!
//! let Some(kafka) = require("kafka", Kafka::shared()) else { return };
//! kafka.create_topic("places", 4, &[("retention.ms", "60000")]).expect("a topic");
//! ```
//!
//! Every component listens on loopback and keeps its files in its own folder. It ends with the process
//! that started it, even if that is killed: see [`process`].
//!
//! The files that `tests/examples/services` includes use only the standard library.

pub mod azurite;
mod broker;
pub mod cache;
mod certificate_files;
pub mod datasets;
mod embedded_broker;
pub mod fake_gcs;
mod folder;
mod http;
pub mod kafka;
mod minio;
pub mod ports;
pub mod postgres;
pub mod process;
pub mod prometheus;
mod psql;
mod s3_client;
pub mod seaweedfs;
pub mod secure_kafka;
mod service;
mod shared;
mod unavailable;
mod wire;

use std::env;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

pub use azurite::Azurite;
pub use broker::Listener;
pub use cache::{axe, playwright};
pub use certificate_files::CertificateFiles;
pub use embedded_broker::EmbeddedBroker;
pub use fake_gcs::FakeGcs;
pub use kafka::Kafka;
pub use postgres::Postgres;
pub use prometheus::Prometheus;
pub use seaweedfs::SeaweedFs;
pub use secure_kafka::SecureKafka;
pub use unavailable::Unavailable;

/// Environment variable that makes a test fail if a component is missing. Set it to `1`.
pub const REQUIRE_VARIABLE: &str = "GEOCLAIM_REQUIRE_COMPONENTS";

/// Environment variable with the path of the file that lists missing components.
pub const LOG_VARIABLE: &str = "GEOCLAIM_UNAVAILABLE_LOG";

/// Selects the cryptography of HTTP clients that tests create themselves.
///
/// `geoclaim-common` does the same for its own clients. Repeated calls have no effect.
#[expect(deprecated, reason = "ring has no post-quantum algorithms")]
pub fn install_crypto() {
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// Returns a component, or reports why it is unavailable and returns `None`. The test then ends
/// early.
///
/// The reason goes to standard error, and as one line
/// `NAME: reason` to the file in [`LOG_VARIABLE`]. `tests/run` prints that file at its end.
///
/// # Panics
///
/// If the component is missing and [`REQUIRE_VARIABLE`] is `1`. Continuous integration sets it, so
/// that no test passes there without doing its work.
pub fn require<T>(name: &str, component: Result<T, Unavailable>) -> Option<T> {
    match component {
        Ok(component) => Some(component),
        Err(reason) => {
            let required = env::var(REQUIRE_VARIABLE).is_ok_and(|value| value == "1");
            report(name, &reason);
            refuse_if(required, name, &reason);
            None
        }
    }
}

/// Returns the root folder of the workspace.
pub fn workspace() -> &'static Path {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    tests.parent().unwrap_or(tests)
}

fn log_file() -> PathBuf {
    let default = || workspace().join("target/unavailable-components.txt");
    env::var_os(LOG_VARIABLE).map_or_else(default, PathBuf::from)
}

/// Writes the reason to standard error and to the log file. Ignores write errors.
fn report(name: &str, reason: &Unavailable) {
    let reason = reason.0.lines().collect::<Vec<_>>().join(" | ");
    let line = format!("{name}: {reason}\n");
    let _ = io::stderr().write_all(line.as_bytes());
    let _ = append(&log_file(), &line);
}

/// Appends a line with a single write, so that lines of parallel test processes do not mix.
fn append(file: &Path, line: &str) -> io::Result<()> {
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    let mut log = OpenOptions::new().create(true).append(true).open(file)?;
    log.write_all(line.as_bytes())
}

fn refuse_if(required: bool, name: &str, reason: &Unavailable) {
    if required {
        panic!("cannot use {name}, which {REQUIRE_VARIABLE}=1 requires: {reason}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_gather_in_a_file_that_need_not_exist() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("not/there/yet.txt");
        append(&file, "kafka: no java\n").unwrap();
        append(&file, "seaweedfs: gone\n").unwrap();
        let text = fs::read_to_string(&file).unwrap();
        assert_eq!(text, "kafka: no java\nseaweedfs: gone\n");
    }

    #[test]
    #[should_panic(
        expected = "cannot use kafka, which GEOCLAIM_REQUIRE_COMPONENTS=1 requires: no java"
    )]
    fn a_required_component_that_is_missing_fails() {
        refuse_if(true, "kafka", &Unavailable("no java".into()));
    }
}
