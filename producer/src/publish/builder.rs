//! Builder for a [`Publisher`]. A store and a writer are required. Everything else has a default.

use std::sync::Arc;

use geoclaim_common::{
    Clock, Fault, clock::SystemClock, retention::listed_name, store::Store, stream::EnvelopeWriter,
};
use geoclaim_sources::plumbing::{ColumnFilter, ColumnLedger};
use parking_lot::Mutex;

use super::{
    ChangeFilter, EventOrder, InputJudge, PatchBases, Patcher, Problem, PublishCounters,
    PublishSettings, Publisher, report::begin_metrics,
};
use crate::history::RunHistory;

/// Builder for a [`Publisher`]. Made by [`Publisher::builder`].
#[must_use = "a builder does nothing until `build` is called"]
pub struct PublisherBuilder {
    /// The publisher so far, without its patcher and what the writer says about the topic.
    publisher: Publisher,
    makes_patches: bool,
    patch_bases: Option<Arc<dyn PatchBases>>,
    registers_topic: bool,
}

impl Publisher {
    /// Starts building a publisher that stores bodies in `store` and sends records to `writer`.
    pub fn builder(store: Store, writer: Arc<dyn EnvelopeWriter>) -> PublisherBuilder {
        let publisher = Self {
            store,
            writer,
            settings: PublishSettings::default(),
            order: EventOrder::default(),
            columns: ColumnLedger::default(),
            column_filter: None,
            history: None,
            change_filter: None,
            judge: None,
            patcher: None,
            topic: None,
            listed_as: None,
            clock: Arc::new(SystemClock),
            counters: Arc::default(),
            on_problem: Arc::new(|_| {}),
            missing_ids: Arc::default(),
            notes: Default::default(),
        };
        PublisherBuilder {
            publisher,
            makes_patches: false,
            patch_bases: None,
            registers_topic: true,
        }
    }
}

impl PublisherBuilder {
    /// Sets how features are read, identified, measured and stored. Default:
    /// [`PublishSettings::default`].
    pub fn settings(mut self, settings: PublishSettings) -> Self {
        self.publisher.settings = settings;
        self
    }

    /// Sets the order in which events are sent. The features of a topic always keep their order. Default:
    /// [`EventOrder::Input`].
    pub fn order(mut self, order: EventOrder) -> Self {
        self.publisher.order = order;
        self
    }

    /// Sets the choice of columns that the topic remembers. The ledger records the columns of the input.
    pub fn columns(mut self, columns: ColumnLedger) -> Self {
        self.publisher.columns = columns;
        self
    }

    /// Sets the history of the run. An unchanged feature then keeps its event id. Set
    /// [`PublishSettings::run`] to the same name, because the report shows that one. Default: an
    /// empty history, which the store does not keep.
    pub fn history(mut self, history: RunHistory) -> Self {
        self.publisher.history = Some(history);
        self
    }

    /// Lets a change filter identify the events instead of a history, and decide which are sent. Default: none,
    /// and all events are sent.
    pub fn change_filter(mut self, filter: Arc<dyn ChangeFilter>) -> Self {
        self.publisher.change_filter = Some(filter);
        self
    }

    /// Reads all sources before it sends anything, and then asks `judge`. Until then, the events that pass the
    /// [change filter](Self::change_filter) wait in the spool. Default: each event is sent when it is read.
    pub fn judge(mut self, judge: Arc<dyn InputJudge>) -> Self {
        self.publisher.judge = Some(judge);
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
    pub fn patches_from(mut self, bases: Arc<dyn PatchBases>) -> Self {
        self.patch_bases = Some(bases);
        self.patches()
    }

    /// Sets a function that is called for each feature that is not published. Default: problems are
    /// only counted.
    pub fn on_problem(mut self, on_problem: impl Fn(&Problem) + Send + Sync + 'static) -> Self {
        self.publisher.on_problem = Arc::new(on_problem);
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
        self.publisher.clock = Arc::new(clock);
        self
    }

    /// Builds the publisher. Takes `topic_retention` and `delivery_timeout` from the writer if they
    /// are not set.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the settings contradict each other or the
    /// settings of the topic.
    pub fn build(self) -> Result<Publisher, Fault> {
        let mut publisher = self.publisher;
        let unit = publisher.settings.event_unit;
        let filter = ColumnFilter::of(&publisher.input_run(), Default::default(), unit).map_err(
            |problem| Fault::configuration(message!("cannot withhold columns: {problem}")),
        )?;
        publisher.column_filter = filter.map(|filter| Arc::new(Mutex::new(filter)));

        let settings = &mut publisher.settings;
        let topic = publisher.writer.topic();
        settings.topic_retention = settings.topic_retention.or(topic.retention);
        settings.delivery_timeout = settings.delivery_timeout.or(topic.delivery_timeout);
        settings.validate(topic.max_record_bytes)?;

        if self.registers_topic
            && let Some(name) = &topic.name
        {
            publisher.listed_as = Some(listed_name(name, topic.cluster.as_deref()));
        }
        publisher.topic = topic.name;
        begin_metrics();
        if self.makes_patches {
            let patcher = Patcher::new(Arc::clone(&publisher.store), settings, self.patch_bases);
            publisher.counters = Arc::new(PublishCounters {
                patches: Some(patcher.counters.clone()),
                ..PublishCounters::default()
            });
            publisher.patcher = Some(Arc::new(patcher));
        }
        Ok(publisher)
    }
}
