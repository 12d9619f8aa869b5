//! Progress and result of a consume job.

mod tables;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Fault, FaultKind, ToMessage,
    clock::Stopwatch,
    stream::GroupProgress,
    telemetry::{JobGauges, metrics::COPY_INCOMPLETE},
};
use geoclaim_consumer::{ConsumeCounters, ConsumeReport};
use parking_lot::Mutex;

use super::{plan::Step, questions::CatchUpQuestions};
use crate::{
    Connection, CopyGap, Notice, StateProgress,
    notice::NoticeList,
    order::{OrderedRun, UncommittedOffsets},
    sink::SinkUrl,
    state::GroupPositions,
};
pub(super) use tables::{TableJobStatus, TableStatuses};

/// Result of a consume job. The copy can be incomplete although the job has no error, so
/// [check](Self::check) it.
#[derive(Clone, Debug, Default)]
#[must_use = "the copy can be incomplete; call `check`"]
#[non_exhaustive]
pub struct Consumed {
    /// Numbers of events and bytes.
    pub report: ConsumeReport,
    /// Whether a shutdown stopped a job that should have read the topic to its end.
    pub interrupted: bool,
    /// Why the copy may differ from the published state, if the job knows that it may.
    pub gap: Option<CopyGap>,
    /// Whether a GeoPackage is whole only together with the file `NAME-wal`, after a job that has an end.
    pub needs_log: bool,
    /// Notices of the job, in order. Only the first hundred are kept.
    pub notices: Vec<Notice>,
    /// For a template, the result of each table. The other fields have their sum, and the worst of them.
    pub tables: BTreeMap<String, Self>,
    /// Why the job of a table has failed, until it has run again for ten seconds.
    pub failure: Option<Fault>,
    /// Number of the dead letters for which `gap` answers, because a handler has listed their features.
    pub(super) listed_letters: u64,
}

impl Consumed {
    /// Returns whether the job was not interrupted, no event was dead-lettered or refused by the
    /// sink, and the copy has no [gap](Self::gap). The dead letter of a feature that a handler retries
    /// counts only as a gap, which ends when the handler has the feature.
    pub fn is_complete(&self) -> bool {
        !self.interrupted
            && self.failure.is_none()
            && self.gap.is_none()
            && self.report.dead_lettered <= self.listed_letters
            && self.report.rejected == 0
    }

    /// Checks that the result [is complete](Self::is_complete).
    ///
    /// # Errors
    /// [`FaultKind::Missing`], with the reason and what to do, or the [failure](Self::failure) of a table.
    pub fn check(&self) -> Result<(), Fault> {
        if self.is_complete() {
            return Ok(());
        }

        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }

        let why = if let Some(gap) = self.gap {
            gap.to_message()
        } else if !self.interrupted {
            message!(
                "the job has dead-lettered {} of its events, and the sink has refused {}; hint: see the log for the reasons",
                self.report.dead_lettered,
                self.report.rejected
            )
        } else if let Some(retry) = self
            .notices
            .iter()
            .find(|notice| matches!(notice, Notice::StoppedInRetry { .. }))
        {
            retry.to_string().into()
        } else {
            message!("the job was stopped before the end of the topic; hint: run it again")
        };
        let detail = message!("cannot complete the copy: {why}");
        Err(Fault::new(FaultKind::Missing, detail))
    }
}

/// Progress and health of a consume job. It stays readable after the job has ended, also with an
/// error. For a template, it has the sum of the tables, and the health of the worst.
#[derive(Clone, Debug)]
pub struct ConsumeStatus {
    pub(super) connection: Connection,
    /// Group that reads the topic. A replay has its own.
    pub(super) group: String,
    /// The offsets of a job without a group.
    pub(super) uncommitted: Option<Arc<UncommittedOffsets>>,
    pub(super) name: String,
    pub(super) counters: Arc<ConsumeCounters>,
    pub(super) progress: StateProgress,
    pub(super) copy: Arc<CopyHealth>,
    pub(super) started: Stopwatch,
    pub(super) notices: NoticeList,
    /// `None` unless the topic is a template.
    pub(super) tables: Option<Arc<Mutex<TableStatuses>>>,
    #[cfg(feature = "kafka")]
    pub(super) membership: Option<geoclaim_common::kafka::Membership>,
}

