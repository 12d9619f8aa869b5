//! What a topic has of one feature.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use geoclaim_common::{
    Envelope, Fault, Spool,
    envelope::Content,
    fetch::{BodyDestination, fetch},
    stream::LogPosition,
};
use geoclaim_consumer::{
    StateRow,
    areas::AreaSet,
    dead_letter::{Letter, receipt_for},
};
use geoclaim_geometry::{geojson::BodyCrs, reproject};

use super::FeatureVerdict;
use crate::{
    Connection, StateProgress,
    base::worker::Worker,
    parts::{
        StateEntry,
        entry::RecordedChange,
        spatial_order::{NO_GEOMETRY, class_of},
    },
    state::{CurrentState, GroupGaps, Region, committed_offsets, positions},
};
#[cfg(feature = "kafka")]
use crate::{base::stored_areas::restored_areas, state::route::RouteRecord};

/// A feature in the state of a topic.
pub(super) struct TopicFeature {
    id: String,
    pub(super) connection: Connection,
    pub(super) state: CurrentState,
    /// Its last change.
    pub(super) last: Option<StateEntry>,
    /// The areas and the filter that it is judged by, if they are known.
    areas: Option<Arc<AreaSet>>,
    /// The envelope of the last change, if it is near these areas.
    envelope: Option<Envelope>,
    /// Position and fault of its last record, if that is no envelope. The state leaves it out.
    undecodable: Option<(LogPosition, Fault)>,
}

/// A feature in the topic that a router reads.
#[cfg_attr(not(feature = "kafka"), allow(dead_code))]
pub(super) struct RoutedFeature {
    pub(super) source: TopicFeature,
    /// Group of the router.
    group: String,
}

impl RoutedFeature {
    /// Returns what has kept the router from passing on the last record. `regional` is the feature in its topic.
    pub(super) async fn obstacle(
        &self,
        regional: &TopicFeature,
    ) -> Result<Option<FeatureVerdict>, Fault> {
        let is_routed = regional.content() == self.source.content();
        if !is_routed {
            let offsets = self.source.offsets_of(&self.group).await?;
            if let Some(verdict) = self.source.unread("router", &offsets) {
                return Ok(Some(verdict));
            }
        }
        self.source
            .dead_letter("router", &self.group, Some(!is_routed))
            .await
    }
}

impl TopicFeature {
    /// Reads the records, one part of the index, and the parts near the areas.
    async fn read(
        connection: Connection,
        id: &str,
        areas: Option<Arc<AreaSet>>,
    ) -> Result<Self, Fault> {
        let state = CurrentState::find(&connection, &connection.readable_store().await?).await?;
        let progress = StateProgress::default();
        // Without areas, no envelope is needed, and an empty set selects none.
        let search_areas = areas
            .clone()
            .unwrap_or_else(|| Arc::new(AreaSet::new(Vec::new())));
        let region = Region::read(state, Some(search_areas), &progress).await?;
        let undecodable = undecodable_record(&connection, id).await?;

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
                id,
                areas,
                envelope,
                undecodable,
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

    /// Returns the verdict for a feature whose last record is no envelope.
    pub(super) fn undecodable(&self) -> Option<FeatureVerdict> {
        let (position, fault) = self.undecodable.as_ref()?;
        let place = format!(
            "record {}/{} of {}",
            position.partition,
            position.offset,
            self.connection.topic_name()
        );
        Some(FeatureVerdict::unreadable(&place, fault))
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
            let topic = self.connection.topic_name();
            let message = format!("deleted from topic {topic}{}", time.unwrap_or_default());
            return Ok(Some(FeatureVerdict::new("deleted", message)));
        }

        if class_of(last.sort_key) == NO_GEOMETRY {
            let message = "it has no geometry, so it is in no area";
            return Ok(Some(FeatureVerdict::new("no_geometry", message)));
        }

        let Some(areas) = &self.areas else {
            return Ok(None);
        };
        let outside = |message| Ok(Some(FeatureVerdict::new("outside_areas", message)));
        let Some(envelope) = &self.envelope else {
            return outside(
                "outside the areas according to its envelope; the geometry was not read",
            );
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
            return outside("outside the areas");
        };

        // A feature that the filter cannot compare has a dead letter, which tells the cause.
        if areas.admits(&last.feature_id, || feature.properties()) != Ok(false) {
            return Ok(None);
        }
        let message = "not matching the filter, although it is in the areas";
        Ok(Some(FeatureVerdict::new("filtered_out", message)))
    }

    /// Returns the first unread record of a group in each partition.
    async fn offsets_of(&self, group: &str) -> Result<BTreeMap<i32, i64>, Fault> {
        let positions = positions(&self.connection, group).await?;
        Ok(committed_offsets(&positions))
    }

