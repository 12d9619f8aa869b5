//! Turns staged rows into parts and bodies.

mod bodies;
pub(super) mod from_staged;
pub(super) mod table;
