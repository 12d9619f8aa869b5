//! Last round of the demo: the sample as a dataset, with two releases and a copy that pulls them.

use std::collections::BTreeMap;

use geoclaim::{AreaSet, Connection, Fault, Pulled, Pushed, Source, areas::Area};
use serde::Serialize;
use serde_json::Value;

use super::{FEATURES, directory::DemoDirectory};
use crate::{failure::Failure, output};

/// A text of the sample, and what the second release has instead.
const CHANGE: [&str; 2] = [r#""name":"Iceland","#, r#""name":"Ísland","#];

/// Result of the round.
#[derive(Debug, Default, Serialize)]
pub(super) struct DemoReleases {
    push: Vec<Pushed>,
    pull: Vec<Pulled>,
    /// Old and new name of each feature that the second release has renamed, by its id.
    diff: BTreeMap<String, [Value; 2]>,
}

impl DemoReleases {
    /// Pushes and pulls the sample, then does the same with one change.
    pub(super) async fn run(areas: &[Area], directory: &DemoDirectory) -> Result<Self, Failure> {
        let dataset = directory.dataset()?;
        let mut round = Self::default();
        let first = String::from_utf8_lossy(FEATURES).into_owned();
        let second = first.replace(CHANGE[0], CHANGE[1]);
        for table in [first, second] {
            let pushed = dataset.push([Source::bytes("sample", table)]).await?;
            round.push.push(pushed);
            let pulled = dataset
                .pull(directory.pulled_copy())
                .areas(AreaSet::new(areas.to_vec()))
                .await?;
            round.pull.push(pulled);
        }

        // The job `diff` needs the feature parquet, which `cargo demo` leaves out.
        let mut old_names = names(&dataset, 1).await?;
        for (id, new) in names(&dataset, 2).await? {
            if let Some(old) = old_names.remove(&id)
                && old != new
            {
                round.diff.insert(id, [old, new]);
            }
        }
        Ok(round)
    }

    pub(super) fn print(&self) {
        output::line(&format!(
            "\nThe sample was also pushed and pulled as a dataset, in {} releases.",
            self.push.len()
        ));
    }
}

/// Returns the names of the features of a release, by their ids.
async fn names(dataset: &Connection, release: u64) -> Result<BTreeMap<String, Value>, Fault> {
    let mut features = dataset.read().release(release).stream();
    let mut names = BTreeMap::new();
    while let Some(feature) = features.next_feature().await? {
        let properties = feature.properties.as_deref().unwrap_or_default();
        let properties: Value = serde_json::from_str(properties).unwrap_or_default();
        names.insert(feature.id, properties["name"].clone());
    }
    Ok(names)
}
