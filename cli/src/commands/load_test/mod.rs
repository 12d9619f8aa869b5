//! `geoclaim load`: the load test.

// Without its feature, the command keeps its options, but only reports the missing feature.
#[cfg_attr(not(feature = "load-test"), allow(dead_code))]
mod args;
#[cfg(feature = "load-test")]
mod consumers;
#[cfg(feature = "load-test")]
mod copies;
#[cfg(feature = "load-test")]
mod regions;
#[cfg(feature = "load-test")]
mod run;

pub(crate) use args::LoadTestArgs;
#[cfg(feature = "load-test")]
pub(crate) use run::run;
