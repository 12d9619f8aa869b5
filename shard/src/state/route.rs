//! What the store says about a regional topic: its source, its router and its area.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{
    Fault, FaultKind,
    clock::{Stopwatch, TEST_SPEED},
    kafka::{CommitReader, GroupReader, KafkaSettings},
    retention::topics,
    store::{self, Store},
    stream::GroupProgress,
};
use geoclaim_consumer::areas::{Area, AreaSet, first_outside};
use object_store::{ObjectStoreExt as _, path::Path};
use serde::{Deserialize, Serialize};

use crate::{
    Connection, CopyGap, Notice,
    base::rings::{PolygonRings, polygon_of},
    parts::{Snapshots, TRANSFERS, snapshots::SnapshotList},
    state::{CurrentState, GroupPositions, committed_offset},
    stored_json::FILE_BYTES,
    topics::{
        LogSpan, blocking,
        transactions::{SILENCE, TRANSACTION_TIMEOUT},
    },
};

/// Time after which the lag of the router counts as unknown.
const LAG_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause between two polls of the offsets of a router for which a job waits.
pub(crate) const LAG_PAUSE: Duration = Duration::from_millis(500);

/// Content of `route.json` beside the snapshots of a regional topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RouteRecord {
    /// Topic that the router reads.
    pub source: String,
    /// Name of its sink, with the placeholder.
    pub(crate) pattern: String,
    /// Consumer group of the router.
    pub group: String,
    /// Id of the area.
    pub area: String,
    /// Whether the router no longer has the area.
    pub is_retired: bool,
    /// Id of the regional topic, which changes when that is recreated.
    pub topic_id: String,
    /// The rings of each polygon of the area, in WGS 84.
    pub(crate) polygons: Vec<PolygonRings>,
    /// The smaller areas that the topic has had, until its resync ends. It has all features only
    /// where each of them overlaps the area. A new topic has had an empty one.
    #[serde(default)]
    pub(crate) earlier_areas: Vec<Vec<PolygonRings>>,
    /// The end of each partition after the last resync that has enlarged the topic.
    #[serde(default)]
    pub(crate) enlarged_at: BTreeMap<i32, i64>,
}

/// Returns the metadata of the offsets that the routers with a sink commit.
pub(crate) fn offset_label(pattern: &str) -> String {
    format!("geoclaim router to {pattern}")
}

fn key_of(store: &Store, topic: &str) -> Path {
    Snapshots::of(store, topic, None).route_key()
}

/// Returns the id of the first area that is not within some polygons.
fn outside(areas: &[Area], polygons: &[PolygonRings]) -> Option<Arc<str>> {
    let polygons: Vec<_> = polygons.iter().cloned().filter_map(polygon_of).collect();
    first_outside(areas, &polygons)
}

impl RouteRecord {
    /// Takes over what the topic has from its last record, if that still describes it.
    /// `area` is that of this record. Blocks.
    pub(crate) fn after(mut self, last: Option<Self>, area: Area) -> Self {
        let Some(mut last) = last.filter(|record| !record.is_retired) else {
            self.earlier_areas = vec![Vec::new()];
            return self;
        };

        if !last.earlier_areas.contains(&last.polygons) {
            last.earlier_areas.push(last.polygons);
        }
        let wanted_areas = [area];
        last.earlier_areas
            .retain(|polygons| outside(&wanted_areas, polygons).is_some());
        self.earlier_areas = last.earlier_areas;
        self.enlarged_at = last.enlarged_at;
        self
    }

    /// Returns the record of a topic whose resync has ended at some offsets.
    pub(crate) fn resynced(self, ends: BTreeMap<i32, i64>) -> Self {
        Self {
            earlier_areas: Vec::new(),
            enlarged_at: ends,
            ..self
        }
    }

    /// Returns whether the topic still lacks features of a new or larger area.
    pub(crate) fn is_growing(&self) -> bool {
        !self.earlier_areas.is_empty()
    }

