//! Parquet files of pyarrow, geopandas and DuckDB. `tests/cases/input/files.py` writes them.

use super::*;

fn with_files(kind: &str) -> Option<Site> {
    let site = Site::local();
    script(&site, "input/files.py", &[kind]).map(|_| site)
}

#[test]
fn every_type_of_column_arrives() {
    let Some(site) = with_files("types") else {
        return;
    };
    let run = site.run(0, "publish duckdb.parquet spark.parquet", "");
    assert_says(
        &run,
        &[
            "1 feature with NaN",
            "column \"bytes\" of duckdb.parquet, in Base64",
        ],
    );
    let all = published(&site);
    let expected = json!({
        "id": 1, "small": 12.5, "whole": 100, "long": "12345678901234567890.123456789", "nan": null,
        "unsigned": u64::MAX, "span": "P14M3DT1.5S", "bytes": "AAE=", "day": "2024-05-01",
        "naive": "2024-05-01T01:02:03.000004", "endless": "infinity", "midnight": "24:00:00", "kind": "b",
        "list": [1.5, null], "struct": {"a": "x"}, "map": {"k": 1}, "variant": {"a": [1, "x"], "b": true},
    });
    assert_eq!(all["1"]["properties"], expected);
    let expected = json!({"id": 2, "time": "2024-05-01T01:02:03.000004005Z", "times": ["1969-12-31T23:59:59.5Z"]});
    assert_eq!(all["2"]["properties"], expected);
    site.run(0, COPY, "");
    assert_eq!(column::<Option<f64>>(&site, "small"), [Some(12.5), None]);
}

#[test]
fn a_directory_is_read_with_the_keys_of_its_paths() {
    let Some(site) = with_files("hive") else {
        return;
    };
    for path in ["hive", "hive/", "hive/*/*/*.parquet", "hive/**/*.parquet"] {
        let run = site.run(0, &format!("publish {path} --delete-missing"), "");
        assert_says(&run, &["of 2 features"]);
    }
    site.run(0, COPY, "");
    assert_eq!(column::<String>(&site, "canton"), ["Zürich/Stadt", "BE"]);
    assert_eq!(column::<i64>(&site, "year"), [2025, 2026]);

    write(&site, "hive/canton=UR/0.parquet", "");
    let run = site.run(1, "publish hive --delete-missing", "");
    assert_says(&run, &["canton=UR/0.parquet", "cut off"]);
    write(&site, "hive/_temporary/0", "");
    assert_says(
        &site.run(2, "publish hive", ""),
        &["its writer has not finished"],
    );
}

#[test]
fn geodesic_edges_pass_where_proj_says() {
    let Some(site) = with_files("geodesic") else {
        return;
    };
    let boxes: Value =
        serde_json::from_slice(&std::fs::read(site.path("boxes.json")).unwrap()).unwrap();
    assert_says(
        &site.run(
            0,
            "publish spherical.parquet ellipsoidal.parquet planar.parquet",
            "",
        ),
        &["curved edges"],
    );
    for name in ["spherical", "ellipsoidal"] {
        let aoi = format!("--aoi={}", boxes[name]);
        site.run(0, &format!("consume {aoi} --sink c.gpkg -e"), "");
        assert_eq!(column::<String>(&site, "feature_id"), [name]);
    }
}

#[test]
fn each_spelling_of_a_system_is_understood_and_an_unknown_one_is_one_error() {
    let Some(site) = with_files("systems") else {
        return;
    };
    site.run(0, "publish known", "");
    site.run(
        0,
        "consume --aoi=7.4385,46.951,7.4388,46.9512 --sink c.gpkg -e",
        "",
    );
    assert_eq!(
        column::<String>(&site, "feature_id"),
        ["ewkb", "key", "projjson", "srid", "text"]
    );
    let run = site.run(1, "publish unknown.parquet", "");
    assert_eq!(run.stderr.matches("error").count(), 1, "{}", run.stderr);
    assert_says(
        &site.run(0, "publish unknown.parquet --crs EPSG:2056", ""),
        &["3 added"],
    );
}

#[test]
fn a_bad_row_is_named_and_lost_ordinates_are_counted() {
    let Some(site) = with_files("flaws") else {
        return;
    };
    let run = site.run(1, "publish flaws.parquet", "");
    assert_says(
        &run,
        &[
            "flaws.parquet, row 3: id 2: the geometry ends too early",
            "flaws.parquet, row 4: id 3: latitude 100",
            "1 feature with a height",
            "the measures (M) of the geometries in flaws.parquet",
        ],
    );
    assert_eq!(copied(&site), ["0", "1"]);
}

#[test]
fn a_public_bucket_in_another_region_needs_no_credentials() {
    let Some(site) = with_files("hive") else {
        return;
    };
    // The script serves the folder as S3 does, and refuses signed requests.
    if let Some(output) = script(&site, "input/public_bucket.py", &[]) {
        assert!(output.contains("2 added"), "{output}");
    }
}

#[test]
fn a_named_index_of_pandas_is_a_column() {
    let Some(site) = with_files("index") else {
        return;
    };
    assert_says(
        &site.run(0, "publish index.parquet", ""),
        &["has the type period[M] of pandas"],
    );
    assert_eq!(copied(&site), ["100", "102", "104"]);
}
