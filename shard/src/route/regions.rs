//! The areas of a router with their topics.

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroU16,
    sync::Arc,
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{
    Digest, Envelope, Fault, FaultKind, Setting, ToMessage,
    envelope::{Content, peek_cover},
    kafka::{DEFAULT_MESSAGE_BYTES, KafkaSettings, TopicFacts, extent_without_settings},
    retention::{add_topic, listed_name, output_status, without_colon},
    store::{Store, found},
};
use geoclaim_consumer::areas::{Area, AreaSet};
use geoclaim_geometry::{Bbox, cover::Cover};
use object_store::{ObjectStoreExt as _, path::Path};
use parking_lot::Mutex;

use super::{areas::RoutedAreas, names::topics_of};
use crate::{
    Connection, Notice,
    base::rings::rings_of,
    notice::NoticeList,
    parts::FeatureRow,
    state::{CurrentState, route::RouteRecord},
    stored_json::StoredJson,
    topics::{LogSpan, TopicRetention, WantedTopic, blocking, unfit_settings},
};

/// Number of topics that are opened at the same time. Each mostly waits for answers.
const TOPICS_AT_ONCE: usize = 16;

/// Additional record size of a new topic, for the longer ids of a resync.
const ADDED_BYTES: usize = 4 << 10;

/// Least record size of a regional topic. A batch of small records can be nearly this large.
const MIN_RECORD_BYTES: usize = 1 << 20;

/// Number of areas up to which a new topic gets the partitions of the source. Each partition costs
/// a request and a marker in each transaction.
const FEW_AREAS: usize = 10;

/// Number of an area, and of its topic.
pub(super) type RegionNumber = u16;

/// The states of some regional topics.
pub(super) type RegionStates = BTreeMap<RegionNumber, CurrentState>;

/// The topic that a router reads, and the names under which it does that.
#[derive(Clone, Debug)]
pub(crate) struct RouteSource {
    pub(crate) connection: Connection,
    pub(crate) kafka: KafkaSettings,
    pub(crate) facts: TopicFacts,
    pub(crate) store: Store,
    /// Name of the regional topics, with the placeholder.
    pub(crate) pattern: String,
    pub(crate) group: String,
    /// Number of partitions of a new regional topic, if the caller has chosen it.
    pub(crate) partitions: Option<NonZeroU16>,
    pub(crate) notices: NoticeList,
}

/// A topic that exists, and that the router may fill.
struct CheckedTopic {
    name: String,
    is_created: bool,
    is_empty: bool,
    state: CurrentState,
    stored_record: Option<RouteRecord>,
}

#[derive(Debug)]
pub(super) struct RegionalTopic {
    pub(super) name: String,
    /// Changes with the area, and whenever the topic can have lost records.
    pub(super) mark: String,
    pub(super) is_empty: bool,
    /// What it had when it was opened.
    pub(super) span: LogSpan,
    /// Has the last snapshot that this member knows of.
    pub(super) last_state: Mutex<CurrentState>,
    pub(super) record: RouteRecord,
}

#[derive(Debug)]
pub(super) struct RegionalTopics {
    pub(super) areas: Arc<AreaSet>,
    /// Whether the topics also get the features within a margin around the areas.
    pub(super) has_margin: bool,
    /// In the order of the areas.
    pub(super) topics: Vec<RegionalTopic>,
}

impl RegionalTopics {
    /// Creates the missing topics, and registers all in the store.
    pub(super) async fn open(source: &RouteSource, routed: &RoutedAreas) -> Result<Self, Fault> {
        let areas = routed.to_set();
        let names = topics_of(&source.connection, &source.pattern, &areas)?;
        let has_many = names.len() > FEW_AREAS;
        let partitions = match source.partitions {
            Some(chosen) => chosen.get().into(),
            None if has_many => 1,
            None => source.facts.partitions,
        };

        // Check all topics before any is registered, so that a refusal changes nothing for the running members.
        let checks = names
            .iter()
            .map(|name| source.check_topic(name.clone(), partitions));
        let checked_topics = for_topics(checks.collect()).await?;
        if has_many
            && source.partitions.is_none()
            && checked_topics.iter().any(|topic| topic.is_created)
        {
            source.warn(Setting::RegionalPartitions.after(message!("with more than {FEW_AREAS} areas, each new regional topic has one partition, so only one member of a group reads it; create a topic first if it needs more, or set their number")));
        }

        let opening = checked_topics
            .into_iter()
            .zip(areas.all().areas())
            .map(|(topic, area)| source.open_topic(topic, area));
        let mut topics = for_topics(opening.collect()).await?;
        if routed.has_margin {
            for topic in &mut topics {
                topic.mark += " with a margin";
            }
        }

        source.retire_others(&names).await?;
        Ok(Self {
            areas,
            has_margin: routed.has_margin,
            topics,
        })
    }

