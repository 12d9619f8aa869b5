//! Finds the copy of a topic in a layer, and the other owners there.
//!
//! An owner is a consumer name with a dataset. The number of a dataset is looked up among the statuses
//! of the layer, so it stays when a local directory is moved, and when a topic is recreated.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, Message};
use geoclaim_consumer::sink::{Bookkeeping, CopyPhase, DEFAULT_LAYER, OwnerKey, StoredOwner};

use super::{
    context::CopyContext,
    stamp::{CopyOrigin, CopyStamp},
    status::RegionalCopy,
};
use crate::{
    Connection, Notice,
    base::{
        number::number_of,
        owner::{SinkOwner, group_options, option},
    },
    sink::SinkUrl,
};

/// Copy of a job in its layer.
pub(crate) struct OpenCopy {
    pub(crate) copy: RegionalCopy,
    /// The other owners that have rows.
    pub(crate) others: Vec<SinkOwner>,
}

impl CopyContext {
    /// Returns the copy that a consumer has of the topic with this id; `None` if the sink is no replica.
    /// If the job `writes`, it takes the rows of earlier names and numbers of the copy. Gives a notice
    /// about the other owners.
    ///
    /// An owner of the same topic is *retired*, and counts as this copy, if it has the same name. Where a feature
    /// has one row for all names, so is one with the same areas: two such copies could not both have their rows.
    ///
    /// The sink is then bound to the dataset, and fenced until it is bound to a status.
    pub(crate) async fn open_copy(
        &self,
        consumer: &str,
        topic_id: &str,
        layer: LayerAddress<'_>,
        writes: bool,
    ) -> Result<Option<OpenCopy>, Fault> {
        let Some(replica) = self.sink.replica() else {
            return Ok(None);
        };

        let topic = SoughtTopic::of(&self.connection, topic_id);
        let (dataset, others) = match replica.bookkeeping() {
            Some(sink) => {
                let owners = KnownOwner::all(sink).await?;
                let dataset = topic.dataset(&owners, consumer);
                // The token 0 keeps the sink fenced until it is bound to a status.
                replica.bind(dataset, 0);

                let mut retired = Vec::new();
                let mut others = Vec::new();
                for owner in owners {
                    let key = owner.key();
                    let has_name = key.consumer == consumer;
                    if has_name && key.dataset.is_none_or(|number| number == dataset) {
                        continue;
                    }
                    let has_topic = key.dataset == Some(dataset) || topic.has_id_of(&owner);
                    let could_be_own =
                        sink.has_one_row_per_feature() && owner.has_areas(self.selection.digest());
                    if has_topic && (has_name || could_be_own) {
                        retired.push(owner.stored);
                    } else {
                        others.push(owner);
                    }
                }

                if !writes {
                    sink.read_as(retired.iter().map(|owner| owner.key.clone()).collect());
                } else if retired.len() + others.len() > 0 {
                    sink.take_over(dataset, retired).await?;
                }
                let mut others = layer.describe(sink, others).await?;
                others.retain(|owner| owner.rows > 0);
                (dataset, others)
            }
            None => (topic.origin.address, Vec::new()),
        };
        if !others.is_empty() {
            let owners = others.clone();
            self.notices.give(Notice::OtherOwners { owners });
        }

        let Some(copy) = RegionalCopy::of(&self.sink, dataset, topic.origin) else {
            return Ok(None);
        };
        // A replica of the caller does not keep other datasets from its rows.
        if writes && replica.bookkeeping().is_none() && replica.is_shared(dataset).await? {
            copy.lower(CopyPhase::Doubtful).await?;
        }
        Ok(Some(OpenCopy { copy, others }))
    }

    /// Returns the owners of the layer that have the topic with this id, and those that have not.
    async fn owners_by_topic(
        &self,
        consumer: &str,
        topic_id: &str,
    ) -> Result<(Vec<KnownOwner>, Vec<KnownOwner>), Fault> {
        let Some(sink) = self.bookkeeping() else {
            return Ok(Default::default());
        };

        let topic = SoughtTopic::of(&self.connection, topic_id);
        let owners = KnownOwner::all(sink).await?;
        let dataset = topic.dataset(&owners, consumer);
        let is_of_topic = |owner: &KnownOwner| match owner.key().dataset {
            Some(number) => number == dataset || topic.has_id_of(owner),
            // Without a status, only the bookmarks can show that the rows are from another topic.
            None => owner.topic().is_none_or(|name| name == topic.origin.topic),
        };
        Ok(owners.into_iter().partition(is_of_topic))
    }

