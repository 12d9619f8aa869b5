//! Status of a table, a change of it, and the result of that.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{Fault, Spool, values::Cell};
use geoclaim_consumer::sink::RowDifference;
use geoclaim_geometry::wkb;
use geoclaim_table::{RowDigest, Rows, TableKey, TableShape};
use serde::{Deserialize, Serialize};

use super::{
    described::{LayerDescription, WrittenDescriptions},
    ownership::{LayerLineage, OwnOutcome},
};

/// Number of features of each kind that a comparison names.
const EXAMPLES: u64 = 100;

/// The name of a column, its actual type and its expected type. A missing column has no actual
/// type, and an obsolete one no expected type.
pub type ColumnDifference = (String, Option<String>, Option<String>);

/// Where the ids of a table come from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdOrigin {
    /// Text that differs between datasets, and between their rules for ids.
    pub rule: String,
    /// Property that the rule names.
    pub property: Option<String>,
}

impl IdOrigin {
    /// Returns the name that the ids have in the source.
    pub fn column<'a>(&'a self, shape: &'a TableShape) -> Option<&'a str> {
        self.property.as_deref().or(match &shape.key {
            TableKey::Column(name) => Some(name),
            TableKey::Whole(name) => name.as_deref(),
            TableKey::Text => None,
        })
    }
}

/// What a table says about itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableStatus {
    /// Name of the layer.
    pub layer: String,
    /// Text of the last writer.
    pub note: String,
    /// Shape that the last writer has given it.
    pub shape: TableShape,
    /// Text that changes when the table or its bookkeeping is replaced.
    pub(crate) identity: String,
    /// The descriptions that it has written.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) described: WrittenDescriptions,
    /// Whether both are still those of the last writer, and the table has all its columns.
    #[serde(skip)]
    pub is_intact: bool,
    /// Whether its triggers have seen somebody else write to the publisher's columns.
    #[serde(skip)]
    pub is_edited: bool,
    /// Whether it has these triggers.
    #[serde(skip)]
    pub is_watched: bool,
    /// Whether values of the user wait for a constraint to accept them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_rejected_values: bool,
    /// Whether the user has added a column.
    #[serde(skip)]
    pub has_own_columns: bool,
    /// Whether no table has the name of the layer.
    #[serde(skip)]
    pub is_missing: bool,
    /// Name that the user has given to that table, without its schema.
    #[serde(skip)]
    pub given_name: Option<String>,
    /// The CRS that someone has declared for the layer instead of that of its shape.
    #[serde(skip)]
    pub(crate) other_crs: Option<String>,
}

/// A feature, or its absence.
#[derive(Debug)]
pub struct TableRow {
    /// Id of the feature.
    pub id: String,
    /// Digest of its content; `None` if the table must not have the feature.
    pub digest: Option<i64>,
    /// West, south, east and north of the geometry.
    pub bounds: Option<[f64; 4]>,
    /// The batch that has its values, and its row index in that batch.
    position: (Arc<Rows>, usize),
}

impl TableRow {
    /// Returns the rows of some batches. `salt` enters their digests.
    pub fn all<'a>(
        batches: impl Iterator<Item = Result<Rows, Fault>> + 'a,
        salt: i64,
    ) -> TableRows<'a> {
        Box::new(batches.flat_map(move |batch| {
            let (batch, fault) = match batch {
                Ok(batch) => (Some(Arc::new(batch)), None),
                Err(fault) => (None, Some(Err(fault))),
            };
            batch
                .into_iter()
                .flat_map(move |batch| {
                    (0..batch.len()).map(move |row| Ok(Self::new(&batch, row, salt)))
                })
                .chain(fault)
        }))
    }

    fn new(rows: &Arc<Rows>, row: usize, salt: i64) -> Self {
        Self {
            id: rows.id(row).to_owned(),
            digest: rows
                .digest(row)
                .map(|digest| Self::short_digest(digest) ^ salt),
            bounds: rows.geometry(row).and_then(wkb::bounds).flatten(),
            position: (Arc::clone(rows), row),
        }
    }

    /// Returns the part of a digest that a table keeps.
    pub fn short_digest(digest: RowDigest) -> i64 {
        i64::from_le_bytes(std::array::from_fn(|index| digest[index]))
    }

    /// Returns its geometry as little-endian ISO WKB.
    pub(crate) fn wkb(&self) -> Option<&[u8]> {
        self.position.0.geometry(self.position.1)
    }

    /// Returns its values for the columns of the source.
    pub(super) fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        let (rows, row) = &self.position;
        (0..rows.columns.len()).map(|index| rows.cell(index, *row))
    }
}

/// Rows in any order, each id once.
pub type TableRows<'a> = Box<dyn Iterator<Item = Result<TableRow, Fault>> + 'a>;

/// What the rows of a change stand for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowScope {
    /// All other rows stay. The table must be intact, and keep its shape.
    Changes,
    /// All other rows go.
    Whole,
    /// The table is only compared with all rows.
    Check,
}

