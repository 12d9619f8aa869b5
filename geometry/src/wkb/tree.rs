//! A geometry of any type as a tree. Only those that must be converted are decoded.

use super::{
    arcs::{self, ArcEdges},
    error::WkbError,
    kind::{GeometryKind, Vertex, WkbContent, WkbType},
    walk::{WkbElement, WkbLine, WkbVisitor, is_missing, walk, write_vertex},
};
use crate::limits;

/// A decoded geometry.
#[derive(Clone, Debug)]
pub struct GeometryTree {
    /// Its type.
    pub kind: GeometryKind,
    /// The rings of a polygon or a triangle; the only line of a point, a line or a string of arcs.
    pub lines: Vec<Vec<Vertex>>,
    /// The parts of any other type.
    pub parts: Vec<Self>,
}

/// How much a geometry has of each dimension.
#[derive(Clone, Copy, Debug, Default)]
pub struct GeometrySizes {
    /// Number of its positions.
    pub vertices: usize,
    /// Number of its points.
    pub points: usize,
    /// Length of its lines and rings.
    pub length: f64,
    /// Area of its polygons.
    pub area: f64,
}

/// Builds a tree during a walk.
#[derive(Default)]
struct TreeBuilder {
    /// The geometries that have begun and not ended, from the outermost on. The outermost one stays
    /// after its end.
    open: Vec<GeometryTree>,
    srid: u32,
}

impl WkbVisitor for TreeBuilder {
    type Error = WkbError;

    fn begin(&mut self, element: &WkbElement) -> Result<(), WkbError> {
        self.srid = element.header.srid.unwrap_or(self.srid);
        self.open.push(GeometryTree {
            kind: element.header.kind,
            lines: Vec::new(),
            parts: Vec::new(),
        });
        Ok(())
    }

    fn line(&mut self, _: &WkbElement, line: WkbLine<'_>) -> Result<(), WkbError> {
        if let Some(tree) = self.open.last_mut() {
            tree.lines.push(line.vertices().collect());
        }
        Ok(())
    }

    fn end(&mut self, element: &WkbElement) {
        if element.parent.is_some()
            && let Some(part) = self.open.pop()
            && let Some(parent) = self.open.last_mut()
        {
            parent.parts.push(part);
        }
    }
}

fn is_closed(line: &[Vertex]) -> bool {
    line.first()
        .zip(line.last())
        .is_some_and(|(first, last)| first[..2] == last[..2])
}

/// Returns whether x and y are numbers in range. A height must be one too, unless it is missing.
fn is_sound_vertex(&[x, y, z, _]: &Vertex) -> bool {
    let max = limits::ORDINATE_MAGNITUDE;
    x.abs() <= max && y.abs() <= max && (z.abs() <= max || limits::is_no_data(z))
}

/// Joins the pieces of a compound curve. A position that two pieces share appears once.
fn concatenate(pieces: impl Iterator<Item = Vec<Vertex>>) -> Vec<Vertex> {
    let mut line: Vec<Vertex> = Vec::new();
    for piece in pieces {
        if let (Some(last), Some(first)) = (line.last(), piece.first())
            && first[..2] == last[..2]
        {
            line.pop();
        }
        line.extend(piece);
    }
    line
}

impl GeometryTree {
    /// Creates a geometry without positions.
    pub fn empty(kind: GeometryKind) -> Self {
        let lines = match kind.base.content() {
            WkbContent::Position => vec![vec![[f64::NAN; 4]]],
            WkbContent::Line => vec![Vec::new()],
            WkbContent::Rings | WkbContent::Parts => Vec::new(),
        };
        Self {
            kind,
            lines,
            parts: Vec::new(),
        }
    }

    /// Reads WKB or EWKB of either byte order.
    ///
    /// # Errors
    /// Returns an error if the bytes are invalid.
    pub fn read(bytes: &[u8]) -> Result<Self, WkbError> {
        Self::with_srid(bytes).map(|(tree, _)| tree)
    }

    /// Like [`Self::read`], but also returns the SRID that the geometry names, or 0.
    pub(super) fn with_srid(bytes: &[u8]) -> Result<(Self, u32), WkbError> {
        let mut builder = TreeBuilder::default();
        walk(bytes, &mut builder)?;
        let tree = builder.open.pop().ok_or(WkbError::EndsEarly)?;
        Ok((tree, builder.srid))
    }

    /// Returns it as little-endian ISO WKB.
    pub fn wkb(&self) -> Vec<u8> {
        let mut wkb = Vec::new();
        self.write(&mut wkb);
        wkb
    }

    fn write(&self, to: &mut Vec<u8>) {
        let content = self.kind.base.content();
        to.extend(self.kind.header());
        if matches!(content, WkbContent::Rings | WkbContent::Parts) {
            to.extend(((self.lines.len() + self.parts.len()) as u32).to_le_bytes());
        }

        for line in &self.lines {
            if content != WkbContent::Position {
                to.extend((line.len() as u32).to_le_bytes());
            }
            for vertex in line {
                write_vertex(self.kind, *vertex, &mut |bytes| to.extend_from_slice(bytes));
            }
        }
        for part in &self.parts {
            part.write(to);
        }
    }

    /// Returns whether it is a point without a position, which WKB writes as NaN.
    fn is_empty_point(&self) -> bool {
        self.kind.base == WkbType::Point
            && self
                .lines
                .iter()
                .flatten()
                .all(|vertex| is_missing(*vertex))
    }

