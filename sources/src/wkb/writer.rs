//! Writes the GeoJSON of a geometry, piece by piece.

use std::{cell::Cell, fmt::Write as _};

use geozero::{
    CoordDimensions, GeomProcessor,
    error::{GeozeroError, Result as Step},
};

use super::{EWKB_FLAGS, type_code};

/// Maximum depth of nested collections. `geozero` has no limit of its own.
pub(super) const DEPTH: usize = 32;

/// Type of the parts of a TIN.
const TRIANGLE: u32 = 17;

/// Writes GeoJSON while `geozero` reads. It reserves no memory for a count, which can be wrong.
pub(super) struct Writer<'a> {
    rest: &'a Cell<&'a [u8]>,
    is_ewkb: bool,
    has_decimals: bool,
    /// Type and number of the unread parts of a multi-geometry.
    parts: (u32, usize),
    pub(super) text: String,
    /// Number of open collections.
    depth: usize,
    pub(super) srid: u32,
    pub(super) bounds: [f64; 4],
    pub(super) lacks_height: bool,
}

impl<'a> Writer<'a> {
    /// `rest` has the bytes that `geozero` has not read. With `has_decimals`, a whole number gets one.
    pub(super) fn new(rest: &'a Cell<&'a [u8]>, is_ewkb: bool, has_decimals: bool) -> Self {
        Self {
            rest,
            is_ewkb,
            has_decimals,
            parts: (0, 0),
            text: String::with_capacity(rest.get().len() * 2 + 64),
            depth: 0,
            srid: 0,
            lacks_height: false,
            bounds: [
                f64::INFINITY,
                f64::INFINITY,
                f64::NEG_INFINITY,
                f64::NEG_INFINITY,
            ],
        }
    }

    /// Begins a multi-geometry with `count` parts of the type `kind`.
    fn begin_parts(&mut self, at: usize, name: &str, kind: u32, count: usize) -> Step<()> {
        self.parts = (kind, count);
        self.check_next_part(kind)?;
        self.begin(at, name, "[")
    }

    /// Checks the type of the next part, if a part of the type `kind` must follow. `geozero` does
    /// not, and would read an arc as a line.
    fn check_next_part(&mut self, kind: u32) -> Step<()> {
        if self.parts.0 != kind || self.parts.1 == 0 {
            return Ok(());
        }
        self.parts.1 -= 1;
        let code = type_code(self.rest.get()).map_err(GeozeroError::Geometry)?;
        // ISO 13249 adds 1000 for Z, 2000 for M and 3000 for both.
        let part = if self.is_ewkb {
            code & !EWKB_FLAGS
        } else {
            code % 1000
        };
        match part == kind {
            true => Ok(()),
            false => refuse(format!(
                "a geometry of type {} has a part of type {part}",
                if kind == TRIANGLE { 16 } else { kind + 3 }
            )),
        }
    }

    /// Writes the comma before the item with the index `at` in its list.
    fn separate(&mut self, at: usize) {
        if at > 0 {
            self.text.push(',');
        }
    }

