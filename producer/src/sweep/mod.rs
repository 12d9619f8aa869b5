//! Sweep: deletes bodies that no record can refer to any more.
//!
//! Publishers ([`crate::put`]) and the sweep follow one protocol. `tests/oracles/retention/protocol` contains a
//! model of it. The steps of the sweep:
//!
//! 0. Check that every topic that has published to the store, or has a state in it, is among the
//!    logs. Otherwise stop.
//! 1. Determine the retention boundary from the retentions of all logs, and publish it in the
//!    store. Publishers read it from there.
//! 2. List all bodies. *Then* read every reference, up to the end of each log.
//! 3. Record each body that is older than the boundary and has no reference as a **candidate**,
//!    with the current time.
//! 4. After the grace period, a later sweep deletes the candidate if it is still old, unreferenced
//!    and unchanged. It checks the body with HEAD, then sends one delete request. The request has a
//!    deadline and is never repeated.
//! 5. Delete the patches that are older than the boundary, and those of the deleted bodies.
//!
//! The log of a topic with a state includes its snapshots. `Connection::sweep` of the crate
//! `geoclaim` supplies such logs; a [`TopicLog`] reads no snapshots.
//!
//! Every run does steps 0 to 3, and steps 4 and 5 if it may delete. A daily run
//! therefore plans and deletes. A lease allows only one sweep at a time.
//!
//! Anything unknown ends the run before it deletes: an unreadable partition, a record that cannot
//! be decoded, or unlimited retention without a state. Each entry of the plan is valid on its own, so a killed run
//! can simply be repeated.
//!
//! **Memory** does not grow with the number of bodies or references. Both are sorted by their
//! digests on disk, and then read in one pass.

mod delete;
mod erase;
mod external_sort;
mod janitor;
mod log;
mod patches;
mod plan;
mod references;
mod report;
mod settings;
mod undecodable;

use geoclaim_common::{
    Digest, Fault, FaultKind, Setting, Spool, Timestamp,
    clock::Stopwatch,
    key,
    lease::{LeaseResult, Leases as _, StoreLeases, while_renewed},
    patch,
    retention::{LogRetention, PublishedRetention, body_lifetime, boundary, states, topics},
    store::{Lifecycle, Store, StoreClock, layout::BODIES},
    task::blocking,
};
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    sync::Mutex,
    time::{Interval, MissedTickBehavior, interval},
};

use futures_util::{FutureExt as _, StreamExt as _, future::Shared};
use object_store::{ObjectStore as _, path::Path};

use external_sort::{BodySorter, ListedBody};
pub use janitor::{Janitor, JanitorReport, Leftover};
pub use log::{ArchiveLog, BodyReference, ReferenceLog, TopicLog};
use patches::ListedPatches;
use plan::Plan;
pub use report::{SweepCounters, SweepReport, SweptPatches};
pub use settings::SweepSettings;
pub(crate) use undecodable::ignored_values;

/// A sweep of one store.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// Settings of the sweep.
    pub settings: SweepSettings,
    /// The store that contains the bodies, the plan and the lease.
    pub store: Store,
    /// The same store, opened without retries: [`geoclaim_common::store::open_without_retries`]. A
    /// repeated delete could arrive after a publisher has written the body again.
    pub deleter: Store,
    /// When the bucket's lifecycle rules delete bodies.
    pub lifecycle: Lifecycle,
    /// All logs that refer to bodies: topics, dead letters and archives.
    pub logs: Vec<Arc<dyn ReferenceLog>>,
    /// Directory for the temporary lists. Default (`None`): that of [`Spool::default`].
    pub spool_directory: Option<PathBuf>,
    /// Progress counters, updated during the run.
    pub counters: Arc<SweepCounters>,
}

