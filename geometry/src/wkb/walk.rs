//! Reads the geometries of rows, which are ISO WKB in little-endian.

use std::borrow::Cow;

use super::{
    arcs::CircularArc,
    kind::{GeometryKind, HAS_SYSTEM},
    tree::GeometryTree,
};
use crate::limits;

/// Maximum depth of nested collections.
const DEPTH: usize = 64;

const NOWHERE: [f64; 4] = [
    f64::INFINITY,
    f64::INFINITY,
    f64::NEG_INFINITY,
    f64::NEG_INFINITY,
];

/// Returns whether a valid geometry has no position.
pub fn is_empty(wkb: &[u8]) -> bool {
    let content = wkb.get(5..).unwrap_or_default();
    match GeometryKind::of(wkb) {
        Some(kind) if kind.number == 1 => content
            .first_chunk()
            .is_none_or(|it| f64::from_le_bytes(*it).is_nan()),
        _ if content.starts_with(&[0; 4]) => true,
        Some(kind) if kind.has_parts() => {
            content.get(4..).is_none_or(is_empty) && bounds(wkb) == Some(None)
        }
        _ => false,
    }
}

/// Returns the planar box around two boxes.
pub fn joined(one: [f64; 4], other: [f64; 4]) -> [f64; 4] {
    std::array::from_fn(|at| {
        if at < 2 {
            one[at].min(other[at])
        } else {
            one[at].max(other[at])
        }
    })
}

/// Returns the planar box of a geometry with its arcs, unless that is empty. The outer `None` is for invalid bytes.
pub fn bounds(wkb: &[u8]) -> Option<Option<[f64; 4]>> {
    let mut walk = WkbWalk::new(wkb, false);
    walk.geometry(None, DEPTH)?;
    let is_valid = walk.rest.is_empty() && walk.headers.is_empty();
    is_valid.then(|| Some(walk.bounds).filter(|it| it[0] <= it[2]))
}

/// A geometry that needs no correction.
#[derive(Clone, Debug)]
pub struct SoundGeometry<'a> {
    /// Its ISO WKB.
    pub wkb: Cow<'a, [u8]>,
    /// West, south, east and north; `None` if it is empty.
    pub bounds: Option<[f64; 4]>,
    /// The system that it names, or 0.
    pub srid: u32,
    /// Whether GeoJSON is sure to hold it: it has no curves, measures, collections, empty parts or missing numbers.
    pub is_plain: bool,
}

/// Reads WKB or EWKB. Returns `None` unless it is [sound](GeometryTree::is_sound).
pub fn sound(bytes: &[u8]) -> Option<SoundGeometry<'_>> {
    plain(bytes).or_else(|| {
        let (tree, srid) = GeometryTree::read(bytes).filter(|it| it.0.is_sound())?;
        let wkb = tree.wkb();
        Some(SoundGeometry {
            bounds: bounds(&wkb)?,
            wkb: wkb.into(),
            srid,
            is_plain: false,
        })
    })
}

/// Does the same for a plain geometry, which most are, without decoding it.
pub fn plain(bytes: &[u8]) -> Option<SoundGeometry<'_>> {
    let mut walk = WkbWalk::new(bytes, true);
    walk.geometry(None, 1)?;
    let is_in_range = walk
        .bounds
        .iter()
        .all(|it| it.abs() <= limits::ORDINATE_MAGNITUDE);
    if !(walk.rest.is_empty() && is_in_range) {
        return None;
    }
    let mut wkb = Cow::Borrowed(bytes);
    for (left, code) in walk.headers {
        wkb.to_mut()[bytes.len() - left..][..4].copy_from_slice(&code.to_le_bytes());
    }
    if walk.srid.is_some() {
        wkb.to_mut().drain(5..9);
    }
    Some(SoundGeometry {
        wkb,
        bounds: Some(walk.bounds),
        srid: walk.srid.unwrap_or(0),
        is_plain: true,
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
    fn kind(&mut self, is_part: bool) -> Option<GeometryKind> {
        self.rest = self.rest.strip_prefix(&[1])?;
        let left = self.rest.len();
        let written = self.number()?;
        let kind = GeometryKind::of_code(written)?;
        if written & HAS_SYSTEM != 0 {
            self.srid = Some(self.number().filter(|_| !is_part)?);
        }
        if kind.code() != written {
            self.headers.push((left, kind.code()));
        }
        (!self.is_strict || (kind.number < 7 && !kind.has_measures)).then_some(kind)
    }

    fn geometry(&mut self, parent: Option<GeometryKind>, depth: usize) -> Option<()> {
        let kind = self.kind(parent.is_some())?;
        let width = 8 * kind.ordinates();
        match kind.number {
            _ if parent.is_some_and(|it| !it.admits(kind)) => None,
            1 => self.positions(1, width).map(drop),
            2 => {
                let count = self.count(2)?;
                self.positions(count, width).map(drop)
            }
            3 | 17 => (0..self.count(1)?).try_for_each(|_| self.ring(width)),
            8 => self.arcs(width),
            _ => {
                let depth = depth.checked_sub(1)?;
                (0..self.count(1)?).try_for_each(|_| self.geometry(Some(kind), depth))
            }
        }
    }

    fn arcs(&mut self, width: usize) -> Option<()> {
        let count = self.count(3)?;
        let numbers = self.positions(count, width)?.as_chunks::<8>().0;
        let position =
            |at: usize| [0, 1].map(|axis| f64::from_le_bytes(numbers[at * width / 8 + axis]));
        let arcs = (2..count).step_by(2).filter_map(|end| {
            CircularArc::through(position(end - 2), position(end - 1), position(end))
        });
        for arc in arcs {
            self.bounds = arc
                .extremes()
                .fold(self.bounds, |all, [x, y]| joined(all, [x, y, x, y]));
        }
        Some(())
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
    use crate::wkb::*;

    fn bytes(hexadecimal: &str) -> Vec<u8> {
        let byte = |at| u8::from_str_radix(&hexadecimal[at..at + 2], 16).unwrap();
        (0..hexadecimal.len()).step_by(2).map(byte).collect()
    }

    const POSITION: &str = "000000000000F03F00000000000000400000000000000840";

    #[test]
    fn ewkb_becomes_the_wkb_that_postgis_gives() {
        let ewkb = bytes(&format!("01040000A0E6100000010000000101000080{POSITION}"));
        let found = plain(&ewkb).unwrap();
        assert_eq!(
            found.wkb,
            bytes(&format!("01EC0300000100000001E9030000{POSITION}"))
        );
        assert_eq!(
            (found.srid, found.bounds),
            (4_326, Some([1.0, 2.0, 1.0, 2.0]))
        );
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
