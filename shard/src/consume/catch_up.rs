//! Finds out, beside a running engine, when its copy has caught up with the selection and the topic.

use std::{future::pending, time::Duration};

use geoclaim_common::{Fault, FaultKind, Setting, telemetry};
use geoclaim_consumer::Bookmarks;

use super::{
    live::LiveSelection, parts::JobParts, plan::Step, shared_group::OtherBookmarks, start::RunStart,
};
use crate::{
    order::OrderedRun,
    state::{CurrentState, committed_offset},
};

/// Time between two polls of the bookmarks, which needs no request.
const BOOKMARK_INTERVAL: Duration = Duration::from_millis(100);

/// Pause after an outage, and while a comparison is outstanding.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What a poll of a copy has shown.
enum CatchUpFinding {
    Answer(Result<(), Fault>),
    /// The engine must stop for this step first. The question stays open.
    Due(Step),
    Unknown,
}

/// Answers the callers of [`ConsumeStatus::caught_up`](super::ConsumeStatus::caught_up). Returns the
/// step for which the engine must stop.
pub(super) async fn answer(
    parts: &JobParts,
    start: &RunStart,
    selection: &LiveSelection,
    order: Option<&OrderedRun>,
) -> Step {
    let questions = &parts.status.copy.questions;
    loop {
        let number = questions.next().await;
        match poll(parts, start, selection, order).await {
            Ok(CatchUpFinding::Answer(answer)) => questions.answer(number, answer),
            Ok(CatchUpFinding::Due(step)) => return step,
            Ok(CatchUpFinding::Unknown) => tokio::time::sleep(RETRY_PAUSE).await,
            Err(fault) => {
                telemetry::minor_failure("find out whether the copy has caught up", &fault);

                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Waits until the sink has the records that the topic has now, and finds out whether it is then
/// complete.
async fn poll(
    parts: &JobParts,
    start: &RunStart,
    selection: &LiveSelection,
    order: Option<&OrderedRun>,
) -> Result<CatchUpFinding, Fault> {
    let bookmarks = start.bookmarks.as_deref();
    if bookmarks.is_none() && order.is_none() {
        let detail = message!(
            "cannot wait for the copy: its sink keeps no position; hint: use gpkg:FILE, postgres://… or an ordered job"
        );
        let fault = Fault::configuration(detail).about(Setting::Sink);
        return Ok(CatchUpFinding::Answer(Err(fault)));
    }
    if let Err(refusal) = selection.wait_until_applied().await {
        return Ok(CatchUpFinding::Answer(Err(refusal)));
    }
    if selection.differs_from(&parts.context.selection.areas) {
        // The engine stops for the new selection, and the next one gets the question.
        return pending().await;
    }

    let state = start.state.again().await?;
    while let Some(bookmarks) = bookmarks
        && (bookmarks.have_other_areas()
            || state
                .span
                .offsets
                .iter()
                .any(|(id, range)| bookmarks.reached(*id) < range.end))
    {
        tokio::time::sleep(BOOKMARK_INTERVAL).await;
    }
    if let Some(order) = order {
        wait_for_group(parts, order, &state).await?;
        parts.show_gap_of(order);
    }

    // A copy can be wrong although it has read all records, so it may still need a load.
    let state = state.again().await?;
    #[cfg(feature = "kafka")]
    parts.route.poll(&state, &selection.areas.now()).await?;
    let facts = start
        .later_facts(parts, &state, Some(&mut OtherBookmarks::new()))
        .await?;
    match parts.decide(&facts).await? {
        Step::Follow => {}
        // The next poll of the job begins that comparison, unless it is running.
        Step::Compare(_) => return Ok(CatchUpFinding::Unknown),
        step => return Ok(CatchUpFinding::Due(step)),
    }
    if parts.status.is_unchecked() || bookmarks.is_some_and(Bookmarks::is_lost) {
        return Ok(CatchUpFinding::Unknown);
    }

    Ok(CatchUpFinding::Answer(match parts.status.now().gap {
        Some(gap) => Err(Fault::new(
            FaultKind::Missing,
            message!("cannot complete the copy: {gap}"),
        )),
        None => Ok(()),
    }))
}

/// Waits until the members of a group have passed on a state, for the selection of this one, and
/// this one has tried the failed features that it has taken over.
async fn wait_for_group(
    parts: &JobParts,
    order: &OrderedRun,
    state: &CurrentState,
) -> Result<(), Fault> {
    for (id, end) in state.span.ends() {
        loop {
            match order.reached().get(&id) {
                Some(next) if *next >= end => break,
                // Another member has the partition, so its progress shows only in the committed
                // offset.
                None if parts.status.has_joined()
                    && !order.is_busy()
                    && !parts.job.connection.place().is_local() =>
                {
                    let is_read = parts
                        .status
                        .positions()
                        .await?
                        .get(&id)
                        .is_some_and(|position| committed_offset(position) >= end);

                    if is_read && order.has_selection(id).await? {
                        break;
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                _ => tokio::time::sleep(BOOKMARK_INTERVAL).await,
            }
        }
    }

    while order.awaits_retry() {
        tokio::time::sleep(BOOKMARK_INTERVAL).await;
    }
    Ok(())
}
