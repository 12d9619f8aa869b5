//! Reads all kept manifests of a dataset, several at the same time.

use futures_util::future::try_join_all;
use geoclaim_common::Fault;
use geoclaim_shard::plumbing::TRANSFERS;

use super::ancestors::AncestorGoal;
use crate::release::{Release, ReleaseFiles};

/// Most lost manifests in a row after which earlier ones are still sought.
const LOST_MANIFESTS: usize = 3;

impl ReleaseFiles {
    /// Returns a release and its ancestors, the newest first, also those beyond a lost manifest.
    pub(crate) async fn all_kept(&self, latest: Release) -> Result<Vec<Release>, Fault> {
        let mut releases = self.history_until_gap(latest).await?;
        while let Some(earlier) = self
            .ancestor_beyond_gap(&releases[releases.len() - 1])
            .await?
        {
            releases.extend(self.history_until_gap(earlier).await?);
        }
        Ok(releases)
    }

    /// Returns the nearest ancestor of a release whose parent is gone. A sweep leaves none.
    async fn ancestor_beyond_gap(&self, release: &Release) -> Result<Option<Release>, Fault> {
        // The parent, which has the number before this one, is already known to be gone.
        let requests: Vec<_> = (1..release.number.saturating_sub(1))
            .rev()
            .take(LOST_MANIFESTS)
            .map(|number| self.commit_if_offered(number))
            .collect();
        let commits = try_join_all(requests).await?;
        let Some(commit) = commits.into_iter().flatten().next() else {
            return Ok(None);
        };

        // Only a link proves that it is an ancestor.
        let goal = AncestorGoal::Number(commit.number);
        let reached = self.towards(release.clone(), goal).await?;
        Ok((reached.number < release.number).then_some(reached))
    }

    /// Returns `latest` and its ancestors down to the first missing manifest, like
    /// [`Self::history`] but in fewer round trips.
    ///
    /// It asks for the files `N.json`, and takes each that has the digest of a known parent.
    async fn history_until_gap(&self, latest: Release) -> Result<Vec<Release>, Fault> {
        let mut releases = vec![latest];
        loop {
            // The batches grow, so that a short history causes few requests for swept files.
            let count = (2 * releases.len()).min(TRANSFERS);
            let numbers = (1..releases[releases.len() - 1].number).rev().take(count);
            let requests: Vec<_> = numbers
                .map(|number| self.commit_if_offered(number))
                .collect();
            let commits = try_join_all(requests).await?;

            let end = releases.len() + count;
            for commit in commits {
                let parent = releases[releases.len() - 1].parent.as_ref();
                match commit {
                    Some(commit) if Some(&commit.digest) == parent => releases.push(commit),
                    _ => break,
                }
            }

            if releases.len() < end {
                // The history ends here, or the server offers only the files that have digests.
                let oldest = releases.remove(releases.len() - 1);
                releases.extend(self.history(oldest, 0).await?);
                return Ok(releases);
            }
        }
    }
}
