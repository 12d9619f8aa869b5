//! Visitor that writes the geometry of a GeoJSON scan as ISO WKB.

use std::io;

use bytes::Bytes;
use geoclaim_common::{Spool, spool::SpoolBuffer};
use geoclaim_geometry::{
    geojson::{GeometryType, Position, Visitor},
    wkb::{GeometryKind, NOWHERE},
};

/// Number of positions that are appended at once.
const PIECE_POSITIONS: usize = 16;

/// Geometry as ISO WKB, after a header.
pub(in crate::sink) struct Wkb {
    pub(in crate::sink) bytes: Bytes,
    /// Planar bounding box: west, south, east, north.
    pub(in crate::sink) bounds: Option<[f64; 4]>,
}

/// Geometry that is being written.
struct WkbFrame {
    kind: GeometryType,
    /// Offset of its count of members, parts, rings or positions.
    count_at: usize,
    count: u32,
    has_position: bool,
}

pub(super) struct WkbWriter {
    pub(super) out: SpoolBuffer,
    has_z: bool,
    /// Whether a position has had a height.
    pub(super) has_met_z: bool,
    frames: Vec<WkbFrame>,
    /// Offset of the polygon's count of rings, and that count so far.
    rings_at: usize,
    rings: u32,
    /// Whether the polygon has an empty outer ring. Its holes are then left out.
    is_void: bool,
    /// Offset of the line's count of positions.
    points_at: usize,
    line: WrittenLine,
    bounds: [f64; 4],
}

/// Line or ring that is being written.
#[derive(Default)]
struct WrittenLine {
    points: u32,
    first: [f64; 3],
    last: [f64; 2],
}

impl WkbWriter {
    pub(super) fn new(reserved: usize, spool: &Spool, has_z: bool, vertex_count: u64) -> Self {
        let vertex_bytes = if has_z { 24 } else { 16 };
        let vertices = usize::try_from(vertex_count).unwrap_or(0);
        let expected = reserved + 64 + vertices.saturating_mul(vertex_bytes + 1);
        let mut out = SpoolBuffer::new(spool.clone(), expected);
        out.push(&vec![0; reserved]);

        Self {
            out,
            has_z,
            has_met_z: false,
            frames: Vec::new(),
            rings_at: 0,
            rings: 0,
            is_void: false,
            points_at: 0,
            line: WrittenLine::default(),
            bounds: NOWHERE,
        }
    }

    pub(super) fn finish(self) -> io::Result<Wkb> {
        Ok(Wkb {
            bounds: self.bounds(),
            bytes: self.out.finish()?,
        })
    }

    pub(super) fn bounds(&self) -> Option<[f64; 4]> {
        (self.bounds[0] <= self.bounds[2]).then_some(self.bounds)
    }

    fn header(&mut self, kind: GeometryType) {
        let kind = GeometryKind {
            has_heights: self.has_z,
            ..GeometryKind::flat(kind.into())
        };
        self.out.push(&kind.header());
    }

    /// Writes a placeholder for a count, and returns its offset.
    fn reserve_count(&mut self) -> usize {
        self.out.push(&[0; 4]);
        self.out.position() - 4
    }

    /// Replaces a placeholder with the count.
    fn fill(&mut self, at: usize, count: u32) {
        self.out.replace(at, &count.to_le_bytes());
    }

    fn kind(&self) -> Option<GeometryType> {
        self.frames.last().map(|frame| frame.kind)
    }

    fn is_in_rings(&self) -> bool {
        matches!(
            self.kind(),
            Some(GeometryType::Polygon | GeometryType::MultiPolygon)
        )
    }

    /// Counts a position as the last one of the line, and adds it to the bounds.
    #[inline]
    fn include(&mut self, x: f64, y: f64) {
        self.line.last = [x, y];
        self.line.points += 1;
        let [west, south, east, north] = self.bounds;
        self.bounds = [west.min(x), south.min(y), east.max(x), north.max(y)];
    }

    fn ordinates(&mut self, position: [f64; 3]) {
        let bytes = position.map(f64::to_le_bytes);
        if self.has_z {
            self.out.push(bytes.as_flattened());
        } else {
            self.out.push(bytes[..2].as_flattened());
        }
    }
}

impl Visitor for WkbWriter {
    fn begin_geometry(&mut self, kind: GeometryType) {
        if let Some(parent) = self.frames.last_mut() {
            parent.count += 1;
        }
        self.header(kind);
        let count_at = match kind {
            GeometryType::Point | GeometryType::LineString => 0,
            _ => self.reserve_count(),
        };
        self.frames.push(WkbFrame {
            kind,
            count_at,
            count: 0,
            has_position: false,
        });
    }

