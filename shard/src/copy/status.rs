//! Status of a copy in its sink: whether it is right, and which writers it accepts.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{
    Fault, FaultKind,
    clock::{Stopwatch, new_run},
    stream::{EnvelopeWriter, OutgoingRecord, PendingWrite, TopicProperties},
    telemetry,
};
use geoclaim_consumer::sink::{CopyPhase, CopyStatus, Replica, Sink};

use super::stamp::{CopyOrigin, CopyStamp};
use crate::{Notice, base::number::number_of, notice::NoticeList};

/// Time between two signs of life of a load.
const HEARTBEAT: Duration = Duration::from_millis(500);

/// Time without such a sign after which a load counts as killed. If it was only slow, it is fenced.
const SILENCE: Duration = Duration::from_secs(5);

/// Copy of a dataset in a sink that is a replica.
#[derive(Clone, Debug)]
pub(crate) struct RegionalCopy {
    sink: Arc<dyn Sink>,
    pub(super) dataset: i64,
    /// Each new stamp has it.
    pub(crate) origin: CopyOrigin,
}

impl RegionalCopy {
    /// Returns `None` if the sink is no replica.
    pub(crate) fn of(sink: &Arc<dyn Sink>, dataset: i64, origin: CopyOrigin) -> Option<Self> {
        sink.replica().map(|_| Self {
            sink: Arc::clone(sink),
            dataset,
            origin,
        })
    }

    pub(super) fn replica(&self) -> Result<&dyn Replica, Fault> {
        self.sink.replica().ok_or_else(|| {
            Fault::configuration("cannot use the sink: it is a replica only at times")
        })
    }

    /// Returns the status, and stores the first one if there is none. `basis` is that of an empty sink.
    pub(crate) async fn status(&self, basis: &str) -> Result<CopyStatus, Fault> {
        let replica = self.replica()?;
        loop {
            if let Some(status) = replica.status(self.dataset).await? {
                return Ok(status);
            }
            let is_empty = replica.entries(None, 1).await?.is_empty();
            let basis = if is_empty { basis } else { "" };
            let first = CopyStatus::new(CopyPhase::Current, token(), 0, basis.to_owned());
            replica
                .replace_status(self.dataset, None, first, None)
                .await?;
        }
    }

    /// Lets the sink accept the writes of this process until the next load. `has_state` is whether the
    /// topic has a complete state.
    pub(crate) fn bind(&self, status: &CopyStatus, has_state: bool) -> Result<(), Fault> {
        let replica = self.replica()?;
        replica.bind(self.dataset, status.token);
        if let Some(bookkeeping) = replica.bookkeeping() {
            bookkeeping.set_has_state(has_state);
        }
        Ok(())
    }

    /// Changes the status. `change` returns `false` to leave it, and so does this function.
    /// `forgets` names a topic whose bookmarks the same transaction deletes.
    async fn update(
        &self,
        forgets: Option<&str>,
        change: impl Fn(&mut CopyStatus) -> bool,
    ) -> Result<bool, Fault> {
        loop {
            let old = self.status("").await?;
            let mut new = old.clone();
            if !change(&mut new) {
                return Ok(false);
            }
            let forgets = forgets.map(str::to_owned);
            let replica = self.replica()?;
            // This returns `false` if another process has changed the status since it was read.
            if replica
                .replace_status(self.dataset, Some(old), new, forgets)
                .await?
            {
                return Ok(true);
            }
        }
    }

    /// Records that the copy is doubtful or incomplete, unless its status says more already.
    pub(crate) async fn lower(&self, phase: CopyPhase) -> Result<(), Fault> {
        self.update(None, |status| {
            let before = std::mem::replace(&mut status.phase, phase);
            before == CopyPhase::Current || (before == CopyPhase::Doubtful && phase != before)
        })
        .await
        .map(drop)
    }

    /// Forgets that the copy has missed records. It stays doubtful, so that a later state is compared with it.
    pub(crate) async fn accept_gap(&self) -> Result<(), Fault> {
        self.update(None, |status| {
            std::mem::replace(&mut status.phase, CopyPhase::Doubtful) == CopyPhase::Incomplete
        })
        .await
        .map(drop)
    }

    /// Changes the stamp of the copy. Writes nothing if it stays the same.
    pub(crate) async fn restamp(&self, change: impl Fn(&mut CopyStamp)) -> Result<(), Fault> {
        self.update(None, |status| {
            let before = CopyStamp::of(&status.basis);
            let mut stamp = before.clone();
            change(&mut stamp);
            stamp.origin = self.origin.clone();
            status.basis = stamp.to_string();
            stamp != before
        })
        .await
        .map(drop)
    }

