//! Links from a manifest to earlier ones, by which a search skips most of the history.
//!
//! A link is a digest, so whatever it leads to is an ancestor. `N.json` proves nothing like that:
//! after a restore, a cache or a mirror can still have the file of the abandoned history.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, FaultKind, Timestamp};

use crate::release::{Ancestors, Release, ReleaseFiles, format::links::AncestorLink};

/// Number of the releases before the parent that are always linked. They bridge lost manifests.
const NEAR_LINKS: u64 = 3;

/// Length of [`Ancestors::via`].
const VIA_DIGITS: usize = 8;

/// Which earlier release is wanted.
#[derive(Clone, Copy)]
pub(super) enum AncestorGoal {
    Number(u64),
    /// The last one whose date is not after this time.
    Date(Timestamp),
}

/// Returns whether the child of the release `parent` links to an earlier `number`. Apart from the
/// first and the near ones, these are what remains of `parent` as its lowest bits are cleared.
fn is_linked(number: u64, parent: u64) -> bool {
    let distance = parent.saturating_sub(number);
    number == 1 || distance <= NEAR_LINKS || distance.ilog2() < number.trailing_zeros()
}

impl Ancestors {
    /// Returns the links of the release after `parent`.
    pub(crate) fn after(parent: &Release) -> Self {
        let date_ms = parent.date().as_millis();
        let grandparent = parent.parent.clone().map(|sha256| AncestorLink {
            number: parent.number.saturating_sub(1),
            sha256,
            earliest_ms: date_ms,
        });
        let links = parent
            .links()
            .iter()
            .cloned()
            .chain(grandparent)
            .filter(|link| is_linked(link.number, parent.number))
            .map(|link| AncestorLink {
                earliest_ms: link.earliest_ms.min(date_ms),
                ..link
            });
        Self {
            via: parent.digest.chars().take(VIA_DIGITS).collect(),
            links: links.collect(),
        }
    }
}

impl AncestorGoal {
    pub(super) fn is_before(self, release: &Release) -> bool {
        match self {
            Self::Number(number) => number < release.number,
            Self::Date(time) => time < release.date(),
        }
    }
}

impl Release {
    fn links(&self) -> &[AncestorLink] {
        let Ancestors { via, links } = &self.ancestors;
        let is_valid = self
            .parent
            .as_ref()
            .is_some_and(|parent| parent.starts_with(via));
        if is_valid { links } else { &[] }
    }

    /// Returns whether its links reach back to the first release. Version 0.1.0 writes none.
    pub(super) fn links_to_first(&self) -> bool {
        self.links().first().is_some_and(|link| link.number == 1)
    }

    /// Returns the numbers and digests of the ancestors that it names and that are not beyond a
    /// goal, the oldest first.
    fn steps_to(&self, goal: AncestorGoal) -> BTreeSet<(u64, &str)> {
        let links = self.links().iter().filter(|link| match goal {
            AncestorGoal::Number(number) => link.number >= number,
            AncestorGoal::Date(time) => link.earliest_ms > time.as_millis(),
        });
        let mut steps: BTreeSet<_> = links.map(|link| (link.number, &*link.sha256)).collect();
        if let Some(digest) = &self.parent {
            steps.insert((self.number.saturating_sub(1), digest));
        }

        // The change sets of a table without a name are links too, though without dates.
        if let AncestorGoal::Number(number) = goal
            && !self.has_names()
        {
            let useful = self
                .first_table()
                .changes
                .iter()
                .filter(|set| set.number > number);
            steps.extend(useful.map(|set| (set.number - 1, &*set.parent)));
        }
        steps
    }
}

impl ReleaseFiles {
    /// Follows the links from `release` back towards `goal`, and returns the oldest release
    /// reached. If that is still later than the goal, the manifest of its parent is gone.
    pub(super) async fn towards(
        &self,
        mut release: Release,
        goal: AncestorGoal,
    ) -> Result<Release, Fault> {
        let mut gone = BTreeSet::new();
        while goal.is_before(&release) {
            match self.step_towards(&release, goal, &mut gone).await? {
                Some(earlier) => release = earlier,
                None => break,
            }
        }
        Ok(release)
    }

    /// Returns the oldest linked ancestor that is not beyond `goal` and whose manifest can be read.
    /// `gone` collects the digests of missing manifests, so that none is requested twice.
    async fn step_towards(
        &self,
        release: &Release,
        goal: AncestorGoal,
        gone: &mut BTreeSet<String>,
    ) -> Result<Option<Release>, Fault> {
        for (number, digest) in release.steps_to(goal) {
            if gone.contains(digest) {
                continue;
            }
            match self.release_from_either_file(number, digest).await {
                Ok(earlier) if earlier.number == number => return Ok(Some(earlier)),
                // A manifest with another number than its link says is treated as missing.
                Ok(_) => {}
                // Without the permission to list, a bucket refuses the request for a missing file.
                Err(fault)
                    if matches!(fault.kind, FaultKind::Corrupt | FaultKind::Configuration) => {}
                Err(fault) => return Err(fault),
            }
            gone.insert(digest.to_owned());
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn linked_from(release: u64) -> Vec<u64> {
        (1..release - 1)
            .filter(|number| is_linked(*number, release - 1))
            .collect()
    }

    #[test]
    fn a_manifest_can_inherit_all_its_links() {
        assert_eq!(linked_from(366), [1, 256, 320, 352, 360, 362, 363, 364]);
        for release in 3..600 {
            let mut known = linked_from(release - 1);
            known.push(release - 2);
            assert!(linked_from(release).iter().all(|link| known.contains(link)));
        }
    }

    #[test]
    fn any_release_of_a_year_is_a_few_steps_away() {
        for goal in 1..365 {
            let mut release = 365;
            let mut steps = 0;
            while release > goal {
                let longest = linked_from(release).into_iter().find(|link| *link >= goal);
                release = longest.unwrap_or(release - 1);
                steps += 1;
            }
            assert!(steps <= 8, "{goal} takes {steps} steps");
        }
    }
}
