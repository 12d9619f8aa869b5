//! Erases with Kafka, as a sweep with the least boundary and the least grace period.
//!
//! The sweep's boundary also covers the retention of the topics. The protocol does not need that, because each cycle
//! reads every record that exists. `tests/oracles/retention/protocol/erase.rs` has the model.

use std::{pin::pin, time::Duration};

use geoclaim_common::{
    Fault, FaultKind, Timestamp,
    retention::{ProtocolTiming, PublishedRetention},
    store::StoreClock,
};
use geoclaim_producer::sweep::{Sweep, SweepReport, SweepSettings};
use geoclaim_shard::plumbing::RouteRecord;

use super::{Erased, Erasure, PAUSE, bodies, letters, records};
use crate::{
    KeepReleases,
    maintenance::{referrers::Referrers, sweep::OpenSweep},
};

/// What each wait adds, because many stores report whole seconds.
const ROUNDING: Duration = Duration::from_secs(2);

/// Opens the sweeps of an erase.
struct EraseSweeps<'a> {
    erasure: &'a Erasure,
    settings: SweepSettings,
    referrers: Referrers,
}

pub(super) async fn erase(mut erasure: Erasure, erased: &mut Erased) -> Result<(), Fault> {
    add_regional_topics(&mut erasure, erased).await?;
    let (mut settings, referrers) = erasure.job.sweep.take().unwrap_or_else(|| {
        let mut settings = SweepSettings::default();
        settings.timing.margin = Duration::ZERO;
        settings.timing.grace_period = Duration::ZERO;
        (settings, Referrers::default())
    });

    // Publishers rely on the deadline of the sweeps. Only a test sets one below the default.
    let timing = &mut settings.timing;
    if timing.publish_deadline >= ProtocolTiming::default().publish_deadline
        && let Some(last) = PublishedRetention::before_erase(&erasure.store).await?
    {
        timing.publish_deadline = timing.publish_deadline.max(last.timing.publish_deadline);
    }
    *timing = timing.raised();
    // The cycles must trim no other topic, and delete no release.
    settings.delete = false;
    settings.validate()?;

    let lease = settings.lease;
    let sweeps = EraseSweeps {
        erasure: &erasure,
        settings,
        referrers,
    };
    let mut work = pin!(sweeps.erase(erased));
    if !erasure.job.deletes {
        return work.await;
    }
    while Sweep::with_lease(&erasure.store, lease, &mut work)
        .await?
        .is_none()
    {
        let cause =
            "for another sweep or erase of the store, or until the lease of a killed one expires";
        erasure.wait(cause.to_owned(), PAUSE).await;
    }
    Ok(())
}

/// Adds the topics that routers fill from the erased one, also through further routers. Names those of removed areas.
async fn add_regional_topics(erasure: &mut Erasure, erased: &mut Erased) -> Result<(), Fault> {
    // A damaged route is an error, because its topic can be one of them.
    let mut routes = Vec::new();
    for topic in erasure.store_topics().await? {
        let route = RouteRecord::read(&erasure.store, &topic).await?;
        routes.extend(route.map(|route| (topic, route)));
    }

    while let Some(index) = routes
        .iter()
        .position(|(_, route)| erasure.topics.contains(&route.source))
    {
        let (topic, route) = routes.remove(index);
        if route.is_retired {
            erased.left.push(message!(
                "cannot erase topic {topic}: its router no longer has the area {:?}, so it gets no deletions; hint: delete the topic and its dead letters, and give both to `geoclaim sweep --forget-topic`",
                route.area
            ));
        } else if !erasure.topics.contains(&topic) {
            erasure.check(&topic).await?;
            erasure.topics.push(topic);
        }
    }
    Ok(())
}

impl EraseSweeps<'_> {
    /// Opens a sweep that reads all topics which the store has now, with all their snapshots and releases.
    async fn open(&self) -> Result<OpenSweep, Fault> {
        let mut referrers = self.referrers.clone();

        referrers.forgotten_topics.clear();
        referrers.keep_events = Some(Duration::MAX);
        referrers.keep_releases = KeepReleases::Forever;

        let job = &self.erasure.job;
        // Each cycle would repeat the notices.
        let connection = job.connection.clone().on_notice(|_| {});
        let sweep = OpenSweep::open(&connection, self.settings.clone(), &referrers).await?;
        Ok(sweep.spool_directory(&job.progress.spool().directory))
    }

    async fn erase(&self, erased: &mut Erased) -> Result<(), Fault> {
        let erasure = self.erasure;
        // A record of these topics that is no envelope is about to be deleted.
        let mut skipped = erasure.topics.clone();
        skipped.extend(letters::own_topics(erasure));
        let sweep = self.open().await?;
        let checked = sweep.run_step(|sweep| sweep.check_evidence(&skipped)).await;
        checked.map_err(|fault| match fault.kind {
            FaultKind::Configuration => fault
                .with_kind(FaultKind::Rejected)
                .advising("do that with `geoclaim sweep`, and erase again"),
            _ => fault,
        })?;

        if !erasure.job.deletes {
            records::erase(erasure, erased).await?;
            return letters::erase(erasure, erased).await;
        }

        let listed = bodies::list(erasure).await?;
        records::erase(erasure, erased).await?;
        letters::erase(erasure, erased).await?;
        self.with_least_boundary(erased).await?;
        bodies::name_left(erasure, listed, erased).await
    }

    /// Announces the least boundary, deletes the unreferenced bodies, and restores the announcement.
    async fn with_least_boundary(&self, erased: &mut Erased) -> Result<(), Fault> {
        let store = &self.erasure.store;
        let SweepSettings {
            timing,
            requests_per_second,
            ..
        } = self.settings;
        let last = PublishedRetention::before_erase(store).await?;
        let boundary = timing.slack();
        let least = PublishedRetention { boundary, timing };
        least.announce_instead_of(last, store).await?;
        Sweep::clear_plan(store, requests_per_second).await?;

        let deleted = self.delete_bodies(erased).await;

        // The plan must not outlast the boundary under which it was made.
        Sweep::clear_plan(store, requests_per_second).await?;
        PublishedRetention::restore(last, store).await?;
        deleted
    }

    /// Runs the cycles that plan and delete each body that is unreferenced now.
    async fn delete_bodies(&self, erased: &mut Erased) -> Result<(), Fault> {
        let timing = &self.settings.timing;
        let now = StoreClock::new(self.erasure.store.clone()).ask().await?;

        let mut report = self.cycle(now, erased).await?;
        if report.young > 0 {
            let what = "until the unreferenced bodies are older than the boundary";
            self.wait(timing.slack(), what).await;
            report = self.cycle(now, erased).await?;
        }
        if report.candidates > report.deleted {
            let what = "for the grace period, in which publishers learn the boundary";
            self.wait(timing.grace_period, what).await;
            report = self.cycle(now, erased).await?;
        }

        if report.unanswered > 0 {
            return Err(Fault::unavailable(message!(
                "cannot erase all bodies: the store has not answered some deletes; hint: erase again"
            )));
        }
        Ok(())
    }

    async fn cycle(&self, erased_at: Timestamp, erased: &mut Erased) -> Result<SweepReport, Fault> {
        let sweep = self.open().await?;
        let report = sweep.run_step(|sweep| sweep.erase_cycle(erased_at)).await?;
        erased.bodies += report.deleted;
        Ok(report)
    }

    async fn wait(&self, time: Duration, what: &str) {
        let time = time.saturating_add(ROUNDING);
        self.erasure
            .wait(format!("{} s {what}", time.as_secs()), time)
            .await;
    }
}
