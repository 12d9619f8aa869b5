//! The result of a diff.

use std::{collections::BTreeMap, path::Path};

use geoclaim_common::{Fault, Spool};
use serde::Serialize;

use crate::{
    ExportFormat, ExportTable, RegionFeature, RowOrder, TableBuilder, ValueChange,
    base::selection::needs_one_table,
    read::export::{draft_of, persist},
    release::{Release, ReleaseFiles},
    release_cursor::CURSOR_DIGITS,
};

/// Number of the [first changes](TableDiff::first_changes).
pub(super) const FIRST_CHANGES: usize = 10;

/// How a table differs from an earlier one.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct TableDiff {
    /// Name of the dataset; `None` in one of [`Self::tables`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// In the [diff of a copy](crate::PullJob::diff), the name of the layer, or the pattern of several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layer: Option<String>,
    /// In one of [`Self::tables`], the name of the table.
    #[serde(rename = "table", skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Number of the release with the old values; `None` before the first release.
    pub from: Option<u64>,
    /// Number of the release with the new values; `None` for an input that is not pushed.
    pub to: Option<u64>,
    /// Text of the [`ReleaseCursor`](crate::ReleaseCursor) of that release. [`Self::tables`] lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// Date of the old release, in RFC 3339. [`Self::tables`] lack it, and the next three fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_time: Option<String>,
    /// Text that describes the old release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_message: Option<String>,
    /// Date of the new release, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_time: Option<String>,
    /// Text that describes the new release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_message: Option<String>,
    /// Features that only the new table has.
    pub added: u64,
    /// Features that have other values in it.
    pub changed: u64,
    /// Features that only the old table has.
    pub deleted: u64,
    /// Number of changed features with another geometry.
    pub geometry: u64,
    /// For each column, the number of changed features with another value in it.
    pub columns: BTreeMap<String, u64>,
    /// Sentences about the columns and the CRS, as far as they differ.
    pub schema_changes: Vec<String>,
    /// The text column that names a feature for people, such as `name` or `title`, if the table
    /// has one. With several tables, each has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name_column: Option<String>,
    /// Columns that the dataset withholds by now. The [changes](Self::changes) and the
    /// [files](Self::export) lack their values, but [`Self::table`] has them. With several tables, each has its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub withheld_columns: Vec<String>,
    /// Whether the dataset withholds the whole table by now, or the column that its ids came from.
    /// There are no [changes](Self::changes) then. With several tables, each says so for itself.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_withheld: bool,
    /// Whether the old and the new geometries come from withheld columns.
    #[serde(skip)]
    pub(super) withheld_geometries: [bool; 2],
    #[serde(rename = "changes", skip_serializing_if = "Option::is_none")]
    pub(super) first_changes: Option<Vec<FeatureDiff>>,
    #[serde(skip)]
    pub(super) neighbours: Vec<RegionFeature>,
    /// The diff of each table, if the tables have names. The numbers above are their sums, and the columns are `TABLE.COLUMN`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<TableDiff>,
    /// The features, unless there are [several tables](Self::check_one_table). They are in WGS 84 and sorted by their ids. A changed one comes twice, first with its old values.
    ///
    /// Their first properties are `change` (`added`, `changed` or `deleted`), `side` (`old` or `new`), and `changed`
    /// (a list of columns, and `geometry`). These get underscores before them if a column has their name.
    #[serde(skip)]
    pub table: ExportTable,
}

/// What a diff says about a feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum FeatureDiffKind {
    /// Only the new table has it.
    Added,
    /// It has other values, or another geometry.
    Changed,
    /// Only the old table has it.
    Deleted,
}

impl FeatureDiffKind {
    /// Returns `added`, `changed` or `deleted`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Changed => "changed",
            Self::Deleted => "deleted",
        }
    }
}

/// How one feature differs between two tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FeatureDiff {
    /// Name of its table, if that has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Id of the feature.
    pub id: String,
    /// Its latest text in the [column with the names](TableDiff::name_column).
    pub name: Option<String>,
    /// Whether it was added, changed or deleted.
    pub change: FeatureDiffKind,
    /// Whether a changed feature has another geometry.
    pub geometry: bool,
    /// The values that differ, in the order of the columns. For an added or a deleted feature,
    /// these are all that are not null.
    pub values: Vec<ValueChange>,
}

impl TableDiff {
    /// Notes the dataset, and the times and messages of the releases.
    pub(crate) fn record_releases(
        &mut self,
        files: &ReleaseFiles,
        old: Option<&Release>,
        new: Option<&Release>,
    ) {
        self.topic = files.0.folder.filename().map(str::to_owned);
        if let Some(old) = old {
            self.from_time = Some(old.date().to_rfc3339());
            self.from_message = Some(old.message.clone());
        }
        if let Some(new) = new {
            self.cursor = Some(format!("{}-{:.CURSOR_DIGITS$}", new.number, new.digest));
            self.to_time = Some(new.date().to_rfc3339());
            self.to_message = Some(new.message.clone());
        }
    }

