//! Tells which bodies of the past are left.
//!
//! Once the records are deleted, nothing shows that a body was one of the topic. So the store keeps a list of
//! their digests, until an erase has found each of them deleted, or in the present state.

use std::{collections::BTreeSet, future::ready, ops::ControlFlow};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Digest, Envelope, Fault,
    envelope::Content,
    key,
    store::{
        self,
        layout::{BODIES, SWEEP},
    },
};
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};

use super::{Erased, Erasure};
use crate::maintenance::kept::{KeepRule, KeptSnapshots};

/// Maximum size of the list, in bytes. A body takes 65.
const LIST_BYTES: u64 = 1 << 30;

/// Adds the bodies of the erased topics to the list, and returns that.
pub(super) async fn list(erasure: &Erasure) -> Result<BTreeSet<Digest>, Fault> {
    let text = store::read(&erasure.store, &list_key(erasure), LIST_BYTES).await?;
    let mut listed: BTreeSet<_> = Digest::lookalikes(&text.unwrap_or_default()).collect();
    for topic in &erasure.topics {
        listed.extend(bodies_of(erasure, topic).await?);
    }
    save(erasure, &listed).await?;
    Ok(listed)
}

/// Names the listed bodies that still exist, although the erased topics do not need them. Only these stay listed.
pub(super) async fn name_left(
    erasure: &Erasure,
    listed: BTreeSet<Digest>,
    erased: &mut Erased,
) -> Result<(), Fault> {
    let mut left = BTreeSet::new();
    let mut files = erasure.store.list(Some(&Path::from(BODIES)));
    while let Some(file) = files.try_next().await? {
        left.extend(
            key::parse(file.location.as_ref()).and_then(|(digest, _)| listed.get(&digest).copied()),
        );
    }
    for topic in &erasure.topics {
        left = &left - &bodies_of(erasure, topic).await?;
    }
    save(erasure, &left).await?;

    for topic in erasure.store_topics().await? {
        if left.is_empty() {
            break;
        }
        let needed = bodies_of(erasure, &topic).await?;
        erased.left.extend(left.extract_if(.., |body| needed.contains(body)).map(|body| {
            message!("cannot erase the body {body}: topic {topic} needs it; hint: delete the feature there too, and erase that topic")
        }));
    }
    erased.left.extend(left.iter().map(|body| {
        message!("cannot erase the body {body}: a release or an archive needs it, or a publisher has just stored it again; hint: remove that use, and erase again")
    }));
    Ok(())
}

/// Returns the bodies that the snapshots and the records of a topic refer to.
async fn bodies_of(erasure: &Erasure, topic: &str) -> Result<BTreeSet<Digest>, Fault> {
    let mut bodies = BTreeSet::new();
    let snapshots = erasure.state(topic).await?.snapshots;
    if let Some(kept) = KeptSnapshots::find(&snapshots, KeepRule::ALL).await? {
        kept.read(&erasure.job.progress, |feature| {
            bodies.insert(feature.claim.digest);
            ready(Ok(()))
        })
        .await?;
    }

    let place = erasure.job.connection.place();
    let mut records = place.read(topic, |_| ControlFlow::Continue(true));
    while let Some(record) = records.recv().await {
        if let Ok(envelope) = Envelope::decode(&record?.value.unwrap_or_default())
            && let Content::Claim(claim) = envelope.content
        {
            bodies.insert(claim.digest);
        }
    }
    Ok(bodies)
}

fn list_key(erasure: &Erasure) -> Path {
    Path::from_iter([SWEEP, "erasing", &erasure.topics[0]])
}

async fn save(erasure: &Erasure, bodies: &BTreeSet<Digest>) -> Result<(), Fault> {
    let key = list_key(erasure);
    if bodies.is_empty() {
        return store::found(erasure.store.delete(&key).await).map(drop);
    }
    let text: String = bodies.iter().map(|body| format!("{body}\n")).collect();
    erasure.store.put(&key, text.into()).await?;
    Ok(())
}
