//! What a job expects of the dataset: the release that it follows, and the number of features afterwards.

use geoclaim_common::{Fault, FaultKind, Setting, store};

use crate::{
    push::PushJob,
    release::{Release, ReleaseFiles},
};

impl PushJob {
    /// Refuses the push unless the latest release has this number; 0 stands for a dataset without one. So changes are
    /// not applied twice, and not to a release that their author has not seen.
    pub fn parent(mut self, number: u64) -> Self {
        self.parent = Some(number);
        self
    }

    /// Refuses the push unless the release then has this number of features, in all its tables together.
    pub fn expect_features(mut self, count: u64) -> Self {
        self.expected_features = Some(count);
        self
    }

    /// Refuses a latest release that the job cannot follow. The check holds until the commit, because that creates
    /// the next number only if nobody else has.
    pub(crate) fn check_parent(&self, latest: Option<&Release>) -> Result<(), Fault> {
        let name = self.connection.topic_name();
        if self.changes.is_some() && latest.is_none() {
            let detail = message!(
                "cannot push the changes: the dataset {name} has no release; hint: check its name and its store, or push the whole table first"
            );
            return Err(Fault::new(FaultKind::Missing, detail));
        }

        let number = latest.map_or(0, |release| release.number);
        let Some(parent) = self.parent.filter(|parent| *parent != number) else {
            return Ok(());
        };
        let cause = match number {
            0 => format!("the dataset {name} has no release"),
            _ => format!("the latest release is {number}"),
        };
        let detail = message!(
            "cannot push the input: its parent is release {parent}, but {cause}; nothing was sent; hint: check whether it has been pushed already, or make it for the latest release"
        );
        Err(Fault::new(FaultKind::Rejected, detail).about(Setting::Parent))
    }

    /// Refuses a dataset without a release before a store, a folder or a topic is created. The number is checked only
    /// under the lease, so that a repeated command first completes the release of a killed one.
    pub(crate) async fn check_parent_early(&self) -> Result<(), Fault> {
        if self.changes.is_none() && self.parent.is_none_or(|parent| parent == 0) {
            return Ok(());
        }
        let store = match self.connection.open_store(store::open_existing) {
            Err(_) if !store::is_remote(self.connection.store_url())? => {
                return self.check_parent(None);
            }
            store => store?,
        };
        let files = ReleaseFiles::of(&store, self.connection.topic_name());
        match files.committed().await? {
            Some(_) => Ok(()),
            None => self.check_parent(None),
        }
    }

    /// Refuses a release with another number of features than the expected one.
    pub(crate) fn check_features(&self, features: u64) -> Result<(), Fault> {
        let Some(expected) = self
            .expected_features
            .filter(|expected| *expected != features)
        else {
            return Ok(());
        };
        let advice = match self.changes {
            Some(_) => "check whether a file of changes was skipped, or push the whole table",
            None => "check the input",
        };
        let detail = message!(
            "cannot push the input: the release would have {features} features, and {expected} are expected; nothing was sent; hint: {advice}"
        );
        Err(Fault::new(FaultKind::Rejected, detail).about(Setting::ExpectFeatures))
    }
}
