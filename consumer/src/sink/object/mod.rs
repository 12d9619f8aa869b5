//! Sink that writes clipped copies to an object store. Each copy is one body, clipped to one area
//! that it meets.
//!
//! There is no ledger. A job makes one copy, and its key is computed from everything that the copy
//! depends on. A repeated job therefore finds its existing output. Two workers that run the same
//! job at the same time produce the same bytes, and the store accepts one of the writes. The sink
//! never overwrites an output unconditionally.
//!
//! The guarantee is weaker than that of a sink with transactions: for each event that was applied
//! or was a duplicate, the complete output of each of its jobs is under `jobs/`. The sink never
//! deletes outputs, even if a feature leaves or is deleted. Outputs depend on the body, so those of
//! different states of a feature exist side by side.
//!
//! A backfill has three options:
//!
//! - [`Existing::Skip`] keeps existing outputs.
//! - Other parameters, another area, or another [`ClipParameters::generation`] create new keys
//!   beside the existing ones.
//! - [`Existing::Overwrite`] replaces existing outputs, if their version has not changed since they
//!   were compared.
//!
//! For expensive jobs, [`ObjectSink::with_leases`] prevents workers from running the same job at
//! the same time.

mod job;
mod output;
mod write;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{
    ClaimCheck, Digest, Fault, FaultKind, Message, Setting,
    envelope::Content,
    limits,
    store::{self, Store},
    task,
};
use geoclaim_geometry::geojson::BodyCrs;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{Change, Effect, FeatureState, MatchedEnvelope, Sink, encoded_twice};
use crate::{
    areas::AreaSet,
    clip::{AreaCache, WholeArea, bbox_of, clip},
    lease::{LeaseResult, Leases, while_renewed},
};
use job::ClipJob;
pub use job::ClipParameters;
use output::{REFUSED, sealed};
pub use write::Existing;
use write::{WriteResult, are_clipped, complete_output, write};

/// Maximum number of jobs of a batch that run at the same time.
const JOBS_AT_ONCE: usize = 8;

/// Maximum number of areas near a feature whose copies are looked up before its body is fetched.
const MAX_NEAR: usize = 32;

/// Number of checks, per lease duration, whether another worker has finished a job.
const WAITS: u32 = 8;

/// Outputs longer than this, in bytes, keep their core permit until they are written. At most one
/// of them per core is then in memory.
const LARGE_BYTES: usize = 1 << 20;

/// Sink that writes clipped copies to an object store.
#[derive(Debug)]
pub struct ObjectSink {
    store: Store,
    source: String,
    areas: AreaCache,
    parameters: ClipParameters,
    existing: Existing,
    leases: Option<Arc<dyn Leases>>,
    max_clipped_bytes: u64,
    /// One permit per core, because clipping is CPU-bound.
    cores: Semaphore,
    /// Jobs whose output was written and not yet reported as written. Those of a batch that failed
    /// are reported when the batch is retried.
    unreported: Mutex<HashSet<Digest>>,
}

/// Result of a job.
#[derive(Clone, Debug)]
struct JobEnd {
    write: WriteResult,
    refused: Option<String>,
}