    /// Returns whether each consumer name has its own rows, as in PostGIS.
    fn has_rows_for_each_name(&self) -> bool {
        self.bookkeeping()
            .is_some_and(|sink| !sink.has_one_row_per_feature())
    }

    /// Refuses a new consumer name whose rows would repeat those of another name.
    pub(crate) async fn check_new_name(&self, consumer: &str, topic_id: &str) -> Result<(), Fault> {
        if !self.has_rows_for_each_name() {
            return Ok(());
        }
        let (owners, _) = self.owners_by_topic(consumer, topic_id).await?;
        if owners.iter().any(|owner| owner.key().consumer == consumer) {
            return Ok(());
        }

        // An owner without bookmarks can be the first load of another region.
        let digest = self.selection.digest();
        let twin = owners
            .iter()
            .find(|owner| !owner.stored.bookmarks.is_empty() && owner.has_areas(digest));
        let Some(twin) = twin else {
            return Ok(());
        };
        let name = &twin.key().consumer;
        Err(Fault::configuration(message!(
            "cannot consume as {consumer:?}: the layer has this topic and these areas as {name:?}, so each row would be doubled; hint: to continue that copy, give{} or{}; for a second copy, choose another layer",
            option("group", name),
            option("consumer", name)
        )))
    }

    /// Refuses to repair a copy with another selection than it has, which would replace its rows.
    pub(crate) async fn check_repair(&self, consumer: &str, topic_id: &str) -> Result<(), Fault> {
        let (mut owners, _) = self.owners_by_topic(consumer, topic_id).await?;
        // In a GeoPackage, a new name can stand for any owner.
        if owners.iter().any(|owner| owner.key().consumer == consumer) {
            owners.retain(|owner| owner.key().consumer == consumer);
        }

        let digest = self.selection.digest();
        if owners.is_empty() || owners.iter().any(|owner| owner.has_areas(digest)) {
            return Ok(());
        }
        Err(Fault::configuration(message!(
            "cannot repair the copy: it was filled with other areas, another filter or other clipping; hint: give the --aoi, --where and --clip of its consumer; to change them, run consume with the new ones"
        )))
    }

    /// Says which names to use instead, if the rows of a consumer would be a second set beside those
    /// that the topic with this id already has in the layer.
    pub(crate) async fn second_owner_problem(
        &self,
        consumer: &str,
        topic_id: &str,
    ) -> Result<Option<Message>, Fault> {
        if !self.has_rows_for_each_name() {
            return Ok(None);
        }
        #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
        let (owners, of_other_topics) = self.owners_by_topic(consumer, topic_id).await?;
        #[cfg(feature = "kafka")]
        if owners.is_empty() {
            return self.owner_across_router_problem(&of_other_topics).await;
        }

        let names: BTreeSet<_> = owners.iter().map(|owner| &*owner.key().consumer).collect();
        if names.is_empty() || names.contains(consumer) {
            return Ok(None);
        }

        // With the name of another region, a repair would be refused.
        let digest = self.selection.digest();
        let fitting = owners.iter().filter(|owner| owner.has_areas(digest));
        let groups = group_options(fitting.map(|owner| &*owner.key().consumer));
        let hint = if groups.is_empty() {
            " the --group of one of them, and also its --aoi, --where and --clip"
        } else {
            &groups
        };
        Ok(Some(message!(
            "the owners of the topic {} in the layer are {:?}, and not {consumer:?}; hint: give{hint}",
            self.connection.topic_name(),
            Vec::from_iter(names)
        )))
    }

    /// Says which topic to use instead, if an owner has the same features from the other side of a router.
    #[cfg(feature = "kafka")]
    async fn owner_across_router_problem(
        &self,
        owners: &[KnownOwner],
    ) -> Result<Option<Message>, Fault> {
        let own_topic = self.connection.topic_name();
        let topics: BTreeSet<_> = owners.iter().filter_map(KnownOwner::topic).collect();
        for topic in topics {
            let store = self.connection.readable_store().await?;
            for (region, source) in [(topic, own_topic), (own_topic, topic)] {
                let route = crate::state::route::RouteRecord::read(&store, region).await?;
                if route.is_some_and(|route| route.source == source) {
                    return Ok(Some(message!(
                        "the layer has the features of {own_topic} from the topic {topic}; hint: give the --topic and the --group of its consumer"
                    )));
                }
            }
        }
        Ok(None)
    }
}

