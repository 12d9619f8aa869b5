//! The order in which a publisher sends events, and how it divides its memory for that.

use geoclaim_common::Budget;

use super::PublishSettings;

/// Order in which a publisher sends its events. In each, the changes of one feature keep their order,
/// and a body is in the store before its envelope is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum EventOrder {
    /// The order of the input. Each event waits until all bodies before it are in the store.
    #[default]
    Input,
    /// An event waits only for the earlier events of its own feature.
    Feature,
}

/// Memory for the bodies in flight.
#[derive(Clone, Debug)]
pub(super) struct BodyRoom {
    /// For bodies below the inline limit.
    small: Budget,
    large: Budget,
    inline_limit_bytes: u64,
    /// Most bytes that one large body counts with.
    largest_share_bytes: u64,
}

impl BodyRoom {
    /// With [`EventOrder::Feature`], uploads must not take the memory of the events that pass them. So
    /// small bodies have a quarter for themselves. A large one counts with at most half, which leaves room
    /// for further uploads, but not for a second one of its size.
    pub(super) fn new(settings: &PublishSettings, order: EventOrder) -> Self {
        let all = settings.in_flight_bytes;
        let (small, large, largest_share_bytes) = match order {
            EventOrder::Input => {
                let shared = Budget::new(all);
                (shared.clone(), shared, u64::MAX)
            }
            EventOrder::Feature => (Budget::new(all / 4), Budget::new(all - all / 4), all / 2),
        };
        Self {
            small,
            large,
            inline_limit_bytes: settings.inline_limit_bytes as u64,
            largest_share_bytes,
        }
    }

    /// Returns the budget of a body, and the bytes that it takes there.
    pub(super) fn share_of(&self, length: u64) -> (&Budget, u64) {
        if length < self.inline_limit_bytes {
            (&self.small, length)
        } else {
            (&self.large, length.min(self.largest_share_bytes))
        }
    }
}
