//! The commands and examples of the README, the manual and the Compose file work.

mod compose;
mod examples;
mod load_test;
mod manual;
mod services;
mod shard;
