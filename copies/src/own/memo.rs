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

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ShelfMemo {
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

impl ShelfMemo {
    pub(super) async fn of<D: OwnDatabase>(
        layer: &OwnLayer<'_, D>,
        topic: &str,
    ) -> Result<Self, Fault> {
        let mut columns = Vec::new();
        for column in &layer.own {
            let mut samples = Vec::new();
            if D::DIALECT == Dialect::Sqlite {
                let query = format!(
                    "SELECT {} FROM {} AS held WHERE {} ORDER BY _rowid_ LIMIT {SAMPLES}",
                    as_text(D::DIALECT, &quoted(&column.name)),
                    layer.table(),
                    column.is_filled(D::DIALECT)
                );
                for row in layer.database.all(&query, &[]).await? {
                    samples.push(Digest::of(row[0].as_bytes()).to_string()[..16].to_owned());
                }
            }
            columns.push(SeenColumn {
                name: column.name.clone(),
                place: column.place.clone(),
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
        let has =
            |memo: &Self, it: &SeenColumn| memo.columns.iter().any(|other| other.name == it.name);
        let shares = |old: &SeenColumn, new: &SeenColumn| {
            old.samples.iter().any(|it| new.samples.contains(it))
        };
        let mut found = Vec::<[&str; 2]>::new();
        for old in &self.columns {
            let is_same = |new: &&SeenColumn| match dialect {
                Dialect::Postgres => old.place == new.place,
                Dialect::Sqlite if old.samples.is_empty() => {
                    old.place == new.place && !has(now, old) && !has(self, new)
                }
                Dialect::Sqlite => {
                    shares(old, new)
                        && !has(self, new)
                        && (old.place == new.place || !has(now, old))
                }
            };
            let mut free = now
                .columns
                .iter()
                .filter(|new| found.iter().all(|it| it[1] != new.name));
            if let Some(new) = free.find(is_same).filter(|new| new.name != old.name) {
                found.push([&old.name, &new.name]);
            }
        }
        found
    }
}
