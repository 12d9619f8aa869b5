//! Divides the coordinates of a body into chunks while the body is scanned.

use super::{Chunk, Chunks};
use crate::{
    geojson::{GeometryType, LineGroup, Position, Visitor, bounds_of_positions},
    wkb::{NOWHERE, joined},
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
    /// Number of parts that have begun.
    parts_begun: u32,
    /// Number of lines of the current part that have begun.
    lines_begun: u32,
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
            parts_begun: 0,
            lines_begun: 0,
            line: LineEnds::default(),
            is_continued: false,
            is_divisible: bytes > 0,
        }
    }

    /// Returns the chunks; `None` if the body cannot be divided, or has only one chunk.
    pub(crate) fn finish(mut self) -> Option<Chunks> {
        self.end_chunk();

        let starts = self.chunks.iter().map(|chunk| chunk.start);
        let mut spans = starts.clone().zip(starts.skip(1).chain([self.end]));
        let is_divisible = self.is_divisible
            && self.chunks.len() > 1
            && self.chunks.iter().all(has_longitudes_in_range)
            && spans.all(|(start, end)| end - start <= self.bytes + MAX_EXTRA_BYTES);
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
        chunk.bounds = [
            round_down(west),
            round_down(south),
            round_up(east),
            round_up(north),
        ];
        if self.line.count > 0 {
            chunk.last = Some(self.line.last);
        }
    }

    /// Adds positions to the current line and to the current chunk.
    fn add_to_line(&mut self, positions: &[[f64; 2]], bounds: [f64; 4]) {
        let (Some(first), Some(last)) = (positions.first(), positions.last()) else {
            return;
        };
        self.add_to_chunk(positions, bounds);
        if self.line.count == 0 {
            self.line.first = *first;
        }
        self.line.last = *last;
        self.line.count = self.line.count.saturating_add(positions.len() as u32);
    }

    fn add_to_chunk(&mut self, positions: &[[f64; 2]], bounds: [f64; 4]) {
        self.bounds = joined(self.bounds, bounds);
        if let Some(chunk) = self.chunks.last_mut() {
            chunk.positions += positions.len() as u32;
        }
    }

    /// Returns whether the current geometry has rings.
    fn has_rings(&self) -> bool {
        self.kind.is_some_and(GeometryType::has_rings)
    }

    /// Returns the minimum number of positions in a line of the current geometry.
    fn min_positions(&self) -> u32 {
        if self.has_rings() { 4 } else { 2 }
    }

    /// Ends a line, or all points of a multi-point.
    fn finish_line(&mut self, min_positions: u32) {
        let LineEnds { count, first, last } = std::mem::take(&mut self.line);
        self.is_divisible &= count >= min_positions && (!self.has_rings() || first == last);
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
            self.parts_begun += 1;
            self.lines_begun = 0;
        }
    }

    fn begin_line(&mut self) {
        self.lines_begun += 1;
    }

    fn reach(&mut self, at: usize) -> usize {
        if !self.is_divisible {
            return usize::MAX;
        }
        self.end_chunk();

        self.is_continued = self.line.count > 0;
        self.bounds = if self.is_continued {
            let [x, y] = self.line.last;
            [x, y, x, y]
        } else {
            NOWHERE
        };
        self.chunks.push(Chunk {
            start: at,
            positions: 0,
            part: self.parts_begun.saturating_sub(1),
            line: self.lines_begun.saturating_sub(1),
            bounds: [0.0; 4],
            line_end: None,
            last: None,
        });
        at.saturating_add(self.bytes)
    }

    fn position(&mut self, Position { x, y, .. }: Position) {
        self.add_to_line(&[[x, y]], [x, y, x, y]);
    }

    #[inline]
    fn positions(&mut self, positions: &[[f64; 2]]) {
        if self.is_divisible {
            self.add_to_line(positions, bounds_of_positions(positions));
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

        self.add_to_chunk(lines.positions(), lines.bounds());
        let min_positions = self.min_positions() as usize;
        let are_rings = self.has_rings();
        self.is_divisible = lines
            .lines()
            .all(|line| line.len() >= min_positions && (!are_rings || line.first() == line.last()));

        if lines.are_parts() {
            self.parts_begun += lines.part_count();
        } else {
            self.lines_begun += lines.lines().count() as u32;
        }
    }

    fn end_line(&mut self) {
        self.finish_line(self.min_positions());
    }

    fn end_part(&mut self) {
        // An empty polygon has no position at which the text can be cut.
        self.is_divisible &= self.is_points() || self.lines_begun > 0;
    }

    fn end_coordinates(&mut self, at: usize) {
        if self.is_points() {
            self.finish_line(1);
        }
        self.end = at;
    }
}

fn has_longitudes_in_range(chunk: &Chunk) -> bool {
    let [west, _, east, _] = chunk.bounds;
    west >= -180.0 && east <= 180.0
}

/// Returns the largest number of single precision that is not above `x`.
fn round_down(x: f64) -> f32 {
    let near = x as f32;
    if f64::from(near) > x {
        near.next_down()
    } else {
        near
    }
}

/// Returns the smallest number of single precision that is not below `x`.
fn round_up(x: f64) -> f32 {
    -round_down(-x)
}
