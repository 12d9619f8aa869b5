//! Manifest of a release.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{
    Digest, Fault, FaultKind, Setting, Timestamp,
    schema::SchemaColumn,
    values::{BinaryText, Column, Spelling},
};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_geometry::system::{ReferenceSystem, WGS_84};
use geoclaim_shard::plumbing::MANIFEST_BYTES;
use geoclaim_table::{
    RowDigest, Rows, TableShape,
    description::{self, About, TableDescription},
};
use serde::{Deserialize, Serialize};

use super::{
    links::Ancestors,
    rules::{DatasetRules, InputRules},
};

/// Version of the manifest and its files.
const FORMAT: u32 = 2;

/// Version of the pointer. It stays, so that an earlier program reaches the manifest, and asks for an upgrade.
const POINTER_FORMAT: u32 = 1;

/// Number of checksums. They are short enough for any reader of JSON.
const CHECKSUMS: u64 = 1 << 53;

/// Description of a release. Other files are named by their SHA-256.
///
/// In a file of format 1, the members of its only table stand beside these.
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
    #[serde(default, skip_serializing_if = "Ancestors::is_empty")]
    pub(crate) ancestors: Ancestors,
    /// Time of writing, in milliseconds since 1970.
    pub(crate) written_ms: i64,
    /// Date that the publisher has given, in the same unit. Retention ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) date_ms: Option<i64>,
    pub(crate) message: String,
    #[serde(default, skip_serializing_if = "About::is_empty")]
    pub(crate) about: About,
    #[serde(
        rename = "dataset_rules",
        default,
        skip_serializing_if = "DatasetRules::is_empty"
    )]
    pub(crate) rules: DatasetRules,
    /// At least one. Each has another name.
    #[serde(default)]
    pub(crate) tables: Vec<ReleasedTable>,
}

/// A table of a release.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReleasedTable {
    /// Whether its parts have envelopes instead of typed columns.
    #[serde(skip)]
    pub(crate) is_format_1: bool,
    /// Empty if the whole input is this table. It then goes by the name of its dataset.
    #[serde(default)]
    pub(crate) name: String,
    pub(crate) schema: TableShape,
    /// File with its descriptions, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) description: Option<String>,
    /// Whether a rollback or a sweep has taken its rows from a release of format 1.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_from_format_1: bool,
    pub(crate) rules: InputRules,
    pub(crate) tally: ReleaseTally,
    /// Tally of the same features in a release of format 1, which a topic may have noted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) earlier_tally: Option<ReleaseTally>,
    /// Whether the boxes of its rows and parts are in its own CRS, which cannot be transformed to WGS 84.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_own_boxes: bool,
    /// Box around all features in WGS 84, unless the table has its own boxes.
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Base {
    /// Number of that release.
    pub(crate) number: u64,
    /// List of the parts, in spatial order.
    pub(crate) parts: String,
    /// List of the parts of the index, in the order of the ids.
    pub(crate) index: String,
}

/// The rows that lead from one release to the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeSet {
    /// Number of the later release.
    pub(crate) number: u64,
    /// What the table was before: its [version](ReleasedTable::version), or without one the manifest of the earlier release.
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

/// Returns the text of a pointer.
pub(crate) fn encode_pointer(content: &impl Serialize) -> Vec<u8> {
    let format = POINTER_FORMAT;
    serde_json::to_vec(&Versioned { format, content }).unwrap_or_default()
}

fn needs_upgrade(cause: &str) -> Fault {
    Fault::configuration(message!(
        "cannot read the dataset: {cause}; hint: upgrade geoclaim"
    ))
}

/// Returns the format of a pointer or a manifest, if this program reads it.
fn format_of(text: &[u8], damaged: impl Fn(&dyn std::fmt::Display) -> Fault) -> Result<u32, Fault> {
    #[derive(Deserialize)]
    struct Version {
        format: u32,
    }

    let Version { format } = serde_json::from_slice(text)
        .map_err(|why| damaged(&format_args!("it is no file of a release ({why})")))?;
    if !(1..=FORMAT).contains(&format) {
        return Err(needs_upgrade(&format!(
            "it has format {format}, and this geoclaim reads formats up to {FORMAT}"
        )));
    }
    Ok(format)
}

