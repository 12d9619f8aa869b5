//! Manifest of a release.

use geoclaim_common::{Fault, digest::Digester};
use geoclaim_consumer::sink::table::TableShape;
use geoclaim_producer::IdRule;
use serde::{Deserialize, Serialize};

use super::super::{FeatureRow, digests::shortened};

/// Version of the pointer, the manifest and its files.
pub(super) const FORMAT: u32 = 1;

/// Number of checksums. They are short enough for any reader of JSON.
const CHECKSUMS: u64 = 1 << 53;

/// Description of a release. Other files are named by their SHA-256.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Release {
    /// SHA-256 of the manifest itself. Unlike the number, it does not repeat after a restore.
    #[serde(skip)]
    pub(crate) digest: String,
    /// Random id, which stays when the store is moved.
    pub(crate) dataset: String,
    pub(crate) number: u64,
    /// Manifest of the release before.
    pub(crate) parent: Option<String>,
    /// Time of writing, in milliseconds since 1970.
    pub(crate) written_ms: i64,
    pub(crate) message: String,
    pub(crate) schema: TableShape,
    pub(crate) rules: InputRules,
    pub(crate) tally: ReleaseTally,
    /// Box around all features, in WGS 84.
    pub(crate) extent: Option<[f64; 4]>,
    /// Length of the large bodies, before compression.
    #[serde(default)]
    pub(crate) body_bytes: u64,
    pub(crate) counts: ReleaseCounts,
    pub(crate) base: Base,
    /// The last change sets without a gap, the oldest first. Those up to the base are only a shorter
    /// way for a copy, and a sweep can have deleted them.
    pub(crate) changes: Vec<ChangeSet>,
}

/// How the input is read, unless a later push says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct InputRules {
    /// `member`, `index`, `content`, or `property:NAME`.
    pub(crate) id: String,
    pub(crate) kept: Option<Vec<String>>,
    pub(crate) dropped: Vec<String>,
    /// Box outside which no features are taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bbox: Option<[f64; 4]>,
    /// Whether the rows that row-level security shows count as the whole table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) accepts_row_security: bool,
}

/// Number of features, and a checksum of their ids and values that ignores their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReleaseTally {
    pub(crate) features: u64,
    checksum: u64,
}

/// How a release differs from the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReleaseCounts {
    pub(crate) added: u64,
    pub(crate) changed: u64,
    pub(crate) deleted: u64,
}

/// All features of one release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Base {
    /// Number of that release.
    pub(crate) number: u64,
    /// List of the parts with envelopes, in spatial order.
    pub(crate) parts: String,
    /// List of the parts without them, in the order of the ids.
    pub(crate) index: String,
}

/// The rows that lead from one release to the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeSet {
    /// Number of the later release.
    pub(crate) number: u64,
    /// Manifest of the earlier one.
    pub(crate) parent: String,
    /// List of the parts, in spatial order.
    pub(crate) parts: String,
    pub(crate) rows: u64,
}

/// A file with the version of its format.
#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    #[serde(flatten)]
    content: T,
}

/// Returns the text of a pointer or a manifest.
pub(super) fn encode(content: &impl Serialize) -> Vec<u8> {
    let format = FORMAT;
    serde_json::to_vec(&Versioned { format, content }).unwrap_or_default()
}

/// Reads a pointer or a manifest. `damaged` makes the fault for a cause.
pub(super) fn decode<T: serde::de::DeserializeOwned>(
    text: &[u8],
    damaged: impl Fn(&dyn std::fmt::Display) -> Fault,
) -> Result<T, Fault> {
    #[derive(Deserialize)]
    struct Version {
        format: u32,
    }
    match serde_json::from_slice(text)
        .map_err(|why| damaged(&format_args!("it is no file of a release ({why})")))?
    {
        Version { format: FORMAT } => serde_json::from_slice(text).map_err(|why| damaged(&why)),
        Version { format } => Err(Fault::configuration(format!(
            "cannot read the dataset: it has format {format}, and this geoclaim reads format {FORMAT}; upgrade geoclaim"
        ))),
    }
}

impl Release {
    /// Returns the change sets after the base.
    pub(crate) fn since_base(&self) -> &[ChangeSet] {
        &self.changes[self
            .changes
            .partition_point(|it| it.number <= self.base.number)..]
    }

    /// Returns the change sets after an earlier release, if the manifest has them.
    pub(crate) fn since(&self, digest: &str) -> Option<&[ChangeSet]> {
        let first = self.changes.iter().position(|it| it.parent == digest);
        first
            .map(|at| &self.changes[at..])
            .or((self.digest == digest).then_some(&[]))
    }
}

impl InputRules {
    pub(crate) fn id_rule(&self) -> IdRule {
        match (&*self.id, self.id.strip_prefix("property:")) {
            (_, Some(name)) => IdRule::Property(name.to_owned()),
            ("index", _) => IdRule::Index,
            ("content", _) => IdRule::Content,
            _ => IdRule::Member,
        }
    }

    pub(crate) fn set_id_rule(&mut self, rule: &IdRule) {
        self.id = match rule {
            IdRule::Property(name) => format!("property:{name}"),
            IdRule::Index => "index".to_owned(),
            IdRule::Content => "content".to_owned(),
            _ => "member".to_owned(),
        };
    }
}

impl ReleaseTally {
    pub(crate) fn add(&mut self, row: &FeatureRow) {
        let values = row.entry.values.unwrap_or(0).to_le_bytes();
        let mut digester = Digester::default();
        digester.update(row.entry.feature_id.as_bytes());
        digester.update(&values);
        let number = i64::from_le_bytes(shortened(digester.finish()));
        self.merge(Self {
            features: 1,
            checksum: number.cast_unsigned(),
        });
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.features += other.features;
        self.checksum = self.checksum.wrapping_add(other.checksum) % CHECKSUMS;
    }

    /// Returns the tally of the features that remain without some of them.
    pub(crate) fn without(self, some: Self) -> Self {
        Self {
            features: self.features - some.features,
            checksum: self.checksum.wrapping_sub(some.checksum) % CHECKSUMS,
        }
    }
}

impl ReleaseCounts {
    pub(crate) fn sum(self) -> u64 {
        self.added + self.changed + self.deleted
    }
}