/// Returns the consumer names that have a copy of the topic with this id in a layer.
pub(crate) async fn names_of_copies(
    sink: &dyn Bookkeeping,
    connection: &Connection,
    topic_id: &str,
) -> Result<Vec<String>, Fault> {
    let topic = SoughtTopic::of(connection, topic_id);
    let owners = KnownOwner::all(sink).await?;
    let dataset = Some(topic.dataset(&owners, ""));
    Ok(owners
        .into_iter()
        .filter(|owner| owner.key().dataset == dataset || topic.has_id_of(owner))
        .map(|owner| owner.stored.key.consumer)
        .collect())
}

/// Topic whose dataset is looked up.
struct SoughtTopic {
    origin: CopyOrigin,
    /// Only a local topic can move. At a broker without ids, all topics have that of the cluster.
    is_local: bool,
}

impl SoughtTopic {
    fn of(connection: &Connection, id: &str) -> Self {
        Self {
            origin: CopyOrigin {
                topic: connection.topic_name().to_owned(),
                id: id.to_owned(),
                address: address_of(connection),
            },
            is_local: connection.place().is_local(),
        }
    }

    fn has_id_of(&self, owner: &KnownOwner) -> bool {
        let has_bookmark = owner.topics().any(|(_, id)| id == self.origin.id);
        self.is_local && (owner.origin.id == self.origin.id || has_bookmark)
    }

    /// Returns the dataset with the id of the topic, else that with its address, else a new one. Of
    /// several, it prefers that of `consumer`.
    fn dataset(&self, owners: &[KnownOwner], consumer: &str) -> i64 {
        let candidates = owners.iter().filter_map(|owner| {
            let has_id = self.has_id_of(owner);
            let has_address = owner.origin.address == self.origin.address;
            let rank = (has_id, owner.key().consumer == consumer, has_address);
            (has_id || has_address).then_some((rank, owner.key().dataset?))
        });
        if let Some((_, dataset)) = candidates.max() {
            return dataset;
        }

        // A topic that has moved away keeps the number of this address.
        let mut dataset = self.origin.address;
        while owners
            .iter()
            .any(|owner| owner.key().dataset == Some(dataset))
        {
            dataset = number_of(&dataset.to_le_bytes());
        }
        dataset
    }
}

/// Returns the digest of the path of a local topic, or of the name of another.
fn address_of(connection: &Connection) -> i64 {
    let topic = connection.topic_name();
    #[cfg(feature = "gpkg")]
    if let Some(Ok(file)) = connection
        .place()
        .directory()
        .map(|directory| directory.file(topic))
    {
        let file = std::fs::canonicalize(&file).unwrap_or(file);
        return number_of(file.as_os_str().as_encoded_bytes());
    }
    number_of(topic.as_bytes())
}

/// Owner of a layer, with what the layer tells about its topic.
pub(crate) struct KnownOwner {
    /// Has only the bookmarks in that topic.
    pub(crate) stored: StoredOwner,
    /// Texts are empty if they are unknown.
    origin: CopyOrigin,
}

impl KnownOwner {
    pub(crate) async fn all(sink: &dyn Bookkeeping) -> Result<Vec<Self>, Fault> {
        let all = sink.owners().await?;
        Ok(all
            .iter()
            .map(|owner| {
                let same_name = all
                    .iter()
                    .filter(|other| other.key.consumer == owner.key.consumer);
                Self::of(owner.clone(), same_name.count() == 1)
            })
            .collect())
    }

