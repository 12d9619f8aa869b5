//! Transforms positions from one reference system to another.

use std::cell::RefCell;

use super::{WGS_84, registry};
use crate::{
    geojson::Epsg,
    reproject::{DirectTransform, Transform},
};

/// The way between two systems that geoclaim can transform.
#[derive(Clone, Debug)]
pub struct Conversion {
    codes: (u16, u16),
    /// The transformations of both to WGS 84, unless they are that.
    from: Option<Transform>,
    to: Option<Transform>,
    /// It replaces them within one datum, and between two that the EPSG Dataset connects with one shift.
    direct: Option<DirectTransform>,
}

/// Returns the parameters of the shift from one datum to another.
fn shift(from: u32, to: u32) -> Option<&'static str> {
    let start = format!("{from}\t{to}\t");
    include_str!("shifts.tsv")
        .lines()
        .find_map(|line| line.strip_prefix(&start))
}

impl Conversion {
    /// Returns the way between the systems with two EPSG codes.
    ///
    /// # Errors
    /// Returns why one of them cannot be transformed.
    pub fn between(from: u16, to: u16) -> Result<Self, String> {
        thread_local! {
            /// Reading the definitions costs more than transforming a small feature.
            static LAST: RefCell<Option<Conversion>> = const { RefCell::new(None) };
        }
        LAST.with_borrow_mut(|last| match last {
            Some(known) if known.codes == (from, to) => Ok(known.clone()),
            _ => Ok(last.insert(Self::new(from, to)?).clone()),
        })
    }

    fn new(from: u16, to: u16) -> Result<Self, String> {
        let transform = |code| {
            (code != WGS_84)
                .then(|| Transform::from_epsg(Epsg(code)))
                .transpose()
        };
        let datum = |code| Some(registry::find(code)?.datum).filter(|it| *it != 0);
        let direct = || {
            let datums = (datum(from)?, datum(to)?);
            let shift = shift(datums.0, datums.1);
            DirectTransform::new(Epsg(from), Epsg(to), shift)
                .filter(|_| shift.is_some() || datums.0 == datums.1)
        };
        Ok(Self {
            codes: (from, to),
            from: transform(from)?,
            to: transform(to)?,
            direct: (from != WGS_84 && to != WGS_84).then(direct).flatten(),
        })
    }

    /// Returns whether it does not lead through WGS 84.
    pub fn is_direct(&self) -> bool {
        self.direct.is_some()
    }

    /// Returns the way back.
    pub(super) fn reversed(&self) -> Result<Self, String> {
        let (from, to) = self.codes;
        Self::new(to, from)
    }

    pub(super) fn is_from_degrees(&self) -> bool {
        self.from.as_ref().is_none_or(Transform::is_geographic)
    }

    pub(super) fn is_to_degrees(&self) -> bool {
        self.to.as_ref().is_none_or(Transform::is_geographic)
    }

    /// Transforms a position.
    ///
    /// # Errors
    /// Returns an error if one of the systems lacks it.
    pub fn position(&self, written: [f64; 2]) -> Result<[f64; 2], String> {
        if let Some(direct) = &self.direct {
            return direct.apply(written);
        }
        let degrees = self
            .from
            .as_ref()
            .map_or(Ok(written), |it| it.apply(written))?;
        self.to
            .as_ref()
            .map_or(Ok(degrees), |it| it.invert(degrees))
    }
}