/// Reads a pointer or a manifest. `damaged` makes the fault for a cause.
pub(crate) fn decode<T: serde::de::DeserializeOwned>(
    text: &[u8],
    damaged: impl Fn(&dyn std::fmt::Display) -> Fault,
) -> Result<T, Fault> {
    format_of(text, &damaged)?;
    serde_json::from_slice(text).map_err(|why| damaged(&why))
}

/// Returns how GeoJSON has the values of a table.
pub(crate) fn spelling_of(schema: &TableShape) -> Spelling {
    match schema.binary {
        BinaryText::Base64 => Spelling::Plain,
        BinaryText::Hexadecimal => Spelling::Layer,
    }
}

impl Release {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let stored = Versioned {
            format: FORMAT,
            content: self,
        };
        serde_json::to_vec(&stored).unwrap_or_default()
    }

    /// Parses and validates a manifest of any supported format. `digest` is that of `text`, and
    /// `damaged` makes the fault for a cause.
    pub(crate) fn decode(
        text: &[u8],
        digest: String,
        damaged: impl Fn(&dyn std::fmt::Display) -> Fault,
    ) -> Result<Self, Fault> {
        let format = format_of(text, &damaged)?;
        let mut release: Self = serde_json::from_slice(text).map_err(|why| damaged(&why))?;
        release.digest = digest;
        if format == 1 {
            // The members of its only table are at the top level, so the text is parsed again.
            release.tables = vec![ReleasedTable {
                is_format_1: true,
                ..decode(text, &damaged)?
            }];
        }

        let names: BTreeSet<&str> = release.tables.iter().map(|table| &*table.name).collect();
        if names.is_empty() {
            return Err(damaged(&"it has no table"));
        }
        // Names must be unique, and only the single table of a dataset may lack one.
        if names.len() < release.tables.len() || (names.len() > 1 && names.contains("")) {
            return Err(damaged(&"its tables lack names of their own"));
        }
        let mut columns = release
            .tables
            .iter()
            .flat_map(|table| table.columns().to_vec());
        if let Some(column) = columns.find(|column| !column.kind.is_valid()) {
            return Err(damaged(&format_args!(
                "the type of the column {:?} is impossible",
                column.name
            )));
        }

        Ok(release)
    }

    /// Returns the date that readers see and search by: the given one, or else the time of writing.
    pub(crate) fn date(&self) -> Timestamp {
        Timestamp::from_millis(self.date_ms.unwrap_or(self.written_ms))
    }

    /// Returns the table of a dataset that has only one, as each one with a topic has.
    pub(crate) fn first_table(&self) -> &ReleasedTable {
        &self.tables[0]
    }

    pub(crate) fn table(&self, name: &str) -> Option<&ReleasedTable> {
        self.tables.iter().find(|table| table.name == name)
    }

    /// Returns whether the next release is the first one in the present format.
    pub(crate) fn is_before_upgrade(&self) -> bool {
        self.first_table().is_format_1
    }

    pub(crate) fn has_names(&self) -> bool {
        !self.first_table().name.is_empty()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.tables.iter().map(|table| table.name.clone()).collect()
    }

    /// Returns one of its tables as the [parent](ChangeSet::parent) of the next change set.
    pub(crate) fn parent<'a>(&self, table: &'a ReleasedTable) -> (&'a ReleasedTable, String) {
        (
            table,
            table.version().unwrap_or_else(|| self.digest.clone()),
        )
    }

    /// Returns the line with which the description of a layer names this release.
    pub(crate) fn stamp(&self, dataset: &str) -> String {
        description::stamp(dataset, self.number, &self.date().to_rfc3339())
    }
}

impl ReleasedTable {
    /// Returns its name as a field of the log, which leaves out `None`.
    pub(crate) fn logged_name(&self) -> Option<&str> {
        Some(&*self.name).filter(|name| !name.is_empty())
    }

    /// Creates a table without features and files.
    pub(crate) fn new(schema: TableShape, rules: InputRules) -> Self {
        Self {
            is_format_1: false,
            has_own_boxes: schema.system.check_transformable().is_err(),
            name: String::new(),
            schema,
            description: None,
            is_from_format_1: false,
            rules,
            tally: ReleaseTally::default(),
            earlier_tally: None,
            extent: None,
            body_bytes: 0,
            counts: ReleaseCounts::default(),
            base: Base::default(),
            changes: Vec::new(),
        }
    }

