//! Leases: exclusive rights to do a job for a limited time. They are for jobs that are too
//! expensive to do twice.
//!
//! A digest identifies a job. The first worker that claims the job holds its lease until the lease
//! expires. A committed job is never done again.
//!
//! Each claim gets a higher fencing token than the one before. Only the holder of the highest token
//! can commit. A worker that was paused for longer than its lease therefore gets
//! [`FaultKind::Fenced`], and another worker repeats the job.
//!
//! For many small events, one lease can cover a batch. [`batch`] returns the digest of such a job.

mod store;

use std::{future::Future, sync::Arc, time::Duration};

use async_trait::async_trait;

use crate::{Digest, Fault, FaultKind, clock::Stopwatch};

pub use store::StoreLeases;

/// Lease of a job. It is not `Clone`, and a commit consumes it.
#[derive(Debug)]
pub struct Lease {
    job: Digest,
    fencing_token: u64,
    owner: String,
}

impl Lease {
    /// Creates a lease, for implementations of [`Leases`]. `owner` must be unique to this claim.
    pub fn new(job: Digest, fencing_token: u64, owner: String) -> Self {
        Self {
            job,
            fencing_token,
            owner,
        }
    }

    /// Returns the digest of the job.
    pub fn job(&self) -> Digest {
        self.job
    }

    /// Returns the fencing token, which increases with each claim of the job.
    pub fn fencing_token(&self) -> u64 {
        self.fencing_token
    }

    /// Returns the text that identifies the owner of the lease.
    pub fn owner(&self) -> &str {
        &self.owner
    }

    /// Returns a copy of the lease, for implementations of [`Leases`] that use it in another task.
    #[must_use]
    pub fn again(&self) -> Self {
        Self {
            job: self.job,
            fencing_token: self.fencing_token,
            owner: self.owner.clone(),
        }
    }

    /// Returns the fault for a lease that is lost.
    pub fn lost(&self) -> Fault {
        let detail = message!(
            "cannot continue job {}: its lease with fencing token {} is lost",
            self.job,
            self.fencing_token
        );
        Fault::new(FaultKind::Fenced, detail)
    }
}

/// Result of claiming a job.
#[derive(Debug)]
pub enum LeaseResult {
    /// The caller now holds the lease.
    Won(Lease),
    /// Another worker holds a lease that has not expired.
    Held,
    /// The job is already committed.
    Committed,
}

/// Source of leases.
#[async_trait]
pub trait Leases: Send + Sync + std::fmt::Debug {
    /// Claims a job.
    ///
    /// # Errors
    /// [`FaultKind::Unavailable`] if the holder of the job cannot be determined.
    async fn claim(&self, job: Digest) -> Result<LeaseResult, Fault>;

    /// Extends a lease by its full duration. Call this well before the lease expires.
    ///
    /// # Errors
    /// [`FaultKind::Fenced`] if the lease is lost.
    async fn renew(&self, lease: &Lease) -> Result<(), Fault>;

    /// Marks the job as done, permanently.
    ///
    /// # Errors
    /// [`FaultKind::Fenced`] if the lease was lost before the commit.
    async fn commit(&self, lease: Lease) -> Result<(), Fault>;

    /// Ends a lease early, so that the job can be claimed again immediately.
    ///
    /// # Errors
    /// Returns an error if the release fails. The lease then expires normally.
    async fn release(&self, lease: Lease) -> Result<(), Fault>;

    /// Returns the duration of a lease.
    fn lasts(&self) -> Duration;
}

/// Runs `work` and renews its lease every third of the lease duration.
///
/// If renewals fail, the work is dropped before the lease can expire. Requests that the work has
/// already sent may still take effect.
///
/// # Errors
/// Returns the error of the work. Returns [`FaultKind::Fenced`] if the lease was lost or not
/// renewed in time.
pub async fn while_renewed<L: Leases + ?Sized, T>(
    leases: &Arc<L>,
    lease: &Lease,
    work: impl Future<Output = Result<T, Fault>>,
) -> Result<T, Fault> {
    let interval = leases.lasts() / 3;
    let mut ticks = tokio::time::interval(interval);
    // The first tick of an interval is immediate, and the lease needs no renewal yet.
    ticks.tick().await;
    let mut since_renewal = Stopwatch::start();
    let mut work = std::pin::pin!(work);

    loop {
        let renewal = async {
            ticks.tick().await;
            let since_request = Stopwatch::start();
            let renewed = tokio::time::timeout(interval, leases.renew(lease)).await;
            (since_request, renewed)
        };
        let remaining = leases.lasts().saturating_sub(since_renewal.elapsed());
        tokio::select! {
            result = &mut work => return result,
            (since_request, renewed) = renewal => match renewed {
                // Count from the request, because the renewal can have taken effect at once.
                Ok(Ok(())) => since_renewal = since_request,
                Ok(Err(fault)) if fault.kind == FaultKind::Fenced => return Err(fault),
                // Retry at the next tick.
                Ok(Err(_)) | Err(_) => {}
            },
            () = tokio::time::sleep(remaining) => return Err(lease.lost()),
        }
    }
}

/// Returns the digest of a job that consists of several jobs. Their order matters.
pub fn batch(jobs: &[Digest]) -> Digest {
    let names: Vec<String> = jobs.iter().map(Digest::to_string).collect();
    Digest::of(names.join("\n").as_bytes())
}
