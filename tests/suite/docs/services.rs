//! Test of `tests/services`, which starts Kafka, an S3 store and PostGIS without Cargo.

use std::{
    net::TcpStream,
    process::{Command, Output},
};

use geoclaim_tests::{
    binary,
    components::{Postgres, require, workspace},
    sample::large,
};

use crate::support::Components;

/// State folder of the script. Dropping it stops the servers.
struct Services(tempfile::TempDir);

impl Services {
    fn run(&self, command: &str) -> Output {
        Command::new(workspace().join("tests/services"))
            .arg(command)
            .env("GEOCLAIM_SERVICES_DIR", self.0.path())
            .output()
            .unwrap()
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        self.run("down");
    }
}

#[test]
fn the_services_carry_a_feature_to_postgis_and_stop() {
    let (Some(_), Some(_)) = (Components::get(), require("postgres", Postgres::shared())) else {
        return;
    };
    let services = Services(tempfile::tempdir().unwrap());
    let up = services.run("up");
    assert!(up.status.success(), "{up:?}");
    let env: Vec<(String, String)> = String::from_utf8_lossy(&up.stdout)
        .lines()
        .filter_map(|line| line.strip_prefix("export ")?.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let variable = |wanted: &str| &*env.iter().find(|(name, _)| name == wanted).unwrap().1;
    assert!(variable("AWS_ENDPOINT").starts_with("http://127.0.0.1:"));

    let publish = ["publish", "-", "--create-topic"];
    let run = binary::run(&publish, &env, large("a").as_bytes());
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let consume = ["consume", "-e", "--aoi=0,0,2,2", "--report", "json"];
    let consume = [&consume[..], &["--sink", variable("POSTGIS")]].concat();
    let report = binary::run(&consume, &env, b"").report();
    assert_eq!([&report["fetched"], &report["applied"]], [1, 1], "{report}");

    assert!(services.run("down").status.success());
    let refused = TcpStream::connect(variable("GEOCLAIM_BROKERS")).unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
}
