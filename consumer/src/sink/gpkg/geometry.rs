//! Encodes geometries as GeoPackage blobs: header, planar bounding box, and ISO WKB.

use std::io;

use geoclaim_common::Spool;
use geoclaim_geometry::wkb::{GpkgEnvelope, GpkgHeader};

use crate::sink::{
    FeatureState,
    wkb::{self, Wkb},
};

/// Length of a header with a bounding box, in bytes.
pub(super) const HEADER_BYTES: usize = GpkgHeader::MAX_BYTES;

/// Encodes the geometry of a state. Returns `None` if the state has no geometry.
///
/// # Errors
/// Returns an error if the temporary file of a large geometry cannot be written.
pub(super) fn encode(state: &FeatureState, spool: &Spool) -> io::Result<Option<Wkb>> {
    let encoded = wkb::encode(state, spool, header)?;
    Ok(encoded.map(|wkb| Wkb {
        // The header of an empty geometry has no box.
        bytes: match wkb.bounds {
            Some(_) => wkb.bytes,
            None => wkb.bytes.slice(HEADER_BYTES - 8..),
        },
        ..wkb
    }))
}

/// Returns the header for EPSG:4326. Without a box, it is in the last eight bytes.
fn header(bounds: Option<[f64; 4]>) -> [u8; HEADER_BYTES] {
    let header = GpkgHeader::new(
        4326,
        bounds.map_or(GpkgEnvelope::Empty, GpkgEnvelope::Bounds),
    );
    let mut padded = [0; HEADER_BYTES];
    padded[HEADER_BYTES - header.bytes().len()..].copy_from_slice(header.bytes());
    padded
}

#[cfg(test)]
mod tests {
    use geoclaim_geometry::{extent::measure, geojson::BodyCrs};

    use super::*;
    use crate::resolve::BodyBytes;

    /// Returns the blob of a GeoJSON body, or `None` for a feature without a geometry.
    fn gpkg_geometry(body: &[u8]) -> Option<Vec<u8>> {
        let (mut extent, members) = measure(body, &Default::default()).unwrap();
        // Without a box, the geometry is not cut at the antimeridian.
        extent.bbox = None;
        let state = FeatureState {
            areas: Vec::new(),
            areas_digest: Default::default(),
            area_set: Default::default(),
            clipped_to: None,
            is_cut: false,
            crs: BodyCrs::IgnoredMember,
            body: BodyBytes::Inline(body.to_vec().into()),
            extent,
            members,
        };

        let encoded = encode(&state, &Spool::default()).unwrap();
        encoded.map(|wkb| wkb.bytes.to_vec())
    }

    fn wkb(geometry: &str) -> Vec<u8> {
        let blob = gpkg_geometry(geometry.as_bytes()).unwrap();
        assert_eq!(&blob[..3], b"GP\0");
        let start = if blob[3] & 0b1110 == 0 {
            8
        } else {
            HEADER_BYTES
        };
        blob[start..].to_vec()
    }

    fn bytes(pieces: &[&[u8]]) -> Vec<u8> {
        pieces.concat()
    }

    #[test]
    fn geometries_are_iso_wkb() {
        let one = 1.0_f64.to_le_bytes();
        let two = 2.0_f64.to_le_bytes();
        let n = |count: u32| count.to_le_bytes();
        assert_eq!(
            wkb(r#"{"type":"Point","coordinates":[1,2]}"#),
            bytes(&[&[1], &n(1), &one, &two])
        );
        assert_eq!(
            wkb(r#"{"type":"Point","coordinates":[1,2,1]}"#),
            bytes(&[&[1], &n(1_001), &one, &two, &one])
        );

        let line = bytes(&[&n(2), &one, &two, &two, &one]);
        assert_eq!(
            wkb(r#"{"type":"LineString","coordinates":[[1,2],[2,1]]}"#),
            bytes(&[&[1], &n(2), &line])
        );

        // A ring is closed, and has at least four positions.
        let ring = bytes(&[&n(4), &one, &two, &two, &one, &one, &two, &one, &two]);
        let polygon = bytes(&[&[1], &n(3), &n(2), &ring, &ring]);
        assert_eq!(
            wkb(r#"{"type":"Polygon","coordinates":[[[1,2],[2,1]],[[1,2],[2,1]]]}"#),
            polygon
        );
        let multi = r#"{"type":"MultiPolygon","coordinates":[[[[1,2],[2,1]],[[1,2],[2,1]]],[]]}"#;
        assert_eq!(
            wkb(multi),
            bytes(&[&[1], &n(6), &n(2), &polygon, &[1], &n(3), &n(0)])
        );

        let points = r#"{"type":"MultiPoint","coordinates":[[1,2]]}"#;
        let point = bytes(&[&[1], &n(1), &one, &two]);
        assert_eq!(wkb(points), bytes(&[&[1], &n(4), &n(1), &point]));

        let collection = format!(
            r#"{{"type":"GeometryCollection","geometries":[{points},{{"type":"GeometryCollection","geometries":[]}}]}}"#
        );
        assert_eq!(
            wkb(&collection),
            bytes(&[
                &[1],
                &n(7),
                &n(2),
                &[1],
                &n(4),
                &n(1),
                &point,
                &[1],
                &n(7),
                &n(0)
            ])
        );
    }

    #[test]
    fn empty_geometries_are_marked_empty_and_a_null_one_is_none() {
        let blob = gpkg_geometry(br#"{"type":"MultiPolygon","coordinates":[]}"#).unwrap();
        assert_eq!(
            blob,
            bytes(&[
                b"GP\0",
                &[0b0001_0001],
                &4326_i32.to_le_bytes(),
                &[1],
                &6_u32.to_le_bytes(),
                &[0; 4]
            ])
        );
        assert_eq!(
            gpkg_geometry(br#"{"type":"Feature","geometry":null}"#),
            None
        );
    }
}