    /// Returns whether both have the same router and area, however far the resync is.
    pub(crate) fn has_same_route(&self, other: &Self) -> bool {
        let route = |record: &Self| record.clone().resynced(BTreeMap::new());
        route(self) == route(other)
    }

    /// Reads the record of a topic; `None` if no router has written one.
    pub async fn read(store: &Store, topic: &str) -> Result<Option<Self>, Fault> {
        let key = key_of(store, topic);
        let text = store::read(store, &key, FILE_BYTES).await?;
        text.map(|text| serde_json::from_slice(&text)).transpose().map_err(|error| {
            let detail = message!(
                "cannot read {key}: {error}; hint: restart the router of {topic}, which writes it again, or delete the file"
            );
            Fault::new(FaultKind::Corrupt, detail)
        })
    }

    /// Returns the regional topics of a store, each with its record.
    pub async fn all(store: &Store) -> Result<Vec<(String, Self)>, Fault> {
        let names: Vec<_> = topics(store)
            .await?
            .into_iter()
            .map(|topic| topic.split('@').next().unwrap_or_default().to_owned())
            // A local topic has a colon in its name.
            .filter(|name| !name.contains(':'))
            .collect();

        let read = |name: String| {
            let store = Store::clone(store);
            async move {
                match Self::read(&store, &name).await {
                    // A sweep then refuses until that topic is named, and its router writes the file again.
                    Err(fault) if fault.kind == FaultKind::Corrupt => Ok(None),
                    record => Ok(record?.map(|record| (name, record))),
                }
            }
        };
        stream::iter(names)
            .map(read)
            .buffered(TRANSFERS)
            .try_filter_map(|route| std::future::ready(Ok(route)))
            .try_collect()
            .await
    }

    pub(crate) async fn write(&self, store: &Store, topic: &str) -> Result<(), Fault> {
        let text = serde_json::to_vec(self).unwrap_or_default();
        store.put(&key_of(store, topic), text.into()).await?;
        Ok(())
    }

    /// Deletes the record of a topic, if it has one.
    pub async fn remove(store: &Store, topic: &str) -> Result<(), Fault> {
        if let Ok(Some(_)) = Self::read(store, topic).await {
            store::found(store.delete(&key_of(store, topic)).await)?;
        }
        Ok(())
    }

    /// Returns the number of records that the router has not read. That is unknown if the broker
    /// does not tell, if something else has set an offset of its group, or while the topic grows.
    pub(crate) async fn lag(&self, kafka: &KafkaSettings) -> Option<u64> {
        let progress = GroupProgress::of(self.positions(kafka).await?.values());
        Some(progress.unread + progress.missed)
    }

    /// Returns whether the router is known to have routed all records before these offsets of its source.
    pub async fn has_passed(&self, kafka: &KafkaSettings, offsets: &BTreeMap<i32, i64>) -> bool {
        let positions = self.positions(kafka).await.unwrap_or_default();
        offsets.iter().all(|(id, end)| {
            positions
                .get(id)
                .is_some_and(|position| committed_offset(position) >= *end)
        })
    }

    /// Returns the positions of the router in its source, if its [lag](Self::lag) is known.
    async fn positions(&self, kafka: &KafkaSettings) -> Option<GroupPositions> {
        if self.is_growing() {
            return None;
        }

        let kafka = kafka.clone();
        let source = self.source.clone();
        let group = self.group.clone();
        let label = offset_label(&self.pattern);
        blocking(move || {
            let positions = GroupReader::open(&kafka, &source, &group)?.positions()?;
            let offsets = CommitReader::new(&kafka, &source, &group)?.offsets()?;
            let is_known = offsets.values().all(|offset| offset.label == label);
            Ok(is_known.then_some(positions))
        })
        .await
        .ok()?
    }
}

/// A regional topic with its record.
#[derive(Clone, Debug)]
pub struct TopicRoute {
    topic: String,
    record: RouteRecord,
}

