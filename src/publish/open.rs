//! Checks a publish job, and opens its topic and its store.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, FaultKind, Setting,
    chunk_table::COORDINATES_LEVEL,
    envelope::check_id,
    limits,
    retention::{add_topic, listed_name},
    store::{self, Store},
    stream::{EnvelopeWriter, MemoryTopic},
};
use geoclaim_producer::{
    EventOrder, PublishSettings, Publisher, RunHistory,
    identity::{is_named, new_run},
};
use geoclaim_shard::plumbing::{CurrentState, NoticeList, WriterEntry, is_dataset, span};

use super::{
    Compression, JobInput, OpenPublish, PublishJob, SourceList,
    bases::StateBases,
    changes::{ChangeGate, GateMode},
    columns::TopicColumns,
    deletions::Deletions,
    plain::{self, SentFeatures},
    run::{PublishParts, PublishWork},
    whole::WholeInput,
    writer::{TopicWriter, check_name, not_the_writer},
};
use crate::{CopyGap, JobFuture, Notice, StateProgress, topics::TopicPlace};

/// Pause between two attempts of an independent feed to open the store.
const START_PAUSE: Duration = Duration::from_secs(5);

/// Where a job writes.
pub(super) struct PublishTarget {
    pub(super) writer: Arc<dyn EnvelopeWriter>,
    pub(super) store: Store,
    /// `None` for a dry run whose topic does not exist yet.
    pub(super) state: Option<CurrentState>,
    /// Whether the job goes by the state. Otherwise it treats the topic as plain.
    pub(super) uses_state: bool,
    pub(super) topic_writer: TopicWriter,
    /// What the file of the writer had when the job was opened.
    pub(super) entry: WriterEntry,
}

impl PublishJob {
    /// Checks the settings, and opens the topic and the store. Publishes nothing yet.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if a setting is wrong, and
    /// [`FaultKind::Unavailable`](crate::FaultKind::Unavailable) if the broker or the store does not
    /// answer.
    pub async fn open(self) -> Result<OpenPublish, Fault> {
        self.boxed_open().await
    }

