//! Linux and macOS.

mod descriptors;
pub(super) mod files;
pub(super) mod places;
pub(super) mod process;
#[cfg(feature = "sqlite")]
mod sqlite;

#[cfg(feature = "sqlite")]
pub use sqlite::connect;