    /// Writes a geometry up to its coordinates, and then `start`.
    fn begin(&mut self, at: usize, name: &str, start: &str) -> Step<()> {
        self.separate(at);
        self.text
            .extend([r#"{"type":""#, name, r#"","coordinates":"#, start]);
        Ok(())
    }

    /// Begins the geometry with this name, or else a part or a ring.
    fn begin_list(&mut self, at: usize, name: Option<&str>) -> Step<()> {
        if let Some(name) = name {
            return self.begin(at, name, "[");
        }
        self.separate(at);
        self.text.push('[');
        Ok(())
    }

    fn write_position(&mut self, [x, y]: [f64; 2], z: Option<f64>) {
        let [west, south, east, north] = &mut self.bounds;
        (*west, *south) = (west.min(x), south.min(y));
        (*east, *north) = (east.max(x), north.max(y));
        for (ordinate, before) in [x, y].into_iter().chain(z).zip(['[', ',', ',']) {
            self.text.push(before);
            write_number(ordinate, self.has_decimals, &mut self.text);
        }
        self.text.push(']');
    }

    fn end(&mut self, brackets: &str) -> Step<()> {
        self.text.push_str(brackets);
        Ok(())
    }
}

/// Appends a number as `Display` writes it, or if it `has_decimals` as JSON does. These bytes must stay,
/// because an id can be their digest.
pub(super) fn write_number(number: f64, has_decimals: bool, to: &mut String) {
    let mut buffer = zmij::Buffer::new();
    let shortest = buffer.format(number);
    // Only a number with few binary places can lie halfway between two shortest forms, which the two round
    // differently. Outside of the range, JSON has an exponent.
    let may_tie = || shortest.len() > 16 && (number * f64::from(1 << 26)).fract() == 0.0;
    if has_decimals && number.is_finite() {
        to.push_str(shortest);
    } else if (1e-4..1e15).contains(&number.abs()) && !may_tie() {
        to.push_str(shortest.strip_suffix(".0").unwrap_or(shortest));
    } else {
        let _ = write!(to, "{number}");
    }
}

fn refuse(problem: impl Into<String>) -> Step<()> {
    Err(GeozeroError::Geometry(problem.into()))
}

fn refuse_type(kind: u32) -> Step<()> {
    refuse(format!(
        "GeoJSON has no geometry of WKB type {kind}, such as a curve"
    ))
}

impl GeomProcessor for Writer<'_> {
    fn dimensions(&self) -> CoordDimensions {
        CoordDimensions::xyz()
    }

    fn srid(&mut self, srid: Option<i32>) -> Step<()> {
        self.srid = srid.map_or(0, i32::cast_unsigned);
        Ok(())
    }

    /// Writes a position with its height. GeoJSON has no measures.
    fn coordinate(
        &mut self,
        x: f64,
        y: f64,
        z: Option<f64>,
        _: Option<f64>,
        _: Option<f64>,
        _: Option<u64>,
        at: usize,
    ) -> Step<()> {
        self.check_next_part(1)?;
        self.separate(at);
        if x.is_nan() && y.is_nan() {
            // An empty point.
            return self.end("[]");
        }
        if !(x.is_finite() && y.is_finite()) || z.is_some_and(f64::is_infinite) {
            return refuse("a coordinate is not a finite number");
        }
        self.lacks_height |= z.is_some_and(f64::is_nan);
        let z = z.filter(|z| !z.is_nan());
        self.write_position([x, y], z);
        Ok(())
    }

    fn point_begin(&mut self, at: usize) -> Step<()> {
        self.begin(at, "Point", "")
    }

    fn point_end(&mut self, _: usize) -> Step<()> {
        self.end("}")
    }

    fn empty_point(&mut self, at: usize) -> Step<()> {
        self.begin(at, "Point", "[]}")
    }

    fn linestring_begin(&mut self, is_geometry: bool, _: usize, at: usize) -> Step<()> {
        self.begin_list(at, is_geometry.then_some("LineString"))
    }

    fn linestring_end(&mut self, is_geometry: bool, _: usize) -> Step<()> {
        self.check_next_part(2)?;
        self.end(if is_geometry { "]}" } else { "]" })
    }

    fn polygon_begin(&mut self, is_geometry: bool, _: usize, at: usize) -> Step<()> {
        self.begin_list(at, is_geometry.then_some("Polygon"))
    }

    fn polygon_end(&mut self, is_geometry: bool, _: usize) -> Step<()> {
        self.check_next_part(3)?;
        self.end(if is_geometry { "]}" } else { "]" })
    }

    fn multipoint_begin(&mut self, count: usize, at: usize) -> Step<()> {
        self.begin_parts(at, "MultiPoint", 1, count)
    }

    fn multipoint_end(&mut self, _: usize) -> Step<()> {
        self.parts = (0, 0);
        self.end("]}")
    }

    fn multilinestring_begin(&mut self, count: usize, at: usize) -> Step<()> {
        self.begin_parts(at, "MultiLineString", 2, count)
    }

    fn multilinestring_end(&mut self, _: usize) -> Step<()> {
        self.end("]}")
    }

    fn multipolygon_begin(&mut self, count: usize, at: usize) -> Step<()> {
        self.begin_parts(at, "MultiPolygon", 3, count)
    }

    fn multipolygon_end(&mut self, _: usize) -> Step<()> {
        self.end("]}")
    }

    fn geometrycollection_begin(&mut self, _: usize, at: usize) -> Step<()> {
        if self.depth >= DEPTH {
            return refuse("the collections are nested too deeply");
        }
        self.depth += 1;
        self.separate(at);
        self.text
            .push_str(r#"{"type":"GeometryCollection","geometries":["#);
        Ok(())
    }

    fn geometrycollection_end(&mut self, _: usize) -> Step<()> {
        self.depth -= 1;
        self.end("]}")
    }

    // Surfaces consist of polygons.

    fn polyhedralsurface_begin(&mut self, count: usize, at: usize) -> Step<()> {
        self.multipolygon_begin(count, at)
    }

    fn polyhedralsurface_end(&mut self, _: usize) -> Step<()> {
        self.end("]}")
    }

    fn tin_begin(&mut self, count: usize, at: usize) -> Step<()> {
        self.begin_parts(at, "MultiPolygon", TRIANGLE, count)
    }

    fn tin_end(&mut self, _: usize) -> Step<()> {
        self.end("]}")
    }

    fn triangle_begin(&mut self, is_geometry: bool, count: usize, at: usize) -> Step<()> {
        self.polygon_begin(is_geometry, count, at)
    }

    fn triangle_end(&mut self, is_geometry: bool, _: usize) -> Step<()> {
        self.check_next_part(TRIANGLE)?;
        self.end(if is_geometry { "]}" } else { "]" })
    }

    // Without these methods, `geozero` would pass on the positions of the other types.

    fn circularstring_begin(&mut self, _: usize, _: usize) -> Step<()> {
        refuse_type(8)
    }

    fn compoundcurve_begin(&mut self, _: usize, _: usize) -> Step<()> {
        refuse_type(9)
    }

    fn curvepolygon_begin(&mut self, _: usize, _: usize) -> Step<()> {
        refuse_type(10)
    }

    fn multicurve_begin(&mut self, _: usize, _: usize) -> Step<()> {
        refuse_type(11)
    }

    fn multisurface_begin(&mut self, _: usize, _: usize) -> Step<()> {
        refuse_type(12)
    }
}
