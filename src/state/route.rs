//! What the store says about a regional topic: its source, its router and its area.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geo_types::Polygon;
use geoclaim_common::{
    Fault, FaultKind,
    kafka::{CommitReader, KafkaSettings, group_progress},
    retention::topics,
    store::{self, Store},
};
use geoclaim_consumer::areas::{AreaSet, first_outside};
use object_store::{ObjectStoreExt as _, path::Path};
use serde::{Deserialize, Serialize};

use crate::{
    Notice,
    base::rings::{PolygonRings, polygon_of},
    notice::NoticeList,
    parts::{Snapshots, TRANSFERS},
    state::CurrentState,
    topics::blocking,
};

/// Maximum size of the file, in bytes.
const FILE_BYTES: u64 = 256 << 20;

/// Content of `route.json` beside the snapshots of a regional topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RouteRecord {
    /// Topic that the router reads.
    pub(crate) source: String,
    /// Name of its sink, with the placeholder.
    pub(crate) pattern: String,
    pub(crate) group: String,
    /// Id of the area.
    pub(crate) area: String,
    /// Whether the router no longer has the area.
    pub(crate) is_retired: bool,
    /// Id of the regional topic, which changes when that is recreated.
    pub(crate) topic_id: String,
    /// The rings of each polygon of the area, in WGS 84.
    pub(crate) polygons: Vec<PolygonRings>,
}

/// Returns the metadata of the offsets that the routers with a sink commit.
pub(crate) fn offset_label(pattern: &str) -> String {
    format!("geoclaim router to {pattern}")
}

fn key_of(store: &Store, topic: &str) -> Path {
    Snapshots::of(store, topic, None).route_key()
}

impl RouteRecord {
    pub(crate) async fn read(store: &Store, topic: &str) -> Result<Option<Self>, Fault> {
        let key = key_of(store, topic);
        let text = store::read(store, &key, FILE_BYTES).await?;
        let record = text.map(|it| serde_json::from_slice(&it)).transpose();
        record.map_err(|error| {
            let detail = format!(
                "cannot read {key}: {error}; restart the router of {topic}, which writes it again, or delete the file"
            );
            Fault::new(FaultKind::Corrupt, detail)
        })
    }

    /// Returns the record of a topic, if a router has filled that.
    async fn of(state: &CurrentState) -> Result<Option<Self>, Fault> {
        let snapshots = &state.snapshots;
        let Some(topic) = snapshots.folder.filename().filter(|_| state.list.is_routed) else {
            return Ok(None);
        };
        let record = Self::read(&snapshots.store, topic).await?;
        Ok(record.filter(|it| state.span.has_id(&it.topic_id)))
    }

    /// Returns the regional topics of a store, each with its record.
    pub(crate) async fn all(store: &Store) -> Result<Vec<(String, Self)>, Fault> {
        let listed = topics(store).await?.into_iter();
        let names = listed.map(|it| it.split('@').next().unwrap_or_default().to_owned());
        // A local topic has a colon in its name.
        let names = Vec::from_iter(names.filter(|it| !it.contains(':')));
        let read = |name: String| {
            let store = Store::clone(store);
            async move {
                match Self::read(&store, &name).await {
                    // A sweep then refuses until that topic is named, and its router writes the file again.
                    Err(fault) if fault.kind == FaultKind::Corrupt => Ok(None),
                    record => record.map(|it| Some((name, it?))),
                }
            }
        };
        let found = stream::iter(names).map(read).buffered(TRANSFERS);
        found
            .try_filter_map(|it| std::future::ready(Ok(it)))
            .try_collect()
            .await
    }

    pub(crate) async fn write(&self, store: &Store, topic: &str) -> Result<(), Fault> {
        let text = serde_json::to_vec(self).unwrap_or_default();
        store.put(&key_of(store, topic), text.into()).await?;
        Ok(())
    }

    /// Deletes the record of a topic, if it has one.
    pub(crate) async fn remove(store: &Store, topic: &str) -> Result<(), Fault> {
        if let Ok(Some(_)) = Self::read(store, topic).await {
            store::found(store.delete(&key_of(store, topic)).await)?;
        }
        Ok(())
    }

    /// Returns the number of records that the router has not read. That is unknown if the broker
    /// does not tell, or if something else has set an offset of its group.
    pub(crate) async fn lag(&self, kafka: &KafkaSettings) -> Option<u64> {
        let kafka = kafka.clone();
        let (source, group) = (self.source.clone(), self.group.clone());
        let label = offset_label(&self.pattern);
        let ask = move || {
            let progress = group_progress(&kafka, &source, &group)?;
            let offsets = CommitReader::new(&kafka, &source, &group)?.offsets()?;
            let is_known = offsets.values().all(|offset| offset.label == label);
            Ok(is_known.then_some(progress.unread + progress.missed))
        };
        blocking(ask).await.ok()?
    }

    fn area_polygons(&self) -> Vec<Polygon> {
        let polygons = self.polygons.iter().cloned();
        polygons.filter_map(polygon_of).collect()
    }
}

/// Refuses areas for which a regional topic lacks features, and warns of a topic that no router fills any more.
pub(crate) async fn check_areas(
    state: &CurrentState,
    areas: &AreaSet,
    notices: &NoticeList,
) -> Result<(), Fault> {
    let Some(record) = RouteRecord::of(state).await? else {
        return Ok(());
    };
    let topic = state.snapshots.folder.filename().unwrap_or_default();
    let wanted = areas.all().areas();
    let routed = record.area_polygons();
    let RouteRecord { source, area, .. } = &record;
    if let Some(wider) = blocking(move || Ok(first_outside(&wanted, &routed))).await? {
        return Err(Fault::configuration(format!(
            "cannot consume topic {topic} for the area {wider:?}: the topic has only the features of the routed area {area:?}, which does not contain it; take that area or a part of it, or consume topic {source}"
        )));
    }
    if record.is_retired {
        notices.give(Notice::Routing {
            cause: format!("topic {topic} gets no further changes, because the router of {source} no longer has the area {area:?}"),
        });
    }
    Ok(())
}
