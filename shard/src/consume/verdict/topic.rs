//! What a topic has of one feature.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use geoclaim_common::{
    Envelope, Fault, Spool,
    envelope::Content,
    fetch::{BodyDestination, fetch},
};
use geoclaim_consumer::{StateRow, areas::AreaSet, dead_letter::Letter};
use geoclaim_geometry::{geojson::BodyCrs, reproject};

use super::FeatureVerdict;
use crate::{
    Connection, StateProgress,
    base::worker::Worker,
    parts::StateEntry,
    state::{CurrentState, Region, positions},
};
#[cfg(feature = "kafka")]
use crate::{base::stored_areas::restored_areas, state::route::RouteRecord};

/// A feature in the state of a topic.
pub(super) struct TopicFeature {
    pub(super) connection: Connection,
    pub(super) state: CurrentState,
    /// Its last change.
    pub(super) last: Option<StateEntry>,
    /// The areas and the filter that it is judged by, if they are known.
    areas: Option<Arc<AreaSet>>,
    /// The envelope of the last change, if it is near these areas.
    envelope: Option<Envelope>,
}

/// A feature in the topic that a router reads.
#[cfg_attr(not(feature = "kafka"), allow(dead_code))]
pub(super) struct RoutedFeature {
    pub(super) source: TopicFeature,
    /// Group of the router.
    group: String,
}

impl RoutedFeature {
    /// Returns what has kept the router from passing on the last change.
    pub(super) async fn obstacle(&self) -> Result<Option<FeatureVerdict>, Fault> {
        self.source.obstacle_of_group("router", &self.group).await
    }
}

impl TopicFeature {
    /// Reads the tail, one part of the index, and the parts near the areas.
    async fn read(
        connection: Connection,
        id: &str,
        areas: Option<Arc<AreaSet>>,
    ) -> Result<Self, Fault> {
        let state = CurrentState::find(&connection, &connection.readable_store().await?).await?;
        let progress = StateProgress::default();
        let search_areas = areas
            .clone()
            .unwrap_or_else(|| Arc::new(AreaSet::new(Vec::new())));
        let region = Region::read(state, search_areas, &progress).await?;

        let id = id.to_owned();
        Worker::run(&progress, move |worker| {
            let mut lookup = region.reader.lookup(worker);
            // The lost records are older than those of the tail.
            if !region.reader.is_complete() && lookup.records_of(&id)?.is_empty() {
                let detail = "the topic has deleted records, and has no complete state";
                return Err(Fault::configuration(detail));
            }

            let mut envelope = None;
            region.each_row(worker, |row| {
                if row.entry.feature_id == id {
                    envelope = Some(Envelope::decode(&row.envelope)?);
                }
                Ok(())
            })?;
            Ok(Self {
                connection,
                state: region.reader.state.clone(),
                last: lookup.entry(&id)?,
                areas,
                envelope,
            })
        })
        .await
    }

    /// Reads the feature in a topic, and in the source of its router, if it has one. Only the source
    /// can tell a deleted feature from one that has left.
    pub(super) async fn with_source(
        connection: &Connection,
        id: &str,
        areas: Option<Arc<AreaSet>>,
    ) -> Result<(Self, Option<RoutedFeature>), Fault> {
        #[cfg(feature = "kafka")]
        if let Some(route) =
            RouteRecord::read(&connection.readable_store().await?, connection.topic_name()).await?
        {
            if route.is_retired {
                let detail = "the router no longer has the area of the topic";
                return Err(Fault::configuration(detail));
            }

            // The areas of a copy lie within the routed one.
            let areas = Some(areas.unwrap_or_else(|| {
                Arc::new(restored_areas(&[(route.area, route.polygons)], None))
            }));
            let feature = Self::read(connection.clone(), id, areas.clone()).await?;
            let source = Self::read(connection.clone().topic(route.source), id, areas).await?;
            let group = route.group;
            return Ok((feature, Some(RoutedFeature { source, group })));
        }
        Ok((Self::read(connection.clone(), id, areas).await?, None))
    }

    /// Returns the body or its claim check, if the feature is near the areas.
    pub(super) fn content(&self) -> Option<&Content> {
        Some(&self.envelope.as_ref()?.content)
    }

