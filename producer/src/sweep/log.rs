//! Logs whose records refer to bodies.

use std::{
    collections::BTreeMap,
    fmt,
    fs::File,
    io::{BufRead as _, BufReader},
    ops::ControlFlow,
    path::PathBuf,
    time::Duration,
};

use geoclaim_common::{
    Clock as _, Digest, Envelope, Fault,
    clock::SystemClock,
    envelope::Content,
    kafka::{KafkaSettings, facts_of_existing, read_everything},
    retention::{LogRetention, listed_name},
};

/// A record that may refer to a body.
#[derive(Clone, Copy, Debug, Default)]
pub struct BodyReference<'a> {
    /// The partition.
    pub partition: i32,
    /// The offset. In an archive, the line number.
    pub offset: i64,
    /// The envelope. `None` for a tombstone.
    pub value: Option<&'a [u8]>,
}

/// A log whose records refer to bodies. Its methods block.
pub trait ReferenceLog: Send + Sync + fmt::Debug {
    /// Returns the name of the log, which is part of the position of a record.
    fn name(&self) -> &str;

    /// Returns the names under which publishers can have registered this topic in the store:
    /// [`listed_name`]. Default: none, because the log is no topic.
    ///
    /// # Errors
    /// Returns an error if the cluster does not answer.
    fn listed_names(&self) -> Result<Vec<String>, Fault> {
        Ok(Vec::new())
    }

    /// Returns how long records of this log can be read.
    ///
    /// # Errors
    /// Returns an error if the retention is unknown.
    fn retention(&self) -> Result<LogRetention, Fault>;

    /// Passes every record to `visit`, up to the current end of the log.
    ///
    /// # Errors
    /// Returns an error if part of the log cannot be read. Also returns the error of `visit`.
    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault>;

    /// Returns the name of the folder in `state/` whose snapshots [`Self::read`] reads, too. A sweep
    /// refuses a store with a state that no log reads. Default: none.
    fn state(&self) -> Option<&str> {
        None
    }

    /// Deletes the snapshots and records that the last [`Self::read`] has found to be obsolete. The
    /// sweep calls it before it deletes bodies. For a log with a [state](Self::state), it also does so
    /// if too many bodies are due. Default: nothing.
    ///
    /// # Errors
    /// Returns an error if something remains. The sweep then deletes no body.
    fn trim(&self) -> Result<(), Fault> {
        Ok(())
    }
}

/// A topic of envelopes, dead letters or retries.
#[derive(Clone, Debug)]
pub struct TopicLog {
    /// Connection settings for Kafka.
    pub kafka: KafkaSettings,
    /// The topic's name.
    pub topic: String,
}

impl ReferenceLog for TopicLog {
    fn name(&self) -> &str {
        &self.topic
    }

    fn listed_names(&self) -> Result<Vec<String>, Fault> {
        let cluster = facts_of_existing(&self.kafka, &self.topic)?.cluster;
        let names = [None, cluster.as_deref()].map(|cluster| listed_name(&self.topic, cluster));
        Ok(names.into())
    }

    fn retention(&self) -> Result<LogRetention, Fault> {
        LogRetention::of_topic(&self.kafka, &self.topic)
    }

    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.read_for_trim(&BTreeMap::new(), visit)
    }
}

