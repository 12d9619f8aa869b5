//! Integration tests, built as one binary.
//!
//! A test that needs a server, a browser, or the client of Kafka or of a cloud is compiled only with
//! the feature `servers`. It runs where `tests/setup` could install its components.

// Helpers and imports that only tests with servers use are not marked.
#![cfg_attr(not(feature = "servers"), allow(dead_code, unused_imports))]

#[cfg(feature = "servers")]
mod brokers;
mod compatibility;
mod consume;
#[cfg(feature = "servers")]
mod datasets;
mod docs;
mod faults;
mod geometry;
mod handlers;
mod input;
#[cfg(feature = "servers")]
mod interop;
mod library;
mod program;
mod publish;
mod retention;
mod security;
mod sinks;
mod state;
mod support;
