//! Records that another producer appends to the topic of a site: repeated, new and dated ones.

use std::{
    fs,
    ops::ControlFlow,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use chrono::{DateTime, SecondsFormat, TimeDelta, Utc};
use geoclaim_common::stream::{OutgoingRecord, StoredRecord};
use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer as _},
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{release::Line, site::Site};

/// Returns the time some days before now.
pub fn days_ago(days: i64) -> DateTime<Utc> {
    Utc::now() - TimeDelta::days(days)
}

/// Returns the envelope of a new event, with only the members that each producer must set. Without a
/// line, it is a deletion.
pub fn envelope(id: &str, line: Option<Line>) -> Value {
    static EVENTS: AtomicU64 = AtomicU64::new(0);
    let event = format!("event-{}", EVENTS.fetch_add(1, Ordering::Relaxed));
    let mut envelope = json!({"feature_id": id, "event_id": event});
    let Some(line) = line else {
        envelope["deleted"] = true.into();
        return envelope;
    };
    envelope["geojson"] = serde_json::from_str(&line.text(id)).unwrap();
    match line.west {
        Some(west) => envelope["bbox"] = json!([west, 1, west + 4, 1]),
        None => envelope["vertex_count"] = 0.into(),
    }
    envelope
}

/// Returns the envelope with the time of its change.
pub fn occurred_at(mut envelope: Value, time: DateTime<Utc>) -> Value {
    envelope["occurred_at"] = time.to_rfc3339_opts(SecondsFormat::Millis, true).into();
    envelope
}

/// Returns the envelope of a record.
pub fn envelope_of(record: &StoredRecord) -> Value {
    serde_json::from_slice(record.value.as_deref().unwrap()).unwrap()
}

fn key_and_value(envelope: &Value) -> (String, String) {
    let key = envelope["feature_id"].as_str().unwrap();
    (key.to_owned(), envelope.to_string())
}

impl Site {
    /// Returns the records that the topic has, the oldest first.
    pub fn log(&self) -> Vec<StoredRecord> {
        let mut records = Vec::new();
        let keep = |record| {
            records.push(record);
            ControlFlow::Continue(())
        };
        if let Some(kafka) = self.data.place().kafka() {
            geoclaim_common::kafka::read_topic(kafka, self.data.topic_name(), keep).unwrap();
            records.sort_by_key(|record| record.timestamp);
            return records;
        }
        self.file_topic().read(keep).unwrap();
        records
    }

    /// Returns the oldest record of a feature.
    pub fn first_record(&self, id: &str) -> StoredRecord {
        let is_of_feature = |record: &StoredRecord| record.key.as_deref() == Some(id.as_bytes());
        self.log().into_iter().find(is_of_feature).unwrap()
    }

    /// Appends a copy of a record, as a producer does that sends a batch again.
    pub async fn repeat(&self, record: &StoredRecord) {
        self.send(OutgoingRecord {
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone(),
        })
        .await;
    }

    pub async fn append(&self, envelope: &Value) {
        let (key, value) = key_and_value(envelope);
        self.send(OutgoingRecord {
            key: Some(key.into()),
            value: Some(value.into()),
            headers: Vec::new(),
        })
        .await;
    }

    async fn send(&self, record: OutgoingRecord) {
        let writer = self.data.place().writer(self.data.topic_name(), None);
        let writer = writer.await.unwrap();
        writer.send(record).await.acknowledged().await.unwrap();
    }

    /// Appends envelopes as a producer does whose clock shows this time.
    pub fn append_at(&self, time: DateTime<Utc>, envelopes: impl IntoIterator<Item = Value>) {
        let dated = |envelope| key_and_value(&occurred_at(envelope, time));
        let (records, time) = (envelopes.into_iter().map(dated), time.timestamp_millis());
        if let Some(kafka) = self.data.place().kafka() {
            return self.produce_at(&kafka.brokers, time, records.collect());
        }
        let file = rusqlite::Connection::open(self.directory.join("features.topic")).unwrap();
        let insert = "INSERT INTO geoclaim_records
            SELECT max(record_offset) + 1, ?1, ?2, ?3, '[]' FROM geoclaim_records";
        for (key, value) in records {
            let row = (time, key.as_bytes(), value.as_bytes());
            file.execute(insert, row).unwrap();
        }
    }

    fn produce_at(&self, brokers: &str, time: i64, records: Vec<(String, String)>) {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", brokers);
        config.set("partitioner", "murmur2_random");
        let (producer, before): (BaseProducer, _) = (config.create().unwrap(), self.records());
        for (key, value) in &records {
            let record = BaseRecord::to(self.data.topic_name()).timestamp(time);
            producer.send(record.key(key).payload(value)).unwrap();
        }
        producer.flush(Duration::from_secs(120)).unwrap();
        assert_eq!(self.records(), before + records.len() as i64);
    }

    /// Appends deletions that are some days old.
    pub fn delete_days_ago(&self, days: i64, ids: impl IntoIterator<Item = impl AsRef<str>>) {
        let deletions = ids.into_iter().map(|id| envelope(id.as_ref(), None));
        self.append_at(days_ago(days), deletions);
    }

    /// Leaves what weeks of publishing and cleaning leave: two snapshots, and no earlier record.
    pub async fn pass_weeks(&self) {
        for _ in 0..3 {
            self.append(&envelope("unknown", None)).await;
            assert!(self.data.snapshot().await.unwrap().written);
        }
        for old in &self.manifest_files()[2..] {
            fs::remove_file(old).unwrap();
        }
        self.expire();
    }

    /// Makes the snapshots some days older.
    pub fn age_snapshots(&self, days: i64) {
        for file in self.manifest_files() {
            let mut manifest: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
            let written = &mut manifest["snapshot"]["written_ms"];
            *written = (written.as_i64().unwrap() - days * 86_400_000).into();
            let digest = Sha256::digest(manifest["snapshot"].to_string());
            let digits = digest.iter().map(|byte| format!("{byte:02x}"));
            manifest["sha256"] = digits.collect::<String>().into();
            fs::write(file, manifest.to_string()).unwrap();
        }
    }
}
