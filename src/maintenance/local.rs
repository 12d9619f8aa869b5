//! Cleans a local directory: deletes the snapshots, records, bodies and patches that its topic no longer needs.

use std::{collections::HashSet, fs, future::ready, io, path::PathBuf, time::Duration};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Clock as _, Digest, Envelope, Fault, Timestamp,
    clock::SystemClock,
    envelope::Content,
    key,
    lock::FileLock,
    patch,
    retention::{states, topics},
    store::{
        self, Store,
        layout::{BODIES, folders},
        own_staging_files,
    },
    stream::{FileTopic, ReplayFrom, StoredRecord},
};
use geoclaim_datasets::plumbing::{keep_release_bodies, lock_other_datasets};
use geoclaim_shard::{
    Connection,
    plumbing::{BoxedJob, PublisherLock, Snapshots, span},
};
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};

use super::kept::{DAY, KeepRule, KeptSnapshots};
use crate::{
    StateProgress,
    topics::{LocalDirectory, blocking},
};

/// Time for which a record stays, unless the topic is large and all groups have read it. A patch
/// stays as long, unless its body is deleted.
const EVENTS_KEPT: Duration = DAY.saturating_mul(7);

/// Size above which a topic is large, in bytes.
const LARGE_BYTES: u64 = 4 << 20;

/// Time for which a dead letter stays.
const DEAD_LETTERS_KEPT: Duration = DAY.saturating_mul(30);

/// Time by which records can exceed their age. Each cleaning reads the whole state, so frequent
/// publishers must not start one for each record.
const LEEWAY: Duration = Duration::from_secs(3_600);

/// Time without a change after which a staging file belongs to no running write.
const LONGEST_WRITE: Duration = Duration::from_secs(3_600);

/// Runs [`clean`]. Each connection of this crate passes it to its jobs.
pub(crate) fn boxed_clean(connection: &Connection, checks_bodies: bool) -> BoxedJob<'_, ()> {
    Box::pin(clean(connection, checks_bodies))
}

/// Deletes what the local topic of a connection no longer needs. Does nothing for a plain topic, for
/// Kafka and while a region is read, and nothing but return an error if a kept snapshot is damaged.
///
/// Bodies stay while a [`PublisherLock`] is held, also by the caller. Reads the state only if a
/// snapshot or a record is obsolete, or if it `checks_bodies`.
async fn clean(connection: &Connection, checks_bodies: bool) -> Result<(), Fault> {
    let Some(directory) = connection.place().directory() else {
        return Ok(());
    };
    let store = connection.open_store(store::open_existing)?;
    let topic = connection.topic_name();
    let snapshots = Snapshots::of(&store, topic, Some(&span(connection).await?.id));
    let Some(kept) = KeptSnapshots::find(&snapshots, KeepRule::NewestTwo).await? else {
        return Ok(());
    };

    let trims = obsolete_records(connection, directory, &store, &kept).await?;
    if kept.obsolete.is_empty() && trims.is_empty() && !checks_bodies {
        return Ok(());
    }

    // A load or a verification reads parts of its snapshot until it ends.
    let Ok(_readers) = FileLock::try_new(directory.reading_file(topic)?) else {
        return Ok(());
    };
    let mut lock = PublisherLock::take(directory)?;
    // In a store that is not the directory's own, neither bodies nor patches are deleted.
    let (mut unused, old_patches) = if directory.owns(connection.store_url()) {
        stored_bodies(&store, EVENTS_KEPT).await?
    } else {
        lock = None;
        Default::default()
    };
    // While a publisher runs, no body is deleted, only old patches.
    if lock.is_none() {
        unused.clear();
    }
    keep_snapshot_bodies(&kept, &mut unused).await?;

    if lock.is_some() {
        let directory = directory.clone();
        blocking(move || {
            remove_staging_files(&directory).map_err(|error| directory.fault("clean", &error))
        })
        .await?;
    }
    kept.check_log(connection).await?;
    kept.remove_obsolete(connection, SystemClock.now()).await?;
    blocking(move || {
        trims
            .iter()
            .try_for_each(|(topic, before)| topic.trim(*before).map(drop))
    })
    .await?;

    for key in &old_patches {
        store::found(store.delete(key).await)?;
    }
    if !unused.is_empty()
        && let Some(_leases) = lock_other_datasets(directory, &store).await?
    {
        let unused =
            unreferenced_bodies(connection, directory, &store, Some(&kept), unused).await?;
        delete_bodies(&store, &unused.unwrap_or_default()).await?;
    }
    Ok(())
}

