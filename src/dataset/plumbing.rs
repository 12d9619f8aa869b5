//! What the crate `geoclaim` needs for its connection, its sweep and its status. These items can change in any version.

use geoclaim_producer::Source;
use geoclaim_shard::{Connection, sink::SinkUrl};

#[cfg(feature = "gpkg")]
pub(crate) use crate::maintenance::local_releases::{keep_release_bodies, lock_other_datasets};
use crate::{DatasetCheck, PullJob, PushJob, ReadJob, ReleaseSweep};
pub(crate) use crate::{
    base::address::local_topic_of,
    dataset::{
        release::{no_dataset, released},
        release_number::find_release,
        status::{dataset_status, datasets_with_pages},
    },
    read::StoredReleases,
};
#[cfg(feature = "kafka")]
pub(crate) use crate::{
    dataset::release::datasets,
    maintenance::{
        release_log::{ReleaseCounters, ReleaseLog, trim_sound_datasets},
        releases::{KeepRequest, SweepContext},
        turns::DatasetTurns,
    },
};

/// Makes the job of `Connection::push`.
pub(crate) fn push(connection: &Connection, sources: impl IntoIterator<Item = Source>) -> PushJob {
    PushJob::new(connection, sources)
}

/// Makes the job of `Connection::rollback`.
pub(crate) fn rollback(connection: &Connection, number: u64) -> PushJob {
    PushJob::of_rollback(connection, number)
}

/// Makes the job of `Connection::pull`.
pub(crate) fn pull(connection: &Connection, copy: impl Into<SinkUrl>) -> PullJob {
    PullJob::of_dataset(connection, copy)
}

/// Makes the job of `Connection::read`.
pub(crate) fn read(connection: &Connection) -> ReadJob {
    ReadJob::of_topic(connection)
}

/// Makes the job of `Connection::verify_dataset`.
pub(crate) fn verify_dataset(connection: &Connection) -> DatasetCheck {
    DatasetCheck::new(connection)
}

/// Makes the job of `Connection::sweep_releases`.
pub(crate) fn sweep_releases(connection: &Connection) -> ReleaseSweep {
    ReleaseSweep::new(connection)
}
