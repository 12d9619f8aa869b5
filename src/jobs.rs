//! The jobs of a connection that a consumer does not need.

use geoclaim_common::Fault;
#[cfg(feature = "kafka")]
use geoclaim_producer::sweep::SweepSettings;
use geoclaim_producer::{EventMetadata, Source};

use crate::{
    Connection, DatasetAddress, DatasetCheck, DatasetStatus, FaultKind, FeatureQuestion,
    FeatureVerdict, FeedSender, JobFuture, PublishJob, PullJob, PushJob, ReadJob, ReleaseChoice,
    ReleaseSweep, StoreStatus, release_number::find_release, sink::SinkUrl, status::status_of,
};
#[cfg(feature = "kafka")]
use crate::{OpenAudit, OpenSweep, Referrers, SourceTopic};

impl Connection {
    /// Publishes the features of these sources.
    ///
    /// The next source is taken only when the last one is read. The iterator can wait for it, because
    /// it runs on a thread of its own. For events from async code, use [`Connection::feed`].
    pub fn publish<S>(&self, sources: S) -> PublishJob
    where
        S: IntoIterator<Item = Source, IntoIter: Send + 'static>,
    {
        PublishJob::of_sources(self, sources)
    }

    /// Deletes the features with these ids. Consumers remove them from their sinks.
    pub fn delete(&self, ids: impl IntoIterator<Item = impl Into<String>>) -> PublishJob {
        PublishJob::without_input(self).delete(ids)
    }

    /// Does the same, and gives each deletion this event id, version or time. See
    /// [`PublishJob::delete_with`].
    pub fn delete_with(
        &self,
        ids: impl IntoIterator<Item = impl Into<String>>,
        metadata: EventMetadata,
    ) -> PublishJob {
        PublishJob::without_input(self).delete_with(ids, metadata)
    }

    /// Publishes the events that a program sends one by one. Run the job while you send.
    ///
    /// Each event is published, without a comparison with the state. When the job is
    /// [stopped](crate::OpenPublish::run_until), it accepts no more events, and finishes the others.
    ///
    /// ```no_run
    /// # async fn ships(ships: geoclaim::Connection) -> Result<(), Box<dyn std::error::Error>> {
    /// use geoclaim::{NewFeature, geo_types::Point};
    ///
    /// let (job, feed) = ships.feed();
    /// let job = tokio::spawn(job.into_future());
    /// let receipt = feed.send(NewFeature::new("ferry", &Point::new(8.5, 47.3), ())?).await?;
    /// receipt.durable().await?;
    /// drop(feed);
    /// job.await??;
    /// # Ok(())
    /// # }
    /// ```
    pub fn feed(&self) -> (PublishJob, FeedSender) {
        PublishJob::of_feed(self)
    }

    /// Publishes each record of another topic exactly once. The job runs until it is stopped,
    /// unless the source is read [until its end](SourceTopic::until_end).
    #[cfg(feature = "kafka")]
    pub fn publish_topic(&self, source: SourceTopic) -> PublishJob {
        PublishJob::of_topic(self, source)
    }

    /// Reads the features that the topic has now.
    pub fn read(&self) -> ReadJob {
        ReadJob::of_topic(self)
    }

    /// Describes the dataset with its kept releases, or the stream, and the consumer groups of its topic. Changes
    /// nothing. To count the features of a stream, it reads the records after the last snapshot, and its index.
    ///
    /// # Errors
    /// Returns an error if there is neither a dataset nor a topic of this name, or one cannot be read.
    pub async fn status(&self) -> Result<DatasetStatus, Fault> {
        status_of(&self.for_job()).await
    }

    /// Says why a copy has or lacks a feature.
    #[doc(hidden)]
    pub fn verdict(&self, question: FeatureQuestion) -> JobFuture<FeatureVerdict> {
        question.answer(self.clone())
    }

