//! Builder for a [`Publisher`]. A store and a writer are required. Everything else has a default.

use std::sync::Arc;

use geoclaim_common::{
    Clock, Fault, clock::SystemClock, retention::listed_name, store::Store, stream::EnvelopeWriter,
};
use geoclaim_sources::EventProperties;

use super::{
    EventGate, EventOrder, PatchBases, Patcher, Problem, PublishCounters, PublishSettings,
    Publisher,
};
use crate::history::RunHistory;

/// Builder for a [`Publisher`]. Made by [`Publisher::builder`].
#[must_use = "a builder does nothing until `build` is called"]
pub struct PublisherBuilder {
    store: Store,
    writer: Arc<dyn EnvelopeWriter>,
    settings: PublishSettings,
    order: EventOrder,
    event_properties: EventProperties,
    history: Option<RunHistory>,
    gate: Option<Arc<dyn EventGate>>,
    makes_patches: bool,
    patch_bases: Option<Arc<dyn PatchBases>>,
    registers_topic: bool,
    clock: Arc<dyn Clock>,
    counters: Arc<PublishCounters>,
    on_problem: Arc<dyn Fn(&Problem) + Send + Sync>,
}

impl PublisherBuilder {
    pub(super) fn new(store: Store, writer: Arc<dyn EnvelopeWriter>) -> Self {
        Self {
            store,
            writer,
            settings: PublishSettings::default(),
            order: EventOrder::default(),
            event_properties: EventProperties::default(),
            history: None,
            gate: None,
            makes_patches: false,
            patch_bases: None,
            registers_topic: true,
            clock: Arc::new(SystemClock),
            counters: Arc::default(),
            on_problem: Arc::new(|_| {}),
        }
    }

    /// Sets how features are read, identified, measured and stored. Default:
    /// [`PublishSettings::default`].
    pub fn settings(mut self, settings: PublishSettings) -> Self {
        self.settings = settings;
        self
    }

    /// Sets the order in which events are sent. The features of a topic always keep their order. Default:
    /// [`EventOrder::Input`].
    pub fn order(mut self, order: EventOrder) -> Self {
        self.order = order;
        self
    }

    /// Takes the id and the time of each event from properties. A gate must then keep the ids.
    #[doc(hidden)]
    pub fn event_properties(mut self, properties: EventProperties) -> Self {
        self.event_properties = properties;
        self
    }

    /// Sets the history of the run. An unchanged feature then keeps its event id. Set
    /// [`PublishSettings::run`] to the same name, because the report shows that one. Default: the
    /// history in the store if the run has a name, without the events of a killed publisher.
    pub fn history(mut self, history: RunHistory) -> Self {
        self.history = Some(history);
        self
    }

    /// Lets a gate identify the events instead of a history, and decide which are sent. Default: none,
    /// and all events are sent.
    pub fn gate(mut self, gate: Arc<dyn EventGate>) -> Self {
        self.gate = Some(gate);
        self
    }

    /// Also stores a patch from the last stored body of a feature to its new one, if that is below a
    /// quarter of the new stored size. A consumer with the earlier body in its cache then fetches
    /// only the patch. A failure to make one fails no event. Default: no patches.
    ///
    /// This publisher knows only the bodies that it has sent itself. The jobs of the crate
    /// `geoclaim` also find those in the topic.
    pub fn patches(mut self) -> Self {
        self.makes_patches = true;
        self
    }

    /// Makes patches, and asks `bases` about the features that the publisher has not sent.
    #[doc(hidden)]
    pub fn patches_from(mut self, bases: Arc<dyn PatchBases>) -> Self {
        self.patch_bases = Some(bases);
        self.patches()
    }

    /// Sets a function that is called for each feature that is not published. Default: problems are
    /// only counted.
    pub fn on_problem(mut self, on_problem: impl Fn(&Problem) + Send + Sync + 'static) -> Self {
        self.on_problem = Arc::new(on_problem);
        self
    }

    /// Does not register the topic in the store. A sweep then does not notice that it misses the
    /// topic, and can delete bodies that its envelopes need. Call this only if the topic is
    /// registered already, or does not outlive the process.
    pub fn without_registration(mut self) -> Self {
        self.registers_topic = false;
        self
    }

    /// Sets the clock for `occurred_at`. Default: the system's clock.
    pub fn clock(mut self, clock: impl Clock + 'static) -> Self {
        self.clock = Arc::new(clock);
        self
    }

    /// Builds the publisher. Takes `topic_retention` and `delivery_timeout` from the writer if they
    /// are not set.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the settings contradict each other or the
    /// settings of the topic.
    pub fn build(self) -> Result<Publisher, Fault> {
        let mut settings = self.settings;
        let topic = self.writer.topic();
        settings.topic_retention = settings.topic_retention.or(topic.retention);
        settings.delivery_timeout = settings.delivery_timeout.or(topic.delivery_timeout);
        settings.validate(topic.max_record_bytes)?;
        let name = topic.name.as_deref().filter(|_| self.registers_topic);
        let patcher = self
            .makes_patches
            .then(|| Patcher::new(Arc::clone(&self.store), &settings, self.patch_bases));
        Ok(Publisher {
            patcher: patcher.map(Arc::new),
            history: self.history,
            gate: self.gate,
            settings,
            order: self.order,
            event_properties: self.event_properties,
            listed_as: name.map(|name| listed_name(name, topic.cluster.as_deref())),
            topic: topic.name,
            store: self.store,
            writer: self.writer,
            clock: self.clock,
            counters: self.counters,
            on_problem: self.on_problem,
            missing_ids: Arc::default(),
            notes: Default::default(),
            #[cfg(feature = "kafka")]
            id_prefix: Arc::default(),
            #[cfg(feature = "kafka")]
            unnamed_deletion: Arc::new(std::sync::Once::new()),
        })
    }
}
