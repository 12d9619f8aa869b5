//! The operations of a database that are needed to keep the user's values.

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::{LayerTables, quoted};

use super::super::layout::Dialect;

/// Most rows that one statement gets.
pub(super) const BATCH_ROWS: usize = 10_000;

/// A row of a result. A null is an empty text.
pub(crate) type TextRow = Vec<String>;

/// A column that the user has added, and can write.
#[derive(Clone, Debug)]
pub(crate) struct OwnColumn {
    pub(crate) name: String,
    /// Its type. In PostgreSQL it has no width, because a cast would cut a longer value.
    pub(crate) kind: String,
    /// All that follows its name in `ADD COLUMN`.
    pub(crate) definition: String,
    /// Identifies the column in its table, also after a renaming.
    pub(crate) identity: String,
    /// Expression for its default, if that is the same for each row.
    pub(crate) constant: Option<String>,
    /// Expression that gives it its default in an `UPDATE`.
    pub(crate) reset: String,
}

/// An open transaction.
pub(crate) trait OwnDatabase {
    const DIALECT: Dialect;

    /// Start of an update that fails at a conflict, whatever the table declares.
    const UPDATE: &str;

    /// Runs one statement whose parameters, `$1` and so on, and results are texts. A refusal has the kind `Rejected`.
    async fn query_each(
        &self,
        sql: &str,
        values: &[&str],
        visit: &mut dyn FnMut(TextRow),
    ) -> Result<(), Fault>;

    /// Describes those of some columns that can be written.
    async fn own_columns(
        &self,
        tables: &LayerTables,
        names: &[String],
    ) -> Result<Vec<OwnColumn>, Fault>;

    /// Returns the name of a layer's table of values that are set aside, for a statement, and whether it exists.
    async fn find_aside_table(&self, tables: &LayerTables) -> Result<(String, bool), Fault>;

    /// Lets all who can pull into a layer use a new table.
    async fn share(&self, _tables: &LayerTables, _table: &str) -> Result<(), Fault> {
        Ok(())
    }

    async fn query_all(&self, sql: &str, values: &[&str]) -> Result<Vec<TextRow>, Fault> {
        let mut rows = Vec::new();
        self.query_each(sql, values, &mut |row| rows.push(row))
            .await?;
        Ok(rows)
    }

    /// Returns the first value of a result, or an empty text.
    async fn query_first(&self, sql: &str, values: &[&str]) -> Result<String, Fault> {
        let rows = self.query_all(sql, values).await?;
        Ok(rows.into_iter().flatten().next().unwrap_or_default())
    }

    /// Runs a statement, and undoes it unless it returns this number of rows. Returns whether it is kept.
    async fn try_in_savepoint(
        &self,
        sql: &str,
        values: &[&str],
        row_count: usize,
    ) -> Result<bool, Fault> {
        self.query_all("SAVEPOINT geoclaim_own", &[]).await?;
        let result = match self.query_all(sql, values).await {
            // A statement that the database refuses (`Rejected`) is undone, and is no error.
            Err(fault) if fault.kind != FaultKind::Rejected => return Err(fault),
            result => result,
        };

        let is_kept = result.as_ref().is_ok_and(|rows| rows.len() == row_count);
        if !is_kept && let Err(fault) = self.query_all("ROLLBACK TO geoclaim_own", &[]).await {
            // A trigger of SQLite can have ended the whole transaction.
            return Err(result.err().unwrap_or(fault));
        }
        self.query_all("RELEASE geoclaim_own", &[]).await?;
        Ok(is_kept)
    }
}

impl OwnColumn {
    /// Returns the SQL condition that this column differs from its default, in the table with the
    /// alias `held`.
    pub(super) fn is_filled(&self, dialect: Dialect) -> String {
        let name = quoted(&self.name);
        let default = self.constant.as_deref().unwrap_or("NULL");
        match dialect {
            Dialect::Sqlite => format!("(held.{name} COLLATE BINARY IS NOT ({default}))"),
            // Some types have no equality.
            Dialect::Postgres => {
                format!("(held.{name}::text COLLATE \"C\" IS DISTINCT FROM ({default})::text)")
            }
        }
    }
}

pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Returns a subquery with the alias `sent` and `width` text columns, `c0` and so on. Its rows come
/// from the parameter `$1`, a JSON array of arrays.
pub(super) fn parameter_table(dialect: Dialect, width: usize) -> String {
    let columns: Vec<_> = (0..width)
        .map(|index| format!("value ->> {index} AS c{index}"))
        .collect();
    let rows = match dialect {
        Dialect::Sqlite => "json_each($1)",
        Dialect::Postgres => "jsonb_array_elements($1::text::jsonb)",
    };
    format!("(SELECT {} FROM {rows}) AS sent", columns.join(", "))
}

pub(super) fn json(value: &(impl serde::Serialize + ?Sized)) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// Returns the expression for any value as a text.
pub(super) fn as_text(dialect: Dialect, value: &str) -> String {
    match dialect {
        Dialect::Sqlite => format!(
            "CASE typeof({value}) WHEN 'blob' THEN '\\x' || lower(hex({value})) WHEN 'real' THEN quote({value}) ELSE CAST({value} AS TEXT) END"
        ),
        Dialect::Postgres => format!("{value}::text"),
    }
}
