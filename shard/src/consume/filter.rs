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
    checked: Mutex<Option<(FeatureFilter, String)>>,
}

impl FilterGuard {
    /// Creates a guard without a filter.
    pub(super) fn new(connection: &Connection, store: &Store) -> Self {
        Self {
            connection: connection.clone(),
            store: Store::clone(store),
            checked: Mutex::default(),
        }
    }

    /// Checks a filter, and guards it from now on. Returns it in the form for the latest release, if any.
    pub(super) async fn adopt(
        &self,
        filter: Option<FeatureFilter>,
    ) -> Result<Option<FeatureFilter>, Fault> {
        let Some(filter) = filter else {
            *self.checked.lock() = None;
            return Ok(None);
        };
        let (fitted, release) = self.for_new_release(&filter, "").await?.unzip();
        *self.checked.lock() = Some((filter.clone(), release.unwrap_or_default()));
        Ok(fitted.or(Some(filter)))
    }

    /// Returns the filter for the latest release, and its digest; `None` for a stream, and for the `checked` release.
    async fn for_new_release(
        &self,
        filter: &FeatureFilter,
        checked: &str,
    ) -> Result<Option<(FeatureFilter, String)>, Fault> {
        let Some(releases) = self.connection.releases(&self.store).await? else {
            return Ok(None);
        };
        let topic = self.connection.topic_name();
        releases
            .fit_filter(&self.store, topic, filter, checked)
            .await
    }
}

#[async_trait::async_trait]
impl RemovalGuard for FilterGuard {
    async fn check(&self) -> Result<(), Fault> {
        // Another kind would make the engine set the records aside.
        let stopping = |fault: Fault| match fault.kind {
            geoclaim_common::FaultKind::Unavailable => fault,
            _ => Fault::configuration(fault.detail),
        };
        let Some((filter, checked)) = self.checked.lock().clone() else {
            return Ok(());
        };
        let found = self.for_new_release(&filter, &checked).await;
        if let Some((_, release)) = found.map_err(stopping)?
            && let Some(guarded) = self.checked.lock().as_mut().filter(|it| it.0 == filter)
        {
            guarded.1 = release;
        }
        Ok(())
    }
}
