//! The rule that decides which change of a feature is current.
//!
//! The state of a topic, the sinks and the followers of changes all keep the same [`FeatureHistory`]
//! of a feature, and judge each event by it. So the same records lead each of them to the same result.
//!
//! 1. An event that the history has is a repeat, and changes nothing.
//! 2. If the event and the last change both have a version, the higher one wins.
//! 3. A version below the highest one so far always loses.
//! 4. Otherwise the later record wins.

use std::time::Duration;

use crate::{Digest, Timestamp};

/// Number of events before the last one that a history recognises when they come again.
pub const EARLIER_EVENTS: usize = 128;

/// Time for which the history of a removed feature is kept. Dead letters last 30 days by default.
pub const REMOVALS_KEPT: Duration = Duration::from_secs(35 * 86_400);

/// Digest of an event id. Snapshots and sinks store it.
pub type EventHash = [u8; 8];

/// Returns the digest of an event id.
pub fn event_hash(event_id: &str) -> EventHash {
    let [a, b, c, d, e, f, g, h, ..] = *Digest::of(event_id.as_bytes()).as_bytes();
    [a, b, c, d, e, f, g, h]
}

/// Returns whether the history of a feature that was removed at this time is forgotten by `now`.
pub fn is_forgotten(removed: Option<Timestamp>, now: Timestamp) -> bool {
    removed.is_none_or(|time| now.since(time) > REMOVALS_KEPT)
}

/// Returns whether the first event that somebody gets of a feature can repeat an earlier one, or lose
/// to one. `knows_since` is the time up to which it may not know all events.
///
/// `created_at` is a time before which the event cannot have been published. The `occurred_at` of an
/// envelope is no such time: a source can choose it, and a retry can have a new one.
pub fn may_be_known(
    version: Option<i64>,
    created_at: Option<Timestamp>,
    knows_since: Option<Timestamp>,
) -> bool {
    version.is_some() || (knows_since.is_some() && created_at <= knows_since)
}

/// Returns when a publisher of geoclaim has generated an event id; `None` for any other id.
///
/// Such an id has 32 hexadecimal digits: 12 with the milliseconds, and then a 4. A random id can have
/// this form too, so the time must also be near `recorded_at`, the timestamp of the record.
pub fn generated_at(event_id: &str, recorded_at: Timestamp) -> Option<Timestamp> {
    const NEAR_MILLIS: u64 = 600_000;
    let (time, number) = event_id.split_at_checked(12)?;
    let millis = i64::from_str_radix(time, 16).ok()?;
    let has_form = number.len() == 20 && number.starts_with('4');
    let is_near = millis.abs_diff(recorded_at.as_millis()) <= NEAR_MILLIS;
    (has_form && is_near).then_some(Timestamp::from_millis(millis))
}

/// What the rule needs to know about an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// Digest of its id.
    pub event: EventHash,
    /// Its version, if it has one.
    pub version: Option<i64>,
    /// Whether its record comes before that of the last change. Readers in log order pass `false`.
    pub is_overtaken: bool,
}

impl Arrival {
    /// Describes an event that is read in log order.
    pub fn new(event_id: &str, version: Option<i64>) -> Self {
        Self {
            event: event_hash(event_id),
            version,
            is_overtaken: false,
        }
    }
}

/// Result of the rule for one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ruling {
    /// The event becomes the last change.
    Wins,
    /// The event is the last change already.
    IsLast,
    /// The event was an earlier change.
    Repeats,
    /// The event is new, but older than the last change.
    Loses,
}

/// The versions that a feature has had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VersionMark {
    /// Highest version so far.
    pub highest: Option<i64>,
    /// Whether the last change had a version. A deletion usually has none.
    pub is_of_last: bool,
}

impl VersionMark {
    /// Returns whether a new event with this version loses, even if its record is the latest.
    pub fn hides(self, version: Option<i64>) -> bool {
        let (Some(version), Some(highest)) = (version, self.highest) else {
            return false;
        };
        version < highest || (version == highest && self.is_of_last)
    }
}

/// What is remembered of the changes of a feature.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeatureHistory {
    /// Event of the last change.
    pub last: EventHash,
    /// Versions up to the last change.
    pub versions: VersionMark,
    /// Up to [`EARLIER_EVENTS`] digests of the events before it, the oldest first.
    pub earlier: Vec<u8>,
}

impl FeatureHistory {
    /// Returns the history after an event has won. `before` is `None` for an unknown feature.
    pub fn after(before: Option<&Self>, winner: Arrival) -> Self {
        let mut earlier = before
            .map(|before| before.earlier.clone())
            .unwrap_or_default();
        // Other areas can make a sink apply its last event again.
        if let Some(before) = before.filter(|before| before.last != winner.event) {
            earlier.extend(before.last);
        }
        let max_bytes = EARLIER_EVENTS * size_of::<EventHash>();
        earlier.drain(..earlier.len().saturating_sub(max_bytes));

        let highest = before.and_then(|before| before.versions.highest);
        Self {
            last: winner.event,
            versions: VersionMark {
                highest: winner.version.max(highest),
                is_of_last: winner.version.is_some(),
            },
            earlier,
        }
    }

    /// Applies the rule to an event.
    pub fn judge(&self, arrival: Arrival) -> Ruling {
        let version_decides = arrival.version.is_some()
            && self.versions.is_of_last
            && self.versions.highest.is_some();
        if arrival.event == self.last {
            Ruling::IsLast
        } else if self.earlier.as_chunks().0.contains(&arrival.event) {
            Ruling::Repeats
        } else if self.versions.hides(arrival.version) || (arrival.is_overtaken && !version_decides)
        {
            Ruling::Loses
        } else {
            Ruling::Wins
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(events: &[(&str, Option<i64>)]) -> FeatureHistory {
        let mut history = None;
        for (event, version) in events {
            let winner = Arrival::new(event, *version);
            history = Some(FeatureHistory::after(history.as_ref(), winner));
        }
        history.unwrap()
    }

    #[test]
    fn versions_decide_and_without_them_the_order_of_the_records() {
        let versioned = history(&[("a", Some(5))]);
        let deleted = history(&[("a", Some(5)), ("b", None)]);
        for (before, version, is_overtaken, ruling) in [
            (&versioned, Some(6), true, Ruling::Wins),
            (&versioned, Some(5), false, Ruling::Loses),
            (&versioned, None, false, Ruling::Wins),
            (&versioned, None, true, Ruling::Loses),
            (&deleted, Some(4), false, Ruling::Loses),
            (&deleted, Some(5), false, Ruling::Wins),
            (&deleted, Some(6), true, Ruling::Loses),
        ] {
            let arrival = Arrival {
                is_overtaken,
                ..Arrival::new("new", version)
            };
            assert_eq!(before.judge(arrival), ruling, "{before:?} {arrival:?}");
        }
    }

    #[test]
    fn a_history_recognises_its_last_events_and_no_older_ones() {
        let ids: Vec<String> = (0..EARLIER_EVENTS + 2)
            .map(|number| number.to_string())
            .collect();
        let events: Vec<_> = ids.iter().map(|id| (id.as_str(), None)).collect();
        let history = history(&events);

        let ruling = |index: usize| history.judge(Arrival::new(&ids[index], None));
        assert_eq!(ruling(EARLIER_EVENTS + 1), Ruling::IsLast);
        assert_eq!([1, EARLIER_EVENTS].map(ruling), [Ruling::Repeats; 2]);
        assert_eq!(ruling(0), Ruling::Wins);
    }
}
