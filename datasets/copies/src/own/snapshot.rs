//! What the last pull has seen of the user's columns, so that the next one recognises a renamed column.

use geoclaim_common::{Digest, Fault};
use geoclaim_consumer::database::quoted;
use serde::{Deserialize, Serialize};

use super::{
    super::layout::Dialect,
    database::{OwnDatabase, as_text},
    layer::OwnLayer,
};

/// Number of values by which a column of a GeoPackage is recognised.
const SAMPLES: usize = 16;

/// The user's columns as a pull has seen them. It is stored as JSON with the values that are set
/// aside.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ColumnSnapshot {
    pub(super) layer: String,
    pub(super) topic: String,
    columns: Vec<SeenColumn>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct SeenColumn {
    name: String,
    place: String,
    /// Digests of its first values. In SQLite, a new column can have the place of a dropped one.
    samples: Vec<String>,
}

impl ColumnSnapshot {
    /// Reads the name and the identity of each own column, and in SQLite digests of its first
    /// values.
    pub(super) async fn read<D: OwnDatabase>(
        layer: &OwnLayer<'_, D>,
        topic: &str,
    ) -> Result<Self, Fault> {
        let mut columns = Vec::new();
        for column in &layer.own_columns {
            let mut samples = Vec::new();
            if D::DIALECT == Dialect::Sqlite {
                let query = format!(
                    "SELECT {} FROM {} AS held WHERE {} ORDER BY _rowid_ LIMIT {SAMPLES}",
                    as_text(D::DIALECT, &quoted(&column.name)),
                    layer.table(),
                    column.is_filled(D::DIALECT)
                );
                for row in layer.database.query_all(&query, &[]).await? {
                    samples.push(Digest::of(row[0].as_bytes()).to_string()[..16].to_owned());
                }
            }
            columns.push(SeenColumn {
                name: column.name.clone(),
                place: column.identity.clone(),
                samples,
            });
        }

        Ok(Self {
            layer: layer.tables.name().to_owned(),
            topic: topic.to_owned(),
            columns,
        })
    }

    /// Returns the old and the new name of each column that has been renamed since.
    pub(super) fn renamings<'a>(&'a self, now: &'a Self, dialect: Dialect) -> Vec<[&'a str; 2]> {
        let mut renamings = Vec::<[&str; 2]>::new();
        for old in &self.columns {
            let successor = now
                .columns
                .iter()
                .filter(|new| renamings.iter().all(|[_, taken]| *taken != new.name))
                .find(|new| self.is_same_column(old, now, new, dialect));
            if let Some(new) = successor
                && new.name != old.name
            {
                renamings.push([&old.name, &new.name]);
            }
        }
        renamings
    }

    /// Returns whether the column `old` of this snapshot is the column `new` of the snapshot `now`.
    /// PostgreSQL gives each column a lasting number. In SQLite, the position and sample values
    /// decide.
    fn is_same_column(
        &self,
        old: &SeenColumn,
        now: &Self,
        new: &SeenColumn,
        dialect: Dialect,
    ) -> bool {
        let has_same_place = old.place == new.place;
        if dialect == Dialect::Postgres {
            return has_same_place;
        }
        // A name that this snapshot has already is taken for that column, and not for a renaming.
        if self.has(&new.name) {
            return false;
        }

        let is_name_gone = !now.has(&old.name);
        if old.samples.is_empty() {
            return has_same_place && is_name_gone;
        }
        let shares_values = old
            .samples
            .iter()
            .any(|sample| new.samples.contains(sample));
        shares_values && (has_same_place || is_name_gone)
    }

    fn has(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the name, the place and the samples of each column.
    fn snapshot(columns: &[(&str, &str, &[&str])]) -> ColumnSnapshot {
        let columns = columns.iter().map(|&(name, place, samples)| SeenColumn {
            name: name.to_owned(),
            place: place.to_owned(),
            samples: samples.iter().map(|&sample| sample.to_owned()).collect(),
        });
        ColumnSnapshot {
            columns: columns.collect(),
            ..ColumnSnapshot::default()
        }
    }

    #[test]
    fn sqlite_recognises_a_renamed_column_by_its_values() {
        let before = snapshot(&[("note", "0", &["a", "b"])]);
        let renamed = snapshot(&[("remark", "1", &["b"])]);
        let replaced = snapshot(&[("remark", "0", &["c"])]);
        assert_eq!(
            before.renamings(&renamed, Dialect::Sqlite),
            [["note", "remark"]]
        );
        assert!(before.renamings(&replaced, Dialect::Sqlite).is_empty());
    }

    #[test]
    fn postgres_recognises_columns_that_have_exchanged_their_names() {
        let before = snapshot(&[("a", "1", &[]), ("b", "2", &[])]);
        let now = snapshot(&[("b", "1", &[]), ("a", "2", &[])]);
        assert_eq!(
            before.renamings(&now, Dialect::Postgres),
            [["a", "b"], ["b", "a"]]
        );
    }
}
