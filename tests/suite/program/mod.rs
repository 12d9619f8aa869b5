//! The program as a user meets it: commands, maps, monitoring and packages.

mod cli;
mod defaults;
mod demo;
mod fleet;
pub(crate) mod local;
mod local_changes;
mod map;
pub(crate) mod monitoring;
mod traces;
mod urls;
