//! Opens the topic and the store of a job, and builds the publishers that write to them.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, FaultKind, Setting,
    retention::{add_topic, listed_name},
    store::{self, Store},
    stream::{EnvelopeWriter, MemoryTopic},
};
use geoclaim_producer::{EventOrder, PublishSettings, Publisher, PublisherBuilder};
use geoclaim_shard::{
    Connection,
    plumbing::{CurrentState, NoticeList, Upkeep, WriterEntry, is_dataset, span},
};

use super::{JobInput, PublishJob, columns::TopicColumns, writer::TopicWriter};
use crate::{CopyGap, Notice, StateProgress, topics::TopicPlace};

/// Pause between two attempts of an independent feed to open the store.
const START_PAUSE: Duration = Duration::from_secs(5);

/// Where a job writes, and with which settings.
pub(super) struct OpenTopic {
    pub(super) connection: Connection,
    pub(super) settings: PublishSettings,
    pub(super) store: Store,
    pub(super) writer: Arc<dyn EnvelopeWriter>,
    pub(super) topic_writer: TopicWriter,
    /// The state when the topic was opened. The records of a plain topic stand in for it. `None` for a dry run
    /// whose topic does not exist yet.
    pub(super) state: Option<CurrentState>,
    /// Whether the job treats the topic as plain. A dry run never does.
    pub(super) is_plain: bool,
    pub(super) is_dry_run: bool,
    pub(super) progress: StateProgress,
    pub(super) notices: NoticeList,
}

impl OpenTopic {
    /// Opens the topic and the store. Lets an unused topic keep a state, if its broker deletes no records. Also
    /// returns what the file of the writer has.
    pub(super) async fn open(
        job: &PublishJob,
        notices: &NoticeList,
    ) -> Result<(Self, WriterEntry), Fault> {
        if job.is_dry_run {
            return Self::open_dry(job, notices).await;
        }
        let connection = &job.connection;
        // A lifecycle rule of the bucket would delete the bodies that a state needs for good.
        let may_keep_state = !CurrentState::has_lifecycle(connection).await;
        let writer = place_of_writer(job)
            .writer_of_new(connection.topic_name(), job.new_partitions, may_keep_state)
            .await?;
        job.settings.validate(writer.topic().max_record_bytes)?;

        loop {
            match Self::open_store(job, notices, Arc::clone(&writer), may_keep_state).await {
                // A service outlasts an outage at its start, as it does a later one.
                Err(fault) if job.is_independent && fault.kind == FaultKind::Unavailable => {
                    tracing::warn!(cause = fault.one_line(), "cannot start yet; trying again");
                    tokio::time::sleep(START_PAUSE).await;
                }
                opened => return opened,
            }
        }
    }

    /// Opens the store, checks the writer of the topic, and finds its state.
    async fn open_store(
        job: &PublishJob,
        notices: &NoticeList,
        writer: Arc<dyn EnvelopeWriter>,
        may_keep_state: bool,
    ) -> Result<(Self, WriterEntry), Fault> {
        let connection = &job.connection;
        let topic = connection.topic_name();
        let properties = writer.topic();
        let store = connection.writable_store().await?;
        if is_dataset(&store, topic).await? {
            let detail = message!(
                "cannot publish to {topic}: it is a dataset, which only push changes; hint: push the whole table, or choose another topic"
            );
            return Err(Fault::configuration(detail).about(Setting::Topic));
        }
        let (topic_writer, entry) = TopicWriter::open(job, &store).await?;
        // Before the history, which marks the run as started.
        if let Some(name) = &properties.name {
            add_topic(&store, &listed_name(name, properties.cluster.as_deref())).await?;
        }

        let mut state = CurrentState::find(connection, &store).await?;
        #[cfg(feature = "kafka")]
        geoclaim_shard::plumbing::check_unrouted(&state).await?;
        if may_keep_state {
            state = state.begin().await?;
        }
        if may_keep_state && job.deletes_missing && state.is_lost() {
            let detail = message!("cannot delete missing features: {}", CopyGap::LostSnapshots);
            return Err(Fault::new(FaultKind::Missing, detail).about(Setting::Store));
        }
        // A whole input enters its name when it is accepted.
        let is_part_of_table = connection.table().is_some() && !job.deletes_missing;
        if is_part_of_table || matches!(job.input, JobInput::Feed(_)) {
            topic_writer.enter().await?;
        }
        let uses_state = may_keep_state && state.is_kept();
        #[cfg(feature = "kafka")]
        if uses_state
            && job.deletes_missing
            && let Some(kafka) = connection.place().kafka()
        {
            kafka.keep_own_records(topic, &job.settings.spool);
        }
        if !uses_state && !state.span.is_compacted {
            if matches!(job.input, JobInput::Feed(_)) {
                notices.give(Notice::FeedWithoutState);
            } else if may_keep_state && job.republishes() {
                notices.give(Notice::PlainTopic);
            }
        }

        let topic = Self {
            connection: connection.clone(),
            settings: job.settings.clone(),
            store,
            writer,
            topic_writer,
            state: Some(state),
            is_plain: !uses_state,
            is_dry_run: false,
            progress: StateProgress::default().in_spool(&job.settings.spool),
            notices: notices.clone(),
        };
        Ok((topic, entry))
    }

