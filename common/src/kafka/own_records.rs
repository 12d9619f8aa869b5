//! The first records of a topic as their writer has sent them, so that its first snapshot need not download them.
//!
//! They stand in for the log only if the broker has acknowledged each of its offsets to this writer. In any
//! other case, and if a file cannot be written, the log is read.

use std::{collections::BTreeMap, io, ops::Range};

use parking_lot::Mutex;

use crate::{
    Fault, Spool, Timestamp,
    sort::{ScratchFile, ScratchReader},
    stream::{LogPosition, OutgoingRecord, StoredRecord},
};

/// Size at which a new file begins, in bytes. Each file that is read makes room for those of its reader.
const FILE_BYTES: u64 = 64 << 20;

/// Records that a job keeps, by their topics. Those of a topic go once they are read or useless.
#[derive(Default)]
pub(super) struct OwnRecords(Mutex<BTreeMap<String, KeptRecords>>);

/// A record is five numbers and two parts: partition, offset, timestamp, the lengths of key and value, and these two.
pub(super) struct KeptRecords {
    spool: Spool,
    files: Vec<ScratchFile>,
    topic_id: Option<u128>,
    /// Number of the records of each partition that has any.
    ends: BTreeMap<i32, i64>,
}

impl OwnRecords {
    /// Begins to keep the records of a topic.
    pub(super) fn keep(&self, topic: &str, spool: &Spool) {
        let kept = KeptRecords {
            spool: spool.clone(),
            files: Vec::new(),
            topic_id: None,
            ends: BTreeMap::new(),
        };
        self.0.lock().insert(topic.to_owned(), kept);
    }

    /// Adds a record that the topic with this name and id has acknowledged, if its records are kept.
    pub(super) fn add(
        &self,
        topic: &str,
        topic_id: Option<u128>,
        position: LogPosition,
        record: &OutgoingRecord,
    ) {
        let mut topics = self.0.lock();
        let Some(kept) = topics.get_mut(topic) else {
            return;
        };
        let files_before = kept.files.len();
        let max_files = kept.spool.max_bytes / FILE_BYTES;
        let is_added = kept.add(topic_id, position, record).is_some();
        // The limit is for the files of all topics together.
        let is_over_limit = kept.files.len() > files_before
            && topics.values().flat_map(|kept| &kept.files).count() as u64 > max_files;
        if !is_added || is_over_limit {
            topics.remove(topic);
        }
    }

    /// Returns the records if they are exactly these ranges of the topic with this name and id. Later ones are not kept.
    pub(super) fn take(
        &self,
        topic: &str,
        topic_id: Option<u128>,
        ranges: &BTreeMap<i32, Range<i64>>,
    ) -> Option<KeptRecords> {
        let kept = self.0.lock().remove(topic)?;
        let own = kept.ends.iter().map(|(id, end)| (id, 0..*end));
        let wanted = ranges
            .iter()
            .filter(|(_, range)| !range.is_empty())
            .map(|(id, range)| (id, range.clone()));
        let is_log = kept.topic_id == topic_id && own.eq(wanted);
        is_log.then_some(kept)
    }
}

impl KeptRecords {
    /// Returns `None` if the record is not the next of its partition, or cannot be kept.
    fn add(
        &mut self,
        topic_id: Option<u128>,
        position: LogPosition,
        record: &OutgoingRecord,
    ) -> Option<()> {
        if self.files.is_empty() {
            self.topic_id = topic_id;
        }
        let end = self.ends.entry(position.partition).or_default();
        if position.offset != *end || topic_id != self.topic_id || !record.headers.is_empty() {
            return None;
        }
        *end += 1;

        if self
            .files
            .last()
            .is_none_or(|file| file.end() >= FILE_BYTES)
        {
            self.files.push(ScratchFile::new(&self.spool));
        }
        let file = self.files.last_mut()?;
        let key = record.key.as_deref()?;
        let value = record.value.as_deref()?;
        let numbers = [
            position.partition as u64,
            position.offset as u64,
            position.timestamp?.as_millis() as u64,
            key.len() as u64,
            value.len() as u64,
        ];
        file.append_numbers(numbers).ok()?;
        file.append(key).ok()?;
        file.append(value).ok()
    }

