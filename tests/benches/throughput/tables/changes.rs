//! The night of a table as a push of changes, beside the push of the whole table.

use std::process::Command;

use crate::{figures::add, rounds::Rounds};

impl Rounds<'_> {
    /// Copies the store of the table before its night.
    pub(super) fn keep_store(&self) {
        let mut copy = Command::new("cp");
        copy.args(["-R", "out/table", "out/changed"]);
        assert!(copy.current_dir(self.folder).status().unwrap().success());
    }

    /// Pushes the changed rows of `in.parquet` to that copy, after the night's push of the whole file.
    pub(super) fn push_changes(&mut self, name: &str, count: u64) {
        self.python("upserts.py in.parquet upserts.parquet");
        let push = format!(
            "push upserts.parquet --changes --parent 1 --expect-features {count} --store out/changed --topic table"
        );
        let memory = self.counted("push of changes", &push, ("changed", count / 100));
        add(
            format!("`push --changes` of 1 % of {name} buildings, × the time of the whole `push`"),
            self.median(&["push of changes"]) / self.median(&["night's push"]),
        );
        add(
            format!("memory of `push --changes` for {name} buildings, MiB"),
            memory,
        );
    }
}
