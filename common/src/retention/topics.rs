//! List of the topics whose envelopes refer to bodies of a store. The list is kept in the store.
//!
//! A publisher adds its topic before it publishes. A consumer that writes envelopes to another
//! topic adds that topic. A sweep deletes nothing unless it was given every listed topic.
//!
//! Two Kafka clusters can have topics of the same name, so the list also has the id of the cluster:
//! `features@CLUSTER`.
//!
//! Earlier versions wrote keys with a colon, which Windows does not allow in the name of a file. A new key has `=` in
//! its place. An existing one stays in use, so that those versions still find it.

use std::collections::BTreeSet;

use futures_util::TryStreamExt as _;
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _, path::Path};

use crate::{
    Fault, FaultKind,
    store::{
        Store, exists, fault_of, is_own_key,
        layout::{STATE, TOPICS},
    },
};

/// Subfolder of the list whose entries are not topics.
const STATE_ENTRIES: [&str; 2] = [TOPICS, "state"];

/// Returns the key of the status of a consumer's output, for an output that cannot store its status
/// itself. The key is in the folder of the list, because consumers may write there.
pub fn output_status(consumer: crate::Digest) -> Path {
    let name = format!("output:{consumer}");
    STATE_ENTRIES.into_iter().chain([name.as_str()]).collect()
}

/// Returns the key of the file that names the writer of a topic. Sweeps of earlier versions pass over its folder.
pub fn writer_key(topic: &str) -> Path {
    writers_folder().join(topic)
}

fn writers_folder() -> Path {
    STATE_ENTRIES.into_iter().chain(["writers"]).collect()
}

/// Returns the names of the topics that have a [writer's file](writer_key).
///
/// # Errors
/// Returns the errors of the store.
pub async fn topics_with_writers(store: &Store) -> Result<BTreeSet<String>, Fault> {
    let files = store.list_with_delimiter(Some(&writers_folder())).await?;
    let names = files
        .objects
        .iter()
        .filter_map(|file| file.location.filename());
    Ok(names.map(str::to_owned).collect())
}

/// Returns the key with a colon if the store has it, or else its spelling for all operating systems.
///
/// # Errors
/// Returns an error if the store does not answer.
pub async fn portable_key(store: &Store, key: Path) -> Result<Path, Fault> {
    if !key.as_ref().contains(':') || is_present(store, &key).await? {
        return Ok(key);
    }
    Ok(without_colon(&key))
}

/// Returns the spelling of a key for all operating systems.
pub fn without_colon(key: &Path) -> Path {
    Path::parse(key.as_ref().replace(':', "=")).unwrap_or_else(|_| key.clone())
}

/// Returns whether an object exists. A refusal counts as missing, because without permission to
/// list, S3 refuses the request for a missing key.
async fn is_present(store: &Store, key: &Path) -> Result<bool, Fault> {
    match exists(store, key).await {
        Err(fault) if fault.kind != FaultKind::Unavailable => Ok(false),
        exists => exists,
    }
}

fn path(topic: &str) -> Path {
    [TOPICS, topic].into_iter().collect()
}

/// Returns the name under which a topic is listed. The id of its cluster can be unknown.
pub fn listed_name(topic: &str, cluster: Option<&str>) -> String {
    match cluster {
        Some(cluster) => format!("{topic}@{cluster}"),
        None => topic.to_owned(),
    }
}

/// Adds a topic to the list, under its [`listed_name`].
///
/// # Errors
/// Returns the errors of the store.
pub async fn add_topic(store: &Store, topic: &str) -> Result<(), Fault> {
    add_entry(store, &portable_key(store, path(topic)).await?).await
}

/// Writes an entry if it is missing, because a store can limit the writes to one name.
async fn add_entry(store: &Store, key: &Path) -> Result<(), Fault> {
    if !is_present(store, key).await? {
        store.put(key, "".into()).await?;
    }
    Ok(())
}

/// Makes versions of geoclaim that know no snapshots refuse to sweep the store. They would delete
/// the bodies of snapshots. Call it before the first snapshot is written.
///
/// Those versions take the entry for a topic that they were not given. No topic can have its name,
/// and they cannot remove it, because it is in a subfolder.
///
/// # Errors
/// Returns the errors of the store.
pub async fn bar_old_sweeps(store: &Store) -> Result<(), Fault> {
    let key = STATE_ENTRIES
        .into_iter()
        .chain(["needs=newer-geoclaim"])
        .collect();
    add_entry(store, &key).await
}

