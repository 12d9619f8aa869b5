//! Reads the geometries of rows, which are ISO WKB in little-endian.

use crate::limits;

/// Flags of PostGIS in the type of a geometry.
const HAS_HEIGHTS: u32 = 0x8000_0000;
const HAS_SYSTEM: u32 = 0x2000_0000;

/// Maximum depth of nested collections.
const DEPTH: usize = 64;

const NOWHERE: [f64; 4] = [
    f64::INFINITY,
    f64::INFINITY,
    f64::NEG_INFINITY,
    f64::NEG_INFINITY,
];

/// Returns the number of the type of a geometry, from 1 on, and whether it has heights.
pub fn type_of(wkb: &[u8]) -> Option<(usize, bool)> {
    let code = u32::from_le_bytes(*wkb.get(1..)?.first_chunk()?);
    Some((code as usize % 1_000, code > 1_000))
}

/// Returns the planar box of a geometry, unless that is empty. The outer `None` is for invalid bytes.
pub fn bounds(wkb: &[u8]) -> Option<Option<[f64; 4]>> {
    let mut walk = WkbWalk::new(wkb, false);
    walk.geometry(None, DEPTH)?;
    let is_valid = walk.rest.is_empty() && walk.headers.is_empty();
    is_valid.then(|| Some(walk.bounds).filter(|it| it[0] <= it[2]))
}

/// A geometry that needs no correction: it has no curves, measures, empty parts, open rings or missing numbers.
#[derive(Clone, Copy, Debug)]
pub struct PlainGeometry<'a> {
    /// Its ISO WKB.
    pub wkb: &'a [u8],
    /// West, south, east and north.
    pub bounds: [f64; 4],
    /// The system that it names, or 0.
    pub srid: u32,
}

/// Reads WKB or EWKB. Returns `None` unless it is plain. `buffer` takes the result, if that has other bytes.
pub fn plain<'a>(bytes: &'a [u8], buffer: &'a mut Vec<u8>) -> Option<PlainGeometry<'a>> {
    let mut walk = WkbWalk::new(bytes, true);
    walk.geometry(None, 1)?;
    let is_in_range = walk
        .bounds
        .iter()
        .all(|it| it.abs() <= limits::ORDINATE_MAGNITUDE);
    if !(walk.rest.is_empty() && is_in_range) {
        return None;
    }
    let mut wkb = bytes;
    if !walk.headers.is_empty() {
        buffer.clear();
        buffer.extend_from_slice(bytes);
        for (left, code) in walk.headers {
            buffer[bytes.len() - left..][..4].copy_from_slice(&code.to_le_bytes());
        }
        if walk.srid.is_some() {
            buffer.drain(5..9);
        }
        wkb = buffer;
    }
    Some(PlainGeometry {
        wkb,
        bounds: walk.bounds,
        srid: walk.srid.unwrap_or(0),
    })
}

struct WkbWalk<'a> {
    rest: &'a [u8],
    /// Whether only a plain geometry passes.
    is_strict: bool,
    bounds: [f64; 4],
    srid: Option<u32>,
    /// For each type code of EWKB, its distance from the end, and the code of ISO.
    headers: Vec<(usize, u32)>,
}

impl<'a> WkbWalk<'a> {
    fn new(rest: &'a [u8], is_strict: bool) -> Self {
        Self {
            rest,
            is_strict,
            bounds: NOWHERE,
            srid: None,
            headers: Vec::new(),
        }
    }

    fn number(&mut self) -> Option<u32> {
        let (bytes, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(u32::from_le_bytes(*bytes))
    }

    /// Reads a count, which a plain geometry has only from `least` on.
    fn count(&mut self, least: u32) -> Option<usize> {
        let count = self.number()?;
        (!self.is_strict || count >= least).then_some(count as usize)
    }

    /// Reads the type. Only the outermost geometry can name a system.
    fn code(&mut self, is_part: bool) -> Option<u32> {
        self.rest = self.rest.strip_prefix(&[1])?;
        let left = self.rest.len();
        let written = self.number()?;
        let mut code = written & !(HAS_HEIGHTS | HAS_SYSTEM);
        if written & HAS_HEIGHTS != 0 {
            code += 1_000;
        }
        if written & HAS_SYSTEM != 0 {
            self.srid = Some(self.number().filter(|_| !is_part)?);
        }
        if code != written {
            self.headers.push((left, code));
        }
        (code < 2_000).then_some(code)
    }

    fn geometry(&mut self, expected: Option<u32>, depth: usize) -> Option<()> {
        let code = self.code(expected.is_some())?;
        let width = if code > 1_000 { 24 } else { 16 };
        match code % 1_000 {
            _ if expected.is_some_and(|it| it != code) => None,
            1 => self.positions(1, width).map(drop),
            2 => {
                let count = self.count(2)?;
                self.positions(count, width).map(drop)
            }
            3 => (0..self.count(1)?).try_for_each(|_| self.ring(width)),
            4..=6 => (0..self.count(1)?).try_for_each(|_| self.geometry(Some(code - 3), depth)),
            7 if depth > 1 => (0..self.count(1)?).try_for_each(|_| self.geometry(None, depth - 1)),
            _ => None,
        }
    }

    fn ring(&mut self, width: usize) -> Option<()> {
        let count = self.count(4)?;
        let bytes = self.positions(count, width)?;
        (!self.is_strict || bytes[..16] == bytes[bytes.len() - width..][..16]).then_some(())
    }

    fn positions(&mut self, count: usize, width: usize) -> Option<&'a [u8]> {
        let bytes = self.rest.split_off(..count.checked_mul(width)?)?;
        let [mut west, mut south, mut east, mut north] = self.bounds;
        let mut are_numbers = true;
        for position in bytes.as_chunks::<8>().0.chunks_exact(width / 8) {
            let x = f64::from_le_bytes(position[0]);
            let y = f64::from_le_bytes(position[1]);
            let z = position.get(2).map_or(0.0, |it| f64::from_le_bytes(*it));
            are_numbers &= !(x + y).is_nan() && z.abs() <= limits::ORDINATE_MAGNITUDE;
            west = if x < west { x } else { west };
            south = if y < south { y } else { south };
            east = if x > east { x } else { east };
            north = if y > north { y } else { north };
        }
        self.bounds = [west, south, east, north];
        (are_numbers || !self.is_strict).then_some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hexadecimal: &str) -> Vec<u8> {
        let byte = |at| u8::from_str_radix(&hexadecimal[at..at + 2], 16).unwrap();
        (0..hexadecimal.len()).step_by(2).map(byte).collect()
    }

    const POSITION: &str = "000000000000F03F00000000000000400000000000000840";

    #[test]
    fn ewkb_becomes_the_wkb_that_postgis_gives() {
        let ewkb = bytes(&format!("01040000A0E6100000010000000101000080{POSITION}"));
        let mut buffer = Vec::new();
        let found = plain(&ewkb, &mut buffer).unwrap();
        assert_eq!(
            found.wkb,
            bytes(&format!("01EC0300000100000001E9030000{POSITION}"))
        );
        assert_eq!((found.srid, found.bounds), (4_326, [1.0, 2.0, 1.0, 2.0]));
        assert_eq!(bounds(&ewkb), None);
    }

    #[test]
    fn cut_and_lengthened_bytes_are_invalid() {
        let mut wkb = bytes(&format!("01EA03000002000000{POSITION}{POSITION}"));
        assert!(bounds(&wkb).is_some());
        assert!((0..wkb.len()).all(|length| bounds(&wkb[..length]).is_none()));
        wkb.push(0);
        assert_eq!(bounds(&wkb), None);
    }
}
