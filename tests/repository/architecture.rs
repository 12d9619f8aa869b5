//! Architecture tests: allowed dependencies between the crates, and APIs that only certain files
//! may use.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::workspace;

/// Returns the required dependencies of each crate, without those of optional features.
fn dependencies() -> BTreeMap<String, Vec<String>> {
    let cargo = option_env!("CARGO").unwrap_or("cargo");
    let output = Command::new(cargo)
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .current_dir(workspace())
        .output()
        .unwrap();
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let names = |package: &Value| {
        let all = package["dependencies"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|dependency| dependency["kind"].is_null() && dependency["optional"] == false);
        all.map(|dependency| dependency["name"].as_str().unwrap().to_owned())
            .collect()
    };
    metadata["packages"]
        .as_array()
        .unwrap()
        .iter()
        .map(|package| (package["name"].as_str().unwrap().to_owned(), names(package)))
        .collect()
}

#[test]
fn crates_depend_only_on_lower_layers() {
    let dependencies = dependencies();
    let ours = |name: &str| {
        let mut ours: Vec<&str> = dependencies[name]
            .iter()
            .map(String::as_str)
            .filter(|name| name.starts_with("geoclaim"))
            .collect();
        ours.sort_unstable();
        ours
    };
    let base = ["geoclaim-common", "geoclaim-geometry"];
    assert_eq!(ours("geoclaim-geometry"), [] as [&str; 0]);
    assert_eq!(ours("geoclaim-macros"), [] as [&str; 0]);
    assert_eq!(
        ours("geoclaim-common"),
        ["geoclaim-geometry", "geoclaim-macros"]
    );
    assert_eq!(ours("geoclaim-table"), base);
    assert_eq!(ours("geoclaim-consumer"), base);
    let beyond_base = |name: &str| {
        let mut names = ours(name);
        names.retain(|name| !base.contains(name));
        names
    };
    assert_eq!(beyond_base("geoclaim-shard"), ["geoclaim-consumer"]);
    assert_eq!(beyond_base("geoclaim-sources"), ["geoclaim-table"]);
    assert_eq!(
        beyond_base("geoclaim-producer"),
        ["geoclaim-sources", "geoclaim-table"]
    );
    assert_eq!(
        beyond_base("geoclaim-copies"),
        ["geoclaim-consumer", "geoclaim-table"]
    );
    assert_eq!(
        beyond_base("geoclaim-datasets"),
        [
            "geoclaim-consumer",
            "geoclaim-copies",
            "geoclaim-producer",
            "geoclaim-shard",
            "geoclaim-table"
        ]
    );
    // A service that embeds only the consumer compiles no Arrow.
    for library in ["geoclaim-geometry", "geoclaim-common", "geoclaim-consumer"] {
        let has_arrow = dependencies[library]
            .iter()
            .any(|name| name.starts_with("arrow"));
        assert!(!has_arrow, "{library} depends on Arrow");
    }
    assert_eq!(
        beyond_base("geoclaim-cli"),
        [
            "geoclaim",
            "geoclaim-consumer",
            "geoclaim-datasets",
            "geoclaim-map",
            "geoclaim-producer",
            "geoclaim-shard"
        ]
    );
    assert_eq!(
        beyond_base("geoclaim-python"),
        [
            "geoclaim",
            "geoclaim-cli",
            "geoclaim-consumer",
            "geoclaim-datasets",
            "geoclaim-producer",
            "geoclaim-table"
        ]
    );
    for library in [
        "geoclaim",
        "geoclaim-common",
        "geoclaim-table",
        "geoclaim-sources",
        "geoclaim-producer",
        "geoclaim-consumer",
        "geoclaim-shard",
        "geoclaim-datasets",
        "geoclaim-copies",
    ] {
        for foreign in ["clap", "tracing-subscriber", "indicatif", "anyhow", "ring"] {
            assert!(
                !dependencies[library].iter().any(|name| name == foreign),
                "{library} depends on {foreign}"
            );
        }
    }
}

