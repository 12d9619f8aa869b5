//! Names a release by its number or by a time, and finds it.

use std::str::FromStr;

use geoclaim_common::{Fault, FaultKind, Timestamp};

use super::{files::ReleaseFiles, manifest::Release};

/// Most manifests that are read from parent to parent, where a search by the number is possible.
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
        if let Ok(number) = text.parse() {
            return Ok(Self::Number(number));
        }
        let time = Timestamp::parse_rfc3339(text)
            .or_else(|| Timestamp::parse_rfc3339(&format!("{text}T23:59:59.999Z")));
        time.map(Self::At).ok_or_else(|| {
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
        if latest.number.saturating_sub(number) > WALKED_RELEASES
            && let Some(commit) = self.commit_of(&latest, number).await?
            && self.has_twin(&commit).await?
        {
            return Ok(commit);
        }
        let newest = latest.number;
        let mut history = self.history(latest, number).await?;
        let oldest = history.last().map_or(newest, |release| release.number);
        // A lost manifest hides the releases before it from their descendants.
        if number < oldest
            && let Some(commit) = self.commit_of(&history[0], number).await?
        {
            history.extend(self.release_if_kept(&commit.digest).await?);
        }
        let found = history.pop().filter(|release| release.number == number);
        found.ok_or_else(|| lacks_number(number, oldest, newest))
    }

    /// Returns the release in `N.json`, if the source offers that file and it is of the same dataset.
    async fn commit_of(&self, later: &Release, number: u64) -> Result<Option<Release>, Fault> {
        let commit = self.commit_if_offered(number).await?;
        Ok(commit.filter(|commit| commit.dataset == later.dataset))
    }

    /// Verifies the text of a commit: only that of a real manifest has a file with its digest.
    async fn has_twin(&self, commit: &Release) -> Result<bool, Fault> {
        match self.release_if_kept(&commit.digest).await {
            Err(fault) if fault.kind == FaultKind::Corrupt => Ok(false),
            twin => Ok(twin?.is_some()),
        }
    }

    /// Returns a release from which few parents lead to the last one up to a time. It halves the range
    /// of the numbers, in which a release that is not offered counts as old enough. So does one that is
    /// dated after a later release, because the clock of its publisher was ahead.
    async fn soon_after(&self, latest: Release, time: Timestamp) -> Result<Release, Fault> {
        let is_too_new = |release: &Release| release.written_ms > time.as_millis();
        if !is_too_new(&latest) {
            return Ok(latest);
        }
        let mut before = 0;
        let mut after = latest.clone();
        while after.number - before > WALKED_RELEASES {
            let middle = before.midpoint(after.number);
            match self.commit_of(&latest, middle).await? {
                Some(commit) if is_too_new(&commit) && commit.written_ms <= after.written_ms => {
                    after = commit;
                }
                _ => before = middle,
            }
        }
        if after.number == latest.number {
            return Ok(latest);
        }
        let next = self.commit_of(&latest, after.number + 1).await?;
        if next.as_ref().is_none_or(is_too_new) && self.has_twin(&after).await? {
            return Ok(after);
        }
        Ok(latest)
    }

    async fn latest_at(&self, latest: Release, time: Timestamp) -> Result<Release, Fault> {
        let mut release = self.soon_after(latest, time).await?;
        while release.written_ms > time.as_millis() {
            let earlier = self.parent_of(&release).await?;
            release = earlier.ok_or_else(|| none_so_old(&release, time))?;
        }
        Ok(release)
    }
}

/// Returns the error for a number outside those that are kept.
fn lacks_number(number: u64, oldest: u64, newest: u64) -> Fault {
    let why = if number > newest {
        format!("the latest one is {newest}")
    } else if oldest == newest {
        format!("the dataset keeps only {newest}")
    } else {
        format!("the dataset keeps only {oldest} to {newest}")
    };
    let detail = format!("cannot find release {number}: {why}; choose another one");
    Fault::new(FaultKind::Missing, detail)
}

/// Returns the error for a time before the oldest release that is kept.
fn none_so_old(oldest: &Release, time: Timestamp) -> Fault {
    let made = Timestamp::from_millis(oldest.written_ms).to_rfc3339();
    let cause = match oldest.parent {
        None => format!("none is that old, because the first one is of {made}"),
        Some(_) => format!(
            "the releases before release {}, which is of {made}, are no longer kept",
            oldest.number
        ),
    };
    let detail = format!(
        "cannot find the release of {}: {cause}; choose a later time",
        time.to_rfc3339()
    );
    Fault::new(FaultKind::Missing, detail)
}
