//! A selection that a program changes while its jobs run.

use std::sync::Arc;

use geoclaim_common::FeatureFilter;
use geoclaim_consumer::areas::AreaSet;
use tokio::sync::watch;

/// Areas and a filter that can change while a job runs, for example to move the border of a shard.
///
/// Pass it to [`ConsumeJob::selection`](crate::ConsumeJob::selection) or
/// `PullJob::selection`. Clones are the same handle, and any task or thread
/// can use them. A change returns at once; a busy job skips to the latest one.
/// [`ConsumeStatus::caught_up`](crate::ConsumeStatus::caught_up) tells when a copy has followed.
///
/// ```no_run
/// # async fn shard(zones: geoclaim_shard::Connection) -> Result<(), geoclaim_shard::Fault> {
/// let west = geoclaim_shard::SelectionHandle::new("0,40,10,50".parse()?);
/// let job = tokio::spawn(zones.consume("west.gpkg").selection(&west).into_future());
/// west.set_areas("0,40,14,50".parse()?);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct SelectionHandle(watch::Sender<WantedSelection>);

/// Content of a handle.
#[derive(Clone, Debug)]
pub struct WantedSelection {
    /// The areas, without a filter.
    pub areas: Arc<AreaSet>,
    /// `None` while each job keeps its own filter.
    pub filter: Option<Option<FeatureFilter>>,
    /// Number of changes so far.
    pub(crate) version: u64,
}

impl SelectionHandle {
    /// Creates a handle with these areas. Each job keeps its own filter until the handle sets one.
    pub fn new(areas: AreaSet) -> Self {
        Self::sharing(Arc::new(areas))
    }

    pub(crate) fn sharing(areas: Arc<AreaSet>) -> Self {
        Self(watch::Sender::new(WantedSelection {
            areas,
            filter: None,
            version: 0,
        }))
    }

    /// Returns the areas that were set last.
    pub fn areas(&self) -> Arc<AreaSet> {
        self.now().areas
    }

    /// Replaces the areas.
    pub fn set_areas(&self, areas: AreaSet) {
        self.share_areas(Arc::new(areas));
    }

    pub(crate) fn share_areas(&self, areas: Arc<AreaSet>) {
        self.change(|wanted| wanted.areas = areas);
    }

    /// Replaces the filter; `None` removes it. If it does not fit the columns of a dataset, a running job
    /// keeps its selection, and gives a [`Notice`](crate::Notice), also for new areas, until the filter is replaced.
    pub fn set_filter(&self, filter: Option<FeatureFilter>) {
        self.change(|wanted| wanted.filter = Some(filter));
    }

    /// Replaces both in one step, so that no job uses the new areas with the old filter.
    pub fn set(&self, areas: AreaSet, filter: Option<FeatureFilter>) {
        self.change(|wanted| {
            wanted.areas = Arc::new(areas);
            wanted.filter = Some(filter);
        });
    }

    fn change(&self, change: impl FnOnce(&mut WantedSelection)) {
        self.0.send_modify(|wanted| {
            change(wanted);
            wanted.version += 1;
        });
    }

    #[doc(hidden)]
    pub fn now(&self) -> WantedSelection {
        self.0.borrow().clone()
    }

    /// Returns a future that completes at the first change after this call.
    #[doc(hidden)]
    pub fn next_change(&self) -> impl Future<Output = ()> {
        let mut changes = self.0.subscribe();
        // The future borrows the sender, so the channel stays open.
        async move {
            let _ = changes.changed().await;
        }
    }
}
