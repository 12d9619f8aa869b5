//! Settings of a consumer.

use std::time::Duration;

use geoclaim_common::{Fault, Setting, Spool, fault::RetrySettings, limits};

use crate::{resolve::BodyBudgets, sink::Sink};

/// Minimum memory budget, in bytes.
const MIN_BUDGET: u64 = 64 << 10;

/// Default of [`ConsumeSettings::batch_events`].
const DATABASE_BATCH: usize = 10_000;

/// What the default means for a sink that is no replica. Its batch can be a request, or need a lease.
const OTHER_BATCH: usize = 500;

/// Order in which a consumer applies the events of a partition. In each, no offset is committed past an
/// unfinished record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum ConsumeOrder {
    /// The order of the partition. Each event waits for the downloads before it.
    #[default]
    Partition,
    /// An event waits only for the earlier events of its own feature.
    Feature,
}

/// Settings of a consumer. They contain only values; [`crate::ConsumerBuilder`] takes the
/// components.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumeSettings {
    /// Name of the topic, for dead letters and logs. A job replaces it by the topic of its connection.
    pub topic: String,
    /// Maximum memory for records and bodies, in bytes. The process needs up to 64 MiB more.
    /// Default: 512 MiB.
    pub budget_bytes: u64,
    /// Maximum size of a body that is fetched, in bytes. Default: 256 MiB.
    pub body_bytes: u64,
    /// Minimum stored length of a body that is fetched in part, in bytes, if the sink clips
    /// features to the areas. A part takes one more round trip than the whole body. Default: 256
    /// KiB.
    pub partial_fetch_bytes: u64,
    /// Disk space for large bodies. Default: bodies of at least 64 MiB, up to 4 GiB in total.
    pub spool: Spool,
    /// Maximum number of bodies of a partition that are fetched at the same time. Default: 8.
    pub concurrency: usize,
    /// Maximum number of events in one transaction of the sink. Batches become that large only while
    /// there is a backlog. Default: 10,000 for a GeoPackage and PostGIS, and 500 for other sinks.
    pub batch_events: usize,
    /// Size of all bodies at which a batch is complete, in bytes. Default: 8 MiB.
    pub batch_bytes: u64,
    /// Maximum time that a batch waits for more events. It does not wait if the last batch has ended more
    /// than twice that time ago. Default: 20 ms.
    pub batch_linger: Duration,
    /// Maximum number of discarded events that the consumer remembers, at about 70 bytes each.
    /// Default: 500,000.
    ///
    /// With them, the consumer recognizes duplicates of discarded events, and older versions and
    /// redriven records of features that have left since.
    pub remembered_discards: usize,
    /// How long the ledger keeps an event. Default: `None`, without limit.
    ///
    /// Must be longer than the time in which an event can be delivered again, see
    /// [`geoclaim_common::retention`].
    pub ledger_retention: Option<Duration>,
    /// Retry settings.
    pub retry: RetrySettings,
}

impl Default for ConsumeSettings {
    fn default() -> Self {
        Self {
            topic: String::new(),
            budget_bytes: limits::CONSUME_IN_FLIGHT_BYTES,
            body_bytes: limits::BODY_BYTES,
            partial_fetch_bytes: 256 << 10,
            spool: Spool::default(),
            concurrency: 8,
            batch_events: DATABASE_BATCH,
            batch_bytes: 8 << 20,
            batch_linger: Duration::from_millis(20),
            remembered_discards: 500_000,
            ledger_retention: None,
            retry: RetrySettings::default(),
        }
    }
}

impl ConsumeSettings {
    /// Returns the part of the memory budget for records. Use it as `in_flight_bytes` of the
    /// source.
    pub fn record_bytes(&self) -> usize {
        usize::try_from(self.budget_bytes / 8)
            .unwrap_or(usize::MAX)
            .min(32 << 20)
    }

    /// Returns the maximum number of events in one transaction of a sink.
    pub(crate) fn batch_events_of(&self, sink: &dyn Sink) -> usize {
        sink.max_events().unwrap_or(match self.batch_events {
            DATABASE_BATCH if sink.replica().is_none() => OTHER_BATCH,
            events => events,
        })
    }

    /// Returns new budgets for fetched bodies.
    #[doc(hidden)]
    pub fn budgets(&self) -> BodyBudgets {
        BodyBudgets::new(
            self.body_bytes,
            self.budget_bytes - self.record_bytes() as u64,
            self.spool.clone(),
        )
    }

    /// Checks the settings.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if a setting is 0 that must be above 0, or the
    /// memory budget is below 64 KiB.
    pub fn validate(&self) -> Result<(), Fault> {
        let zero =
            |what| Fault::configuration(message!("cannot consume: {what} is 0; hint: raise it"));
        if self.concurrency == 0 {
            return Err(zero("the concurrency").about(Setting::Concurrency));
        }
        if self.body_bytes == 0 {
            return Err(zero("the maximum size of a body").about(Setting::BodyBytes));
        }
        if self.batch_events == 0 {
            return Err(zero("batch_events"));
        }
        if self.budget_bytes < MIN_BUDGET {
            return Err(Fault::configuration(message!(
                "cannot consume with a memory budget of {} bytes: records need at least 64 KiB; hint: raise it, for example to 64MiB",
                self.budget_bytes
            )).about(Setting::BudgetBytes));
        }
        Ok(())
    }
}
