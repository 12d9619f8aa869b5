//! Finds a group that has changed between the source of a router and its regional topics. Its sink
//! can have features that the new topic never removes.

use futures_util::future::try_join_all;
use geoclaim_common::{Fault, fault::unless_refused, retention::topics};

use super::run::OrderedRun;
use crate::{parts::TRANSFERS, state::route::RouteRecord};

/// Returns whether the group is new to its topic, but has read another one with the same source.
pub(super) async fn follows_other(run: &OrderedRun) -> Result<bool, Fault> {
    let own = run.context.connection.topic_name();
    if run.checkpoints.has_read(own).await? {
        return Ok(false);
    }

    let source = source_of(run, own).await?;
    // A consumer need not be allowed to read the files of other topics.
    let folders = unless_refused(topics(&run.context.store).await)?;
    // The store can list a topic as `NAME@CLUSTER`.
    let mut names: Vec<_> = folders
        .iter()
        .filter_map(|folder| folder.split('@').next())
        .collect();
    names.push(&source);
    names.retain(|name| *name != own);

    for names in names.chunks(TRANSFERS) {
        let reads: Vec<_> = names
            .iter()
            .map(|name| run.checkpoints.has_read(name))
            .collect();
        for (name, has_read) in names.iter().zip(try_join_all(reads).await?) {
            if has_read && (*name == source || source_of(run, name).await? == source) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the source of a regional topic, and any other topic itself.
async fn source_of(run: &OrderedRun, topic: &str) -> Result<String, Fault> {
    let route = unless_refused(RouteRecord::read(&run.context.store, topic).await)?;
    Ok(route.map_or_else(|| topic.to_owned(), |route| route.source))
}
