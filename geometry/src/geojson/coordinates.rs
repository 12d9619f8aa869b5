//! Reads coordinates, which make up nearly all bytes of a body.

use super::{
    BodyCrs, GeometryType, Position, ScanError, ScanRemedy, ScanResult, Validity, Visitor,
    grammar::Scanner, run,
};
use crate::limits;

impl<'a, V: Visitor> Scanner<'a, V> {
    /// Runs `element` on each element of an array.
    pub(super) fn each(
        &mut self,
        what: &str,
        mut element: impl FnMut(&mut Self) -> ScanResult<()>,
    ) -> ScanResult<()> {
        if !self.cursor.open_array(what)? {
            return Ok(());
        }
        loop {
            element(self)?;
            if !self.cursor.next_element()? {
                return Ok(());
            }
        }
    }

    pub(super) fn coordinates(&mut self, geometry: GeometryType) -> ScanResult<()> {
        match geometry {
            GeometryType::Point if !self.cursor.open_array("a position")? => Ok(()),
            GeometryType::Point => self.part(Self::ordinates),
            GeometryType::MultiPoint => self.each("an array of positions", |scanner| {
                scanner.part(Self::position)
            }),
            GeometryType::LineString => self.part(|scanner| scanner.line(LineKind::String, 1)),
            GeometryType::MultiLineString => self.each("an array of line strings", |scanner| {
                scanner.part(|scanner| scanner.line(LineKind::String, 2))
            }),
            GeometryType::Polygon => self.part(|scanner| scanner.rings(2)),
            GeometryType::MultiPolygon => self.each("an array of polygons", |scanner| {
                scanner.part(|scanner| scanner.rings(3))
            }),
            GeometryType::GeometryCollection => Err(self.cursor.expected("geometries")),
        }
    }

    /// Returns the byte offset behind the last position of the coordinates that end at the cursor.
    pub(super) fn end_of_positions(&self, geometry: GeometryType) -> usize {
        let brackets = match geometry {
            GeometryType::Point | GeometryType::GeometryCollection => 0,
            GeometryType::MultiPoint | GeometryType::LineString => 1,
            GeometryType::MultiLineString | GeometryType::Polygon => 2,
            GeometryType::MultiPolygon => 3,
        };
        let mut text = &self.cursor.bytes()[..self.cursor.position()];
        for _ in 0..brackets {
            text = text.strip_suffix(b"]").unwrap_or(text).trim_ascii_end();
        }
        text.len()
    }

    fn part(&mut self, content: impl FnOnce(&mut Self) -> ScanResult<()>) -> ScanResult<()> {
        self.visitor.begin_part();
        content(self)?;
        self.visitor.end_part();
        Ok(())
    }

    fn rings(&mut self, max_brackets: usize) -> ScanResult<()> {
        self.each("an array of rings", |scanner| {
            scanner.line(LineKind::Ring, max_brackets)
        })
    }

    /// Reads a line. Also reads the lines that follow it if at most `max_brackets` brackets close
    /// between two positions.
    fn line(&mut self, line: LineKind, max_brackets: usize) -> ScanResult<()> {
        let mut ends = Ends {
            start: self.cursor.position(),
            ..Ends::default()
        };
        // In strict mode, each line is read separately, so that an error has the offset of its
        // line.
        let max_brackets = if self.options.validity == Validity::Strict {
            1
        } else {
            max_brackets
        };

        self.visitor.begin_line();
        if self.cursor.open_array("an array of positions")? {
            while self.next_positions(line, &mut ends, max_brackets)? {}
        }
        self.visitor.end_line();

        self.open_rings += u64::from(line.is_open(ends.first, ends.last));
        if self.options.validity == Validity::Strict {
            line.check(&ends)
        } else {
            Ok(())
        }
    }

    /// Reads a run of plain positions, or one position if it is not plain. Returns whether more
    /// follow.
    #[inline]
    fn next_positions(
        &mut self,
        line: LineKind,
        ends: &mut Ends,
        max_brackets: usize,
    ) -> ScanResult<bool> {
        let bytes = self.reach();
        let end = self.run.read(bytes, self.cursor.position(), max_brackets);
        if !self.run.is_empty() {
            self.visit_run(line, ends);
        }

        match end {
            run::End::AfterPosition(at) => self.cursor.move_to(at),
            run::End::BeforePosition(at) if !self.run.is_empty() => {
                self.cursor.move_to(at);
                return Ok(true);
            }
            run::End::BeforePosition(at) => {
                self.cursor.move_to(at);
                self.cursor.take(b'[', "a position [longitude, latitude]")?;
                self.cursor.skip_whitespace();
                let Position { x, y, .. } = self.ordinates_of_position()?;
                ends.take(&[[x, y]]);
            }
        }
        self.cursor.next_element()
    }

    /// Passes the lines of a run to the visitor. All lines are of one kind. Each line string and
    /// each polygon is a separate part.
    fn visit_run(&mut self, line: LineKind, ends: &mut Ends) {
        let mut lines = self.run.lines();
        // Try once to pass several lines of one part together, and once to pass several whole
        // parts. Further attempts in the same run seldom succeed.
        let mut attempts = [true; 2];
        while let Some((positions, brackets)) = lines.next() {
            self.visitor.positions(positions);
            ends.take(positions);
            let Some(brackets) = brackets else { continue };

            self.open_rings += u64::from(line.is_open(ends.first, ends.last));
            ends.first = None;
            ends.last = None;
            self.visitor.end_line();
            let ends_part = brackets >= line.brackets_of_part();
            if ends_part {
                self.visitor.end_part();
                self.visitor.begin_part();
            }

            if std::mem::take(&mut attempts[usize::from(ends_part)])
                && let Some(group) = lines.together(line.brackets_of_part(), ends_part)
                && self.visitor.can_take(&group)
            {
                let open_rings = group.lines().filter(|positions| {
                    line.is_open(positions.first().copied(), positions.last().copied())
                });
                self.open_rings += open_rings.count() as u64;
                self.visitor.lines(&group);
                lines.pass(&group);
            }
            self.visitor.begin_line();
        }
    }

