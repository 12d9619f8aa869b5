//! Fuzz target of the check `wkb`.
#![no_main]

#[path = "../checks/wkb.rs"]
mod wkb;

libfuzzer_sys::fuzz_target!(|input: &[u8]| wkb::check(input));
