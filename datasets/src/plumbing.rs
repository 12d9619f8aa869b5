//! What the crate `geoclaim` needs for its connection, its sweep and its status. These items can change in any version.

#[cfg(feature = "gpkg")]
pub use crate::maintenance::local_releases::{keep_release_bodies, lock_other_datasets};
#[cfg(feature = "kafka")]
pub use crate::maintenance::release_log::{ReleaseCounters, ReleaseLog, trim_sound_datasets};
pub use crate::{
    base::address::local_topic_of,
    maintenance::{
        check_job,
        leases::DatasetLeases,
        releases::{KeepRequest, SweepContext},
        sweep_job,
    },
    pull::pull_job,
    push::{push_job, rollback_job},
    read::{StoredReleases, read_job},
    release::{datasets, no_dataset, released},
    release_number::find_release,
    status::{dataset_status, datasets_with_pages},
};