/// Change of a table.
pub struct TableChange<'a> {
    /// Note that the table had when the change was made; `None` for a new table.
    pub expected: Option<&'a str>,
    /// New note; `None` for a table without bookkeeping.
    pub note: Option<&'a str>,
    /// Shape that the table must have.
    pub shape: &'a TableShape,
    /// Where the ids of the table come from.
    pub ids_before: &'a IdOrigin,
    /// Where the ids of the rows come from.
    pub ids: &'a IdOrigin,
    /// How its features relate to those that the copy has had.
    pub lineage: &'a LayerLineage,
    /// What the rows stand for.
    pub scope: RowScope,
    /// Whether the values that differ from all rows are set aside as manual edits.
    pub keeps_edits: bool,
    /// Returns whether the publisher withholds a column.
    pub is_withheld: &'a (dyn Fn(&str) -> bool + Sync),
    /// Returns the rows, each time it is called.
    pub rows: &'a (dyn Fn() -> TableRows<'a> + Sync),
    /// Their number.
    pub row_count: u64,
    /// Number of those without a digest.
    pub departure_count: u64,
    /// What explains the table.
    pub description: LayerDescription<'a>,
    /// Whether the bookkeeping of a GeoPackage gets names that GDAL never lists.
    pub hides_bookkeeping: bool,
    /// Place for temporary files.
    pub spool: &'a Spool,
    /// Is told again and again who keeps the table locked. An error ends the wait.
    pub on_wait: &'a (dyn Fn(&str) -> Result<(), Fault> + Sync),
}

/// How a table has differed from the rows of a change.
#[derive(Clone, Debug, Default)]
pub struct TableDifferences {
    /// Rows that were right.
    pub equal: u64,
    /// Rows that it lacked.
    pub missing: u64,
    /// Rows with other values.
    pub different: u64,
    /// Rows that it must not have.
    pub extra: u64,
    /// Some of their ids. Only a check has them, and the fields below.
    pub examples: BTreeMap<String, RowDifference>,
    /// Columns of the source that are wrong.
    pub columns: Vec<ColumnDifference>,
    /// Columns that the user has added.
    pub own_columns: Vec<String>,
    /// What is wrong with the spatial index.
    pub index_flaw: Option<String>,
    /// After a write, a sentence for each description that the table has not got.
    pub remarks: Vec<String>,
    /// After a write, what has become of the user's own values.
    pub own: OwnOutcome,
}

impl TableDifferences {
    fn count_of(&mut self, difference: RowDifference) -> &mut u64 {
        match difference {
            RowDifference::Missing => &mut self.missing,
            RowDifference::Extra => &mut self.extra,
            _ => &mut self.different,
        }
    }

    pub(crate) fn add(&mut self, id: &str, difference: RowDifference) {
        let count = self.count_of(difference);
        *count += 1;
        if *count <= EXAMPLES {
            self.examples.insert(id.to_owned(), difference);
        }
    }
}

impl TableChange<'_> {
    /// Returns whether the change was made for a table with this status.
    pub(crate) fn applies_to(&self, status: Option<&TableStatus>) -> bool {
        if status.map(|status| &*status.note) != self.expected {
            return false;
        }
        let has_new_edits = status.is_some_and(|status| status.is_edited) && !self.keeps_edits;
        if has_new_edits && self.scope != RowScope::Check {
            return false;
        }
        if self.scope != RowScope::Changes {
            return true;
        }
        status.is_some_and(|status| {
            status.is_intact && status.shape == *self.shape && self.ids_before == self.ids
        })
    }

    /// Returns whether the change leaves all rows of a table with this status alone.
    pub(crate) fn is_idle(&self, status: &TableStatus) -> bool {
        self.scope == RowScope::Changes && self.row_count == 0 && !status.has_rejected_values
    }

    /// Returns the JSON of the table's status after the change; `None` for a table without
    /// bookkeeping.
    pub(crate) fn status(
        &self,
        layer: &str,
        identity: String,
        described: WrittenDescriptions,
    ) -> Option<String> {
        let status = TableStatus {
            layer: layer.to_owned(),
            note: self.note?.to_owned(),
            shape: self.shape.clone(),
            identity,
            described,
            is_intact: true,
            is_edited: false,
            is_watched: true,
            has_rejected_values: false,
            has_own_columns: false,
            is_missing: false,
            given_name: None,
            other_crs: None,
        };
        serde_json::to_string(&status).ok()
    }
}

impl TableStatus {
    /// Returns whether only a comparison of all rows can show that nobody has edited the table.
    pub fn may_be_edited(&self) -> bool {
        self.is_edited || !self.is_watched || !(self.is_intact || self.is_missing)
    }

    /// Returns the difference of the geometry column, if someone has declared another CRS for it.
    pub(crate) fn crs_difference(&self, geometry: &str) -> Option<ColumnDifference> {
        let actual = format!("geometry in {}", self.other_crs.as_ref()?);
        let expected = format!("geometry in {}", self.shape.system);
        Some((geometry.to_owned(), Some(actual), Some(expected)))
    }

    /// Returns the remark for a write that has undone such a change of the CRS.
    pub(crate) fn crs_remark(&self) -> Option<String> {
        let other = self.other_crs.as_ref()?;
        Some(format!(
            "its CRS was changed to {other}, which this pull undoes; to get other coordinates, choose their CRS in a pull"
        ))
    }

    /// Parses the text of a status. `table` names its bookkeeping table in the error.
    pub(crate) fn parse(table: &str, text: Option<&str>) -> Result<Self, Fault> {
        serde_json::from_str(text.unwrap_or_default()).map_err(|why| {
            let detail = message!(
                "cannot read the table {table}: {why}; hint: upgrade geoclaim, or drop this table and its layer, and pull again"
            );
            Fault::malformed(detail)
        })
    }
}