    /// Checks the settings, opens the topic and the store, and builds the publisher with what it
    /// needs to compare, patch and delete.
    #[inline(never)]
    fn boxed_open(self) -> JobFuture<OpenPublish> {
        Box::pin(async move {
            self.check()?;
            let event_timeout = self.checked_event_timeout()?;
            let mut settings = self.resolved_settings()?;
            settings.validate(None)?;
            let connection = &self.connection;
            let is_local = connection.place().is_local();
            let notices = self.first_notices();

            let has_sources = matches!(self.input, JobInput::Sources(_));
            let mut run = self.named_run();
            // Such a job publishes a dataset again, so only its changes need to be sent.
            let republishes = has_sources && (run.is_some() || is_local || self.deletes_missing);
            let PublishTarget {
                writer,
                store,
                state,
                uses_state,
                topic_writer,
                entry,
            } = if self.is_dry_run {
                self.dry_target().await?
            } else {
                self.target(&settings, republishes, &notices).await?
            };
            // All runs into a local topic share one name, unless the caller gives another.
            if is_local
                && run.is_none()
                && let Some(state) = &state
            {
                run = Some(format!("local-{}", state.span.id));
            }

            let mut owner = None;
            if has_sources {
                owner = topic_writer.owner(&entry);
            }
            if let Some(owner) = &owner
                && !(uses_state && state.as_ref().is_some_and(CurrentState::is_complete))
            {
                let why = not_the_writer(
                    owner,
                    "the topic has no complete state that shows which are new",
                );
                return Err(Fault::configuration(format!(
                    "cannot publish the input: {why}"
                )));
            }

            let mode = GateMode {
                compares: uses_state && (republishes || self.is_dry_run || owner.is_some()),
                is_whole: self.deletes_missing,
                is_judged: self.deletes_missing,
                is_plain: self.deletes_missing && !uses_state,
                owner,
                keeps_ids: settings.event_properties.id.is_some(),
                resends: self.resends,
                is_dry_run: self.is_dry_run,
                follows: false,
            };
            if mode.is_whole && mode.keeps_ids && !uses_state {
                tracing::warn!(
                    "the topic keeps no state, so copies ignore a deleted row that returns with its old event id; publish without event ids, or give the topic a state"
                );
            }
            geoclaim_common::plumbing::warn_of_unusable_spool(&settings.spool);
            let progress = StateProgress::default().in_spool(&settings.spool);
            let mut compared_state = None;
            if mode.reads_state() {
                compared_state = state.clone();
            }
            let mut gate = None;
            if has_sources && (uses_state || mode.is_plain) {
                gate = Some(Arc::new(ChangeGate::new(
                    mode,
                    progress.clone(),
                    notices.clone(),
                )?));
            }

            let makes_patches =
                self.makes_patches && !self.is_dry_run && !matches!(self.input, JobInput::Nothing);
            let (bases, finder) = if makes_patches {
                state
                    .clone()
                    .map(|state| StateBases::new(state, &settings.spool))
                    .unzip()
            } else {
                (None, None)
            };
            // Patches can use the records of a plain topic. From here on, `None` means a plain
            // topic.
            let state = if uses_state { state } else { None };

            // A whole input stores its choice only when it is accepted.
            let stores_early = !self.deletes_missing && !self.is_dry_run;
            let columns = TopicColumns::new(&self, &topic_writer, &entry, stores_early);
            let work = match self.input {
                JobInput::Sources(sources)
                    if self.deletes_missing && !self.accepts_row_security =>
                {
                    // Rows that row-level security hides would be deleted, so such a table is
                    // refused.
                    PublishWork::Sources(SourceList::new(sources.map(crate::Source::with_all_rows)))
                }
                JobInput::Sources(sources) => PublishWork::Sources(sources),
                JobInput::Feed(events) => PublishWork::Feed(events, event_timeout),
                JobInput::Nothing => PublishWork::Sources(SourceList::new(std::iter::empty())),
                #[cfg(feature = "kafka")]
                JobInput::Topic(source) => {
                    let opened = source.open(connection, writer.topic().max_record_bytes);
                    let opened = opened.await?;
                    topic_writer.enter().await?;
                    PublishWork::Topic(Box::new(opened))
                }
            };
            let history = match &run {
                Some(run) if has_sources && !uses_state => {
                    plain::history(connection, &store, run).await?
                }
                _ => RunHistory::new(&settings.run),
            };
            settings.run = run.unwrap_or(settings.run);

            let mut named_ids = self.deleted;
            named_ids.sort_by(|a, b| a.0.cmp(&b.0));
            named_ids.dedup();
            let deletions = Arc::new(Deletions {
                connection: connection.clone(),
                store: Arc::clone(&store),
                writer: SentFeatures::new(writer, self.deletes_missing && !uses_state),
                form: settings.form,
                named_ids,
                state,
                progress,
                is_dry_run: self.is_dry_run,
                limit: self.delete_limit,
                topic_writer,
                notices,
            });

            let order = if self.is_independent {
                EventOrder::Feature
            } else {
                self.order
            };
            // `target` has registered the topic already, and a dry run stores nothing.
            let mut publisher = Publisher::builder(store, Arc::clone(&deletions.writer))
                .settings(settings)
                .order(order)
                .history(history)
                .columns(columns.ledger.clone())
                .without_registration();
            if let Some(gate) = &gate {
                publisher = publisher.gate(Arc::clone(gate) as _);
            }
            let mut whole_input = None;
            if self.deletes_missing
                && let Some(gate) = &gate
            {
                let judge = Arc::new(WholeInput::new(
                    Arc::clone(gate),
                    Arc::clone(&deletions),
                    columns.clone(),
                ));
                publisher = publisher.judge(Arc::clone(&judge) as _);
                whole_input = Some(judge);
            }
            if let Some(bases) = bases {
                publisher = publisher.patches_from(Arc::new(bases));
            }
            let parts = PublishParts {
                finder,
                deletions,
                gate,
                whole_input,
                columns: columns.clone(),
                compared_state,
                takes_turn: self.deletes_missing && !self.is_dry_run,
            };
            let is_endless = !matches!(work, PublishWork::Sources(_));
            let opened = OpenPublish::new(publisher, work, parts, self.on_problem)?;
            if is_endless {
                columns.store().await?;
            }
            Ok(opened)
        })
    }