    fn begin_part(&mut self) {
        let part = match self.kind() {
            Some(GeometryType::MultiPoint) => GeometryType::Point,
            Some(GeometryType::MultiLineString) => GeometryType::LineString,
            Some(GeometryType::MultiPolygon) => GeometryType::Polygon,
            _ => {
                // A single geometry has its header already.
                self.rings_at = self.frames.last().map_or(0, |frame| frame.count_at);
                self.rings = 0;
                return;
            }
        };

        if let Some(frame) = self.frames.last_mut() {
            frame.count += 1;
        }
        self.header(part);
        self.rings = 0;
        if part == GeometryType::Polygon {
            self.rings_at = self.reserve_count();
        }
    }

    fn begin_line(&mut self) {
        self.line = WrittenLine::default();
        if !self.is_in_rings() {
            self.points_at = self.reserve_count();
        }
    }

    fn position(&mut self, Position { x, y, z }: Position) {
        self.has_met_z |= z.is_some();
        if self.is_void {
            return;
        }

        if self.line.points == 0 {
            self.line.first = [x, y, z.unwrap_or(f64::NAN)];
            // An empty ring is left out.
            if self.is_in_rings() {
                self.rings += 1;
                self.points_at = self.reserve_count();
            }
        }

        self.include(x, y);
        if let Some(frame) = self.frames.last_mut() {
            frame.has_position = true;
        }
        self.ordinates([x, y, z.unwrap_or(f64::NAN)]);
    }

    fn positions(&mut self, mut positions: &[[f64; 2]]) {
        // The first position of a line also begins it.
        while (self.line.points == 0 || self.has_z)
            && let Some(&[x, y]) = positions.split_off_first()
        {
            self.position(Position { x, y, z: None });
        }

        for piece in positions.chunks(PIECE_POSITIONS) {
            let mut bytes = [[[0; 8]; 2]; PIECE_POSITIONS];
            for (encoded, &[x, y]) in bytes.iter_mut().zip(piece) {
                *encoded = [x, y].map(f64::to_le_bytes);
                self.include(x, y);
            }
            self.out
                .push(bytes[..piece.len()].as_flattened().as_flattened());
        }
    }

    fn end_line(&mut self) {
        let WrittenLine {
            points,
            first,
            last,
        } = self.line;
        let is_ring = self.is_in_rings();
        if points == 0 {
            self.is_void = is_ring && self.rings == 0;
            return;
        }

        let closed = points + u32::from(is_ring && first[..2] != last);
        // GEOS and PostGIS cannot read a shorter one, so the first position is repeated.
        let min_points = if is_ring { 4 } else { 2 };
        let count = closed.max(min_points);
        for _ in points..count {
            self.ordinates(first);
        }
        self.fill(self.points_at, count);
    }

    fn end_part(&mut self) {
        self.is_void = false;
        if self.is_in_rings() {
            self.fill(self.rings_at, self.rings);
        }
    }

    fn end_geometry(&mut self) {
        let Some(frame) = self.frames.pop() else {
            return;
        };
        match frame.kind {
            // WKB encodes an empty point as NaN ordinates.
            GeometryType::Point if !frame.has_position => self.ordinates([f64::NAN; 3]),
            GeometryType::Point | GeometryType::LineString | GeometryType::Polygon => {}
            _ => self.fill(frame.count_at, frame.count),
        }
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_geometry::geojson::{ScanOptions, scan};

    use super::{super::IN_MEMORY, *};

    #[test]
    fn runs_have_the_bytes_of_single_positions() {
        let encode = |body: &str, has_z| {
            let mut writer = WkbWriter::new(0, &IN_MEMORY, has_z, 0);
            scan(body.as_bytes(), &ScanOptions::default(), &mut writer).unwrap();
            let wkb = writer.finish().unwrap();
            (wkb.bytes, wkb.bounds)
        };

        for length in [1, 2, 16, 17, 18, 64, 65, 200] {
            let ring: Vec<_> = (0..length).map(|n| [n * 7 % 50, n % 9 - 4]).collect();
            let rings = format!("[[{ring:?},[],{ring:?}],[[],{ring:?}],[{ring:?}]]");
            let body =
                format!(r#"{{"type":"MultiPolygon","coordinates":{rings}}}"#).replace(' ', "");
            // The scanner finds no runs in this text.
            let spaced = body.replace('[', "[  ");
            for has_z in [false, true] {
                assert_eq!(encode(&body, has_z), encode(&spaced, has_z), "{length}");
            }
        }
    }
}
