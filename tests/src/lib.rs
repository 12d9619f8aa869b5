//! Helpers for the test suites: real components, the real binary, a store that fails on demand, and
//! contract tests for implementations of the public traits.
//!
//! Components end with the test process. A component that is unavailable is reported, never skipped
//! silently: see [`components::require`].
//!
//! ```
//! use geoclaim_tests::sample;
//! assert!(sample::squares(120).len() > 262_144);
//! ```

pub mod binary;
pub mod certificates;
pub mod components;
pub mod faulty;
pub mod hostile;
pub mod http_server;
pub mod identity;
pub mod kafka_proxy;
pub mod proxy;
pub mod python;
pub mod random;
pub mod sample;
pub mod timing;

pub use geoclaim::contract;

/// Returns the number in an environment variable, with which a long run enlarges a test.
pub fn setting(name: &str, usual: usize) -> usize {
    std::env::var(name)
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(usual)
}
