//! Checks a consume job, and opens its topics, its store and its sink.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, Setting,
    retention::{add_topic, listed_name},
    store::Store,
    stream::{SourceEnd, SourceSettings},
};
use geoclaim_consumer::{
    ConsumeCounters, Consumer, DeadLetters,
    sink::{OnLeft, Sink},
};
use geoclaim_producer::identity::new_run;

use super::{
    ConsumeJob, ConsumeStatus, OpenConsume, input::ConsumerInput, run::JobParts, start::RunStart,
};
use crate::{
    Notice,
    notice::NoticeList,
    sink::{SinkContext, SinkUrl},
};

/// Time that a replay waits at the end of the topic before it stops. During this time, the regular
/// consumer group learns which features the replay has added.
const REPLAY_LINGER: Duration = Duration::from_secs(2);

impl ConsumeJob {
    /// Checks the settings, and opens the topics, the store and the sink. Applies nothing yet.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if a setting is wrong, and
    /// [`FaultKind::Unavailable`](crate::FaultKind::Unavailable) if the broker, the store or the
    /// database does not answer.
    pub async fn open(mut self) -> Result<OpenConsume, Fault> {
        self.check()?;
        self.settings.topic = self.connection.topic_name().to_owned();
        let notices = NoticeList::new(self.connection.notice_handler());
        let source = self.source_settings();
        let group = source.group.clone();
        let input = ConsumerInput::open(&self, source, &notices).await?;
        let store = self.connection.readable_store().await?;
        let default_name = self.default_name(input.topic_id.as_deref());
        let name = self.name.clone().unwrap_or_else(|| default_name.clone());
        let context = SinkContext {
            consumer: &name,
            store: self.connection.store_url(),
            clip_bytes: self.settings.budget_bytes / 2,
            spool: self.settings.spool.clone(),
            #[cfg(feature = "kafka")]
            input: input.kafka.as_ref().map(|topic| (topic, &*group)),
            notices: notices.clone(),
        };
        let sink = self.open_sink(context).await?;
        self.register_topics(&store, input.cluster.as_deref(), &notices)
            .await;
        let counters = Arc::<ConsumeCounters>::default();
        let engine = Consumer::builder(store, Arc::clone(&sink))
            .settings(self.settings.clone())
            .dead_letters(DeadLetters::new(Arc::clone(&input.dead_letters)).of_consumer(&*name))
            .cache(self.cache.take())
            .counters(Arc::clone(&counters))
            .without_closing();
        let status = ConsumeStatus {
            connection: self.connection.clone(),
            group,
            name,
            default_name,
            counters,
            started: geoclaim_common::clock::Stopwatch::start(),
            notices,
            #[cfg(feature = "kafka")]
            membership: input.kafka.as_ref().map(|topic| topic.input().membership),
        };
        let parts = JobParts {
            job: self,
            input,
            sink,
            engine,
            status,
        };
        let start = RunStart::prepare(&parts).await?;
        Ok(OpenConsume { parts, start })
    }

    /// Checks that the settings fit together, before any request.
    fn check(&self) -> Result<(), Fault> {
        let cannot = |detail: &str, setting| Err(Fault::configuration(detail).about(setting));
        self.connection.place().validate()?;
        self.settings.validate()?;
        let letters = self.connection.dead_letter_topic_name();
        if letters == self.connection.topic_name() {
            let detail = "cannot write dead letters to the topic of the envelopes; name another topic for them";
            return cannot(detail, Setting::DeadLetterTopic);
        }
        let Some(url) = &self.url else {
            return Ok(());
        };
        url.check()?;
        let bare = |url: &str| {
            url.trim_start_matches("file://")
                .trim_end_matches('/')
                .to_owned()
        };
        let needs_state = "it needs a sink that stores features; use gpkg:FILE or postgres://…";
        match url {
            SinkUrl::Topic(topic) if *topic == letters => cannot(
                &format!(
                    "cannot use the sink kafka:{topic}: dead letters go to this topic; name another one"
                ),
                Setting::Sink,
            ),
            SinkUrl::Objects(url) if bare(url) == bare(self.connection.store_url()) => cannot(
                "cannot use the sink: it is the store of the bodies; name another prefix or directory",
                Setting::Sink,
            ),
            _ if url.keeps_state() => Ok(()),
            _ if self.settings.ledger_retention.is_some() => cannot(
                &format!("cannot use a retention of the ledger: {needs_state}"),
                Setting::LedgerRetention,
            ),
            _ if self.options.on_left == OnLeft::Mark => cannot(
                &format!("cannot mark features that leave: {needs_state}"),
                Setting::OnLeft,
            ),
            _ => Ok(()),
        }
    }

    /// Returns the settings of the source. A replay has its own group, and ends at the end of the
    /// topic.
    fn source_settings(&self) -> SourceSettings {
        let source = SourceSettings {
            group: self.group_name(),
            in_flight_bytes: self.settings.record_bytes(),
            ..SourceSettings::default()
        };
        if self.replay.is_some() {
            return SourceSettings {
                group: format!("{}.from-start.{}", source.group, new_run()),
                end: SourceEnd::EndOfTopic,
                end_linger: REPLAY_LINGER,
                ..source
            };
        }
        let end = match self.until_end {
            true => SourceEnd::EndOfTopic,
            false => SourceEnd::Never,
        };
        SourceSettings { end, ..source }
    }

    async fn open_sink(&self, context: SinkContext<'_>) -> Result<Arc<dyn Sink>, Fault> {
        #[cfg(feature = "objects")]
        let clip_bytes = context.clip_bytes;
        let url = self.url.as_ref().unwrap_or(&SinkUrl::Unknown);
        let sink = match &self.sink {
            Some(sink) => Arc::clone(sink),
            None => url.open(&self.options, context).await?,
        };
        // A sink in an object store always clips.
        #[cfg(feature = "objects")]
        if self.is_clipping && !matches!(url, SinkUrl::Objects(_)) {
            let sink = crate::sink::clipping::ClippingSink::new(sink);
            return Ok(Arc::new(sink.clipping_up_to(clip_bytes)));
        }
        Ok(sink)
    }

    /// Registers the topics that this consumer writes in the store, so that a sweep reads them. The
    /// consumer may lack the permission to write to the store.
    async fn register_topics(&self, store: &Store, cluster: Option<&str>, notices: &NoticeList) {
        let output = match &self.url {
            // Records that are no envelopes refer to no bodies, and a sweep could not read them.
            #[cfg(feature = "kafka")]
            Some(SinkUrl::Topic(topic))
                if self.options.output.emit == crate::sink::Emit::Envelope =>
            {
                Some(topic.clone())
            }
            _ => None,
        };
        for topic in std::iter::once(self.connection.dead_letter_topic_name()).chain(output) {
            if let Err(fault) = add_topic(store, &listed_name(&topic, cluster)).await {
                let cause = fault.one_line();
                notices.give(Notice::UnregisteredTopic { topic, cause });
            }
        }
    }
}
