//! Leases in an object store. The store must support conditional creates (`If-None-Match`). A local
//! directory supports them, too.
//!
//! Each fencing token of a job has up to three objects:
//!
//! - `claim` is created by the worker that wins the lease.
//! - `beat` is overwritten by this worker at each renewal.
//! - `end` is created once: as *committed* by the worker, or as *lapsed* at a release or takeover.
//!
//! If two workers want to create the same object, the store accepts only one of them.
//!
//! Expiry is measured by the clock of the store, so clocks of workers may differ. A lease has
//! expired if its last `claim` or `beat` is older than the lease duration.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use object_store::{Error, ObjectMeta, ObjectStore as _, ObjectStoreExt as _, PutMode, path::Path};
use uuid::Uuid;

use super::{Lease, LeaseResult, Leases};
use crate::{
    Digest, Fault, FaultKind,
    store::{self, Store, StoreClock, StoreFailure, fault_of, layout::LEASES, outlast_busy},
};

/// Maximum number of attempts while other workers change the same job.
const ATTEMPTS: usize = 10;

/// Maximum size of a lease object, in bytes.
const LEASE_OBJECT_BYTES: u64 = 256;

const COMMITTED: &str = "committed";
const LAPSED: &str = "lapsed";

/// Leases that are stored as objects under `leases/`.
#[derive(Clone, Debug)]
pub struct StoreLeases {
    store: Store,
    lasts: Duration,
    clock: Arc<StoreClock>,
}

/// State of the highest fencing token of a job in the store.
#[derive(Debug, Default)]
struct StoredJob {
    fencing_token: u64,
    /// Time of the store at which an object of this token was last written.
    last_write_ms: Option<i64>,
    is_ended: bool,
}

impl StoreLeases {
    /// Creates a source of leases that expire after `lasts` without a renewal. Use at least a few
    /// seconds, because many stores report times in whole seconds.
    pub fn new(store: Store, lasts: Duration) -> Self {
        Self {
            clock: Arc::new(StoreClock::new(store.clone())),
            store,
            lasts,
        }
    }

    fn folder(job: Digest) -> Path {
        Path::from(format!("{LEASES}/{}/{job}", job.shard()))
    }

    fn key(job: Digest, fencing_token: u64, suffix: &str) -> Path {
        Path::from(format!(
            "{}/{fencing_token:020}.{suffix}",
            Self::folder(job)
        ))
    }

    /// Creates an object and returns its text. If the object exists, returns the existing text.
    /// Returns `None` if the store reports a conflict but has no object.
    async fn create_or_read(&self, key: &Path, text: &str) -> Result<Option<String>, StoreFailure> {
        let created = self
            .store
            .put_opts(
                key,
                Bytes::copy_from_slice(text.as_bytes()).into(),
                PutMode::Create.into(),
            )
            .await;

        match created {
            Ok(_) => return Ok(Some(text.to_owned())),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {}
            Err(error) if fault_of(&error).kind != FaultKind::Unavailable => {
                return Err(error.into());
            }
            // The response was lost, so the object may have been created.
            Err(error) => {
                return match self.read(key).await? {
                    Some(existing) => Ok(Some(existing)),
                    None => Err(error.into()),
                };
            }
        }
        self.read(key).await
    }

    async fn read(&self, key: &Path) -> Result<Option<String>, StoreFailure> {
        let text = store::read_or_failure(&self.store, key, LEASE_OBJECT_BYTES)
            .await
            .map_err(|failure| match failure.fault.kind {
                FaultKind::TooLarge => {
                    Fault::configuration(message!("invalid lease object: {}", failure.fault)).into()
                }
                _ => failure,
            })?;
        Ok(text.map(|text| String::from_utf8_lossy(&text).into_owned()))
    }

    /// Lists the objects of a job, and returns the state of its highest fencing token. The token is
    /// 0 if nobody has claimed the job.
    async fn read_job(&self, job: Digest) -> Result<StoredJob, StoreFailure> {
        let objects: Vec<ObjectMeta> = self
            .store
            .list(Some(&Self::folder(job)))
            .try_collect()
            .await?;

        let mut stored = StoredJob::default();
        for object in objects {
            // The names are `TOKEN.claim`, `TOKEN.beat` and `TOKEN.end`.
            let Some((fencing_token, suffix)) = object
                .location
                .filename()
                .and_then(|name| name.split_once('.'))
            else {
                continue;
            };
            let Ok(fencing_token) = fencing_token.parse::<u64>() else {
                continue;
            };

            if fencing_token > stored.fencing_token {
                stored = StoredJob {
                    fencing_token,
                    ..StoredJob::default()
                };
            }
            if fencing_token == stored.fencing_token {
                stored.is_ended |= suffix == "end";
                stored.last_write_ms = stored
                    .last_write_ms
                    .max(Some(object.last_modified.timestamp_millis()));
            }
        }
        Ok(stored)
    }

