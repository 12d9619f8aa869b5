//! What the crate `geoclaim` needs for its connection, its sweep and its status. These items can change in any version.

use geoclaim_producer::Source;
use geoclaim_shard::{Connection, sink::SinkUrl};

#[cfg(feature = "gpkg")]
pub use crate::maintenance::local_releases::{keep_release_bodies, lock_other_datasets};
#[cfg(feature = "kafka")]
pub use crate::maintenance::release_log::{ReleaseCounters, ReleaseLog, trim_sound_datasets};
use crate::{DatasetCheck, PullJob, PushJob, ReadJob, ReleaseSweep};
pub use crate::{
    base::address::local_topic_of,
    maintenance::{
        releases::{KeepRequest, SweepContext},
        turns::DatasetTurns,
    },
    read::StoredReleases,
    release::{datasets, no_dataset, released},
    release_number::find_release,
    status::{dataset_status, datasets_with_pages},
};

/// Makes the job of `Connection::push`.
pub fn push(connection: &Connection, sources: impl IntoIterator<Item = Source>) -> PushJob {
    PushJob::new(connection, sources)
}

/// Makes the job of `Connection::rollback`.
pub fn rollback(connection: &Connection, number: u64) -> PushJob {
    PushJob::of_rollback(connection, number)
}

/// Makes the job of `Connection::pull`.
pub fn pull(connection: &Connection, copy: impl Into<SinkUrl>) -> PullJob {
    PullJob::of_dataset(connection, copy)
}

/// Makes the job of `Connection::read`.
pub fn read(connection: &Connection) -> ReadJob {
    ReadJob::of_topic(connection)
}

/// Makes the job of `Connection::verify_dataset`.
pub fn verify_dataset(connection: &Connection) -> DatasetCheck {
    DatasetCheck::new(connection)
}

/// Makes the job of `Connection::sweep_releases`.
pub fn sweep_releases(connection: &Connection) -> ReleaseSweep {
    ReleaseSweep::new(connection)
}
