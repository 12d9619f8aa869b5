//! Finds the last snapshot of a topic or the latest release of a dataset in a store, without the topic.

use geoclaim_common::{
    Fault, FaultKind, Setting,
    retention::states,
    store::{Store, layout::STATE},
};
use geoclaim_shard::plumbing::{Manifest, SnapshotList, Snapshots};
use object_store::{ObjectStore as _, path::Path};

use crate::{
    base::address::local_topic_of,
    release::{Release, ReleaseFiles, ReleasePointer, released},
};

/// Returns the folder of a topic with its content and its last snapshot; without a name, of the only topic.
pub(super) async fn last_snapshot(
    store: &Store,
    topic: Option<&str>,
) -> Result<(Snapshots, SnapshotList, Manifest), Fault> {
    let snapshots = Snapshots::of(store, &folder(store, topic).await?, None);
    // Number 0 is the empty state with which a topic begins.
    let list = snapshots.list().await?;
    let Some(number) = list.numbers.last().filter(|number| **number > 0) else {
        return Err(no_snapshot());
    };
    let manifest = snapshots.manifest(*number).await?;
    Ok((snapshots, list, manifest))
}

fn no_snapshot() -> Fault {
    let detail = message!(
        "cannot read from the store alone: it has no snapshot; hint: write one (geoclaim snapshot), or connect to the topic"
    );
    Fault::new(FaultKind::Missing, detail)
}

/// Returns the start of the error for a name that the store knows neither as a dataset nor as a topic.
fn not_found(name: &str) -> String {
    format!(
        "cannot find the dataset {name}: the store has no release of it, and no snapshot of topic {name}"
    )
}

/// Returns the name of the folder with the snapshots: `TOPIC`, or `TOPIC.ID` for a local topic.
async fn folder(store: &Store, topic: Option<&str>) -> Result<String, Fault> {
    let listed = store.list_with_delimiter(Some(&Path::from(STATE))).await?;
    let folders: Vec<&str> = listed
        .common_prefixes
        .iter()
        .filter_map(Path::filename)
        .collect();
    choose_folder(&folders, topic).map(str::to_owned)
}

/// Returns the folder of a topic; without a name, the only folder.
fn choose_folder<'a>(folders: &[&'a str], topic: Option<&'a str>) -> Result<&'a str, Fault> {
    if folders.is_empty() {
        let Some(name) = topic else {
            return Err(no_snapshot());
        };
        let detail = message!(
            "{}; hint: check the name and the store; hint: if it is a stream, connect to its topic",
            not_found(name)
        );
        return Err(Fault::new(FaultKind::Missing, detail));
    }
    if let Some(name) = topic
        && folders.contains(&name)
    {
        return Ok(name);
    }

    let candidates: Vec<&str> = folders
        .iter()
        .copied()
        .filter(|folder| topic.is_none() || local_topic_of(folder) == topic)
        .collect();
    let why = match (&candidates[..], topic) {
        ([only], _) => return Ok(only),
        ([], Some(name)) => not_found(name),
        _ => "cannot read from the store alone: it has snapshots of several topics".to_owned(),
    };
    let names = folders.join(", ");
    let detail = message!("{why}; hint: name one of {names}");
    Err(Fault::configuration(detail).about(Setting::Topic))
}

/// Returns the latest release of a dataset; without a name, of the only one in a store without streams.
pub(super) async fn latest_release(
    store: &Store,
    name: Option<&str>,
) -> Result<Option<(ReleaseFiles, Release)>, Fault> {
    let (files, pointer) = match latest_pointer(store, name).await {
        Ok(Some(latest)) => latest,
        Ok(None) => return Ok(None),
        // A reader of a stream may lack the permission to look for datasets.
        Err(fault) if fault.kind == FaultKind::Configuration => return Ok(None),
        Err(fault) => return Err(fault),
    };
    let release = files.release(&pointer.sha256).await?;
    Ok(Some((files, release)))
}

async fn latest_pointer(
    store: &Store,
    name: Option<&str>,
) -> Result<Option<(ReleaseFiles, ReleasePointer)>, Fault> {
    let files = match name {
        Some(name) => ReleaseFiles::of(store, name),
        None => match only_dataset(store).await? {
            Some(name) => ReleaseFiles::of(store, &name),
            None => return Ok(None),
        },
    };
    Ok(files.pointer().await?.map(|pointer| (files, pointer)))
}

/// Returns the name of the only dataset, unless the store also has the state of another topic.
async fn only_dataset(store: &Store) -> Result<Option<String>, Fault> {
    let mut names = released(store).await?.into_iter();
    let (Some(name), None) = (names.next(), names.next()) else {
        return Ok(None);
    };

    let has_no_stream = states(store).await?.iter().all(|state| {
        *state == name
            || state
                .rsplit_once('.')
                .is_some_and(|(topic, _)| topic == name)
    });
    Ok(has_no_stream.then_some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: &str = "towns.0123456789abcdef";

    #[test]
    fn a_topic_has_its_own_folder_or_that_of_a_local_topic() {
        assert_eq!(
            choose_folder(&[LOCAL, "towns"], Some("towns")).unwrap(),
            "towns"
        );
        assert_eq!(
            choose_folder(&[LOCAL, "roads"], Some("towns")).unwrap(),
            LOCAL
        );
        assert_eq!(choose_folder(&["roads"], None).unwrap(), "roads");
    }

    #[test]
    fn an_unclear_folder_is_an_error_that_lists_the_folders() {
        let unknown = choose_folder(&["towns.old"], Some("towns")).unwrap_err();
        assert!(
            unknown
                .to_string()
                .contains("no snapshot of topic towns; hint: name one of towns.old")
        );

        let several = choose_folder(&["roads", "towns"], None).unwrap_err();
        assert!(
            several
                .to_string()
                .contains("several topics; hint: name one of roads, towns")
        );
    }
}