    /// Waits for the end of another process's load.
    pub(crate) async fn wait_for_load(&self, notices: &NoticeList) -> Result<(), Fault> {
        let mut last = self.status("").await?;
        let mut silence = Stopwatch::start();
        if last.phase == CopyPhase::Loading {
            notices.give(Notice::WaitingForLoad);
        }

        while last.phase == CopyPhase::Loading {
            // A load without a heartbeat counts as killed. The new token fences it if it was only
            // slow.
            if silence.elapsed() > SILENCE {
                self.update(None, |status| {
                    let is_silent = *status == last;
                    status.phase = CopyPhase::Doubtful;
                    status.token = token();
                    is_silent
                })
                .await?;
            }
            tokio::time::sleep(HEARTBEAT / 5).await;
            let status = self.status("").await?;
            if status != last {
                last = status;
                silence = Stopwatch::start();
            }
        }
        Ok(())
    }

    /// Fences all other writers. Returns `None` if another load is running.
    pub(super) async fn begin_load(&self) -> Result<Option<LoadLease<'_>>, Fault> {
        let before = self.status("").await?.phase;
        let token = token();
        let has_begun = self
            .update(None, |status| {
                status.token = token;
                std::mem::replace(&mut status.phase, CopyPhase::Loading) != CopyPhase::Loading
            })
            .await?;
        self.replica()?.bind(self.dataset, token);
        Ok(has_begun.then_some(LoadLease {
            copy: self,
            token,
            before,
        }))
    }
}

/// The right of one process to load a copy.
pub(super) struct LoadLease<'a> {
    copy: &'a RegionalCopy,
    token: i64,
    before: CopyPhase,
}

impl LoadLease<'_> {
    async fn update(
        &self,
        forgets: Option<&str>,
        change: impl Fn(&mut CopyStatus),
    ) -> Result<(), Fault> {
        let change = |status: &mut CopyStatus| {
            change(status);
            status.token == self.token
        };
        if self.copy.update(forgets, change).await? {
            Ok(())
        } else {
            Err(Fault::new(
                FaultKind::Fenced,
                "cannot finish the load: another consumer has taken it over",
            ))
        }
    }

    /// Shows that the load is alive, until another process takes it over.
    pub(super) async fn beat(&self) -> Fault {
        loop {
            tokio::time::sleep(HEARTBEAT).await;
            match self
                .update(None, |status| status.beat = status.beat.wrapping_add(1))
                .await
            {
                Err(fault) if fault.kind == FaultKind::Fenced => return fault,
                // The load itself reports a sink that cannot be used.
                _ => {}
            }
        }
    }

    /// Deletes the bookmarks in a topic, and the notes of discarded events.
    pub(super) async fn forget(&self, topic: &str) -> Result<(), Fault> {
        self.update(Some(topic), |_| {}).await
    }

    /// Ends a load that has compared all features with the state.
    pub(super) async fn finish(
        &self,
        phase: CopyPhase,
        change: impl Fn(&mut CopyStamp),
    ) -> Result<(), Fault> {
        self.update(None, |status| {
            let mut stamp = CopyStamp::of(&status.basis);
            change(&mut stamp);
            stamp.origin = self.copy.origin.clone();
            status.phase = phase;
            status.basis = stamp.to_string();
        })
        .await
    }

    /// Ends an unfinished load, so that nobody waits for it. Fences its writes that are under way.
    /// With `was_routine`, nothing was known against the copy, so it keeps its phase.
    pub(super) async fn abandon(&self, was_routine: bool) {
        let update = self.copy.update(None, |status| {
            let is_mine = std::mem::replace(&mut status.token, token()) == self.token;
            status.phase = match self.before {
                CopyPhase::Incomplete => CopyPhase::Incomplete,
                CopyPhase::Current if was_routine => CopyPhase::Current,
                _ => CopyPhase::Doubtful,
            };
            is_mine
        });
        let _ = tokio::time::timeout(SILENCE, update).await;
    }
}

fn token() -> i64 {
    number_of(new_run().as_bytes())
}

/// Writer of dead letters that first marks the copy as doubtful. So no bookmark passes a dead letter
/// without a trace in the sink.
#[derive(Debug)]
pub(crate) struct DoubtingWriter(pub(crate) RegionalCopy, pub(crate) Arc<dyn EnvelopeWriter>);

#[async_trait]
impl EnvelopeWriter for DoubtingWriter {
    async fn send(&self, record: OutgoingRecord) -> PendingWrite {
        for failures in 1.. {
            match self.0.lower(CopyPhase::Doubtful).await {
                Ok(()) => break,
                Err(fault) if fault.kind == FaultKind::Unavailable => {
                    telemetry::retried("mark the copy as doubtful", &fault, failures);
                    tokio::time::sleep(HEARTBEAT).await;
                }
                Err(fault) => {
                    let (answer, pending) = PendingWrite::new();
                    let _ = answer.send(Err(fault));
                    return pending;
                }
            }
        }
        self.1.send(record).await
    }

    async fn flush(&self, within: Duration) -> Result<(), Fault> {
        self.1.flush(within).await
    }

    fn topic(&self) -> TopicProperties {
        self.1.topic()
    }
}
