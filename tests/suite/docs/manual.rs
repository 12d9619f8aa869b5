//! Runs the commands of the README and of the guide as they are written.

use std::{fs, os::unix::fs::symlink, process::Command};

use geoclaim_tests::{binary, components::workspace};

use crate::support::{Components, site::Site};

pub(super) fn page(name: &str) -> String {
    fs::read_to_string(workspace().join(name)).unwrap()
}

/// Returns the blocks of a page that are in a language.
pub(super) fn blocks(page: &str, language: &str) -> Vec<String> {
    let blocks = page.split("```").skip(1).step_by(2);
    let texts = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    texts.map(str::to_owned).collect()
}

/// Runs commands in a folder with the sample and the program, and returns what they print.
pub(super) fn run(commands: &[String], env: &[(String, String)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    symlink(workspace().join("cli"), folder.path().join("cli")).unwrap();
    symlink(binary::path(), folder.path().join("geoclaim")).unwrap();
    let mut shell = Command::new("bash");
    binary::without_test_variables(&mut shell);
    let script = format!("exec 2>&1; PATH=$PWD:$PATH; set -x\n{}", commands.concat());
    shell.args(["-e", "-c", &script]).envs(env.iter().cloned());
    let output = shell.current_dir(&folder).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{text}");
    text
}

#[test]
fn the_commands_of_the_readme_work() {
    use geoclaim_tests::components::ports;

    let readme = page("README.md");
    let blocks = blocks(&readme, "sh");
    // The first block would start this test again. `.ci/release` and `.ci/run` run it.
    let first = blocks[0].lines().filter_map(|line| line.split("  ").next());
    assert_eq!(Vec::from_iter(first), ["cargo demo", "tests/run"]);
    assert!(page("tests/checks/smallest-program").contains("\ncargo demo "));
    assert!(page(".ci/run").contains("'tests' tests/run --all "));

    // The test of Compose runs this load test on Kafka.
    let commands = blocks[1..]
        .concat()
        .replace("--duration 30s", "--duration 1s")
        .replace("8085", &ports::free(1).unwrap()[0].to_string());
    assert!(commands.contains("--duration 1s --check"));
    let verify = "geoclaim verify --local feed --aoi=-72,-35,-70,-32 --sink chile.gpkg";
    let read_live = "\ngeoclaim consume --local live --aoi=7,46,8,47 --sink stdout: --until-end";
    let no_proxy = ("no_proxy".to_owned(), "127.0.0.1".to_owned());
    let text = run(
        &[commands.clone(), verify.to_owned(), read_live.to_owned()],
        &[no_proxy],
    );
    assert!(text.contains(r#""id":"bern""#), "{text}");
    assert!(text.contains("the copy is equal: 1 feature"), "{text}");
    let quoted = Vec::from_iter(commands.lines().filter_map(|it| it.strip_prefix("# ")));
    assert_eq!(quoted.len(), 2);
    for line in quoted {
        assert!(text.contains(line), "{line}: {text}");
    }
}

#[test]
fn the_commands_of_the_guide_to_kafka_work() {
    let Some(real) = Components::get() else {
        return;
    };
    let site = Site::with_bucket(&real, "kafka-guide");
    let guide = page("docs/guides/stream-on-kafka.md");
    let text = run(&blocks(&guide, "sh"), &site.env);
    for result in ["downloaded 1 body", "the copy is equal: 1 feature"] {
        assert!(text.contains(result), "{text}");
    }
}

#[test]
fn the_commands_of_the_guide_work() {
    let text = run(&blocks(&page("docs/concepts/state.md"), "sh"), &[]);
    assert!(
        text.contains("downloaded 1 body (342.2 kB); 2.0 MB were not needed"),
        "{text}"
    );
    assert!(
        text.contains("0 added, 1 changed, 72 unchanged, 1 deleted"),
        "{text}"
    );
    assert_eq!(
        text.matches("the copy is equal: 1 feature").count(),
        1,
        "{text}"
    );
}

#[test]
fn the_reference_is_current() {
    let written = binary::run(&["reference"], &[], b"").stdout;
    assert!(
        written.contains("| `--dead-letter-topic <TOPIC>` |"),
        "{written}"
    );
    let is_current = written == page("docs/reference/command-line.md");
    assert!(
        is_current,
        "run: geoclaim reference > docs/reference/command-line.md"
    );
}
