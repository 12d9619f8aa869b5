//! A wrapper around any store that records calls and fails on demand.

use std::{
    fmt,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt, stream::BoxStream};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode, PutMultipartOptions, PutOptions,
    PutPayload, PutResult, Result, path::Path,
};

/// Kind of a store call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A put that fails if the object exists.
    Create,
    /// An unconditional put.
    Overwrite,
    /// A request for an object's metadata.
    Head,
    /// A read of an object.
    Get,
}

/// How the store responds to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Behaviour {
    /// Passes the call to the inner store.
    Pass,
    /// Fails with a 503 without calling the inner store.
    Unavailable,
    /// Fails a read with `NotFound`.
    Missing,
    /// Refuses a read with 403.
    Forbidden,
    /// Fails a put with `AlreadyExists` and writes nothing, as S3 does for concurrent creates.
    Conflict,
    /// Writes the object and returns a 503, as if the response was lost.
    DoneButLost,
    /// Ignores the condition of a put and always writes.
    Careless,
    /// Writes only the first bytes, as many as given, and reports success.
    StoredShort(usize),
    /// Returns an object without its last bytes, as many as given, and a matching length.
    Truncated(usize),
    /// Returns an object with one additional byte.
    Lengthened,
    /// Returns an object with one flipped bit.
    Flipped,
    /// Waits for this duration, then passes the call to the inner store.
    Slow(Duration),
    /// Keeps a read waiting until the script chooses another behaviour for it.
    Held,
}

/// A recorded call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Kind of the call.
    pub op: Operation,
    /// Key of the object.
    pub key: String,
}

type Script = dyn Fn(Operation, &str, usize) -> Behaviour + Send + Sync;

/// A store that records calls and fails on demand.
///
/// For each call, the script chooses the behaviour. Its arguments are the operation, the key, and
/// the number of earlier calls with the same operation and key.
#[derive(Clone)]
pub struct FaultyStore {
    inner: Arc<dyn ObjectStore>,
    calls: Arc<Mutex<Vec<Call>>>,
    script: Arc<Script>,
}

impl FaultyStore {
    /// Wraps `inner` and applies `script` to each call.
    pub fn new(
        inner: Arc<dyn ObjectStore>,
        script: impl Fn(Operation, &str, usize) -> Behaviour + Send + Sync + 'static,
    ) -> Self {
        Self {
            inner,
            calls: Arc::default(),
            script: Arc::new(script),
        }
    }

    /// Wraps `inner` and only records calls.
    pub fn recording(inner: Arc<dyn ObjectStore>) -> Self {
        Self::new(inner, |_, _, _| Behaviour::Pass)
    }

    /// Returns all recorded calls, in order.
    pub fn calls(&self) -> Vec<Call> {
        self.calls.lock().unwrap().clone()
    }

    /// Returns the number of recorded calls of one kind.
    pub fn count(&self, op: Operation) -> usize {
        self.calls().iter().filter(|call| call.op == op).count()
    }

    fn act(&self, op: Operation, key: &Path) -> Behaviour {
        let call = Call {
            op,
            key: key.to_string(),
        };
        let mut calls = self.calls.lock().unwrap();
        let before = calls.iter().filter(|earlier| **earlier == call).count();
        calls.push(call);
        (self.script)(op, key.as_ref(), before)
    }
}

impl fmt::Debug for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FaultyStore({})", self.inner)
    }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

fn unavailable() -> Error {
    Error::Generic {
        store: "faulty",
        source: "503 Service Unavailable".into(),
    }
}

#[async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(
        &self,
        key: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        let op = if matches!(options.mode, PutMode::Create) {
            Operation::Create
        } else {
            Operation::Overwrite
        };
        match self.act(op, key) {
            Behaviour::Unavailable => Err(unavailable()),
            Behaviour::Conflict => Err(Error::AlreadyExists {
                path: key.to_string(),
                source: "409 ConditionalRequestConflict".into(),
            }),
            Behaviour::DoneButLost => {
                self.inner.put_opts(key, payload, options).await?;
                Err(unavailable())
            }
            Behaviour::StoredShort(length) => {
                let bytes = Bytes::from(payload).slice(..length);
                self.inner.put_opts(key, bytes.into(), options).await
            }
            Behaviour::Careless => self.inner.put(key, payload).await,
            Behaviour::Slow(wait) => {
                tokio::time::sleep(wait).await;
                self.inner.put_opts(key, payload, options).await
            }
            _ => self.inner.put_opts(key, payload, options).await,
        }
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.inner.put_multipart_opts(key, options).await
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        let head = options.head;
        let op = if head {
            Operation::Head
        } else {
            Operation::Get
        };
        let mut act = self.act(op, key);
        while act == Behaviour::Held {
            tokio::time::sleep(Duration::from_millis(20)).await;
            act = (self.script)(op, key.as_ref(), 0);
        }
        match act {
            Behaviour::Unavailable => return Err(unavailable()),
            Behaviour::Missing => {
                return Err(Error::NotFound {
                    path: key.to_string(),
                    source: "404".into(),
                });
            }
            Behaviour::Forbidden => {
                return Err(Error::PermissionDenied {
                    path: key.to_string(),
                    source: "403".into(),
                });
            }
            Behaviour::Slow(wait) => tokio::time::sleep(wait).await,
            _ => {}
        }
        let result = self.inner.get_opts(key, options).await?;
        if head
            || !matches!(
                act,
                Behaviour::Truncated(_) | Behaviour::Lengthened | Behaviour::Flipped
            )
        {
            return Ok(result);
        }
        let meta = result.meta.clone();
        let attributes = result.attributes.clone();
        let extensions = result.extensions.clone();
        let mut bytes = result.bytes().await?.to_vec();
        match act {
            Behaviour::Truncated(fewer) => bytes.truncate(bytes.len() - fewer),
            Behaviour::Lengthened => bytes.push(b' '),
            _ => {
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
            }
        }
        let length = bytes.len() as u64;
        let payload =
            GetResultPayload::Stream(futures_util::stream::iter([Ok(Bytes::from(bytes))]).boxed());
        Ok(GetResult {
            payload,
            meta: ObjectMeta {
                size: length,
                ..meta
            },
            range: 0..length,
            attributes,
            extensions,
        })
    }

    async fn get_ranges(&self, key: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.inner.get_ranges(key, ranges).await
    }

    fn delete_stream(
        &self,
        keys: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(keys)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

/// Returns the number of objects in a store, without the histories of named runs.
///
/// # Panics
/// If the store cannot be listed.
pub async fn objects(store: &Arc<dyn ObjectStore>) -> usize {
    let is_history = |meta: &ObjectMeta| meta.location.as_ref().starts_with("runs/");
    let all = store.list(None).collect::<Vec<_>>().await.into_iter();
    all.map(|meta| meta.expect("the store lists"))
        .filter(|meta| !is_history(meta))
        .count()
}

/// Writes an object, and replaces an existing one.
///
/// # Panics
/// If the put fails.
pub async fn overwrite(store: &Arc<dyn ObjectStore>, key: &Path, bytes: Vec<u8>) {
    store
        .put(key, bytes.into())
        .await
        .expect("the put succeeds");
}
