//! Follows a topic: reads the records committed since the last read. Joins no group and commits no
//! offsets.

use std::{collections::BTreeMap, fmt, time::Duration};

use rdkafka::{Message as _, Offset, consumer::Consumer as _};

use super::{
    DeliveredPosition, KafkaSettings,
    client::{BareClient, REQUEST_TIMEOUT, connect, connect_reader, serve_events},
    extent::layout_of,
    follower_offsets::{Fences, FollowerOffsets},
    offsets::{offsets_at, partition_count, partition_ids},
    reader::stored_record,
    scan::{OffsetScan, ScanItem, ScanStep},
};
use crate::{Fault, clock::Stopwatch, stream::StoredRecord, telemetry};

/// Maximum wait for another producer's open transaction. Longer than the transaction timeout (60
/// s), after which the broker aborts it.
const LONGEST_TRANSACTION: Duration = Duration::from_secs(75);

/// Reader that returns the new committed records of a topic on each call.
pub struct Follower {
    settings: KafkaSettings,
    topic: String,
    /// Reads committed records only.
    reader: BareClient,
    /// Finds the end of each partition, including uncommitted records.
    end_reader: BareClient,
    position: FollowerOffsets,
    /// Id of the topic that has these offsets. `None` until a broker has named one.
    topic_id: Option<u128>,
}

impl Follower {
    /// Creates a follower that starts at the first available record.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid.
    pub fn open(settings: &KafkaSettings, topic: &str, partitions: usize) -> Result<Self, Fault> {
        settings.validate()?;
        Ok(Self {
            settings: settings.for_job(),
            topic: topic.to_owned(),
            reader: connect_reader(settings, "read_committed")?,
            end_reader: connect_reader(settings, "read_uncommitted")?,
            position: FollowerOffsets::new(partition_ids(partitions)),
            topic_id: None,
        })
    }

    /// Begins anew, with new clients, if the topic was recreated since the last call. Returns whether
    /// it was. Blocks.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or no broker answers.
    pub fn renew_if_recreated(&mut self) -> Result<bool, Fault> {
        let (id, partitions) = layout_of(&self.settings, &self.topic)?;
        let is_recreated = self.topic_id.is_some() && self.topic_id != id;
        if is_recreated {
            *self = Self::open(&self.settings, &self.topic, partitions)?;
        }
        self.topic_id = id;
        Ok(is_recreated)
    }

    /// Skips the records that the caller has just written in one transaction, so that
    /// [`Follower::catch_up`] does not read them. Does not skip records of other producers, or
    /// records after them.
    pub fn skip_own(&mut self, written: &[DeliveredPosition]) {
        self.position.skip(written);
    }

    /// Decides whether a suspected offset is a fence: the broker is Redpanda, and the offset has no record.
    /// In Apache Kafka, such an offset is the marker of another producer.
    fn check_fences(&self, starts: &BTreeMap<i32, i64>) -> Result<Fences, Fault> {
        let Fences::Suspected(partition, gap) = self.position.fences.clone() else {
            return Ok(self.position.fences.clone());
        };

        let cluster = self.end_reader.client().fetch_cluster_id(REQUEST_TIMEOUT);
        if !cluster.is_some_and(|id| id.starts_with("redpanda.")) {
            return Ok(Fences::Absent);
        }
        // The offset was deleted, so it no longer shows whether it had a record.
        if gap.start < starts[&partition] {
            return Ok(Fences::Unknown);
        }

        // Fetch one batch at a time, and as few in advance as the client allows.
        let mut config = self.settings.reader_without_group();
        config
            .set("isolation.level", "read_uncommitted")
            .set("queued.min.messages", "1")
            .set("fetch.message.max.bytes", "1024");
        let scan = OffsetScan {
            unread: [(partition, gap)].into(),
            client: &connect(&self.settings, &config)?,
            settings: &self.settings,
            topic: &self.topic,
            isolation: "read_uncommitted",
        };

        // The offset is a fence unless the scan finds a record there, even an aborted one.
        let mut fences = Fences::Present;
        scan.run(|_| {
            fences = Fences::Absent;
            Ok(ScanStep::Stop)
        })?;
        Ok(fences)
    }

