//! Manifest: the file that makes a snapshot count, and lists its parts.

use std::collections::BTreeMap;

use geoclaim_common::{Digest, Fault, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    Connection,
    topics::{LastRecords, LogSpan, blocking},
};

/// Version of the manifest and its parts.
const FORMAT: u32 = 1;

/// Description of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Manifest {
    /// The snapshot with the highest number is current.
    pub number: u64,
    /// Id of the topic to which the offsets belong.
    pub topic_id: String,
    /// Offset of the first record of each partition that the snapshot does not have.
    pub offsets: BTreeMap<i32, i64>,
    /// Identifies the log that the snapshot was made from. Older snapshots lack it.
    #[serde(default)]
    pub(crate) last_records: LastRecords,
    /// For each partition, the offset after the last deletion that the index has forgotten.
    #[serde(default)]
    pub(crate) forgotten: BTreeMap<i32, i64>,
    /// Whether no record before these offsets is missing.
    pub complete: bool,
    /// Random number that changes whenever the records of the log do not lead from the snapshot
    /// before to this one. It is 0 until then.
    pub(crate) epoch: u64,
    /// The epoch before partitions were added, if nothing else has changed it since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) epoch_before_partitions: Option<u64>,
    /// Time of writing, in milliseconds since 1970.
    pub written_ms: i64,
    /// Time of the latest generated event id, if the clock of its publisher was ahead of `written_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) latest_ms: Option<i64>,
    /// Size of all envelopes.
    pub(crate) envelope_bytes: u64,
    /// Stored size of the bodies that they refer to. Older snapshots lack it.
    #[serde(default)]
    pub(crate) body_bytes: u64,
    /// Parts with the envelopes, in spatial order.
    pub parts: Vec<PartFile>,
    /// Whether the index has the digests of values. Older snapshots lack them.
    #[serde(default)]
    pub(crate) has_values: bool,
    /// Parts with all ids, also of deleted features, in their order.
    pub index: Vec<PartFile>,
}

/// File of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PartFile {
    /// Key in the store, below the folder of the manifest. It is empty in a release, whose files are
    /// named by their digests.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// Number of rows.
    pub rows: u64,
    /// Size of the file.
    pub bytes: u64,
    /// Digest of the file, in hexadecimal.
    pub sha256: String,
    /// Box around all features; `None` if they have no geometry, and in the index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bbox: Option<[f64; 4]>,
    /// First id of a part of the index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_id: Option<String>,
    /// Whether a row of a release has a claim check. A sweep reads only such parts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_claims: bool,
}

impl PartFile {
    /// Begins the description of a part of an index.
    pub fn of_index(first_id: &str) -> Self {
        let first_id = Some(first_id.to_owned());
        Self {
            first_id,
            ..Self::default()
        }
    }
}

/// Content of the file. The digest is that of the text of `snapshot`.
#[derive(Serialize, Deserialize)]
struct ManifestFile<'a> {
    format: u32,
    sha256: String,
    #[serde(borrow)]
    snapshot: &'a serde_json::value::RawValue,
}

impl Manifest {
    /// Returns the number of features that exist.
    pub fn features(&self) -> u64 {
        self.parts.iter().map(|part| part.rows).sum()
    }

    /// Returns the size of all parts.
    pub(crate) fn bytes(&self) -> u64 {
        self.parts
            .iter()
            .chain(&self.index)
            .map(|part| part.bytes)
            .sum()
    }

    /// Returns the offset of a partition. One that was added later begins at 0.
    pub fn offset(&self, partition: i32) -> i64 {
        self.offsets.get(&partition).copied().unwrap_or(0)
    }

    /// Returns a time after which no event of the snapshot was generated.
    pub(crate) fn latest(&self) -> Timestamp {
        Timestamp::from_millis(self.latest_ms.unwrap_or(self.written_ms))
    }

    /// Returns the number of the part of the index that can have an id.
    pub(crate) fn index_part_of(&self, id: &str) -> usize {
        self.index
            .partition_point(|part| part.first_id.as_deref() <= Some(id))
            .saturating_sub(1)
    }

    /// Returns a text that no other snapshot has, although numbers can repeat. It is empty for the
    /// state with which a topic begins.
    pub(crate) fn identity(&self) -> String {
        match self.number {
            0 => String::new(),
            number => format!("{number}@{}", self.written_ms),
        }
    }

    /// Returns whether the snapshot names this topic, and its offsets fit.
    pub fn fits(&self, span: &LogSpan) -> bool {
        span.has_id(&self.topic_id) && span.reaches(&self.offsets)
    }

    /// Returns whether the snapshot was made from the records that the log has.
    pub async fn is_of(&self, connection: &Connection, span: &LogSpan) -> Result<bool, Fault> {
        if !self.fits(span) {
            return Ok(false);
        }

        let connection = connection.clone();
        let span = span.clone();
        let offsets = self.offsets.clone();
        let last_records = self.last_records.clone();
        blocking(move || {
            connection
                .place()
                .continues(connection.topic_name(), &span, &offsets, &last_records)
        })
        .await
    }

    pub(crate) fn encode(&self) -> serde_json::Result<Vec<u8>> {
        let snapshot = serde_json::value::to_raw_value(self)?;
        serde_json::to_vec(&ManifestFile {
            format: FORMAT,
            sha256: Digest::of(snapshot.get().as_bytes()).to_string(),
            snapshot: &snapshot,
        })
    }

    /// Reads the manifest `key`. `damaged` makes the fault for a cause.
    pub(crate) fn decode(
        key: &str,
        text: &[u8],
        damaged: impl Fn(&dyn std::fmt::Display) -> Fault,
    ) -> Result<Self, Fault> {
        let file: ManifestFile<'_> = serde_json::from_slice(text).map_err(|why| damaged(&why))?;
        if file.format != FORMAT {
            return Err(Fault::configuration(message!(
                "cannot read {key}: it has format {}, and this geoclaim reads format {FORMAT}; hint: upgrade geoclaim",
                file.format
            )));
        }
        if Digest::of(file.snapshot.get().as_bytes()).to_string() != file.sha256 {
            return Err(damaged(&"its digest is wrong"));
        }
        serde_json::from_str(file.snapshot.get()).map_err(|why| damaged(&why))
    }
}
