//! Makes regional topics equal to the state of the source near their areas, for the features of some partitions.
//!
//! It compares both states, so it needs to know nothing about earlier areas, lost records or an interrupted attempt.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::{
    Envelope, Fault,
    kafka::partition_of_key,
    order::{Arrival, Ruling},
    stream::{LogPosition, OutgoingRecord, PartitionProgress},
};
use geoclaim_consumer::areas::AreaSet;

use super::{
    assignment::RoutedPartitions,
    features::FeatureRoutes,
    regions::{RegionNumber, RegionStates},
    router::{RegionalRecord, RouterRun, TRANSACTION_BYTES, derived_id, record_of},
};
use crate::{
    Notice,
    base::worker::Worker,
    parts::{FeatureRow, RowSorter, SortedRows, StateEntry, content_of, first_of},
    state::{CurrentState, Region, StateReader},
};

/// Length of the number of an area in a sort key, in digits.
const NUMBER_DIGITS: usize = 5;

pub(super) struct RouterResync {
    run: Arc<RouterRun>,
    /// For each partition, the topics that it resyncs.
    outdated: BTreeMap<i32, BTreeSet<RegionNumber>>,
    /// All partitions of this member.
    owned: BTreeSet<i32>,
    /// Number of partitions of the source, if it has had fewer.
    grown_to: Option<usize>,
    /// Each transaction has these offsets, so the broker refuses it if this member has lost a partition.
    progress: Vec<PartitionProgress>,
    unsent: Vec<RegionalRecord>,
    unsent_bytes: usize,
}

/// The comparison of one regional topic.
pub(super) struct ResyncedTopic {
    number: RegionNumber,
    /// Makes an event id new to the topic.
    suffix: String,
    /// Whether its consumers can know an event that its state has forgotten.
    has_forgotten: bool,
    /// Number of partitions of the source. The topic can have another.
    source_partitions: usize,
    sent: u64,
    removed: u64,
}

impl RouterResync {
    pub(super) fn new(
        run: &Arc<RouterRun>,
        owned: &RoutedPartitions,
        outdated: BTreeMap<i32, BTreeSet<RegionNumber>>,
        source: &CurrentState,
    ) -> Self {
        let has_grown = source.epoch_before_partitions().is_some();
        let progress = outdated.keys().map(|id| owned[id].progress(*id));
        Self {
            run: Arc::clone(run),
            progress: progress.collect(),
            outdated,
            owned: owned.keys().copied().collect(),
            grown_to: has_grown.then_some(source.span.offsets.len()),
            unsent: Vec::new(),
            unsent_bytes: 0,
        }
    }

    /// Sends what the `targets` lack of the `source`, and commits the offsets at which that ends.
    pub(super) async fn run(
        mut self,
        source: CurrentState,
        targets: RegionStates,
        mut features: FeatureRoutes,
    ) -> Result<FeatureRoutes, Fault> {
        let progress = self.run.router.progress.clone();
        let span = source.span.clone();
        let region = Region::read(source, self.areas_of(&targets), &progress).await?;
        // The reader takes another state if the wanted one was deleted meanwhile.
        if region.reader.state.span != span {
            return Err(Fault::unavailable(message!(
                "cannot resync the regional topics: the snapshot of the source is gone or damaged; hint: write a new one (geoclaim snapshot)"
            )));
        }

        Worker::run(&progress, move |worker| {
            let source_rows = self.source_rows(&region, worker)?;
            for (number, target) in targets {
                let mut topic = ResyncedTopic::new(number, &target, span.offsets.len());
                let regional = StateReader::of_digests(target, worker)?;
                self.compare(&mut topic, &source_rows, &regional, &mut features, worker)?;
                self.send()?;
                self.report(topic);
            }
            // A transaction without records commits the offsets.
            self.run.write(std::iter::empty(), &self.progress)?;
            Ok(features)
        })
        .await
    }

    /// Returns the areas whose features the topics need; `None` if they need others too.
    fn areas_of(&self, targets: &RegionStates) -> Option<Arc<AreaSet>> {
        let regions = &self.run.regions;
        if regions.has_margin {
            return None;
        }

        let areas = regions
            .numbers()
            .zip(regions.areas.all().areas())
            .filter(|(number, _)| targets.contains_key(number))
            .map(|(_, area)| area);
        Some(Arc::new(AreaSet::new(areas.collect())))
    }

    /// Returns whether this resync covers a feature in a topic. A change from before a recreation of the source belongs
    /// to the first partition.
    fn covers(&self, feature: &StateEntry, last: LogPosition, number: RegionNumber) -> bool {
        let resyncs = |partition: i32| {
            self.outdated
                .get(&partition.max(0))
                .is_some_and(|topics| topics.contains(&number))
        };
        let Some(partitions) = self.grown_to else {
            return resyncs(last.partition);
        };
        // Only the member that gets its next change may send it, or the two would overtake each other.
        let next = partition_of_key(feature.feature_id.as_bytes(), partitions);
        self.owned.contains(&next) && (resyncs(next) || resyncs(last.partition))
    }

    /// Sorts the features of the source by their areas, and then by their ids.
    fn source_rows(&self, region: &Region, worker: &Worker) -> Result<SortedRows, Fault> {
        let mut sorter = RowSorter::new(worker);
        worker.begin("features sorted by area");
        region.each_row(worker, |row| {
            let envelope = Envelope::decode_shared(&row.envelope)?;
            for number in self.run.regions.touched_by(&envelope) {
                if self.covers(&row.entry, row.entry.position, number) {
                    let key = format!("{number:0NUMBER_DIGITS$}{}", row.entry.feature_id);
                    sorter.push_as(key.as_bytes(), Some(&row))?;
                }
            }
            Ok(())
        })?;
        sorter.finish()
    }

