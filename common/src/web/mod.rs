//! HTTP clients: the one of the HTTP sink ([`post`]), the one for input URLs ([`input`]), and what
//! they share with the stores.
//!
//! The items that other crates use are exported from [`crate::store`].

#[cfg(feature = "cloud")]
pub(crate) mod client;
#[cfg(feature = "cloud")]
pub(crate) mod failure;
#[cfg(feature = "cloud")]
pub(crate) mod input;
#[cfg(feature = "cloud")]
pub(crate) mod netrc;
#[cfg(feature = "cloud")]
pub(crate) mod post;
#[cfg(feature = "cloud")]
pub(crate) mod response;
#[cfg(feature = "cloud")]
pub(crate) mod user_headers;
pub(crate) mod validators;

/// Target of the log events that report the progress of a download, one in each second. The last has the field
/// `has_ended`.
pub const DOWNLOAD_PROGRESS: &str = "geoclaim::download";
