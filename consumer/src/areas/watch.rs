//! Reloads the areas file when it changes.

use std::{convert::Infallible, path::Path, sync::Arc, time::Duration};

use tracing::subscriber::{NoSubscriber, with_default};

use super::{Area, AreaSet, LiveAreas, parse_areas};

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
    Kept(String),
}

/// Reloads the areas whenever the file changes, and passes each result to `report`.
///
/// The file is read once it has stopped changing for about 100 ms, because a program may still be
/// writing it. The areas are replaced only if all of them are valid. A file that has other areas
/// than `areas` at the start counts as changed, so an edit before this call is not lost.
pub async fn watch(path: &Path, areas: Arc<LiveAreas>, report: impl Fn(Reload)) -> Infallible {
    let file = path.to_owned();
    let load = move || {
        let text = std::fs::read(&file).map_err(|error| error.to_string())?;
        parse_areas(&text).map_err(|error| error.to_string())
    };
    watch_with(path, load, areas, report).await
}

/// Reloads the areas like [`watch`], but gets them from `load`, which may block.
pub async fn watch_with(
    path: &Path,
    load: impl Fn() -> Result<Vec<Area>, String> + Clone + Send + 'static,
    areas: Arc<LiveAreas>,
    report: impl Fn(Reload),
) -> Infallible {
    watch_set(path, move || load().map(AreaSet::new), areas, report).await
}

/// Does the same with a function that returns a whole set.
#[doc(hidden)]
pub async fn watch_set(
    path: &Path,
    load: impl Fn() -> Result<AreaSet, String> + Clone + Send + 'static,
    areas: Arc<LiveAreas>,
    report: impl Fn(Reload),
) -> Infallible {
    let mut loaded = stamp(path).await;
    let mut seen = (loaded.clone(), 0);
    if loaded.is_some() && !has_areas(load.clone(), areas.now()).await {
        loaded = None;
    }

    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let now = stamp(path).await;
        seen = if seen.0 == now {
            (now, seen.1 + 1)
        } else {
            (now, 0)
        };
        if seen.0 == loaded || seen.1 < STILL_CHECKS {
            continue;
        }
        match read(path, load.clone(), seen.0.as_ref()).await {
            FileContent::Areas(set) => {
                let count = set.all().ids().len();
                areas.replace(*set);
                report(Reload::Loaded(count));
            }
            FileContent::NoGood(why) => report(Reload::Kept(why)),
            FileContent::Moving => continue,
        }
        loaded = seen.0.clone();
    }
}

/// Returns whether the file has the areas that are in use.
async fn has_areas(
    load: impl FnOnce() -> Result<AreaSet, String> + Send + 'static,
    used: Arc<AreaSet>,
) -> bool {
    let compare = move || {
        // The caller has logged the warnings about this file, or the reload will. Without a
        // subscriber, setting one would end the output of `tracing` to `log` for good.
        let loaded = if tracing::enabled!(tracing::Level::WARN) {
            with_default(NoSubscriber::new(), load)
        } else {
            load()
        };
        loaded.is_ok_and(|set| set.matching(used.filter()).digests() == used.digests())
    };
    let compared = geoclaim_common::task::spawn_blocking(compare).await;
    compared.unwrap_or(false)
}

enum FileContent {
    Areas(Box<AreaSet>),
    NoGood(String),
    /// The file changed while it was read.
    Moving,
}

async fn read(
    path: &Path,
    load: impl FnOnce() -> Result<AreaSet, String> + Send + 'static,
    expected: Option<&FileStamp>,
) -> FileContent {
    let loaded = geoclaim_common::task::spawn_blocking(load).await;
    match loaded {
        _ if stamp(path).await.as_ref() != expected => FileContent::Moving,
        Ok(Ok(set)) => FileContent::Areas(Box::new(set)),
        Ok(Err(cause)) => FileContent::NoGood(cause),
        Err(error) => FileContent::NoGood(error.to_string()),
    }
}

/// Returns `None` for a missing file, and for a pipe, which cannot be read again.
async fn stamp(path: &Path) -> Option<FileStamp> {
    let facts = tokio::fs::metadata(path).await.ok()?;
    if !facts.is_file() && !facts.is_dir() {
        return None;
    }

    let file = geoclaim_common::platform::file_number(path)?;
    Some(FileStamp {
        modified: format!("{:?}", facts.modified().ok()),
        length: facts.len(),
        file,
    })
}