impl TopicLog {
    /// Reads the topic as [`ReferenceLog::read`] does, but accepts unreadable batches before the
    /// offsets in `trimmed`. The caller must delete those before any body.
    ///
    /// # Errors
    /// Returns the errors of [`ReferenceLog::read`].
    pub fn read_for_trim(
        &self,
        trimmed: &BTreeMap<i32, i64>,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut failure = None;
        read_everything(&self.kafka, &self.topic, |record| {
            let result = match &record {
                Ok(record) => visit(BodyReference {
                    partition: record.partition,
                    offset: record.offset,
                    value: record.value.as_deref(),
                }),
                Err(batch) if trimmed.get(&batch.partition) > Some(&batch.last) => Ok(()),
                // The sweep cannot know to which bodies the batch refers.
                Err(unreadable) => Err(Fault::configuration(message!(
                    "{}; these records may refer to any body; hint: raise receive.message.max.bytes if the batch is too large, or wait \
                     until the topic has deleted it",
                    unreadable.fault(&self.topic).message
                ))),
            };

            match result {
                Ok(()) => ControlFlow::Continue(()),
                Err(fault) => {
                    failure = Some(fault);
                    ControlFlow::Break(())
                }
            }
        })?;
        failure.map_or(Ok(()), Err)
    }
}

/// A file with one envelope per line, from which envelopes can be published again.
#[derive(Clone, Debug)]
pub struct ArchiveLog {
    name: String,
    path: PathBuf,
}

impl ArchiveLog {
    /// Creates a log for this file. `geoclaim inspect --json` writes such files.
    pub fn new(path: PathBuf) -> Self {
        Self {
            name: path.display().to_string(),
            path,
        }
    }

    fn lines(&self) -> Result<impl Iterator<Item = Result<(i64, Vec<u8>), Fault>>, Fault> {
        let failed = |error: std::io::Error| {
            Fault::configuration(message!(
                "cannot read archive {}: {error}",
                self.path.display()
            ))
        };
        let file = File::open(&self.path).map_err(failed)?;
        let lines = (1..).zip(BufReader::new(file).split(b'\n'));
        Ok(lines.map(move |(number, line)| Ok((number, line.map_err(failed)?))))
    }
}

impl ReferenceLog for ArchiveLog {
    fn name(&self) -> &str {
        &self.name
    }

    fn retention(&self) -> Result<LogRetention, Fault> {
        let mut earliest = None;
        for line in self.lines()? {
            let (number, line) = line?;
            if line.trim_ascii().is_empty() {
                continue;
            }

            let occurred_at = Envelope::decode(&line)
                .ok()
                .and_then(|envelope| envelope.occurred_at);
            if occurred_at.is_none() {
                return Err(Fault::configuration(message!(
                    "cannot read archive {}: line {number} is not an envelope with a time; hint: correct the line, or add occurred_at",
                    self.name
                )));
            }
            // `None` is less than any time, so the first line needs its own condition.
            if earliest.is_none() || occurred_at < earliest {
                earliest = occurred_at;
            }
        }

        Ok(LogRetention {
            name: format!("archive {}", self.name),
            kept: Duration::ZERO,
            // A source can give its events a time in the future, although all clocks are right.
            earliest: earliest.min(Some(SystemClock.now())),
        })
    }

    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        for line in self.lines()? {
            let (offset, line) = line?;
            visit(BodyReference {
                partition: 0,
                offset,
                value: if line.trim_ascii().is_empty() {
                    None
                } else {
                    Some(&line)
                },
            })?;
        }
        Ok(())
    }
}

/// Returns the digest of the body that an envelope refers to, if any.
///
/// # Errors
/// Returns an error if the envelope cannot be decoded. It may then refer to any body.
pub(crate) fn referenced_body(value: &[u8]) -> Result<Option<Digest>, Fault> {
    match Envelope::decode(value)?.content {
        Content::Claim(claim) => Ok(Some(claim.digest)),
        Content::Inline(_) | Content::Deleted => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_digest_in_a_damaged_record_counts_as_a_reference() {
        let a = Digest::of(b"a");
        let b = Digest::of(b"b");
        let damaged = format!(
            "{{\"body_sha256\":\"{a}\",\"body_key\":\"geom/{}/{b}.json\",\"cut",
            b.shard()
        );
        assert!(referenced_body(damaged.as_bytes()).is_err());
        let found: Vec<_> = Digest::lookalikes(damaged.as_bytes()).collect();
        assert!(found.contains(&a) && found.contains(&b), "{found:?}");
    }
}
