//! Claim checks that other libraries for large messages write.

use std::{fs, path::Path, process::Command};

use geoclaim_tests::{
    components::{SeaweedFs, cache, require, workspace},
    sample::large,
};

use crate::publish::republish::Republish;

/// Writes a feature with a program in `tests/interop/large-messages`.
fn write(program: &mut Command, topic: &Republish, store: &SeaweedFs, file: &Path, form: &str) {
    program
        .args([
            topic.real.kafka.bootstrap(),
            &topic.input,
            &store.endpoint(),
            "bodies",
        ])
        .arg(file)
        .args((!form.is_empty()).then_some(form))
        .envs(store.env());
    let output = program.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program:?}: {errors}");
}

#[test]
fn records_of_other_libraries_are_resolved_and_converted() {
    let identity = r#"{"name":"tests","credentials":[{"accessKey":"geoclaim","secretKey":"geoclaim-tests"}],"actions":["Admin"]}"#;
    let (Some(jars), Some(java), Some(python), Some(store)) = (
        require("large-messages", cache::interop_jars("large-messages")),
        require("java", cache::java_with_compiler()),
        require("python", cache::python()),
        require("seaweedfs", SeaweedFs::start_with_identities(identity)),
    ) else {
        return;
    };
    let Some(mut topic) = Republish::new("large-messages", 1) else {
        return;
    };
    store.create_bucket("bodies").unwrap();
    store.create_bucket(&topic.output.name).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let programs = workspace().join("tests/interop/large-messages");
    let forms = [
        ("BakdataRecord.java", "flag"),
        ("BakdataRecord.java", "header"),
        ("BakdataRecord.java", "gzip"),
        ("BakdataRecord.java", "inline"),
        ("AwsPointer.java", ""),
        ("kaf_s3.py", ""),
        ("kaf_s3.py", "gzip"),
        ("kafscale.py", ""),
    ];
    let mut expected = Vec::new();
    for (program, form) in forms {
        let id = format!("{program} {form}");
        let file = folder.path().join("feature.geojson");
        fs::write(&file, large(&id)).unwrap();
        let mut command = if program.ends_with(".py") {
            Command::new(&python)
        } else {
            super::java_command(&java, &jars)
        };
        command.arg(programs.join(program));
        write(&mut command, &topic, &store, &file, form);
        expected.push(id);
    }
    // Both the bodies of the libraries and those of geoclaim are in this store.
    topic.output.env.extend(store.env());
    let refused = topic.run(&[]);
    assert_eq!(refused.report()["rejected"], 7, "{}", refused.stderr);
    let run = topic.run(&["--allow-url", "s3://bodies/", "--from-group", "second"]);
    assert_eq!(run.code(), 0, "{}", run.stderr);
    expected.sort();
    assert_eq!(topic.consume("0,0,2,2"), expected);
}