    /// Walks the features of the source and of one regional topic in the order of their ids, and
    /// queues an upsert or a removal for each difference.
    fn compare(
        &mut self,
        topic: &mut ResyncedTopic,
        source_rows: &SortedRows,
        regional: &StateReader,
        features: &mut FeatureRoutes,
        worker: &Worker,
    ) -> Result<(), Fault> {
        if !regional.is_complete() {
            return Err(Fault::configuration(message!(
                "cannot resync topic {}: its state is incomplete; hint: delete it, so that the router creates and fills it anew",
                self.run.regions.name(topic.number)
            )));
        }

        worker.begin("features compared");
        // The key of a source row is the number of its region, followed by the id of its feature.
        let prefix = format!("{:0NUMBER_DIGITS$}", topic.number);
        let mut rows = source_rows.from(&prefix)?;
        let mut entries = regional.entries(worker)?;
        let mut entry = entries.next().transpose()?;
        loop {
            let source_id = rows
                .key()
                .and_then(|key| key.strip_prefix(prefix.as_bytes()));
            let regional_id = entry.as_ref().map(|entry| entry.feature_id.as_bytes());
            let Some(order) = first_of(regional_id, source_id) else {
                return Ok(());
            };

            let mut before = None;
            if order.is_le() {
                before = std::mem::replace(&mut entry, entries.next().transpose()?);
            }
            if let Some(before) = &before {
                features.add_regional(before)?;
            }
            let row = if order.is_ge() { rows.take()? } else { None };

            let record = match (before, row) {
                (before, Some(row)) => topic.upsert(before.as_ref(), row)?,
                (Some(regional), None) if regional.content.is_some() => {
                    let last = features
                        .get(&regional.feature_id)?
                        .map(|(change, _)| change.position);
                    self.owns(topic, &regional, last)
                        .then(|| topic.remove(&regional))
                }
                (_, None) => None,
            };
            if let Some(record) = record {
                self.add((topic.number, record))?;
            }
        }
    }

    /// Returns whether the feature of an entry in a regional topic belongs to this resync.
    fn owns(
        &self,
        topic: &ResyncedTopic,
        regional: &StateEntry,
        last: Option<LogPosition>,
    ) -> bool {
        // If the source has forgotten its deletion, it belongs to the member that would route its return.
        let last = last.unwrap_or_else(|| LogPosition {
            partition: partition_of_key(regional.feature_id.as_bytes(), topic.source_partitions),
            ..regional.position
        });
        self.covers(regional, last, topic.number)
    }

    fn add(&mut self, record: RegionalRecord) -> Result<(), Fault> {
        self.unsent_bytes += record.1.bytes();
        self.unsent.push(record);
        if self.unsent_bytes < TRANSACTION_BYTES {
            return Ok(());
        }
        self.send()
    }

    fn send(&mut self) -> Result<(), Fault> {
        if !self.unsent.is_empty() {
            self.run.write(self.unsent.iter(), &self.progress)?;
        }
        self.unsent.clear();
        self.unsent_bytes = 0;
        Ok(())
    }

    fn report(&self, topic: ResyncedTopic) {
        if topic.sent + topic.removed > 0 {
            self.run.router.source.notices.give(Notice::RouteRenewed {
                topic: self.run.regions.name(topic.number).to_owned(),
                sent: topic.sent,
                removed: topic.removed,
            });
        }
    }
}

impl ResyncedTopic {
    pub(super) fn new(number: RegionNumber, state: &CurrentState, partitions: usize) -> Self {
        Self {
            number,
            suffix: format!("route-{}", state.span.ends().values().sum::<i64>()),
            has_forgotten: !state.manifest.forgotten.is_empty(),
            source_partitions: partitions,
            sent: 0,
            removed: 0,
        }
    }

    /// Returns the record that gives the topic a feature of the source, unless it has that.
    pub(super) fn upsert(
        &mut self,
        before: Option<&StateEntry>,
        row: FeatureRow,
    ) -> Result<Option<OutgoingRecord>, Fault> {
        let mut envelope = Envelope::decode_shared(&row.envelope)?;
        if before.is_some_and(|regional| regional.content == content_of(&envelope)) {
            return Ok(None);
        }

        let history = before.map(StateEntry::history);
        let arrival = Arrival::new(&envelope.event_id, envelope.version);
        let is_new = history.as_ref().map_or(!self.has_forgotten, |history| {
            history.judge(arrival) == Ruling::Wins
        });

        let mut record = OutgoingRecord {
            key: Some(row.entry.feature_id.into()),
            value: Some(row.envelope),
            headers: Vec::new(),
        };
        // Consumers could ignore the event as repeated or outdated. So it gets a new id, and loses
        // a version that is too low.
        if !is_new {
            envelope.event_id = derived_id(&envelope.event_id, &self.suffix);
            let versions = history.map(|history| history.versions).unwrap_or_default();
            if versions.hides(envelope.version) {
                envelope.version = None;
            }
            record = record_of(&envelope);
        }
        self.sent += 1;
        Ok(Some(record))
    }

    /// Returns a removal without a version, so that the feature can come back with its own.
    pub(super) fn remove(&mut self, regional: &StateEntry) -> OutgoingRecord {
        self.removed += 1;
        let event_id = derived_id(&regional.event_id, &self.suffix);
        record_of(&Envelope::deleted(&regional.feature_id, event_id))
    }
}
