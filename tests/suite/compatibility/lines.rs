//! Tests that continue the groups of `stdout:`, whose readers hold the features of earlier runs.

use std::fs;

use serde_json::Value;

use super::{
    fixture::{AREA, FORMAT_2_RELEASE, Folder},
    rows::{self, Rows},
};

/// Applies the lines of a group to `held`. Returns their sorted ids.
pub fn follow(folder: &Folder, group: &str, held: &mut Rows) -> Vec<String> {
    let run = folder.run(&format!("consume -e {AREA} --sink stdout: --group {group}"));
    assert_eq!(run.code(), 0, "{group}: {}", run.stderr);
    let mut ids = Vec::new();
    for line in run.stdout.lines() {
        let feature: Value = line.parse().unwrap();
        let id = feature["id"].as_str().unwrap();
        if feature["geometry"].is_null() {
            held.remove(id);
        } else {
            held.extend(rows::of_lines(line));
        }
        ids.push(id.to_owned());
    }
    ids.sort();
    ids
}

/// Continues a group that has had the second state, after the third one was published.
pub fn assert_continues(folder: &Folder, group: &str) {
    let mut held = rows::of_input("second");
    let ids = follow(folder, group, &mut held);
    assert_eq!(ids, ["lake", "road", "spring", "well"]);
    assert_eq!(held, rows::of_input("third"));
}

fn local_stream() -> Folder {
    let mut folder = Folder::of(FORMAT_2_RELEASE);
    folder.set("GEOCLAIM_LOCAL", "stream");
    folder
}

#[test]
fn a_local_group_and_the_copy_beside_it_get_only_new_changes() {
    let folder = local_stream();
    assert_eq!(folder.publish("second", "--delete-missing")["published"], 0);
    folder.publish("third", "--delete-missing");
    assert_continues(&folder, "lines");

    // The path of the sink is part of the default group.
    let sink = "--sink gpkg:/proc/self/cwd/consumed.gpkg";
    assert_eq!(folder.consume(sink)["consumed"], 4);
    let copy = rows::of_gpkg(&folder.join("consumed.gpkg"));
    assert_eq!(copy, rows::of_input("third"));
    folder.report(&format!("verify {AREA} {sink}"));
}

#[test]
fn a_feature_that_the_release_has_printed_is_removed_when_it_leaves() {
    let folder = local_stream();
    let moved = r#"{"type":"Feature","id":"mast","properties":{},
        "geometry":{"type":"Point","coordinates":[30,30]}}"#;
    fs::write(folder.join("moved.geojson"), moved).unwrap();
    folder.report("publish moved.geojson");
    let mut held = rows::of_input("second");
    assert_eq!(follow(&folder, "lines", &mut held), ["mast"]);
    assert!(!held.contains_key("mast"));
}
