//! Checks the filter of a consumer against its dataset.

use geoclaim_common::{Fault, FeatureFilter, store::Store};
use geoclaim_consumer::RemovalGuard;
use parking_lot::Mutex;

use crate::Connection;

/// A filter that must fit the latest release. If its column is gone or has another type, all features would leave.
/// A release is committed before its changes are sent, so the check comes in time.
#[derive(Debug)]
pub(super) struct FilterGuard {
    connection: Connection,
    store: Store,
    /// The filter, and the digest of the last release that it fits.
    last_fit: Mutex<Option<(FeatureFilter, String)>>,
}

impl FilterGuard {
    /// Creates a guard without a filter.
    pub(super) fn new(connection: &Connection, store: &Store) -> Self {
        Self {
            connection: connection.clone(),
            store: Store::clone(store),
            last_fit: Mutex::default(),
        }
    }

    /// Checks a filter, and guards it from now on. Returns it in the form for the latest release, if any.
    pub(super) async fn adopt(
        &self,
        filter: Option<FeatureFilter>,
    ) -> Result<Option<FeatureFilter>, Fault> {
        let Some(filter) = filter else {
            *self.last_fit.lock() = None;
            return Ok(None);
        };
        let (fitted_filter, release) = self.for_new_release(&filter, "").await?.unzip();
        *self.last_fit.lock() = Some((filter.clone(), release.unwrap_or_default()));
        Ok(fitted_filter.or(Some(filter)))
    }

    /// Returns the filter for the latest release, and its digest; `None` for a stream, and for the release `last_fit`.
    async fn for_new_release(
        &self,
        filter: &FeatureFilter,
        last_fit: &str,
    ) -> Result<Option<(FeatureFilter, String)>, Fault> {
        let Some(releases) = self.connection.releases(&self.store).await? else {
            return Ok(None);
        };
        let topic = self.connection.topic_name();
        releases
            .fit_filter(&self.store, topic, filter, last_fit)
            .await
    }
}

#[async_trait::async_trait]
impl RemovalGuard for FilterGuard {
    async fn check(&self) -> Result<(), Fault> {
        let Some((filter, last_fit)) = self.last_fit.lock().clone() else {
            return Ok(());
        };

        let new_release = self
            .for_new_release(&filter, &last_fit)
            .await
            .map_err(|fault| match fault.kind {
                geoclaim_common::FaultKind::Unavailable => fault,
                // This kind stops the job. Another one would make dead letters of the records.
                _ => Fault::configuration(&fault.message).caused_by(&fault),
            })?;

        // The release needs no further check, unless the filter was replaced meanwhile.
        if let Some((_, digest)) = new_release
            && let Some((current_filter, checked_digest)) = self.last_fit.lock().as_mut()
            && *current_filter == filter
        {
            *checked_digest = digest;
        }
        Ok(())
    }
}
