//! Erases in a local directory. Its publishers are locked out, so no body needs a grace period.

use geoclaim_common::{Fault, FaultKind, lock::FileLock};
use geoclaim_shard::plumbing::PublisherLock;

use super::{Erased, Erasure, PAUSE, bodies, letters, records, refusal};
use crate::{maintenance::local::erase_bodies, topics::LocalDirectory};

pub(super) async fn erase(
    erasure: &Erasure,
    directory: &LocalDirectory,
    erased: &mut Erased,
) -> Result<(), Fault> {
    let connection = &erasure.job.connection;
    let topic = connection.topic_name();
    if !erasure.job.deletes {
        records::cut(erasure, topic, erased).await?;
        records::name_stopped_groups(erasure, erased).await?;
        return letters::erase(erasure, erased).await;
    }

    let _publishers = PublisherLock::take(directory)?.ok_or_else(|| {
        let why = "a publisher is writing to the directory; hint: erase again when it has ended";
        refusal(topic, FaultKind::Unavailable, why)
    })?;
    let listed = bodies::list(erasure).await?;
    let cut = records::cut(erasure, topic, erased).await?;

    // A load or a comparison reads parts of its snapshot until it ends.
    let _readers = loop {
        if let Ok(lock) = FileLock::try_new(directory.reading_file(topic)?) {
            break lock;
        }
        let cause = "for a job that reads a snapshot".to_owned();
        erasure.wait(cause, PAUSE).await;
    };
    let kept = records::delete(erasure, topic, cut).await?;
    records::name_stopped_groups(erasure, erased).await?;
    letters::erase(erasure, erased).await?;

    erased.bodies = erase_bodies(connection, directory, &erasure.store, &kept).await?;
    bodies::name_left(erasure, listed, erased).await
}
