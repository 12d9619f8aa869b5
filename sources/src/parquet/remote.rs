//! Parquet files in an object store, of which only the needed parts are fetched.

use std::{
    io::{self, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::{Buf as _, Bytes};
use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Fault,
    store::{self, InputBucket},
};
use object_store::{ObjectMeta, ObjectStoreExt as _, path::Path};
use parquet::{
    errors::{ParquetError, Result},
    file::reader::{ChunkReader, Length},
};
use tokio::runtime::Handle;

use crate::source::{check_folder, is_data};

/// Number of bytes that are fetched at once when the length of a part is unknown, as for the header
/// of a page.
const PART: u64 = 8 << 10;

/// File in an object store. It can only be read outside of async tasks.
#[derive(Clone, Debug)]
pub struct RemoteFile {
    store: store::Store,
    path: Path,
    length: u64,
    runtime: Handle,
    fetched: Arc<AtomicU64>,
}

/// Returns the files whose URL matches a pattern, such as `s3://bucket/release/*.parquet`. `*`
/// stands for any text without a slash, and `**` or a final slash for any path.
///
/// # Errors
/// Returns the errors of the store, and an error if no file matches.
pub async fn remote_files(pattern: &str) -> Result<Vec<RemoteFile>, Fault> {
    files_in_bucket(pattern, &InputBucket::default()).await
}

/// Returns the files for a pattern like [`remote_files`], in a bucket at any place.
pub(crate) async fn files_in_bucket(
    pattern: &str,
    place: &InputBucket,
) -> Result<Vec<RemoteFile>, Fault> {
    let (scheme, rest) = pattern.split_once("://").unwrap_or_default();
    let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
    let mut last = Ok(Vec::new());
    for store in place.clients(&format!("{scheme}://{bucket}")).await? {
        last = readable_files(store, pattern, key).await;
        if last.is_ok() {
            break;
        }
    }
    last
}

/// Returns the files for the part `key` of a pattern, if this client may read them.
async fn readable_files(
    store: store::Store,
    pattern: &str,
    key: &str,
) -> Result<Vec<RemoteFile>, Fault> {
    let cannot = |cause: &dyn std::fmt::Display| {
        Fault::configuration(format!("cannot read {pattern}: {cause}"))
    };
    let path =
        |text| Path::parse(text).map_err(|error| cannot(&format!("{error}; hint: check the path")));
    let is_folder = key.is_empty() || key.ends_with('/');
    let fixed = key.split('*').next().unwrap_or_default();
    let folder = fixed.rsplit_once('/').map_or("", |(folder, _)| folder);
    let mut found: Vec<ObjectMeta> = match is_folder || fixed != key {
        true => store.list(Some(&path(folder)?)).try_collect().await?,
        // A public bucket need not allow a list.
        false => Vec::from_iter(store::found(store.head(&path(key)?).await)?),
    };
    let below = |file: &ObjectMeta| {
        let names = file
            .location
            .as_ref()
            .get(folder.len()..)
            .unwrap_or_default();
        Vec::from_iter(names.split('/').map(str::to_owned))
    };
    if is_folder || key.contains("**") {
        let mut names = found.iter().flat_map(below);
        names
            .try_for_each(|name| check_folder(&name))
            .map_err(|cause| cannot(&cause))?;
    }
    let key = if is_folder {
        format!("{key}**")
    } else {
        key.to_owned()
    };
    // Some programs write an empty object for a folder.
    let is_marker = |file: &ObjectMeta| file.size == 0 && file.location.extension().is_none();
    found.retain(|file| {
        // A pattern with the end of the names says itself which files are data.
        let is_data =
            !key.ends_with('*') || below(file).iter().all(|name| is_data(name)) && !is_marker(file);
        file.location.as_ref() == key || is_data && matches(file.location.as_ref(), &key)
    });
    if let Some(file) = found.iter().find(|file| file.size > 0) {
        store.get_range(&file.location, 0..1).await?;
    }
    let runtime = Handle::current();
    let fetched = Arc::default();
    let mut files: Vec<_> = found
        .into_iter()
        .map(|found| RemoteFile {
            store: Arc::clone(&store),
            path: found.location,
            length: found.size,
            runtime: runtime.clone(),
            fetched: Arc::clone(&fetched),
        })
        .collect();
    files.sort_by(|one, other| one.path.cmp(&other.path));
    match files.is_empty() {
        true => Err(cannot(&"no file matches; hint: check the path")),
        false => Ok(files),
    }
}

/// Returns whether a path matches a pattern.
fn matches(path: &str, pattern: &str) -> bool {
    match pattern.split_once('*') {
        None => path == pattern,
        Some((start, rest)) if rest.starts_with('*') => {
            path.strip_prefix(start).is_some_and(|path| {
                let rest = rest.strip_prefix("*/").unwrap_or(rest);
                let mut starts = [0]
                    .into_iter()
                    .chain(path.match_indices('/').map(|(at, _)| at + 1));
                starts.any(|at| matches(&path[at..], rest))
            })
        }
        Some((start, rest)) => path.strip_prefix(start).is_some_and(|path| {
            let most = path.find('/').unwrap_or(path.len());
            let mut ends = path.char_indices().map(|(at, _)| at).chain([path.len()]);
            ends.any(|at| at <= most && matches(&path[at..], rest))
        }),
    }
}

impl RemoteFile {
    /// Returns the name of the file.
    pub fn name(&self) -> &str {
        self.path.as_ref()
    }

    /// Returns the number of bytes that were fetched for all files of the same pattern.
    pub fn fetched(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.fetched)
    }

    fn part(&self, start: u64, length: u64) -> io::Result<Bytes> {
        let end = start.saturating_add(length).min(self.length);
        let asked = self.store.get_range(&self.path, start..end);
        let part = self.runtime.block_on(asked).map_err(io::Error::other)?;
        self.fetched.fetch_add(part.len() as u64, Ordering::Relaxed);
        Ok(part)
    }
}

impl Length for RemoteFile {
    fn len(&self) -> u64 {
        self.length
    }
}

impl ChunkReader for RemoteFile {
    type T = RemoteReader;

    fn get_read(&self, start: u64) -> Result<RemoteReader> {
        Ok(RemoteReader {
            file: self.clone(),
            next: start,
            part: Bytes::new(),
        })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        self.part(start, length as u64)
            .map_err(|error| ParquetError::External(error.into()))
    }
}

/// Reads a file from one position on.
#[derive(Debug)]
pub struct RemoteReader {
    file: RemoteFile,
    next: u64,
    part: Bytes,
}

impl Read for RemoteReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() && self.next < self.file.length {
            self.part = self.file.part(self.next, PART)?;
            self.next += self.part.len() as u64;
        }
        let count = self.part.len().min(buffer.len());
        self.part.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text_without_a_slash() {
        assert!(matches("a/x-1.parquet", "a/*.parquet"));
        assert!(matches("a/b/x", "a/*/x"));
        assert!(!matches("a/b/x.parquet", "a/*.parquet"));
        assert!(!matches("a/x.json", "a/*.parquet"));
        assert!(matches("a/x", "a/x"));
        assert!(matches("a/b/c/x.parquet", "a/**/*.parquet") && matches("a/x", "a/**"));
    }
}
