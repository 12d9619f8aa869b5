//! The commands and examples of the README, the manual and the Compose file work.

#[cfg(feature = "servers")]
mod compose;
mod examples;
mod load_test;
mod manual;
#[cfg(feature = "servers")]
mod services;
#[cfg(feature = "servers")]
mod shard;
