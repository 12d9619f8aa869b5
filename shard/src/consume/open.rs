//! Checks a consume job, and opens its topics, its store and its sink.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, Setting, ToMessage,
    clock::new_run,
    retention::{add_topic, listed_name},
    store::Store,
    stream::{SourceEnd, SourceSettings},
};
use geoclaim_consumer::{
    ConsumeSettings, Consumer, DeadLetters,
    sink::{HandlerCalls, LineSink, OnLeft, Sink},
};

use super::{
    ConsumeJob, GivenSink,
    input::ConsumerInput,
    kind::JobKind,
    opened::{OpenConsume, OpenJob},
    parts::JobParts,
    run::SinkJob,
    status::ConsumeStatus,
    tables::TableJobs,
};
use crate::{
    Notice,
    base::selection::Selection,
    copy::{CopyContext, CopyTypes},
    handler::{HandlerSink, MAX_CALLS},
    notice::NoticeList,
    sink::{SinkContext, SinkUrl},
    state::CurrentState,
};

/// Time that a replay waits at the end of the topic before it stops. During this time, the regular
/// consumer group learns which features the replay has added.
const REPLAY_LINGER: Duration = Duration::from_secs(2);

fn refuse(detail: impl ToMessage, setting: Setting) -> Result<(), Fault> {
    Err(Fault::configuration(detail).about(setting))
}

/// Returns the URL of a store in a form that can be compared.
fn normalized(url: &str) -> &str {
    url.trim_start_matches("file://").trim_end_matches('/')
}

impl ConsumeJob {
    /// Checks the settings, and opens the topics, the store and the sink. Applies nothing yet.
    ///
    /// For a template, it opens only the store. The run then fails if none of the tables can start.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if a setting is wrong, and
    /// [`FaultKind::Unavailable`](crate::FaultKind::Unavailable) if the broker, the store or the
    /// database does not answer.
    pub async fn open(self) -> Result<OpenConsume, Fault> {
        self.boxed_open().await
    }

    #[inline(never)]
    fn boxed_open(self) -> crate::JobFuture<OpenConsume> {
        Box::pin(self.open_all())
    }

    /// Checks and completes the settings, before any request.
    pub(super) fn prepare(&mut self) -> Result<(), Fault> {
        self.check_single_topic()?;
        #[cfg(feature = "http")]
        self.open_service()?;
        self.check()?;
        if !self.has_end() {
            geoclaim_common::plumbing::warn_of_unusable_spool(&self.settings.spool);
        }
        self.read_selection();
        self.check_start()?;
        if self.starts_from_state {
            self.is_ordered = Some(true);
        }
        // The clones of a job must not share their offsets.
        self.uncommitted = self.uncommitted.as_ref().map(|_| Arc::default());
        Ok(())
    }

