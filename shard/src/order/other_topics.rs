//! Finds a group that has changed between the source of a router and its regional topics. Its sink
//! can have features that the new topic never removes.

use futures_util::future::try_join_all;
use geoclaim_common::{Fault, FaultKind, retention::topics};

use super::run::OrderedRun;
use crate::{parts::TRANSFERS, state::route::RouteRecord};

/// Returns whether the group is new to its topic, but has read another one with the same source.
pub(super) async fn follows_other(run: &OrderedRun) -> Result<bool, Fault> {
    let own = run.context.connection.topic_name();
    if run.checkpoints.has_read(own).await? {
        return Ok(false);
    }
    let source = source_of(run, own).await?;
    let listed = unless_refused(topics(&run.context.store).await)?;
    let mut names = Vec::from_iter(listed.iter().filter_map(|it| it.split('@').next()));
    names.push(&source);
    names.retain(|name| *name != own);
    for names in names.chunks(TRANSFERS) {
        let reading = Vec::from_iter(names.iter().map(|it| run.checkpoints.has_read(it)));
        for (name, has_read) in names.iter().zip(try_join_all(reading).await?) {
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
    Ok(route.map_or_else(|| topic.to_owned(), |it| it.source))
}

/// A consumer need not be allowed to read the files of other topics.
fn unless_refused<T: Default>(read: Result<T, Fault>) -> Result<T, Fault> {
    match read {
        Err(fault) if fault.kind != FaultKind::Unavailable => Ok(T::default()),
        read => read,
    }
}
