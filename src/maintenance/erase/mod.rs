//! Erase: deletes all that is not the present state of a topic, also in its regional topics.
//!
//! 1. `bodies.rs` lists the bodies that these topics refer to, in the store.
//! 2. `records.rs` writes two snapshots of each topic, and waits for its readers. It then deletes the earlier
//!    snapshots and records.
//! 3. `letters.rs` deletes the outdated dead letters.
//! 4. `kafka.rs` or `local.rs` deletes the bodies that nothing refers to. It also excludes sweeps and cleanings
//!    from step 1 on.
//! 5. `bodies.rs` names the listed bodies that are left.
//!
//! Each step leaves the topics and the store valid, and can be repeated. So a killed erase is just run again.

mod bodies;
#[cfg(feature = "kafka")]
mod kafka;
mod letters;
#[cfg(feature = "gpkg")]
mod local;
mod records;

use std::{collections::BTreeSet, time::Duration};

use geoclaim_common::{Fault, FaultKind, Message, Setting, Spool, ToMessage, store::Store};
#[cfg(feature = "kafka")]
use geoclaim_producer::sweep::SweepSettings;
use geoclaim_shard::{
    Connection,
    plumbing::{COMPLETING, CurrentState, NoticeList, WriterFile, is_dataset},
};
use serde::Serialize;

#[cfg(feature = "kafka")]
use super::Referrers;
use crate::{JobFuture, Notice, StateProgress, topics::TopicPlace};

/// Pause between two polls of something for which the job waits.
const PAUSE: Duration = Duration::from_secs(1);

/// Job that deletes the past of a topic. Made by [`Connection::erase`](crate::Connection::erase).
///
/// With Kafka, it takes 15 to 35 minutes if it has to delete bodies. It gives a [`Notice`] for each wait.
/// You can drop it at any time, and run another one.
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct EraseJob {
    connection: Connection,
    deletes: bool,
    progress: StateProgress,
    #[cfg(feature = "kafka")]
    sweep: Option<(SweepSettings, Referrers)>,
}

/// What an erase has deleted, or would delete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Erased {
    /// Number of offsets by which the topics were trimmed.
    pub records: u64,
    /// Number of earlier snapshots.
    pub snapshots: u64,
    /// Number of outdated dead letters.
    pub dead_letters: u64,
    /// Number of deleted bodies. It is 0 unless the job deletes.
    pub bodies: u64,
    /// The stopped groups that have not read all records. They continue from the state.
    pub stopped_groups: BTreeSet<String>,
    /// What can still have earlier values, each with its remedy. **The erase is complete only if this is empty.**
    pub left: Vec<Message>,
}

/// A running erase.
struct Erasure {
    job: EraseJob,
    store: Store,
    /// The topic and its regional topics, each after its source.
    topics: Vec<String>,
    notices: NoticeList,
}

impl EraseJob {
    pub(crate) fn new(connection: &Connection) -> Self {
        Self {
            connection: connection.for_job(),
            deletes: false,
            progress: StateProgress::default(),
            #[cfg(feature = "kafka")]
            sweep: None,
        }
    }

    /// Deletes. By default, the job only counts.
    pub fn delete(mut self) -> Self {
        self.deletes = true;
        self
    }

    /// Sets where the job keeps the temporary files in which it sorts. Default: [`Spool::default`].
    pub fn spool(mut self, spool: &Spool) -> Self {
        self.progress = self.progress.in_spool(spool);
        self
    }

    /// Sets the times of the protocol with publishers, and what refers to bodies besides the topics that the
    /// store lists. A margin or a grace period of zero stands for the least one, which is the default.
    #[cfg(feature = "kafka")]
    pub fn sweep_with(mut self, settings: SweepSettings, referrers: Referrers) -> Self {
        self.sweep = Some((settings, referrers));
        self
    }

    /// Returns a handle for the progress of reading and writing snapshots, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    async fn run(self) -> Result<Erased, Fault> {
        let connection = self.connection.clone();
        let topic = connection.topic_name();
        if connection.template()?.is_some() {
            let why = message!("it is a template; hint: erase the topic of each table");
            return Err(refusal(topic, FaultKind::Configuration, why).about(Setting::Topic));
        }
        connection.validate()?;

        let erasure = Erasure {
            store: connection.readable_store().await?,
            topics: vec![topic.to_owned()],
            notices: NoticeList::new(connection.notice_handler()),
            job: self,
        };
        erasure.check(topic).await?;

        let mut erased = Erased::default();
        if let Some(held) = WriterFile::new(&erasure.store, topic).read().await?.held {
            erased.left.push(message!(
                "the follower of {topic} holds back the deletion of {} features, which stay in the state; hint: if their rows are gone on purpose, run geoclaim writer --topic {topic} --confirm-deletions with these connection options, and erase again",
                held.count
            ));
        }
        match connection.place() {
            #[cfg(feature = "kafka")]
            TopicPlace::Kafka(_) => kafka::erase(erasure, &mut erased).await?,
            #[cfg(feature = "gpkg")]
            TopicPlace::Local(directory) => local::erase(&erasure, directory, &mut erased).await?,
            // The check has refused a connection without topics.
            _ => {}
        }
        Ok(erased)
    }
}

impl IntoFuture for EraseJob {
    type Output = Result<Erased, Fault>;
    type IntoFuture = JobFuture<Erased>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl Erasure {
    fn connection(&self, topic: &str) -> Connection {
        self.job.connection.clone().topic(topic)
    }

    async fn state(&self, topic: &str) -> Result<CurrentState, Fault> {
        CurrentState::find(&self.connection(topic), &self.store).await
    }

    /// Returns the state of a topic, and refuses one whose records may be all that it has of a feature.
    async fn check(&self, topic: &str) -> Result<CurrentState, Fault> {
        let state = self.state(topic).await?.compare_with_log().await?;
        if is_dataset(&self.store, topic).await? {
            let why = message!(
                "it is a dataset, whose releases have its past; hint: use `geoclaim sweep --keep-releases 1 --delete`"
            );
            return Err(refusal(topic, FaultKind::Configuration, why));
        }
        if !state.is_kept() {
            let why = message!(
                "it is plain, so its records are its only copy; hint: check the store, or give the topic a state with `geoclaim snapshot`"
            );
            return Err(refusal(topic, FaultKind::Configuration, why));
        }
        if !state.is_complete() {
            let why = message!("its state is incomplete; hint: {COMPLETING}");
            return Err(refusal(topic, FaultKind::Rejected, &why));
        }
        Ok(state)
    }

    /// Returns the existing topics that use the store.
    async fn store_topics(&self) -> Result<Vec<String>, Fault> {
        let connection = &self.job.connection;
        match connection.place() {
            #[cfg(feature = "kafka")]
            TopicPlace::Kafka(_) => {
                super::referrers::existing_topics(connection, &self.store, &[]).await
            }
            #[cfg(feature = "gpkg")]
            TopicPlace::Local(directory) => directory.topics(),
            _ => Ok(Vec::new()),
        }
    }

    /// Says for what the job waits, and sleeps.
    async fn wait(&self, cause: String, time: Duration) {
        self.notices
            .without_repetitions()
            .give(Notice::EraseWaits { cause });
        tokio::time::sleep(time).await;
    }
}

fn refusal(topic: &str, kind: FaultKind, why: impl ToMessage) -> Fault {
    Fault::new(kind, message!("cannot erase topic {topic}: {why}"))
}
