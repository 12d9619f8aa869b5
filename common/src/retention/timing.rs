//! Timing of the protocol between publishers and the sweep.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Fault;

/// Time limits for the steps of publishers and the sweep.
///
/// The defaults are suitable for every store. Shorter times are for tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProtocolTiming {
    /// Maximum time from the moment a publisher sees a body in the store until the broker
    /// acknowledges its record. After that, the publisher must check the body again.
    /// Default: 600 s.
    #[serde(rename = "publish_deadline_seconds", with = "seconds")]
    pub publish_deadline: Duration,
    /// Safety margin for differences between clocks and for late deletion by the broker.
    /// Default: 24 h.
    #[serde(rename = "margin_seconds", with = "seconds")]
    pub margin: Duration,
    /// Minimum age of a body that the publisher did not create itself, before the publisher relies
    /// on it. Until then, an earlier delete request of a sweep can still take effect. Default: 10
    /// s.
    #[serde(rename = "settle_seconds", with = "seconds")]
    pub settle_time: Duration,
    /// Maximum time from the sweep's last check of a body to the end of its delete request.
    /// Default: 5 s.
    #[serde(rename = "delete_deadline_seconds", with = "seconds")]
    pub delete_deadline: Duration,
    /// Minimum time between finding a body unreferenced and deleting it. Default: 1 h.
    #[serde(rename = "grace_seconds", with = "seconds")]
    pub grace_period: Duration,
}

impl Default for ProtocolTiming {
    fn default() -> Self {
        Self {
            publish_deadline: Duration::from_secs(600),
            margin: Duration::from_secs(24 * 3_600),
            settle_time: Duration::from_secs(10),
            delete_deadline: Duration::from_secs(5),
            grace_period: Duration::from_secs(3_600),
        }
    }
}

impl ProtocolTiming {
    /// Checks that each time is long enough for the steps that it covers.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`] with the setting that is too short, and its minimum.
    pub fn validate(&self) -> Result<(), Fault> {
        let Self {
            publish_deadline,
            margin,
            settle_time,
            delete_deadline,
            grace_period,
        } = *self;
        let second = Duration::from_secs(1);

        // Name, value, minimum, and what the minimum covers.
        let settings = [
            ("publish deadline", publish_deadline, second, "a delivery"),
            ("delete deadline", delete_deadline, second, "a request"),
            // Many stores report whole seconds, so an age can be wrong by one second.
            (
                "settle time",
                settle_time,
                delete_deadline.saturating_add(second),
                "a delete and one second",
            ),
            ("margin", margin, publish_deadline, "the publish deadline"),
            (
                "margin",
                margin,
                self.margin_for_settling(),
                "two settle times and four seconds",
            ),
            (
                "grace period",
                grace_period,
                self.least_grace(),
                "one and a half publish deadlines and the settle time",
            ),
        ];

        for (name, value, minimum, covers) in settings {
            if value < minimum {
                return Err(Fault::configuration(message!(
                    "cannot use a {name} of {} s: it must cover {covers}; hint: set {} s or more",
                    value.as_secs(),
                    minimum.as_secs()
                )));
            }
        }
        Ok(())
    }

    /// Half a boundary must cover the settle time and two seconds. Otherwise a rewritten body is too
    /// old again before it has settled.
    fn margin_for_settling(&self) -> Duration {
        self.settle_time
            .saturating_mul(2)
            .saturating_add(Duration::from_secs(4))
    }

    /// Publishers read a new boundary within half a publish deadline. A record that relies on the old
    /// one can take another publish deadline. Stores keep whole seconds.
    fn least_grace(&self) -> Duration {
        Duration::from_secs((self.publish_deadline.saturating_mul(3) / 2).as_secs())
            .saturating_add(self.settle_time)
    }

    /// Raises the margin and the grace period to the least values that are valid.
    #[doc(hidden)]
    #[must_use]
    pub fn raised(self) -> Self {
        let least_margin = self.publish_deadline.max(self.margin_for_settling());
        Self {
            margin: self.margin.max(least_margin),
            grace_period: self.grace_period.max(self.least_grace()),
            ..self
        }
    }

    /// Returns the time that the retention boundary adds to the longest retention: the publish
    /// deadline and the margin.
    pub fn slack(&self) -> Duration {
        self.publish_deadline.saturating_add(self.margin)
    }
}

/// Serialises a duration as whole seconds, the format of the announcement in the store.
pub(super) mod seconds {
    use std::time::Duration;

    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(value: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(value.as_secs())
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        u64::deserialize(from).map(Duration::from_secs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(timing: ProtocolTiming) -> String {
        timing.validate().unwrap_err().to_string()
    }

    #[test]
    fn times_that_break_the_protocol_are_refused_with_the_one_that_is_too_short() {
        ProtocolTiming::default().validate().unwrap();
        assert!(
            refused(ProtocolTiming {
                settle_time: Duration::from_secs(5),
                ..ProtocolTiming::default()
            })
            .contains("cannot use a settle time of 5 s")
        );
        assert!(
            refused(ProtocolTiming {
                grace_period: Duration::from_secs(60),
                ..ProtocolTiming::default()
            })
            .contains("910 s or more")
        );
        assert!(
            refused(ProtocolTiming {
                margin: Duration::from_secs(599),
                ..ProtocolTiming::default()
            })
            .contains("cannot use a margin")
        );
    }
}
