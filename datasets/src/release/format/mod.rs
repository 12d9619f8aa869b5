//! What the files of a release contain.

pub(super) mod bbox;
pub(super) mod date;
pub(super) mod from_geojson;
pub(super) mod links;
pub(super) mod manifest;
pub(super) mod part;
pub(super) mod rules;
pub(super) mod settings;
mod withholding;