    /// Returns the list for the notices of the job, with those about its connection.
    pub(super) fn first_notices(&self) -> NoticeList {
        let connection = &self.connection;
        let notices = NoticeList::new(connection.notice_handler());
        if !connection.place().is_local() && !connection.store_url().contains("://") {
            let directory = connection.store_url().to_owned();
            notices.give(Notice::LocalStore { directory });
        }
        notices
    }

    /// Opens the topic and the store. Lets an unused topic keep a state, if its broker deletes no records.
    /// `republishes` says that the job would compare with a state.
    pub(super) async fn target(
        &self,
        settings: &PublishSettings,
        republishes: bool,
        notices: &NoticeList,
    ) -> Result<PublishTarget, Fault> {
        let connection = &self.connection;
        let topic = connection.topic_name();
        // A lifecycle rule of the bucket would delete the bodies that a state needs for good.
        let may_keep_state = !CurrentState::has_lifecycle(connection).await;
        let writer = self
            .place_of_writer()
            .writer_of_new(topic, self.new_partitions, may_keep_state)
            .await?;
        settings.validate(writer.topic().max_record_bytes)?;

        loop {
            let opening =
                self.target_in_store(Arc::clone(&writer), may_keep_state, republishes, notices);
            match opening.await {
                // A service outlasts an outage at its start, as it does a later one.
                Err(fault) if self.is_independent && fault.kind == FaultKind::Unavailable => {
                    tracing::warn!(cause = fault.one_line(), "cannot start yet; trying again");
                    tokio::time::sleep(START_PAUSE).await;
                }
                target => return target,
            }
        }
    }

    /// Opens the store, checks the writer of the topic, and finds its state.
    async fn target_in_store(
        &self,
        writer: Arc<dyn EnvelopeWriter>,
        may_keep_state: bool,
        republishes: bool,
        notices: &NoticeList,
    ) -> Result<PublishTarget, Fault> {
        let connection = &self.connection;
        let topic = connection.topic_name();
        let properties = writer.topic();
        let store = connection.writable_store().await?;
        if is_dataset(&store, topic).await? {
            let detail = format!(
                "cannot publish to {topic}: it is a dataset, which only push changes; hint: push the whole table, or choose another topic"
            );
            return Err(Fault::configuration(detail).about(Setting::Topic));
        }
        let (topic_writer, entry) = TopicWriter::open(self, &store).await?;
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
        if may_keep_state && self.deletes_missing && state.is_lost() {
            let detail = format!("cannot delete missing features: {}", CopyGap::LostSnapshots);
            return Err(Fault::new(FaultKind::Missing, detail).about(Setting::Store));
        }
        // A whole input enters its name when it is accepted.
        let is_part_of_table = connection.table().is_some() && !self.deletes_missing;
        if is_part_of_table || matches!(self.input, JobInput::Feed(_)) {
            topic_writer.enter().await?;
        }
        let uses_state = may_keep_state && state.is_kept();
        #[cfg(feature = "kafka")]
        if uses_state
            && self.deletes_missing
            && let Some(kafka) = connection.place().kafka()
        {
            kafka.keep_own_records(topic, &self.settings.spool);
        }
        if !uses_state && !state.span.is_compacted {
            if matches!(self.input, JobInput::Feed(_)) {
                notices.give(Notice::FeedWithoutState);
            } else if may_keep_state && republishes {
                notices.give(Notice::PlainTopic);
            }
        }

        Ok(PublishTarget {
            uses_state,
            state: Some(state),
            writer,
            store,
            topic_writer,
            entry,
        })
    }