/// What a job knows about its copy.
#[derive(Debug, Default)]
pub(super) struct CopyHealth {
    gap: Mutex<Option<CopyGap>>,
    /// Number of the dead letters for which `gap` answers.
    pub(super) listed_letters: AtomicU64,
    /// Whether a load has yet to tell if the copy is right.
    is_unchecked: AtomicBool,
    /// The gaps that come and go beside `gap`, such as that of a router which lacks a part of the areas.
    side_gaps: Mutex<Vec<CopyGap>>,
    pub(super) questions: CatchUpQuestions,
    /// Whether the job is between two runs of its engine, and polls no broker.
    pub(super) is_paused: AtomicBool,
    pub(super) gauges: JobGauges,
    pub(super) regional_topics: Mutex<Vec<String>>,
    /// For how long the job has been stalled, and why.
    pub(super) stall: Mutex<Option<(Duration, String)>>,
    /// The step that the job takes.
    pub(super) step: Mutex<Option<Step>>,
    /// The ordering rule of the running engine.
    pub(super) order: Mutex<Weak<OrderedRun>>,
    /// Number of times that the job has come to a new verdict on its copy.
    pub(super) verdicts: AtomicU64,
}

impl ConsumeStatus {
    /// Shows whether the copy is right. `is_unchecked` says that a load has yet to tell.
    pub(super) fn show(&self, gap: Option<CopyGap>, is_unchecked: bool) {
        let incomplete = f64::from(gap.is_some() || is_unchecked || self.side_gap().is_some());
        self.copy.gauges.set_in_max(COPY_INCOMPLETE, incomplete);
        let was_unchecked = self.copy.is_unchecked.swap(is_unchecked, Ordering::Relaxed);
        if is_unchecked {
            return;
        }

        let before = std::mem::replace(&mut *self.copy.gap.lock(), gap);
        let verdicts = &self.copy.verdicts;
        if was_unchecked || gap != before || verdicts.load(Ordering::Relaxed) == 0 {
            verdicts.fetch_add(1, Ordering::Relaxed);
        }
        if gap != before {
            let notice = gap.map_or(Notice::GapClosed, |cause| Notice::IncompleteCopy { cause });
            self.notices.give(notice);
        }
    }

    /// Shows whether a gap is open that no comparison with the topic finds or closes.
    pub(super) fn show_side_gap(&self, gap: CopyGap, is_open: bool) {
        let was_open = self.has_side_gap(gap);
        let mut side_gaps = self.copy.side_gaps.lock();
        side_gaps.retain(|other| *other != gap);
        side_gaps.extend(is_open.then_some(gap));
        let incomplete =
            !side_gaps.is_empty() || self.gap_to_topic().is_some() || self.is_unchecked();
        drop(side_gaps);
        self.copy
            .gauges
            .set_in_max(COPY_INCOMPLETE, f64::from(incomplete));

        if was_open != is_open {
            self.copy.verdicts.fetch_add(1, Ordering::Relaxed);
            self.notices.give(if is_open {
                Notice::IncompleteCopy { cause: gap }
            } else if gap == CopyGap::UnroutedArea {
                Notice::RoutedAgain
            } else {
                Notice::GapClosed
            });
        }
    }

    pub(super) fn has_side_gap(&self, gap: CopyGap) -> bool {
        self.copy.side_gaps.lock().contains(&gap)
    }

    fn side_gap(&self) -> Option<CopyGap> {
        self.copy.side_gaps.lock().first().copied()
    }

    /// Returns why the copy may differ from the topic that the job reads, whatever a router sends there.
    pub(super) fn gap_to_topic(&self) -> Option<CopyGap> {
        *self.copy.gap.lock()
    }

    /// Returns the ordering rule of the running engine.
    pub(crate) fn ordered_run(&self) -> Option<Arc<OrderedRun>> {
        self.copy.order.lock().upgrade()
    }

    pub(super) fn is_unchecked(&self) -> bool {
        self.copy.is_unchecked.load(Ordering::Relaxed)
    }

    /// Merges the log of a GeoPackage that the job has closed. Returns whether the file needs it still.
    #[cfg_attr(not(feature = "gpkg"), allow(unused_variables, clippy::unused_async))]
    pub(super) async fn note_remaining_log(&self, url: Option<&SinkUrl>) -> bool {
        #[cfg(feature = "gpkg")]
        if let Some(url) = url
            && let Some(notice) = url.remaining_log().await
        {
            self.notices.give(notice);
            return true;
        }
        false
    }

    /// Returns the topic of a table of the template.
    #[doc(hidden)]
    pub fn topic_of(&self, table: &str) -> String {
        self.connection.for_table(table).topic_name().to_owned()
    }

    /// Returns the jobs of the tables that run now; `None` unless the topic is a template.
    fn running_tables(&self) -> Option<Vec<Self>> {
        let tables = self.tables.as_ref()?.lock();
        Some(
            tables
                .values()
                .filter_map(|table| table.running.clone())
                .collect(),
        )
    }

