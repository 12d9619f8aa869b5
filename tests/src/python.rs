//! Runs the independent implementations in `tests/interop`.

use std::{
    io::{Seek as _, Write as _},
    process::Command,
};

use crate::components::{cache, require, workspace};

/// Runs a Python script with `input` on its standard input. Returns its standard output, or `None`
/// if Python is unavailable.
pub fn python(script: &str, args: &[&str], input: &[u8]) -> Option<String> {
    let python = require("python", cache::python())?;
    let mut stdin = tempfile::tempfile().unwrap();
    stdin.write_all(input).unwrap();
    stdin.rewind().unwrap();
    let script = workspace().join("tests/interop").join(script);
    let output = Command::new(python)
        .arg(script)
        .args(args)
        .stdin(stdin)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Some(String::from_utf8(output.stdout).unwrap())
}
