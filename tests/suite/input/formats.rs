//! Formats that GDAL converts, and random tables in all formats.

use std::os::unix::fs::PermissionsExt as _;

use geoclaim_tests::components::Unavailable;

use super::*;

fn with_files() -> Option<Site> {
    let gdal = Command::new("ogr2ogr").arg("--version").output();
    require(
        "gdal-bin",
        gdal.map_err(|error| Unavailable(format!("ogr2ogr: {error}"))),
    )?;
    let site = Site::local();
    script(&site, "input/files.py", &["gdal"]).map(|_| site)
}

#[test]
fn random_tables_in_each_format_arrive_as_they_are() {
    // `tests/long/input-tables` runs more seeds.
    if let Some(site) = with_files() {
        println!("{}", script(&site, "input/tables.py", &["1", "1"]).unwrap());
    }
}

#[test]
fn files_tell_their_size_for_the_progress() {
    use geoclaim_producer::source::InputSize::{self, Bytes, Rows};
    let Some(site) = with_files() else {
        return;
    };
    let text = points(0..3).join("\n");
    write(&site, "size.geojsonl", &text);
    write(&site, "size.csv", "id,lon,lat\n1,8,47\n2,9,47\n");
    site.run(0, "publish size.geojsonl", "");
    site.run(0, "export size.parquet", "");
    for (names, size) in [
        ("size.geojsonl", Some(Bytes(text.len() as u64))),
        ("size.parquet", Some(Rows(3))),
        ("many.shp size.csv", Some(Rows(102))),
        ("-two.gpkg|layername=roads", Some(Rows(2))),
        ("-two.gpkg", Some(Rows(1))),
        ("many.shp many.fgb", None),
        ("size.csv size.geojsonl", None),
    ] {
        let paths = Vec::from_iter(names.split(' ').map(|it| site.path(it)));
        let paths = paths.iter().map(|it| it.to_str().unwrap());
        assert_eq!(InputSize::of_files(paths, Some("-where")), size, "{names}");
    }
}

#[test]
fn a_file_with_several_layers_asks_which_one_and_no_name_is_an_option() {
    let Some(site) = with_files() else {
        return;
    };
    let run = site.run(2, "publish -- -two.gpkg", "");
    assert_says(
        &run,
        &[
            r#"several layers: ["roads", "-where"]"#,
            "'./-two.gpkg|layername=roads'",
        ],
    );
    assert_says(
        &site.run(2, "publish --layer x -- -two.gpkg", ""),
        &["no layer \"x\""],
    );
    site.run(0, "publish --layer roads -- -two.gpkg", "");
    assert_eq!(copied(&site), ["10", "9007199254740993"]);
    site.run(
        0,
        "publish --delete-missing --max-delete 100% -- -two.gpkg|layername=-where",
        "",
    );
    assert_eq!(copied(&site), ["7"]);
}

