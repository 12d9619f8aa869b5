//! The consumer groups and the router of a topic, as its status shows them.

#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "gpkg")]
mod local;
mod row;
pub(crate) mod running;

use std::cmp::Reverse;

use geoclaim_common::{Fault, store::Store};
use serde::Serialize;

#[cfg(feature = "kafka")]
use crate::state::{route::RouteRecord, span};
use crate::{Connection, topics::TopicPlace};
pub use row::GroupStatus;

/// How far a consumer group is behind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct GroupLag {
    /// Name of the group.
    pub group: String,
    /// Number of records that it has not read.
    pub lag: u64,
}

/// The router of a regional topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RouterStatus {
    /// Topic that it reads.
    pub source: String,
    /// Its consumer group.
    pub group: String,
    /// Id of the area of the regional topic.
    pub area: String,
    /// Number of records of the source that it has not routed; `None` if this client cannot find out.
    pub lag: Option<u64>,
    /// Whether it no longer has the area, so that the topic gets no further changes.
    pub is_retired: bool,
}

/// Returns the lag of the topic's own groups, and the list of all consumers, the worst first.
pub async fn groups_of(
    connection: &Connection,
    store: &Store,
) -> Result<(Vec<GroupLag>, Vec<GroupStatus>), Fault> {
    let topic = connection.topic_name();
    let mut rows = match connection.place() {
        #[cfg(feature = "kafka")]
        TopicPlace::Kafka(settings) => kafka::read(settings, store, topic).await?,
        #[cfg(feature = "gpkg")]
        TopicPlace::Local(directory) => local::read(directory, store, topic).await?,
        _ => Vec::new(),
    };

    rows.sort_by_key(|row| (row.topic.clone(), row.group.clone()));
    let mut lags = Vec::new();
    for row in rows.iter().filter(|row| row.topic == topic && !row.is_new) {
        if let Some((group, lag)) = row.group.clone().zip(row.lag) {
            lags.push(GroupLag { group, lag });
        }
    }

    rows.retain(|row| !row.is_ended_replay());
    rows.sort_by_key(|row| Reverse(row.severity()));
    Ok((lags, rows))
}

/// Returns the router that fills the connection's topic; `None` if there is none, or its record cannot be
/// read.
#[cfg(feature = "kafka")]
pub async fn router_status(connection: &Connection, store: &Store) -> Option<RouterStatus> {
    let kafka = connection.place().kafka()?;
    let record = RouteRecord::read(store, connection.topic_name())
        .await
        .ok()??;
    let span = span(connection).await;
    let lag = record.lag(kafka).await;

    // A recreated topic lacks features, however far the router is.
    let is_fed = span.is_ok_and(|span| span.has_id(&record.topic_id));
    Some(RouterStatus {
        lag: if is_fed { lag } else { None },
        source: record.source,
        group: record.group,
        area: record.area,
        is_retired: record.is_retired,
    })
}
