//! Parquet files in an object store, of which only the needed parts are fetched.

use std::{
    io::{self, Read},
    sync::Arc,
};

use bytes::{Buf as _, Bytes};
use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Fault, ToMessage,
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
const PART_BYTES: u64 = 8 << 10;

/// File in an object store. It can only be read outside of async tasks.
#[derive(Clone, Debug)]
pub struct RemoteFile {
    store: store::Store,
    path: Path,
    length: u64,
    runtime: Handle,
}

/// Returns the files whose URL matches a pattern, such as `s3://bucket/release/*.parquet`. `*`
/// stands for any text without a slash, and `**` or a final slash for any path. Tries each client
/// that `input_bucket` offers, until one succeeds.
///
/// # Errors
/// Returns the errors of the store, and an error if no file matches.
pub(crate) async fn files_in_bucket(
    pattern: &str,
    input_bucket: &InputBucket,
) -> Result<Vec<RemoteFile>, Fault> {
    let (scheme, rest) = pattern.split_once("://").unwrap_or_default();
    let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));

    let mut outcome = Ok(Vec::new());
    for store in input_bucket
        .clients(&format!("{scheme}://{bucket}"))
        .await?
    {
        outcome = readable_files(store, pattern, key).await;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// Lists the objects that match `key`, the part of `pattern` after the bucket, sorted by path. Fails
/// if there is none, or if this client may not read them.
async fn readable_files(
    store: store::Store,
    pattern: &str,
    key: &str,
) -> Result<Vec<RemoteFile>, Fault> {
    let refusal =
        |cause: &dyn ToMessage| Fault::configuration(message!("cannot read {pattern}: {cause}"));
    let parse_path = |text| {
        Path::parse(text).map_err(|error| refusal(&message!("{error}; hint: check the path")))
    };
    let is_folder = key.is_empty() || key.ends_with('/');
    let before_star = key.split('*').next().unwrap_or_default();
    let folder = before_star
        .rsplit_once('/')
        .map_or("", |(folder, _)| folder);

    let mut objects: Vec<ObjectMeta> = if is_folder || key.contains('*') {
        store.list(Some(&parse_path(folder)?)).try_collect().await?
    } else {
        // A public bucket need not allow a list.
        store::found(store.head(&parse_path(key)?).await)?
            .into_iter()
            .collect()
    };
    if is_folder || key.contains("**") {
        for name in objects
            .iter()
            .flat_map(|object| names_below(folder, object))
        {
            check_folder(name).map_err(|cause| refusal(&cause))?;
        }
    }

    let key_pattern = if is_folder {
        format!("{key}**")
    } else {
        key.to_owned()
    };
    objects.retain(|object| is_selected(object, folder, &key_pattern));
    if objects.is_empty() {
        return Err(refusal(&message!("no file matches; hint: check the path")));
    }

    // The permission to list objects does not include that to read them.
    if let Some(object) = objects.iter().find(|object| object.size > 0) {
        store.get_range(&object.location, 0..1).await?;
    }

    let runtime = Handle::current();
    let mut files: Vec<_> = objects
        .into_iter()
        .map(|object| RemoteFile {
            store: Arc::clone(&store),
            path: object.location,
            length: object.size,
            runtime: runtime.clone(),
        })
        .collect();
    files.sort_by(|left, right| left.path.cmp(&right.path));
    Ok(files)
}

/// Returns the segments of the path of an object below `folder`.
fn names_below<'a>(folder: &str, object: &'a ObjectMeta) -> std::str::Split<'a, char> {
    let path: &str = object.location.as_ref();
    path.get(folder.len()..).unwrap_or_default().split('/')
}

/// Returns whether a pattern selects an object that is listed in `folder`.
fn is_selected(object: &ObjectMeta, folder: &str, pattern: &str) -> bool {
    let path: &str = object.location.as_ref();
    if path == pattern {
        return true;
    }

    // A pattern that ends in a star also matches files that are no data, so these are left out.
    if pattern.ends_with('*') {
        // Some programs write an empty object for a folder.
        let is_marker = object.size == 0 && object.location.extension().is_none();
        if is_marker || !names_below(folder, object).all(is_data) {
            return false;
        }
    }
    matches(path, pattern)
}

/// Returns whether a path matches a glob pattern with `*` and `**`.
fn matches(path: &str, pattern: &str) -> bool {
    let Some((prefix, after_star)) = pattern.split_once('*') else {
        return path == pattern;
    };
    let Some(path) = path.strip_prefix(prefix) else {
        return false;
    };

    if after_star.starts_with('*') {
        // `**` skips any number of folders.
        let rest = after_star.strip_prefix("*/").unwrap_or(after_star);
        let after_slashes = path.match_indices('/').map(|(index, _)| index + 1);
        return [0]
            .into_iter()
            .chain(after_slashes)
            .any(|start| matches(&path[start..], rest));
    }

    // `*` skips any text before the next slash.
    let name_end = path.find('/').unwrap_or(path.len());
    (0..=name_end).any(|start| {
        path.get(start..)
            .is_some_and(|rest| matches(rest, after_star))
    })
}

impl RemoteFile {
    /// Returns the name of the file.
    pub fn name(&self) -> &str {
        self.path.as_ref()
    }

    fn part(&self, start: u64, length: u64) -> io::Result<Bytes> {
        let end = start.saturating_add(length).min(self.length);
        let request = self.store.get_range(&self.path, start..end);
        self.runtime.block_on(request).map_err(io::Error::other)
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
            self.part = self.file.part(self.next, PART_BYTES)?;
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

    #[test]
    fn a_final_star_selects_only_data() {
        let selects = |pattern, path, size| {
            let object = ObjectMeta {
                location: Path::from(path),
                last_modified: Default::default(),
                size,
                e_tag: None,
                version: None,
            };
            is_selected(&object, "a", pattern)
        };
        assert!(selects("a/**", "a/b/x.parquet", 9));
        assert!(!selects("a/**", "a/b", 0));
        assert!(!selects("a/**", "a/_temporary/x.parquet", 9));
        assert!(selects("a/*.parquet", "a/_x.parquet", 9));
    }
}
