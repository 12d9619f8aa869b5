//! The date that a publisher gives to a release.

use std::{str::FromStr, time::Duration};

use geoclaim_common::{Fault, FaultKind, Timestamp};

use super::manifest::Release;

/// How far a date may be ahead of the publisher's clock, because it can come from another clock.
const CLOCK_SKEW: Duration = Duration::from_secs(300);

/// Date of the data in a release, for [`PushJob::date`](crate::PushJob::date).
///
/// Its text is a time in RFC 3339, or a date such as `2025-01-09` for the start of that day in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleaseDate(Timestamp);

impl From<Timestamp> for ReleaseDate {
    fn from(time: Timestamp) -> Self {
        Self(time)
    }
}

impl FromStr for ReleaseDate {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        Timestamp::parse_date_or_time(text, "00:00:00").map(Self).ok_or_else(|| {
            Fault::configuration(
                "expected a date such as 2025-01-09, or a time with its offset such as 2025-01-09T14:30:00Z",
            )
        })
    }
}

impl ReleaseDate {
    /// Refuses a date in the future, which would bar all true dates until then.
    pub(crate) fn check_past(self, now: Timestamp) -> Result<(), Fault> {
        if self.0.since(now) <= CLOCK_SKEW {
            return Ok(());
        }
        Err(Fault::configuration(message!(
            "cannot date the release {}: that is in the future; hint: give an earlier date, or a time with your offset from UTC",
            self.0.to_rfc3339()
        )))
    }

    /// Refuses a date before that of the latest release. The search by date needs their order.
    pub(crate) fn check_after(self, latest: &Release) -> Result<(), Fault> {
        if self.0 >= latest.date() {
            return Ok(());
        }
        let origin = match latest.date_ms {
            Some(_) => "",
            None => ", the time of its push",
        };
        let detail = message!(
            "cannot date the release {}: release {} has the later date {}{origin}; hint: push the oldest version first, and import older versions into a new dataset",
            self.0.to_rfc3339(),
            latest.number,
            latest.date().to_rfc3339()
        );
        Err(Fault::new(FaultKind::Rejected, detail))
    }

    /// Returns the `date_ms` for the manifest after `previous`. Without an `explicit` date that is
    /// `None`, unless the date of `previous` lies in the future: dates must not decrease.
    pub(crate) fn stored(
        explicit: Option<Self>,
        previous: Option<&Release>,
        now: Timestamp,
    ) -> Option<i64> {
        let future_date = previous
            .and_then(|release| release.date_ms)
            .filter(|date| *date > now.as_millis());
        explicit.map(|date| date.0.as_millis()).or(future_date)
    }
}
