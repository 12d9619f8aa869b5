//! A geometry of any type as a tree. Only those that must be converted are decoded.

use super::{
    arcs,
    kind::{GeometryKind, HAS_SYSTEM, Vertex},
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

/// Unread WKB.
struct WkbReader<'a> {
    rest: &'a [u8],
    is_little_endian: bool,
    srid: u32,
}

impl WkbReader<'_> {
    /// Returns the next number as little-endian bytes.
    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk::<N>()?;
        let mut bytes = *bytes;
        self.rest = rest;
        if !self.is_little_endian {
            bytes.reverse();
        }
        Some(bytes)
    }

    fn number(&mut self) -> Option<u32> {
        self.bytes().map(u32::from_le_bytes)
    }

    /// Reads a count and its items. No memory is reserved for the count, which can be wrong.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number()?).map(|_| item(self)).collect()
    }

    fn vertex(&mut self, kind: GeometryKind) -> Option<Vertex> {
        let mut vertex = [f64::NAN; 4];
        for at in places(kind) {
            vertex[at] = f64::from_le_bytes(self.bytes()?);
        }
        Some(vertex)
    }

    fn geometry(&mut self, depth: usize) -> Option<GeometryTree> {
        let [order @ (0 | 1)] = self.bytes()? else {
            return None;
        };
        self.is_little_endian = order == 1;
        let code = self.number()?;
        let kind = GeometryKind::of_code(code)?;
        if code & HAS_SYSTEM != 0 {
            self.srid = self.number()?;
        }
        let mut tree = GeometryTree::empty(kind);
        let line = |this: &mut Self| this.list(|it| it.vertex(kind));
        match kind.number {
            1 => tree.lines = vec![vec![self.vertex(kind)?]],
            2 | 8 => tree.lines = vec![line(self)?],
            3 | 17 => tree.lines = self.list(line)?,
            _ => {
                tree.parts = self.list(|it| {
                    it.geometry(depth.checked_sub(1)?)
                        .filter(|part| kind.admits(part.kind))
                })?
            }
        }
        Some(tree)
    }
}

/// Returns the indices of the ordinates that a type has in a vertex.
fn places(kind: GeometryKind) -> impl Iterator<Item = usize> {
    let is_present = [true, true, kind.has_heights, kind.has_measures];
    (0..4).filter(move |at| is_present[*at])
}

fn is_closed(line: &[Vertex]) -> bool {
    line.first()
        .zip(line.last())
        .is_some_and(|(first, last)| first[..2] == last[..2])
}

impl GeometryTree {
    /// Creates a geometry without positions.
    pub fn empty(kind: GeometryKind) -> Self {
        let lines = match kind.number {
            1 => vec![vec![[f64::NAN; 4]]],
            2 | 8 => vec![Vec::new()],
            _ => Vec::new(),
        };
        Self {
            kind,
            lines,
            parts: Vec::new(),
        }
    }

    /// Reads WKB or EWKB of either byte order. Also returns the SRID that it names, or 0.
    pub fn read(bytes: &[u8]) -> Option<(Self, u32)> {
        let mut reader = WkbReader {
            rest: bytes,
            is_little_endian: true,
            srid: 0,
        };
        let tree = reader.geometry(limits::COLLECTION_DEPTH)?;
        reader.rest.is_empty().then_some((tree, reader.srid))
    }

    /// Returns it as little-endian ISO WKB.
    pub fn wkb(&self) -> Vec<u8> {
        let mut wkb = Vec::new();
        self.write(&mut wkb);
        wkb
    }

    fn write(&self, to: &mut Vec<u8>) {
        let count = |count: usize| (count as u32).to_le_bytes();
        to.push(1);
        to.extend(self.kind.code().to_le_bytes());
        if !matches!(self.kind.number, 1 | 2 | 8) {
            to.extend(count(self.lines.len() + self.parts.len()));
        }
        for line in &self.lines {
            if self.kind.number != 1 {
                to.extend(count(line.len()));
            }
            for vertex in line {
                places(self.kind).for_each(|at| to.extend(vertex[at].to_le_bytes()));
            }
        }
        self.parts.iter().for_each(|it| it.write(to));
    }

    /// Returns whether it is a point without a position, which WKB writes as NaN.
    fn is_empty_point(&self) -> bool {
        self.kind.number == 1
            && self
                .lines
                .iter()
                .flatten()
                .all(|it| it[0].is_nan() && it[1].is_nan())
    }

