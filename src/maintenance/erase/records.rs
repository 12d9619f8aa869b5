//! Deletes the earlier snapshots and the records of a topic.
//!
//! The *cut* is where the first of two new snapshots ends. So a reader that has passed the cut finds a snapshot
//! before its offsets, and all records since.

use std::{collections::BTreeMap, future::ready};

use geoclaim_common::{Fault, FaultKind};
#[cfg(feature = "kafka")]
use geoclaim_shard::plumbing::{RouteRecord, wait_for_transactions};
use geoclaim_shard::plumbing::{SnapshotRule, groups_of, running_groups};

use super::{Erased, Erasure, PAUSE, refusal};
use crate::{
    maintenance::kept::{KeepRule, KeptSnapshots},
    topics::{TopicPlace, blocking},
};

/// Where the past of a topic ends.
pub(super) struct TopicCut {
    offsets: BTreeMap<i32, i64>,
    /// Numbers of the two new snapshots.
    snapshots: [u64; 2],
}

/// Writes two snapshots, and waits until the running groups have passed the cut. Counts what is before it.
pub(super) async fn cut(
    erasure: &Erasure,
    topic: &str,
    erased: &mut Erased,
) -> Result<TopicCut, Fault> {
    let connection = erasure.connection(topic);
    // An open transaction hides the records after its first one.
    #[cfg(feature = "kafka")]
    if let Some(kafka) = connection.place().kafka()
        && let Some(fault) = wait_for_transactions(kafka, topic, &erasure.notices).await?
    {
        return Err(fault);
    }

    let state = erasure.check(topic).await?;
    let mut cut = TopicCut {
        offsets: state.span.ends(),
        snapshots: [0; 2],
    };
    if erasure.job.deletes {
        for number in &mut cut.snapshots {
            let job = connection.snapshot().within(&erasure.job.progress);
            job.if_due_by(SnapshotRule::Always).await?;
            // If another job has written a later one, that serves as well.
            *number = erasure.check(topic).await?.list.numbers.pop().unwrap_or(0);
        }
        cut.offsets = state.snapshots.manifest(cut.snapshots[0]).await?.offsets;
    }

    erased.snapshots += state.list.numbers.len() as u64;
    for (id, range) in &state.span.offsets {
        erased.records += cut
            .offsets
            .get(id)
            .map_or(0, |end| end.abs_diff(range.start));
    }
    wait_for_readers(erasure, topic, &cut.offsets, erased).await?;
    Ok(cut)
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

        let mut stopped_routers = Vec::<String>::new();
        #[cfg(feature = "kafka")]
        if let Some(kafka) = erasure.job.connection.place().kafka() {
            for (region, route) in RouteRecord::all(&erasure.store).await? {
                if route.source != topic || route.is_retired || route.has_passed(kafka, cut).await {
                    continue;
                }
                match running.get_mut(&route.group) {
                    Some(is_behind) => *is_behind = true,
                    None => stopped_routers.push(format!(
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

/// Verifies the snapshots from the cut on, and deletes the snapshots and records before it. Returns those that stay.
pub(super) async fn delete(
    erasure: &Erasure,
    topic: &str,
    cut: TopicCut,
) -> Result<KeptSnapshots, Fault> {
    let connection = erasure.connection(topic);
    let [first, second] = cut.snapshots;
    let snapshots = erasure.check(topic).await?.snapshots;
    let kept = KeptSnapshots::find(&snapshots, KeepRule::From(first)).await?;
    let mut kept = kept
        .filter(|kept| kept.manifests[0].number == first && kept.manifests[0].complete)
        .ok_or_else(|| {
            let why = "another job has changed its snapshots; hint: erase again";
            refusal(topic, FaultKind::Unavailable, why)
        })?;
    kept.read(&erasure.job.progress, |_| ready(Ok(()))).await?;
    kept.erase_obsolete(&connection, second).await?;

    // The request names the topic only by its name, so this check comes last.
    kept.check_log(&connection).await?;
    delete_before(erasure, topic, cut.offsets).await?;
    Ok(kept)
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

/// Names the groups without members that have not read all records.
pub(super) async fn name_stopped_groups(
    erasure: &Erasure,
    erased: &mut Erased,
) -> Result<(), Fault> {
    let (_, rows) = groups_of(&erasure.job.connection, &erasure.store).await?;
    for row in rows {
        if row.lag > Some(0) && row.members.unwrap_or(0) == 0 {
            erased.stopped_groups.extend(row.group);
        }
    }
    Ok(())
}