    /// Returns the place of the topic, with the properties that the writer of this job needs.
    fn place_of_writer(&self) -> TopicPlace {
        let place = self.connection.place();
        #[cfg(feature = "kafka")]
        if self.is_independent
            && let Some(kafka) = place.kafka()
        {
            let timeout = self.event_timeout.unwrap_or(Self::EVENT_TIMEOUT);
            return TopicPlace::Kafka(super::feed_writer::settings_of(kafka.clone(), timeout));
        }
        place.clone()
    }

    /// Finds the state for a dry run. The records of a plain topic stand in for it.
    async fn dry_target(&self) -> Result<PublishTarget, Fault> {
        let connection = &self.connection;
        let may_create_topic = connection.place().is_local() || self.new_partitions.is_some();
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

        let (topic_writer, entry) = TopicWriter::open(self, &store).await?;
        Ok(PublishTarget {
            topic_writer,
            entry,
            writer: Arc::new(MemoryTopic::new()),
            store,
            state,
            uses_state: true,
        })
    }

    /// Checks that the settings fit together, before any request.
    pub(super) fn check(&self) -> Result<(), Fault> {
        self.connection.validate()?;
        if let Some(template) = self.connection.template()? {
            let detail = format!(
                "cannot publish to {template}: it is a template, and no tables are named; hint: name them, or the topic of one table"
            );
            return Err(Fault::configuration(detail)
                .about(Setting::Tables)
                .about(Setting::Topic));
        }
        if let Some(name) = &self.writer {
            check_name(name).map_err(|fault| fault.about(Setting::Writer))?;
        }
        for (id, metadata) in &self.deleted {
            metadata
                .validate()
                .map_err(|fault| Fault::configuration(fault.detail))?;
            check_id(
                "the id of a feature to delete",
                id,
                limits::FEATURE_ID_BYTES,
            )
            .map_err(|fault| fault.about(Setting::Delete))?;
        }

        match &self.input {
            JobInput::Feed(_) if self.deletes_missing => {
                Err(Fault::configuration("cannot delete missing features in a feed: it has only changes; hint: delete each feature through the sender")
                    .about(Setting::DeleteMissing))
            }
            JobInput::Feed(_) if self.is_dry_run => {
                Err(Fault::configuration("cannot make a dry run of a feed: no event would become durable; hint: publish the features as a source"))
            }
            JobInput::Nothing if self.deletes_missing && self.connection.table().is_none() => {
                Err(Fault::configuration("cannot delete missing features without input: they are those that the input does not have; hint: name the input")
                    .about(Setting::DeleteMissing))
            }
            #[cfg(feature = "kafka")]
            JobInput::Topic(source) => source.check(self),
            _ => Ok(()),
        }
    }

    /// Returns the name that the caller has given to the run, in the job or in its settings.
    fn named_run(&self) -> Option<String> {
        self.run
            .clone()
            .or_else(|| is_named(&self.settings.run).then(|| self.settings.run.clone()))
    }

    /// Returns the settings with those of the methods and of the connection.
    pub(super) fn resolved_settings(&self) -> Result<PublishSettings, Fault> {
        let mut settings = self.settings.clone();
        // Two jobs with a copy of the same settings are two runs.
        settings.run = self.named_run().unwrap_or_else(new_run);

        let configured_compression = settings.zstd_level.map(Compression::Zstd);
        settings.zstd_level = match self
            .compression
            .or(configured_compression)
            .unwrap_or_default()
        {
            Compression::Auto => self
                .connection
                .has_remote_store()?
                .then_some(COORDINATES_LEVEL),
            Compression::None => None,
            Compression::Zstd(level) => Some(level),
        };
        #[cfg(feature = "kafka")]
        if let Some(kafka) = self.connection.place().kafka() {
            settings.delivery_timeout = Some(kafka.delivery_timeout()?);
        }
        Ok(settings)
    }
}