    /// Returns the columns with the types that its rows have. Format 1 has not recorded the units of times.
    pub(crate) fn columns(&self) -> Arc<[Column]> {
        let typed = if self.is_format_1 {
            SchemaColumn::loosely_typed
        } else {
            SchemaColumn::typed
        };
        self.schema.columns.iter().map(typed).collect()
    }

    /// Returns a table of the present format with the same schema and rules, and without features
    /// and files.
    pub(crate) fn upgraded(&self) -> Self {
        let mut table = Self::new(self.schema.clone(), self.rules.clone());
        table.schema.columns = self
            .columns()
            .iter()
            .cloned()
            .map(SchemaColumn::of)
            .collect();
        for (column, original) in table.schema.columns.iter_mut().zip(&self.schema.columns) {
            column.is_padded = original.is_padded;
        }

        table.name.clone_from(&self.name);
        table.description.clone_from(&self.description);
        table.has_own_boxes = self.has_own_boxes;
        table.is_from_format_1 = self.has_values_of_format_1();
        table
    }

    /// Returns the table for a later release that leaves it alone.
    pub(crate) fn unchanged(&self) -> Self {
        Self {
            counts: ReleaseCounts::default(),
            ..self.clone()
        }
    }

    /// Allows multipart geometries in the schema `result` if reprojection can cut features at the
    /// antimeridian: on the way to WGS 84, or, for a table that reaches a pole, from a projected
    /// CRS to any geographic one.
    pub(crate) fn allow_multipart_for_cuts(&self, result: &mut TableShape) {
        let spans_all_longitudes = self
            .extent
            .is_some_and(|[west, _, east, _]| east - west == 360.0);
        let reaches_pole = self
            .extent
            .is_some_and(|[_, south, _, north]| south == -90.0 || north == 90.0);
        let crs = &self.schema.system;
        if (spans_all_longitudes && result.system.epsg == WGS_84 && crs.epsg != WGS_84)
            || (spans_all_longitudes
                && reaches_pole
                && crs.is_projected()
                && !result.system.is_projected())
        {
            result.allow_parts();
        }
    }

    /// Returns `areas` in the CRS of this table's boxes; `None` if no spatial filter applies.
    pub(crate) fn areas_for(
        &self,
        areas: Option<&Arc<AreaSet>>,
    ) -> Result<Option<Arc<AreaSet>>, Fault> {
        if self.schema.lacks_geometry {
            return Ok(None);
        }
        areas
            .map(|areas| areas.for_table(&self.schema.system, self.has_own_boxes))
            .transpose()
    }

    /// Returns whether its digests and claims compare with those of another table.
    #[cfg(feature = "parquet")]
    pub(crate) fn has_format_of(&self, other: &Self) -> bool {
        self.is_format_1 == other.is_format_1
    }

    /// Returns whether its format records less than that of another table. The values of that one
    /// must then be compared in the terms of this one.
    #[cfg(feature = "parquet")]
    pub(crate) fn records_less_than(&self, other: &Self) -> bool {
        self.is_format_1 && !other.is_format_1
    }

    /// Returns whether the body of a large feature has its values, and not only its geometry.
    pub(crate) fn has_values_in_bodies(&self) -> bool {
        self.is_format_1
    }

    /// Returns whether it has an index with the digests and the bounding boxes of typed rows.
    pub(crate) fn has_row_index(&self) -> bool {
        !self.is_format_1
    }

    /// Returns whether its rows have only what format 1 could record.
    pub(crate) fn has_values_of_format_1(&self) -> bool {
        self.is_format_1 || self.is_from_format_1
    }

