//! One member's connection to the store. The seed chooses how long each request takes, and whether it fails.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::stream::BoxStream;
use geoclaim_common::store::Store;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result as Answer,
    path::Path,
};
use tokio::time::sleep;

use super::world::{Client, GROUP, TOPIC};
use crate::{parts::Snapshots, state::group_file};

/// Time after which a request to a store that is away fails.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) struct StoreClient {
    client: Client,
    store: Store,
    /// The key of each partition's checkpoint.
    checkpoints: Arc<[Path]>,
}

#[derive(Clone, Copy, Hash, PartialEq)]
enum Method {
    Read,
    Write,
}

/// Counts a request as open until it is dropped.
struct OpenRequest(Client);

impl OpenRequest {
    fn of(client: &Client) -> Self {
        client.with_facts(|facts| facts.open_requests += 1);
        Self(client.clone())
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let now = self.0.world().now;
        self.0.with_facts(|facts| {
            facts.open_requests -= 1;
            facts.last_answer = now;
        });
    }
}

fn outage() -> Error {
    Error::Generic {
        store: "simulated",
        source: Box::new(std::io::Error::from(std::io::ErrorKind::TimedOut)),
    }
}

impl StoreClient {
    pub(super) fn new(client: &Client, store: &Store) -> Self {
        let folder = Snapshots::of(store, TOPIC, None).folder;
        let partitions = client.world().logs.len();
        Self {
            client: client.clone(),
            store: Arc::clone(store),
            checkpoints: (0..partitions)
                .map(|id| group_file(folder.as_ref(), GROUP, &id.to_string()))
                .collect(),
        }
    }

    fn is_away(&self, method: Method) -> bool {
        let world = self.client.world();
        let facts = &world.members[self.client.member];
        world.now < facts.without_store_until
            || (method == Method::Write && world.now < facts.without_writes_until)
    }

    /// Sends a request, which can be slow or lost on its way there, and on its way back.
    async fn send<T>(
        &self,
        method: Method,
        key: &Path,
        request: impl Future<Output = Answer<T>>,
    ) -> Answer<T> {
        let _open = OpenRequest::of(&self.client);
        let mut random = self.client.draw((method, key));
        self.travel(method, &mut random).await?;
        let answer = request.await;
        self.travel(method, &mut random).await?;
        answer
    }

    async fn travel(&self, method: Method, random: &mut fastrand::Rng) -> Answer<()> {
        let fate = if self.client.is_flaky() {
            random.u8(..40)
        } else {
            u8::MAX
        };
        let is_slow = fate == 0 || (method == Method::Write && fate == 1);
        let millis = if is_slow {
            random.u64(200..14_000)
        } else {
            random.u64(1..20)
        };
        sleep(Duration::from_millis(millis)).await;

        if self.is_away(method) {
            sleep(TIMEOUT).await;
            return Err(outage());
        }
        if fate == 2 { Err(outage()) } else { Ok(()) }
    }

    /// Notes a write of a member's run, which can be over by now.
    fn written(&self, key: &Path, run: u64) {
        self.client.with_facts(|facts| facts.store_writes += 1);
        let Some((id, _)) = (0..)
            .zip(&*self.checkpoints)
            .find(|(_, checkpoint)| *checkpoint == key)
        else {
            return;
        };

        self.client.note(format_args!("writes checkpoint {id}"));
        for (member, facts) in self.client.world().members.iter_mut().enumerate() {
            if member == self.client.member && facts.runs == run {
                facts.saved.insert(id);
            } else if facts.partitions.contains(&id) {
                facts.contested.insert(id);
            }
        }
    }
}

impl fmt::Display for StoreClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

#[async_trait::async_trait]
impl ObjectStore for StoreClient {
    async fn put_opts(&self, key: &Path, text: PutPayload, how: PutOptions) -> Answer<PutResult> {
        let connection = self.clone();
        let key = key.clone();
        let run = self.client.with_facts(|facts| facts.runs);
        // A write that is on its way arrives also if nobody waits for it any more.
        let write = tokio::spawn(async move {
            let request = async {
                let answer = connection.store.put_opts(&key, text, how).await?;
                connection.written(&key, run);
                Ok(answer)
            };
            connection.send(Method::Write, &key, request).await
        });
        write.await.map_err(|_| outage())?
    }

    async fn get_opts(&self, key: &Path, how: GetOptions) -> Answer<GetResult> {
        let request = self.store.get_opts(key, how);
        // A thread waits for each part of a snapshot, and no simulated time passes while it does.
        if key.extension() == Some("parquet") {
            return request.await;
        }
        self.client.world().checkpoint_reads += usize::from(self.checkpoints.contains(key));
        self.send(Method::Read, key, request).await
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Answer<ListResult> {
        let folder = prefix.cloned().unwrap_or_default();
        self.send(
            Method::Read,
            &folder,
            self.store.list_with_delimiter(prefix),
        )
        .await
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Answer<ObjectMeta>> {
        self.store.list(prefix)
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

    async fn copy_opts(&self, from: &Path, to: &Path, how: CopyOptions) -> Answer<()> {
        self.store.copy_opts(from, to, how).await
    }
}