    /// Finds the state for a dry run, and creates nothing.
    async fn open_dry(
        job: &PublishJob,
        notices: &NoticeList,
    ) -> Result<(Self, WriterEntry), Fault> {
        let connection = &job.connection;
        let may_create_topic = connection.place().is_local() || job.new_partitions.is_some();
        let (store, state) = if may_create_topic
            && !connection
                .place()
                .has_topic(connection.topic_name())
                .await?
        {
            // The real run would create the topic, so the input is compared with nothing.
            (store::open("memory://")?, None)
        } else {
            // First, so that the error names a missing topic, and not its missing store.
            span(connection).await?;
            let store = connection.readable_store().await?;
            let state = CurrentState::find(connection, &store).await?;
            #[cfg(feature = "kafka")]
            geoclaim_shard::plumbing::check_unrouted(&state).await?;
            (store, Some(state))
        };

        let (topic_writer, entry) = TopicWriter::open(job, &store).await?;
        let topic = Self {
            connection: connection.clone(),
            settings: job.settings.clone(),
            store,
            writer: Arc::new(MemoryTopic::new()),
            topic_writer,
            state,
            is_plain: false,
            is_dry_run: true,
            progress: StateProgress::default().in_spool(&job.settings.spool),
            notices: notices.clone(),
        };
        Ok((topic, entry))
    }

    /// Returns the state, unless the topic is plain or does not exist.
    pub(super) fn kept_state(&self) -> Option<&CurrentState> {
        self.state.as_ref().filter(|_| !self.is_plain)
    }

    /// Begins to build a publisher that writes to the topic.
    pub(super) fn publisher(&self, order: EventOrder, columns: &TopicColumns) -> PublisherBuilder {
        // The opening has registered the topic already, and a dry run stores nothing.
        Publisher::builder(Arc::clone(&self.store), Arc::clone(&self.writer))
            .settings(self.settings.clone())
            .order(order)
            .columns(columns.ledger.clone())
            .without_registration()
    }

    /// Returns what keeps the snapshots of the topic.
    pub(super) fn upkeep(&self) -> Upkeep {
        Upkeep {
            connection: self.connection.clone(),
            store: Arc::clone(&self.store),
            progress: self.progress.clone(),
            notices: self.notices.clone(),
        }
    }
}

/// Returns the place of the topic, with the properties that the writer of a job needs.
fn place_of_writer(job: &PublishJob) -> TopicPlace {
    let place = job.connection.place();
    #[cfg(feature = "kafka")]
    if job.is_independent
        && let Some(kafka) = place.kafka()
    {
        let timeout = job.event_timeout.unwrap_or(PublishJob::EVENT_TIMEOUT);
        return TopicPlace::Kafka(super::feed_writer::settings_of(kafka.clone(), timeout));
    }
    place.clone()
}