/// Deletes all patches, and the bodies that nothing needs. Returns the number of these bodies. The caller holds the
/// [`PublisherLock`].
pub(super) async fn erase_bodies(
    connection: &Connection,
    directory: &LocalDirectory,
    store: &Store,
) -> Result<u64, Fault> {
    let refusal = || {
        Fault::unavailable(message!(
            "cannot erase bodies: topics or datasets outside the directory can use its store; hint: give them another store, and erase again"
        ))
    };
    if !directory.owns(connection.store_url()) {
        return Err(refusal());
    }
    let _leases = lock_other_datasets(directory, store)
        .await?
        .ok_or_else(refusal)?;
    let (unused, patches) = stored_bodies(store, Duration::ZERO).await?;
    let unused = unreferenced_bodies(connection, directory, store, None, unused)
        .await?
        .ok_or_else(refusal)?;

    remove_staging_files(directory).map_err(|error| directory.fault("clean", &error))?;
    for key in &patches {
        store::found(store.delete(key).await)?;
    }
    delete_bodies(store, &unused).await?;
    Ok(unused.len() as u64)
}

/// Removes the files that killed writes have left in the store. The caller holds the [`PublisherLock`] alone,
/// so no body is being written. Other files are written without that lock, so only old ones go.
fn remove_staging_files(directory: &LocalDirectory) -> io::Result<()> {
    let now = SystemClock.now();
    for folder in folders() {
        let is_old = |changed| folder == BODIES || now.since(changed) > LONGEST_WRITE;
        let root = PathBuf::from(directory.store());
        for (file, _) in own_staging_files(&root, folder, &is_old)? {
            fs::remove_file(file)?;
        }
    }
    Ok(())
}

/// Returns the topic and its dead-letter topic, each with its new first offset, if it has obsolete records.
async fn obsolete_records(
    connection: &Connection,
    directory: &LocalDirectory,
    store: &Store,
    kept: &KeptSnapshots,
) -> Result<Vec<(FileTopic, i64)>, Fault> {
    let span = span(connection).await?;
    // A local topic has only partition 0. If trimming is not safe, the offset 0 keeps all.
    let covered = kept.trimmed_by(&span).map_or(0, |oldest| oldest.offset(0));
    let states = states(store).await?;
    let connection = connection.clone();
    let directory = directory.clone();
    let store = store.clone();

    blocking(move || {
        let topic = directory.open(connection.topic_name())?;
        let new_start = obsolete_before(&topic)?.min(covered);
        let mut candidates = vec![(topic, new_start)];

        let name = connection.dead_letter_topic_name();
        if directory.topics()?.contains(&name) {
            let dead_letters = directory.open(&name)?;
            let folder = Snapshots::of(&store, &name, Some(&dead_letters.id()?)).folder;
            // A dead-letter topic with snapshots of its own is not trimmed by age.
            if !folder.filename().is_some_and(|name| states.contains(name)) {
                let new_start = expired_before(&dead_letters, DEAD_LETTERS_KEPT)?;
                candidates.push((dead_letters, new_start));
            }
        }

        let mut trims = Vec::new();
        for (topic, new_start) in candidates {
            let (_, offsets) = topic.extent()?;
            // The last record always stays.
            if offsets.start < new_start.min(offsets.end - 1) {
                trims.push((topic, new_start));
            }
        }
        Ok(trims)
    })
    .await
}

/// Returns the offset after the records that have expired, or in a large topic, that all groups
/// have read.
fn obsolete_before(topic: &FileTopic) -> Result<i64, Fault> {
    let expired = expired_before(topic, EVENTS_KEPT)?;
    if topic.used_bytes()? <= LARGE_BYTES {
        return Ok(expired);
    }

    let mut read_by_all = i64::MAX;
    for group in topic.groups()? {
        let read = topic
            .positions(&group)?
            .values()
            .map(|position| position.next)
            .sum();
        read_by_all = read_by_all.min(read);
    }
    Ok(expired.max(read_by_all))
}

/// Returns the offset after the records that are older than `age`; 0 if none exceeds it by the
/// [`LEEWAY`].
fn expired_before(topic: &FileTopic, age: Duration) -> Result<i64, Fault> {
    let now = SystemClock.now();
    if topic
        .earliest()?
        .is_none_or(|first| now.since(first) < age + LEEWAY)
    {
        return Ok(0);
    }
    let time = Timestamp::from_millis(now.as_millis() - age.as_millis() as i64);
    topic.begin(&ReplayFrom::Time(time))
}

