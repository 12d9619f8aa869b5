//! Notices when the areas of a running job are not within those that the router of its topic has, and
//! when that router is behind.
//!
//! The job goes on with a [gap](crate::CopyGap::UnroutedArea), because router and consumer never change
//! their areas at the same moment, and the router sends what is missing once it has them. The job
//! lists the folder of the route anyway, so it reads that file only when it has changed.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use geoclaim_common::{Fault, FaultKind, kafka::KafkaSettings, telemetry};
use geoclaim_consumer::areas::AreaSet;
use tokio::sync::Mutex;

use super::{live::LiveSelection, status::ConsumeStatus};
use crate::{
    CopyGap, Notice,
    state::{
        CurrentState, StateWatch,
        route::{LAG_PAUSE, TopicRoute, deleted_topic},
    },
    topics::wait_for_transactions,
};

/// Time between two polls of a job that lists the folder only for this.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Time between two polls of the router's offsets by a running job.
const LAG_INTERVAL: Duration = Duration::from_secs(15);

/// Time for which the last poll of a job waits for the store.
const CLOSING_TIME: Duration = Duration::from_secs(10);

/// The same if no router is known to fill the topic.
const BRIEF_CLOSING_TIME: Duration = Duration::from_secs(2);

/// Pause of the last poll after an outage.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Compares the areas of a job with the route of its topic, and shows the result in its status.
#[derive(Debug)]
pub(super) struct RouteWatch {
    status: ConsumeStatus,
    /// Such a job stays incomplete, because a resync sends the missing features after its end.
    has_end: bool,
    last: Mutex<RoutePoll>,
}

/// What the last poll has compared, and found.
#[derive(Debug)]
struct RoutePoll {
    state: CurrentState,
    /// `None` while the route is unread.
    areas: Option<Arc<AreaSet>>,
    /// It stays if its file is missing, as while the directory of a store is not mounted.
    route: Option<TopicRoute>,
    /// Why the topic may lack features of the areas.
    cause: Option<String>,
}

impl RoutePoll {
    fn is_regional(&self) -> bool {
        self.route.is_some() || self.cause.is_some()
    }

    /// Returns whether a router fills the topic, or can begin to. It takes only an empty one.
    fn can_be_regional(&self) -> bool {
        self.is_regional() || self.state.is_empty()
    }

    /// Reads the route of a state, and returns why it does not have some areas.
    async fn compare(
        &mut self,
        state: &CurrentState,
        areas: &Arc<AreaSet>,
    ) -> Result<Option<String>, Fault> {
        // Until the file is read, each poll must try again.
        self.areas = None;
        let stored_route = TopicRoute::of(state).await?;
        // A known route stays if its file is missing, as while the store is not mounted.
        self.route = stored_route.or(self
            .route
            .take()
            .filter(|route| route.is_of(&state.span.id)));

        let cause = match &self.route {
            Some(route) => match route.check("consume", areas).await {
                Ok(()) => route.retirement().or(route.growth(Some(areas)).await?),
                Err(refusal) => Some(refusal.one_line()),
            },
            None => None,
        };
        self.areas = Some(Arc::clone(areas));
        Ok(cause)
    }
}

impl RouteWatch {
    /// Makes the first poll.
    pub(super) async fn open(
        status: &ConsumeStatus,
        state: &CurrentState,
        areas: &Arc<AreaSet>,
        has_end: bool,
    ) -> Result<Self, Fault> {
        let watch = Self {
            status: status.clone(),
            has_end,
            last: Mutex::new(RoutePoll {
                state: state.clone(),
                areas: None,
                route: None,
                cause: None,
            }),
        };
        watch.poll(state, areas).await?;
        Ok(watch)
    }

    /// Compares areas with the route of a state. Fails only in an outage.
    pub(super) async fn poll(
        &self,
        state: &CurrentState,
        areas: &Arc<AreaSet>,
    ) -> Result<(), Fault> {
        let mut last = self.last.lock().await;
        let was_regional = last.is_regional();
        let is_same = last.state.list.route == state.list.route
            && last.state.span.id == state.span.id
            && last
                .areas
                .as_ref()
                .is_some_and(|last_areas| Arc::ptr_eq(last_areas, areas));

        if !is_same {
            let cause = match last.compare(state, areas).await {
                Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
                Err(fault) => Some(fault.one_line()),
                Ok(cause) => cause,
            };
            if let Some(cause) = cause.clone()
                && last.cause.as_ref() != Some(&cause)
            {
                self.status.notices.give(Notice::Routing { cause });
            }
            // A job with an end stays incomplete, because the missing features come after that end.
            if cause.is_some() || !self.has_end {
                last.cause = cause;
            }
        }

        last.state = state.clone();
        if was_regional || last.is_regional() {
            self.status
                .show_side_gap(CopyGap::UnroutedArea, last.cause.is_some());
        }
        Ok(())
    }

