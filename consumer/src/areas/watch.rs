//! Reloads the areas file when it changes.

use std::{convert::Infallible, path::Path, sync::Arc, time::Duration};

use geoclaim_common::{Message, task::spawn_blocking};
use tracing::subscriber::{NoSubscriber, with_default};

use super::{AreaSet, LiveAreas};

/// Interval between two checks of the file.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Number of unchanged checks before a file is read.
const STILL_CHECKS: u32 = 2;

/// Metadata that changes with the content of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FileStamp {
    /// Modification time as text, only for comparison.
    modified: String,
    length: u64,
    /// Inode number. It changes if another file replaces this one.
    file: u64,
}

/// Result of a reload.
#[derive(Debug)]
pub enum Reload {
    /// The new areas are in use. Contains their number.
    Loaded(usize),
    /// The file is invalid or unreadable, and the old areas stay in use. Contains the error.
    Kept(Message),
}

/// Calls `load`, which may block, whenever the file changes, and passes each result to `report`.
///
/// The file is read once it has stopped changing for about 100 ms, because a program may still be
/// writing it. The areas are replaced only if all of them are valid. A file that has other areas
/// than `areas` at the start counts as changed, so an edit before this call is not lost.
pub async fn watch(
    path: &Path,
    load: impl Fn() -> Result<AreaSet, Message> + Clone + Send + 'static,
    areas: Arc<LiveAreas>,
    report: impl Fn(Reload),
) -> Infallible {
    let mut loaded_stamp = stamp(path).await;
    let mut last_stamp = loaded_stamp.clone();
    let mut unchanged_checks = 0;
    // The file can have changed since the areas in use were read. The loop then loads it.
    if loaded_stamp.is_some() && !has_areas(load.clone(), areas.now()).await {
        loaded_stamp = None;
    }

    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let now = stamp(path).await;
        if now == last_stamp {
            unchanged_checks += 1;
        } else {
            last_stamp = now;
            unchanged_checks = 0;
        }
        if last_stamp == loaded_stamp || unchanged_checks < STILL_CHECKS {
            continue;
        }

        let result = spawn_blocking(load.clone()).await;
        // The file has changed while it was read.
        if stamp(path).await != last_stamp {
            continue;
        }

        match result {
            Ok(Ok(set)) => {
                let count = set.all().ids().len();
                areas.replace(set);
                report(Reload::Loaded(count));
            }
            Ok(Err(cause)) => report(Reload::Kept(cause)),
            Err(error) => report(Reload::Kept(message!("{error}"))),
        }
        loaded_stamp = last_stamp.clone();
    }
}

/// Returns whether the file has the areas that are in use.
async fn has_areas(
    load: impl FnOnce() -> Result<AreaSet, Message> + Send + 'static,
    current_areas: Arc<AreaSet>,
) -> bool {
    spawn_blocking(move || {
        // The caller has logged the warnings about this file, or the reload will. Without a
        // subscriber, setting one would end the output of `tracing` to `log` for good.
        let result = if tracing::enabled!(tracing::Level::WARN) {
            with_default(NoSubscriber::new(), load)
        } else {
            load()
        };
        result.is_ok_and(|set| {
            set.matching(current_areas.filter()).digests() == current_areas.digests()
        })
    })
    .await
    .unwrap_or(false)
}

/// Returns `None` for a missing file, and for a pipe, which cannot be read again.
async fn stamp(path: &Path) -> Option<FileStamp> {
    let metadata = tokio::fs::metadata(path).await.ok()?;
    if !metadata.is_file() && !metadata.is_dir() {
        return None;
    }

    let file = geoclaim_common::platform::file_number(path)?;
    Some(FileStamp {
        modified: format!("{:?}", metadata.modified().ok()),
        length: metadata.len(),
        file,
    })
}