/// Subfolder of the list with the entry of [`bar_sweeps_without_releases`].
const RELEASE_BAR: [&str; 3] = [TOPICS, "releases", "needs=geoclaim-with-releases"];

/// Does the same as [`bar_old_sweeps`] for versions that know snapshots, but no releases. Call it
/// before the first body of a dataset is stored.
///
/// # Errors
/// Returns the errors of the store.
pub async fn bar_sweeps_without_releases(store: &Store) -> Result<(), Fault> {
    add_entry(store, &RELEASE_BAR.into_iter().collect()).await
}

/// Removes a deleted topic from the list.
///
/// # Errors
/// Returns the errors of the store.
pub async fn remove_topic(store: &Store, topic: &str) -> Result<(), Fault> {
    for key in BTreeSet::from([without_colon(&path(topic)), path(topic)]) {
        match store.delete(&key).await {
            Ok(()) | Err(Error::NotFound { .. }) => {}
            Err(error) => return Err(fault_of(&error)),
        }
    }
    Ok(())
}

/// Returns the names of all listed topics.
///
/// # Errors
/// Returns the errors of the store.
pub async fn topics(store: &Store) -> Result<BTreeSet<String>, Fault> {
    let objects = store.list(Some(&Path::from(TOPICS)));
    let names = objects.try_filter_map(|object| std::future::ready(Ok(topic_of(&object.location))));
    names.try_collect().await.map_err(Fault::from)
}

/// Returns the topic that an object of the list names; `None` for any other object there.
fn topic_of(location: &Path) -> Option<String> {
    // The consoles of some stores create an object for the folder itself.
    let is_folder = *location == Path::from(TOPICS);
    let key: &str = location.as_ref();
    if is_folder
        || key.starts_with(&format!("{TOPICS}/{}/", RELEASE_BAR[1]))
        || key.starts_with(&(STATE_ENTRIES.join("/") + "/"))
    {
        return None;
    }
    location.filename().map(with_colon)
}

/// Returns the name of a listed topic. That of a local one begins with `file:`.
fn with_colon(entry: &str) -> String {
    // On Windows, a directory has the colon of an earlier version in this form.
    let local = entry
        .strip_prefix("file=")
        .or(entry.strip_prefix("file%3A"));
    local.map_or_else(|| entry.to_owned(), |name| format!("file:{name}"))
}

/// Returns the names of the folders in `state/` that have a file of a snapshot: one for each topic with a state.
///
/// # Errors
/// Returns the errors of the store.
pub async fn states(store: &Store) -> Result<BTreeSet<String>, Fault> {
    let folders = store.list_with_delimiter(Some(&Path::from(STATE))).await?;
    let mut names = BTreeSet::new();
    for folder in folders.common_prefixes {
        // A directory remains after its last file is deleted.
        let keys = store
            .list(Some(&folder))
            .map_ok(|object| is_own_key(object.location.as_ref()));
        if keys.try_any(std::future::ready).await? {
            names.extend(folder.filename().map(str::to_owned));
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::open;

    #[test]
    fn only_the_entries_of_topics_name_one() {
        assert_eq!(topic_of(&path("a@b")).as_deref(), Some("a@b"));
        assert_eq!(topic_of(&path("file=a")).as_deref(), Some("file:a"));
        assert_eq!(topic_of(&RELEASE_BAR.into_iter().collect()), None);
        assert_eq!(topic_of(&output_status(crate::Digest::of(b""))), None);
        assert_eq!(topic_of(&writer_key("a")), None);
    }

    #[tokio::test]
    async fn topics_are_listed_by_name_until_they_are_removed() {
        let store = open("memory://").unwrap();
        store.put(&Path::from(TOPICS), "".into()).await.unwrap();
        bar_old_sweeps(&store).await.unwrap();
        for topic in ["features", "features", "a.b-c_D.dead-letters"] {
            add_topic(&store, topic).await.unwrap();
        }
        assert_eq!(
            topics(&store).await.unwrap(),
            ["a.b-c_D.dead-letters".to_owned(), "features".to_owned()].into()
        );
        remove_topic(&store, "features").await.unwrap();
        remove_topic(&store, "features").await.unwrap();
        assert_eq!(topics(&store).await.unwrap().len(), 1);
    }
}
