//! The map of `geoclaim diff` in a real browser.

use std::process::Command;

use geoclaim_tests::{
    binary,
    components::{playwright, require, workspace},
};
use serde_json::{Value, json};

const HOSTILE: &str = "</script><img src=x onerror=\"document.title='broken'\">";

/// Returns a line of GeoJSON with a point.
fn parcel(id: &str, x: f64, name: &str, size: u64) -> String {
    let feature = json!({
        "type": "Feature",
        "id": id,
        "properties": {"name": name, "size": size},
        "geometry": {"type": "Point", "coordinates": [x, 47.5]},
    });
    format!("{feature}\n")
}

#[test]
fn the_map_of_a_diff_shows_old_and_new_values_as_text() {
    let Some(playwright) = require("browser", playwright()) else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let run = |args: &[&str]| {
        let args = [args, &["--store=store", "--topic=parcels"]].concat();
        let run = binary::run_in(&args, &[], b"", Some(folder.path()));
        assert_eq!(run.code(), 0, "{}", run.stderr);
    };
    let unchanged = parcel("d", 8.75, "D", 4);
    let old = [
        parcel("a", 8.0, "A", 1),
        parcel("b", 8.5, "B", 1 << 53),
        unchanged.clone(),
    ];
    let new = [
        unchanged,
        parcel("b", 8.5, HOSTILE, (1 << 53) + 1),
        parcel("c", 9.0, "C", 3),
    ];
    for rows in [old, new] {
        std::fs::write(folder.path().join("parcels.geojsonl"), rows.concat()).unwrap();
        run(&[
            "push",
            "parcels.geojsonl",
            "--max-delete=100%",
            "--max-change=100",
        ]);
    }
    run(&["diff", "--output=map.html"]);

    let screenshots = workspace().join("target/screenshots");
    std::fs::create_dir_all(&screenshots).unwrap();
    let browser = Command::new("node")
        .arg(workspace().join("tests/browser/diff.mjs"))
        .args([playwright, folder.path().join("map.html"), screenshots])
        .output()
        .unwrap();
    let complaints = String::from_utf8_lossy(&browser.stderr);
    assert!(browser.status.success(), "{complaints}");
    let page: Value = serde_json::from_slice(&browser.stdout).unwrap();
    let expected = json!({
        "drawn": ["added", "changed", "deleted", "unchanged"],
        "has_scale": true,
        "legend": ["1 added", "1 changed", "1 deleted", "1 unchanged nearby"],
        "listed": [
            ["C", "id c", "size: 3"],
            [HOSTILE, "id b", format!("name: B → {HOSTILE}"), "size: 9007199254740992 → 9007199254740993"],
            ["A", "id a", "size: 1"],
        ],
        "selected": [format!("{HOSTILE}: changed")],
        "differences": [["name", "B", HOSTILE], ["size", "9007199254740992", "9007199254740993"]],
        "images": 0,
        "errors": [],
        "wider_than_screen": [],
    });
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&page[name], value, "{name}: {page}");
    }
    for request in page["requests"].as_array().unwrap() {
        assert!(request.as_str().unwrap().ends_with("map.html"), "{request}");
    }
}