#[test]
fn a_shapefile_is_an_area_and_without_ids_its_rows_are_numbered() {
    let Some(site) = with_files() else {
        return;
    };
    let run = site.run(0, "publish nested.zip", "");
    assert_says(&run, &["are identified by their position"]);
    site.run(0, "consume --aoi canton.shp --sink c.gpkg -e", "");
    assert_eq!(
        column::<String>(&site, "feature_id || areas"),
        [r#"0["Zürich"]"#]
    );
    assert_says(
        &site.run(2, "publish canton.dbf", ""),
        &["name only canton.shp"],
    );
}

#[test]
fn new_row_numbers_are_no_change_if_a_property_has_the_ids() {
    let Some(site) = with_files() else {
        return;
    };
    for ending in ["gpkg", "shp"] {
        let [_, second] = ["first", "second"].map(|night| {
            let line = format!("publish {night}.{ending} --id-property ref --delete-missing");
            site.run(0, &line, "")
        });
        assert_says(&second, &["0 changed, 2 unchanged, 1 deleted"]);
        assert!(!second.stderr.contains("position"), "{}", second.stderr);
    }
}

#[test]
fn a_converter_that_fails_halfway_deletes_nothing() {
    let Some(site) = with_files() else {
        return;
    };
    site.run(0, "publish many.shp", "");
    // The real program, which loses its last features and says nothing.
    let wrapper = "#!/bin/sh\nPATH=${PATH#*:} ogr2ogr \"$@\" -limit 3\n";
    write(&site, "bin/ogr2ogr", wrapper);
    std::fs::set_permissions(
        site.path("bin/ogr2ogr"),
        std::fs::Permissions::from_mode(0o755),
    )
    .unwrap();
    let path = format!(
        "{}:{}",
        site.path("bin").display(),
        std::env::var("PATH").unwrap()
    );
    let limited = run(
        &site,
        1,
        &["publish", "many.fgb", "--delete-missing"],
        &[("PATH", &path)],
    );
    assert_says(&limited, &["GDAL has converted 3 of 100 features"]);

    let table = std::fs::read(site.path("many.dbf")).unwrap();
    write(&site, "many.dbf", "");
    assert_says(
        &site.run(1, "publish many.shp --delete-missing", ""),
        &[".dbf file is missing or empty"],
    );
    // A star before the first row marks it as deleted.
    let header = usize::from(u16::from_le_bytes([table[8], table[9]]));
    write(
        &site,
        "many.dbf",
        [&table[..header], b"*", &table[header + 1..]].concat(),
    );
    assert_says(
        &site.run(0, "publish many.shp", ""),
        &["0 added, 0 changed, 99 unchanged"],
    );

    let whole = std::fs::read(site.path("many.shp")).unwrap();
    write(&site, "many.shp", &whole[..whole.len() / 2]);
    assert_says(
        &site.run(1, "publish many.shp --delete-missing", ""),
        &["GDAL fails"],
    );
    assert_eq!(copied(&site).len(), 100);
}

#[test]
fn without_gdal_the_message_says_to_install_it_and_zipped_geojson_needs_none() {
    let Some(site) = with_files() else {
        return;
    };
    let refused = run(&site, 2, &["publish", "many.shp"], &[("PATH", "/nowhere")]);
    assert_says(&refused, &["it is a Shapefile", "install GDAL"]);
    let page = run(
        &site,
        1,
        &["publish", "page.zip", "--delete-missing"],
        &[("PATH", "/nowhere")],
    );
    assert_says(&page, &["published 1 of 1", "is one page"]);
}

#[test]
fn measures_and_curves_in_a_layer_of_mixed_types_are_named() {
    let Some(site) = with_files() else {
        return;
    };
    write(
        &site,
        "mixed.csv",
        "WKT,a\n\"POINT ZM (1 2 3 4)\",1\n\"CIRCULARSTRING (0 0,1 1,2 0)\",2\n",
    );
    let mut convert = Command::new("ogr2ogr");
    assert!(
        convert
            .args(["mixed.gpkg", "mixed.csv"])
            .current_dir(site.path(""))
            .status()
            .unwrap()
            .success()
    );
    assert_says(
        &site.run(0, "publish mixed.gpkg", ""),
        &["the measures (M)", "the curved edges"],
    );
}

#[test]
fn a_source_can_give_its_exact_coordinates_in_its_own_system() {
    let Some(site) = with_files() else {
        return;
    };
    let source = geoclaim::Source::file(site.path("canton.shp")).in_own_crs();
    let mut bodies = source.bodies(Default::default(), &Default::default());
    let body = bodies.next().unwrap().unwrap();
    let feature: Value = serde_json::from_slice(&body.raw.bytes).unwrap();
    // The first position of the first record.
    let file = std::fs::read(site.path("canton.shp")).unwrap();
    let stored = [156, 164].map(|at| f64::from_le_bytes(*file[at..].first_chunk().unwrap()));
    assert_eq!(feature["geometry"]["coordinates"][0][0], json!(stored));
    assert_eq!(format!("{:?}", body.crs), "Epsg(Epsg(2056))");
}
