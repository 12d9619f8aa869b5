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

pub use geoclaim_common::stream::{LogPosition, PartitionProgress};
#[cfg(feature = "objects")]
pub use geoclaim_consumer::sink::object::{ClipParameters, Existing};
pub use geoclaim_consumer::{
    resolve::BodyBytes,
    sink::{
        Bookmark, BookmarkMove, Change, ChangeKind, ColumnFlaw, CopyEntry, CopyPhase, CopyStatus,
        DEFAULT_LAYER, Effect, Emit, FeatureState, Features, IntoSink, MatchedEnvelope, OnLeft,
        Replica, RowDifference, Sink, side_effect,
    },
};

#[cfg(feature = "objects")]
pub use copies::CopyOptions;
pub use http::HttpOptions;
pub use open::open;
#[cfg(feature = "kafka")]
pub use topic::OutputOptions;
pub use url::SinkUrl;
#[cfg(feature = "http")]
pub(crate) use url::service_url;
pub(crate) use {context::SinkContext, open::SinkOptions};

/// The sink of a GeoPackage file, to add statements of your own to its transactions.
#[cfg(feature = "gpkg")]
pub mod gpkg {
    pub use geoclaim_consumer::sink::gpkg::{GeoPackageHook, GeoPackageSink, rusqlite};
}

/// The sink of a PostGIS database, to add statements of your own to its transactions.
#[cfg(feature = "postgis")]
pub mod postgis {
    pub use geoclaim_consumer::sink::postgis::{PostgisHook, PostgisSink, tokio_postgres};
}
