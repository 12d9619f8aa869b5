//! Finds out for how long a job has been stalled, and shows that in its status, a gauge and the log.
//!
//! A job is stalled while the same event stays its first unfinished one. The age of that event would
//! not tell: a job that works off a backlog has only old ones. Without an event, any step of a load
//! is progress, and so is an answer of the brokers to a job that has nothing to do.

use std::{convert::Infallible, sync::atomic::Ordering, time::Duration};

use geoclaim_common::{
    clock::Stopwatch,
    telemetry::{JobGauges, LogLimit, metrics},
};
use parking_lot::Mutex;

use super::{plan::Step, status::ConsumeStatus};
#[cfg(feature = "kafka")]
use crate::{Notice, route::RouterPulse};

/// Time without progress from which a job counts as stalled.
const STALL_TIME: Duration = Duration::from_secs(30);

/// Time without progress after which an idle job asks the brokers.
const IDLE_TIME: Duration = Duration::from_secs(10);

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Follows the progress of a running job, and shows its stall until it is dropped.
struct StallDisplay<'a> {
    status: &'a ConsumeStatus,
    gauges: JobGauges,
    warnings: LogLimit,
    /// Step of the work on the state at the last poll, with its count and its total.
    step: Option<(&'static str, u64, Option<u64>)>,
    bytes_read: u64,
}

impl<'a> StallDisplay<'a> {
    fn of(status: &'a ConsumeStatus) -> Self {
        Self {
            status,
            gauges: JobGauges::default(),
            warnings: LogLimit::new(),
            step: None,
            bytes_read: 0,
        }
    }

    /// Returns whether the work on the state has advanced since the last call.
    fn has_stepped(&mut self) -> bool {
        let progress = &self.status.progress;
        // A retry repeats its steps.
        if progress.is_retrying() {
            return false;
        }

        let before = (self.step, self.bytes_read);
        self.step = progress.step();
        self.bytes_read = progress.bytes_read();
        before != (self.step, self.bytes_read)
    }

    /// Shows a stall if the job has been `silent` for long enough.
    fn show(&mut self, silent: Duration, cause: &str) {
        let stall = (silent >= STALL_TIME).then_some(silent);
        let seconds = stall.unwrap_or_default().as_secs();
        self.gauges.set_in_max(metrics::STALLED, seconds as f64);
        *self.status.copy.stall.lock() = stall.map(|time| (time, cause.to_owned()));

        if stall.is_some() && self.warnings.allows(WARNING_INTERVAL) {
            tracing::warn!(
                group = self.status.group,
                "stalled for {seconds} s: {cause}"
            );
        }
    }
}

impl Drop for StallDisplay<'_> {
    fn drop(&mut self) {
        self.show(Duration::ZERO, "");
    }
}

/// Watches a job that has a sink.
pub(super) async fn watch(status: &ConsumeStatus) -> Infallible {
    let silence = Mutex::new(Stopwatch::start());
    tokio::select! {
        never = follow_work(status, &silence) => never,
        never = follow_brokers(status, &silence) => never,
    }
}

/// Measures in `silence` how long the job has made no progress, and shows a stall with its cause.
async fn follow_work(status: &ConsumeStatus, silence: &Mutex<Stopwatch>) -> Infallible {
    let mut display = StallDisplay::of(status);
    let mut last_mark = None;
    loop {
        let (event, wait) = status.counters.first_wait();
        // The mark changes when the oldest unfinished event ends, and when the job turns idle or
        // busy.
        let mark = Some((event, wait.is_none()));
        // A comparison can go on beside an event that is stuck.
        if mark != last_mark || (wait.is_none() && display.has_stepped()) {
            last_mark = mark;
            *silence.lock() = Stopwatch::start();
        }

        let silent = silence.lock().elapsed();
        let cause = pending_work(status);
        display.show(
            silent,
            cause.as_deref().unwrap_or("the job waits for the brokers"),
        );
        tokio::time::sleep(UPDATE_INTERVAL).await;
    }
}

async fn follow_brokers(status: &ConsumeStatus, silence: &Mutex<Stopwatch>) -> Infallible {
    let is_idle = || silence.lock().elapsed() >= IDLE_TIME && pending_work(status).is_none();
    let connection = &status.connection;
    loop {
        tokio::time::sleep(UPDATE_INTERVAL).await;
        if is_idle()
            && connection
                .place()
                .has_topic(connection.topic_name())
                .await
                .is_ok()
            && is_idle()
        {
            *silence.lock() = Stopwatch::start();
        }
    }
}

/// Returns what the job waits for; `None` if it has nothing to do.
fn pending_work(status: &ConsumeStatus) -> Option<String> {
    let health = &status.copy;
    let step = health.step.lock().unwrap_or(Step::Restart);
    let order = status.ordered_run();

    if let (_, Some(cause)) = status.counters.first_wait() {
        Some(cause)
    } else if step == Step::Wait {
        // The member that loads the copy says if that is stuck.
        None
    } else if health.is_paused.load(Ordering::Relaxed) {
        Some(format!(
            "the job waits for the sink, the store or the brokers while {}",
            step.in_words()
        ))
    } else if order.as_ref().is_some_and(|order| order.has_late_calls()) {
        Some(
            "the job waits for its last calls, or for the store before it joins its group again"
                .to_owned(),
        )
    } else if order.is_some_and(|order| order.is_working.load(Ordering::Relaxed)) {
        Some("the job waits for the state of the topic, from the store and the brokers".to_owned())
    } else if !status.has_joined() {
        Some("the job waits for the sink or its consumer group before its first event".to_owned())
    } else {
        None
    }
}

/// Watches a router.
#[cfg(feature = "kafka")]
pub(super) async fn watch_router(status: &ConsumeStatus, pulse: &RouterPulse) -> Infallible {
    let mut display = StallDisplay::of(status);
    let mut silence = Stopwatch::start();
    loop {
        if pulse.take_progress() || display.has_stepped() {
            silence = Stopwatch::start();
        }

        let silent = silence.elapsed();
        let is_new = silent >= STALL_TIME && status.stalled_for().is_none();
        if is_new {
            // The notice is the first warning.
            display.warnings.end_period();
            display.warnings.allows(WARNING_INTERVAL);
        }
        display.show(silent, "the router waits for the brokers or the store");
        // A stalled router can have records waiting that it has not even taken.
        let age = pulse
            .oldest_age()
            .max(status.stalled_for())
            .unwrap_or_default();
        display
            .gauges
            .set_in_max(metrics::OLDEST_EVENT_AGE, age.as_secs_f64());

        if is_new {
            let cause = format!(
                "stalled for {} s: the router makes no progress, so the regions get no events; check the brokers and the store",
                silent.as_secs()
            );
            status.notices.give(Notice::Routing { cause });
        }
        tokio::time::sleep(UPDATE_INTERVAL).await;
    }
}