impl TopicRoute {
    /// Returns the route of a topic, if a router has filled that. A router writes it before it removes
    /// features, so it is at least as new as the state.
    pub async fn of(state: &CurrentState) -> Result<Option<Self>, Fault> {
        Self::listed(&state.snapshots, &state.list, &state.span.id).await
    }

    /// Does the same for the topic with an id, without asking a broker.
    pub async fn listed(
        snapshots: &Snapshots,
        list: &SnapshotList,
        topic_id: &str,
    ) -> Result<Option<Self>, Fault> {
        if list.route.is_none() {
            return Ok(None);
        }
        let Some(topic) = snapshots.folder.filename() else {
            return Ok(None);
        };

        let record = RouteRecord::read(&snapshots.store, topic).await?;
        let topic = topic.to_owned();
        Ok(record
            .map(|record| Self { topic, record })
            .filter(|route| route.is_of(topic_id)))
    }

    /// Returns whether it describes the topic with this id, and not an earlier one of the same name.
    pub(crate) fn is_of(&self, topic_id: &str) -> bool {
        LogSpan::is_same_id(&self.record.topic_id, topic_id)
    }

    /// Refuses areas for which the topic lacks features. `action` is the verb of the error.
    pub async fn check(&self, action: &str, areas: &AreaSet) -> Result<(), Fault> {
        let wanted_areas = areas.all().areas();
        let routed_area = self.record.polygons.clone();
        let Some(wider) = blocking(move || Ok(outside(&wanted_areas, &routed_area))).await? else {
            return Ok(());
        };
        let topic = &self.topic;
        let RouteRecord { source, area, .. } = &self.record;
        Err(Fault::configuration(message!(
            "cannot {action} topic {topic} for the area {wider:?}: the topic has only the features of the routed area {area:?}, which does not contain it; hint: take that area or a part of it, or {action} topic {source}"
        )))
    }

    /// Returns why the topic lacks features of some areas within the routed one, if its resync has
    /// not ended. `None` stands for the whole routed area.
    pub async fn growth(&self, areas: Option<&AreaSet>) -> Result<Option<String>, Fault> {
        if !self.record.is_growing() {
            return Ok(None);
        }
        if let Some(areas) = areas {
            let wanted_areas = areas.all().areas();
            let earlier = self.record.earlier_areas.clone();
            let has_areas = blocking(move || {
                Ok(earlier
                    .iter()
                    .all(|area| outside(&wanted_areas, area).is_none()))
            })
            .await?;
            if has_areas {
                return Ok(None);
            }
        }
        let topic = &self.topic;
        let RouteRecord { source, area, .. } = &self.record;
        Ok(Some(format!(
            "the router of {source} has not yet sent all features of the new, enlarged or refilled area {area:?} to topic {topic}"
        )))
    }

    /// Refuses to read areas whose features the router has yet to send.
    pub async fn check_resynced(&self, areas: &AreaSet) -> Result<(), Fault> {
        match self.growth(Some(areas)).await? {
            Some(cause) => Err(Fault::unavailable(message!(
                "cannot read the areas: {cause}; hint: check that the router runs, and try again"
            ))),
            None => Ok(()),
        }
    }

    /// Refuses a state, with these offsets, of a time at which the topic had a smaller area.
    pub fn check_offsets(&self, offsets: &BTreeMap<i32, i64>, advice: &str) -> Result<(), Fault> {
        if self
            .record
            .enlarged_at
            .iter()
            .all(|(partition, end)| offsets.get(partition).unwrap_or(&0) >= end)
        {
            return Ok(());
        }
        let topic = &self.topic;
        let area = &self.record.area;
        Err(Fault::unavailable(message!(
            "cannot read the areas: the router has enlarged the area {area:?} of topic {topic} after the state that was read; hint: {advice}"
        )))
    }