    /// Checks the settings, and opens the topics, the store and the sink. Opens a router instead if
    /// the sink is a pattern of regional topics.
    async fn open_all(mut self) -> Result<OpenConsume, Fault> {
        if let Some(template) = self.connection.template()? {
            let jobs = TableJobs::open(self, template).await?;
            return Ok(OpenConsume(OpenJob::Tables(Arc::new(jobs))));
        }
        self.prepare()?;

        #[cfg(feature = "kafka")]
        if let Some(pattern) = self.route_pattern().map(str::to_owned) {
            let router = Box::pin(self.open_router(pattern)).await?;
            return Ok(OpenConsume(OpenJob::Router(Box::new(router))));
        }
        self.check_group()?;

        let notices = NoticeList::new(self.connection.notice_handler());
        let source = self.source_settings();
        let group = source.group.clone();
        #[cfg_attr(not(feature = "kafka"), allow(unused_mut))]
        let mut input = ConsumerInput::open(&self, source.clone(), &notices).await?;
        let store = self.connection.readable_store().await?;
        let default_name = self.default_name(input.topic_id.as_deref()).await;
        let name = self.name.clone().unwrap_or(default_name);

        let state = CurrentState::find(&self.connection, &store).await?;
        #[cfg(feature = "kafka")]
        crate::state::route::check_areas(&state, &self.areas).await?;
        #[cfg(feature = "kafka")]
        // A router fills this topic only with records of the region, so none should wait at the
        // broker.
        if state.list.route.is_some() {
            input.fetch_at_once(source);
        }
        if let Some(token) = &self.token {
            crate::changes::check_token(token, &state).await?;
        }
        // With a state, the job never prunes events that the topic still has, so any retention
        // fits.
        if !state.is_kept() {
            input.ledger_check.clone()?;
        }

        #[cfg(feature = "kafka")]
        let output = self.open_output(&store, &name, &group).await?;
        #[cfg(not(feature = "kafka"))]
        let output = None;

        let mut context = self
            .open_sink(store, &name, Some((&input, &group)), notices.clone())
            .await?;
        // A caller who names the consumer has chosen the owner of the rows.
        if self.name.is_none() {
            context.check_new_name(&name, &state.span.id).await?;
        }
        self.register_topics(&context.store, input.cluster.as_deref(), &notices)
            .await;

        let kind = match output {
            Some(output) => output,
            None => self.open_kind(&context, &state, &name, &group).await?,
        };
        let mut types = None;
        if let JobKind::Copy(copy) = &kind {
            let hook = types.insert(Arc::new(CopyTypes::open(&context, copy, &state).await?));
            context.engine = context.engine.batch_hook(Arc::clone(hook) as _);
        }
        if let Some(rewind) = &input.rewind
            && self.begins_anew()
            && self.replay.is_none()
        {
            // Standard output keeps nothing of the last job, so this one reads all records again.
            rewind()?;
        }
        if let Some(from) = &self.replay
            && self.writes_lines()
            && let Some(lines) = LineSink::of(&*context.sink)
        {
            // The reader of the output can have features from before the replay, and needs their
            // removals.
            let features = super::replayed::held_before(&context, &state, &group, from).await?;
            lines.assume_held(features);
        }

        let mut letters = DeadLetters::new(Arc::clone(&input.dead_letters)).of_consumer(&*name);
        // These sinks drop an event that a later one has replaced.
        let is_topic = matches!(self.url(), Some(SinkUrl::Topic(_)));
        if is_topic || kind.is_ordered() || kind.is_copy() {
            letters = letters.needing_only_latest();
        }
        context.engine = context.engine.dead_letters(letters);
        if state.is_kept() {
            // The job prunes the ledger by what the topic still has.
            context.engine = context.engine.settings(ConsumeSettings {
                ledger_retention: None,
                ..self.settings.clone()
            });
        }

        let status = ConsumeStatus {
            connection: self.connection.clone(),
            group,
            uncommitted: self.uncommitted.clone(),
            name,
            counters: Arc::clone(&context.counters),
            progress: context.progress.clone(),
            copy: Arc::default(),
            started: geoclaim_common::clock::Stopwatch::start(),
            notices,
            tables: None,
            #[cfg(feature = "kafka")]
            membership: input.kafka.as_ref().map(|topic| topic.input().membership),
        };

        let parts = JobParts {
            kind,
            types,
            #[cfg(feature = "kafka")]
            route: Arc::new(
                super::route_watch::RouteWatch::open(&status, &state, &self.areas, self.until_end)
                    .await?,
            ),
            job: self,
            run: new_run(),
            input,
            context,
            status,
            loads: Default::default(),
            lifecycle: Default::default(),
        };
        let job = SinkJob::new(parts, state).await?;
        Ok(OpenConsume(OpenJob::Sink(Box::new(job))))
    }

