//! `examples/shard.rs` is the program of the guide to a shard. `tests/cases/docs/test_path.py` runs it.

use std::process::Command;

use geoclaim_tests::{binary, components::workspace};

use super::manual::{blocks, page};

#[test]
fn the_guide_to_a_shard_prints_the_whole_example() {
    let printed = blocks(&page("docs/guides/shard.md"), "rust,no_run");

    assert_eq!(printed.join("\n"), page("examples/shard.rs"));
}

#[test]
fn the_unit_tests_of_the_guide_to_a_shard_pass() {
    let mut cargo = Command::new(option_env!("CARGO").unwrap_or("cargo"));
    binary::without_test_variables(&mut cargo);
    cargo.args(["test", "--workspace", "--example", "shard"]);

    let output = cargo.current_dir(workspace()).output().unwrap();

    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("ok. 3 passed"), "{output:?}");
}