    /// Passes each new committed record to `visit`, and returns the first available offset of each
    /// partition. Blocks.
    ///
    /// Covers every record that is in the topic at the time of the call: waits for transactions
    /// that are still open.
    ///
    /// # Errors
    /// Returns an error if no broker answers or a transaction stays open. The next call continues
    /// after the last visited record.
    pub fn catch_up(
        &mut self,
        visit: impl FnMut(StoredRecord),
    ) -> Result<BTreeMap<i32, i64>, Fault> {
        let starts = self.read_to_end(visit);
        if starts.is_err() {
            // All brokers can have changed their addresses, and only a new client asks for those.
            self.reader = connect_reader(&self.settings, "read_committed")?;
            self.end_reader = connect_reader(&self.settings, "read_uncommitted")?;
        }
        starts
    }

    fn read_to_end(
        &mut self,
        mut visit: impl FnMut(StoredRecord),
    ) -> Result<BTreeMap<i32, i64>, Fault> {
        // A transaction with an unknown outcome can have used an added partition.
        for client in [&self.end_reader, &self.reader] {
            serve_events(client);
            let count = partition_count(client, &self.topic)?;
            self.position.include(partition_ids(count));
        }

        let starts = self.offsets(&self.end_reader, Offset::Beginning)?;
        let ends = self.offsets(&self.end_reader, Offset::End)?;
        self.position.fences = self.check_fences(&starts)?;
        if ends.iter().all(|(id, end)| self.position.next(*id) >= *end) {
            return Ok(starts);
        }

        if !self.wait_until_stable(&ends, LONGEST_TRANSACTION)? {
            return Err(Fault::unavailable(message!(
                "cannot read topic {}: a transaction stays open; hint: end its producer, or wait until it times out",
                self.topic
            )));
        }

        let unread = ends
            .iter()
            .map(|(id, end)| (*id, self.position.next(*id).max(starts[id])..*end))
            .collect();
        let scan = OffsetScan {
            unread,
            client: &self.reader,
            settings: &self.settings,
            topic: &self.topic,
            isolation: "read_committed",
        };
        scan.run(|item| {
            match item {
                ScanItem::Record(record) => {
                    self.position.reach(record.partition(), record.offset() + 1);
                    visit(stored_record(record));
                }
                ScanItem::Unreadable(records, _) => {
                    telemetry::unreadable_skipped(&records.fault(&self.topic));
                    self.position.reach(records.partition, records.last + 1);
                }
            }
            Ok(ScanStep::Continue)
        })?;

        // Skip transaction markers, which occupy offsets but are not records.
        for (partition, end) in ends {
            if self.position.next(partition) < end {
                self.position.reach(partition, end);
            }
        }
        Ok(starts)
    }

    /// Waits until the transactions that are open now have ended. Returns `false` after the
    /// timeout. Blocks.
    ///
    /// # Errors
    /// Returns an error if no broker answers.
    pub fn wait_for_transactions(&self, timeout: Duration) -> Result<bool, Fault> {
        let ends = self.offsets(&self.end_reader, Offset::End)?;
        self.wait_until_stable(&ends, timeout)
    }

    /// Returns the first or the end offset of each partition, as `client` sees it.
    fn offsets(&self, client: &BareClient, place: Offset) -> Result<BTreeMap<i32, i64>, Fault> {
        serve_events(client);
        offsets_at(client, &self.topic, self.position.partitions(), place)
    }

    /// Waits until all transactions before `ends` are committed or aborted. Returns `false` after
    /// the timeout.
    fn wait_until_stable(
        &self,
        ends: &BTreeMap<i32, i64>,
        timeout: Duration,
    ) -> Result<bool, Fault> {
        let waiting = Stopwatch::start();
        loop {
            // A committed reader sees a partition end at its first open transaction.
            let stable = self.offsets(&self.reader, Offset::End)?;
            if ends
                .iter()
                .all(|(partition, end)| stable[partition] >= *end)
            {
                return Ok(true);
            }
            if waiting.elapsed() > timeout {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower")
            .field("topic", &self.topic)
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}