    /// Returns what has kept the group of a handler from applying the last record.
    pub(super) async fn obstacle_of_group(
        &self,
        group: &str,
    ) -> Result<Option<FeatureVerdict>, Fault> {
        let Some(last) = &self.last else {
            return self.dead_letter("group", group, None).await;
        };

        let offsets = self.offsets_of(group).await?;
        if offsets.values().all(|next| *next == 0) {
            return Ok(Some(FeatureVerdict::unknown(message!(
                "the group {group} has read nothing of topic {} yet; hint: check its name, and behind a router, name its regional topic",
                self.connection.topic_name()
            ))));
        }
        if let Some(verdict) = self.unread("group", &offsets) {
            return Ok(Some(verdict));
        }

        let has_failed = GroupGaps::of(self.state.snapshots.clone(), group)
            .has_failed(&self.id, last.position)
            .await?;
        self.dead_letter("group", group, has_failed).await
    }

    /// Returns the verdict for a consumer that has not read the last change. `role` names it in the message.
    pub(super) fn unread(
        &self,
        role: &str,
        offsets: &BTreeMap<i32, i64>,
    ) -> Option<FeatureVerdict> {
        // Reading on would not bring what the last record was meant to.
        if self.undecodable.is_some() {
            return None;
        }

        let last = self.last.as_ref()?;
        let LogPosition {
            partition, offset, ..
        } = last.position;

        // A change in the snapshot can have its position from an earlier log.
        let next = offsets.get(&partition).copied().unwrap_or(0);
        let log = self.state.span.offsets.get(&partition)?;
        if !(next..log.end).contains(&offset) {
            return None;
        }

        let change = if last.content.is_some() {
            "last change"
        } else {
            "removal"
        };
        let message = format!(
            "not there yet: its {change} is record {partition}/{offset} of {}, and the {role} has read only the records before {partition}/{next}",
            self.connection.topic_name()
        );
        Some(FeatureVerdict::new("behind", message))
    }

    /// Returns the verdict for a consumer that has made a dead letter of the last change, or of a later
    /// record that the state cannot read. Such a record is the verdict also without a dead letter,
    /// because a consumer that has started from the state has never met it.
    ///
    /// `has_failed` says whether the consumer still lacks the last change. If that is not known, a
    /// redrive counts as the repair.
    pub(super) async fn dead_letter(
        &self,
        role: &str,
        consumer: &str,
        has_failed: Option<bool>,
    ) -> Result<Option<FeatureVerdict>, Fault> {
        let topic = self.connection.topic_name();
        let last = self.last.as_ref().map(|last| last.position);
        let letters = self.connection.dead_letter_topic_name();
        let mut records = self
            .connection
            .place()
            .read(&letters, |_| ControlFlow::Continue(true));

        let mut found = None;
        let mut awaited_receipt = None;
        while let Some(stored) = records.recv().await {
            let stored = stored?;
            // A receipt shows that the dead letter was redriven.
            if awaited_receipt.is_some() && receipt_for(&stored) == awaited_receipt {
                found = None;
            }

            let place = (stored.partition, stored.offset);
            let is_unreadable = stored.key.as_deref() == Some(self.id.as_bytes())
                && Envelope::decode(stored.value.as_deref().unwrap_or_default()).is_err();
            let Some(letter) = Letter::read(stored) else {
                continue;
            };
            let is_open = if last == Some(letter.original) {
                has_failed != Some(false)
            } else {
                is_unreadable && last.is_none_or(|last| is_after(&letter, last))
            };
            if is_open && letter.topic == topic && letter.consumer == consumer {
                awaited_receipt = (has_failed.is_none() && !is_unreadable).then_some(place);
                found = Some(letter);
            }
        }

        let Some(letter) = found else {
            return Ok(self.undecodable());
        };
        let message = format!(
            "a dead letter of the {role}: {}: {}; it is record {}/{} of {topic}",
            letter.reason, letter.detail, letter.original.partition, letter.original.offset
        );
        Ok(Some(FeatureVerdict::new("dead_letter", message)))
    }
}

/// Returns the position and the fault of the last record with the key of a feature, if that is no
/// envelope. It can be older than the snapshot, so all records are read.
async fn undecodable_record(
    connection: &Connection,
    id: &str,
) -> Result<Option<(LogPosition, Fault)>, Fault> {
    let topic = connection.topic_name();
    let key = id.as_bytes().to_vec();
    let mut records = connection.place().read(topic, move |record| {
        ControlFlow::Continue(record.key.as_deref() == Some(&key[..]))
    });

    let mut last: Option<(LogPosition, Option<Fault>)> = None;
    while let Some(record) = records.recv().await {
        let record = record?;
        let position = LogPosition {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
        };
        // Within one log, the offsets of a partition decide, whatever the producers' clocks say.
        let is_last = last.as_ref().is_none_or(|(other, _)| {
            other.partition == position.partition || other.timestamp < position.timestamp
        });
        if is_last && let Some(change) = RecordedChange::of(topic, &record) {
            last = Some((position, change.err()));
        }
    }
    Ok(last.and_then(|(position, fault)| Some((position, fault?))))
}

/// Returns whether the record of a dead letter is later than another one.
///
/// Another producer can choose another partition, and a recreated topic uses its offsets again. So the
/// time must agree.
fn is_after(letter: &Letter, other: LogPosition) -> bool {
    let own = letter.original;
    if own.partition == other.partition {
        own.offset > other.offset && letter.written_at >= other.timestamp
    } else {
        own.timestamp > other.timestamp
    }
}
