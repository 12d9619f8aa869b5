//! What Cargo builds for the tests, and for a service that embeds a shard.

use std::{collections::BTreeSet, process::Command};

use crate::workspace;

/// Returns each package of a selection, with its features.
fn packages(selection: &str) -> BTreeSet<String> {
    let output = Command::new(option_env!("CARGO").unwrap_or("cargo"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} {f}"])
        .args(selection.split(' '))
        .env("CARGO_TERM_COLOR", "never")
        .current_dir(workspace())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn the_program_and_the_unit_tests_get_the_features_of_the_whole_workspace() {
    let all = packages("--workspace");
    for (selection, remedy) in [
        ("--workspace --edges=no-dev", "tests/Cargo.toml"),
        (
            "--package=geoclaim-test-features",
            "tests/features/Cargo.toml",
        ),
    ] {
        let selected = packages(selection);
        assert!(selected.len() > 100, "{selected:?}");
        let rebuilt = Vec::from_iter(selected.difference(&all));
        assert!(
            rebuilt.is_empty(),
            "{selection} gives other features to {rebuilt:?}; add the new dependency to {remedy}"
        );
    }
}

#[test]
fn a_shard_builds_no_sqlite_arrow_producer_or_reader() {
    let heavy = [
        "arrow",
        "geoclaim ",
        "geoclaim-copies",
        "geoclaim-datasets",
        "geoclaim-producer",
        "geoclaim-sources",
        "geoclaim-table",
    ];
    for (features, has_sqlite) in [
        ("--features=aws,kafka", false),
        (
            "--features=azure,gcp,msk,objects,opentelemetry,postgis",
            false,
        ),
        ("--all-features", true),
    ] {
        let mut tree = packages(&format!(
            "--package=geoclaim-shard --edges=no-dev {features}"
        ));
        let has = |name| tree.iter().any(|package| package.starts_with(name));
        assert!(has("rdkafka "), "{tree:?}");
        assert_eq!(has("libsqlite3-sys "), has_sqlite, "{features}");

        tree.retain(|package| heavy.iter().any(|name| package.starts_with(name)));
        // Parquet needs this small crate also without Arrow.
        tree.retain(|package| !package.starts_with("arrow-bit-utils "));
        assert!(tree.is_empty(), "{features} brings {tree:?}");
    }
}
