//! Lists the features of a diff with their names, and their old and new values.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{collections::BinaryHeap, ops::Range};

use geoclaim_common::{Fault, values::Column};
use geoclaim_table::{Rows, by_number};
use serde::{
    Serialize, Serializer,
    ser::{Error as _, SerializeSeq as _},
};

use super::report::{FIRST_CHANGES, FeatureDiff, FeatureDiffKind, TableDiff};
use crate::{
    FieldValue, RegionFeature, ValueChange, read::batches::feature_without_properties,
    release::Release,
};

/// Indexes of the labels that begin a row of a diff, and their number.
const CHANGE: usize = 0;
const SIDE: usize = 1;
const CHANGED: usize = 2;
pub(super) const LABEL_COUNT: usize = 3;

/// What the label `changed` has for the geometry.
pub(super) const GEOMETRY: &str = "geometry";

/// Finds the lowest ids in the order of a diff, while they come in another order.
#[derive(Default)]
pub(super) struct FirstIds(BinaryHeap<(u128, String)>);

impl FirstIds {
    /// Returns whether the id of a row is among the first ones so far.
    pub(super) fn admit(&mut self, rows: &Rows, row: usize) -> bool {
        let number = by_number(rows, row);
        let id = rows.id(row);
        if self.0.len() == FIRST_CHANGES {
            if let Some((last_number, last_id)) = self.0.peek()
                && (*last_number, last_id.as_str()) < (number, id)
            {
                return false;
            }
            self.0.pop();
        }
        self.0.push((number, id.to_owned()));
        true
    }
}

/// Reads the rows of the diff of one table.
#[derive(Clone)]
pub(super) struct DiffReader {
    table: Option<String>,
    name_column: Option<String>,
    withheld: Vec<String>,
    withheld_geometries: [bool; 2],
}

impl DiffReader {
    pub(super) fn of(diff: &TableDiff) -> Self {
        Self {
            table: diff.name.clone(),
            name_column: diff.name_column.clone(),
            withheld: diff.withheld_columns.clone(),
            withheld_geometries: diff.withheld_geometries,
        }
    }

    /// Returns the indexes of the columns of the table that are not withheld.
    pub(super) fn shown(&self, columns: &[Column]) -> Vec<usize> {
        (LABEL_COUNT..columns.len())
            .filter(|index| !self.withheld.contains(&columns[*index].name))
            .collect()
    }

    /// Returns the three labels of a row. That of the changes names no withheld column.
    pub(super) fn labels(&self, rows: &Rows, row: usize) -> [FieldValue; LABEL_COUNT] {
        let mut labels = std::array::from_fn(|index| FieldValue::at(rows, index, row));
        if !self.withheld.is_empty() {
            let mut names = changed_names(rows, row);
            names.retain(|name| !self.withheld.contains(name));
            labels[CHANGED] = FieldValue::Json(serde_json::Value::from(names).to_string());
        }
        labels
    }

    /// Returns one entry for each feature in a batch of a diff.
    fn features(&self, rows: &Rows) -> Vec<FeatureDiff> {
        let shown = self.shown(&rows.columns);
        let name_column = shown
            .iter()
            .copied()
            .find(|index| self.name_column.as_ref() == Some(&rows.columns[*index].name));

        // A changed feature has two rows, and these are in one batch.
        let indexes: Vec<usize> = (0..rows.len()).collect();
        let mut features = Vec::new();
        for same_id in indexes.chunk_by(|a, b| rows.id(*a) == rows.id(*b)) {
            let sides = same_id[0]..same_id[0] + same_id.len();
            let name = name_column.and_then(|index| latest_text(rows, index, sides.clone()));
            features.push(FeatureDiff {
                name,
                ..self.feature(rows, sides, &shown)
            });
        }
        features
    }

