//! Decides whether an input may become a release.

pub(super) mod limits;
mod preconditions;
pub(super) mod refusals;
