//! Sinks: destinations for feature changes.
//!
//! [`open`] opens a sink from its [URL](SinkUrl). To write your own, implement [`Sink`]; with its
//! Cargo feature `contract`, the crate `geoclaim` has tests for it.

mod context;
#[cfg(feature = "objects")]
mod copies;
mod http;
mod open;
#[cfg(feature = "kafka")]
mod topic;
mod url;

pub use geoclaim_consumer::sink::*;

#[cfg(feature = "objects")]
pub use copies::CopyOptions;
pub use http::HttpOptions;
pub use open::open;
#[cfg(feature = "kafka")]
pub use topic::OutputOptions;
pub use url::SinkUrl;
#[cfg(all(feature = "http", any(feature = "kafka", feature = "gpkg")))]
pub(crate) use url::service_url;
pub(crate) use {context::SinkContext, open::SinkOptions};
