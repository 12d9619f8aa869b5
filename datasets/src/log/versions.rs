//! Compares the rows that one feature has in successive releases, by the rules of a diff.

use std::collections::BTreeSet;

use geoclaim_geometry::wkb::{self, ArcEdges};
use geoclaim_table::Rows;
use serde::Serialize;

use crate::{
    base::values::{FieldValue, ValueChange, ValueComparer, name_column},
    release::{GeometryClaim, Release, RowVersion, as_format_1},
};

/// What a release has done to a feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum VersionChange {
    /// The oldest kept release has the feature. What it had before is unknown.
    Present,
    /// The release before lacks the feature. It can have been deleted earlier.
    Added,
    /// A value or the geometry differs from that in the release before.
    Changed,
    /// The release lacks the feature, or its table.
    Deleted,
}

/// A feature in a release that has changed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FeatureVersion {
    /// Name of its table, if that has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Number of the release.
    pub release: u64,
    /// Date of the release, in RFC 3339.
    pub time: String,
    /// Text that describes the release.
    pub message: String,
    /// Name of the feature, if a column has one.
    pub name: Option<String>,
    /// What the release has done.
    pub change: VersionChange,
    /// Whether a changed feature has another geometry.
    pub geometry: bool,
    /// The values that differ, without withheld ones. A feature that comes or goes has all that are not null.
    pub values: Vec<ValueChange>,
}

/// Collects the versions of a feature in one table, the oldest first.
pub(super) struct VersionList<'r> {
    table: String,
    /// The release that says what is withheld.
    latest: &'r Release,
    /// `None` for all columns.
    columns: Option<Vec<String>>,
    /// Number of the oldest release.
    oldest: u64,
    /// The feature in the previous release, and the number of that release.
    previous: Option<(RowVersion<'r>, u64)>,
    pub(super) versions: Vec<FeatureVersion>,
    /// The withheld columns that the releases so far have.
    pub(super) withheld: BTreeSet<String>,
    /// Whether one of them was passed over, because its table or its ids are withheld.
    pub(super) has_withheld_ids: bool,
}

impl<'r> VersionList<'r> {
    pub(super) fn new(
        table: &str,
        columns: Option<Vec<String>>,
        oldest: u64,
        latest: &'r Release,
    ) -> Self {
        Self {
            table: table.to_owned(),
            latest,
            columns,
            oldest,
            previous: None,
            versions: Vec::new(),
            withheld: BTreeSet::new(),
            has_withheld_ids: false,
        }
    }

    /// Adds a version if the feature differs from that in the previous release. `new` is `None` if `release`
    /// lacks the feature.
    pub(super) fn add(&mut self, release: &Release, new: Option<&RowVersion<'r>>) {
        if let Some(table) = release.table(&self.table) {
            let exposure = self.latest.exposure(table, release);
            if exposure.is_whole || exposure.has_ids {
                self.has_withheld_ids = true;
                return;
            }
            self.withheld.extend(exposure.columns);
        }

        let next = new.map(|version| (version.clone(), release.number));
        let previous = std::mem::replace(&mut self.previous, next);
        let change = match (&previous, new) {
            (None, None) => return,
            // The releases before this one are no longer kept, so the feature can be older.
            (None, Some(_)) if release.number == self.oldest && release.parent.is_some() => {
                VersionChange::Present
            }
            (None, Some(_)) => VersionChange::Added,
            (Some(_), None) => VersionChange::Deleted,
            (Some((old, _)), Some(new)) if old.has_digest_of(new.table, &new.row) => return,
            // The digest differs only because the release has a later format, which records more
            // details than format 1: its push has compared the rows, and found none changed.
            (Some((old, old_release)), Some(new))
                if old.table.records_less_than(new.table)
                    && old_release + 1 == release.number
                    && new.table.counts.changed == 0 =>
            {
                return;
            }
            (Some(_), Some(_)) => VersionChange::Changed,
        };

        let old = previous.as_ref().map(|(version, _)| version);
        let mut values = value_changes(old, new);
        if let Some(columns) = &self.columns {
            values.retain(|value| columns.contains(&value.column));
        }
        let has_new_geometry = old
            .zip(new)
            .is_some_and(|(old, new)| !has_same_geometry(old, new));
        // The digests differ, but no chosen column does. Withheld columns still count here.
        if change == VersionChange::Changed && values.is_empty() && !has_new_geometry {
            return;
        }

        values.retain(|value| !self.withheld.contains(&value.column));
        self.versions.push(FeatureVersion {
            table: Some(self.table.clone()).filter(|name| !name.is_empty()),
            release: release.number,
            time: release.date().to_rfc3339(),
            message: release.message.clone(),
            name: new
                .or(old)
                .and_then(|version| name_of(&version.row, &self.withheld)),
            change,
            geometry: has_new_geometry,
            values,
        });
    }
}

