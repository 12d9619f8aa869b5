//! Job that writes a snapshot.

use geoclaim_common::{Fault, Message, Setting, Spool, clock::Stopwatch, store::Store};
use serde::Serialize;

use super::{CurrentState, SnapshotRule, write::write};
use crate::{Connection, JobFuture, base::worker::StateProgress, parts::Manifest};

/// Number of attempts while other writers take the number of the snapshot.
const ATTEMPTS: usize = 5;

/// Job that writes the state of a topic to the store. A plain topic keeps a state from then on.
///
/// Publishers and sweeps write snapshots when they are due. Made by [`Connection::snapshot`].
///
/// [`Connection::snapshot`]: struct.Connection.html#method.snapshot
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct SnapshotJob {
    connection: Connection,
    is_only_due: bool,
    rule: SnapshotRule,
    declares_complete: bool,
    progress: StateProgress,
}

/// Description of the current snapshot.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct SnapshotReport {
    /// Whether the job has written the snapshot. Otherwise the topic needed no new one.
    pub written: bool,
    /// Key of its manifest in the store; `None` for a plain topic.
    pub manifest: Option<String>,
    /// Number of features.
    pub features: u64,
    /// Size of its parts, in bytes.
    pub bytes: u64,
    /// Whether it has all features. It does not if the topic has lost records before a snapshot had
    /// them, or was recreated.
    pub complete: bool,
    /// Duration of the job, in seconds.
    pub seconds: f64,
}

impl Connection {
    /// Writes a snapshot: the latest envelope of each feature. With it, a new regional copy needs
    /// none of the earlier records.
    pub fn snapshot(&self) -> SnapshotJob {
        SnapshotJob {
            connection: self.for_job(),
            is_only_due: false,
            rule: SnapshotRule::Table,
            declares_complete: false,
            progress: StateProgress::default(),
        }
    }
}

impl SnapshotJob {
    /// Writes a snapshot only if the topic keeps a state, and the last snapshot is too far behind.
    pub fn if_due(mut self) -> Self {
        self.is_only_due = true;
        self
    }

    /// Does the same by another rule than that for tables.
    #[doc(hidden)]
    pub fn if_due_by(mut self, rule: SnapshotRule) -> Self {
        self.rule = rule;
        self.if_due()
    }

    /// Declares that the state has all features, although the topic has lost records. Copies then
    /// lose the features that it lacks.
    pub fn declare_complete(mut self) -> Self {
        self.declares_complete = true;
        self
    }

    /// Sets where the job keeps the temporary files in which it sorts. Default: [`Spool::default`].
    pub fn spool(mut self, spool: &Spool) -> Self {
        self.progress = self.progress.in_spool(spool);
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    /// Uses the progress of another job.
    #[doc(hidden)]
    pub fn within(mut self, progress: &StateProgress) -> Self {
        self.progress = progress.clone();
        self
    }

    async fn run(self) -> Result<SnapshotReport, Fault> {
        self.connection.validate()?;
        // First, so that a wrong topic leaves no store behind.
        let span = super::topic::span(&self.connection).await?;

        let refusal = |why: Message| {
            let topic = self.connection.topic_name();
            Fault::configuration(message!("cannot write a snapshot of topic {topic}: {why}"))
        };
        if span.is_compacted && !self.is_only_due {
            return Err(refusal(message!(
                "compaction can delete the newest state of a feature; hint: set cleanup.policy=delete"
            )));
        }
        let store = self.connection.readable_store().await?;
        if !self.is_only_due && CurrentState::has_lifecycle(&self.connection).await {
            let why = message!(
                "a lifecycle rule of the bucket would delete its bodies; hint: remove the rule, and let the sweep delete bodies"
            );
            return Err(refusal(why).about(Setting::Store));
        }

        self.run_in(&store, false).await
    }

    /// Runs the job without its checks. With `starts_anew`, the last snapshot is left out: the log has
    /// all features. A job that writes only [if due](Self::if_due) does that only to an incomplete state.
    #[doc(hidden)]
    pub async fn run_in(self, store: &Store, starts_anew: bool) -> Result<SnapshotReport, Fault> {
        let started = Stopwatch::start();
        let declares_complete = self.declares_complete;
        for _ in 0..ATTEMPTS {
            let mut state = CurrentState::find(&self.connection, store).await?;
            let starts_anew = starts_anew && !(self.is_only_due && state.is_complete());
            if starts_anew {
                state = state.without_snapshot();
            } else if !self.is_only_due {
                state = state.compare_with_log().await?;
            }

            let is_needed = if self.is_only_due {
                state.is_due(self.rule)
            } else {
                !state.is_current()
            };
            let report = |manifest: &Manifest, written| SnapshotReport {
                written,
                manifest: (written || state.is_kept())
                    .then(|| state.snapshots.key(manifest.number).to_string()),
                features: manifest.features(),
                bytes: manifest.bytes(),
                complete: if written {
                    manifest.complete
                } else {
                    state.is_complete()
                },
                seconds: started.elapsed().as_secs_f64(),
            };
            if !(is_needed || starts_anew || declares_complete && !state.is_complete()) {
                return Ok(report(&state.manifest, false));
            }

            let written = state.clone().read(&self.progress, move |state, worker| {
                write(state, declares_complete, worker)
            });
            // `None` means that another writer has taken the number of the snapshot.
            if let Some(manifest) = written.await? {
                return Ok(report(&manifest, true));
            }
        }

        Err(Fault::unavailable(message!(
            "cannot write a snapshot: other jobs keep writing newer ones; hint: try again"
        )))
    }
}

impl IntoFuture for SnapshotJob {
    type Output = Result<SnapshotReport, Fault>;
    type IntoFuture = JobFuture<SnapshotReport>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