    pub(super) fn topic(&self, number: RegionNumber) -> &RegionalTopic {
        &self.topics[usize::from(number)]
    }

    pub(super) fn name(&self, number: RegionNumber) -> &str {
        &self.topic(number).name
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = RegionNumber> + use<> {
        (0..=RegionNumber::MAX).take(self.topics.len())
    }

    /// Returns the areas that the feature of an envelope may touch, in rising order.
    pub(super) fn touched_by(&self, envelope: &Envelope) -> Vec<RegionNumber> {
        if envelope.content == Content::Deleted {
            return Vec::new();
        }

        match envelope.cover() {
            Ok(None) if envelope.vertex_count == Some(0) => Vec::new(),
            // Only the body can tell, and the consumers fetch that.
            Ok(None) | Err(_) => self.numbers().collect(),
            Ok(Some(cover)) => self.near(&cover),
        }
    }

    /// Does the same for the row of a feature that exists. A takeover reads all rows on one thread, so
    /// it decodes an envelope only if nothing else tells the cover.
    pub(super) fn touched_by_row(&self, row: &FeatureRow) -> Result<Vec<RegionNumber>, Fault> {
        match cover_of(row) {
            Some(cover) => Ok(self.near(&cover)),
            None => Ok(self.touched_by(&Envelope::decode_shared(&row.envelope)?)),
        }
    }

    fn near(&self, cover: &Cover) -> Vec<RegionNumber> {
        let index = self.areas.all();
        let numbers: BTreeSet<usize> = if self.has_margin {
            let boxes = cover.bbox().planar().chain(cover.bbox().aliases());
            boxes
                .flat_map(|bbox| index.near(with_margin(bbox)))
                .collect()
        } else {
            index.near_cover(cover)
        };
        numbers
            .into_iter()
            .filter_map(|number| number.try_into().ok())
            .collect()
    }
}

/// Returns the cover of a row, if that is known without decoding its envelope.
fn cover_of(row: &FeatureRow) -> Option<Cover> {
    if let Some((bbox, cells)) = peek_cover(&row.envelope) {
        return Cover::new(bbox, cells.as_ref()).ok();
    }
    // Other producers can put the cover elsewhere. Only that of a claim check is finer than the box.
    if row.has_claim() {
        return None;
    }
    let [west, south, east, north] = row.bbox?;
    Cover::new(Bbox::new(west, south, east, north).ok()?, None).ok()
}

fn with_margin([west, south, east, north]: [f64; 4]) -> [f64; 4] {
    let margin = AreaSet::TRANSFORM_MARGIN_DEGREES;
    [west - margin, south - margin, east + margin, north + margin]
}

fn refusal(topic: &str, cause_and_advice: impl ToMessage) -> Fault {
    Fault::configuration(message!(
        "cannot route to topic {topic}: {cause_and_advice}"
    ))
    .about(Setting::Sink)
}

/// Awaits some work for each of several topics, and returns the results in the same order.
pub(super) async fn for_topics<T>(
    work: Vec<impl Future<Output = Result<T, Fault>>>,
) -> Result<Vec<T>, Fault> {
    stream::iter(work)
        .buffered(TOPICS_AT_ONCE)
        .try_collect()
        .await
}

impl RouteSource {
    pub(super) fn warn(&self, cause: impl ToMessage) {
        self.notices.give(Notice::Routing {
            cause: cause.to_message().sentence(),
        });
    }

    /// Returns the state of a regional topic.
    async fn state_of(&self, topic: &str) -> Result<CurrentState, Fault> {
        let connection = self.connection.clone().topic(topic);
        CurrentState::find(&connection, &self.store).await
    }

    /// Returns the state of an open topic, whose span can lack the settings.
    pub(super) async fn state_again(&self, topic: &RegionalTopic) -> Result<CurrentState, Fault> {
        let mut state = topic.last_state.lock().clone();
        let list = state.snapshots.list().await;
        if !list.is_ok_and(|list| list.numbers == state.list.numbers) {
            let newer = self.state_of(&topic.name).await?;
            // After a refused listing, no snapshot would ever be due again.
            if newer.is_kept() {
                topic.last_state.lock().clone_from(&newer);
            }
            return Ok(newer);
        }
        state.span = self.span_without_settings(&topic.name).await?;
        Ok(state)
    }

    /// Returns the id and the offsets of a topic. Its settings would be most of the answer.
    pub(super) async fn span_without_settings(&self, topic: &str) -> Result<LogSpan, Fault> {
        let kafka = self.kafka.clone();
        let topic = topic.to_owned();
        blocking(move || extent_without_settings(&kafka, &topic).map(LogSpan::of_extent)).await
    }

