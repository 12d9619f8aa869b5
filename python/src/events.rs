//! Arguments about the events of a job.

use geoclaim::{EventMetadata, Fault, PublishJob, PublishSettings};
use geoclaim_cli::Given as _;
use geoclaim_common::{Clock as _, clock::SystemClock};
use geoclaim_producer::event_time::{read_time, read_time_as_version, read_version};
use pyo3::prelude::*;

use crate::{error::unusable, reading::long_edges};

/// Options that `Connection.publish` and `Connection.feed` share.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct EventArguments {
    event_id: Option<String>,
    version: Option<String>,
    time: Option<String>,
    patches: bool,
    long_edges: String,
    columns: Option<Vec<String>>,
    drop_columns: Vec<String>,
    all_columns: bool,
}

impl EventArguments {
    pub(crate) fn apply_to(
        self,
        job: PublishJob,
        mut settings: PublishSettings,
    ) -> Result<PublishJob, Fault> {
        settings.measure.long_edges = long_edges(&self.long_edges)?;
        Ok(job
            .settings(settings)
            .when(self.all_columns, PublishJob::all_columns)
            .given(self.columns, PublishJob::columns)
            .drop_columns(self.drop_columns)
            .when(self.patches, PublishJob::patches)
            .given(self.event_id, PublishJob::event_id_property)
            .given(self.version, PublishJob::version_property)
            .given(self.time, PublishJob::time_property))
    }
}

/// The id, the version and the time that a caller gives to an event.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct MetadataArguments {
    event_id: Option<String>,
    version: Option<String>,
    time: Option<String>,
}

impl MetadataArguments {
    pub(crate) fn read(self) -> Result<EventMetadata, Fault> {
        let mut metadata = EventMetadata::new().given(self.event_id, EventMetadata::id);
        if let Some(text) = self.version {
            let version = if self.time.as_ref() == Some(&text) {
                read_time_as_version(&text, SystemClock.now())
            } else {
                read_version(&text, SystemClock.now())
            };
            metadata = metadata.version(version.map_err(|why| unusable("version=", why))?);
        }
        if let Some(text) = self.time {
            let time = read_time(&text).map_err(|why| unusable("occurred_at=", why))?;
            metadata = metadata.occurred_at(time);
        }
        Ok(metadata)
    }
}
