//! Runs the example of typed features, and reads the envelopes of the documentation.

use geoclaim_common::Envelope;
use geoclaim_tests::{binary, components::workspace};

#[test]
fn thirty_lines_without_json_publish_typed_features_and_follow_them() {
    let code = std::fs::read_to_string(workspace().join("examples/changes.rs")).unwrap();
    assert!(code.lines().count() <= 30 && !code.to_lowercase().contains("json"));
    let run = binary::start_program(binary::example("changes"), &[], &[], None).wait();
    assert_eq!(run.code(), 0, "{run:?}");
    assert_eq!(
        Vec::from_iter(run.stdout.lines()),
        [
            "ferry Upsert: Some(POINT(8.5 54.0)) Some(Ship { knots: 12.0 })",
            "ferry Upsert: Some(POINT(8.6 54.0)) Some(Ship { knots: 9.5 })",
            "ferry Left: None None",
        ]
    );
}

#[test]
fn the_envelopes_in_the_documentation_are_valid() {
    let page = std::fs::read_to_string(workspace().join("docs/reference/envelope.md")).unwrap();
    let examples: Vec<&str> = page
        .split("```json\n")
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap())
        .collect();
    assert_eq!(examples.len(), 4);
    for example in examples {
        Envelope::decode(example.as_bytes()).unwrap_or_else(|fault| panic!("{fault}: {example}"));
    }
}
