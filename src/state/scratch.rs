//! Temporary database that keeps the memory of a job independent of the number of features.

use geoclaim_common::{Fault, FaultKind};
use rusqlite::{Connection, Params, params_from_iter, types::Value};

use super::part::PartRow;

/// Columns of a [`StateEntry`](super::StateEntry).
pub(super) const ENTRY: &str =
    "id, event, content, version, versioned, part, position, time, earlier";

/// Further columns of a [`FeatureRow`](super::part::FeatureRow).
pub(super) const FEATURE: &str = "envelope, sort_key, xmin, ymin, xmax, ymax";

/// Nothing has to survive a crash. SQLite also sorts within the size of its cache, 48 MiB.
const SETTINGS: &str =
    "PRAGMA page_size = 8192; PRAGMA cache_size = -49152; PRAGMA journal_mode = OFF;
  PRAGMA synchronous = OFF; PRAGMA temp_store = FILE; BEGIN";

/// SQLite database in `TMPDIR` or `/var/tmp`, whose file has no name and ends with its process.
#[derive(Debug)]
pub(super) struct Scratch(Connection);

impl Scratch {
    pub(super) fn open() -> Result<Self, Fault> {
        let scratch = Self(Connection::open("").map_err(failed)?);
        scratch.script(SETTINGS).map(|()| scratch)
    }

    pub(super) fn script(&self, sql: &str) -> Result<(), Fault> {
        self.0.execute_batch(sql).map_err(failed)
    }

    pub(super) fn execute(&self, sql: &str, values: impl Params) -> Result<(), Fault> {
        let mut statement = self.0.prepare_cached(sql).map_err(failed)?;
        statement.execute(values).map(drop).map_err(failed)
    }

    /// Inserts or replaces a row with all its columns.
    pub(super) fn insert(&self, table: &str, values: Vec<Value>) -> Result<(), Fault> {
        let marks = ",?".repeat(values.len() - 1);
        let sql = format!("INSERT OR REPLACE INTO {table} VALUES (?{marks})");
        self.execute(&sql, params_from_iter(values))
    }

    /// Passes each row of a query to `visit`: its first columns as an `R`, and the others.
    pub(super) fn each<R: PartRow>(
        &self,
        sql: &str,
        values: impl Params,
        mut visit: impl FnMut(R, &[Value]) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut statement = self.0.prepare_cached(sql).map_err(failed)?;
        let columns = statement.column_count();
        let mut rows = statement.query(values).map_err(failed)?;
        while let Some(row) = rows.next().map_err(failed)? {
            let values = (0..columns).map(|at| row.get(at));
            let values: Vec<Value> = values.collect::<Result<_, _>>().map_err(failed)?;
            let mut values = values.into_iter();
            let row = R::of_values(&mut values);
            let row = row.ok_or_else(|| failed(rusqlite::Error::InvalidQuery))?;
            visit(row, values.as_slice())?;
        }
        Ok(())
    }

    /// Returns the rows of a query, without their further columns.
    pub(super) fn all<R: PartRow>(&self, sql: &str, values: impl Params) -> Result<Vec<R>, Fault> {
        let mut found = Vec::new();
        self.each(sql, values, |row, _| {
            found.push(row);
            Ok(())
        })?;
        Ok(found)
    }

    /// Returns the result of a query for one number.
    pub(super) fn number(&self, sql: &str, values: impl Params) -> Result<i64, Fault> {
        let mut statement = self.0.prepare_cached(sql).map_err(failed)?;
        statement
            .query_row(values, |row| row.get(0))
            .map_err(failed)
    }
}

/// Returns the number in a further column; `None` for NULL.
pub(super) fn number_at(values: &[Value], at: usize) -> Option<i64> {
    match values.get(at) {
        Some(Value::Integer(number)) => Some(*number),
        _ => None,
    }
}

fn failed(error: rusqlite::Error) -> Fault {
    let detail = format!(
        "cannot sort the state in temporary files: {error}; set TMPDIR to a directory with enough space"
    );
    Fault::new(FaultKind::Configuration, detail)
}
