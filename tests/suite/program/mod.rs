//! The program as a user meets it: commands, maps, monitoring and packages.

mod cli;
#[cfg(feature = "servers")]
mod defaults;
mod demo;
mod fleet;
pub(crate) mod local;
mod local_changes;
#[cfg(feature = "servers")]
mod map;
pub(crate) mod monitoring;
#[cfg(feature = "servers")]
mod traces;
#[cfg(feature = "servers")]
mod urls;
