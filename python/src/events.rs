//! Arguments about the events of a job.

use geoclaim::{EventMetadata, PublishJob, Timestamp};
use pyo3::prelude::*;

/// Options of `Connection.publish` that `push` does not have.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct EventArguments {
    event_id: Option<String>,
    version: Option<String>,
    time: Option<String>,
    patches: bool,
}

impl EventArguments {
    pub(crate) fn apply_to(self, mut job: PublishJob) -> PublishJob {
        if self.patches {
            job = job.patches();
        }
        job = self
            .event_id
            .into_iter()
            .fold(job, PublishJob::event_id_property);
        job = self
            .version
            .into_iter()
            .fold(job, PublishJob::version_property);
        self.time.into_iter().fold(job, PublishJob::time_property)
    }
}

/// Options of `Connection.delete`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct DeleteArguments {
    event_id: Option<String>,
    version: Option<i64>,
    millis: Option<i64>,
}

impl From<DeleteArguments> for EventMetadata {
    fn from(arguments: DeleteArguments) -> Self {
        let time = arguments.millis.map(Timestamp::from_millis);
        let mut metadata = Self::new();
        metadata = arguments.event_id.into_iter().fold(metadata, Self::id);
        metadata = arguments.version.into_iter().fold(metadata, Self::version);
        time.into_iter().fold(metadata, Self::occurred_at)
    }
}
