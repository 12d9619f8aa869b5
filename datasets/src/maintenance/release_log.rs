//! The releases of a dataset, as a sweep with Kafka reads and trims them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use geoclaim_common::{Fault, FaultKind, retention::LogRetention};
use geoclaim_producer::sweep::{BodyReference, ReferenceLog, Sweep};
use geoclaim_shard::Connection;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::releases::{KeepRequest, KeptReleases, SweepContext};
use crate::{release::ReleaseFiles, site::DatasetSite};

/// What a sweep has deleted of all datasets.
#[derive(Debug, Default)]
pub struct ReleaseCounters {
    /// Number of old releases.
    pub releases_deleted: AtomicU64,
    /// Number of files in the folders of datasets.
    pub release_files_deleted: AtomicU64,
}

/// The kept releases of a dataset whose lease the sweep has.
#[derive(Debug)]
pub struct ReleaseLog {
    name: String,
    files: ReleaseFiles,
    rule: KeepRequest,
    site: DatasetSite,
    deletes: bool,
    context: SweepContext,
    /// Whether the dataset has turned out to be damaged.
    is_damaged: AtomicBool,
    runtime: Handle,
    counters: Arc<ReleaseCounters>,
    plan: Mutex<Option<KeptReleases>>,
}

impl ReleaseLog {
    /// Prepares the dataset `name` for a sweep. Reads nothing yet.
    pub fn new(
        name: &str,
        rule: KeepRequest,
        sweep: &Sweep,
        connection: &Connection,
        context: &SweepContext,
        counters: &Arc<ReleaseCounters>,
    ) -> Self {
        let files = ReleaseFiles::of(&sweep.store, name);
        Self {
            name: format!("releases/{name}"),
            site: DatasetSite::new(connection, &files, &sweep.spool(), &context.notices),
            files,
            rule,
            deletes: sweep.settings.delete,
            context: context.clone(),
            is_damaged: AtomicBool::new(false),
            runtime: Handle::current(),
            counters: Arc::clone(counters),
            plan: Mutex::default(),
        }
    }
}

impl ReferenceLog for ReleaseLog {
    fn name(&self) -> &str {
        &self.name
    }

    /// All that refers to a body is read, so no age has to stand in for it.
    fn retention(&self) -> Result<LogRetention, Fault> {
        Ok(LogRetention {
            name: self.name.clone(),
            kept: Duration::ZERO,
            earliest: None,
        })
    }

    /// Finds the releases that stay, and passes each body that they need to `visit`. Keeps the result for
    /// `trim`.
    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let files = self.files.clone();
        let releases = if self.deletes {
            self.runtime
                .block_on(KeptReleases::prepare(files, self.rule, &self.context))
        } else {
            self.runtime
                .block_on(KeptReleases::find(files, self.rule, &self.context))
        };
        let kept = releases.inspect_err(|fault| {
            self.is_damaged
                .store(fault.kind == FaultKind::Corrupt, Relaxed)
        })?;
        kept.warn(&self.context);

        for (_, envelope) in kept.inventory.bodies.values() {
            visit(BodyReference {
                value: Some(envelope),
                ..BodyReference::default()
            })?;
        }
        *self.plan.lock() = Some(kept);
        Ok(())
    }

    /// Deletes the releases that `read` has found obsolete, and updates the pages and downloads.
    fn trim(&self) -> Result<(), Fault> {
        let Some(kept) = self.plan.lock().take() else {
            return Ok(());
        };
        let has_releases = !kept.kept.is_empty();
        // Downloads are recognised by their releases, so this must precede the deletion.
        if has_releases {
            self.runtime.block_on(self.site.recognise_downloads())?;
        }

        let deletes = true;
        let deleted = self
            .runtime
            .block_on(kept.remove_obsolete(deletes, &self.context))?;
        self.counters
            .releases_deleted
            .fetch_add(kept.obsolete.len() as u64, Relaxed);

        if has_releases {
            self.runtime.block_on(self.site.refresh())?;
        }
        let (site_files, _) = self.site.removed();
        self.counters
            .release_files_deleted
            .fetch_add(deleted.files + site_files, Relaxed);
        Ok(())
    }
}

/// Deletes the old releases of the sound datasets, if a damaged one has stopped the sweep of the bodies. Blocks.
pub fn trim_sound_datasets(logs: &[Arc<ReleaseLog>]) -> Result<(), Fault> {
    if !logs
        .iter()
        .any(|log| log.deletes && log.is_damaged.load(Relaxed))
    {
        return Ok(());
    }
    for log in logs {
        match log.read(&mut |_| Ok(())) {
            Ok(()) => log.trim()?,
            Err(fault) if fault.kind == FaultKind::Corrupt => {}
            Err(fault) => return Err(fault),
        }
    }
    Ok(())
}