    /// Reports the offset of the next position, if the visitor waits for it. Returns the text up to
    /// the next offset for which the visitor waits.
    #[inline]
    fn reach(&mut self) -> &'a [u8] {
        let bytes = self.cursor.bytes();
        let at = self.cursor.position();
        if at >= self.next_report {
            self.next_report = self.visitor.reach(at);
        }
        &bytes[..bytes.len().min(self.next_report)]
    }

    fn position(&mut self) -> ScanResult<()> {
        self.reach();
        self.cursor.take(b'[', "a position [longitude, latitude]")?;
        self.cursor.skip_whitespace();
        self.ordinates()
    }

    fn ordinates(&mut self) -> ScanResult<()> {
        self.ordinates_of_position().map(drop)
    }

    /// Reads the ordinates of a position, from behind its opening bracket to its closing bracket.
    #[inline]
    fn ordinates_of_position(&mut self) -> ScanResult<Position> {
        let start = self.cursor.position();
        let x = self.cursor.number()?;
        if !self.cursor.next_element()? {
            return Err(ScanError::new(
                start,
                "a position needs at least two numbers",
            ));
        }
        let y = self.cursor.number()?;

        let mut z = None;
        while self.cursor.next_element()? {
            let at = self.cursor.position();
            let ordinate = self.cursor.number()?;
            if ordinate.abs() > limits::ORDINATE_MAGNITUDE {
                return Err(ScanError::new(
                    at,
                    format!(
                        "ordinate {ordinate:e} is outside -{max:e} to {max:e}",
                        max = limits::ORDINATE_MAGNITUDE
                    ),
                ));
            }
            z = z.or(Some(ordinate));
        }

        check_position(self.options.crs, start, x, y)?;
        let position = Position { x, y, z };
        self.visitor.position(position);
        Ok(position)
    }
}

/// Checks that the position at a byte offset is in the range of a CRS.
#[inline]
pub(crate) fn check_position(crs: BodyCrs, at: usize, x: f64, y: f64) -> ScanResult<()> {
    let is_valid = (y.abs() <= 90.0 && x.abs() <= limits::LONGITUDE_DEGREES)
        || (matches!(crs, BodyCrs::Epsg(_)) && x.abs().max(y.abs()) <= limits::ORDINATE_MAGNITUDE);
    if is_valid {
        Ok(())
    } else {
        Err(invalid_position(crs, at, x, y))
    }
}

#[cold]
fn invalid_position(crs: BodyCrs, at: usize, x: f64, y: f64) -> ScanError {
    match crs {
        BodyCrs::Epsg(epsg) => {
            ScanError::new(at, format!("[{x}, {y}] is not a valid position in {epsg}"))
        }
        BodyCrs::Wgs84 | BodyCrs::IgnoredMember => out_of_range(at, x, y),
    }
}

/// Offset, number of positions, and first and last position of a line.
#[derive(Default)]
struct Ends {
    /// Byte offset of the line.
    start: usize,
    count: usize,
    first: Option<[f64; 2]>,
    last: Option<[f64; 2]>,
}

impl Ends {
    fn take(&mut self, positions: &[[f64; 2]]) {
        self.count += positions.len();
        self.first = self.first.or(positions.first().copied());
        self.last = positions.last().copied().or(self.last);
    }
}

/// Kind of a line.
#[derive(Clone, Copy)]
enum LineKind {
    String,
    Ring,
}

impl LineKind {
    /// Returns whether this is a ring whose first and last position differ.
    fn is_open(self, first: Option<[f64; 2]>, last: Option<[f64; 2]>) -> bool {
        matches!(self, Self::Ring) && first != last
    }

    /// Returns how many brackets close between two positions if a part ends there.
    fn brackets_of_part(self) -> u8 {
        match self {
            Self::String => 2,
            Self::Ring => 3,
        }
    }

    fn check(self, ends: &Ends) -> ScanResult<()> {
        let problem = match (self, ends.count) {
            (_, 0) => return Ok(()),
            (Self::String, 1) => {
                "a line string needs at least 2 positions, this one has 1".to_owned()
            }
            (Self::Ring, _) if ends.first != ends.last => {
                "a ring is not closed: its last position must equal its first".to_owned()
            }
            (Self::Ring, count @ 1..4) => {
                format!("a ring needs at least 4 positions, this one has {count}")
            }
            (Self::String | Self::Ring, _) => return Ok(()),
        };
        Err(ScanError::new(ends.start, problem))
    }
}

#[cold]
fn out_of_range(at: usize, x: f64, y: f64) -> ScanError {
    if y.abs() <= 90.0 {
        let max = limits::LONGITUDE_DEGREES;
        return ScanError::new(
            at,
            format!(
                "longitude {x} is outside -{max} to {max}; expected [longitude, latitude] in degrees"
            ),
        );
    }
    let problem = format!("latitude {y} is outside -90 to 90");
    if x.abs() <= 90.0 && y.abs() <= 180.0 {
        let swapped = "the axes may be swapped: GeoJSON positions are [longitude, latitude]";
        return ScanError::new(at, format!("{problem}; {swapped}"));
    }
    ScanError::new(
        at,
        format!("{problem}; expected [longitude, latitude] in degrees"),
    )
    .with_remedy(ScanRemedy::DeclareProjection)
}