    /// Prepares a sweep of the store, which reads the topic, its dead letters and all `referrers`,
    /// with their snapshots. Start it with [`OpenSweep::run`].
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) for a local directory or a
    /// wrong setting, and the errors of the store and the broker.
    #[cfg(feature = "kafka")]
    pub async fn sweep(
        &self,
        settings: SweepSettings,
        referrers: &Referrers,
    ) -> Result<OpenSweep, Fault> {
        OpenSweep::open(self, settings, referrers).await
    }

    /// Prepares an audit of the topic, its dead letters, all `referrers`, their snapshots and the
    /// store. Start it with [`OpenAudit::run`].
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) for a local directory, and the
    /// errors of the store and the broker.
    #[cfg(feature = "kafka")]
    pub async fn audit(&self, referrers: &Referrers) -> Result<OpenAudit, Fault> {
        OpenAudit::open(self, referrers).await
    }

    /// Makes these sources the next release of the dataset: as one table, or as [several](PushJob::all_tables).
    ///
    /// With a topic, the job then sends an envelope for each change. The first push turns a topic into a
    /// dataset, which [`Connection::publish`] refuses from then on.
    pub fn push(&self, sources: impl IntoIterator<Item = Source>) -> PushJob {
        PushJob::new(self, sources)
    }

    /// Makes a new release with the features and the schema of a kept one. Copies and consumers follow it like any
    /// other. No guard applies unless it is set. What the dataset withholds stays withheld.
    pub fn rollback(&self, number: u64) -> PushJob {
        PushJob::of_rollback(self, number)
    }

    /// Pulls the dataset into a copy, such as `alps.gpkg` or `postgres://user@host/database`. That needs no
    /// broker, and only the right to read objects.
    pub fn pull(&self, copy: impl Into<SinkUrl>) -> PullJob {
        PullJob::of_dataset(self, copy)
    }

    /// Returns the number of a kept release, such as the one of a date for a [rollback](Self::rollback).
    ///
    /// # Errors
    /// Returns an error if the dataset cannot be read, or does not keep such a release.
    pub async fn find_release(&self, choice: ReleaseChoice) -> Result<u64, Fault> {
        find_release(self, choice).await
    }

    /// Checks the dataset in its store, which can be a web server. Damage is no error, but part of the result.
    pub fn verify_dataset(&self) -> DatasetCheck {
        DatasetCheck::new(self)
    }

    /// Finds the old releases of the dataset, with the store alone. If the store has no topics, also finds
    /// the bodies that no dataset needs. With Kafka, `Connection::sweep` does both.
    pub fn sweep_releases(&self) -> ReleaseSweep {
        ReleaseSweep::new(self)
    }

    /// Connects to the [dataset](Self::dataset) at an address: `STORE/releases/NAME/`.
    ///
    /// The last slash can be missing, and `index.html` can follow it. The query of a web address goes with each request.
    ///
    /// ```
    /// let trees = geoclaim::Connection::of_address("https://maps.example.org/site/releases/trees/")?;
    /// assert_eq!(trees.topic_name(), "trees");
    /// # Ok::<(), geoclaim::Fault>(())
    /// ```
    ///
    /// # Errors
    /// Returns an error if the text is no such address.
    pub fn of_address(address: &str) -> Result<Self, Fault> {
        let DatasetAddress { store, name } = address.parse()?;
        Ok(Self::dataset(store, name))
    }
}

impl StoreStatus {
    /// Adds the details of the streams, if a connection to the same store is local.
    ///
    /// # Errors
    /// Returns an error if a topic cannot be read.
    pub async fn with_streams(mut self, connection: Option<Connection>) -> Result<Self, Fault> {
        let Some(local) = connection.filter(|connection| connection.place().is_local()) else {
            return Ok(self);
        };
        for name in &self.streams {
            let stream = local.clone().topic(name);
            match stream.status().await {
                // The store can also serve the topics of other directories.
                Err(fault) if fault.kind == FaultKind::Configuration => {}
                details => self.stream_details.push(details?),
            }
        }
        Ok(self)
    }
}
