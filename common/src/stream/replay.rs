//! Position in a topic where a replay starts.

use std::collections::BTreeMap;

use crate::{Fault, Timestamp};

/// Position in a topic where a replay starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayFrom {
    /// The first available record.
    Start,
    /// The first record of each partition with this timestamp or a later one.
    Time(Timestamp),
    /// These offsets by partition. Other partitions start at their end.
    Offsets(BTreeMap<i32, i64>),
}

impl ReplayFrom {
    /// Parses offsets in the format of `kafka-consumer-groups --reset-offsets --export`: one
    /// `topic,partition,offset` or `partition,offset` per line. Ignores empty lines and lines that
    /// begin with `#`.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`]: names the invalid line.
    pub fn read_offsets(text: &str, topic: &str) -> Result<Self, Fault> {
        let mut offsets = BTreeMap::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }

            let invalid = |what: &str| {
                Fault::configuration(message!(
                    "cannot parse line {number} of the offsets, {line:?}: {what}"
                ))
            };
            let words: Vec<&str> = line
                .split(',')
                .map(|word| word.trim().trim_matches('"'))
                .collect();
            let (line_topic, partition, offset) = match words[..] {
                [line_topic, partition, offset] => (line_topic, partition, offset),
                [partition, offset] => (topic, partition, offset),
                _ => {
                    return Err(invalid(
                        "expected topic,partition,offset or partition,offset",
                    ));
                }
            };

            if line_topic != topic {
                return Err(invalid(&format!(
                    "it belongs to another topic than {topic}"
                )));
            }
            let (Ok(partition), Ok(offset)) = (partition.parse(), offset.parse()) else {
                return Err(invalid("partition and offset must be numbers"));
            };
            if offsets.insert(partition, offset).is_some() {
                return Err(invalid("the partition is listed twice"));
            }
        }

        if offsets.is_empty() {
            return Err(Fault::configuration(
                "cannot replay: no offsets; expected one topic,partition,offset per line",
            ));
        }
        Ok(Self::Offsets(offsets))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<ReplayFrom, Fault> {
        ReplayFrom::read_offsets(text, "t")
    }

    #[test]
    fn offsets_are_read_as_kafka_exports_them() {
        let expected = ReplayFrom::Offsets([(0, 5), (2, 7)].into());
        assert_eq!(read("t,0,5\n\n# by hand\n2, 7\n").unwrap(), expected);
        assert_eq!(read("\"t\",0,5\n\"t\",2,7").unwrap(), expected);
        for (text, words) in [
            ("other,0,5", "another topic"),
            ("0,5\n0,6", "line 2"),
            ("0", "expected"),
            ("a,b", "numbers"),
            ("", "no offsets"),
        ] {
            assert!(
                read(text).unwrap_err().to_string().contains(words),
                "{text}"
            );
        }
    }
}
