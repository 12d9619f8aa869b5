//! Erases in a local directory. Its publishers are locked out, so no body needs a grace period.

use geoclaim_common::{Fault, FaultKind};
use geoclaim_shard::plumbing::PublisherLock;

use super::{Erased, Erasure, bodies, letters, records, refusal};
use crate::{maintenance::local::erase_bodies, topics::LocalDirectory};

pub(super) async fn erase(
    erasure: &Erasure,
    directory: &LocalDirectory,
    erased: &mut Erased,
) -> Result<(), Fault> {
    let connection = &erasure.job.connection;
    if !erasure.job.deletes {
        records::erase(erasure, erased).await?;
        return letters::erase(erasure, erased).await;
    }

    let _publishers = PublisherLock::take(directory)?.ok_or_else(|| {
        let why = message!(
            "a publisher is writing to the directory; hint: erase again when it has ended"
        );
        refusal(connection.topic_name(), FaultKind::Unavailable, why)
    })?;
    let listed = bodies::list(erasure).await?;
    records::erase(erasure, erased).await?;
    letters::erase(erasure, erased).await?;
    erased.bodies = erase_bodies(connection, directory, &erasure.store).await?;
    bodies::name_left(erasure, listed, erased).await
}
