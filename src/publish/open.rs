//! Checks a publish job, opens its topic, and builds its publisher.

use std::sync::Arc;

use geoclaim_common::{
    Fault, Setting, chunk_table::COORDINATES_LEVEL, envelope::check_id, limits,
    plumbing::warn_of_unusable_spool,
};
use geoclaim_producer::{
    EventOrder,
    identity::{is_named, new_run},
};
use geoclaim_shard::plumbing::NoticeList;

use super::{
    Compression, JobInput, OpenPublish, PublishJob, bases::StateBases, columns::TopicColumns,
    kind::PublishKind, plain, topic::OpenTopic, writer::check_name,
};
use crate::{JobFuture, Notice};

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

    #[inline(never)]
    fn boxed_open(mut self) -> JobFuture<OpenPublish> {
        Box::pin(async move {
            self.check()?;
            self.checked_event_timeout()?;
            self.resolve_settings()?;
            let (mut topic, entry) = OpenTopic::open(&self, &self.first_notices()).await?;
            warn_of_unusable_spool(&self.settings.spool);

            // All runs into a local topic share one name, unless the caller gives another.
            if self.run.is_none()
                && self.connection.place().is_local()
                && let Some(state) = &topic.state
            {
                topic.settings.run = format!("local-{}", state.span.id);
                self.run = Some(topic.settings.run.clone());
            }
            let topic = Arc::new(topic);

            // A whole input stores its choice only when it is accepted.
            let stores_early = !self.deletes_missing && !self.is_dry_run;
            let columns = TopicColumns::new(&self, &topic.topic_writer, &entry, stores_early);
            let has_sources = matches!(self.input, JobInput::Sources(_));
            let has_input = !matches!(self.input, JobInput::Nothing);
            self.deleted.sort_by(|a, b| a.0.cmp(&b.0));
            self.deleted.dedup();
            let kind = PublishKind::open(&mut self, &topic, &entry, &columns).await?;

            let order = if self.is_independent {
                EventOrder::Feature
            } else {
                self.order
            };
            let mut publisher = topic.publisher(order, &columns);
            if let Some(filter) = kind.filter() {
                publisher = publisher.change_filter(filter);
            }
            if let Some(input) = kind.whole_input() {
                publisher = publisher.judge(input);
            }
            if has_sources
                && topic.is_plain
                && let Some(run) = &self.run
            {
                publisher =
                    publisher.history(plain::history(&topic.connection, &topic.store, run).await?);
            }
            let mut finder = None;
            if self.makes_patches
                && has_input
                && !self.is_dry_run
                && let Some(state) = &topic.state
            {
                let (bases, base_finder) = StateBases::new(state.clone(), &self.settings.spool);
                publisher = publisher.patches_from(Arc::new(bases));
                finder = Some(base_finder);
            }

            let is_endless = kind.is_endless();
            let opened = OpenPublish::new(publisher, kind, topic, columns.clone(), finder, self)?;
            if is_endless {
                columns.store().await?;
            }
            Ok(opened)
        })
    }

    /// Returns whether the job publishes a dataset again, so that only its changes need to be sent.
    pub(super) fn republishes(&self) -> bool {
        let is_repeated = self.run.is_some() || self.connection.place().is_local();
        matches!(self.input, JobInput::Sources(_)) && (is_repeated || self.deletes_missing)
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

    /// Checks that the settings fit together, before any request.
    pub(super) fn check(&self) -> Result<(), Fault> {
        self.connection.validate()?;
        if let Some(template) = self.connection.template()? {
            let detail = message!(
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
                .map_err(|fault| Fault::configuration(fault.message))?;
            check_id(
                "the id of a feature to delete",
                id,
                limits::FEATURE_ID_BYTES,
            )
            .map_err(|fault| fault.about(Setting::Delete))?;
        }

        match &self.input {
            JobInput::Feed(_) if self.deletes_missing => {
                Err(Fault::configuration(message!("cannot delete missing features in a feed: it has only changes; hint: delete each feature through the sender"))
                    .about(Setting::DeleteMissing))
            }
            JobInput::Feed(_) if self.is_dry_run => {
                Err(Fault::configuration(message!("cannot make a dry run of a feed: no event would become durable; hint: publish the features as a source")))
            }
            JobInput::Nothing if self.deletes_missing && self.connection.table().is_none() => {
                Err(Fault::configuration(message!("cannot delete missing features without input: they are those that the input does not have; hint: name the input"))
                    .about(Setting::DeleteMissing))
            }
            #[cfg(feature = "kafka")]
            JobInput::Topic(source) => source.check(self),
            _ => Ok(()),
        }
    }

    /// Completes the settings with the run, the compression and what the connection says, and validates them.
    pub(super) fn resolve_settings(&mut self) -> Result<(), Fault> {
        let settings = &mut self.settings;
        if is_named(&settings.run) {
            self.run.get_or_insert_with(|| settings.run.clone());
        }
        // Two jobs with a copy of the same settings are two runs.
        settings.run = self.run.clone().unwrap_or_else(new_run);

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
        settings.validate(None)
    }
}
