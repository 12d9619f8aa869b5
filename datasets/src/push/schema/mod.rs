//! Decides the columns, the geometry type and the ids of a table.

mod column_types;
pub(super) mod earlier_rules;
pub(super) mod exported;
pub(super) mod geometries;
pub(super) mod ids;
pub(super) mod shape;
