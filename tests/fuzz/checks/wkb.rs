//! Converts WKB in a row of Debezium: the result must be an error or well-formed GeoJSON.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use geoclaim_geometry::wkb::{WkbError, to_geojson};
use geoclaim_producer::foreign::{ForeignChange, ForeignRecord, convert};
use serde_json::{Value, json, value::RawValue};

/// Maximum bytes of GeoJSON for a byte of WKB. The longest number has 327 characters for 8 bytes.
const MAX_GROWTH: usize = 42;

/// The two positions of an arc become at most 128.
const ARC_GROWTH: usize = 64;

/// Runs the check on one input.
pub fn check(wkb: &[u8]) {
    let Ok(body) = feature_of(wkb) else {
        return;
    };
    let growth = match to_geojson(wkb) {
        Err(WkbError::Curve(_)) => MAX_GROWTH * ARC_GROWTH,
        _ => MAX_GROWTH,
    };
    assert!(body.len() <= 100 + growth * wkb.len());
    // A raw value has no limit on its depth. A value has 128 levels: two for a collection.
    let text: &RawValue = serde_json::from_slice(&body).expect("the feature is JSON");
    match serde_json::from_str::<Value>(text.get()) {
        Ok(feature) => check_geometry(&feature["geometry"]),
        Err(error) => assert!(text.get().matches("geometries").count() > 60, "{error}"),
    }
    // WKB says where it ends.
    assert!(feature_of(&wkb[..wkb.len() - 1]).is_err());
    assert!(feature_of(&[wkb, &[0]].concat()).is_err());
}

fn feature_of(wkb: &[u8]) -> Result<Bytes, String> {
    let event = json!({"op": "c", "after": {"geom": {"wkb": BASE64_STANDARD.encode(wkb)}}});
    let record = ForeignRecord {
        key: Some(br#"{"id":1}"#),
        value: Some(&event.to_string().into()),
        headers: &[],
    };
    match convert(&record, &[], &Default::default())
        .map_err(|why| why.to_string())?
        .change
    {
        ForeignChange::Feature(feature) => Ok(feature.body),
        other => panic!("a new row is no feature: {other:?}"),
    }
}

fn check_geometry(geometry: &Value) {
    let depth = match geometry["type"].as_str() {
        Some("Point") => 0,
        Some("LineString" | "MultiPoint") => 1,
        Some("Polygon" | "MultiLineString") => 2,
        Some("MultiPolygon") => 3,
        Some("GeometryCollection") => {
            return items(&geometry["geometries"])
                .iter()
                .for_each(check_geometry);
        }
        _ => panic!("unknown geometry {geometry}"),
    };
    check_coordinates(&geometry["coordinates"], depth);
}

/// Checks that positions are inside of exactly `depth` lists.
fn check_coordinates(coordinates: &Value, depth: usize) {
    let items = items(coordinates);
    if depth == 0 {
        assert!(matches!(items.len(), 0 | 2 | 3), "{coordinates}");
        assert!(items.iter().all(Value::is_number), "{coordinates}");
    } else {
        items
            .iter()
            .for_each(|item| check_coordinates(item, depth - 1));
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().expect("the value is a list")
}
