//! Names a release by its number or by a time, and finds it.

use std::str::FromStr;

use geoclaim_common::{Fault, FaultKind, Timestamp};

use super::ancestors::AncestorGoal;
use crate::release::{Release, ReleaseFiles};

/// Most releases of a dataset whose first one is found from parent to parent in any case.
const WALKED_RELEASES: u64 = 4;

/// A release of a dataset. Its text is `latest`, a number, a date such as `2026-03-01`, or a time in RFC 3339.
///
/// A copy stays at a release that a number or a time names, until it is told otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReleaseChoice {
    /// The one that the source offers, even if a copy has a later one.
    Latest,
    /// The kept release with this number.
    Number(u64),
    /// The last release that was made up to this time. The text of a date stands for the end of that day in UTC.
    At(Timestamp),
}

impl FromStr for ReleaseChoice {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        if text == "latest" {
            return Ok(Self::Latest);
        }
        // Eight digits can be a date, and no dataset has ten million releases.
        if let Some(time) = Timestamp::parse_date_or_time(text, "23:59:59.999") {
            return Ok(Self::At(time));
        }
        text.parse().map(Self::Number).map_err(|_| {
            Fault::configuration(
                "expected latest, or the number of a release, a date such as 2026-03-01, or a time such as 2026-03-01T12:00:00Z",
            )
        })
    }
}

impl ReleaseFiles {
    /// Returns the kept release that a choice names.
    pub(crate) async fn chosen(
        &self,
        latest: Release,
        choice: ReleaseChoice,
    ) -> Result<Release, Fault> {
        match choice {
            ReleaseChoice::Latest => Ok(latest),
            ReleaseChoice::Number(number) => self.numbered(latest, number).await,
            ReleaseChoice::At(time) => self.latest_at(latest, time).await,
        }
    }

    /// Returns the kept release with a number.
    pub(crate) async fn numbered(&self, latest: Release, number: u64) -> Result<Release, Fault> {
        // Without a link to release 1, reading `1.json` saves a walk through the whole history.
        if number == 1
            && latest.number > WALKED_RELEASES
            && !latest.links_to_first()
            && let Some(first) = self.first_release(&latest).await?
        {
            return Ok(first);
        }

        let newest = latest.number;
        let reached = self.towards(latest, AncestorGoal::Number(number)).await?;
        if reached.number == number {
            return Ok(reached);
        }
        // If the store still has `N.json`, the release was not swept, but lies beyond a gap.
        if number < reached.number
            && self
                .commit_in_same_dataset(&reached, number)
                .await?
                .is_some()
        {
            return Err(unverifiable_release(number, reached.number - 1));
        }
        Err(release_not_kept(number, reached.number, newest))
    }

    /// Returns the release in `N.json`, if the source serves that file and it belongs to the same
    /// dataset as `later`.
    async fn commit_in_same_dataset(
        &self,
        later: &Release,
        number: u64,
    ) -> Result<Option<Release>, Fault> {
        let commit = self.commit_if_offered(number).await?;
        Ok(commit.filter(|commit| commit.dataset == later.dataset))
    }

    /// Returns release 1. It has created the id of the dataset, so no restore makes a second one.
    async fn first_release(&self, latest: &Release) -> Result<Option<Release>, Fault> {
        let Some(commit) = self.commit_in_same_dataset(latest, 1).await? else {
            return Ok(None);
        };
        // Only the text of a real manifest has a file with its digest.
        match self.release_if_kept(&commit.digest).await {
            Err(fault) if fault.kind == FaultKind::Corrupt => Ok(None),
            release => release,
        }
    }

    async fn latest_at(&self, latest: Release, time: Timestamp) -> Result<Release, Fault> {
        let goal = AncestorGoal::Date(time);
        let reached = self.towards(latest, goal).await?;
        if goal.is_before(&reached) {
            return Err(no_release_that_old(&reached, time));
        }
        Ok(reached)
    }
}

/// Returns the error for a number whose file no kept manifest leads to.
fn unverifiable_release(number: u64, gone: u64) -> Fault {
    let detail = message!(
        "cannot find release {number}: the manifest of release {gone} is lost or no longer kept, so nothing shows that {number}.json belongs to the history of the latest release; hint: restore that manifest, or choose a later release"
    );
    Fault::new(FaultKind::Missing, detail)
}

/// Returns the error for a number outside those that are kept.
fn release_not_kept(number: u64, oldest: u64, newest: u64) -> Fault {
    let why = if number > newest {
        format!("the latest one is {newest}")
    } else if oldest == newest {
        format!("the dataset keeps only {newest}")
    } else {
        format!("the dataset keeps only {oldest} to {newest}")
    };
    let detail = message!("cannot find release {number}: {why}; hint: choose another one");
    Fault::new(FaultKind::Missing, detail)
}

/// Returns the error for a time before the oldest release that is kept.
fn no_release_that_old(oldest: &Release, time: Timestamp) -> Fault {
    let date = oldest.date().to_rfc3339();
    let cause = match oldest.parent {
        None => format!("none is that old, because the first one is of {date}"),
        Some(_) => format!(
            "the releases before release {}, which is of {date}, are no longer kept",
            oldest.number
        ),
    };
    let detail = message!(
        "cannot find the release of {}: {cause}; hint: choose a later time",
        time.to_rfc3339()
    );
    Fault::new(FaultKind::Missing, detail)
}