impl ObjectSink {
    /// Opens a sink that writes clipped copies into `store`. `source` is the URL of the store that
    /// contains the bodies; it is part of each job's key. Bodies are clipped to each of the areas
    /// that they meet.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] if a parameter is out of range, or the store does not support
    /// the conditional writes that the sink needs.
    pub async fn open(
        store: Store,
        source: impl Into<String>,
        parameters: ClipParameters,
        existing: Existing,
    ) -> Result<Self, Fault> {
        if parameters
            .simplify_degrees
            .is_some_and(|degrees| !(degrees > 0.0 && degrees <= 10.0))
        {
            return Err(Fault::configuration(
                message!("cannot clip: the tolerance for simplifying must be more than 0 and at most 10 degrees; hint: change it"),
            ).about(Setting::Simplify));
        }
        store::check_creates(&store).await?;
        if existing == Existing::Overwrite {
            store::check_updates(&store).await?;
        }

        let cores = Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from));
        Ok(Self {
            store,
            source: source.into(),
            areas: AreaCache::default(),
            parameters,
            existing,
            leases: None,
            max_clipped_bytes: limits::BODY_BYTES,
            cores,
            unreported: Mutex::default(),
        })
    }

    /// Claims a lease before each job, so that concurrent workers run the job only once. Default:
    /// no leases.
    pub fn with_leases(mut self, leases: Arc<dyn Leases>) -> Self {
        self.leases = Some(leases);
        self
    }

    /// Sets the maximum length of a body that is clipped, in bytes, because clipping needs memory.
    /// Default: 268,435,456 (256 MiB). Longer bodies are refused, unless they can be copied
    /// unchanged because they lie entirely within the area.
    pub fn clipping_up_to(mut self, max_clipped_bytes: u64) -> Self {
        self.max_clipped_bytes = max_clipped_bytes;
        self
    }

    /// Returns the jobs of a change, each with its state and area. Empty if the feature leaves or
    /// is deleted.
    fn jobs<'a>(&self, change: &'a Change) -> Vec<(&'a FeatureState, ClipJob, Arc<WholeArea>)> {
        let Some(state) = change.state() else {
            return Vec::new();
        };
        // An inline body gets the key under which it would be stored.
        let bytes = state.body.bytes();
        let source = state
            .body
            .claim()
            .unwrap_or_else(|| ClaimCheck::new(Digest::of(bytes), bytes.len() as u64));
        state
            .areas
            .iter()
            .map(|id| {
                let (job, area) = self.job(source, state.crs, &state.area_set, id);
                (state, job, area)
            })
            .collect()
    }

    /// Returns the job of a body in an area, with the area.
    fn job(
        &self,
        source: ClaimCheck,
        crs: BodyCrs,
        areas: &Arc<AreaSet>,
        id: &Arc<str>,
    ) -> (ClipJob, Arc<WholeArea>) {
        let area = self.areas.get(areas, id);
        let job = ClipJob::new(&self.source, source, crs, id, area.digest, &self.parameters);
        (job, area)
    }

    /// Returns whether the clipped copies of a feature exist for all areas near it.
    async fn has_copies(&self, event: &MatchedEnvelope) -> Result<bool, Fault> {
        let MatchedEnvelope {
            envelope,
            crs,
            areas,
            ..
        } = event;
        if self.existing != Existing::Skip {
            return Ok(false);
        }
        let (Content::Claim(claim), Ok(Some(cover))) = (&envelope.content, envelope.cover()) else {
            return Ok(false);
        };

        let near = areas.all().names(&areas.all().near_cover(&cover));
        if near.is_empty() || near.len() > MAX_NEAR {
            return Ok(false);
        }
        let jobs: Vec<ClipJob> = near
            .iter()
            .map(|id| self.job(*claim, *crs, areas, id).0)
            .collect();
        are_clipped(&self.store, &jobs).await
    }

    /// Runs a job, or returns the result of its earlier run.
    async fn run(
        &self,
        state: &FeatureState,
        job: &ClipJob,
        area: &Arc<WholeArea>,
    ) -> Result<JobEnd, Fault> {
        let Some(leases) = &self.leases else {
            return self.clip_and_write(state, job, area).await;
        };

        // The pauses between the attempts add up to the duration of one lease.
        for _ in 0..WAITS {
            let lease = match leases.claim(job.key).await? {
                LeaseResult::Won(lease) => lease,
                LeaseResult::Held => {
                    tokio::time::sleep(leases.lasts() / WAITS).await;
                    continue;
                }
                LeaseResult::Committed => return self.committed_result(state, job, area).await,
            };

            match while_renewed(leases, &lease, self.clip_and_write(state, job, area)).await {
                Ok(end) => match leases.commit(lease).await {
                    // The lease was lost, but the output is written. The next attempt finds it.
                    Err(fault) if fault.kind == FaultKind::Fenced => {}
                    committed => return committed.map(|()| end),
                },
                // The lease was lost during the job, so the next attempt claims it again.
                Err(fault) if fault.kind == FaultKind::Fenced => {}
                Err(fault) => {
                    // Releases the lease, so that the next attempt need not wait until it expires.
                    let _ = leases.release(lease).await;
                    return Err(fault);
                }
            }
        }
        Err(Fault::unavailable(message!(
            "cannot run job {}: another worker holds its lease",
            job.key
        )))
    }

    /// Returns the result of a committed job. Runs the job again if its output was deleted, or if
    /// existing outputs are overwritten.
    async fn committed_result(
        &self,
        state: &FeatureState,
        job: &ClipJob,
        area: &Arc<WholeArea>,
    ) -> Result<JobEnd, Fault> {
        if self.existing == Existing::Skip
            && let Some(ending) = complete_output(&self.store, job).await?
        {
            let refused = (ending == REFUSED).then(|| "refused in an earlier attempt".to_owned());
            return Ok(JobEnd {
                write: WriteResult::Present,
                refused,
            });
        }
        self.clip_and_write(state, job, area).await
    }

    /// Clips a body and writes the output.
    async fn clip_and_write(
        &self,
        state: &FeatureState,
        job: &ClipJob,
        area: &Arc<WholeArea>,
    ) -> Result<JobEnd, Fault> {
        let core = self
            .cores
            .acquire()
            .await
            .map_err(|error| Fault::unavailable(error.to_string()))?;

        let body = state.clone();
        let area = Arc::clone(area);
        let simplify = self.parameters.simplify_degrees;
        let max_bytes = self.max_clipped_bytes;
        // If the overlay panics, the body is refused and the process continues.
        let clipped = task::spawn_blocking(move || {
            clip(&body, &area.within(&bbox_of(&body)?), simplify, max_bytes)
        })
        .await
        .unwrap_or_else(|error| {
            Err(message!(
                "cannot clip the body: the overlay failed: {error}"
            ))
        });
        let output = sealed(job, &self.parameters, clipped);

        // A large output keeps its core permit until it is written. This limits memory.
        let _core = if output.pieces.len() > LARGE_BYTES {
            Some(core)
        } else {
            drop(core);
            None
        };
        let write = write(&self.store, job, &output, self.existing).await?;
        if write == WriteResult::Written {
            self.unreported.lock().insert(job.key);
        }
        Ok(JobEnd {
            write,
            refused: output.refused,
        })
    }
}

