//! `examples/shard.rs` is the program of the guide to a shard. `tests/cases/docs/test_path.py` runs it.

use super::manual::{blocks, page};

#[test]
fn the_guide_to_a_shard_prints_the_whole_example() {
    let printed = blocks(&page("docs/guides/shard.md"), "rust,no_run");

    assert_eq!(printed.join("\n"), page("examples/shard.rs"));
}