    /// Reads the origin of an owner from its stamp, and drops the bookmarks of its other topics.
    /// `is_alone` says that its name has no other dataset.
    fn of(mut stored: StoredOwner, is_alone: bool) -> Self {
        let CopyStamp {
            basis, mut origin, ..
        } = CopyStamp::of(&stored.basis);
        // An older status has the id at the start of its basis, unless the copy was never compared.
        if origin.id.is_empty() {
            origin.id = basis.split_once(' ').unwrap_or_default().0.to_owned();
            origin.address = stored.key.dataset.unwrap_or_default();
        }

        // A bookmark names its topic as `NAME@ID`.
        let is_in_topic = |(topic, _): &(String, i64)| {
            topic.rsplit_once('@').is_some_and(|(name, id)| {
                id == origin.id && (origin.topic.is_empty() || name == origin.topic)
            })
        };
        if !is_alone || stored.bookmarks.iter().any(is_in_topic) {
            stored.bookmarks.retain(is_in_topic);
        }
        Self { stored, origin }
    }

    /// Returns the names and ids of the topics of its bookmarks.
    fn topics(&self) -> impl Iterator<Item = (&str, &str)> {
        self.stored
            .bookmarks
            .iter()
            .filter_map(|(topic, _)| topic.rsplit_once('@'))
    }

    /// Returns the name of its topic, if the layer has it.
    pub(crate) fn topic(&self) -> Option<&str> {
        let stamped = Some(&*self.origin.topic).filter(|topic| !topic.is_empty());
        stamped.or(self.topics().min().map(|(name, _)| name))
    }

    pub(crate) fn key(&self) -> &OwnerKey {
        &self.stored.key
    }

    /// Returns whether no bookmark is for other areas than those with this digest.
    fn has_areas(&self, digest: i64) -> bool {
        self.stored
            .bookmarks
            .iter()
            .all(|(_, areas)| *areas == digest)
    }
}

/// Sink and layer as the caller has named them.
#[derive(Clone, Copy)]
pub(crate) struct LayerAddress<'a> {
    /// `None` for a sink that the caller has opened.
    pub(crate) url: Option<&'a SinkUrl>,
    pub(crate) layer: Option<&'a str>,
}

impl LayerAddress<'_> {
    /// Counts the rows of some owners.
    pub(crate) async fn describe(
        self,
        sink: &dyn Bookkeeping,
        owners: Vec<KnownOwner>,
    ) -> Result<Vec<SinkOwner>, Fault> {
        let mut descriptions = Vec::new();
        for owner in owners {
            let id = owner.key().to_string();
            descriptions.push(SinkOwner {
                rows: sink.rows_of(owner.key().clone()).await?,
                consumer: owner.key().consumer.clone(),
                topic: owner.topic().map(str::to_owned),
                removal: self.removal(&id),
                id,
            });
        }
        Ok(descriptions)
    }

    /// Returns the command that removes an owner.
    fn removal(self, id: &str) -> String {
        let sink = match self.url {
            Some(SinkUrl::GeoPackage(file)) => Some(format!("gpkg:{file}")),
            Some(SinkUrl::Postgis(url)) => without_passwords(url),
            _ => None,
        };
        let layer = self.layer.filter(|layer| *layer != DEFAULT_LAYER);
        format!(
            "geoclaim owners{}{}{}",
            option("sink", sink.as_deref().unwrap_or("SINK")),
            layer
                .map(|layer| option("layer", layer))
                .unwrap_or_default(),
            option("remove", id)
        )
    }
}

/// Returns the URL of a database without its passwords; `None` if one could be hidden in it.
fn without_passwords(url: &str) -> Option<String> {
    let mut url = url::Url::parse(url).ok()?;
    // It fails only without a host, and then there is no password.
    let _ = url.set_password(None);
    let has_password = url.query_pairs().any(|(name, _)| name.contains("pass"));
    let has_password = has_password || url[url::Position::BeforeHost..].contains('@');
    (!has_password).then(|| url.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_that_removes_an_owner_is_quoted_and_has_no_password() {
        for (url, sink) in [
            ("my maps/it's.gpkg", r"'gpkg:my maps/it'\''s.gpkg'"),
            ("postgres://me:secret@db/gis", "postgres://me@db/gis"),
            ("postgres://me@db/gis?password=secret", "SINK"),
            ("postgres://me:1/secret@db/gis", "SINK"),
        ] {
            let url = Some(&SinkUrl::from(url));
            let layer = Some("roads");
            assert_eq!(
                LayerAddress { url, layer }.removal("-x"),
                format!("geoclaim owners --sink {sink} --layer roads --remove=-x")
            );
        }
    }
}
