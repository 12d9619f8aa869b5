//! Writes the clipped form of a GeoJSON body. All other members stay, except `bbox` and `crs`.

use std::collections::BTreeMap;

use bytes::Bytes;
use geo::Geometry;
use geoclaim_common::Message;
use geoclaim_geometry::{
    Bbox,
    extent::EdgeTracker,
    geojson::{BodyCrs, GeoJsonType, ScanOptions},
    reproject::scan,
};
use serde_json::value::RawValue;

use super::{effort::WorkBudget, overlay::ClipVisitor, pieces::TextPieces, window::AreaWindows};
use crate::{resolve::BodyBytes, sink::FeatureState};

/// Returns the text of a body, clipped to an area.
///
/// # Errors
/// Returns the reason why the body cannot be clipped.
pub(super) fn clipped(
    state: &FeatureState,
    bbox: &Bbox,
    within: &AreaWindows,
    simplify_degrees: Option<f64>,
) -> Result<TextPieces, Message> {
    let middle = state.extent.crossing_middle();
    if state.extent.suspect && middle.is_none() {
        return Err(message!(
            "cannot clip the body: an edge spans more than 180 degrees of longitude, so its direction is ambiguous; hint: cut it at ±180"
        ));
    }

    let body = state.body.bytes();
    // The edges of a partial body are straight, however long they are.
    let edges = match state.body {
        BodyBytes::Partial(_) => EdgeTracker::planar(),
        _ => EdgeTracker::default(),
    };
    let clipper = Clipper {
        edges,
        middle,
        is_clipped: is_clipped(state, within, simplify_degrees),
        body,
        bbox,
        within,
        simplify_degrees,
        options: ScanOptions::for_crs(state.crs),
        effort: WorkBudget::for_body(state.body.whole_length()),
    };

    // A body can begin with a UTF-8 byte order mark.
    let text = std::str::from_utf8(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body))
        .map_err(|error| message!("{error}"))?;
    match state.members.kind {
        GeoJsonType::Geometry(_) => Ok(clipper
            .geometry(text.trim())?
            .unwrap_or_else(|| EMPTY.to_owned().into())),
        GeoJsonType::Feature => clipper.feature(text).map(|(feature, _)| feature),
        GeoJsonType::FeatureCollection => clipper.collection(text),
    }
}

/// Returns whether the geometry must be clipped, simplified or reprojected. If not, it is copied
/// unchanged.
pub(crate) fn is_clipped(
    state: &FeatureState,
    within: &AreaWindows,
    simplify_degrees: Option<f64>,
) -> bool {
    // The text of a partial body is no valid geometry, so it is never copied.
    let is_partial = matches!(state.body, BodyBytes::Partial(_));
    !within.is_all
        || is_partial
        || state.extent.crossing_middle().is_some()
        || simplify_degrees.is_some()
        || matches!(state.crs, BodyCrs::Epsg(_))
}

/// Geometry of a body that meets the area only at its boundary.
const EMPTY: &str = r#"{"type":"GeometryCollection","geometries":[]}"#;

struct Clipper<'a> {
    /// Tracker with which each line begins.
    edges: EdgeTracker,
    /// Middle of a body whose long edges cross the antimeridian.
    middle: Option<f64>,
    /// Whether geometries are clipped. If not, they are copied.
    is_clipped: bool,
    body: &'a Bytes,
    bbox: &'a Bbox,
    within: &'a AreaWindows,
    simplify_degrees: Option<f64>,
    options: ScanOptions,
    effort: WorkBudget,
}

type MembersByName<'a> = BTreeMap<String, &'a RawValue>;

fn members_of(object: &str) -> Result<MembersByName<'_>, Message> {
    serde_json::from_str(object).map_err(|error| message!("{error}"))
}

impl Clipper<'_> {
    /// Returns the clipped geometry as text; `None` if no part of it is in the area.
    fn geometry(&self, text: &str) -> Result<Option<TextPieces>, Message> {
        if !self.is_clipped {
            let mut whole = TextPieces::default();
            whole.push_part(self.body, text);
            return Ok(Some(whole));
        }

        let mut clip = ClipVisitor::new(
            self.within,
            self.edges,
            self.middle,
            self.bbox,
            self.simplify_degrees,
            &self.effort,
        );
        scan(text.as_bytes(), &self.options, &mut clip).map_err(|error| message!("{error}"))?;
        let Some(clipped) = clip.finish()? else {
            return Ok(None);
        };

        let mut geometry = TextPieces::from(text_of(&clipped));
        // The object is opened again, so that it can take the other members of the original.
        geometry.strip(b'}');
        self.end_object(
            &mut geometry,
            &members_of(text)?,
            &["coordinates", "geometries"],
        );
        Ok(Some(geometry))
    }

    /// Appends the members of an object apart from `type` and those in `written`, and closes it.
    fn end_object(&self, object: &mut TextPieces, members: &MembersByName<'_>, written: &[&str]) {
        for (name, value) in members {
            // The clipped geometry has another box, and is in WGS 84.
            if matches!(&**name, "type" | "bbox" | "crs") || written.contains(&&**name) {
                continue;
            }
            object.push(&format!(",{}:", serde_json::Value::from(&**name)));
            object.push_part(self.body, value.get());
        }
        object.push("}");
    }

    /// Returns a feature with its clipped geometry, and whether any part of it is in the area.
    fn feature(&self, text: &str) -> Result<(TextPieces, bool), Message> {
        let members = members_of(text)?;
        let non_null = |name: &str| {
            members
                .get(name)
                .map(|value| value.get())
                .filter(|value| *value != "null")
        };
        let clipped = non_null("geometry")
            .map(|geometry| self.geometry(geometry))
            .transpose()?
            .flatten();
        let is_within = clipped.is_some();

        let mut feature = TextPieces::from(r#"{"type":"Feature","#.to_owned());
        if let Some(id) = non_null("id") {
            feature.push(&format!(r#""id":{id},"#));
        }
        feature.push(r#""properties":"#);
        feature.push_part(self.body, non_null("properties").unwrap_or("null"));
        feature.push(r#","geometry":"#);
        feature.append(clipped.unwrap_or_else(|| EMPTY.to_owned().into()));
        self.end_object(&mut feature, &members, &["id", "properties", "geometry"]);
        Ok((feature, is_within))
    }

    /// Returns a collection of the features that have a part in the area.
    fn collection(&self, text: &str) -> Result<TextPieces, Message> {
        let members = members_of(text)?;
        let features = members
            .get("features")
            .map_or("[]", |features| features.get());
        let features: Vec<&RawValue> =
            serde_json::from_str(features).map_err(|error| message!("{error}"))?;

        let mut collection =
            TextPieces::from(r#"{"type":"FeatureCollection","features":["#.to_owned());
        let mut separator = "";
        for feature in features {
            let (feature, is_within) = self.feature(feature.get())?;
            if is_within {
                collection.push(separator);
                separator = ",";
                collection.append(feature);
            }
        }
        collection.push("]");
        self.end_object(&mut collection, &members, &["features"]);
        Ok(collection)
    }
}

fn text_of(geometry: &Geometry) -> String {
    geojson::Geometry::new(geojson::GeometryValue::from(geometry)).to_string()
}
