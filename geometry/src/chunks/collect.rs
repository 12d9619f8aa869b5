//! Divides the coordinates of a body into chunks while the body is scanned.

use super::{Chunk, Chunks};
use crate::{
    geojson::{GeometryType, LineGroup, Position, Visitor, bounds_of_positions},
    wkb::NOWHERE,
};

/// A visitor that collects the chunks of a body.
#[derive(Debug)]
pub(crate) struct ChunkCollector {
    /// Minimum length of a chunk in bytes, except for the last one.
    bytes: usize,
    kind: Option<GeometryType>,
    chunks: Vec<Chunk>,
    bounds: [f64; 4],
    end: usize,
    /// Number of parts, and of lines in the current part, that have begun.
    begun: (u32, u32),
    line: LineEnds,
    /// Whether the current chunk began within a line that has not ended so far.
    is_continued: bool,
    /// Whether the body has a geometry that can be divided.
    is_divisible: bool,
}

/// Ends of the current line.
#[derive(Clone, Copy, Debug, Default)]
struct LineEnds {
    count: u32,
    first: [f64; 2],
    last: [f64; 2],
}

/// Maximum length of a chunk above its minimum length, in bytes. Only white space makes a chunk
/// longer.
const MAX_EXTRA_BYTES: usize = 4_096;

impl ChunkCollector {
    /// Creates a collector for chunks of at least `bytes` bytes. With 0, it collects nothing.
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            bytes,
            kind: None,
            chunks: Vec::new(),
            bounds: NOWHERE,
            end: 0,
            begun: (0, 0),
            line: LineEnds::default(),
            is_continued: false,
            is_divisible: bytes > 0,
        }
    }

    /// Returns the chunks; `None` if the body cannot be divided, or has only one chunk.
    pub(crate) fn finish(mut self) -> Option<Chunks> {
        self.end_chunk();
        let in_range = |chunk: &Chunk| {
            let [west, _, east, _] = chunk.bounds;
            west >= -180.0 && east <= 180.0
        };
        let starts = self.chunks.iter().map(|chunk| chunk.start);
        let mut lengths = starts.clone().zip(starts.skip(1).chain([self.end]));
        let is_divisible = self.is_divisible
            && self.chunks.len() > 1
            && self.chunks.iter().all(in_range)
            && lengths.all(|(start, end)| end - start <= self.bytes + MAX_EXTRA_BYTES);
        is_divisible.then_some(Chunks {
            kind: self.kind?,
            chunks: self.chunks,
            end: self.end,
        })
    }

    fn is_points(&self) -> bool {
        self.kind == Some(GeometryType::MultiPoint)
    }

    fn end_chunk(&mut self) {
        let Some(chunk) = self.chunks.last_mut() else {
            return;
        };
        let [west, south, east, north] = self.bounds;
        chunk.bounds = [down(west), down(south), up(east), up(north)];
        if self.line.count > 0 {
            chunk.last = Some(self.line.last);
        }
    }

    fn take(&mut self, positions: &[[f64; 2]], bounds: [f64; 4]) {
        let (Some(first), Some(last)) = (positions.first(), positions.last()) else {
            return;
        };
        self.count(positions, bounds);
        if self.line.count == 0 {
            self.line.first = *first;
        }
        self.line.last = *last;
        self.line.count = self.line.count.saturating_add(positions.len() as u32);
    }

    /// Adds positions to the current chunk.
    fn count(&mut self, positions: &[[f64; 2]], bounds: [f64; 4]) {
        let [west, south, east, north] = self.bounds;
        let [w, s, e, n] = bounds;
        self.bounds = [west.min(w), south.min(s), east.max(e), north.max(n)];
        if let Some(chunk) = self.chunks.last_mut() {
            chunk.positions += positions.len() as u32;
        }
    }

    /// Returns whether the current geometry has rings.
    fn has_rings(&self) -> bool {
        matches!(
            self.kind,
            Some(GeometryType::Polygon | GeometryType::MultiPolygon)
        )
    }

    /// Returns the minimum number of positions in a line of the current geometry.
    fn min_positions(&self) -> u32 {
        if self.has_rings() { 4 } else { 2 }
    }

    /// Ends a line, or all points of a multi-point.
    fn end(&mut self, least: u32) {
        let LineEnds { count, first, last } = std::mem::take(&mut self.line);
        self.is_divisible &= count >= least && (!self.has_rings() || first == last);
        if std::mem::take(&mut self.is_continued)
            && let Some(chunk) = self.chunks.last_mut()
        {
            chunk.line_end = Some(last);
        }
    }
}

impl Visitor for ChunkCollector {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.is_divisible &= self.kind.replace(kind).is_none()
            && !matches!(kind, GeometryType::GeometryCollection | GeometryType::Point);
        if !self.is_divisible {
            self.chunks = Vec::new();
        }
    }

    fn begin_part(&mut self) {
        if !self.is_points() {
            self.begun = (self.begun.0 + 1, 0);
        }
    }

    fn begin_line(&mut self) {
        self.begun.1 += 1;
    }

    fn reach(&mut self, at: usize) -> usize {
        if !self.is_divisible {
            return usize::MAX;
        }
        self.end_chunk();
        self.is_continued = self.line.count > 0;
        self.bounds = match self.line.last {
            [x, y] if self.is_continued => [x, y, x, y],
            _ => NOWHERE,
        };
        self.chunks.push(Chunk {
            start: at,
            positions: 0,
            part: self.begun.0.saturating_sub(1),
            line: self.begun.1.saturating_sub(1),
            bounds: [0.0; 4],
            line_end: None,
            last: None,
        });
        at.saturating_add(self.bytes)
    }

    fn position(&mut self, Position { x, y, .. }: Position) {
        self.take(&[[x, y]], [x, y, x, y]);
    }

    #[inline]
    fn positions(&mut self, positions: &[[f64; 2]]) {
        if self.is_divisible {
            self.take(positions, bounds_of_positions(positions));
        }
    }

    #[inline]
    fn can_take(&self, _lines: &LineGroup) -> bool {
        true
    }

    #[inline]
    fn lines(&mut self, lines: &LineGroup) {
        if !self.is_divisible {
            return;
        }
        self.count(lines.positions(), lines.bounds());
        let least = self.min_positions() as usize;
        let are_rings = self.has_rings();
        let is_complete =
            |line: &[[f64; 2]]| line.len() >= least && (!are_rings || line.first() == line.last());
        self.is_divisible = lines.lines().all(is_complete);
        if lines.are_parts() {
            self.begun.0 += lines.part_count();
        } else {
            self.begun.1 += lines.lines().count() as u32;
        }
    }

    fn end_line(&mut self) {
        self.end(self.min_positions());
    }

    fn end_part(&mut self) {
        // An empty polygon has no position at which the text can be cut.
        self.is_divisible &= self.is_points() || self.begun.1 > 0;
    }

    fn end_coordinates(&mut self, at: usize) {
        if self.is_points() {
            self.end(1);
        }
        self.end = at;
    }
}

/// Returns the largest number of single precision that is not above `x`.
fn down(x: f64) -> f32 {
    let near = x as f32;
    if f64::from(near) > x {
        near.next_down()
    } else {
        near
    }
}

/// Returns the smallest number of single precision that is not below `x`.
fn up(x: f64) -> f32 {
    -down(-x)
}
