//! Extents and reference systems. The tests of covers and filters are in `tests/oracles`.

mod crs;
mod extents;
mod fuzzed;