    /// Checks that the settings fit together, before any request.
    pub(super) fn check(&self) -> Result<(), Fault> {
        self.connection.validate()?;
        self.settings.validate()?;

        let letters = self.connection.dead_letter_topic_name();
        if letters == self.connection.topic_name() {
            let detail = message!(
                "cannot write dead letters to the topic of the envelopes; hint: name another topic for them"
            );
            return refuse(detail, Setting::DeadLetterTopic);
        }

        let is_batches = matches!(self.sink, GivenSink::Batches(..));
        if is_batches && self.selection.is_some() {
            let detail = message!(
                "cannot follow changes with a selection that can change: their group is bound to its areas; hint: name a new group for other areas, or consume into a GeoPackage or PostGIS"
            );
            return refuse(detail, Setting::Group);
        }
        if is_batches && self.order != crate::ConsumeOrder::Partition {
            return Err(Fault::configuration(message!(
                "cannot follow changes in the order by feature: the token of a batch must stand for all earlier batches; hint: keep the order of the partition, or use a handler"
            )));
        }
        if self.areas_file.is_some() && self.selection.is_some() {
            return Err(Fault::configuration(message!(
                "cannot follow both a file of areas and a selection handle: each would overrule the other; hint: use one of them"
            )));
        }

        let calls = self.concurrent_calls;
        let is_handler = matches!(self.sink, GivenSink::Handler(..));
        if !(1..=MAX_CALLS).contains(&calls) || (calls > 1 && !is_handler) {
            return Err(Fault::configuration(message!(
                "cannot allow {calls} concurrent calls: only the closure of `consume_with` and a sink http://… take them, from 1 to {MAX_CALLS}; hint: change or remove `concurrent_calls`"
            )));
        }

        self.check_sink_settings()?;
        let writes_geojson = match self.url() {
            Some(SinkUrl::StandardOutput | SinkUrl::Http(_)) => true,
            #[cfg(feature = "kafka")]
            Some(SinkUrl::Topic(_)) => !self.emits_envelopes(),
            _ => false,
        };
        if self.options.keeps_crs && !writes_geojson {
            let detail = message!(
                "cannot keep the CRS of the source: only stdout:, http://… and a topic of features can; hint: leave the setting out, or use a dataset"
            );
            return refuse(detail, Setting::ToCrs);
        }

        if let Some(url) = self.url() {
            url.check()?;
            // A GeoPackage and PostGIS take all the settings that are checked below.
            if url.keeps_state() {
                return Ok(());
            }
        }
        if self.options.layer.is_some() {
            let detail = message!(
                "cannot choose a layer: this sink has none; hint: use gpkg:FILE or postgres://…"
            );
            return refuse(detail, Setting::Layer);
        }

        let Some(url) = self.url() else {
            return Ok(());
        };
        let needs_state =
            message!("it needs a sink that stores features; hint: use gpkg:FILE or postgres://…");
        if let SinkUrl::Topic(topic) = url
            && *topic == letters
        {
            refuse(
                message!(
                    "cannot use the sink kafka:{topic}: dead letters go to this topic; hint: name another one"
                ),
                Setting::Sink,
            )
        } else if let SinkUrl::Objects(url) = url
            && normalized(url) == normalized(self.connection.store_url())
        {
            refuse(
                message!(
                    "cannot use the sink: it is the store of the bodies; hint: name another prefix or directory"
                ),
                Setting::Sink,
            )
        } else if self.settings.ledger_retention.is_some() {
            refuse(
                format!("cannot use a retention of the ledger: {needs_state}"),
                Setting::LedgerRetention,
            )
        } else if self.options.on_left == OnLeft::Mark {
            refuse(
                format!("cannot mark features that leave: {needs_state}"),
                Setting::OnLeft,
            )
        } else {
            Ok(())
        }
    }

    /// Refuses the settings that belong to another kind of sink.
    fn check_sink_settings(&self) -> Result<(), Fault> {
        let url = self.url();
        let refuse_setting = |name: &str, owner: &str| {
            let detail = message!(
                "cannot use `{name}`: only {owner} takes it; hint: leave it out, or change the sink"
            );
            refuse(&detail, Setting::Sink)
        };

        if self.options.http.is_some() && !matches!(url, Some(SinkUrl::Http(_))) {
            return refuse_setting("http", "a sink http://…");
        }
        #[cfg(feature = "kafka")]
        if self.options.output.is_some() && !matches!(url, Some(SinkUrl::Topic(_))) {
            return refuse_setting("output", "a sink kafka:TOPIC");
        }
        #[cfg(feature = "objects")]
        if self.options.copies.is_some() && !matches!(url, Some(SinkUrl::Objects(_))) {
            return refuse_setting("copies", "a sink in an object store");
        }
        if self.token.is_some() && !matches!(self.sink, GivenSink::Batches(..)) {
            return refuse_setting("after", "the job of `Connection::changes`");
        }
        Ok(())
    }

    /// Returns whether the job stops at the end of the topic.
    pub(super) fn has_end(&self) -> bool {
        self.until_end || self.replay.is_some()
    }

