//! Side effects outside any transaction, such as an email, an order, or a call to an external
//! service.
//!
//! A ledger row cannot commit together with such an effect. If the worker dies between the effect
//! and its record, the outcome is unknown. The sink therefore works in three steps:
//!
//! - Before the effect, it records the *intent*, under a business key that is the same for every
//!   delivery.
//! - After the effect, it records the result.
//! - On redelivery, it first checks whether an intended effect has already happened.
//!
//! ```text
//! record intent (key) ─┬─ first attempt ─────────── perform ── record the result
//!                      ├─ earlier attempt ─ status ─┬── done ── record the result
//!                      │                            ├── not done ── perform ── record the result
//!                      │                            └── unknown ── retry; the intent stays pending
//!                      ├─ leased by another worker ── wait
//!                      └─ committed ── duplicate
//! ```
//!
//! How often the effect happens depends on the external service:
//!
//! - The service accepts the key as an idempotency key: once.
//! - The service can be asked for the effect by its key: once, if leases last longer than calls.
//!   Otherwise, a call that was abandoned with its lease can still arrive after the next worker has
//!   looked.
//! - Neither: if the worker dies during the call, the intent stays pending and an operator must
//!   decide. [`sweep`] finds such intents.
//!
//! `cargo run -p geoclaim-consumer --example side_effects` shows a worker that dies during the
//! call, and the worker that continues its job.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{Digest, Fault, FaultKind, telemetry};
use parking_lot::Mutex;

use super::{Change, Effect, Sink};
use crate::lease::{Intents, Lease, LeaseResult, PendingIntent, while_renewed};

/// State of an effect whose intent was recorded earlier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SideEffectStatus {
    /// The effect has happened, with this result.
    Done(String),
    /// The effect has not happened, and no call for it is in progress.
    NotDone,
    /// The outcome cannot be determined yet.
    Unknown,
}

/// Side effect of a change, implemented by the embedding application.
#[async_trait]
pub trait SideEffect: Send + Sync + std::fmt::Debug {
    /// Returns the business key of the change's effect, such as `"invoice of parcel 7, version 3"`.
    /// The key must be the same for every delivery of the change. `None` means that the change has
    /// no effect.
    fn key(&self, change: &Change) -> Option<String>;

    /// Performs the effect. Returns the part of the result that is worth keeping, such as the
    /// number that the external service assigned.
    ///
    /// # Errors
    /// [`FaultKind::Rejected`] is final and is recorded as the result. [`FaultKind::Unavailable`]
    /// is retried after [`SideEffect::status`], because the effect may have happened.
    /// [`FaultKind::Configuration`] stops the consumer.
    async fn perform(&self, key: &str, change: &Change) -> Result<String, Fault>;

    /// Checks whether the effect has happened.
    ///
    /// # Errors
    /// [`FaultKind::Unavailable`] if this cannot be determined now.
    async fn status(&self, key: &str) -> Result<SideEffectStatus, Fault>;
}

/// Prefix of the recorded result of an effect that was refused.
const REFUSED: &str = "refused: ";

/// Sink that performs the side effect of each change once. It detects duplicates by the effect's
/// key, not by the event id.
#[derive(Debug)]
pub struct SideEffectSink {
    effect: Arc<dyn SideEffect>,
    intents: Arc<dyn Intents>,
    /// Effects performed in a batch that failed later. They are reported when the batch is retried.
    unreported: Mutex<HashMap<Digest, Effect>>,
}

impl SideEffectSink {
    /// Creates a sink that records its intents in `intents`. Their leases must last longer than any
    /// pause of the worker during an effect.
    pub fn new(effect: Arc<dyn SideEffect>, intents: Arc<dyn Intents>) -> Self {
        Self {
            effect,
            intents,
            unreported: Mutex::default(),
        }
    }

    /// Performs the effect of a change, or waits for the worker that holds its lease. Returns the
    /// job, if the change has an effect.
    async fn apply_once(
        &self,
        change: &Change,
        unreported: &mut HashMap<Digest, Effect>,
    ) -> Result<(Option<Digest>, Effect), Fault> {
        let Some(key) = self.effect.key(change) else {
            return Ok((None, Effect::NotStored));
        };
        let job = job_of(&key);

        loop {
            let lease = match self.intents.intend(job, &key).await? {
                LeaseResult::Won(lease) => lease,
                LeaseResult::Held => {
                    tokio::time::sleep(self.intents.lasts() / 8).await;
                    continue;
                }
                LeaseResult::Committed => {
                    let effect = unreported.remove(&job).unwrap_or(Effect::Duplicate);
                    return Ok((Some(job), effect));
                }
            };
            match self.perform_and_record(&key, change, lease).await {
                // The lease was lost before the result was recorded. The next attempt claims the
                // job again, and checks the status before it performs the effect.
                Err(fault) if fault.kind == FaultKind::Fenced => {}
                recorded => return Ok((Some(job), recorded?)),
            }
        }
    }