    /// Does the same for the latest selection, and leaves an outage to the next poll.
    pub(super) async fn watch(&self, state: &CurrentState, selection: &LiveSelection) {
        if let Err(fault) = self.poll(state, &selection.areas.now()).await {
            telemetry::minor_failure("read the routed area", &fault);
        }
    }

    /// Polls regularly, for a job that has no other occasion.
    pub(super) async fn follow(&self, selection: &LiveSelection) -> Infallible {
        let mut topic = StateWatch::new(self.last.lock().await.state.clone());
        while self.last.lock().await.can_be_regional() {
            tokio::time::sleep(POLL_INTERVAL).await;
            topic.poll().await;
            self.watch(&topic.state, selection).await;
        }
        pending().await
    }

    /// Waits for the router and for open transactions, as a job with an end does first. Returns the
    /// fault for a transaction that has stayed open.
    pub(super) async fn wait_for_writers(
        &self,
        kafka: &KafkaSettings,
    ) -> Result<Option<Fault>, Fault> {
        let notices = &self.status.notices;
        self.wait_for_router(LAG_PAUSE, |notice| notices.give(notice))
            .await;
        wait_for_transactions(kafka, self.status.connection.topic_name(), notices).await
    }

    /// Waits until the router has passed the present end of its source, and shows whether it has.
    async fn wait_for_router(&self, pause: Duration, notify: impl Fn(Notice)) {
        let Some(route) = self.last.lock().await.route.clone() else {
            return;
        };
        if let Some(has_caught_up) = route.catch_up(&self.status.connection, pause, notify).await {
            self.status
                .show_side_gap(CopyGap::RouterBehind, !has_caught_up);
        }
    }

    /// Does the same again and again, for a job without an end.
    pub(super) async fn follow_router(&self) -> Infallible {
        loop {
            tokio::time::sleep(LAG_INTERVAL).await;
            self.wait_for_router(LAG_INTERVAL, drop).await;
        }
    }

    /// Makes the last poll, after the last record.
    ///
    /// # Errors
    /// Fails if the store does not tell whether a regional topic still has the areas.
    pub(super) async fn close(&self, selection: &LiveSelection) -> Result<(), Fault> {
        let connection = &self.status.connection;
        let areas = selection.areas.now();
        let last = self.last.lock().await;
        if connection.place().is_local() || !last.can_be_regional() {
            return Ok(());
        }
        let state = last.state.clone();
        let is_regional = last.is_regional();
        drop(last);

        let looking = self.poll_with_retries(state, &areas);
        if is_regional {
            tokio::time::timeout(CLOSING_TIME, looking).await.map_err(|_| {
                Fault::unavailable(message!(
                    "cannot check that the router of topic {} still has the areas: the store does not answer; hint: run the job again when it does",
                    connection.topic_name()
                ))
            })??;
        } else {
            // The consumer of another topic need not be allowed to list the store.
            drop(tokio::time::timeout(BRIEF_CLOSING_TIME, looking).await);
        }
        Ok(())
    }

    /// Gives the failure of a job the advice for a regional topic, if that was deleted.
    pub(super) async fn explain(&self, fault: Fault) -> Fault {
        let last = self.last.lock().await;

        if fault.kind == FaultKind::Configuration
            && last.is_regional()
            && let Some(deleted) =
                deleted_topic(&self.status.connection, &last.state.snapshots.store).await
        {
            return deleted.with_kind(fault.kind);
        }
        fault
    }

    /// Polls the store alone, until that answers.
    async fn poll_with_retries(
        &self,
        mut state: CurrentState,
        areas: &Arc<AreaSet>,
    ) -> Result<(), Fault> {
        loop {
            let poll = async {
                state.list = state.snapshots.list().await?;
                self.poll(&state, areas).await
            };
            match poll.await {
                Err(fault) if fault.kind == FaultKind::Unavailable => {
                    telemetry::minor_failure("read the routed area", &fault);
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }
}