/// Returns the effect of a change, from the results of its jobs. If several changes of a batch
/// share a job, it counts as written only for the first of them.
fn effect_of_jobs(jobs: &[Digest], ends: &mut HashMap<Digest, Result<JobEnd, Message>>) -> Effect {
    if jobs.is_empty() {
        return Effect::NotStored;
    }

    let mut is_written = false;
    let mut refused = None;
    for job in jobs {
        match ends.get_mut(job) {
            Some(Ok(end)) if end.write == WriteResult::Written => {
                end.write = WriteResult::Present;
                is_written = true;
                refused = refused.or_else(|| end.refused.clone());
            }
            Some(Err(why)) => refused = Some(why.sentence()),
            Some(Ok(_)) | None => {}
        }
    }

    match refused {
        Some(why) => Effect::Rejected(why),
        None if is_written => Effect::Applied,
        None => Effect::Duplicate,
    }
}

#[async_trait]
impl Sink for ObjectSink {
    fn keeps_newest(&self) -> bool {
        true
    }

    async fn has_applied(&self, events: Arc<Vec<MatchedEnvelope>>) -> Result<Vec<bool>, Fault> {
        let lookups: Vec<_> = events.iter().map(|event| self.has_copies(event)).collect();
        stream::iter(lookups)
            .buffered(JOBS_AT_ONCE)
            .try_collect()
            .await
    }

    /// Simplification needs the whole lines, also outside the areas.
    fn takes_parts(&self) -> bool {
        self.parameters.simplify_degrees.is_none()
    }

    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let mut keys: Vec<Vec<Digest>> = Vec::with_capacity(batch.len());
        let mut todo: HashMap<Digest, (&FeatureState, ClipJob, Arc<WholeArea>)> = HashMap::new();
        for change in batch.iter() {
            let jobs = self.jobs(change);
            keys.push(jobs.iter().map(|(_, job, _)| job.key).collect());
            for (state, job, area) in jobs {
                todo.entry(job.key).or_insert((state, job, area));
            }
        }

        let runs: Vec<_> = todo
            .into_values()
            .map(|(state, job, area)| async move {
                match self.run(state, &job, &area).await {
                    Ok(end) => Ok((job.key, Ok(end))),
                    Err(fault) if fault.kind == FaultKind::Rejected => {
                        Ok((job.key, Err(fault.message)))
                    }
                    Err(fault) => Err(fault),
                }
            })
            .collect();
        // Waits for all jobs, even if one fails. A dropped job could have written an output that
        // `unreported` does not contain.
        let results: Vec<Result<_, Fault>> = stream::iter(runs)
            .buffer_unordered(JOBS_AT_ONCE)
            .collect()
            .await;
        let mut ends: HashMap<Digest, Result<JobEnd, Message>> =
            results.into_iter().collect::<Result<_, _>>()?;

        let mut unreported = self.unreported.lock();
        // Another batch may have the same job, and only one of them reports its output as written.
        for (job, end) in &mut ends {
            if let Ok(end) = end {
                end.write = if unreported.remove(job) {
                    WriteResult::Written
                } else {
                    WriteResult::Present
                };
            }
        }
        drop(unreported);

        Ok(keys
            .iter()
            .map(|jobs| effect_of_jobs(jobs, &mut ends))
            .collect())
    }

    fn memory_for(&self, length: u64, vertex_count: Option<u64>) -> u64 {
        if length > self.max_clipped_bytes {
            0
        } else {
            // Twice the limit is the whole memory budget. A body with a higher estimate has the
            // budget for itself.
            encoded_twice(length, vertex_count).min(self.max_clipped_bytes.saturating_mul(2))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_two_changes_share_is_written_only_for_the_first() {
        let [clipped, refused] = [b"a", b"b"].map(|key| Digest::of(key));
        let written = |refused| {
            Ok(JobEnd {
                write: WriteResult::Written,
                refused,
            })
        };
        let mut ends = HashMap::from([
            (clipped, written(None)),
            (refused, written(Some("too long".to_owned()))),
        ]);

        assert_eq!(effect_of_jobs(&[], &mut ends), Effect::NotStored);
        assert_eq!(effect_of_jobs(&[clipped], &mut ends), Effect::Applied);
        assert_eq!(
            effect_of_jobs(&[clipped, refused], &mut ends),
            Effect::Rejected("too long".to_owned())
        );
        assert_eq!(
            effect_of_jobs(&[clipped, refused], &mut ends),
            Effect::Duplicate
        );
    }
}