    /// Returns how a feature differs, without its name. `sides` are its one or two rows, and
    /// `shown` the indexes of the columns that are not withheld.
    fn feature(&self, rows: &Rows, sides: Range<usize>, shown: &[usize]) -> FeatureDiff {
        let first = sides.start;
        let last = sides.end - 1;
        let (change, old_row, new_row) = match FieldValue::at(rows, CHANGE, first).text() {
            Some("added") => (FeatureDiffKind::Added, None, Some(last)),
            Some("deleted") => (FeatureDiffKind::Deleted, Some(first), None),
            _ => (FeatureDiffKind::Changed, Some(first), Some(last)),
        };

        // Among the names, `geometry` can mean the geometry, or a column with that name. The label
        // that is left after such a column means the geometry.
        let names = changed_names(rows, first);
        let mut geometry_labels = names.iter().filter(|name| *name == GEOMETRY).count();
        let mut values = Vec::new();
        for &index in shown {
            let column = &rows.columns[index].name;
            if change == FeatureDiffKind::Changed && !names.contains(column) {
                continue;
            }

            let [old, new] = [old_row, new_row]
                .map(|row| row.map_or(FieldValue::Null, |row| FieldValue::at(rows, index, row)));
            // A null of an added or deleted feature is no change. A column `geometry` can be among
            // the names merely because the geometry differs.
            let may_be_equal = change != FeatureDiffKind::Changed || column == GEOMETRY;
            if may_be_equal && old == new {
                continue;
            }
            if column == GEOMETRY {
                geometry_labels = geometry_labels.saturating_sub(1);
            }
            values.push(ValueChange {
                column: column.clone(),
                old,
                new,
            });
        }

        FeatureDiff {
            table: self.table.clone(),
            id: rows.id(first).to_owned(),
            name: None,
            change,
            geometry: geometry_labels > 0,
            values,
        }
    }

    /// Returns a row as a feature for a map, without withheld values and geometries.
    fn shown_feature(&self, rows: &Rows, row: usize, shown: &[usize]) -> RegionFeature {
        let labels = self.labels(rows, row).into_iter().enumerate();
        let values = shown
            .iter()
            .map(|&index| (index, FieldValue::at(rows, index, row)));
        let members: Vec<String> = labels
            .chain(values)
            .map(|(index, value)| {
                let name = serde_json::Value::from(&*rows.columns[index].name);
                let json = serde_json::to_string(&value).unwrap_or_else(|_| "null".to_owned());
                format!("{name}:{json}")
            })
            .collect();

        let mut feature = feature_without_properties(rows, row);
        feature.properties = Some(format!("{{{}}}", members.join(",")));
        let is_new = FieldValue::at(rows, SIDE, row).text() == Some("new");
        if self.withheld_geometries[usize::from(is_new)] {
            feature.wkb = None;
            feature.bounds = None;
        }
        feature
    }
}

fn changed_names(rows: &Rows, row: usize) -> Vec<String> {
    FieldValue::at(rows, CHANGED, row)
        .text()
        .and_then(|json| serde_json::from_str(json).ok())
        .unwrap_or_default()
}

/// Returns the last text of some rows in a column that is not blank.
fn latest_text(rows: &Rows, column: usize, sides: Range<usize>) -> Option<String> {
    sides
        .rev()
        .filter_map(|row| FieldValue::at(rows, column, row).text().map(str::to_owned))
        .find(|text| !text.trim().is_empty())
}

/// Returns the items that a function makes of each batch of a table.
fn each_of<T: Send, F: Fn(&DiffReader, &Rows) -> Vec<T> + Send>(
    diff: &TableDiff,
    items: F,
) -> impl Iterator<Item = Result<T, Fault>> + Send + use<T, F> {
    let reader = DiffReader::of(diff);
    let batches = (!diff.is_withheld).then(|| diff.table.batches());
    batches
        .into_iter()
        .flatten()
        .flat_map(move |rows| match rows {
            Ok(rows) => items(&reader, &rows).into_iter().map(Ok).collect(),
            Err(fault) => vec![Err(fault)],
        })
}

