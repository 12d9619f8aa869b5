//! Reads the features of input files and sinks without the project's code, to compare them.

use std::{collections::BTreeMap, fs, path::Path};

use geoclaim_tests::components::Postgres;
use rusqlite::Connection;
use serde_json::{Value, json};

use super::fixture::path;

/// Geometry and properties of each feature, by its id.
pub type Rows = BTreeMap<String, (Value, Value)>;

/// Returns the features of an input file that lie in the area.
pub fn of_input(state: &str) -> Rows {
    let text = fs::read_to_string(path(&format!("input/{state}.geojsonl"))).unwrap();
    let mut rows = of_lines(&text);
    rows.remove("far");
    rows
}

/// Returns the towns of a night as lines of GeoJSON. Each night, one town goes and one comes.
pub fn towns(night: usize) -> String {
    let text = fs::read_to_string(path("input/towns.geojsonl")).unwrap();
    let lines = text.split_inclusive('\n');
    lines.skip(night - 1).take(78).collect()
}

pub fn of_lines(text: &str) -> Rows {
    let row = |line: &str| {
        let feature: Value = serde_json::from_str(line).unwrap();
        let id = feature["id"].as_str().unwrap().to_owned();
        let [geometry, properties] = ["geometry", "properties"].map(|name| feature[name].clone());
        (id, (geometry, properties))
    };
    let rows: Rows = text.lines().map(row).collect();
    assert_eq!(rows.len(), text.lines().count(), "repeated ids: {text}");
    rows
}

pub fn of_postgis(postgres: &Postgres, database: &str) -> Rows {
    of_table(postgres, database, "features")
}

pub fn of_table(postgres: &Postgres, database: &str, table: &str) -> Rows {
    let select = "SELECT json_build_object('id', feature_id, 'properties', properties,
        'geometry', ST_AsGeoJSON(coalesce(geom_z, geom), 15, 0)::json)";
    let select = format!("{select} FROM {table}");
    of_lines(&postgres.query(database, &select).unwrap())
}

pub fn of_gpkg(file: &Path) -> Rows {
    of_layer(file, "features")
}

pub fn of_layer(file: &Path, layer: &str) -> Rows {
    let connection = Connection::open(file).unwrap();
    let select = format!("SELECT feature_id, geom, properties FROM {layer}");
    let mut select = connection.prepare(&select).unwrap();
    let rows = select.query_map([], |row| {
        let blob: Vec<u8> = row.get(1)?;
        let properties = serde_json::from_str(&row.get::<_, String>(2)?).unwrap();
        Ok((row.get(0)?, (geometry(&blob), properties)))
    });
    rows.unwrap().map(Result::unwrap).collect()
}

/// Returns a point, a line or a polygon of a GeoPackage as GeoJSON.
fn geometry(blob: &[u8]) -> Value {
    let envelope_bytes = [0, 32, 48, 48, 64][usize::from(blob[3] >> 1 & 7)];
    of_wkb(&blob[8 + envelope_bytes..])
}

/// Returns a point, a line or a polygon in WKB as GeoJSON.
pub fn of_wkb(mut wkb: &[u8]) -> Value {
    assert_eq!(take(&mut wkb), [1], "little endian");
    let code = u32::from_le_bytes(take(&mut wkb)) as usize;
    let depth = code % 1000 - 1;
    let coordinates = coordinates(&mut wkb, depth, 2 + code / 1000);
    let kind = ["Point", "LineString", "Polygon"][depth];
    json!({ "type": kind, "coordinates": coordinates })
}

fn coordinates(wkb: &mut &[u8], depth: usize, axes: usize) -> Value {
    if depth == 0 {
        return (0..axes).map(|_| f64::from_le_bytes(take(wkb))).collect();
    }
    let count = u32::from_le_bytes(take(wkb));
    (0..count)
        .map(|_| coordinates(wkb, depth - 1, axes))
        .collect()
}

fn take<const N: usize>(bytes: &mut &[u8]) -> [u8; N] {
    bytes.split_off(..N).unwrap().try_into().unwrap()
}

/// Runs a query with one column of text on an SQLite file.
pub fn query(file: &Path, sql: &str) -> Vec<String> {
    let connection = Connection::open(file).unwrap();
    let mut select = connection.prepare(sql).unwrap();
    let rows = select.query_map([], |row| row.get(0)).unwrap();
    rows.map(Result::unwrap).collect()
}
