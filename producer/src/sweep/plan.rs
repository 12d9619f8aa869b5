//! The plan: all candidates for deletion, with the time when each was first found. Stored in the
//! bucket, so that any later run can continue after a killed one.
//!
//! `sweep/plan/{first two hex digits}.json` holds the candidates of one shard. Each entry is valid
//! on its own.

use std::{collections::HashMap, time::Duration};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Digest, Encoding, Fault, Timestamp,
    retention::ProtocolTiming,
    store::{Store, fault_of, layout::SWEEP_PLAN, read},
};
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _, path::Path};
use serde::{Deserialize, Serialize};

use super::{
    RateLimit, SweepCounters,
    external_sort::{BodySorter, ListedBody},
};

/// Number of shards: one for each first byte of a digest.
const SHARDS: usize = 256;

/// Maximum size of one shard's plan, in bytes.
const MAX_BYTES: u64 = 256 << 20;

/// A candidate for deletion.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct PlanEntry {
    digest: String,
    /// Name of the encoding; `None` for an uncompressed body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encoding: Option<String>,
    modified_ms: i64,
    bytes: u64,
    /// When the body was first found without a reference.
    since_ms: i64,
}

/// The plan that earlier runs have stored.
pub(super) struct Plan<'a> {
    store: &'a Store,
    pace: &'a RateLimit,
    /// Whether each shard has a stored plan.
    is_stored: [bool; SHARDS],
}

impl<'a> Plan<'a> {
    /// Finds the shards that have a stored plan.
    pub(super) async fn of(store: &'a Store, pace: &'a RateLimit) -> Result<Self, Fault> {
        pace.wait().await;
        let objects: Vec<_> = store
            .list(Some(&Path::from(SWEEP_PLAN)))
            .try_collect()
            .await?;

        let mut is_stored = [false; SHARDS];
        for object in objects {
            if let Some(name) = object.location.filename()
                && let Some(digits) = name.strip_suffix(".json")
                && let Ok(shard) = usize::from_str_radix(digits, 16)
                && shard < SHARDS
            {
                is_stored[shard] = true;
            }
        }
        Ok(Self {
            store,
            pace,
            is_stored,
        })
    }

    fn path(shard: usize) -> Path {
        Path::from(format!("{SWEEP_PLAN}/{shard:02x}.json"))
    }

    /// Updates the plan: adds new candidates, keeps the time of known ones, and drops all others.
    /// Adds the candidates whose grace period is over to `deletable`.
    pub(super) async fn renew(
        &self,
        sorter: BodySorter,
        deletable: &mut BodySorter,
        now: Timestamp,
        timing: ProtocolTiming,
        boundary: Duration,
        counters: &SweepCounters,
    ) -> Result<(), Fault> {
        let mut bodies = sorter.bodies()?.peekable();
        for shard in 0..SHARDS {
            let old_entries = self.read(shard).await?;
            let mut entries = Vec::new();
            // The first byte of a digest is its shard. An error is taken too, so that it is
            // returned.
            let is_in_later_shard =
                |(body, _): &(ListedBody, _)| usize::from(body.digest.as_bytes()[0]) > shard;
            while let Some(next) =
                bodies.next_if(|next| !next.as_ref().is_ok_and(is_in_later_shard))
            {
                let (body, is_referenced) = next?;
                if is_referenced {
                    counters.bodies.lock().referenced += 1;
                    continue;
                }
                if now.since(body.modified) <= boundary {
                    counters.bodies.lock().young += 1;
                    continue;
                }

                // A body that was written again begins a new grace period.
                let since = old_entries
                    .get(&(body.digest, body.encoding))
                    .filter(|entry| {
                        entry.modified_ms == body.modified.as_millis() && entry.bytes == body.size
                    })
                    .map(|entry| Timestamp::from_millis(entry.since_ms));
                let is_deletable =
                    since.is_some_and(|since| now.since(since) >= timing.grace_period);
                counters.candidate(body.size, is_deletable);
                if is_deletable {
                    deletable.body(&body)?;
                }
                entries.push(PlanEntry {
                    digest: body.digest.to_string(),
                    encoding: (body.encoding != Encoding::Identity)
                        .then(|| body.encoding.name().to_owned()),
                    modified_ms: body.modified.as_millis(),
                    bytes: body.size,
                    since_ms: since.unwrap_or(now).as_millis(),
                });
            }
            self.write(shard, &entries).await?;
        }
        Ok(())
    }

    /// Drops all candidates.
    pub(super) async fn clear(&self) -> Result<(), Fault> {
        for shard in 0..SHARDS {
            self.write(shard, &[]).await?;
        }
        Ok(())
    }

    /// Reads the candidates that earlier sweeps have stored in a shard of the plan.
    async fn read(&self, shard: usize) -> Result<HashMap<(Digest, Encoding), PlanEntry>, Fault> {
        if !self.is_stored[shard] {
            return Ok(HashMap::new());
        }
        self.pace.wait().await;
        let path = Self::path(shard);
        let Some(text) = read(self.store, &path, MAX_BYTES).await? else {
            return Ok(HashMap::new());
        };

        let unreadable = |cause: &dyn std::fmt::Display| {
            Fault::configuration(message!(
                "cannot read the sweep's plan {path} in the store: {cause}; hint: delete it and run the sweep again"
            ))
        };
        let entries: Vec<PlanEntry> =
            serde_json::from_slice(&text).map_err(|error| unreadable(&error))?;
        let mut candidates = HashMap::with_capacity(entries.len());
        for entry in entries {
            let digest = entry
                .digest
                .parse()
                .map_err(|_| unreadable(&"invalid digest"))?;
            let encoding = entry
                .encoding
                .as_deref()
                .map_or(Some(Encoding::Identity), Encoding::of_name)
                .ok_or_else(|| unreadable(&"unknown encoding"))?;
            candidates.insert((digest, encoding), entry);
        }
        Ok(candidates)
    }

    async fn write(&self, shard: usize, entries: &[PlanEntry]) -> Result<(), Fault> {
        if entries.is_empty() && !self.is_stored[shard] {
            return Ok(());
        }
        self.pace.wait().await;
        let path = Self::path(shard);
        if entries.is_empty() {
            return match self.store.delete(&path).await {
                Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(fault_of(&error)),
            };
        }

        let text =
            serde_json::to_vec(entries).map_err(|error| Fault::configuration(error.to_string()))?;
        self.store.put(&path, text.into()).await?;
        Ok(())
    }
}