    async fn has_lapsed(&self, stored: &StoredJob) -> Result<bool, StoreFailure> {
        let now_ms = self.clock.ask_or_failure().await?.as_millis();
        let age_ms = now_ms.saturating_sub(stored.last_write_ms.unwrap_or(i64::MAX));
        Ok(i64::try_from(self.lasts.as_millis()).is_ok_and(|lasts_ms| age_ms > lasts_ms))
    }

    /// Tries once to claim the job. Returns `None` if another worker changed the job meanwhile.
    async fn try_claim(
        &self,
        job: Digest,
        owner: &str,
    ) -> Result<Option<LeaseResult>, StoreFailure> {
        let stored = self.read_job(job).await?;
        // An earlier lease must have ended before the next token is claimed.
        if stored.fencing_token > 0 {
            let end_key = Self::key(job, stored.fencing_token, "end");
            if !stored.is_ended {
                if !self.has_lapsed(&stored).await? {
                    return Ok(Some(LeaseResult::Held));
                }
                self.create_or_read(&end_key, LAPSED).await?;
            }
            // The holder can have committed first.
            match self.read(&end_key).await? {
                Some(end) if end.starts_with(COMMITTED) => return Ok(Some(LeaseResult::Committed)),
                Some(_) => {}
                None => return Ok(None),
            }
        }

        let fencing_token = stored.fencing_token + 1;
        let claimed_by = self
            .create_or_read(&Self::key(job, fencing_token, "claim"), owner)
            .await?;
        let is_ours = claimed_by.as_deref() == Some(owner);
        Ok(is_ours.then(|| {
            LeaseResult::Won(Lease {
                job,
                fencing_token,
                owner: owner.to_owned(),
            })
        }))
    }

    async fn claim_or_failure(&self, job: Digest) -> Result<LeaseResult, StoreFailure> {
        let owner = Uuid::now_v7().to_string();
        for _ in 0..ATTEMPTS {
            if let Some(claim) = self.try_claim(job, &owner).await? {
                return Ok(claim);
            }
        }
        Ok(LeaseResult::Held)
    }

    /// Claims a job like [`Leases::claim`], and waits for a store that is busy.
    ///
    /// # Errors
    /// Returns the errors of the store.
    #[doc(hidden)]
    pub async fn claim_patiently(&self, job: Digest) -> Result<LeaseResult, Fault> {
        Ok(outlast_busy(|| self.claim_or_failure(job)).await?)
    }
}

#[async_trait]
impl Leases for StoreLeases {
    async fn claim(&self, job: Digest) -> Result<LeaseResult, Fault> {
        Ok(self.claim_or_failure(job).await?)
    }

    async fn renew(&self, lease: &Lease) -> Result<(), Fault> {
        let end = Self::key(lease.job, lease.fencing_token, "end");
        if self.read(&end).await?.is_some() {
            return Err(lease.lost());
        }
        let beat = Self::key(lease.job, lease.fencing_token, "beat");
        self.store
            .put(&beat, Bytes::copy_from_slice(lease.owner.as_bytes()).into())
            .await?;
        Ok(())
    }

    async fn commit(&self, lease: Lease) -> Result<(), Fault> {
        let end = Self::key(lease.job, lease.fencing_token, "end");
        let ours = format!("{COMMITTED} {}", lease.owner);
        for _ in 0..ATTEMPTS {
            match self.create_or_read(&end, &ours).await? {
                Some(decided) if decided == ours => return Ok(()),
                Some(_) => return Err(lease.lost()),
                // The store reported a conflict but has no object: retry.
                None => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        Err(Fault::unavailable(message!(
            "cannot commit job {}: the store reports a conflict but has no object; hint: retry later",
            lease.job
        )))
    }

    async fn release(&self, lease: Lease) -> Result<(), Fault> {
        self.create_or_read(&Self::key(lease.job, lease.fencing_token, "end"), LAPSED)
            .await?;
        Ok(())
    }

    fn lasts(&self) -> Duration {
        self.lasts
    }
}
