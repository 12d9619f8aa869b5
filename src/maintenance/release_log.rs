//! The releases of a dataset, as a sweep with Kafka reads and trims them.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use geoclaim_common::{Fault, retention::LogRetention};
use geoclaim_producer::sweep::{BodyReference, ReferenceLog};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::{
    releases::{KeepRequest, KeptReleases},
    state_log::StateCounters,
};
use crate::{site::DatasetSite, state::release::ReleaseFiles};

/// The kept releases of a dataset whose turn the sweep has.
#[derive(Debug)]
pub(super) struct ReleaseLog {
    pub(super) name: String,
    pub(super) files: ReleaseFiles,
    pub(super) rule: KeepRequest,
    pub(super) site: DatasetSite,
    pub(super) deletes: bool,
    pub(super) notices: crate::notice::NoticeList,
    pub(super) runtime: Handle,
    pub(super) counters: Arc<StateCounters>,
    pub(super) plan: Mutex<Option<KeptReleases>>,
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

    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (files, progress) = (self.files.clone(), &self.counters.progress);
        let kept = match self.deletes {
            true => self.runtime.block_on(KeptReleases::prepare(
                files,
                self.rule,
                progress,
                &self.notices,
            ))?,
            false => self
                .runtime
                .block_on(KeptReleases::find(files, self.rule))?,
        };
        for (_, envelope) in self.runtime.block_on(kept.envelopes(progress))? {
            visit(BodyReference {
                value: Some(&envelope),
                ..BodyReference::default()
            })?;
        }
        *self.plan.lock() = Some(kept);
        Ok(())
    }

    fn trim(&self) -> Result<(), Fault> {
        let Some(kept) = self.plan.lock().take() else {
            return Ok(());
        };
        self.runtime.block_on(kept.remove_others(true))?;
        self.counters
            .releases_deleted
            .fetch_add(kept.obsolete.len() as u64, Relaxed);
        self.runtime.block_on(self.site.refresh()).map(drop)
    }
}
