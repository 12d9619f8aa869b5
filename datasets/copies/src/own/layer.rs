//! Finds the rows of a layer that have values of the user.

use geoclaim_common::Fault;
use geoclaim_consumer::database::{LayerTables, quoted};

use super::{
    super::{
        columns::TableColumns,
        layout::{Dialect, TableLayout},
        ownership::FeatureScope,
    },
    database::{BATCH_ROWS, OwnColumn, OwnDatabase, TextRow, json, parameter_table},
};

/// A layer with the user's own columns, at one step of a change. In its SQL, the alias `held` is
/// the feature table, `notes` the bookkeeping table, and `sent` the rows of a parameter.
pub(crate) struct OwnLayer<'a, D> {
    pub(super) database: &'a D,
    pub(super) tables: &'a LayerTables,
    pub(super) layout: &'a TableLayout,
    pub(super) columns: &'a TableColumns,
    pub(super) own_columns: Vec<OwnColumn>,
}

/// A row with a value of the user.
pub(super) struct FilledRow {
    /// Its `rowid` or `ctid`, which is valid until the row is written.
    pub(super) locator: String,
    pub(super) id: String,
    /// `None` if the bookkeeping lacks the row.
    pub(super) digest: Option<i64>,
    /// For each own column, whether it has such a value.
    pub(super) filled: Vec<bool>,
}

impl FilledRow {
    /// Parses a row of [`OwnLayer::selection`]: the locator, the id, the digest, and a flag for
    /// each own column. Returns `None` if no flag is set.
    fn parse(row: &TextRow) -> Option<Self> {
        let filled: Vec<_> = row[3..].iter().map(|flag| !flag.is_empty()).collect();
        filled.contains(&true).then(|| Self {
            locator: row[0].clone(),
            // In a GeoPackage, a row that was added by hand has no id.
            id: if row[1].is_empty() {
                format!("row {}", row[0])
            } else {
                row[1].clone()
            },
            digest: row[2].parse().ok(),
            filled,
        })
    }

    /// Returns its digest without the salt of the layer.
    pub(super) fn release_digest(&self, scope: &FeatureScope) -> Option<i64> {
        self.digest.map(|digest| digest ^ scope.salt)
    }
}

impl<'a, D: OwnDatabase> OwnLayer<'a, D> {
    pub(crate) async fn new(
        database: &'a D,
        tables: &'a LayerTables,
        layout: &'a TableLayout,
        columns: &'a TableColumns,
    ) -> Result<Self, Fault> {
        let own_columns = match &columns.own_names()[..] {
            [] => Vec::new(),
            names => database.own_columns(tables, names).await?,
        };
        Ok(Self {
            database,
            tables,
            layout,
            columns,
            own_columns,
        })
    }

    pub(super) fn table(&self) -> String {
        self.tables.table("features")
    }

    /// Returns the name of the table with the id and the digest of each pulled row.
    pub(super) fn bookkeeping_table(&self) -> String {
        self.tables.table("geoclaim_rows")
    }

    /// Returns the expression for the id of a row of [`Self::joined_tables`].
    pub(super) fn id(&self) -> String {
        let key = self.layout.id_column();
        let text = format!("held.{}::text", quoted(&key.name));
        match D::DIALECT {
            Dialect::Sqlite => "CAST(notes.id AS TEXT)".to_owned(),
            Dialect::Postgres if key.declared.starts_with("numeric") => {
                format!(r"regexp_replace({text}, '\.0+$', '')")
            }
            Dialect::Postgres => text,
        }
    }

    /// Returns the `FROM` clause for all rows of the layer (`held`), each with its bookkeeping
    /// record (`notes`) if it has one.
    pub(super) fn joined_tables(&self) -> String {
        let is_pair = match D::DIALECT {
            Dialect::Sqlite => self.joins_bookkeeping(),
            Dialect::Postgres => format!("notes.id = {} COLLATE \"C\"", self.id()),
        };
        // SQLite keeps this order, and the bookkeeping has no index on its keys.
        format!(
            "{} AS notes RIGHT JOIN {} AS held ON {is_pair}",
            self.bookkeeping_table(),
            self.table()
        )
    }

