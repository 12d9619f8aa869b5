use std::{
    fmt,
    sync::{Arc, Mutex},
};

use futures_util::stream::BoxStream;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result as Answer,
};
use tokio::sync::Barrier;

use super::*;

/// One client of a real store, with fewer abilities or a slow connection.
#[derive(Debug)]
pub(crate) struct LimitedClient {
    store: Store,
    refuse_write: fn(&PutMode) -> Option<Error>,
    /// Gets whether the file exists.
    refuses_read: fn(bool) -> bool,
    /// The next write meets this barrier twice.
    delay: Mutex<Option<Arc<Barrier>>>,
}

impl LimitedClient {
    pub(crate) fn of(store: &Store) -> Self {
        Self {
            store: Arc::clone(store),
            refuse_write: |_| None,
            refuses_read: |_| false,
            delay: Mutex::default(),
        }
    }

    pub(crate) fn read_only(store: &Store) -> Self {
        Self {
            refuse_write: |_| Some(denied()),
            ..Self::of(store)
        }
    }

    /// Runs `slow`, whose first write reaches the store only after `meanwhile` has ended.
    pub(crate) async fn delay<T>(
        &self,
        slow: impl Future<Output = T>,
        meanwhile: impl Future<Output = ()>,
    ) -> T {
        let barrier = Arc::new(Barrier::new(2));
        *self.delay.lock().unwrap() = Some(Arc::clone(&barrier));
        let overtake = async {
            barrier.wait().await;
            meanwhile.await;
            barrier.wait().await;
        };
        tokio::join!(slow, overtake).0
    }
}

impl fmt::Display for LimitedClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

#[async_trait::async_trait]
impl ObjectStore for LimitedClient {
    async fn put_opts(&self, key: &Path, text: PutPayload, how: PutOptions) -> Answer<PutResult> {
        let delay = self.delay.lock().unwrap().take();
        if let Some(barrier) = delay {
            barrier.wait().await;
            barrier.wait().await;
        }
        match (self.refuse_write)(&how.mode) {
            Some(error) => Err(error),
            None => self.store.put_opts(key, text, how).await,
        }
    }

    async fn get_opts(&self, key: &Path, how: GetOptions) -> Answer<GetResult> {
        let found = self.store.get_opts(key, how).await;
        if (self.refuses_read)(found.is_ok()) {
            return Err(denied());
        }
        found
    }

    async fn put_multipart_opts(
        &self,
        key: &Path,
        how: PutMultipartOptions,
    ) -> Answer<Box<dyn MultipartUpload>> {
        self.store.put_multipart_opts(key, how).await
    }

    fn delete_stream(
        &self,
        keys: BoxStream<'static, Answer<Path>>,
    ) -> BoxStream<'static, Answer<Path>> {
        self.store.delete_stream(keys)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Answer<ObjectMeta>> {
        self.store.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Answer<ListResult> {
        self.store.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, how: CopyOptions) -> Answer<()> {
        self.store.copy_opts(from, to, how).await
    }
}

fn denied() -> Error {
    Error::PermissionDenied {
        path: "list".into(),
        source: "denied by the test".into(),
    }
}

fn memory() -> Store {
    Arc::new(object_store::memory::InMemory::new())
}

async fn append(store: &Store, number: u8) -> Result<WritePermission, Fault> {
    let add = |list: Option<Vec<u8>>| Ok(Some([list.unwrap_or_default(), vec![number]].concat()));
    StoredJson::new(store, "list".into()).update(add).await
}

async fn text_in(store: &Store) -> Bytes {
    store::read(store, &"list".into(), 100)
        .await
        .unwrap()
        .unwrap()
}

#[tokio::test]
async fn a_delayed_write_keeps_the_change_that_has_overtaken_it() {
    let folder = tempfile::tempdir().unwrap();
    for store in [
        memory(),
        store::open(folder.path().to_str().unwrap()).unwrap(),
    ] {
        let client = Arc::new(LimitedClient::of(&store));
        let slow: Store = client.clone();
        for number in [1, 3] {
            let overtake = async { append(&store, number).await.unwrap().unwrap() };
            assert_eq!(
                client.delay(append(&slow, number + 1), overtake).await,
                Ok(Ok(()))
            );
        }
        assert_eq!(text_in(&store).await, "[1,2,3,4]");
    }
}

#[tokio::test]
async fn a_store_without_conditional_writes_takes_each_change_however_it_refuses_them() {
    let refusals: [fn(&PutMode) -> Option<Error>; 4] = [
        |mode| (*mode != PutMode::Overwrite).then(denied),
        |mode| {
            (*mode != PutMode::Overwrite).then(|| Error::NotSupported {
                source: "no conditions".into(),
            })
        },
        |mode| {
            (*mode != PutMode::Overwrite).then(|| Error::Generic {
                store: "S3",
                source: "400 Bad Request".into(),
            })
        },
        |mode| {
            matches!(mode, PutMode::Update(_)).then(|| Error::Precondition {
                path: "list".into(),
                source: "no tag ever matches".into(),
            })
        },
    ];
    for refuse_write in refusals {
        let store: Store = Arc::new(LimitedClient {
            refuse_write,
            ..LimitedClient::of(&memory())
        });
        for number in [1, 2] {
            assert_eq!(append(&store, number).await, Ok(Ok(())));
        }
        assert_eq!(text_in(&store).await, "[1,2]");
    }
}

#[tokio::test]
async fn a_client_that_may_not_list_creates_and_changes_a_file() {
    let store: Store = Arc::new(LimitedClient {
        refuses_read: |exists| !exists,
        ..LimitedClient::of(&memory())
    });
    for number in [1, 2] {
        assert_eq!(append(&store, number).await, Ok(Ok(())));
    }
    assert_eq!(text_in(&store).await, "[1,2]");
}

#[tokio::test]
async fn a_client_that_may_not_list_can_retry_after_another_has_created_the_file() {
    let store = memory();
    let client = Arc::new(LimitedClient {
        refuses_read: |exists| !exists,
        ..LimitedClient::of(&store)
    });
    let slow: Store = client.clone();
    let overtake = async { append(&store, 1).await.unwrap().unwrap() };
    let lost = client.delay(append(&slow, 2), overtake).await;
    assert_eq!(lost.unwrap_err().kind, FaultKind::Unavailable);
    assert_eq!(append(&slow, 2).await, Ok(Ok(())));
    assert_eq!(text_in(&store).await, "[1,2]");
}

#[tokio::test]
async fn a_file_that_a_client_may_not_read_or_not_write_stays() {
    let store = memory();
    append(&store, 1).await.unwrap().unwrap();
    let blind: Store = Arc::new(LimitedClient {
        refuses_read: |_| true,
        ..LimitedClient::of(&store)
    });
    assert_eq!(append(&blind, 2).await, Err(denied().into()));
    let reader: Store = Arc::new(LimitedClient::read_only(&store));
    assert_eq!(append(&reader, 2).await, Ok(Err(denied().into())));
    assert_eq!(text_in(&store).await, "[1]");
}
