//! Passes a geometry in WKB to a visitor of GeoJSON, so that no text is needed.

use super::{
    error::WkbError,
    kind::{Vertex, WkbContent, WkbType},
    walk::{WkbElement, WkbLine, WkbVisitor, is_missing, walk},
};
use crate::geojson::{BodyCrs, Position, ScanError, Visitor, check_position};

/// Calls a visitor as [`geojson::scan`](crate::geojson::scan) does for the GeoJSON of a geometry,
/// but without byte offsets. An empty point has no part.
///
/// # Errors
/// Returns an error for invalid bytes, for a curve, and for a position that cannot be in `crs`.
pub fn scan(wkb: &[u8], crs: BodyCrs, visitor: &mut impl Visitor) -> Result<(), ScanError> {
    walk(wkb, &mut GeoJsonScan { crs, visitor }).map_err(|failure| failure.0)
}

/// Ends a scan. A `From` for [`ScanError`] itself would break type inference in other crates.
struct ScanFailed(ScanError);

impl From<WkbError> for ScanFailed {
    fn from(error: WkbError) -> Self {
        Self(ScanError::new(0, error))
    }
}

struct GeoJsonScan<'a, V> {
    crs: BodyCrs,
    visitor: &'a mut V,
}

/// Returns whether an element is a line string or a polygon. Each is one part of the scan.
fn is_part_with_lines(element: &WkbElement) -> bool {
    matches!(
        element.base().content(),
        WkbContent::Line | WkbContent::Rings
    )
}

impl<V: Visitor> GeoJsonScan<'_, V> {
    #[inline]
    fn position(&mut self, [x, y, z, _]: Vertex) -> Result<(), ScanFailed> {
        if !(x.is_finite() && y.is_finite()) {
            return Err(WkbError::NotFinite.into());
        }
        check_position(self.crs, 0, x, y).map_err(ScanFailed)?;
        let z = (!crate::limits::is_no_data(z)).then_some(z);
        self.visitor.position(Position { x, y, z });
        Ok(())
    }
}

impl<V: Visitor> WkbVisitor for GeoJsonScan<'_, V> {
    type Error = ScanFailed;

    fn begin(&mut self, element: &WkbElement) -> Result<(), ScanFailed> {
        element.check_straight()?;
        if element.is_geojson_object() {
            self.visitor.begin_geometry(element.base().in_geojson());
        }
        if is_part_with_lines(element) {
            self.visitor.begin_part();
        }
        Ok(())
    }

    fn line(&mut self, element: &WkbElement, line: WkbLine<'_>) -> Result<(), ScanFailed> {
        if element.base() == WkbType::Point {
            for point in line.vertices().filter(|point| !is_missing(*point)) {
                self.visitor.begin_part();
                self.position(point)?;
                self.visitor.end_part();
            }
            return Ok(());
        }
        self.visitor.begin_line();
        for vertex in line.vertices() {
            self.position(vertex)?;
        }
        self.visitor.end_line();
        Ok(())
    }

    fn end(&mut self, element: &WkbElement) {
        if is_part_with_lines(element) {
            self.visitor.end_part();
        }
        if element.is_geojson_object() {
            self.visitor.end_geometry();
        }
    }
}