/// The jobs have guarantees that the engines lack, so an embedder can do what the program can do.
#[test]
fn the_program_and_the_module_run_no_engine_themselves() {
    let files = naming(&["Consumer::builder", "Publisher::builder"]);
    assert!(!files.is_empty());

    let is_outer = |name: &&String| name.starts_with("cli/src/") || name.starts_with("python/src/");
    let outer = Vec::from_iter(files.iter().filter(is_outer));
    assert!(outer.is_empty(), "{outer:?}");
}

/// Folders with the code of the libraries and the binary.
const PRODUCT: [&str; 14] = [
    "src",
    "geometry/src",
    "common/src",
    "table/src",
    "sources/src",
    "producer/src",
    "consumer/src",
    "shard/src",
    "datasets/src",
    "datasets/copies/src",
    "cli/src",
    "cli/load/src",
    "cli/map/src",
    "python/src",
];

/// Returns the path of each Rust file in these folders, relative to the workspace, and its text
/// without comment lines.
fn rust_files(folders: &[&str]) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut folders: Vec<PathBuf> = folders.iter().map(|name| workspace().join(name)).collect();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("target") {
                folders.push(path);
            } else if path.extension().is_some_and(|end| end == "rs") {
                let name = path.strip_prefix(workspace()).unwrap().to_string_lossy();
                found.push((name.into_owned(), code(&path)));
            }
        }
    }
    found
}

fn code(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .map(|line| format!("{line}\n"))
        .collect()
}

/// Returns the files of the libraries and the binary, without their tests.
pub(super) fn sources() -> Vec<(String, String)> {
    let mut files = rust_files(&PRODUCT);
    files.retain(|(name, _)| !name.ends_with("/tests.rs") && !name.contains("/tests/"));
    for (_, text) in &mut files {
        text.truncate(text.find("\nmod tests {").unwrap_or(text.len()));
    }
    files
}

fn naming(words: &[&str]) -> Vec<String> {
    let mut files: Vec<String> = sources()
        .into_iter()
        .filter(|(_, text)| words.iter().any(|word| text.contains(word)))
        .map(|(name, _)| name)
        .collect();
    files.sort();
    files
}

#[test]
fn each_external_api_is_used_in_one_place() {
    assert!(
        naming(&["rdkafka"])
            .iter()
            .all(|name| name.starts_with("common/src/kafka/")),
        "{:?}",
        naming(&["rdkafka"])
    );
    assert_eq!(naming(&["rstar"]), ["consumer/src/areas/box_tree.rs"]);
    assert_eq!(
        naming(&["0x2000_0000", "b'G', b'P'"]),
        ["geometry/src/wkb/header.rs"]
    );
    assert_eq!(
        naming(&["proj4rs"]),
        ["geometry/src/reproject/transform.rs"]
    );
    assert_eq!(
        naming(&["\"geom/", "\"geom\";"]),
        ["common/src/store/layout.rs"]
    );
    assert_eq!(
        naming(&["SystemTime", "Instant::now", "Timestamp::now", "Zoned::now"]),
        ["common/src/clock.rs"]
    );
    let printing = naming(&["println!", "eprintln!", "print!(", "io::stderr()"]);
    assert!(
        printing.iter().all(|name| name.starts_with("cli/src/")),
        "{printing:?}"
    );
    let parsing = naming(&["clap::Args", "clap::Parser", "use clap"]);
    assert!(
        parsing.iter().all(|name| name.starts_with("cli/src/")),
        "{parsing:?}"
    );
    assert_eq!(
        naming(&[".bytes().await"]),
        [] as [&str; 0],
        "these files fetch a body without limiting its length"
    );
}