    /// Returns whether databases take it as it is. Its lines are long enough, its rings closed, x
    /// and y are numbers, and all parts have the same ordinates. It also has no more levels than a
    /// body can have, so that a topic can carry it.
    pub fn is_sound(&self) -> bool {
        self.is_sound_within(limits::COLLECTION_DEPTH)
    }

    fn is_sound_within(&self, levels_below: usize) -> bool {
        let has_positions =
            self.is_empty_point() || self.lines.iter().flatten().all(is_sound_vertex);
        has_positions
            && self.are_curves_joined()
            && self.lines.iter().all(|line| self.is_complete(line))
            && self.parts.iter().all(|part| {
                levels_below > 0
                    && part.kind.has_dimensions_of(self.kind)
                    && part.is_sound_within(levels_below - 1)
            })
    }

    /// Returns whether a line has enough positions for this type, and is closed if it is a ring.
    fn is_complete(&self, line: &[Vertex]) -> bool {
        match self.kind.base {
            WkbType::Point => true,
            WkbType::LineString => line.len() != 1,
            WkbType::CircularString => line.is_empty() || (line.len() >= 3 && line.len() % 2 == 1),
            _ => line.len() >= 4 && is_closed(line),
        }
    }

    /// Returns whether the pieces of a compound curve meet, and the rings of a curve polygon close.
    fn are_curves_joined(&self) -> bool {
        match self.kind.base {
            WkbType::CompoundCurve => self
                .parts
                .array_windows()
                .all(|[piece, next]| is_closed(&[piece.ends()[1], next.ends()[0]])),
            WkbType::CurvePolygon => self.parts.iter().all(|ring| is_closed(&ring.ends())),
            _ => true,
        }
    }

    /// Returns the first and the last position of a curve.
    fn ends(&self) -> [Vertex; 2] {
        let line = self.lines.first().map_or(&[][..], Vec::as_slice);
        let first = line
            .first()
            .copied()
            .or_else(|| Some(self.parts.first()?.ends()[0]));
        let last = line
            .last()
            .copied()
            .or_else(|| Some(self.parts.last()?.ends()[1]));
        [first, last].map(|end| end.unwrap_or([f64::NAN; 4]))
    }

    pub(super) fn drop_measures(&mut self) {
        self.kind.has_measures = false;
        self.parts.iter_mut().for_each(Self::drop_measures);
    }

    /// Returns the geometry with short straight edges for its arcs, and with polygons for its
    /// triangles and surfaces.
    #[must_use]
    pub fn without_arcs(self, edges: ArcEdges) -> Self {
        let kind = self.kind.with_base(self.kind.base.straight());
        let mut straight = Self {
            kind,
            lines: self.lines,
            parts: Vec::new(),
        };

        let parts = self.parts.into_iter().map(|part| part.without_arcs(edges));
        match self.kind.base {
            WkbType::CircularString => {
                straight.lines = straight
                    .lines
                    .iter()
                    .map(|line| arcs::straightened(line, edges))
                    .collect()
            }
            WkbType::CompoundCurve => {
                straight.lines = vec![concatenate(parts.flat_map(|piece| piece.lines))]
            }
            WkbType::CurvePolygon => straight.lines = parts.flat_map(|ring| ring.lines).collect(),
            _ => straight.parts = parts.collect(),
        }
        straight
    }

    /// Passes each point, curve and surface that has a position to `visit`. These are the members
    /// of its collections.
    ///
    /// # Errors
    /// Returns the first error of `visit`.
    pub(super) fn each_member<E>(
        &mut self,
        visit: &mut impl FnMut(&mut Self) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.kind.base.has_members() {
            return self
                .parts
                .iter_mut()
                .try_for_each(|part| part.each_member(visit));
        }
        if self.is_empty_point() {
            Ok(())
        } else {
            visit(self)
        }
    }

    /// Replaces x and y of each position by the result of `convert`.
    ///
    /// # Errors
    /// Returns the first error of `convert`.
    pub fn move_positions<E>(
        &mut self,
        convert: &mut impl FnMut([f64; 2]) -> Result<[f64; 2], E>,
    ) -> Result<(), E> {
        if self.is_empty_point() {
            return Ok(());
        }
        for vertex in self.lines.iter_mut().flatten() {
            [vertex[0], vertex[1]] = convert([vertex[0], vertex[1]])?;
        }
        self.parts
            .iter_mut()
            .try_for_each(|part| part.move_positions(convert))
    }

    /// Returns the planar sizes of a geometry without arcs.
    pub fn sizes(&self) -> GeometrySizes {
        let mut sizes = GeometrySizes::default();
        self.add_sizes(&mut sizes);
        sizes
    }

    fn add_sizes(&self, sizes: &mut GeometrySizes) {
        sizes.points += usize::from(self.kind.base == WkbType::Point);
        for (at, line) in self.lines.iter().enumerate() {
            sizes.vertices += line.len();
            sizes.length += line
                .array_windows()
                .map(|[a, b]| (b[0] - a[0]).hypot(b[1] - a[1]))
                .sum::<f64>();
            if self.kind.base == WkbType::Polygon {
                let area: f64 = line
                    .array_windows()
                    .map(|[a, b]| (b[0] - a[0]) * (a[1].midpoint(b[1]) - line[0][1]))
                    .sum();
                sizes.area += if at == 0 { area.abs() } else { -area.abs() };
            }
        }
        for part in &self.parts {
            part.add_sizes(sizes);
        }
    }

    /// Multiplies x and y by a factor.
    pub fn scale(&mut self, factor: f64) {
        let Ok(()) = self
            .move_positions::<std::convert::Infallible>(&mut |[x, y]| Ok([x * factor, y * factor]));
    }
}
