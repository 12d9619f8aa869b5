//! Areas, paths and variables as people type them.

use super::*;

/// Returns how many features a consumer with these options applies.
fn applied(site: &Site, options: &[&str]) -> Value {
    site.lose_copy();
    let args = [
        &["consume", "--sink", "c.gpkg", "-e", "--report", "json"],
        options,
    ]
    .concat();
    run(site, 0, &args, &[]).report()["applied"].take()
}

fn with_zurich_and_paris() -> Site {
    let site = Site::local();
    site.run(
        0,
        "publish -",
        &[point(1, [8.5, 47.4]), point(2, [2.3, 48.9])].join("\n"),
    );
    site
}

#[test]
fn an_area_can_be_pasted_in_any_usual_form() {
    let site = with_zurich_and_paris();
    let wkt = "POLYGON ((5 45, 11 45, 11 48, 5 48, 5 45))";
    write(&site, "area.wkt", wkt);
    for aoi in [
        "[5,45,11,48]",
        "(5.0, 45.0, 11.0, 48.0)",
        "5 45 11 48",
        "BOX(5 45,11 48)",
        wkt,
        "area.wkt",
        "SRID=2056;MultiPolygon(((2480000 1070000,2840000 1070000,2660000 1400000,2480000 1070000)))",
    ] {
        assert_eq!(applied(&site, &["--aoi", aoi]), 1, "{aoi}");
    }
    // With decimal commas, these would be six numbers.
    run(&site, 2, &["consume", "-e", "--aoi", "5,5 45,2 11 48"], &[]);
    write(&site, "geoclaim.toml", "aoi = [5, 45, 11, 48.5]");
    assert_eq!(applied(&site, &[]), 1);
}

#[test]
fn a_null_distance_does_not_hide_the_other_and_its_case_does_not_matter() {
    let site = with_zurich_and_paris();
    let square =
        r#"{"type":"Polygon","coordinates":[[[8,47],[8.4,47],[8.4,47.3],[8,47.3],[8,47]]]}"#;
    for (properties, expected) in [
        (r#"{"radius_m":null,"buffer_m":50000}"#, 1),
        (r#"{"radius_m":NaN,"BUFFER_M":50000}"#, 1),
        (r#"{"radius_m":null}"#, 0),
    ] {
        write(&site, "area.json", feature(1, properties, square));
        assert_eq!(
            applied(&site, &["--aoi", "area.json"]),
            expected,
            "{properties}"
        );
    }
}

#[test]
fn the_home_directory_is_expanded_in_every_setting() {
    for (file, text, option) in [
        ("geoclaim.toml", "local = \"~/data\"", "-v"),
        ("geoclaim.env", "GEOCLAIM_LOCAL=$HOME/data # shared", "-v"),
        ("none", "", "--local=~/data"),
    ] {
        let mut site = Site::local();
        site.env.clear();
        write(&site, file, text);
        write(&site, "home/a.json", point(1, [0.0, 0.0]));
        let home = site.path("home");
        run(
            &site,
            0,
            &["publish", "home/a.json", option],
            &[("HOME", home.to_str().unwrap())],
        );
        assert!(home.join("data/features.topic").exists(), "{file}");
    }
    let run = Site::local().run(2, "publish - --local=$DATA/x", "");
    assert_says(&run, &["what $DATA stands for"]);
}

#[test]
fn a_misspelled_variable_is_named() {
    let site = with_zurich_and_paris();
    let copy = Vec::from_iter(COPY.split(' '));
    let warned = run(
        &site,
        0,
        &copy,
        &[("GEOCLAIM_SNK", "stdout:"), ("GEOCLAIM_SERVICE_PORT", "1")],
    );
    assert_says(
        &warned,
        &["warning: unknown variable GEOCLAIM_SNK; did you mean GEOCLAIM_SINK?"],
    );
    assert!(!warned.stderr.contains("SERVICE"), "{}", warned.stderr);
    for (line, words) in [
        ("GEOCLAIM_SNK=stdout:", "did you mean GEOCLAIM_SINK?"),
        (
            "GEOCLAIM_AOI=5,45,11,48",
            "unknown variable GEOCLAIM_AOI\nhint: give --aoi",
        ),
    ] {
        write(&site, "geoclaim.env", line);
        assert_says(&site.run(2, COPY, ""), &[words]);
    }
}