fn name_of(row: &Rows, withheld: &BTreeSet<String>) -> Option<String> {
    let column =
        name_column(&row.columns).filter(|index| !withheld.contains(&row.columns[*index].name));
    let name = FieldValue::at(row, column?, 0);
    name.text()
        .filter(|text| !text.is_empty())
        .map(str::to_owned)
}

/// Returns the values that differ, in the order of the columns. A missing one counts as null.
fn value_changes(old: Option<&RowVersion<'_>>, new: Option<&RowVersion<'_>>) -> Vec<ValueChange> {
    let mut names = Vec::new();
    for column in new
        .into_iter()
        .chain(old)
        .flat_map(|version| &*version.row.columns)
    {
        if !names.contains(&column.name) {
            names.push(column.name.clone());
        }
    }

    // If one side has format 1, the other is reduced to what that format could record.
    let compared = [(old, new), (new, old)].map(|(side, other)| {
        let side = side?;
        Some(match other {
            Some(other) if other.table.records_less_than(side.table) => {
                as_format_1(&side.row, &other.table.schema, &names)
            }
            _ => side.row.clone(),
        })
    });
    let mut comparer = ValueComparer::default();
    names.retain(|column| {
        comparer.differ(compared.each_ref().map(|side| {
            let row = side.as_ref()?;
            Some((row, row.position_of(column)?, 0))
        }))
    });

    names
        .into_iter()
        .map(|column| ValueChange {
            old: value_of(old, &column),
            new: value_of(new, &column),
            column,
        })
        .collect()
}

/// Returns the value in a column; null if the feature or the column is missing.
fn value_of(version: Option<&RowVersion<'_>>, column: &str) -> FieldValue {
    if let Some(version) = version
        && let Some(index) = version.row.position_of(column)
    {
        FieldValue::at(&version.row, index, 0)
    } else {
        FieldValue::Null
    }
}

/// Compares two geometries. The claim of a large one has the digest of its WKB.
fn has_same_geometry(old: &RowVersion<'_>, new: &RowVersion<'_>) -> bool {
    let claims = [old, new].map(|version| GeometryClaim::parse(version.row.claim(0)?).ok());
    let old_wkb = old.row.geometry(0);
    let new_wkb = new.row.geometry(0);

    match claims {
        [Some(one), Some(other)] => one.has_geometry_of(&other),
        [Some(claim), None] => new_wkb.is_some_and(|wkb| claim.has_digest_of(wkb)),
        [None, Some(claim)] => old_wkb.is_some_and(|wkb| claim.has_digest_of(wkb)),
        [None, None] => {
            old_wkb == new_wkb
                || (old.table.records_less_than(new.table)
                    && new_wkb.is_some_and(|exact| is_recorded(old_wkb, exact, new)))
        }
    }
}

/// Returns whether a geometry of format 1 has all that this format could record of an exact one.
fn is_recorded(recorded: Option<&[u8]>, exact: &[u8], version: &RowVersion<'_>) -> bool {
    let Some(recorded) = recorded else {
        return wkb::is_empty(exact);
    };
    let edges = version.table.schema.edges.as_deref();
    wkb::straight(exact, edges, ArcEdges::FromStart).is_ok_and(|straight| *straight == *recorded)
}