impl Sweep {
    /// Runs the sweep: plans, and deletes if the settings say so. The report states why a sweep
    /// ended early, including a shutdown.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`]: the settings are invalid.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<SweepReport, Fault> {
        self.settings.validate()?;
        let started = Stopwatch::start();
        let refused = self.under_lease(shutdown.shared()).await.err();
        let mut report = self.counters.report(started.elapsed().as_secs_f64());
        report.refused = refused.map(|fault| fault.message);
        Ok(report)
    }

    async fn under_lease(&self, shutdown: Shared<impl Future<Output = ()>>) -> Result<(), Fault> {
        let swept = Self::with_lease(&self.store, self.settings.lease, self.sweep(None, shutdown));
        swept.await?.ok_or_else(|| {
            let seconds = self.settings.lease.as_secs();
            let what = "cannot sweep: another sweep of this store is running";
            let detail =
                message!("{what}; hint: if it was killed, its lease expires after {seconds} s");
            Fault::new(FaultKind::Fenced, detail)
        })
    }

    /// Runs `work` with the lease of the sweeps of a store. Returns `None` without starting it if another
    /// job has the lease.
    ///
    /// # Errors
    /// Returns the error of `work`, and an error if the lease is lost.
    pub async fn with_lease(
        store: &Store,
        lasts: Duration,
        work: impl Future<Output = Result<(), Fault>>,
    ) -> Result<Option<()>, Fault> {
        let leases = Arc::new(StoreLeases::new(store.clone(), lasts));
        let LeaseResult::Won(lease) = leases.claim(Digest::of(b"geoclaim sweep")).await? else {
            return Ok(None);
        };

        let result = while_renewed(&leases, &lease, work).await;
        // A lease that is not released expires.
        let _ = leases.release(lease).await;
        result.map(Some)
    }

    /// Plans a sweep. If it may delete, then trims the logs, and deletes the due bodies and the
    /// obsolete patches. With `erased_at`, it is a [cycle of an erase](Self::erase_cycle).
    async fn sweep(
        &self,
        erased_at: Option<Timestamp>,
        shutdown: Shared<impl Future<Output = ()>>,
    ) -> Result<(), Fault> {
        let clock = StoreClock::new(self.store.clone());
        let pace = RateLimit::new(self.settings.requests_per_second);
        let stopped = || {
            Fault::unavailable(message!(
                "the sweep was stopped; hint: run it again to continue"
            ))
        };
        let patches = ListedPatches::new(&self.spool());
        let (boundary, deletable) = tokio::select! {
            planned = self.plan(erased_at, &clock, &pace, &patches) => planned?,
            () = shutdown.clone() => return Err(stopped()),
        };

        if self.settings.delete {
            // A sweep refuses to delete too large a share of the bodies. Topics with snapshots are
            // trimmed even then, so that they do not keep growing.
            let share = self.counters.check_share(self.settings.max_share_percent);
            let mut logs = self.logs.clone();
            logs.retain(|log| share.is_ok() || log.state().is_some());
            let trimmed = blocking(move || logs.iter().try_for_each(|log| log.trim())).await;
            share.and(trimmed)?;
        }

        if self.settings.delete || erased_at.is_some() {
            let deleted = delete::delete(
                self,
                deletable,
                &patches,
                &clock,
                boundary,
                &pace,
                shutdown.clone(),
            )
            .await;
            if deleted.is_err() {
                // Other deletes may still be in flight. Keep the lease until their deadline has
                // passed, so that no other sweep begins before.
                tokio::time::sleep(self.settings.timing.delete_deadline).await;
            }
            deleted?;

            if self.counters.patches().listed > 0 {
                let now = clock.now().await?;
                let is_old =
                    move |modified| now.since(modified) > boundary || Some(modified) <= erased_at;
                Box::pin(patches.delete(self, is_old, &pace, shutdown.clone())).await?;
            }
        }

        if shutdown.peek().is_some() {
            return Err(stopped());
        }
        Ok(())
    }

    /// Plans: does steps 0 to 3 of the protocol. Returns the boundary and the candidates whose
    /// grace period is over.
    async fn plan(
        &self,
        erased_at: Option<Timestamp>,
        clock: &StoreClock,
        pace: &RateLimit,
        patches: &ListedPatches,
    ) -> Result<(Duration, BodySorter), Fault> {
        self.check_topics().await?;
        self.check_states().await?;

        // Announce the boundary before planning: publishers must know it before any body is
        // deleted. An erase has announced the least one before its first cycle.
        let timing = self.settings.timing;
        let mut boundary = timing.slack();
        if erased_at.is_none() {
            boundary = self.boundary(clock.ask().await?).await?;
            let announcement = PublishedRetention { boundary, timing };
            announcement.announce(&self.store).await?;
        }

        let mut sorter = BodySorter::new(&self.spool());
        // List bodies before reading references. In the other order, a body published in between
        // would look unreferenced.
        self.list(&mut sorter, patches, pace).await?;
        let sorter = references::read_references(self, sorter).await?;
        // A topic can have got its first snapshot meanwhile.
        self.check_states().await?;

        let now = clock.ask().await?;
        let plan = Plan::of(&self.store, pace).await?;
        let mut deletable = BodySorter::new(&self.spool());
        plan.renew(
            sorter,
            &mut deletable,
            now,
            timing,
            boundary,
            &self.counters,
        )
        .await?;
        Ok((boundary, deletable))
    }

    /// Returns the spool in [`Self::spool_directory`].
    pub fn spool(&self) -> Spool {
        let mut spool = Spool::default();
        spool.directory = self.spool_directory.clone().unwrap_or(spool.directory);
        spool
    }

    /// Returns an error if a topic that has published to the store is missing from the logs.
    async fn check_topics(&self) -> Result<(), Fault> {
        let mut missing = topics(&self.store).await?;
        for log in &self.logs {
            let log = Arc::clone(log);
            for name in blocking(move || log.listed_names()).await? {
                missing.remove(&name);
            }
        }
        if missing.is_empty() {
            return Ok(());
        }

        let cluster_note = if missing.iter().any(|name| name.contains('@')) {
            " (after the @ is the id of their Kafka cluster)"
        } else {
            ""
        };
        let missing = missing.into_iter().collect::<Vec<_>>().join(", ");
        Err(Fault::configuration(message!(
            "cannot sweep: these topics have envelopes of the store, but the sweep cannot read them: {missing}{cluster_note}; \
             hint: give each cluster its own store, and forget topics that were deleted"
        )).about(Setting::ForgottenTopics))
    }

    /// Returns an error if the store has snapshots that no log reads.
    async fn check_states(&self) -> Result<(), Fault> {
        let mut unread = states(&self.store).await?;
        unread.retain(|name| self.logs.iter().all(|log| log.state() != Some(name)));
        if unread.is_empty() {
            return Ok(());
        }
        let unread = unread.into_iter().collect::<Vec<_>>().join(", ");
        Err(Fault::configuration(message!(
            "cannot sweep: these topics have snapshots in the store, but the sweep cannot read them: {unread}; \
             hint: use the sweep of a connection, and forget topics that were deleted"
        )).about(Setting::ForgottenTopics))
    }

    /// Returns the retention boundary. Returns an error if the bucket's lifecycle may delete bodies
    /// earlier.
    async fn boundary(&self, now: Timestamp) -> Result<Duration, Fault> {
        let logs = self.logs.clone();
        let retentions: Vec<LogRetention> =
            blocking(move || logs.iter().map(|log| log.retention()).collect()).await?;
        let boundary = boundary(&retentions, now, &self.settings.timing)?;
        self.counters.bodies.lock().boundary_seconds = boundary.as_secs();

        let has_state = self.logs.iter().any(|log| log.state().is_some());
        match &self.lifecycle {
            Lifecycle::Never => Ok(boundary),
            Lifecycle::After(after) if has_state => Err(Fault::configuration(message!(
                "cannot sweep: the bucket's lifecycle deletes bodies after {}, but a snapshot needs them for as \
                 long as their features exist; hint: remove the rule",
                days(*after)
            ))),
            Lifecycle::After(after) if *after >= body_lifetime(boundary) => Ok(boundary),
            Lifecycle::After(after) => Err(Fault::configuration(message!(
                "cannot sweep: the bucket's lifecycle deletes bodies after {}, but envelopes can refer to \
                 them for {}; hint: lengthen the lifecycle to this time or more",
                days(*after),
                days(body_lifetime(boundary))
            ))),
            Lifecycle::Wrong(why) => Err(Fault::configuration(message!(
                "cannot sweep: the bucket's lifecycle is wrong: {why}"
            ))),
            Lifecycle::Unknown(why) => Err(Fault::configuration(message!(
                "cannot sweep: the bucket's lifecycle is unknown ({why}); hint: say after which time it deletes bodies, or never"
            )).about(Setting::Lifecycle)),
        }
    }

    /// Lists the store, and adds each body to `sorter` and each patch to `patches`.
    async fn list(
        &self,
        sorter: &mut BodySorter,
        patches: &ListedPatches,
        pace: &RateLimit,
    ) -> Result<(), Fault> {
        let mut listing = self.store.list(Some(&Path::from(BODIES)));
        let mut object_count: u64 = 0;
        while let Some(meta) = listing.next().await {
            let meta = meta?;
            // Each page of 1,000 objects is one request.
            if object_count.is_multiple_of(1_000) {
                pace.wait().await;
            }
            object_count += 1;

            let modified = Timestamp::from_millis(meta.last_modified.timestamp_millis());
            if let Some((digest, encoding)) = key::parse(meta.location.as_ref()) {
                sorter.body(&ListedBody {
                    digest,
                    encoding,
                    modified,
                    size: meta.size,
                })?;
                self.counters.listed(meta.size);
            } else if let Some(digests) = patch::parse_key(meta.location.as_ref()) {
                patches.add(digests, modified, meta.size)?;
                self.counters.patches.lock().listed += 1;
            } else {
                self.counters.bodies.lock().ignored += 1;
            }
        }
        Ok(())
    }
}

/// Formats an age for messages.
fn days(age: Duration) -> String {
    let seconds = age.as_secs();
    if seconds >= 2 * 86_400 {
        format!("{:.1} days", age.as_secs_f64() / 86_400.0)
    } else {
        format!("{seconds} s")
    }
}

/// Limits the number of requests per second.
#[derive(Debug)]
struct RateLimit(Mutex<Interval>);

impl RateLimit {
    fn new(per_second: u32) -> Self {
        let mut ticks = interval(Duration::from_secs(1) / per_second.max(1));
        // No burst after slow requests: missed ticks are not made up for.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self(Mutex::new(ticks))
    }

    /// Waits until the next request may be sent.
    async fn wait(&self) {
        self.0.lock().await.tick().await;
    }
}
