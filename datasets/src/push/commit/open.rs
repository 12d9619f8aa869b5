//! First requests of a push: checks the store, reserves the folder, and takes the lease.

use geoclaim_common::{Fault, FaultKind, Setting, retention::states, store};
use geoclaim_shard::plumbing::{NoticeList, PublishLease, WriterFile, is_dataset};

use crate::{push::PushJob, release::ReleaseFiles};

/// Name of `push` as the writer of a topic.
pub(super) const WRITER: &str = "push";

/// What a store has of a dataset.
#[derive(Clone, Copy, PartialEq)]
enum DatasetFolder {
    Missing,
    Reserved,
    Released,
}

pub(super) fn refusal_without_topic(topic: &str) -> Fault {
    let detail = message!(
        "cannot push to the store alone: the dataset {topic} has a topic, whose consumers would miss this release; hint: connect to its brokers or its local directory"
    );
    Fault::new(FaultKind::Rejected, detail).about(Setting::Brokers)
}

/// Returns whether a folder of snapshots belongs to a topic. Its name is `TOPIC` with Kafka, and
/// `TOPIC.ID` for a local topic.
fn is_state_of(state: &str, topic: &str) -> bool {
    state == topic
        || state
            .rsplit_once('.')
            .is_some_and(|(name, id)| name == topic && id.len() == 16)
}

impl PushJob {
    /// Checks the store, reserves the folder of a new dataset, and waits for the lease of the dataset.
    pub(super) async fn take_lease(
        &self,
        files: &ReleaseFiles,
        notices: &NoticeList,
    ) -> Result<PublishLease, Fault> {
        let store = &files.0.store;
        let url = self.connection.store_url();
        let topic = self.connection.topic_name();

        let probe = async {
            Ok(tokio::join!(
                store::check_creates(store),
                self.find_folder(files)
            ))
        };
        // Of several failures, the one of the earliest check has the best explanation.
        let ((), (writable, folder)) = tokio::try_join!(store::check(store), probe)?;
        writable?;
        let folder = folder?;

        if folder == DatasetFolder::Released {
            return PublishLease::of_dataset(url, store, Some(topic), notices).await;
        }
        if folder == DatasetFolder::Missing {
            files.reserve().await?;
        }

        // A sweep that began before does not know this dataset, and could delete one of its bodies.
        let sweep_lease = PublishLease::of_dataset(url, store, None, notices).await?;
        let (ended, lease) = tokio::join!(
            sweep_lease.during(async { Ok(()) }),
            PublishLease::of_dataset(url, store, Some(topic), notices)
        );
        ended.and(lease)
    }

    /// Finds what the store has of the dataset, and refuses to take over a stream from its writer, or without its topic.
    async fn find_folder(&self, files: &ReleaseFiles) -> Result<DatasetFolder, Fault> {
        if is_dataset(&files.0.store, self.connection.topic_name()).await? {
            return Ok(DatasetFolder::Released);
        }
        let topic = self.connection.topic_name();
        if !self.has_topic()
            && states(&files.0.store)
                .await?
                .iter()
                .any(|state| is_state_of(state, topic))
        {
            return Err(refusal_without_topic(topic));
        }
        if self.has_topic() {
            let file = WriterFile::new(&files.0.store, topic);
            file.check(&file.read().await?, WRITER)?;
        }
        if files.is_reserved().await? {
            return Ok(DatasetFolder::Reserved);
        }
        Ok(DatasetFolder::Missing)
    }
}
