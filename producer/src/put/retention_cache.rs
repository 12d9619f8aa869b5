//! Retention settings shared by publishers and the sweep, cached and re-read from the store.

use std::time::Duration;

use geoclaim_common::{
    Fault, Setting,
    clock::Moment,
    retention::{ProtocolTiming, PublishedRetention},
    store::Store,
};
use parking_lot::Mutex;

/// Retention settings that a publisher applies: its own, or stricter ones from the last sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RetentionRules {
    /// Retention boundary. A sweep may delete older bodies at any time.
    pub(super) boundary: Duration,
    /// Minimum age of a body that another publisher has written. Zero if no sweep has announced its
    /// settings.
    pub(super) settle: Duration,
    /// Maximum time from a check of the body until the broker acknowledges its record.
    pub(super) publish_deadline: Duration,
}

impl RetentionRules {
    /// Returns the age above which a publisher rewrites a body before it relies on it.
    pub(super) fn renewal_age(&self) -> Duration {
        self.boundary / 2
    }
}

/// Cache of the time limits in use: the publisher's own, or stricter ones that a sweep has
/// announced in the store.
#[derive(Debug)]
pub(super) struct RetentionCache {
    own: RetentionRules,
    delivery: Duration,
    cached: Mutex<Option<(RetentionRules, Moment)>>,
}

impl RetentionCache {
    /// Creates an empty cache from the publisher's own settings.
    pub(super) fn new(boundary: Duration, timing: ProtocolTiming, delivery: Duration) -> Self {
        let own = RetentionRules {
            boundary,
            settle: Duration::ZERO,
            publish_deadline: timing.publish_deadline,
        };
        Self {
            own,
            delivery,
            cached: Mutex::default(),
        }
    }

    /// Returns the time limits in use. Reads the sweep's announcement again after half a publish
    /// deadline.
    ///
    /// A sweep deletes only after a grace period, which is longer. So every publisher knows a new
    /// boundary before the sweep acts on it.
    pub(super) async fn now(&self, store: &Store) -> Result<RetentionRules, Fault> {
        // Release the lock before the request. A task that waits for the lock blocks its thread,
        // and the task that holds the lock may need that thread to continue.
        let cached = *self.cached.lock();
        if let Some((rules, since)) = cached
            && since.elapsed() < rules.publish_deadline / 2
        {
            return Ok(rules);
        }

        let read_at = Moment::now();
        let rules = match PublishedRetention::read(store).await? {
            Some(announced) => self.stricter_rules(&announced)?,
            None => self.own,
        };
        *self.cached.lock() = Some((rules, read_at));
        Ok(rules)
    }

    /// Returns the stricter limits of the publisher and the sweep, and the sweep's settle time.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the delivery of a record can take as long
    /// as the publish deadline. Then the publisher could not rely on any body.
    fn stricter_rules(&self, announced: &PublishedRetention) -> Result<RetentionRules, Fault> {
        let publish_deadline = self
            .own
            .publish_deadline
            .min(announced.timing.publish_deadline);
        if publish_deadline <= self.delivery {
            let allowed = publish_deadline.as_secs();
            let delivery = self.delivery.as_secs();
            return Err(Fault::configuration(message!(
                "cannot store bodies: the delivery of a record may take {delivery} s \
                 (message.timeout.ms), but the sweep of this store needs less than {allowed} s; \
                 hint: lower message.timeout.ms, or run the sweep once with a longer publish deadline"
            ))
            .about(Setting::PublishDeadline));
        }

        Ok(RetentionRules {
            boundary: self.own.boundary.min(announced.boundary),
            settle: announced.timing.settle_time,
            publish_deadline,
        })
    }
}
