//! The difference between what somebody holds and the state of a region.

use geoclaim_common::Fault;

use super::{entry::FeatureRow, sorted::first_of};

/// A feature that is held, or wanted, or both. `H` is what the holder knows about it.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "only one exists at a time")]
pub enum Delta<H> {
    /// The region has the feature. The caller decides whether what it holds is the same.
    Wanted(FeatureRow, Option<H>),
    /// The feature is held, but the region lacks it.
    Unwanted(H),
}

/// Pairs the held features with the wanted ones. Both, and the result, are in the order of the
/// ids, which `id_of` gives.
pub fn difference<H>(
    held: impl Iterator<Item = Result<H, Fault>>,
    id_of: fn(&H) -> &String,
    wanted: impl Iterator<Item = Result<FeatureRow, Fault>>,
) -> impl Iterator<Item = Result<Delta<H>, Fault>> {
    let (mut held, mut wanted) = (held.fuse(), wanted.fuse());
    let (mut waiting, mut row) = (None, None::<FeatureRow>);
    let mut next = move || {
        if waiting.is_none() {
            waiting = held.next().transpose()?;
        }
        if row.is_none() {
            row = wanted.next().transpose()?;
        }
        let wanted_id = row.as_ref().map(|it| &it.entry.feature_id);
        let Some(order) = first_of(waiting.as_ref().map(id_of), wanted_id) else {
            return Ok(None);
        };
        let held = waiting.take_if(|_| order.is_le());
        Ok(match row.take_if(|_| order.is_ge()) {
            Some(row) => Some(Delta::Wanted(row, held)),
            None => held.map(Delta::Unwanted),
        })
    };
    std::iter::from_fn(move || next().transpose())
}
