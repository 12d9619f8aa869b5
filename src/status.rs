//! Overview of a store and its datasets. Of a dataset, it reads only manifests; of a stream, also the tail.

use std::collections::BTreeSet;

use geoclaim_common::{
    Fault, FaultKind, Message, Setting,
    retention::states,
    store::{Store, open_source},
};
use geoclaim_datasets::plumbing::{
    dataset_status, datasets_with_pages, local_topic_of, no_dataset, released,
};
use geoclaim_shard::{
    Connection,
    plumbing::{BoxedJob, CurrentState, StateExtent, groups_of},
};
use serde::Serialize;

use crate::{DatasetStatus, StateProgress};

/// The datasets and streams of a store.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct StoreStatus {
    /// Each dataset, with only its latest release, and without groups.
    pub datasets: Vec<DatasetStatus>,
    /// Names of the topics that have a state in the store, but no releases.
    pub streams: Vec<String>,
    /// The status of each of these, after [`Self::with_streams`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stream_details: Vec<DatasetStatus>,
    /// Why each damaged dataset is not among [`Self::datasets`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Message>,
}

impl StoreStatus {
    /// Lists the store at a URL. That needs the permission to list it. Of a web server, returns the datasets that have pages.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub async fn of(url: &str) -> Result<Self, Fault> {
        let (store, _) = open_source(url, None)?;
        let mut state_folders = BTreeSet::new();
        let names = match released(&store).await {
            // This fault means that the store cannot be listed: it is a web server, or the client
            // lacks the permission. The published index then names the datasets that have pages.
            Err(fault) if fault.kind == FaultKind::Configuration => {
                match datasets_with_pages(&store).await? {
                    Some(names) => names,
                    None if url.starts_with("http") => return Err(no_dataset(url, None)),
                    None => return Err(fault),
                }
            }
            names => {
                // Streams are found only by a listing, of the folders with their snapshots.
                state_folders = states(&store).await?;
                names?
            }
        };

        let mut datasets = Vec::new();
        let mut damaged = Vec::new();
        for name in names {
            // With the highest number as the lower bound, only the latest release is read.
            match dataset_status(&store, &name, u64::MAX).await {
                Err(fault) if fault.kind == FaultKind::Corrupt => damaged.push(fault),
                status => datasets.extend(status?),
            }
        }
        // Damage is only a part of the report as long as another dataset can be described.
        if datasets.is_empty()
            && let Some(fault) = damaged.pop()
        {
            return Err(fault);
        }

        let mut streams = topics_of(&state_folders);
        streams.retain(|name| datasets.iter().all(|dataset| dataset.topic != *name));
        Ok(Self {
            datasets,
            streams,
            stream_details: Vec::new(),
            problems: damaged
                .iter()
                .map(|fault| fault.message.without_settings())
                .collect(),
        })
    }
}

/// Describes the dataset or the stream of a connection.
#[inline(never)]
pub(crate) fn status_of(connection: &Connection) -> BoxedJob<'_, DatasetStatus> {
    Box::pin(async move {
        let place = connection.place();
        let name = connection.topic_name().to_owned();
        let has_topic = !place.is_nowhere() && place.has_topic(&name).await?;
        let (store, _) = open_source(connection.store_url(), connection.held_store())?;

        let mut status = match dataset_status(&store, &name, 0).await? {
            Some(status) => status,
            None if has_topic => {
                let extent = stream_extent(connection, &store).await;
                let mut status = DatasetStatus::default();
                status.topic.clone_from(&name);
                status.features = extent.as_ref().map(|extent| extent.features);
                status.extent = extent.and_then(|extent| extent.bbox);
                status
            }
            None => return Err(not_found(connection, &store).await),
        };

        if has_topic {
            (status.groups, status.consumers) = groups_of(connection, &store).await?;
            #[cfg(feature = "kafka")]
            {
                status.router = geoclaim_shard::plumbing::router_status(connection, &store).await;
            }
        }
        Ok(status)
    })
}

/// Returns the connection of each table that a consumer of the template would find, or else the connection itself.
pub(crate) async fn tables_of(connection: Connection) -> Result<Vec<Connection>, Fault> {
    let Some(template) = connection.template()? else {
        return Ok(vec![connection]);
    };
    let store = connection.readable_store().await?;
    let tables = template.tables_in(&store).await?;
    if tables.is_empty() {
        return Err(template.without_tables());
    }
    Ok(tables
        .iter()
        .map(|table| connection.for_table(table))
        .collect())
}

/// Returns the error for a name that is neither a dataset nor a topic.
async fn not_found(connection: &Connection, store: &Store) -> Fault {
    #[cfg(feature = "kafka")]
    if let Some(fault) = geoclaim_shard::plumbing::deleted_topic(connection, store).await {
        return fault;
    }

    let name = connection.topic_name();
    if connection.place().is_nowhere() {
        // A web server lists nothing, and offers no streams.
        if states(store)
            .await
            .is_ok_and(|states| states.contains(name))
        {
            let detail = message!(
                "cannot describe the stream {name}: no brokers are given; hint: name them"
            );
            return Fault::new(FaultKind::Missing, detail);
        }
        return no_dataset(connection.store_url(), Some(name));
    }

    let address = match connection.place() {
        #[cfg(feature = "kafka")]
        crate::topics::TopicPlace::Kafka(kafka) => kafka.brokers.as_str(),
        _ => "the local directory",
    };
    let detail =
        message!("cannot find topic {name}: it does not exist at {address}; hint: check its name");
    Fault::new(FaultKind::Missing, detail).about(Setting::Topic)
}

/// Returns `None` for a plain topic, and if this client cannot read all of the state.
async fn stream_extent(connection: &Connection, store: &Store) -> Option<StateExtent> {
    let read = async {
        let state = CurrentState::find(connection, store).await?;
        if !state.is_kept() {
            return Ok(None);
        }
        state.read(&StateProgress::default(), StateExtent::of).await
    };
    read.await.unwrap_or_else(|fault: Fault| {
        tracing::warn!("cannot count the features: {}", fault.one_line());
        None
    })
}

/// Returns each topic that has a state, once. The folder of a local topic is `TOPIC.ID`, so a
/// recreated topic can have several.
fn topics_of(state_folders: &BTreeSet<String>) -> Vec<String> {
    let topics: BTreeSet<&str> = state_folders
        .iter()
        .map(|folder| local_topic_of(folder).unwrap_or(folder))
        .collect();
    topics.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_topic_is_listed_once_although_another_lies_between_its_folders() {
        let folders = [
            "a.0123456789abcdef",
            "a.b.0123456789abcdef",
            "a.f123456789abcdef",
        ];
        assert_eq!(topics_of(&folders.map(String::from).into()), ["a", "a.b"]);
    }
}
