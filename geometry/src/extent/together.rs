//! Passes the results of one scan to two visitors.

use crate::geojson::{GeometryType, LineGroup, Position, Visitor};

/// Two visitors of the same scan.
pub struct Together<'a, A, B>(pub &'a mut A, pub &'a mut B);

impl<A: Visitor, B: Visitor> Visitor for Together<'_, A, B> {
    fn reach(&mut self, at: usize) -> usize {
        self.0.reach(at).min(self.1.reach(at))
    }

    fn end_coordinates(&mut self, at: usize) {
        self.0.end_coordinates(at);
        self.1.end_coordinates(at);
    }

    fn begin_geometry(&mut self, kind: GeometryType) {
        self.0.begin_geometry(kind);
        self.1.begin_geometry(kind);
    }

    fn begin_part(&mut self) {
        self.0.begin_part();
        self.1.begin_part();
    }

    fn begin_line(&mut self) {
        self.0.begin_line();
        self.1.begin_line();
    }

    #[inline]
    fn position(&mut self, position: Position) {
        self.0.position(position);
        self.1.position(position);
    }

    #[inline]
    fn positions(&mut self, positions: &[[f64; 2]]) {
        self.0.positions(positions);
        self.1.positions(positions);
    }

    #[inline]
    fn can_take(&self, lines: &LineGroup) -> bool {
        self.1.can_take(lines) && self.0.can_take(lines)
    }

    #[inline]
    fn lines(&mut self, lines: &LineGroup) {
        self.0.lines(lines);
        self.1.lines(lines);
    }

    fn inserted(&mut self, position: Position) {
        self.0.inserted(position);
        self.1.inserted(position);
    }

    fn end_line(&mut self) {
        self.0.end_line();
        self.1.end_line();
    }

    fn end_part(&mut self) {
        self.0.end_part();
        self.1.end_part();
    }

    fn end_geometry(&mut self) {
        self.0.end_geometry();
        self.1.end_geometry();
    }
}

/// Visitor that does nothing.
pub(super) struct Nothing;

impl Visitor for Nothing {
    fn position(&mut self, _position: Position) {}

    #[inline]
    fn positions(&mut self, _positions: &[[f64; 2]]) {}

    #[inline]
    fn can_take(&self, _lines: &LineGroup) -> bool {
        true
    }
}