    /// Performs an effect while it renews the lease, and records the result.
    async fn perform_and_record(
        &self,
        key: &str,
        change: &Change,
        lease: Lease,
    ) -> Result<Effect, Fault> {
        let performed =
            while_renewed(&self.intents, &lease, self.perform(key, change, &lease)).await;
        match performed {
            Ok(result) => self.record(lease, &result).await,
            Err(fault) if fault.kind == FaultKind::Fenced => Err(fault),
            Err(fault) => {
                // Releases the lease, so that the next attempt need not wait until it expires.
                let _ = self.intents.release(lease).await;
                Err(fault)
            }
        }
    }

    /// Performs the effect, unless an earlier attempt has done so. A fencing token above 1 means
    /// that there was an earlier attempt.
    async fn perform(&self, key: &str, change: &Change, lease: &Lease) -> Result<String, Fault> {
        if lease.fencing_token() > 1 {
            match self.effect.status(key).await? {
                SideEffectStatus::Done(result) => return Ok(result),
                SideEffectStatus::NotDone => {}
                SideEffectStatus::Unknown => {
                    return Err(Fault::unavailable(message!(
                        "cannot determine whether the side effect {key:?} has happened"
                    )));
                }
            }
        }

        match self.effect.perform(key, change).await {
            Err(fault) if fault.kind == FaultKind::Rejected => {
                Ok(format!("{REFUSED}{}", fault.one_line()))
            }
            performed => performed,
        }
    }

    /// Records the result. If the response to the commit is lost, the batch is retried. The next
    /// attempt then finds the job committed, or checks the status before it performs the effect.
    async fn record(&self, lease: Lease, result: &str) -> Result<Effect, Fault> {
        self.intents.commit_with(lease, result).await?;
        Ok(result
            .strip_prefix(REFUSED)
            .map_or(Effect::Applied, |why| Effect::Rejected(why.to_owned())))
    }
}

#[async_trait]
impl Sink for SideEffectSink {
    /// Applies the changes one by one. If one fails, the effects before it stay done and recorded.
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let mut unreported = std::mem::take(&mut *self.unreported.lock());
        let mut effects = Vec::with_capacity(batch.len());
        for change in batch.iter() {
            match self.apply_once(change, &mut unreported).await {
                Ok(effect) => effects.push(effect),
                Err(fault) => {
                    // The retry finds these jobs committed, and must still report their effects.
                    for (job, effect) in effects {
                        if let Some(job) = job
                            && effect != Effect::Duplicate
                        {
                            unreported.insert(job, effect);
                        }
                    }
                    *self.unreported.lock() = unreported;
                    return Err(fault);
                }
            }
        }
        Ok(effects.into_iter().map(|(_, effect)| effect).collect())
    }

    /// Before each effect, the consumer then checks that it still has the partition.
    fn max_events(&self) -> Option<usize> {
        Some(1)
    }

    async fn forget(&self, older_than: Duration, most: u32) -> Result<u64, Fault> {
        self.intents.forget(older_than, most).await
    }
}

/// Result of [`sweep`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Effects that had happened. Their results are now recorded.
    pub recorded: Vec<PendingIntent>,
    /// Effects that have not happened. The redelivery of their change performs them; without one,
    /// an operator must perform them.
    pub undone: Vec<PendingIntent>,
    /// Effects whose outcome is unknown, or whose lease another worker holds.
    pub unknown: Vec<PendingIntent>,
}

/// Checks pending intents whose leases expired more than `older_than` ago, at most `most` of them.
/// Records those whose effect has happened. Performs no effects, because that needs the change.
///
/// # Errors
/// Returns the errors of `intents`. An intent for which [`SideEffect::status`] fails is reported as
/// unknown.
pub async fn sweep(
    effect: &dyn SideEffect,
    intents: &Arc<dyn Intents>,
    older_than: Duration,
    most: u32,
) -> Result<RecoveryReport, Fault> {
    let mut report = RecoveryReport::default();
    for pending in intents.pending(older_than, most).await? {
        let LeaseResult::Won(lease) = intents.intend(pending.job, &pending.about).await? else {
            report.unknown.push(pending);
            continue;
        };

        match effect.status(&pending.about).await {
            Ok(SideEffectStatus::Done(result)) => {
                match intents.commit_with(lease, &result).await {
                    Ok(()) => report.recorded.push(pending),
                    Err(fault) if fault.kind == FaultKind::Fenced => report.unknown.push(pending),
                    Err(fault) => return Err(fault),
                }
                // The commit has ended the lease.
                continue;
            }
            Ok(SideEffectStatus::NotDone) => report.undone.push(pending),
            Ok(SideEffectStatus::Unknown) => report.unknown.push(pending),
            Err(fault) => {
                telemetry::retried("check a pending intent", &fault, 1);
                report.unknown.push(pending);
            }
        }
        intents.release(lease).await?;
    }
    Ok(report)
}

fn job_of(key: &str) -> Digest {
    Digest::of(key.as_bytes())
}
