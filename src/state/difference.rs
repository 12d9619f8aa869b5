//! The difference between what somebody holds and the state of a region.

use geoclaim_common::Fault;

use super::{entry::FeatureRow, region::Region, sorted::first_of};

/// A feature that is held, or wanted, or both. `H` is what the holder knows about it.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "only one exists at a time")]
pub(crate) enum Delta<H> {
    /// The region has the feature. The caller decides whether what it holds is the same.
    Wanted(FeatureRow, Option<H>),
    /// The feature is held, but the region lacks it.
    Unwanted(H),
}

/// Pairs the held features with those of a region. Both `held` and the result are in the order of the
/// ids, which `id_of` gives.
pub(crate) fn difference<H>(
    held: impl Iterator<Item = Result<H, Fault>>,
    id_of: fn(&H) -> &String,
    wanted: &Region,
) -> Result<impl Iterator<Item = Result<Delta<H>, Fault>>, Fault> {
    let (mut held, mut rows, mut waiting) = (held.fuse(), wanted.rows()?, None);
    let mut next = move || {
        if waiting.is_none() {
            waiting = held.next().transpose()?;
        }
        let Some(order) = first_of(waiting.as_ref().map(id_of), rows.id()) else {
            return Ok(None);
        };
        let held = waiting.take_if(|_| order.is_le());
        let row = order.is_ge().then(|| rows.take()).transpose()?;
        Ok(match row.flatten() {
            Some(row) => Some(Delta::Wanted(row, held)),
            None => held.map(Delta::Unwanted),
        })
    };
    Ok(std::iter::from_fn(move || next().transpose()))
}
