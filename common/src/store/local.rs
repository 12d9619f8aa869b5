//! Local directory as a store. It reads only regular files.
//!
//! Opening a named pipe blocks until another process writes to it. A pipe in place of a body would
//! therefore block the consumer.

use std::{fmt, io, ops::Range, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt as _, PutMode, PutMultipartOptions, PutOptions, PutPayload,
    PutResult, RenameOptions, Result, UpdateVersion, local::LocalFileSystem, path::Path,
};

use super::cause::with_its_sources;
use crate::{
    clock::Stopwatch,
    platform::{self, BRIEF_USE, PAUSE, PathLock},
};

/// Store in a local directory.
#[derive(Debug)]
pub(super) struct LocalStore {
    files: Arc<LocalFileSystem>,
    directory: PathBuf,
}

impl LocalStore {
    /// Opens an existing directory. Writes end with an fsync.
    pub(super) fn new(directory: &std::path::Path) -> Result<Self> {
        let files = LocalFileSystem::new_with_prefix(directory)?;
        Ok(Self {
            files: Arc::new(files.with_fsync(true)),
            directory: directory.to_owned(),
        })
    }

    /// Replaces an object if it still has this version, or without one creates it. Other processes
    /// cannot do so at the same time.
    async fn replace(
        &self,
        location: &Path,
        payload: PutPayload,
        expected: Option<UpdateVersion>,
        options: PutOptions,
    ) -> Result<PutResult> {
        let files = Arc::clone(&self.files);
        let directory = self.directory.clone();
        let location = location.clone();
        // In a task of its own: if the caller stops waiting, the lock must last as long as the
        // write.
        let replacing = tokio::spawn(async move {
            let _lock = crate::task::spawn_blocking(move || PathLock::wait(&directory))
                .await
                .map_err(failed)?
                .map_err(failed)?;

            let path = location.to_string();
            let source = "another process has written the file".into();
            match (files.head(&location).await, expected) {
                (Err(Error::NotFound { .. }), None) => {}
                (Err(error), _) => return Err(error),
                (Ok(_), None) => return Err(Error::AlreadyExists { path, source }),
                (Ok(current), Some(expected)) if current.e_tag == expected.e_tag => {}
                (Ok(_), Some(_)) => return Err(Error::Precondition { path, source }),
            }

            let options = PutOptions {
                mode: PutMode::Overwrite,
                ..options
            };
            overwrite(&files, &location, payload, options).await
        });
        replacing.await.map_err(failed)?
    }

    /// Returns an error if the path exists but is not a regular file or directory. A missing path
    /// is reported by the operation that follows.
    async fn check(&self, location: &Path) -> Result<()> {
        let path = self.files.path_to_filesystem(location)?;
        match crate::task::spawn_blocking(move || std::fs::metadata(path)).await {
            Ok(Ok(metadata)) if !metadata.is_file() && !metadata.is_dir() => Err(Error::NotFound {
                path: location.to_string(),
                source: "not a regular file".into(),
            }),
            _ => Ok(()),
        }
    }
}

/// Writes an object, and waits a little while a reader keeps Windows from replacing it.
async fn overwrite(
    files: &LocalFileSystem,
    location: &Path,
    payload: PutPayload,
    options: PutOptions,
) -> Result<PutResult> {
    let started = Stopwatch::start();
    loop {
        match files
            .put_opts(location, payload.clone(), options.clone())
            .await
        {
            Err(error) if is_in_use(&error) && started.elapsed() < BRIEF_USE => {
                tokio::time::sleep(PAUSE).await
            }
            written => return written,
        }
    }
}

/// Returns whether an error says that another process has the file open.
fn is_in_use(error: &Error) -> bool {
    with_its_sources(error)
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(platform::is_in_use)
}

/// Returns whether a create has failed because the file system has no hard links, such as exFAT.
fn lacks_links(error: &Error) -> bool {
    let text = error.to_string();
    // The numbers are those of Windows, whose messages have the language of the user.
    let causes = [
        "not permitted",
        "not supported",
        "not implemented",
        "os error 1)",
        "os error 50)",
    ];
    text.contains("Unable to rename file") && causes.iter().any(|cause| text.contains(cause))
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Generic {
        store: "LocalStore",
        source: error.into(),
    }
}

impl fmt::Display for LocalStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(f)
    }
}

#[async_trait]
impl ObjectStore for LocalStore {
    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        match options.mode.clone() {
            PutMode::Update(expected) => {
                self.replace(location, payload, Some(expected), options)
                    .await
            }
            PutMode::Overwrite => overwrite(&self.files, location, payload, options).await,
            PutMode::Create => {
                match self
                    .files
                    .put_opts(location, payload.clone(), options.clone())
                    .await
                {
                    // A create needs hard links. Without them, as on exFAT, a lock is used instead.
                    Err(error) if lacks_links(&error) => {
                        self.replace(location, payload, None, options).await
                    }
                    created => created,
                }
            }
        }
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.files.put_multipart_opts(location, options).await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.check(location).await?;
        self.files.get_opts(location, options).await
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.check(location).await?;
        self.files.get_ranges(location, ranges).await
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.files.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.files.list(prefix)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.files.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.files.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.files.copy_opts(from, to, options).await
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        self.files.rename_opts(from, to, options).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn reading_a_named_pipe_fails_without_blocking() {
        let folder = tempfile::tempdir().unwrap();
        let store = LocalStore::new(folder.path()).unwrap();
        store.put(&Path::from("a/body"), "x".into()).await.unwrap();
        let status = std::process::Command::new("mkfifo")
            .arg(folder.path().join("a/pipe"))
            .status()
            .unwrap();
        assert!(status.success());

        let get = async |name: &str| {
            let result =
                tokio::time::timeout(Duration::from_secs(5), store.get(&Path::from(name))).await;
            result.expect("the store must answer").map(drop)
        };
        assert!(get("a/body").await.is_ok());
        assert!(matches!(get("a/pipe").await, Err(Error::NotFound { .. })));
        assert!(matches!(get("a/none").await, Err(Error::NotFound { .. })));
    }
}
