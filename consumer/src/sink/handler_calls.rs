//! The calls of a handler, as all engines and all runs of its job share them.
//!
//! A request is *in doubt* while the service may work on it: from its start, until its answer rules that
//! out or its timeout is over. After its end for the client, it does not count as a running call, but
//! the next change of its feature still waits.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use geoclaim_common::clock::Stopwatch;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The moment from which a call can no longer change the table.
#[derive(Clone, Copy, Debug)]
pub struct CallEnd {
    since: Stopwatch,
    delay: Duration,
}

impl CallEnd {
    /// Returns the moment that is this long from now.
    pub fn after(delay: Duration) -> Self {
        Self {
            since: Stopwatch::start(),
            delay,
        }
    }

    /// Returns the time until then.
    pub fn rest(&self) -> Duration {
        self.delay.saturating_sub(self.since.elapsed())
    }

    /// Returns whether it is still to come.
    pub fn is_ahead(&self) -> bool {
        !self.rest().is_zero()
    }

    /// Returns whether it was at least some time ago.
    pub fn is_older_than(&self, time: Duration) -> bool {
        self.since.elapsed() >= self.delay.saturating_add(time)
    }
}

/// Limits the calls to a number, and to one for each feature.
#[derive(Debug)]
pub struct HandlerCalls {
    pub(crate) allowed: usize,
    pub(crate) places: Semaphore,
    /// The features that have a [`FeatureClaim`].
    claimed: Mutex<HashSet<String>>,
    /// When the last request in doubt of a feature has surely ended.
    doubts: Mutex<BTreeMap<String, CallEnd>>,
}

/// Exclusive right of one change to call the handler for its feature, through all retries.
pub(crate) struct FeatureClaim<'a> {
    calls: &'a HandlerCalls,
    feature_id: String,
}

impl Drop for FeatureClaim<'_> {
    fn drop(&mut self) {
        self.calls.claimed.lock().remove(&self.feature_id);
    }
}

impl HandlerCalls {
    /// Allows this number of calls at once.
    pub fn new(allowed: usize) -> Self {
        Self {
            allowed,
            places: Semaphore::new(allowed),
            claimed: Mutex::default(),
            doubts: Mutex::default(),
        }
    }

    /// Claims a feature, unless another change has claimed it, or a request for it is in doubt.
    pub(crate) fn claim(&self, feature_id: &str) -> Option<FeatureClaim<'_>> {
        // Only the holder of a claim adds a doubt, so none can be added between the two checks.
        let mut claimed = self.claimed.lock();
        if self.doubt_of(feature_id).is_some() || !claimed.insert(feature_id.to_owned()) {
            return None;
        }
        Some(FeatureClaim {
            calls: self,
            feature_id: feature_id.to_owned(),
        })
    }

    /// Notes that a request for a feature can still run.
    pub fn add_doubt(&self, feature_id: &str, end: CallEnd) {
        let mut doubts = self.doubts.lock();
        doubts.retain(|_, end| end.is_ahead());
        doubts.insert(feature_id.to_owned(), end);
    }

    /// Returns until when a request for a feature is in doubt, if one is.
    pub fn doubt_of(&self, feature_id: &str) -> Option<CallEnd> {
        let end = *self.doubts.lock().get(feature_id)?;
        end.is_ahead().then_some(end)
    }

    /// Returns the features with a request in doubt.
    pub fn features_in_doubt(&self) -> Vec<String> {
        let mut doubts = self.doubts.lock();
        doubts.retain(|_, end| end.is_ahead());
        doubts.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_is_claimed_again_only_after_its_call_and_its_doubt() {
        let calls = HandlerCalls::new(2);
        let claims = ["a", "b"].map(|id| calls.claim(id).unwrap());
        assert!(calls.claim("a").is_none());
        calls.add_doubt("b", CallEnd::after(Duration::MAX));
        calls.add_doubt("a", CallEnd::after(Duration::ZERO));
        drop(claims);

        assert!(calls.claim("a").is_some());
        assert!(calls.claim("b").is_none());
        assert_eq!(calls.features_in_doubt(), ["b"]);
    }
}