    /// Returns why the topic gets no further changes, if no router fills it any more.
    pub fn retirement(&self) -> Option<String> {
        let topic = &self.topic;
        let RouteRecord { source, area, .. } = &self.record;
        self.record.is_retired.then(|| {
            format!("topic {topic} gets no further changes, because the router of {source} no longer has the area {area:?}")
        })
    }

    /// Waits until the router has passed the end that its source has now, and gives a notice if that takes a
    /// while. Returns whether it has done so in time; `None` if this client cannot find that out.
    pub(crate) async fn catch_up(
        &self,
        connection: &Connection,
        pause: Duration,
        notify: impl Fn(Notice),
    ) -> Option<bool> {
        if self.record.is_retired {
            return None;
        }
        let kafka = connection.place().kafka()?;
        let waiting = Stopwatch::start();
        let mut first_ends = BTreeMap::new();
        let mut is_explained = false;

        loop {
            let positions = self.record.positions(kafka);
            let mut records = 0;
            for (id, position) in tokio::time::timeout(LAG_TIMEOUT, positions).await.ok()?? {
                let end = *first_ends.entry(id).or_insert(position.end);
                records += (end - position.next + position.missed)
                    .max(0)
                    .unsigned_abs();
            }
            if records == 0 || waiting.elapsed() > TRANSACTION_TIMEOUT / *TEST_SPEED {
                return Some(records == 0);
            }

            if waiting.elapsed() > SILENCE && !is_explained {
                is_explained = true;
                let source = self.record.source.clone();
                notify(Notice::RouterBehind { source, records });
            }
            tokio::time::sleep(pause / *TEST_SPEED).await;
        }
    }
}

/// Returns the state of a topic once its router, if it has one, has passed the present end of the source.
///
/// # Errors
/// Fails if the router is known to stay behind.
pub async fn routed_state(state: CurrentState) -> Result<CurrentState, Fault> {
    let Some(route) = TopicRoute::of(&state).await? else {
        return Ok(state);
    };
    let connection = &state.connection;
    let notify = |notice| connection.notice_handler()(&notice);
    if route.catch_up(connection, LAG_PAUSE, notify).await == Some(false) {
        let detail = message!(
            "cannot read topic {}: {}",
            route.topic,
            CopyGap::RouterBehind
        );
        return Err(Fault::unavailable(detail));
    }
    state.again().await
}

/// Refuses to consume areas for which a regional topic lacks features.
pub(crate) async fn check_areas(state: &CurrentState, areas: &AreaSet) -> Result<(), Fault> {
    match TopicRoute::of(state).await? {
        Some(route) => route.check("consume", areas).await,
        None => Ok(()),
    }
}

/// Refuses to publish to a topic that a router feeds. That includes a recreated one, which it will refill.
pub async fn check_unrouted(state: &CurrentState) -> Result<(), Fault> {
    let Some(file) = &state.list.route else {
        return Ok(());
    };
    let topic = state.connection.topic_name();
    match RouteRecord::read(&state.snapshots.store, topic).await? {
        Some(record) if !record.is_retired => Err(Fault::configuration(message!(
            "cannot publish to topic {topic}: a router feeds it, and it would differ from its source; hint: publish to topic {}, or, if that router is gone for good, delete {} in the store",
            record.source,
            file.location
        ))),
        _ => Ok(()),
    }
}

/// Returns the error for a regional topic that was deleted; `None` for any other topic, or if that is unknown.
pub async fn deleted_topic(connection: &Connection, store: &Store) -> Option<Fault> {
    let brokers = connection.place();
    let topic = connection.topic_name();
    if brokers.is_nowhere() || brokers.is_local() {
        return None;
    }

    let record = RouteRecord::read(store, topic).await.ok()??;
    if record.is_retired || brokers.has_topic(topic).await.ok()? {
        return None;
    }
    let detail = message!(
        "cannot use topic {topic}: it does not exist, or was deleted; hint: run the router of {}, which creates and fills it within a minute, and then try again",
        record.source
    );
    Some(Fault::new(FaultKind::Missing, detail))
}
