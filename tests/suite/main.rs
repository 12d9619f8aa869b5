//! Integration tests, built as one binary.
//!
//! A test that needs a server or a browser runs where `tests/setup` could install its components.

mod brokers;
mod compatibility;
mod consume;
mod datasets;
mod docs;
mod faults;
mod geometry;
mod handlers;
mod input;
mod interop;
mod library;
mod program;
mod publish;
mod retention;
mod security;
mod sinks;
mod state;
mod support;