    /// Passes the records to `visit`, each partition in order. Blocks.
    pub(super) fn read(
        self,
        visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        for file in self.files {
            let mut reader = ScratchReader::new(file);
            while !reader.is_at_end() {
                let record = next_record(&mut reader)
                    .map_err(|error| Fault::unavailable(error.to_string()))?;
                visit(record)?;
            }
        }
        Ok(())
    }
}

fn next_record(reader: &mut ScratchReader) -> io::Result<StoredRecord> {
    let [partition, offset, millis, key_bytes, value_bytes] = reader.numbers()?;
    Ok(StoredRecord {
        partition: partition as i32,
        offset: offset as i64,
        timestamp: Some(Timestamp::from_millis(millis as i64)),
        key: Some(reader.take(key_bytes)?),
        value: Some(reader.take(value_bytes)?),
        headers: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Option<u128> = Some(7);

    /// Returns the records of a writer that has got these partitions and offsets.
    fn acknowledged(spool: &Spool, positions: &[(i32, i64)]) -> OwnRecords {
        let own = OwnRecords::default();
        own.keep("zones", spool);
        for &(partition, offset) in positions {
            let position = LogPosition {
                partition,
                offset,
                timestamp: Some(Timestamp::from_millis(100 + offset)),
            };
            let record = OutgoingRecord {
                key: Some("key".into()),
                value: Some(format!("{partition}/{offset}").into()),
                headers: Vec::new(),
            };
            own.add("zones", TOPIC, position, &record);
        }
        own
    }

    #[test]
    fn the_whole_log_is_read_once_with_its_positions() {
        let own = acknowledged(&Spool::default(), &[(0, 0), (2, 0), (0, 1)]);
        let log = BTreeMap::from([(0, 0..2), (1, 0..0), (2, 0..1)]);

        let mut records = Vec::new();
        let mut visit = |record: StoredRecord| {
            let millis = record.timestamp.unwrap().as_millis();
            records.push((
                record.partition,
                record.offset,
                millis,
                record.value.unwrap(),
            ));
            Ok(())
        };
        own.take("zones", TOPIC, &log)
            .unwrap()
            .read(&mut visit)
            .unwrap();

        let expected = [
            (0, 0, 100, "0/0".into()),
            (2, 0, 100, "2/0".into()),
            (0, 1, 101, "0/1".into()),
        ];
        assert_eq!(records, expected);
        assert!(own.take("zones", TOPIC, &log).is_none());
    }

    #[test]
    fn a_log_that_can_differ_from_the_records_must_be_read() {
        let cases: [(&str, &[(i32, i64)], _, _); 7] = [
            ("an earlier record", &[(0, 1)], 0..2, TOPIC),
            ("a record between", &[(0, 0), (0, 2)], 0..3, TOPIC),
            ("a later record", &[(0, 0)], 0..2, TOPIC),
            ("a lost last record", &[(0, 0), (0, 1)], 0..1, TOPIC),
            (
                "an offset given twice",
                &[(0, 0), (0, 1), (0, 1)],
                0..2,
                TOPIC,
            ),
            ("a part in the snapshot", &[(0, 0), (0, 1)], 1..2, TOPIC),
            ("a recreated topic", &[(0, 0)], 0..1, Some(8)),
        ];
        for (case, positions, range, topic_id) in cases {
            let own = acknowledged(&Spool::default(), positions);
            let log = BTreeMap::from([(0, range)]);
            assert!(own.take("zones", topic_id, &log).is_none(), "{case}");
        }
    }

    #[test]
    fn another_topic_of_the_job_gets_none_of_the_records() {
        let own = acknowledged(&Spool::default(), &[(0, 0)]);
        let log = BTreeMap::from([(0, 0..1)]);

        assert!(own.take("roads", TOPIC, &log).is_none());
        assert!(own.take("zones", TOPIC, &log).is_some());
    }

    #[test]
    fn nothing_is_kept_beyond_the_limit_of_the_spool() {
        let spool = Spool {
            max_bytes: 0,
            ..Spool::default()
        };
        let own = acknowledged(&spool, &[(0, 0)]);
        assert!(
            own.take("zones", TOPIC, &BTreeMap::from([(0, 0..1)]))
                .is_none()
        );
    }
}
