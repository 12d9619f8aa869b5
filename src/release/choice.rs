//! Names a release by its number or by a time, and finds it.

use std::str::FromStr;

use geoclaim_common::{Fault, FaultKind, Timestamp};

use super::{files::ReleaseFiles, manifest::Release};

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

    async fn latest_at(&self, mut release: Release, time: Timestamp) -> Result<Release, Fault> {
        while release.written_ms > time.as_millis() {
            let earlier = self.parent_of(&release).await?;
            release = earlier.ok_or_else(|| none_so_old(&release, time))?;
        }
        Ok(release)
    }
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
