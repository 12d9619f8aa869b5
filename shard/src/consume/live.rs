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
    last_decision: watch::Sender<Option<(u64, Option<Fault>)>>,
    file: Option<(PathBuf, Option<FeatureFilter>)>,
    area_reader: AreaReader,
    /// `None` if the selection cannot change.
    guard: Option<Arc<FilterGuard>>,
    first_filter: Option<FeatureFilter>,
}

impl LiveSelection {
    pub(super) fn of(job: &ConsumeJob) -> Self {
        let can_change =
            job.replay.is_none() && (job.selection.is_some() || job.areas_file.is_some());
        Self {
            areas: Arc::new(LiveAreas::sharing(Arc::clone(&job.areas))),
            changed: Notify::new(),
            handle: job
                .selection
                .clone()
                .unwrap_or_else(|| SelectionHandle::sharing(Arc::clone(&job.areas))),
            last_decision: watch::Sender::new(None),
            file: job
                .areas_file
                .clone()
                .map(|file| (file, job.areas_filter.clone())),
            area_reader: job.connection.area_reader,
            guard: if can_change { job.guard.clone() } else { None },
            first_filter: job.filter.clone(),
        }
    }

    /// Returns whether it selects other features than these areas.
    pub(super) fn differs_from(&self, areas: &AreaSet) -> bool {
        let latest = self.areas.now();
        !std::ptr::eq(&*latest, areas)
            && latest.digests().iter().collect::<BTreeSet<_>>() != areas.digests().iter().collect()
    }

    /// Waits until the job has taken what the handle has now.
    ///
    /// # Errors
    /// Returns why the job has kept its selection instead.
    pub(super) async fn wait_until_applied(&self) -> Result<(), Fault> {
        if self.guard.is_none() {
            return Ok(());
        }

        let version = self.handle.now().version;
        let mut decisions = self.last_decision.subscribe();
        let decision = decisions
            .wait_for(|decision| {
                decision
                    .as_ref()
                    .is_some_and(|(decided_version, _)| *decided_version >= version)
            })
            .await;
        match decision.as_deref() {
            Ok(Some((_, Some(refusal)))) => Err(refusal.clone()),
            _ => Ok(()),
        }
    }

    /// Keeps the selection up to date.
    pub(super) async fn follow(&self, notices: &NoticeList) -> Infallible {
        let Some(guard) = &self.guard else {
            pending().await
        };
        tokio::select! {
            biased;
            never = self.follow_file(notices) => never,
            never = self.follow_handle(guard, notices) => never,
        }
    }

    /// Keeps the handle up to date with the file of areas.
    pub(super) async fn follow_file(&self, notices: &NoticeList) -> Infallible {
        let Some((file, area_filter)) = &self.file else {
            pending().await
        };

        let file_areas = Arc::new(LiveAreas::sharing(self.handle.areas()));

        self.area_reader
            .reload(
                file,
                area_filter.clone(),
                Arc::clone(&file_areas),
                |reload| {
                    if matches!(reload, Reload::Loaded(_)) {
                        self.handle.share_areas(file_areas.now());
                    }
                    notices.give(Notice::of_reload(file, reload));
                },
            )
            .await
    }

    /// Applies each selection that the handle gets. Keeps the previous one if the guard refuses the
    /// new filter.
    async fn follow_handle(&self, guard: &FilterGuard, notices: &NoticeList) -> Infallible {
        let mut current_filter = self.first_filter.clone();
        let mut failures = 0;
        loop {
            // Subscribes before it reads, so that it misses no change.
            let change = self.handle.next_change();
            let selection = self.handle.now();
            let filter = selection.filter.unwrap_or_else(|| current_filter.clone());
            let fitted_filter = if filter == current_filter {
                // The areas have this filter already, in the form that the guard has returned.
                Ok(self.areas.now().filter().cloned())
            } else {
                guard.adopt(filter.clone()).await
            };

            let refusal = fitted_filter.as_ref().err().cloned();
            match fitted_filter {
                Ok(fitted_filter) => {
                    current_filter = filter;
                    self.apply(selection.areas.matching(fitted_filter.as_ref()), notices);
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

            // Callers that wait for this version learn whether it was applied or refused.
            self.last_decision
                .send_replace(Some((selection.version, refusal)));
            failures = 0;
            change.await;
        }
    }

    fn apply(&self, set: AreaSet, notices: &NoticeList) {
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