/// Returns the bodies that the store has, or has a patch to, and the keys of the patches that have
/// reached an age.
async fn stored_bodies(
    store: &Store,
    patch_age: Duration,
) -> Result<(HashSet<Digest>, Vec<Path>), Fault> {
    let now = SystemClock.now();
    let mut bodies = HashSet::new();
    let mut old_patches = Vec::new();
    let mut files = store.list(Some(&Path::from(BODIES)));
    while let Some(file) = files.try_next().await? {
        let age = now.since(Timestamp::from_millis(
            file.last_modified.timestamp_millis(),
        ));
        if age >= patch_age && patch::parse_key(file.location.as_ref()).is_some() {
            old_patches.push(file.location);
        } else {
            bodies.extend(digest_of(&file.location));
        }
    }
    Ok((bodies, old_patches))
}

/// Returns the digest of the body that an object is, or that a patch leads to.
fn digest_of(key: &Path) -> Option<Digest> {
    match key::parse(key.as_ref()) {
        Some((digest, _)) => Some(digest),
        None => patch::parse_key(key.as_ref()).map(|(body, _)| body),
    }
}

/// Verifies snapshots, and removes the bodies that they refer to from `unused`.
async fn keep_snapshot_bodies(
    kept: &KeptSnapshots,
    unused: &mut HashSet<Digest>,
) -> Result<(), Fault> {
    kept.read(&StateProgress::default(), |feature| {
        unused.remove(&feature.claim.digest);
        ready(Ok(()))
    })
    .await
}

/// Returns those of the `unused` bodies to which no topic of the directory refers. Returns `None` if a
/// topic elsewhere can refer to them. `checked` are the snapshots of the connection's topic, whose
/// bodies are no longer among the `unused` ones.
async fn unreferenced_bodies(
    connection: &Connection,
    directory: &LocalDirectory,
    store: &Store,
    checked: Option<&KeptSnapshots>,
    mut unused: HashSet<Digest>,
) -> Result<Option<HashSet<Digest>>, Fault> {
    let mut other_topics = topics(store).await?;
    let mut other_states = states(store).await?;
    keep_release_bodies(connection, store, &mut unused).await?;

    for name in directory.topics()? {
        // Publishers register a local topic with a prefix, and consumers without.
        other_topics.retain(|listed| listed.strip_prefix("file:").unwrap_or(listed) != name);
        let topic_connection = connection.clone().topic(&name);
        let snapshots = Snapshots::of(store, &name, Some(&span(&topic_connection).await?.id));
        other_states.retain(|folder| Some(&**folder) != snapshots.folder.filename());

        let checked = if name == connection.topic_name() {
            checked
        } else {
            None
        };
        let kept = if checked.is_some() {
            None
        } else {
            KeptSnapshots::find(&snapshots, KeepRule::ALL).await?
        };
        if let Some(kept) = &kept {
            keep_snapshot_bodies(kept, &mut unused).await?;
        }

        let directory = directory.clone();
        let topic = name.clone();
        unused = blocking(move || {
            directory.open(&topic)?.read(|record| {
                keep_record_body(&record, &mut unused);
                std::ops::ControlFlow::Continue(())
            })?;
            Ok(unused)
        })
        .await?;
        if let Some(kept) = kept.as_ref().or(checked) {
            kept.check_log(&topic_connection).await?;
        }
    }

    let is_alone = other_topics.is_empty() && other_states.is_empty();
    Ok(is_alone.then_some(unused))
}

/// Drops the body that a record refers to from `unused`.
fn keep_record_body(record: &StoredRecord, unused: &mut HashSet<Digest>) {
    let value = record.value.as_deref().unwrap_or_default();
    match Envelope::decode(value).map(|envelope| envelope.content) {
        Ok(Content::Claim(claim)) => drop(unused.remove(&claim.digest)),
        Ok(Content::Inline(_) | Content::Deleted) => {}
        // In a damaged record, all that looks like a digest counts.
        Err(_) => {
            for digest in Digest::lookalikes(value) {
                unused.remove(&digest);
            }
        }
    }
}

async fn delete_bodies(store: &Store, unused: &HashSet<Digest>) -> Result<(), Fault> {
    let mut files = store.list(Some(&Path::from(BODIES)));
    while let Some(file) = files.try_next().await? {
        if digest_of(&file.location).is_some_and(|digest| unused.contains(&digest)) {
            store::found(store.delete(&file.location).await)?;
        }
    }
    Ok(())
}
