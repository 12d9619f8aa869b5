//! Clipped copies in an object store as the sink of a consumer.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Fault, store};
use geoclaim_consumer::{
    lease::StoreLeases,
    sink::object::{ClipParameters, Existing, ObjectSink},
};

use super::SinkContext;

/// Options of a sink that writes clipped copies to an object store.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CopyOptions {
    /// Simplification and generation, which are part of the name of each copy. Default: neither.
    pub parameters: ClipParameters,
    /// Treatment of an existing copy that differs from the new one. Default: it is kept.
    pub existing: Existing,
    /// Duration of a lease, which lets only one of several consumers make each copy. Default: no
    /// lease.
    pub lease: Option<Duration>,
}

impl CopyOptions {
    /// Opens the sink in the store at `url`.
    pub(super) async fn open(
        &self,
        url: &str,
        context: SinkContext<'_>,
    ) -> Result<ObjectSink, Fault> {
        let store = store::open(url)?;
        let source = canonical_name(context.store);
        let sink = ObjectSink::open(
            Arc::clone(&store),
            source,
            self.parameters.clone(),
            self.existing,
        )
        .await?
        .clipping_up_to(context.clip_bytes);
        Ok(match self.lease {
            Some(duration) => sink.with_leases(Arc::new(StoreLeases::new(store, duration))),
            None => sink,
        })
    }
}

/// Returns the same text for a local store, however its path is written. It is part of the name of
/// each copy.
fn canonical_name(store: &str) -> String {
    std::fs::canonicalize(store)
        .map_or_else(|_| store.to_owned(), |path| path.display().to_string())
}
