//! What a consumer must ask of a topic that `push` feeds.
//!
//! The copy of such a topic must equal a release. Reading a release needs Arrow, so the crate
//! `geoclaim` gives its connections a [`ReleaseReader`]. A connection without one refuses the topic.

use std::{collections::BTreeMap, fmt, sync::Arc};

use async_trait::async_trait;
use geoclaim_common::{
    Fault, FaultKind, FeatureFilter,
    store::{self, Store, layout::RELEASES},
};
use geoclaim_consumer::areas::AreaSet;
use object_store::path::Path;

use crate::{
    base::{boxed::BoxedJob, worker::Worker},
    parts::FeatureRow,
    topics::LogSpan,
};

/// Name of the file that points to the latest release.
pub const POINTER_FILE: &str = "latest.json";

/// Reads the releases of a topic. Both methods return `None` for a stream.
#[async_trait]
pub trait ReleaseReader: Sync {
    /// Returns a filter in the form for the latest release, and the digest of that release. Returns
    /// `None` if that digest is `checked`.
    async fn fit_filter(
        &self,
        store: &Store,
        topic: &str,
        filter: &FeatureFilter,
        checked: &str,
    ) -> Result<Option<(FeatureFilter, String)>, Fault>;

    /// Returns the latest release, unless the log ends with it, and a copy has read the log.
    /// `position` reads the next offsets of the copy, unless that is going to begin at the end.
    async fn release_ahead(
        &self,
        store: &Store,
        topic: &str,
        span: &LogSpan,
        position: BoxedJob<'_, Option<BTreeMap<i32, i64>>>,
    ) -> Result<Option<Arc<dyn ReleaseAhead>>, Fault>;
}

/// A release that the records which a copy has read do not lead to.
pub trait ReleaseAhead: fmt::Debug + Send + Sync {
    /// Returns a text that changes with the release, and with each record that the copy reads.
    fn identity(&self) -> String;

    /// Passes each feature whose bounding box intersects the areas to `visit`, in the order of the ids.
    fn each_row(
        &self,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
        visit: &mut dyn FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<(), Fault>;
}

/// Returns whether a topic has a release. A client that may not look counts it as none.
pub async fn is_dataset(store: &Store, topic: &str) -> Result<bool, Fault> {
    let pointer = Path::from_iter([RELEASES, topic, POINTER_FILE]);
    match store::exists(store, &pointer).await {
        Err(fault) if fault.kind == FaultKind::Configuration => Ok(false),
        exists => exists,
    }
}
