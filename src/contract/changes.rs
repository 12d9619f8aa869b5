//! Creates changes to apply to a sink.

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicI64, Ordering},
};

use geoclaim_common::stream::LogPosition;
use geoclaim_consumer::{
    areas::{Area, AreaSet},
    resolve::BodyBytes,
    sink::{Change, ChangeKind, FeatureState},
};
use geoclaim_geometry::{Bbox, geojson::BodyCrs};

/// The area that all changes meet.
static AREAS: LazyLock<Arc<AreaSet>> = LazyLock::new(|| {
    let bbox = Bbox::new(1.0, 0.0, 60.0, 2.0).expect("a valid bbox");
    Arc::new(AreaSet::new(vec![Area::from_bbox("area", &bbox)]))
});

/// Creates a change to a point at longitude `x` and latitude 1, which meets an area named `area`.
///
/// Each change has a higher offset than the previous one, in the same partition.
pub fn change(feature: &str, event: &str, version: Option<i64>, x: i32) -> Change {
    let geometry = format!(r#"{{"type":"Point","coordinates":[{x},1]}}"#);
    with_body(
        feature,
        event,
        version,
        &format!(r#"{{"x":{x}}}"#),
        &geometry,
    )
}

/// Creates a change to a feature with the given properties and geometry.
pub fn with_body(
    feature: &str,
    event: &str,
    version: Option<i64>,
    properties: &str,
    geometry: &str,
) -> Change {
    let id = serde_json::to_string(feature).expect("a string is JSON");
    let body = format!(
        r#"{{"type":"Feature","id":{id},"properties":{properties},"geometry":{geometry}}}"#
    );
    let (extent, members) =
        geoclaim_geometry::extent::measure(body.as_bytes(), &Default::default()).expect("GeoJSON");
    let state = FeatureState {
        areas: vec!["area".into()],
        areas_digest: Default::default(),
        area_set: Arc::clone(&AREAS),
        clipped_to: None,
        is_cut: false,
        crs: BodyCrs::Wgs84,
        body: BodyBytes::Inline(body.into()),
        extent,
        members,
    };
    of_kind(feature, event, version, ChangeKind::Upsert(Box::new(state)))
}

/// Creates a change of any kind.
pub fn of_kind(feature: &str, event: &str, version: Option<i64>, kind: ChangeKind) -> Change {
    static OFFSET: AtomicI64 = AtomicI64::new(0);
    let position = LogPosition {
        partition: 0,
        offset: OFFSET.fetch_add(1, Ordering::Relaxed),
        timestamp: None,
    };
    Change {
        feature_id: feature.into(),
        event_id: event.into(),
        version,
        occurred_at: None,
        position,
        near_areas: None,
        kind,
    }
}