/// A table without braces would be that of the default layer, in every layer.
#[test]
fn statements_of_the_sinks_name_their_tables_through_templates() {
    let folders = [
        "consumer/src/sink/gpkg/",
        "consumer/src/sink/postgis/",
        "datasets/copies/src/gpkg/",
        "datasets/copies/src/postgis/",
    ];
    let mut sources = sources();
    sources.retain(|(name, _)| folders.iter().any(|it| name.starts_with(it)));
    let tables = "features geoclaim_features geoclaim_ledger geoclaim_notes geoclaim_areas \
        geoclaim_columns geoclaim_bookmarks geoclaim_copies geoclaim_schema";
    let keywords = [
        "FROM", "INTO", "UPDATE", "IGNORE", "TABLE", "EXISTS", "JOIN", "ON", "LOCK",
    ];
    let mut templates = 0;
    for (name, text) in sources {
        let words = Vec::from_iter(text.split_whitespace());
        for pair in words
            .windows(2)
            .filter(|it| keywords.iter().any(|word| it[0].ends_with(word)))
        {
            let table = pair[1].trim_end_matches(|it: char| !it.is_alphanumeric());
            assert!(
                !tables.split(' ').any(|it| it == table),
                "{name} has {pair:?}"
            );
            templates += usize::from(table == "{features");
        }
        assert!(
            !text.contains("'features'"),
            "{name} needs {{features_name}}"
        );
    }
    assert!(templates > 30, "{templates}");
}

#[test]
fn the_pure_core_is_neither_async_nor_does_it_do_io() {
    let pure = |name: &str| {
        [
            "geometry/src/",
            "common/src/envelope/",
            "common/src/fault.rs",
            "common/src/fault/",
            "common/src/stream/watermark.rs",
            "consumer/src/areas/",
            "consumer/src/engine/check_body.rs",
            "producer/src/publish/prepare.rs",
        ]
        .iter()
        .any(|room| name.starts_with(room))
            // This module reads the areas file again after a change, so it needs I/O.
            && name != "consumer/src/areas/watch.rs"
    };
    let sources = sources();
    let rooms: Vec<_> = sources.iter().filter(|(name, _)| pure(name)).collect();
    assert!(rooms.len() > 20);
    for (name, text) in rooms {
        for word in ["async ", ".await", "std::fs", "std::net", "tokio::"] {
            assert!(!text.contains(word), "{name} has {word}");
        }
    }
}

#[test]
fn no_test_is_ignored_and_no_debugging_macro_is_left() {
    let mut files = rust_files(&PRODUCT);
    files.extend(rust_files(&["tests"]));
    // The words are in two parts, so that this file does not contain them.
    let words = [
        concat!("#[", "ignore"),
        concat!(", ignore", ")]"),
        concat!(", ignore", " = \""),
        concat!("todo", "!("),
        concat!("unimplemented", "!("),
        concat!("dbg", "!("),
    ];
    for word in words {
        let found = files.iter().filter(|(_, text)| text.contains(word));
        let found: Vec<&String> = found.map(|(name, _)| name).collect();
        assert!(found.is_empty(), "{word} is in {found:?}");
    }
}

/// Only the start of a process can know that no other thread reads the environment.
#[test]
fn no_library_changes_the_environment() {
    assert_eq!(naming(&["set_var(", "remove_var("]), ["cli/src/main.rs"]);
}

#[test]
fn unsafe_code_is_in_few_files() {
    let files = [
        "cli/src/main.rs",
        "common/src/kafka/native/admin.rs",
        "common/src/kafka/native/group.rs",
        "common/src/kafka/native/gzip.rs",
        "common/src/kafka/native/mod.rs",
        "common/src/platform/allocator.rs",
        "common/src/platform/unix/descriptors.rs",
        "common/src/platform/unix/process.rs",
        "common/src/platform/unix/sqlite.rs",
        "common/src/platform/windows/files.rs",
        "common/src/spool/buffer.rs",
        "common/src/spool/mod.rs",
        "consumer/src/sink/gpkg/functions.rs",
        "geometry/src/geojson/run/wide/digits.rs",
        "geometry/src/geojson/run/wide/index.rs",
        "geometry/src/geojson/run/wide/lines.rs",
        "geometry/src/geojson/run/wide/mod.rs",
        "geometry/src/geojson/run/wide/values.rs",
        "geometry/src/vectors.rs",
    ];
    assert_eq!(naming(&["unsafe {", "unsafe extern"]), files);
}
