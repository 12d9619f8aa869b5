//! Checks and encodes the most frequent feature in one scan: an inline one in WGS 84, well inside an area.

use bytes::Bytes;
use geoclaim_common::envelope::PlainEnvelope;
use geoclaim_geometry::geojson::GeoJsonType;

use super::wkb;
use crate::areas::AreaSet;

/// A feature that agrees with its envelope, and that a selected area contains.
#[derive(Debug)]
pub struct PlainFeature<'a> {
    /// Id in the envelope.
    pub id: &'a str,
    /// Member `id` of the body, as JSON.
    pub own_id: Option<&'a str>,
    /// Its properties, as JSON. The filter of the areas has not seen them.
    pub properties: Option<&'a str>,
    /// Its geometry as ISO WKB.
    pub wkb: Bytes,
    /// Planar box of that.
    pub bounds: Option<[f64; 4]>,
}

impl<'a> PlainFeature<'a> {
    /// Reads the value of a record. Returns `None` for any other, which the engine must then judge.
    pub fn of(value: &'a [u8], areas: &AreaSet) -> Option<Self> {
        let envelope = PlainEnvelope::peek(value).filter(|it| areas.selects_all_of(&it.bbox))?;
        let body = envelope.body;
        let (extent, members, wkb) = wkb::measure_small(body.as_bytes(), envelope.vertex_count)?;
        let agrees = members.kind == GeoJsonType::Feature
            && !extent.suspect
            && extent.bbox == Some(envelope.bbox)
            && extent.vertex_count == envelope.vertex_count;
        agrees.then(|| Self {
            id: envelope.feature_id,
            own_id: members.id.map(|at| &body[at]),
            properties: members.properties.map(|at| &body[at]),
            wkb: wkb.bytes,
            bounds: wkb.bounds,
        })
    }
}
