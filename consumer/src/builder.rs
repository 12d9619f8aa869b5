//! Builds a [`Consumer`]: a store and a sink are required, everything else has a default.

use std::sync::Arc;

use geoclaim_common::{Clock, Fault, Timestamp, clock::SystemClock, store::Store};

use crate::{
    Bookmarks, ConsumeCounters, ConsumeOrder, ConsumeSettings, Consumer, DeadLetters,
    areas::{AreaSet, LiveAreas},
    resolve::{BodyBudgets, BodyCache},
    sink::{HandlerCalls, IntoSink, Sink},
};

/// Builder for a [`Consumer`]. Made by [`Consumer::builder`].
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until `build` is called"]
pub struct ConsumerBuilder {
    /// The consumer so far. [`Self::build`] gives it its areas and its index of features, which
    /// the clones of a builder must not share by default.
    consumer: Consumer,
    areas: Option<Arc<LiveAreas>>,
}

impl Consumer {
    /// Starts building a consumer that fetches bodies from `store` and writes to `sink`.
    pub fn builder(store: Store, sink: impl IntoSink) -> ConsumerBuilder {
        let consumer = Self {
            store,
            sink: sink.into_sink(),
            calls: None,
            settings: ConsumeSettings::default(),
            areas: Arc::new(LiveAreas::new(AreaSet::default())),
            features: Arc::default(),
            dead_letters: DeadLetters::default(),
            cache: None,
            clock: Arc::new(SystemClock),
            counters: Arc::default(),
            closes_sink: true,
            reports_progress: true,
            waits_for_disk_space: true,
            batch_hook: None,
            removal_guard: None,
            ordering: None,
            bookmarks: None,
            knows_since: None,
            order: ConsumeOrder::default(),
            budgets: None,
        };
        ConsumerBuilder {
            consumer,
            areas: None,
        }
    }
}

impl ConsumerBuilder {
    /// Replaces the sink.
    pub fn sink(mut self, sink: Arc<dyn Sink>) -> Self {
        self.consumer.sink = sink;
        self
    }

    /// Sets whether the consumer waits without a limit while the disk of the sink is full. Default: `true`.
    pub fn waits_for_disk_space(mut self, waits: bool) -> Self {
        self.consumer.waits_for_disk_space = waits;
        self
    }

    /// Says that the sink calls a handler. It then gets several batches at once, each of one change.
    pub fn calls(mut self, calls: Option<Arc<HandlerCalls>>) -> Self {
        self.consumer.calls = calls;
        self
    }

    /// Sets a check before features leave the sink. Default: none.
    pub fn removal_guard(mut self, guard: Option<Arc<dyn crate::RemovalGuard>>) -> Self {
        self.consumer.removal_guard = guard;
        self
    }

    /// Sets a step that runs before each batch. Default: none.
    pub fn batch_hook(mut self, hook: Arc<dyn crate::BatchHook>) -> Self {
        self.consumer.batch_hook = Some(hook);
        self
    }

    /// Sets the ordering filter. Default: the sink applies the ordering rule, or does without it.
    pub fn referee(mut self, ordering: Arc<dyn crate::OrderingFilter>) -> Self {
        self.consumer.ordering = Some(ordering);
        self
    }

    /// Sets the areas of interest. Default: the whole world.
    pub fn areas(self, areas: AreaSet) -> Self {
        self.live_areas(Arc::new(LiveAreas::new(areas)))
    }

    /// Sets areas that can be replaced while the consumer runs.
    pub fn live_areas(mut self, areas: Arc<LiveAreas>) -> Self {
        self.areas = Some(areas);
        self
    }

    /// Sets where records go that cannot be applied. Default: the consumer stops at such a record.
    pub fn dead_letters(mut self, dead_letters: DeadLetters) -> Self {
        self.consumer.dead_letters = dead_letters;
        self
    }

    /// Sets a cache of fetched bodies. Default: none.
    pub fn cache(mut self, cache: Option<BodyCache>) -> Self {
        self.consumer.cache = cache.map(Arc::new);
        self
    }

    /// Sets limits, batching and retries. Default: [`ConsumeSettings::default`].
    pub fn settings(mut self, settings: ConsumeSettings) -> Self {
        self.consumer.settings = settings;
        self
    }

    /// Sets the order in which the sink gets the events of a partition. Default: [`ConsumeOrder::Partition`].
    pub fn order(mut self, order: ConsumeOrder) -> Self {
        self.consumer.order = order;
        self
    }

    /// Sets budgets for bodies that are shared with another consumer. Default: new ones, from the settings.
    pub fn budgets(mut self, budgets: BodyBudgets) -> Self {
        self.consumer.budgets = Some(budgets);
        self
    }

    /// Sets the clock that the age of an envelope is measured with. Default: the system's clock.
    pub fn clock(mut self, clock: impl Clock + 'static) -> Self {
        self.consumer.clock = Arc::new(clock);
        self
    }

    /// Sets counters that are shared with others. Default: new ones.
    pub fn counters(mut self, counters: Arc<ConsumeCounters>) -> Self {
        self.consumer.counters = counters;
        self
    }

    /// Leaves the sink open at the end of the run. The caller must then close it.
    pub fn without_closing(mut self) -> Self {
        self.consumer.closes_sink = false;
        self
    }

    /// Keeps the position in the sink. The bookmarks serve one run, whose areas must not be
    /// replaced. Default: only the consumer group has the position.
    pub fn bookmarks(mut self, bookmarks: Arc<Bookmarks>) -> Self {
        self.consumer.bookmarks = Some(bookmarks);
        self
    }

    /// Says that the sink may not know events up to this time, unless it has their features. The
    /// consumer counts such events as [unsure](ConsumeCounters::unsure). Default: it knows all events.
    pub fn knowing_since(mut self, time: Option<Timestamp>) -> Self {
        self.consumer.knows_since = time;
        self
    }

    /// Builds the consumer.
    ///
    /// # Errors
    /// Returns the errors of [`ConsumeSettings::validate`].
    pub fn build(self) -> Result<Consumer, Fault> {
        self.consumer.settings.validate()?;
        Ok(Consumer {
            areas: self
                .areas
                .unwrap_or_else(|| Arc::new(LiveAreas::new(AreaSet::world()))),
            features: Arc::default(),
            ..self.consumer
        })
    }
}
