//! Tests that the parser accepts the commands, options and values of the latest release.

use std::{collections::BTreeSet, ffi::OsString, fs, path::Path};

use clap::{Command, error::ErrorKind};

use super::{address, secrets::refuse_secrets};
use crate::{failure::Failure, settings_file::home::expand_arguments};

/// Returns the lines of `options.txt` in `tests/compatibility`. Only the latest release has one.
fn released_lines() -> BTreeSet<String> {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/compatibility");
    let mut lines = BTreeSet::new();
    for release in fs::read_dir(releases).unwrap() {
        let list = release.unwrap().path().join("options.txt");
        if list.exists() {
            lines.extend(fs::read_to_string(list).unwrap().lines().map(str::to_owned));
        }
    }
    lines
}

/// Returns the arguments as they reach the parser if there is no settings file.
fn prepared(program: &Command, typed: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    refuse_secrets(&typed)?;
    crate::refuse_unclosed_path(&typed)?;
    let rewritten = address::with_options(program, &typed)?;
    expand_arguments(program, rewritten.unwrap_or(typed))
}

/// Returns why a line is refused. The parser refuses a wrong argument before it reaches `--help`.
fn refusal(program: &mut Command, line: &str) -> Option<String> {
    let typed = format!("geoclaim {line} --help");
    let args = match prepared(
        program,
        typed.split_whitespace().map(OsString::from).collect(),
    ) {
        Ok(args) => args,
        Err(failure) => return Some(format!("{line}: {}", failure.message)),
    };
    let error = program.try_get_matches_from_mut(args).unwrap_err();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => None,
        _ => Some(format!("{line}: {error}")),
    }
}

#[test]
fn every_command_option_and_value_is_accepted() {
    // The template spares the parser from laying out the help for each line.
    let mut program = crate::program().mut_subcommands(|command| command.help_template(""));
    assert!(refusal(&mut program, "consume --on-left=nothing").is_some());

    let lines = released_lines();
    assert!(lines.len() > 1_000, "{} lines", lines.len());

    let lost: Vec<_> = lines
        .iter()
        .filter_map(|line| refusal(&mut program, line))
        .collect();
    assert!(
        lost.is_empty(),
        "a release had these, and the program does not:\n{}",
        lost.join("\n")
    );
}
