//! Checks that a job can follow its table, and opens its topic and its store.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Fault, Setting, clock::Stopwatch, plumbing::warn_of_unusable_spool};
use geoclaim_producer::{
    plumbing::{FollowSetback, FollowedTable, RowList},
    read::EventUnit,
};
use geoclaim_shard::{
    plumbing::{LogSpan, NoticeList},
    topics::blocking,
};

use super::{
    FollowerStatus, RepeatPause, SharedResources, TableRounds, WaitingLosses,
    tables::{TableFollower, TableStart},
};
use crate::{
    JobFuture,
    publish::{JobInput, PublishJob, topic::OpenTopic},
};

impl PublishJob {
    /// Opens a job that keeps the topic equal to its only source, a table of PostGIS from
    /// [`Source::files`](crate::Source::files). It needs [`delete_missing`](Self::delete_missing), and of the
    /// database only the right to read.
    ///
    /// After each `interval`, it asks whether anything has committed, and then looks for changed rows. It looks
    /// less often if that would take over a tenth of a core of the database. The program takes 50 ms.
    /// A row that cannot be published keeps its last form, and goes to [`on_problem`](Self::on_problem) once.
    /// The deletion of many rows waits until none has returned for a minute. Beyond the [limit](Self::max_delete), it
    /// then waits until it is within that again, or is [confirmed](crate::Connection::confirm_deletions).
    ///
    /// # Errors
    /// The errors of [`open`](Self::open). [`FaultKind::Configuration`](crate::FaultKind::Configuration) also
    /// for a view, a query, a table without a unique key or with several geometry columns, a plain topic, and options that do not fit.
    pub async fn follow(self, interval: Duration) -> Result<TableFollower, Fault> {
        self.boxed_follow(interval).await
    }

    #[inline(never)]
    fn boxed_follow(mut self, interval: Duration) -> JobFuture<TableFollower> {
        Box::pin(async move {
            self.check_followable()?;
            let sources = match std::mem::replace(&mut self.input, JobInput::Nothing) {
                JobInput::Sources(sources) => Some(sources),
                _ => None,
            };
            let table =
                FollowedTable::of(sources.into_iter().flatten(), self.settings.id_rule.clone())?;
            let shared = SharedResources::new(&self, Arc::clone(&table.session), 1, interval);
            let connection = self.connection.clone();
            let rounds = TableRounds::open(self, table, Arc::clone(&shared)).await?;
            Ok(TableFollower {
                connection,
                shared,
                tables: vec![TableStart::Open(rounds)],
            })
        })
    }

    /// Resolves the settings, and fails if they do not fit a follower.
    pub(super) fn check_followable(&mut self) -> Result<(), Fault> {
        self.check()?;
        self.resolve_settings()?;
        let settings = &self.settings;
        if !self.deletes_missing {
            let detail = message!(
                "cannot follow a table without deleting missing features: copies would keep its deleted rows; hint: allow that"
            );
            return Err(Fault::configuration(detail).about(Setting::DeleteMissing));
        }
        let refusals = [
            (
                settings.version_property.is_some() || settings.event_properties.id.is_some(),
                message!(
                    "with versions or event ids: they would hide some of its changes; hint: leave them out, since the table decides what is current"
                ),
            ),
            (
                self.accepts_row_security,
                message!(
                    "through row-level security: a policy can hide a row without changing it; hint: use a role with BYPASSRLS, or publish on a schedule"
                ),
            ),
            (
                self.resends || self.is_dry_run,
                message!(
                    "in a job that resends or is a dry run: that concerns one comparison; hint: run that job once, without following"
                ),
            ),
            (
                !self.deleted.is_empty(),
                message!(
                    "and delete named features: the table decides which exist; hint: delete their rows"
                ),
            ),
            (
                settings.event_unit != EventUnit::Feature,
                message!("as one body: each row is a feature; hint: leave that option out"),
            ),
        ];
        match refusals.iter().find(|(applies, _)| *applies) {
            Some((_, rest)) => Err(Fault::configuration(message!(
                "cannot follow a table {rest}"
            ))),
            None => Ok(()),
        }
    }

    /// Opens the topic and the store, and enters the writer. Also returns the span of the topic.
    pub(super) async fn open_for_follower(
        &self,
        notices: &NoticeList,
    ) -> Result<(OpenTopic, LogSpan), Fault> {
        let (mut topic, _) = OpenTopic::open(self, notices).await?;
        // Each comparison finds the state again.
        let (Some(state), false) = (topic.state.take(), topic.is_plain) else {
            return Err(plain_topic());
        };
        topic.topic_writer.enter().await?;
        Ok((topic, state.span))
    }
}

impl TableRounds {
    /// Checks the table, and opens the topic and the store.
    pub(super) async fn open(
        job: PublishJob,
        table: FollowedTable,
        shared: Arc<SharedResources>,
    ) -> Result<Box<Self>, Fault> {
        let table = Arc::new(table);
        // A follower that must wait would find a wrong table only when it takes over. The rounds deal with
        // the other setbacks.
        if let Err(FollowSetback::Failed(fault)) = open_list(&table).await {
            return Err(fault);
        }

        warn_of_unusable_spool(&job.settings.spool);
        let (topic, span) = job.open_for_follower(&job.first_notices()).await?;
        Ok(Box::new(Self {
            status: FollowerStatus::new(job.connection.topic_name()),
            rejected: Default::default(),
            topic_id: span.id,
            view: None,
            comparison_cause: "the job has started",
            comparison_pause: RepeatPause::new(),
            state_pause: RepeatPause::new(),
            budget: shared.budget(false),
            is_small: false,
            row_count: 0,
            since_check: Stopwatch::start(),
            named_columns: Arc::default(),
            losses: WaitingLosses::new(job.delete_limit, None),
            job,
            table,
            shared,
            topic,
            failures: 0,
            has_given_up: false,
            has_started: false,
            round_lock: Arc::default(),
        }))
    }
}

/// Connects to the database, and returns an empty list of the rows of a table.
pub(super) async fn open_list(table: &Arc<FollowedTable>) -> Result<RowList, FollowSetback> {
    let table = Arc::clone(table);
    blocking(move || Ok(RowList::open(&table))).await?
}

pub(super) fn plain_topic() -> Fault {
    Fault::configuration(message!(
        "cannot follow a table into a plain topic: it keeps no state to compare with; hint: remove any lifecycle rule of the bucket, and run geoclaim snapshot"
    ))
}