    /// Creates a regional topic if it is missing. Refuses one that takes too small records, has the
    /// features of another source, or cannot keep a complete state.
    async fn check_topic(&self, name: String, partitions: usize) -> Result<CheckedTopic, Fault> {
        let source = self.connection.topic_name();
        let mut is_created = false;
        // Read the state before the route record. Another member writes that record before its first
        // envelope, so a topic that it has filled is never seen without one.
        let mut state = self.state_of(&name).await;
        if state.is_err() {
            // Any other cause than a missing topic shows again.
            is_created = self.ensure_topic(&name, partitions).await?;
            state = self.state_of(&name).await;
        }
        let state = state?;

        let needed_bytes = self.record_bytes();
        if let Some(bytes) = state.span.max_message_bytes
            && bytes < needed_bytes
        {
            let cause = message!(
                "it takes records of only {bytes} bytes; hint: set its max.message.bytes to {}",
                needed_bytes + ADDED_BYTES
            );
            return Err(refusal(&name, &cause));
        }

        let is_empty = state.span.is_new();
        let has_filled_topic = |record: &RouteRecord| {
            state.span.has_id(&record.topic_id) || (record.source == source && !record.is_retired)
        };
        let stored_record = match RouteRecord::read(&self.store, &name).await {
            // A damaged route record counts as missing, so that opening the topic writes it anew.
            Err(fault) if fault.kind == FaultKind::Corrupt => None,
            Ok(record) if !is_empty && !record.as_ref().is_some_and(has_filled_topic) => {
                let cause = message!(
                    "it has records that no router of this store has written, and would lose their features; hint: delete it, or name other topics"
                );
                return Err(refusal(&name, cause));
            }
            stored_record => stored_record?,
        };
        if let Some(other) = &stored_record
            && other.source != source
            && state.span.has_id(&other.topic_id)
        {
            let cause = message!(
                "it has the features of topic {}; hint: delete it, or name other topics",
                other.source
            );
            return Err(refusal(&name, &cause));
        }

        let can_keep_state = if state.is_kept() {
            state.is_complete() || !state.span.is_trimmed()
        } else {
            is_empty && state.span.is_kept_forever
        };
        if !can_keep_state || state.span.is_compacted {
            let kafka = self.kafka.clone();
            let topic = name.clone();
            let cause = match blocking(move || unfit_settings(&kafka, &topic)).await? {
                Some(cause) if is_empty => cause,
                Some(cause) => message!(
                    "{cause}, and if it has lost records, delete it, so that the router fills it anew"
                ),
                None => message!(
                    "it keeps no complete state; hint: delete it, so that the router creates and fills it anew"
                ),
            };
            return Err(refusal(&name, &cause));
        }
        if !state.span.is_kept_forever {
            self.warn(format!("the broker may delete records of topic {name} that no snapshot has; check that its retention.ms and retention.bytes are -1"));
        }

        Ok(CheckedTopic {
            name,
            is_created,
            is_empty,
            state,
            stored_record,
        })
    }

    /// Registers a checked topic in the store, begins its state, and writes its route record.
    async fn open_topic(&self, topic: CheckedTopic, area: Area) -> Result<RegionalTopic, Fault> {
        let CheckedTopic {
            name,
            stored_record,
            is_empty,
            state,
            ..
        } = topic;
        add_topic(
            &self.store,
            &listed_name(&name, self.facts.cluster.as_deref()),
        )
        .await?;
        let mut state = state.begin().await?;
        // Its snapshots are those of the old topic. Its whole log replaces them, and a resync adds the rest.
        let is_recreated = !state.is_complete();

        let record = RouteRecord {
            source: self.connection.topic_name().to_owned(),
            pattern: self.pattern.clone(),
            group: self.group.clone(),
            area: area.id.to_string(),
            is_retired: false,
            topic_id: state.span.id.clone(),
            polygons: area.polygons.iter().map(rings_of).collect(),
            earlier_areas: Vec::new(),
            enlarged_at: BTreeMap::new(),
        };
        let digest = area.digest();
        let last = stored_record
            .clone()
            .filter(|record| !is_recreated && state.span.has_id(&record.topic_id));
        let record = blocking(move || Ok(record.after(last, area))).await?;

        if stored_record.as_ref() != Some(&record) {
            // Another group can have been ahead of this one.
            if !is_empty && stored_record.is_none_or(|record| record.group != self.group) {
                self.delete_checkpoints().await?;
            }
            record.write(&self.store, &name).await?;
        }
        if is_recreated {
            // Only now, because the record tells consumers that the topic still lacks features.
            let job = self.connection.clone().topic(&name).snapshot().if_due();
            job.declare_complete().run_in(&self.store, true).await?;
            state = self.state_of(&name).await?;
        }

        Ok(RegionalTopic {
            last_state: Mutex::new(state.clone()),
            mark: format!("{digest:016x} {}", state.resync_basis()),
            name,
            is_empty,
            span: state.span,
            record,
        })
    }

