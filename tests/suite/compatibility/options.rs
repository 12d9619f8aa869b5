//! Tests that the program accepts the commands, options and variables of the latest release.

use std::collections::BTreeMap;

use super::fixture::{Folder, LATEST_RELEASE, assert_none_lost, recorded};

/// The program reads these files before it parses its arguments. `cli/src/args/released.rs` checks
/// all lines of the list, in one process.
#[test]
fn every_command_accepts_the_options_that_name_a_settings_file() {
    let folder = Folder::new();
    // The program refuses a wrong argument before it reaches --help.
    let refusal = |line: String| {
        let run = folder.run(&format!("{line} --help"));
        let reason = run.stderr.lines().next().unwrap_or_default();
        (run.code() != 0).then(|| format!("{line}: {reason}"))
    };
    assert!(refusal("consume --config=nothing".to_owned()).is_some());
    let mut lines = recorded(LATEST_RELEASE, "options.txt");
    lines.retain(|line| line.contains("--env-file=") || line.contains("--config="));
    assert!(!lines.is_empty());
    assert_none_lost(&lines.into_iter().filter_map(refusal).collect::<Vec<_>>());
}

#[test]
fn every_variable_still_sets_an_option() {
    let folder = Folder::new();
    let mut helps = BTreeMap::new();
    let is_lost = |line: &String| {
        let (command, variable) = line.rsplit_once(' ').unwrap();
        let help = helps
            .entry(command.to_owned())
            .or_insert_with(|| folder.run(&format!("{command} --help")).stdout);
        let mut words = help.split([' ', '\n', '=', ']']);
        !words.any(|word| word == variable)
    };
    let lines = recorded(LATEST_RELEASE, "variables.txt").into_iter();
    assert_none_lost(&lines.filter(is_lost).collect::<Vec<_>>());
}

#[test]
fn the_variables_without_an_option_are_read() {
    let mut folder = Folder::new();
    folder.set("GEOCLAIM_KAFKA_PROPERTIES", "no property");
    // Without a topic, the command ends before it connects.
    let run = folder.run("sweep --brokers 127.0.0.1:1");
    assert_eq!(run.code(), 2, "{}", run.stderr);
    assert!(run.stderr.contains("GEOCLAIM_KAFKA_PROPERTIES"));

    let mut folder = Folder::of(super::fixture::RELEASE);
    let consume = "consume --local local -e --aoi=8,47,9,48 --sink stdout:";
    assert!(!folder.run(consume).stderr.contains(" INFO "));
    folder.set("GEOCLAIM_LOG", "info");
    assert!(folder.run(consume).stderr.contains(" INFO "));
}