    /// Returns whether databases take it as it is. Its lines are long enough, its rings closed, and x and y are numbers.
    pub fn is_sound(&self) -> bool {
        let is_number = |it: f64| it.abs() <= limits::ORDINATE_MAGNITUDE;
        let is_position = |it: &Vertex| {
            is_number(it[0]) && is_number(it[1]) && (is_number(it[2]) || it[2].is_nan())
        };
        let is_long = |line: &Vec<Vertex>| match self.kind.number {
            1 => true,
            2 => line.len() != 1,
            8 => line.is_empty() || (line.len() >= 3 && line.len() % 2 == 1),
            _ => line.len() >= 4 && is_closed(line),
        };
        let is_joined = match self.kind.number {
            9 => self
                .parts
                .windows(2)
                .all(|two| is_closed(&[two[0].ends()[1], two[1].ends()[0]])),
            10 => self.parts.iter().all(|it| is_closed(&it.ends())),
            _ => true,
        };
        let has_positions = self.is_empty_point() || self.lines.iter().flatten().all(is_position);
        has_positions
            && is_joined
            && self.lines.iter().all(is_long)
            && self.parts.iter().all(Self::is_sound)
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
        [first, last].map(|it| it.unwrap_or([f64::NAN; 4]))
    }

    /// Returns it as GeoJSON can hold it: [without arcs](Self::without_arcs), and without measures.
    #[must_use]
    pub fn straight(self) -> Self {
        let mut straight = self.without_arcs();
        straight.drop_measures();
        straight
    }

    fn drop_measures(&mut self) {
        self.kind.has_measures = false;
        self.parts.iter_mut().for_each(Self::drop_measures);
    }

    /// Returns it with short straight edges for its arcs, and with polygons for its triangles and surfaces.
    #[must_use]
    pub fn without_arcs(self) -> Self {
        let kind = GeometryKind {
            number: self.kind.straight().number,
            ..self.kind
        };
        let mut straight = Self {
            kind,
            lines: self.lines,
            parts: Vec::new(),
        };
        let parts = self.parts.into_iter().map(Self::without_arcs);
        match self.kind.number {
            8 => {
                straight.lines = straight
                    .lines
                    .iter()
                    .map(|it| arcs::straightened(it))
                    .collect()
            }
            9 => {
                let mut line = Vec::new();
                for part in parts.flat_map(|it| it.lines) {
                    line.pop_if(|last: &mut Vertex| {
                        part.first().is_some_and(|it| it[..2] == last[..2])
                    });
                    line.extend(part);
                }
                straight.lines = vec![line];
            }
            10 => straight.lines = parts.flat_map(|it| it.lines).collect(),
            _ => straight.parts = parts.collect(),
        }
        straight
    }

    /// Passes each point, curve and surface that has a position to `visit`. These are the members of its collections.
    ///
    /// # Errors
    /// Returns the first error of `visit`.
    pub fn each_member<E>(
        &mut self,
        visit: &mut impl FnMut(&mut Self) -> Result<(), E>,
    ) -> Result<(), E> {
        if matches!(self.kind.number, 4..=7 | 11 | 12 | 15 | 16) {
            return self
                .parts
                .iter_mut()
                .try_for_each(|it| it.each_member(visit));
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
            .try_for_each(|it| it.move_positions(convert))
    }

    /// Returns the planar sizes of a geometry without arcs.
    pub fn sizes(&self) -> GeometrySizes {
        let mut sizes = GeometrySizes::default();
        self.add_sizes(&mut sizes);
        sizes
    }

    fn add_sizes(&self, sizes: &mut GeometrySizes) {
        sizes.points += usize::from(self.kind.number == 1);
        for (at, line) in self.lines.iter().enumerate() {
            sizes.vertices += line.len();
            sizes.length += line
                .array_windows()
                .map(|[a, b]| (b[0] - a[0]).hypot(b[1] - a[1]))
                .sum::<f64>();
            if self.kind.number == 3 {
                let area: f64 = line
                    .array_windows()
                    .map(|[a, b]| (b[0] - a[0]) * (a[1].midpoint(b[1]) - line[0][1]))
                    .sum();
                sizes.area += if at == 0 { area.abs() } else { -area.abs() };
            }
        }
        self.parts.iter().for_each(|it| it.add_sizes(sizes));
    }

    /// Multiplies x and y by a factor.
    pub fn scale(&mut self, factor: f64) {
        let Ok(()) =
            self.move_positions::<std::convert::Infallible>(&mut |at| Ok(at.map(|it| it * factor)));
    }
}
