//! `geoclaim load`: the load test.

// Without its feature, the command keeps its options, but only reports the missing feature.
mod args;
#[cfg(feature = "load-test")]
mod consumers;
#[cfg(feature = "load-test")]
mod copies;
#[cfg(feature = "load-test")]
mod groups;
#[cfg(feature = "load-test")]
mod regions;
#[cfg(feature = "load-test")]
mod routing;
#[cfg(feature = "load-test")]
mod rows;
#[cfg(feature = "load-test")]
mod run;

pub(crate) use args::LoadTestArgs;
#[cfg(feature = "load-test")]
pub(crate) use run::run;
