//! Deletes the earlier snapshots and the records of a topic.
//!
//! The *cut* is where the first of two new snapshots ends. So a reader that has passed the cut finds a snapshot
//! before its offsets, and all records since.

use std::{collections::BTreeMap, future::ready};

#[cfg(feature = "gpkg")]
use geoclaim_common::lock::FileLock;
use geoclaim_common::{Fault, FaultKind, Message};
#[cfg(feature = "kafka")]
use geoclaim_shard::plumbing::{RouteRecord, wait_for_transactions};
use geoclaim_shard::plumbing::{SnapshotRule, groups_of, running_groups};

use super::{Erased, Erasure, PAUSE, refusal};
use crate::{
    maintenance::kept::{KeepRule, KeptSnapshots},
    topics::{TopicPlace, blocking},
};

/// Erases the records and the snapshots of each topic, and names the stopped groups that have not read them.
pub(super) async fn erase(erasure: &Erasure, erased: &mut Erased) -> Result<(), Fault> {
    for topic in &erasure.topics {
        erase_in(erasure, topic, erased).await?;
    }

    let (_, rows) = groups_of(&erasure.job.connection, &erasure.store).await?;
    for row in rows {
        if row.lag > Some(0) && row.members.unwrap_or(0) == 0 {
            erased.stopped_groups.extend(row.group);
        }
    }
    Ok(())
}

async fn erase_in(erasure: &Erasure, topic: &str, erased: &mut Erased) -> Result<(), Fault> {
    let connection = erasure.connection(topic);
    // An open transaction hides the records after its first one.
    #[cfg(feature = "kafka")]
    if let Some(kafka) = connection.place().kafka()
        && let Some(fault) = wait_for_transactions(kafka, topic, &erasure.notices).await?
    {
        return Err(fault);
    }

    let state = erasure.check(topic).await?;
    erased.snapshots += state.list.numbers.len() as u64;
    for range in state.span.offsets.values() {
        erased.records += range.end.abs_diff(range.start);
    }
    if !erasure.job.deletes {
        return wait_for_readers(erasure, topic, &state.span.ends(), erased).await;
    }

    let first = write_snapshot(erasure, topic).await?;
    let second = write_snapshot(erasure, topic).await?;
    let cut = state.snapshots.manifest(first).await?.offsets;
    wait_for_readers(erasure, topic, &cut, erased).await?;

    #[cfg(feature = "gpkg")]
    let _readers = lock_out_readers(erasure, topic).await?;
    let kept = KeptSnapshots::find(&state.snapshots, KeepRule::From(first)).await?;
    let mut kept = kept
        .filter(|kept| kept.manifests[0].number == first && kept.newest().complete)
        .ok_or_else(|| {
            let why = message!("another job has changed its snapshots; hint: erase again");
            refusal(topic, FaultKind::Unavailable, why)
        })?;
    // The new snapshots are about to be all that is left, so each part is verified.
    kept.read(&erasure.job.progress, |_| ready(Ok(()))).await?;
    kept.erase_obsolete(&connection, second).await?;
    // The request names the topic only by its name, so this check comes last.
    kept.check_log(&connection).await?;
    delete_before(erasure, topic, cut).await
}

/// Writes a snapshot, and returns its number. If another job has written a later one, that serves as well.
async fn write_snapshot(erasure: &Erasure, topic: &str) -> Result<u64, Fault> {
    let job = erasure.connection(topic).snapshot();
    job.within(&erasure.job.progress)
        .if_due_by(SnapshotRule::Always)
        .await?;
    // The check refuses a snapshot that has skipped unreadable records.
    Ok(erasure.check(topic).await?.list.numbers.pop().unwrap_or(0))
}

/// In a local directory, waits until no load or comparison reads a snapshot, and keeps further ones waiting.
#[cfg(feature = "gpkg")]
async fn lock_out_readers(erasure: &Erasure, topic: &str) -> Result<Option<FileLock>, Fault> {
    while let Some(directory) = erasure.job.connection.place().directory() {
        if let Ok(lock) = FileLock::try_new(directory.reading_file(topic)?) {
            return Ok(Some(lock));
        }
        let cause = "for a job that reads a snapshot".to_owned();
        erasure.wait(cause, PAUSE).await;
    }
    Ok(None)
}

/// Waits until the running groups and routers have passed the cut, and names each stopped router that has not.
#[cfg_attr(not(feature = "kafka"), allow(unused_mut))]
async fn wait_for_readers(
    erasure: &Erasure,
    topic: &str,
    cut: &BTreeMap<i32, i64>,
    erased: &mut Erased,
) -> Result<(), Fault> {
    loop {
        let connection = erasure.connection(topic);
        let offsets = cut.clone();
        let mut running = blocking(move || running_groups(&connection, &offsets)).await?;

        let mut stopped_routers = Vec::<Message>::new();
        #[cfg(feature = "kafka")]
        if let Some(kafka) = erasure.job.connection.place().kafka() {
            for (region, route) in RouteRecord::all(&erasure.store).await? {
                if route.source != topic || route.is_retired || route.has_passed(kafka, cut).await {
                    continue;
                }
                match running.get_mut(&route.group) {
                    Some(is_behind) => *is_behind = true,
                    None => stopped_routers.push(message!(
                        "cannot erase topic {region}: its router {} is stopped, and has not passed on the latest changes; hint: start the router, and erase again",
                        route.group
                    )),
                }
            }
        }

        match running.iter().find(|(_, is_behind)| **is_behind) {
            Some((group, _)) if erasure.job.deletes => {
                let cause =
                    format!("until the group {group} has read topic {topic}, or is stopped");
                erasure.wait(cause, PAUSE).await;
            }
            _ => {
                erased.left.extend(stopped_routers);
                return Ok(());
            }
        }
    }
}

/// Deletes the records before some offsets, which were the ends of the topic.
pub(super) async fn delete_before(
    erasure: &Erasure,
    topic: &str,
    offsets: BTreeMap<i32, i64>,
) -> Result<(), Fault> {
    let connection = erasure.connection(topic);
    blocking(move || {
        let topic = connection.topic_name();
        match connection.place() {
            #[cfg(feature = "kafka")]
            TopicPlace::Kafka(kafka) => {
                geoclaim_common::kafka::delete_records(kafka, topic, &offsets)
            }
            #[cfg(feature = "gpkg")]
            TopicPlace::Local(directory) => directory.open(topic)?.erase(offsets[&0]),
            _ => Ok(()),
        }
    })
    .await
}