    /// Returns the size of the largest record of the source.
    fn record_bytes(&self) -> usize {
        self.facts
            .max_message_bytes
            .unwrap_or(DEFAULT_MESSAGE_BYTES)
            .min(self.kafka.receive_bytes())
            .max(MIN_RECORD_BYTES)
    }

    /// Returns whether the topic was missing.
    async fn ensure_topic(&self, name: &str, partitions: usize) -> Result<bool, Fault> {
        let source = self.clone();
        let topic = name.to_owned();
        blocking(move || {
            let wanted = WantedTopic {
                name: &topic,
                source: Some((source.connection.topic_name(), &source.facts)),
                record_bytes: Some(source.record_bytes() + ADDED_BYTES),
                retention: TopicRetention::Forever,
            };

            let mut is_created = false;
            wanted.ensure(&source.kafka, || {
                is_created = true;
                source.notices.give(Notice::CreatingTopic {
                    topic: topic.clone(),
                    partitions,
                });
                Ok(partitions)
            })?;
            Ok(is_created)
        })
        .await
    }

    /// Returns the key of the [checkpoint](super::checkpoint) of a partition.
    pub(super) fn checkpoint_key(&self, partition: i32) -> Path {
        let topic = self.connection.topic_name();
        let names = format!("router\n{topic}\n{}\n{partition}", self.group);
        without_colon(&output_status(Digest::of(names.as_bytes())))
    }

    /// Returns the key of the [areas](super::areas) of all routers with this sink.
    pub(super) fn areas_key(&self) -> Path {
        let names = format!("areas\n{}\n{}", self.connection.topic_name(), self.pattern);
        without_colon(&output_status(Digest::of(names.as_bytes())))
    }

    pub(super) fn areas_file(&self) -> StoredJson<RoutedAreas> {
        StoredJson::new(&self.store, self.areas_key())
    }

    async fn delete_checkpoints(&self) -> Result<(), Fault> {
        for partition in (0..).take(self.facts.partitions) {
            found(self.store.delete(&self.checkpoint_key(partition)).await)?;
        }
        Ok(())
    }

    /// Returns the topics that the store lists for this source and sink. They can be of an earlier group.
    pub(super) async fn records(&self) -> Result<BTreeMap<String, RouteRecord>, Fault> {
        let records = RouteRecord::all(&self.store).await?;
        Ok(records
            .into_iter()
            .filter(|(_, record)| {
                record.source == self.connection.topic_name() && record.pattern == self.pattern
            })
            .collect())
    }

    /// Marks the topics of areas that the router has had before. They keep their records.
    async fn retire_others(&self, names: &[String]) -> Result<(), Fault> {
        for (name, mut record) in self.records().await? {
            if !record.is_retired && !names.contains(&name) {
                record.is_retired = true;
                record.write(&self.store, &name).await?;
                self.warn(format!(
                    "topic {name} gets no further changes, because the area {:?} is gone; delete the topic when its consumers have stopped",
                    record.area
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_common::{
        Body,
        envelope::{EnvelopeForm, InlineBody, InlineMember},
    };

    use super::*;
    use crate::parts::StateEntry;

    /// Returns the rows of a feature in both forms of geoclaim, and in that of another producer.
    fn rows_of(content: Content) -> [FeatureRow; 3] {
        let bbox = Bbox::new(170.0, 1.0, -170.0, 2.0).unwrap();
        let envelope = Envelope {
            bbox: Some(bbox),
            content,
            ..Envelope::deleted("feature", "event")
        };
        let event = envelope.encode_as(EnvelopeForm::CloudEvents);
        let foreign = [br#"{"other":1,"#, &envelope.encode()[1..]].concat();
        [envelope.encode(), event, foreign].map(|value| FeatureRow {
            envelope: value.into(),
            bbox: Some(bbox.to_array()),
            ..StateEntry::assumed("feature").into()
        })
    }

    #[test]
    fn the_cover_of_an_inline_row_is_known_without_decoding_its_envelope() {
        let inline = Content::Inline(InlineBody {
            member: InlineMember::Geojson,
            bytes: "no decoder accepts this".into(),
        });
        for row in rows_of(inline) {
            assert!(Envelope::decode(&row.envelope).is_err());
            let bbox = cover_of(&row).map(|cover| cover.bbox().to_array());
            assert_eq!(bbox, row.bbox, "{:?}", row.envelope);
        }
    }

    #[test]
    fn the_box_does_not_stand_for_the_cover_of_a_claim_check() {
        let rows = rows_of(Content::Claim(Body::new("{}".into()).claim()));
        assert_eq!(
            rows.map(|row| cover_of(&row).is_some()),
            [true, true, false]
        );
    }
}