    /// Returns the condition that finds the row `held` of an intact layer by its bookkeeping `notes`.
    fn joins_bookkeeping(&self) -> String {
        let key = self.layout.id_column();
        match D::DIALECT {
            Dialect::Sqlite => "held._rowid_ = notes.key".to_owned(),
            Dialect::Postgres => format!(
                "held.{} = (notes.id COLLATE \"default\")::{}",
                quoted(&key.name),
                key.declared
            ),
        }
    }

    /// Returns the condition for the row `held` whose id is `sent.c0`. The bookkeeping must have that id.
    pub(super) fn matches_id(&self) -> String {
        let key = self.layout.id_column();
        match D::DIALECT {
            // With a join, an update would read the whole layer for each id.
            Dialect::Sqlite => format!(
                "held._rowid_ = (SELECT notes.key FROM {} AS notes WHERE notes.id = sent.c0)",
                self.bookkeeping_table()
            ),
            Dialect::Postgres => format!("held.{} = sent.c0::{}", quoted(&key.name), key.declared),
        }
    }

    /// Returns the condition for the row `held` whose [locator](FilledRow::locator) is `sent.c0`.
    pub(super) fn matches_row_locator() -> &'static str {
        match D::DIALECT {
            Dialect::Sqlite => "held._rowid_ = CAST(sent.c0 AS INTEGER)",
            Dialect::Postgres => "held.ctid = sent.c0::tid",
        }
    }

    /// Returns the `SELECT` clause whose rows [`FilledRow::parse`] reads.
    fn selection(&self) -> String {
        let locator = match D::DIALECT {
            Dialect::Sqlite => "_rowid_",
            Dialect::Postgres => "ctid",
        };
        let flags: String = self
            .own_columns
            .iter()
            .map(|column| format!(", CASE WHEN {} THEN 'x' END", column.is_filled(D::DIALECT)))
            .collect();
        format!(
            "SELECT CAST(held.{locator} AS TEXT), {}, CAST(notes.digest AS TEXT){}",
            self.id(),
            flags
        )
    }

    /// Returns all rows with values of the user. Other writers of the layer wait from now on.
    pub(super) async fn filled_rows(&self) -> Result<Vec<FilledRow>, Fault> {
        self.filled_where("TRUE").await
    }

    /// Returns those of the [filled rows](Self::filled_rows) that meet a condition.
    pub(super) async fn filled_where(&self, condition: &str) -> Result<Vec<FilledRow>, Fault> {
        if self.own_columns.is_empty() {
            return Ok(Vec::new());
        }
        if D::DIALECT == Dialect::Postgres {
            let lock = format!("LOCK {} IN SHARE ROW EXCLUSIVE MODE", self.table());
            self.database.query_all(&lock, &[]).await?;
        }

        let has_any_value = self
            .own_columns
            .iter()
            .map(|column| column.is_filled(D::DIALECT))
            .collect::<Vec<_>>()
            .join(" OR ");
        let query = format!(
            "{} FROM {} WHERE {condition} AND ({has_any_value})",
            self.selection(),
            self.joined_tables()
        );
        let mut rows = Vec::new();
        self.database
            .query_each(&query, &[], &mut |row| rows.extend(FilledRow::parse(&row)))
            .await?;
        Ok(rows)
    }

    /// Returns the rows with values of the user among some ids of an intact layer. PostgreSQL locks
    /// only these rows.
    pub(super) async fn filled_among(
        &self,
        mut ids: impl Iterator<Item = Result<String, Fault>>,
    ) -> Result<Vec<FilledRow>, Fault> {
        let lock = match D::DIALECT {
            Dialect::Sqlite => "",
            Dialect::Postgres => "FOR NO KEY UPDATE OF held",
        };
        let query = format!(
            "{} FROM {} CROSS JOIN {} AS notes CROSS JOIN {} AS held WHERE notes.id = sent.c0 AND {} {lock}",
            self.selection(),
            parameter_table(D::DIALECT, 1),
            self.bookkeeping_table(),
            self.table(),
            self.joins_bookkeeping()
        );

        let mut rows = Vec::new();
        loop {
            let batch = ids
                .by_ref()
                .take(BATCH_ROWS)
                .map(|id| Ok([id?]))
                .collect::<Result<Vec<_>, Fault>>()?;
            if batch.is_empty() {
                return Ok(rows);
            }
            self.database
                .query_each(&query, &[&json(&batch)], &mut |row| {
                    rows.extend(FilledRow::parse(&row))
                })
                .await?;
        }
    }
}