    /// Returns whether it has the same schema and input rules as `other`, as far as its format
    /// records them. The name of the geometry column and the column widths count only
    /// `with_details`, because they vary from format to format.
    pub(crate) fn describes(&self, other: &Self, with_details: bool) -> bool {
        let is_same = if self.has_values_of_format_1() {
            let mut recorded = other.schema.of_copy().straight();
            recorded.system = ReferenceSystem::of_code(recorded.system.epsg);
            // Format 1 has ignored empty geometries and arcs for the type and the heights.
            if recorded.geometry_type.is_none() || !other.schema.is_straight() {
                recorded
                    .geometry_type
                    .clone_from(&self.schema.geometry_type);
                recorded.heights = self.schema.heights;
            }
            self.schema.of_copy() == recorded
        } else if with_details {
            self.schema == other.schema
        } else {
            self.schema.without_details() == other.schema.without_details()
        };
        is_same && self.rules.is_like(&other.rules)
    }

    /// Returns the tally that its features have had in format 1, if they have not changed since.
    pub(crate) fn tally_of_format_1(&self) -> Option<ReleaseTally> {
        if self.is_format_1 {
            Some(self.tally)
        } else {
            self.earlier_tally
        }
    }

    /// Returns whether its features are those with this tally.
    pub(crate) fn has_tally(&self, tally: Option<ReleaseTally>) -> bool {
        tally.is_some_and(|tally| tally == self.tally || Some(tally) == self.earlier_tally)
    }

    /// Returns a digest that changes with the files of a named table. Such a table gets no change set from a release
    /// that leaves it alone.
    pub(crate) fn version(&self) -> Option<String> {
        let sets = self.since_base().iter().map(|set| &*set.parts);
        let lists: String = std::iter::once(&*self.base.parts).chain(sets).collect();
        (!self.name.is_empty()).then(|| Digest::of(lists.as_bytes()).to_string())
    }

    /// Sets the digest of the table's description file, and returns the text to store there; `None`
    /// if the description is empty.
    pub(crate) fn describe(
        &mut self,
        description: &TableDescription,
    ) -> Result<Option<Vec<u8>>, Fault> {
        let text =
            (!description.is_empty()).then(|| serde_json::to_vec(description).unwrap_or_default());
        if text
            .as_ref()
            .is_some_and(|text| text.len() as u64 > MANIFEST_BYTES)
        {
            return Err(Fault::malformed(message!(
                "cannot push the descriptions of a table: they have more than {MANIFEST_BYTES} bytes; hint: remove its largest styles"
            )));
        }
        self.description = text.as_ref().map(|text| Digest::of(text).to_string());
        Ok(text)
    }

    /// Returns the change sets that lead from the version `earlier` to the present version `now`,
    /// or `None` if it does not list them. Both are named as in [`ChangeSet::parent`].
    pub(crate) fn since(&self, earlier: &str, now: &str) -> Option<&[ChangeSet]> {
        if earlier == now {
            return Some(&[]);
        }
        let first = self.changes.iter().rposition(|set| set.parent == earlier)?;
        Some(&self.changes[first..])
    }

    /// Returns the change sets after the base.
    pub(crate) fn since_base(&self) -> &[ChangeSet] {
        let first = self
            .changes
            .partition_point(|set| set.number <= self.base.number);
        &self.changes[first..]
    }
}

impl ReleaseTally {
    /// Returns the tally of the rows that have a digest.
    pub(crate) fn of(rows: &Rows) -> Self {
        let mut tally = Self::default();
        for digest in (0..rows.len()).filter_map(|row| rows.digest(row)) {
            tally.add(digest);
        }
        tally
    }

    pub(crate) fn add(&mut self, digest: RowDigest) {
        let checksum = u64::from_le_bytes(std::array::from_fn(|index| digest[index]));
        self.merge(Self {
            features: 1,
            checksum,
        });
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.features += other.features;
        self.checksum = self.checksum.wrapping_add(other.checksum) % CHECKSUMS;
    }

    /// Checks that the rows of a release add up to what its manifest says.
    pub(crate) fn check(self, expected: Self) -> Result<(), Fault> {
        if self == expected {
            return Ok(());
        }
        let detail = message!(
            "cannot read the release: its parts have {} features, and differ from the {} of its manifest; hint: let the publisher push all features again",
            self.features,
            expected.features
        );
        Err(Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend))
    }
}

impl ReleaseCounts {
    pub(crate) fn sum(self) -> u64 {
        self.added + self.changed + self.deleted
    }
}