/// The report of a diff with all its changes.
#[derive(Serialize)]
struct WholeReport {
    #[serde(flatten)]
    counts: TableDiff,
    #[serde(serialize_with = "each_change")]
    changes: TableDiff,
}

fn each_change<S: Serializer>(diff: &TableDiff, serializer: S) -> Result<S::Ok, S::Error> {
    let mut list = serializer.serialize_seq(None)?;
    for change in diff.changes() {
        list.serialize_element(&change.map_err(S::Error::custom)?)?;
    }
    list.end()
}

impl TableDiff {
    /// Returns the first 10 features that differ, by their ids. Several tables share that number,
    /// but each has at least one. In JSON, they are the member `changes`. [`Self::tables`] lack them.
    pub fn first_changes(&self) -> &[FeatureDiff] {
        self.first_changes.as_deref().unwrap_or_default()
    }

    /// Returns all features that differ, table by table, in the order of their ids. It reads them
    /// from temporary files, and an error is one of such a file.
    pub fn changes(&self) -> impl Iterator<Item = Result<FeatureDiff, Fault>> + Send + use<> {
        let tables: Vec<_> = self
            .of_each_table()
            .iter()
            .map(|diff| each_of(diff, DiffReader::features))
            .collect();
        tables.into_iter().flatten()
    }

    /// Returns the report with all [changes](Self::changes), which are read while it is serialized.
    pub fn with_all_changes(&self) -> impl Serialize + use<> {
        let mut counts = self.clone();
        counts.first_changes = None;
        let changes = counts.clone();
        WholeReport { counts, changes }
    }

    /// Returns the rows of [`Self::table`] with the values of [`Self::changes`], for a map.
    #[doc(hidden)]
    pub fn shown_features(&self) -> impl Iterator<Item = Result<RegionFeature, Fault>> + use<> {
        each_of(self.of_first_table(), |reader, rows| {
            let shown = reader.shown(&rows.columns);
            (0..rows.len())
                .map(|row| reader.shown_feature(rows, row, &shown))
                .collect()
        })
    }

    /// Checks that a file for people can have its features.
    ///
    /// # Errors
    /// Returns an error if there are [several tables](Self::check_one_table), or if the dataset
    /// [withholds the features](Self::is_withheld).
    pub fn check_shown(&self) -> Result<(), Fault> {
        self.check_one_table()?;
        if !self.is_withheld {
            return Ok(());
        }
        Err(Fault::configuration(message!(
            "cannot show the features: the dataset withholds their table or their ids by now; hint: if you need them, export each release"
        )))
    }

    /// Keeps what the `latest` release withholds out of the listings of this one table. `sides`
    /// are the old and the new release.
    pub(crate) fn hide_withheld(&mut self, latest: &Release, sides: [Option<&Release>; 2]) {
        let name = self.name.clone().unwrap_or_default();
        let exposures = sides.map(|side| {
            side.and_then(|release| Some(latest.exposure(release.table(&name)?, release)))
                .unwrap_or_default()
        });
        let is_withheld = |column: &String| {
            exposures
                .iter()
                .any(|exposure| exposure.columns.contains(column))
        };

        self.withheld_columns = self
            .table
            .columns()
            .iter()
            .skip(LABEL_COUNT)
            .map(|column| column.name.clone())
            .filter(is_withheld)
            .collect();
        self.is_withheld = exposures
            .iter()
            .any(|exposure| exposure.is_whole || exposure.has_ids);
        self.withheld_geometries = exposures.each_ref().map(|exposure| exposure.has_geometries);
        // The neighbours would show where the hidden features are.
        if self.is_withheld || self.withheld_geometries.contains(&true) {
            self.neighbours.clear();
        }
        if self.is_withheld {
            self.first_changes = Some(Vec::new());
        }

        let loses_names = self.name_column.as_ref().is_some_and(is_withheld);
        if loses_names {
            self.name_column = None;
        }
        for feature in self.first_changes.iter_mut().flatten() {
            feature.values.retain(|value| !is_withheld(&value.column));
            if loses_names {
                feature.name = None;
            }
        }
    }
}
