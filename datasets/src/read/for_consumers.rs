//! Reads releases for the consumers of a topic that `push` feeds.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use geoclaim_common::{Fault, FeatureFilter, store::Store};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_producer::PublishSettings;
use geoclaim_shard::plumbing::{
    BoxedJob, FeatureRow, LogSpan, ReleaseAhead, ReleaseReader, Worker, is_dataset,
};

use crate::{
    base::selection::filter_for,
    release::{EnvelopeMaker, Release, ReleaseFiles},
};

/// The reader that each connection of the crate `geoclaim` has.
pub struct StoredReleases;

#[async_trait]
impl ReleaseReader for StoredReleases {
    /// Binds a filter to the columns of the latest release, and returns it with that release's digest.
    /// Returns `None` if there is no release, or `checked` is already its digest.
    async fn fit_filter(
        &self,
        store: &Store,
        topic: &str,
        filter: &FeatureFilter,
        checked: &str,
    ) -> Result<Option<(FeatureFilter, String)>, Fault> {
        // An empty `checked` means that no release was seen so far, so this can be a stream.
        if checked.is_empty() && !is_dataset(store, topic).await? {
            return Ok(None);
        }
        let files = ReleaseFiles::of(store, topic);
        let pointer = files.pointer().await?;
        let Some(pointer) = pointer.filter(|pointer| pointer.sha256 != checked) else {
            return Ok(None);
        };

        let release = files.release(&pointer.sha256).await?;
        let fitted = filter_for(filter, &release.first_table().schema)?;
        Ok(Some((fitted, pointer.sha256)))
    }

    /// Returns the latest release, unless a consumer at `position` has read exactly the events that announce
    /// it.
    async fn release_ahead(
        &self,
        store: &Store,
        topic: &str,
        span: &LogSpan,
        position: BoxedJob<'_, Option<BTreeMap<i32, i64>>>,
    ) -> Result<Option<Arc<dyn ReleaseAhead>>, Fault> {
        let files = ReleaseFiles::of(store, topic);
        let Some(announced) = files.announced_if_allowed().await? else {
            return Ok(None);
        };
        let next = position.await?.unwrap_or_else(|| span.ends());
        let Some(pointer) = files.pointer().await? else {
            return Ok(None);
        };

        let release = files.release(&pointer.sha256).await?;
        if release.first_table().has_tally(announced.tally)
            && announced.is_at(span)
            && next == announced.offsets
        {
            return Ok(None);
        }
        Ok(Some(Arc::new(UnreachedRelease {
            files,
            release,
            records_read: next.values().sum(),
        })))
    }
}

#[derive(Debug)]
struct UnreachedRelease {
    files: ReleaseFiles,
    release: Release,
    records_read: i64,
}

impl ReleaseAhead for UnreachedRelease {
    fn identity(&self) -> String {
        format!("{} after {}", self.release.digest, self.records_read)
    }

    fn each_row(
        &self,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
        visit: &mut dyn FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let maker = EnvelopeMaker {
            table: Arc::new(self.release.first_table().clone()),
            store: Arc::clone(&self.files.0.store),
            // A consumer cannot store a body, so each feature is inline.
            settings: PublishSettings {
                inline_limit_bytes: usize::MAX,
                ..Default::default()
            },
            bodies: None,
        };
        maker
            .of_region(&self.files, areas, &mut Default::default(), worker)?
            .try_for_each(|row| visit(row?))
    }
}
