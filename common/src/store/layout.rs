//! Folders and fixed keys in a store. Use this list for bucket policies and lifecycle rules.
//!
//! | Folder | Content | Written by |
//! | --- | --- | --- |
//! | `geom/` | bodies, named by their SHA-256, and patches to them | publishers |
//! | `state/` | snapshots of topics | publishers, sweeps, `geoclaim snapshot` |
//! | `releases/` | releases of datasets | `geoclaim push`, sweeps |
//! | `runs/` | events of named runs | publishers |
//! | `features/` | ids of the features that were last published to a topic | publishers |
//! | `topics/` | names of all topics with envelopes of the store, and of their writers | publishers, consumers |
//! | `damaged/` | marks on damaged bodies | consumers, audits |
//! | `sweep/` | retention boundary, planned deletions, marks of ignored records, and the bodies of an erase | sweeps, erases |
//! | `leases/` | leases of sweeps and of clipped copies | sweeps, consumers |
//! | `jobs/` | clipped copies | consumers |
//! | `clock/`, `self-test/` | short-lived objects of checks | all |

/// Returns all folders.
pub fn folders() -> impl Iterator<Item = &'static str> + Clone {
    FOLDERS.into_iter().chain([STATE, RELEASES])
}

/// All folders except [`STATE`] and [`RELEASES`]. [`folders`] returns all.
pub(crate) const FOLDERS: [&str; 10] = [
    BODIES,
    RUNS,
    FEATURE_LISTS,
    TOPICS,
    DAMAGED,
    SWEEP,
    LEASES,
    JOBS,
    CLOCKS,
    SELF_TESTS,
];

/// Bodies.
pub const BODIES: &str = "geom";

/// Snapshots, in one folder for each topic.
pub const STATE: &str = "state";

/// Releases, in one folder for each dataset.
pub const RELEASES: &str = "releases";

/// Histories of named runs.
pub const RUNS: &str = "runs";

/// Ids of the features that were last published to each topic.
pub const FEATURE_LISTS: &str = "features";

/// Names of topics. Each is an empty object.
pub(crate) const TOPICS: &str = "topics";

/// Marks on damaged bodies. A mark has the file name of its body.
pub const DAMAGED: &str = "damaged";

/// Retention boundary, and planned deletions.
pub const SWEEP: &str = "sweep";

/// Key of the retention boundary that the last sweep published.
pub(crate) const BOUNDARY: &str = "sweep/boundary.json";

/// Deletions that a sweep has planned.
pub const SWEEP_PLAN: &str = "sweep/plan";

/// Leases.
pub const LEASES: &str = "leases";

/// Clipped copies.
pub const JOBS: &str = "jobs";

/// Objects that are written to read the time of the store.
pub const CLOCKS: &str = "clock";

/// Objects that are written to test the store.
pub const SELF_TESTS: &str = "self-test";