    /// Waits until the copy has all that was published before this call, for the selection that was
    /// [set](crate::SelectionHandle) before it or a later one. So a service can tell when a moved border has
    /// caught up. It waits through an outage; to limit that, drop the future. A handler also waits for the
    /// first retry of the failed features that it has taken over.
    ///
    /// # Errors
    /// - [`FaultKind::Missing`] if the copy has a [gap](Consumed::gap).
    /// - [`FaultKind::Configuration`] if the job has refused the selection, or if its sink keeps no position
    ///   and is not [ordered](super::ConsumeJob::ordered).
    /// - For a template, the failure of a table, or that of listing the store.
    /// - [`FaultKind::Fenced`] if the job ends first. A job that has an end gives no other answer.
    pub async fn caught_up(&self) -> Result<(), Fault> {
        self.copy.questions.ask().await
    }

    /// Returns the progress of reading the state of the topic.
    pub fn state(&self) -> &StateProgress {
        &self.progress
    }

    /// Returns what the job has done so far.
    pub fn now(&self) -> Consumed {
        let mut now = Consumed {
            // The gap is read after the letters that it answers for.
            listed_letters: self.copy.listed_letters.load(Ordering::Relaxed),
            report: self.counters.report(self.started.elapsed().as_secs_f64()),
            gap: self.gap_to_topic().or(self.side_gap()),
            notices: self.notices.all(),
            ..Consumed::default()
        };
        if let Some(tables) = &self.tables {
            for (name, table) in tables.lock().iter() {
                now.add_table(name, table);
            }
        }
        now
    }

    /// Returns the topics that the job fills, if it is a router that has begun to run.
    pub fn regional_topics(&self) -> Vec<String> {
        self.copy.regional_topics.lock().clone()
    }

    /// Returns for how long the job has been stalled, once that is half a minute. A job that is idle, or
    /// works off a backlog, is not stalled. A table whose job has failed is stalled at once.
    ///
    /// Use it for alerts and readiness, but not for liveness. The job goes on by itself after an outage.
    pub fn stalled_for(&self) -> Option<Duration> {
        self.stall().map(|(time, ..)| time)
    }

    /// Returns what a [stalled](Self::stalled_for) job waits for, with the feature if there is one.
    /// The text is for people, and can change.
    pub fn stall_cause(&self) -> Option<String> {
        self.stall().map(|(_, cause, topic)| match topic {
            Some(topic) => format!("{topic}: {cause}"),
            None => cause,
        })
    }

    /// Returns the time and the cause of the longest stall, and for a template its topic.
    #[doc(hidden)]
    pub fn stall(&self) -> Option<(Duration, String, Option<String>)> {
        let Some(tables) = &self.tables else {
            let (time, cause) = self.copy.stall.lock().clone()?;
            return Some((time, cause, None));
        };
        let tables = tables.lock();
        let stalls = tables
            .iter()
            .filter_map(|(name, table)| Some((table.stall()?, name)));
        let ((time, cause), name) = stalls.max()?;
        Some((time, cause, Some(self.topic_of(name))))
    }

    /// Returns the name of the consumer in the ledger.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of events that the group has not committed yet.
    ///
    /// # Errors
    /// Returns an error if the broker does not answer.
    pub async fn unread(&self) -> Result<u64, Fault> {
        let mut unread = 0;
        for job in self.running_tables().unwrap_or_else(|| vec![self.clone()]) {
            unread += GroupProgress::of(job.positions().await?.values()).unread;
        }
        Ok(unread)
    }

    /// Reads the position of the job in each partition.
    pub(super) async fn positions(&self) -> Result<GroupPositions, Fault> {
        let mut positions = crate::state::positions(&self.connection, &self.group).await?;
        if let Some(uncommitted) = &self.uncommitted {
            uncommitted.apply_to(&mut positions);
        }
        Ok(positions)
    }

    /// Returns whether the consumer group has assigned partitions. A local topic needs no
    /// assignment.
    pub fn has_joined(&self) -> bool {
        if let Some(tables) = &self.tables {
            return tables.lock().values().all(TableJobStatus::has_joined);
        }
        #[cfg(feature = "kafka")]
        if let Some(membership) = &self.membership {
            return membership.assignments() > 0;
        }
        true
    }

    /// Returns the time since the consumer last polled Kafka; `None` before its first poll, while it
    /// loads the state, and for a local topic. A consumer that does not poll for minutes is stuck.
    pub fn since_last_poll(&self) -> Option<Duration> {
        if let Some(jobs) = self.running_tables() {
            return jobs.iter().filter_map(Self::since_last_poll).max();
        }
        if self.copy.is_paused.load(Ordering::Relaxed) {
            return None;
        }
        #[cfg(feature = "kafka")]
        if let Some(membership) = &self.membership {
            return membership.since_last_poll();
        }
        None
    }
}