    /// Returns why the feature does not belong in the copy. Can download its body.
    pub(super) async fn exclusion(&self) -> Result<Option<FeatureVerdict>, Fault> {
        let Some(last) = &self.last else {
            let message = "not in the topic: its state has no feature with this id";
            return Ok(Some(FeatureVerdict::new("not_in_topic", message)));
        };
        if last.content.is_none() {
            let time = last
                .position
                .timestamp
                .map(|time| format!(" at {}", time.to_rfc3339()));
            let message = format!("deleted{}", time.unwrap_or_default());
            return Ok(Some(FeatureVerdict::new("deleted", message)));
        }

        let Some(areas) = &self.areas else {
            return Ok(None);
        };
        let outside = Some(FeatureVerdict::new("outside_areas", "outside the areas"));
        let Some(envelope) = &self.envelope else {
            return Ok(outside);
        };

        let body = match &envelope.content {
            Content::Inline(inline) => inline.bytes.clone(),
            Content::Claim(claim) => {
                let store = &self.state.snapshots.store;
                let body = fetch(store, *claim, BodyDestination::File(&Spool::default())).await?;
                body.map(|body| body.bytes().clone()).unwrap_or_default()
            }
            Content::Deleted => return Ok(None),
        };
        let epsg = reproject::of_published(&envelope.crs).map_err(Fault::malformed)?;
        let crs = epsg.map_or(BodyCrs::IgnoredMember, BodyCrs::Epsg);
        let declared_bbox = if envelope.suspect {
            None
        } else {
            envelope.bbox
        };
        let Some(feature) = StateRow::examine_body(body, crs, declared_bbox, areas)? else {
            return Ok(outside);
        };

        if areas.admits(&last.feature_id, || feature.properties()) {
            return Ok(None);
        }
        let message = "not matching the filter, although it is in the areas";
        Ok(Some(FeatureVerdict::new("filtered_out", message)))
    }

    /// Returns the [obstacle](Self::obstacle) of a consumer whose position only its group has.
    pub(super) async fn obstacle_of_group(
        &self,
        role: &str,
        group: &str,
    ) -> Result<Option<FeatureVerdict>, Fault> {
        let positions = positions(&self.connection, group).await?;
        let offsets = positions
            .iter()
            .map(|(id, position)| (*id, position.next - position.missed));
        self.obstacle(role, group, &offsets.collect()).await
    }

    /// Returns what has kept a consumer from applying the last change: it has not read that, or has
    /// made it a dead letter. `role` names the consumer in the message.
    pub(super) async fn obstacle(
        &self,
        role: &str,
        consumer: &str,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<Option<FeatureVerdict>, Fault> {
        let Some(last) = &self.last else {
            return Ok(None);
        };
        let topic = self.connection.topic_name();
        let position = last.position;
        let change = if last.content.is_some() {
            "last change"
        } else {
            "removal"
        };
        let record = format!(
            "its {change} is record {}/{} of {topic}",
            position.partition, position.offset
        );

        // A change in the snapshot can have its position from an earlier log.
        let next = offsets.get(&position.partition).copied().unwrap_or(0);
        let log = self.state.span.offsets.get(&position.partition);
        if log.is_some_and(|log| (next..log.end).contains(&position.offset)) {
            let message = format!(
                "not there yet: {record}, and the {role} has read only the records before {}/{next}",
                position.partition
            );
            return Ok(Some(FeatureVerdict::new("behind", message)));
        }

        let letters = self.connection.dead_letter_topic_name();
        let mut records = self
            .connection
            .place()
            .read(&letters, |_| ControlFlow::Continue(true));
        let mut verdict = None;
        while let Some(stored) = records.recv().await {
            if let Some(letter) = Letter::read(stored?)
                && (&*letter.topic, &*letter.consumer, letter.original)
                    == (topic, consumer, position)
            {
                let message = format!(
                    "a dead letter of the {role}: {}: {}; {record}",
                    letter.reason, letter.detail
                );
                verdict = Some(FeatureVerdict::new("dead_letter", message));
            }
        }
        Ok(verdict)
    }
}
