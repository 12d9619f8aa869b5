//! Features as values of Rust, on their way in and out.

use std::collections::BTreeMap;

use geoclaim::{
    Connection, FaultKind, NewFeature,
    geo_types::{Geometry, GeometryCollection, MultiPoint, Point, Rect, wkt},
    geojson,
};
use serde::{Deserialize, Serialize};
use serde_json::{json, value::RawValue};

use super::current;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Parcel {
    owner: String,
    number: i64,
    value: Option<f64>,
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_geometry_returns_exactly_from_a_stream_and_from_a_dataset() {
    let mut shapes: Vec<Geometry> = vec![
        Point::new(0.1 + 0.2, -1e-9).into(),
        wkt!(MULTIPOINT(1. 2.,3. 4.)).into(),
        wkt!(LINESTRING(1. 2.,3. 4.)).into(),
        wkt!(MULTILINESTRING((1. 2.,3. 4.),(5. 6.,7. 8.))).into(),
        wkt!(POLYGON((0. 0.,9. 0.,9. 9.,0. 0.),(5. 1.,6. 2.,6. 1.,5. 1.))).into(),
        wkt!(MULTIPOLYGON(((0. 0.,1. 0.,1. 1.,0. 0.)),((2. 2.,3. 2.,3. 3.,2. 2.)))).into(),
        wkt!(MULTIPOINT EMPTY).into(),
        wkt!(LINESTRING EMPTY).into(),
        wkt!(POLYGON EMPTY).into(),
        wkt!(MULTIPOLYGON EMPTY).into(),
        Geometry::GeometryCollection(GeometryCollection(Vec::new())),
    ];
    shapes.push(Geometry::GeometryCollection(GeometryCollection(
        shapes.clone(),
    )));
    let parcel = |value| Parcel {
        owner: "Zoë \"Z\"\n".into(),
        number: i64::MAX,
        value,
    };
    let feature =
        |(shape, id): (&Geometry, u32)| NewFeature::new(id, shape, parcel(Some(f64::NAN))).unwrap();
    let features = Vec::from_iter(shapes.iter().zip(10..).map(feature));

    let folder = tempfile::tempdir().unwrap();
    let (stream, dataset) = (
        Connection::local(&folder),
        Connection::dataset("memory://", "parcels"),
    );
    let nothing = stream.publish([NewFeature::source([])]).await.unwrap();
    assert_eq!(nothing.report.read, 0);
    stream
        .publish([NewFeature::source(features.clone())])
        .await
        .unwrap();
    dataset.push([NewFeature::source(features)]).await.unwrap();
    for connection in [stream, dataset] {
        let found = current(&connection).await;
        assert_eq!(
            Vec::from_iter(found.iter().filter_map(|it| it.geometry().unwrap())),
            shapes
        );
        assert_eq!(found[0].properties_as::<Parcel>().unwrap(), parcel(None));
        let unfit = found[0].properties_as::<BTreeMap<String, bool>>();
        assert!(
            unfit
                .unwrap_err()
                .to_string()
                .contains("feature \"10\": invalid type")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heights_and_absent_parts_return_as_far_as_the_types_hold_them() {
    let line = json!({"type": "LineString", "coordinates": [[1.5, 2.5, 400.5], [3.5, 4.5, 410.5]]});
    let path = json!({"type": "Feature", "id": 1, "properties": {"tags": ["a"]}, "geometry": line});
    let path: geojson::Feature = serde_json::from_value(path).unwrap();
    let raw = RawValue::from_string("{\n\"a\": 1\n}".into()).unwrap();
    let square = Rect::new((1_f32, 1.), (2., 2.));
    let features = [
        NewFeature::try_from(&path),
        NewFeature::without_geometry(2, ()),
        NewFeature::new(3, &square, raw),
        NewFeature::new(4, geojson::GeometryValue::new_point(Vec::new()), ()),
    ];
    let folder = tempfile::tempdir().unwrap();
    let connection = Connection::local(&folder);
    connection
        .publish([NewFeature::source(features.map(Result::unwrap))])
        .await
        .unwrap();

    let mut found = current(&connection).await;
    assert_eq!(found[0].to_geojson().unwrap(), path);
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| it.geometry().unwrap())),
        [
            Some(wkt!(LINESTRING(1.5 2.5,3.5 4.5)).into()),
            None,
            Some(Rect::new((1., 1.), (2., 2.)).to_polygon().into()),
            Some(MultiPoint(Vec::new()).into()),
        ]
    );
    let map = |at: usize| found[at].properties_as::<BTreeMap<&str, u8>>().unwrap();
    assert_eq!([map(1), map(2)], [[].into(), [("a", 1)].into()]);
    found[0].wkb.as_mut().unwrap().truncate(30);
    assert!(
        found[0]
            .geometry()
            .unwrap_err()
            .to_string()
            .contains("no ISO WKB")
    );
}

#[test]
fn values_that_geojson_cannot_hold_are_refused_with_their_cause() {
    let point = Point::new(1.0, 2.0);
    let nested = GeometryCollection(vec![Rect::new((0., 0.), (1., f64::INFINITY)).into()]);
    for (made, cause) in [
        (
            NewFeature::new("a", &Point::new(f64::NAN, 2.0), ()),
            "\"a\": its position [NaN, 2.0]",
        ),
        (NewFeature::new("a", &nested, ()), "inf] is not finite"),
        (NewFeature::new("a", &point, [1, 2]), "a struct or a map"),
        (NewFeature::new("a", &point, "name"), "a struct or a map"),
        (
            NewFeature::new("a", &point, BTreeMap::from([((1, 2), 3)])),
            "key must be a string",
        ),
        (NewFeature::new(1.5, &point, ()), "no text and no integer"),
        (NewFeature::new("", &point, ()), "the id of a feature"),
    ] {
        let fault = made.unwrap_err();
        assert!(
            fault.kind == FaultKind::Malformed && fault.to_string().contains(cause),
            "{fault}"
        );
    }
}
