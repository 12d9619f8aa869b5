//! Counts deleted files, and deletes the staging files that killed pushes leave in a directory.

use std::{ops::AddAssign, path::Path};

use geoclaim_common::{Fault, store::own_staging_files};
use geoclaim_shard::plumbing::directory_of;

use crate::{release::DOWNLOADS, topics::blocking};

/// Number and size of some files.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FileCount {
    pub(super) files: u64,
    pub(super) bytes: u64,
}

impl FileCount {
    pub(super) fn of(sizes: impl ExactSizeIterator<Item = u64>) -> Self {
        Self {
            files: sizes.len() as u64,
            bytes: sizes.sum(),
        }
    }
}

impl AddAssign for FileCount {
    fn add_assign(&mut self, other: Self) {
        self.files += other.files;
        self.bytes += other.bytes;
    }
}

/// Returns whether a staging file must stay: the dataset's site removes it itself, or a first push can be
/// writing it without a lock.
fn is_exempt(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_download = file
        .parent()
        .is_some_and(|folder| folder.ends_with(DOWNLOADS))
        && !name.contains(".json#");
    is_download
        || ["index.html#", "summary.json#", "dataset#"]
            .iter()
            .any(|start| name.starts_with(start))
}

/// Counts the staging files in a folder of a local store, and deletes them if `deletes`. They can contain old
/// values. The caller must exclude all writers.
pub(super) async fn remove_staged(
    url: &str,
    folder: &str,
    deletes: bool,
) -> Result<FileCount, Fault> {
    let Some(root) = directory_of(url) else {
        return Ok(FileCount::default());
    };

    let folder = folder.to_owned();
    blocking(move || {
        let cannot_clean = |error: std::io::Error| {
            Fault::configuration(message!(
                "cannot clean {folder}: {error}; hint: check its permissions"
            ))
            .caused_by(&error)
        };
        let mut files = own_staging_files(&root, &folder, &|_| true).map_err(cannot_clean)?;
        files.retain(|(file, _)| !is_exempt(file));
        if deletes {
            for (file, _) in &files {
                std::fs::remove_file(file).map_err(cannot_clean)?;
            }
        }
        Ok(FileCount::of(files.iter().map(|(_, bytes)| *bytes)))
    })
    .await
}