    /// Returns the diff of a dataset from those of its tables.
    pub(crate) fn of_tables(
        from: Option<u64>,
        to: Option<u64>,
        mut tables: Vec<Self>,
    ) -> Result<Self, Fault> {
        let rows = match &tables[..] {
            [only] if only.name.is_none() => return Ok(tables.remove(0)),
            [only] => only.table.clone(),
            _ => TableBuilder::new(RowOrder::Id, &Spool::default()).finish()?,
        };

        let mut diff = Self::of_rows(from, to, rows);
        for table in &tables {
            diff.added += table.added;
            diff.changed += table.changed;
            diff.deleted += table.deleted;
            diff.geometry += table.geometry;

            let name = table.name.as_deref().unwrap_or_default();
            for (column, count) in &table.columns {
                diff.columns.insert(format!("{name}.{column}"), *count);
            }
            for change in &table.schema_changes {
                diff.schema_changes.push(format!("{name}: {change}"));
            }
        }
        if let [only] = &tables[..] {
            diff.name_column.clone_from(&only.name_column);
            diff.is_withheld = only.is_withheld;
            diff.withheld_columns.clone_from(&only.withheld_columns);
        }

        // The tables with changes share the places among the first changes, and each gets at least
        // one.
        let differing = tables
            .iter()
            .filter(|table| !table.first_changes().is_empty())
            .count();
        let share = (FIRST_CHANGES / differing.max(1)).max(1);
        let first_changes = tables
            .iter_mut()
            .filter_map(|table| table.first_changes.take())
            .flat_map(|changes| changes.into_iter().take(share))
            .collect();
        diff.first_changes = Some(first_changes);
        diff.tables = tables;
        Ok(diff)
    }

    /// Returns a diff that has only its rows so far.
    pub(super) fn of_rows(from: Option<u64>, to: Option<u64>, table: ExportTable) -> Self {
        Self {
            topic: None,
            layer: None,
            name: None,
            from,
            to,
            cursor: None,
            from_time: None,
            from_message: None,
            to_time: None,
            to_message: None,
            added: 0,
            changed: 0,
            deleted: 0,
            geometry: 0,
            columns: BTreeMap::new(),
            schema_changes: Vec::new(),
            name_column: None,
            withheld_columns: Vec::new(),
            is_withheld: false,
            withheld_geometries: [false; 2],
            first_changes: None,
            neighbours: Vec::new(),
            tables: Vec::new(),
            table,
        }
    }

    /// Returns the diffs of the named tables, or else this one.
    pub(super) fn of_each_table(&self) -> &[Self] {
        if self.tables.is_empty() {
            std::slice::from_ref(self)
        } else {
            &self.tables
        }
    }

    pub(super) fn of_first_table(&self) -> &Self {
        self.tables.first().unwrap_or(self)
    }

    /// With [`DiffDetail::Neighbours`](crate::DiffDetail::Neighbours), returns unchanged features near the changes, in WGS 84 and
    /// without their properties: at most 20,000, from at most 16 MB of the store. With several
    /// tables, each has its own.
    pub fn neighbours(&self) -> &[RegionFeature] {
        match &self.tables[..] {
            [only] => &only.neighbours,
            _ => &self.neighbours,
        }
    }

    /// Checks that it is the diff of one table, so that [`Self::table`] has its features.
    ///
    /// # Errors
    /// Returns an error that lists the tables.
    pub fn check_one_table(&self) -> Result<(), Fault> {
        if self.tables.len() < 2 {
            return Ok(());
        }
        let names: Vec<_> = self
            .tables
            .iter()
            .filter_map(|table| table.name.as_ref())
            .collect();
        Err(needs_one_table("give the changed features", &names))
    }

    /// Writes the [features](Self::table) to a file, in the [format of its extension](ExportFormat::of_path), or
    /// with the extension `.csv` [as CSV](Self::write_csv). The file lacks the
    /// [withheld columns](Self::withheld_columns). Blocks.
    ///
    /// # Errors
    /// Returns an error if the format is unknown, if the dataset withholds the features or their
    /// geometries by now, or if the file cannot be written.
    pub fn export(&self, path: impl AsRef<Path>) -> Result<(), Fault> {
        self.check_shown()?;
        let path = path.as_ref();
        if path
            .extension()
            .is_some_and(|extension| extension.eq_ignore_ascii_case("csv"))
        {
            let mut file = draft_of(path)?;
            self.write_csv(&mut file)?;
            return persist(file, path);
        }

        let format = ExportFormat::of_path(path)?;
        let diff = self.of_first_table();
        if diff.withheld_geometries.contains(&true) {
            return Err(Fault::configuration(message!(
                "cannot write the geometries: they come from columns that the dataset withholds by now; hint: write a .csv file, or export each release"
            )));
        }

        let mut file = draft_of(path)?;
        match &diff.withheld_columns[..] {
            [] => self.table.write(format, &mut file)?,
            names => self
                .table
                .without_columns(names)?
                .write(format, &mut file)?,
        }
        persist(file, path)
    }
}
