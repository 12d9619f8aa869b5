//! Releases of a dataset: whole states that `push` writes, and that need no topic to be read.
//!
//! A release is a *base*, which has the parts and the index of a snapshot, and the *change sets* after
//! it. `docs/datasets.md` describes the files.
//!
//! Invariants:
//!
//! 1. Bodies and parts are stored first. A conditional create then commits the manifest, and the pointer
//!    moves last. The next writer completes what a killed one has left.
//! 2. Each file that a reader needs is named by its digest, apart from the pointer.
//! 3. A row whose bytes differ from those of the release before is in the change set, and so is its old
//!    place if it has moved. So a region can go from one release to the next by its own parts.

mod announced;
mod files;
mod index;
mod manifest;
mod rows;
mod write;

pub(crate) use announced::{Announced, ReleaseAhead};
pub(crate) use files::{ReleaseFiles, ReleasePointer, check_name, datasets, no_dataset, released};
pub(crate) use manifest::{Base, ChangeSet, InputRules, Release, ReleaseCounts, ReleaseTally};
pub(crate) use write::{BaseWriter, SetBatch, SetWriter, departure, row_of};
