//! The selection of a running job. It follows a handle, which the caller or a file of areas sets.

use std::{
    collections::BTreeSet, convert::Infallible, future::pending, path::PathBuf, sync::Arc,
    time::Duration,
};

use geoclaim_common::{Fault, FaultKind, FeatureFilter, telemetry};
use geoclaim_consumer::areas::{AreaSet, LiveAreas, watch::Reload};
use tokio::sync::{Notify, watch};

use super::{ConsumeJob, filter::FilterGuard};
use crate::{Notice, SelectionHandle, base::area_reader::AreaReader, notice::NoticeList};

/// Pause before a filter is checked again after an outage of the store.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The latest selection that a job has accepted.
pub(super) struct LiveSelection {
    /// The areas with their filter.
    pub(super) areas: Arc<LiveAreas>,
    pub(super) changed: Notify,
    handle: SelectionHandle,
    /// Version of the handle that was judged last, and why it was refused, if it was.
    judged: watch::Sender<Option<(u64, Option<Fault>)>>,
    file: Option<(PathBuf, Option<FeatureFilter>)>,
    area_reader: AreaReader,
    /// `None` if the selection cannot change.
    guard: Option<Arc<FilterGuard>>,
    first_filter: Option<FeatureFilter>,
}

impl LiveSelection {
    pub(super) fn of(job: &ConsumeJob) -> Self {
        let own = || SelectionHandle::sharing(Arc::clone(&job.areas));
        let can_change =
            job.replay.is_none() && (job.selection.is_some() || job.areas_file.is_some());
        Self {
            areas: Arc::new(LiveAreas::sharing(Arc::clone(&job.areas))),
            changed: Notify::new(),
            handle: job.selection.clone().unwrap_or_else(own),
            judged: watch::Sender::new(None),
            file: job.areas_file.clone().zip(Some(job.areas_filter.clone())),
            area_reader: job.connection.area_reader,
            guard: job.guard.clone().filter(|_| can_change),
            first_filter: job.filter.clone(),
        }
    }

    /// Returns whether it selects other features than these areas.
    pub(super) fn differs_from(&self, used: &AreaSet) -> bool {
        let latest = self.areas.now();
        let digests = |areas: &AreaSet| BTreeSet::from_iter(areas.digests().iter().copied());
        !std::ptr::eq(&*latest, used) && digests(&latest) != digests(used)
    }

    /// Waits until the job has taken what the handle has now.
    ///
    /// # Errors
    /// Returns why the job has kept its selection instead.
    pub(super) async fn taken(&self) -> Result<(), Fault> {
        if self.guard.is_none() {
            return Ok(());
        }
        let version = self.handle.now().version;
        let mut judged = self.judged.subscribe();
        let latest = judged.wait_for(|it| it.as_ref().is_some_and(|it| it.0 >= version));
        let refusal = latest.await.ok().and_then(|it| it.as_ref()?.1.clone());
        refusal.map_or(Ok(()), Err)
    }

    /// Keeps the selection up to date.
    pub(super) async fn follow(&self, notices: &NoticeList) -> Infallible {
        let Some(guard) = &self.guard else {
            return pending().await;
        };
        tokio::select! {
            biased;
            never = self.follow_file(notices) => never,
            never = self.follow_handle(guard, notices) => never,
        }
    }

    async fn follow_file(&self, notices: &NoticeList) -> Infallible {
        let Some((file, chosen)) = &self.file else {
            return pending().await;
        };
        let read = Arc::new(LiveAreas::sharing(self.handle.areas()));
        let report = |reload| {
            if matches!(reload, Reload::Loaded(_)) {
                self.handle.share_areas(read.now());
            }
            notices.give(Notice::of_reload(file, reload));
        };
        self.area_reader
            .reload(file, chosen.clone(), Arc::clone(&read), report)
            .await
    }

    async fn follow_handle(&self, guard: &FilterGuard, notices: &NoticeList) -> Infallible {
        let (mut used, mut failures) = (self.first_filter.clone(), 0);
        loop {
            let (change, wanted) = (self.handle.next_change(), self.handle.now());
            let filter = wanted.filter.unwrap_or_else(|| used.clone());
            let fitted = if filter == used {
                Ok(self.areas.now().filter().cloned())
            } else {
                guard.adopt(filter.clone()).await
            };
            let refusal = fitted.as_ref().err().cloned();
            match fitted {
                Ok(fitted) => {
                    used = filter;
                    self.take(wanted.areas.matching(fitted.as_ref()), notices);
                }
                Err(fault) if fault.kind == FaultKind::Unavailable => {
                    failures += 1;
                    telemetry::retried("check the filter", &fault, failures);
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
                Err(fault) => notices.give(Notice::SelectionKept {
                    cause: fault.one_line(),
                }),
            }
            self.judged.send_replace(Some((wanted.version, refusal)));
            failures = 0;
            change.await;
        }
    }

    fn take(&self, set: AreaSet, notices: &NoticeList) {
        // A file has a notice of its own.
        let is_news = self.file.is_none() && self.differs_from(&set);
        let areas = set.digests().len();
        self.areas.replace_with_filter(set);
        self.changed.notify_one();
        if is_news {
            notices.give(Notice::SelectionTaken { areas });
        }
    }
}
