//! Turns an examined input into the files of a release.

use geoclaim_common::{Clock as _, Fault, clock::SystemClock};
use geoclaim_producer::identity::new_run;

use super::{PushJob, announce::ReleaseEvents, examine::ExaminedInput};
use crate::state::{
    Worker,
    release::{BodyStorage, Release, ReleaseFiles, Rewrite, TableWriter},
};

/// A release whose files are stored, and that is not committed yet.
pub(super) struct WrittenRelease {
    pub(super) release: Release,
    pub(super) events: Option<ReleaseEvents>,
    /// Number of bytes that were written to the store.
    pub(super) bytes: u64,
}

impl PushJob {
    /// Prepares the rows of the next release. That finds the last faults of the input, and stores nothing.
    pub(super) fn prepare_rows(
        &self,
        examined: ExaminedInput,
        before: Option<&Release>,
        has_topic: bool,
        worker: &Worker,
    ) -> Result<TableWriter, Fault> {
        let ExaminedInput {
            input,
            comparison,
            has_parent,
            ..
        } = examined;
        let place = (
            before.map_or(1, |it| it.number + 1),
            before.filter(|_| has_parent),
        );
        let mut writer = TableWriter::new(input.table, place, self.resends, &self.settings, worker);
        if has_topic {
            writer.collect_events(worker);
        }
        let rewrite = Rewrite::new(
            input.rows,
            comparison,
            writer.table(),
            &self.settings,
            !self.resends,
        );
        rewrite
            .run(&mut writer, worker)
            .map_err(|it| self.told(it))?;
        Ok(writer)
    }

    /// Stores the bodies and the parts of the next release.
    pub(super) fn write(
        &self,
        examined: ExaminedInput,
        (files, before): (&ReleaseFiles, Option<Release>),
        has_topic: bool,
        worker: &Worker,
    ) -> Result<WrittenRelease, Fault> {
        let parent = before
            .as_ref()
            .filter(|_| examined.has_parent)
            .map(|it| it.table.clone());
        let writer = self.prepare_rows(examined, before.as_ref(), has_topic, worker)?;
        let bodies = BodyStorage::new(&files.0.store, &self.settings, self.resends);
        let stored = writer.store(files, &bodies, worker)?;
        let release = Release {
            digest: String::new(),
            dataset: before
                .as_ref()
                .map_or_else(new_run, |it| it.dataset.clone()),
            number: before.as_ref().map_or(1, |it| it.number + 1),
            parent: before.map(|it| it.digest),
            written_ms: SystemClock.now().as_millis(),
            message: self.message.clone(),
            table: stored.table,
        };
        Ok(WrittenRelease {
            release,
            events: stored.events.map(|rows| ReleaseEvents {
                rows,
                before: parent,
            }),
            bytes: stored.bytes,
        })
    }
}