    /// Returns the settings of the source. A replay has its own group, and ends at the end of the
    /// topic.
    pub(super) fn source_settings(&self) -> SourceSettings {
        let mut source = SourceSettings {
            group: self.group_name(),
            in_flight_bytes: self.settings.record_bytes(),
            end: SourceEnd::Never,
            ..SourceSettings::default()
        };

        if let Some(assignment) = &self.assignment {
            source.group.clone_from(&assignment.group);
            source.in_flight_bytes = assignment.record_bytes;
        }
        if self.uncommitted.is_some() {
            source.group += &format!(".from-state.{}", new_run());
        }
        if self.replay.is_some() {
            source.group += &format!(".from-start.{}", new_run());
            source.end_linger = REPLAY_LINGER;
        }
        if self.has_end() {
            source.end = SourceEnd::EndOfTopic;
        }
        source
    }

    /// Opens the sink for the consumer with this name, and makes the engine for it. `input` has its
    /// topics and its group.
    pub(super) async fn open_sink(
        &mut self,
        store: Store,
        name: &str,
        input: Option<(&ConsumerInput, &str)>,
        notices: NoticeList,
    ) -> Result<CopyContext, Fault> {
        self.settings.topic = self.connection.topic_name().to_owned();
        let guard = Arc::new(super::filter::FilterGuard::new(&self.connection, &store));
        if let Some(filter) = guard.adopt(self.filter.clone()).await? {
            self.areas = Arc::new(self.areas.matching(Some(&filter)));
        }
        self.areas.check_wgs84()?;
        self.guard = Some(Arc::clone(&guard));

        let clip_bytes = self.settings.budget_bytes / 2;
        let context = SinkContext {
            consumer: name,
            store: self.connection.store_url(),
            clip_bytes,
            spool: self.settings.spool.clone(),
            is_shared: input.is_some() && self.connection.table().is_some(),
            #[cfg(feature = "kafka")]
            input: input.and_then(|(input, group)| Some((input.kafka.as_ref()?, group))),
            #[cfg(feature = "kafka")]
            connection: Some(&self.connection),
            notices: notices.clone(),
        };
        let mut calls = None;
        let sink: Arc<dyn Sink> = match &self.sink {
            GivenSink::Url(url) => url.open(&self.options, context).await?,
            GivenSink::Lines(lines) => {
                Arc::new(lines.clone().form(self.options.line_form(&context)))
            }
            GivenSink::Handler(handler, _) => Arc::new(HandlerSink {
                handler: Arc::clone(handler),
                spool: context.spool,
                table: self.connection.table().cloned(),
                calls: Arc::clone(calls.insert(Arc::new(HandlerCalls::new(self.concurrent_calls)))),
            }),
            GivenSink::Own(sink) | GivenSink::Batches(sink, _) => Arc::clone(sink),
        };

        let mut engine = Consumer::builder(Arc::clone(&store), Arc::clone(&sink))
            .settings(self.settings.clone())
            .order(self.order)
            .cache(self.cache.take())
            .waits_for_disk_space(input.is_some() && !self.has_end())
            .removal_guard(Some(guard))
            .without_closing();
        if self.assignment.is_some() {
            // Also the loads of a table stay within the common budget.
            engine = engine.budgets(self.budgets());
        }

        // A sink in an object store always clips.
        let clips = self.is_clipping && !matches!(self.url(), Some(SinkUrl::Objects(_)));
        Ok(CopyContext {
            connection: self.connection.clone(),
            store,
            sink,
            calls,
            selection: Selection {
                areas: Arc::clone(&self.areas),
                clip_bytes: clips.then_some(clip_bytes),
                keeps_systems: false,
            },
            has_end: self.until_end || input.is_none(),
            marks: self.options.on_left == OnLeft::Mark,
            engine,
            counters: Arc::default(),
            progress: crate::StateProgress::default().in_spool(&self.settings.spool),
            notices,
        })
    }

    /// Registers the topics that this consumer writes in the store, so that a sweep reads them. The
    /// consumer may lack the permission to write to the store.
    pub(super) async fn register_topics(
        &self,
        store: &Store,
        cluster: Option<&str>,
        notices: &NoticeList,
    ) {
        let output = match self.url() {
            // Records that are no envelopes refer to no bodies, and a sweep could not read them.
            #[cfg(feature = "kafka")]
            Some(SinkUrl::Topic(topic))
                if self.emits_envelopes() && self.route_pattern().is_none() =>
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

#[cfg(all(test, feature = "gpkg", feature = "kafka"))]
mod tests;
