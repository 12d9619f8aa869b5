//! Definitions of the columns and constraints of a table, as they were written. Only its statement has all of them.

use geoclaim_consumer::database::gpkg::{connection::LayerConnection, declaration::token_bytes};
use rusqlite::Result;

/// A column of an existing table.
pub(super) struct ColumnDefinition {
    pub(super) name: String,
    pub(super) kind: String,
    /// All after its type: its default, its constraints and its expression.
    pub(super) constraints: String,
    pub(super) is_generated: bool,
}

/// An existing table, without its primary key.
pub(super) struct TableDefinition {
    pub(super) columns: Vec<ColumnDefinition>,
    /// Constraints that follow the columns.
    pub(super) constraints: Vec<String>,
}

impl TableDefinition {
    /// Replaces a text in all constraints and expressions.
    pub(super) fn replace(&mut self, from: &str, to: &str) {
        let of_columns = self
            .columns
            .iter_mut()
            .map(|column| &mut column.constraints);
        for sql in of_columns.chain(&mut self.constraints) {
            *sql = sql.replace(from, to);
        }
    }
}

/// Reads the columns and constraints of the layer from the catalog and from its `CREATE TABLE`
/// statement. Leaves out the primary key constraint.
pub(super) fn read_definition(connection: LayerConnection<'_>) -> Result<TableDefinition> {
    const STATEMENT: &str = "SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = {features_name} COLLATE NOCASE";
    const COLUMNS: &str =
        "SELECT name, type, pk > 0, hidden > 0 FROM pragma_table_xinfo({features_name})";
    let statement: String = connection.query_row(STATEMENT, [], |row| row.get(0))?;

    // The statement has the columns in the order of the catalog, and then the constraints.
    let mut declarations = items(&statement).into_iter();
    let mut catalog = connection.prepare_cached(COLUMNS)?;
    let columns = catalog.query_map([], |row| {
        let (name, kind, is_key, is_generated): (String, String, bool, bool) = row.try_into()?;
        let constraints = match declarations.next() {
            Some(sql) if !is_key => format!(" {}", after_type(sql, &kind)),
            _ => String::new(),
        };
        Ok(ColumnDefinition {
            name,
            kind,
            constraints,
            is_generated,
        })
    })?;
    let columns = columns.collect::<Result<_>>()?;

    Ok(TableDefinition {
        columns,
        constraints: declarations
            .filter(|sql| !has_keyword(sql, "PRIMARY"))
            .map(str::to_owned)
            .collect(),
    })
}

pub(super) fn has_keyword(sql: &str, keyword: &str) -> bool {
    tokens(sql).any(|(_, token)| token.eq_ignore_ascii_case(keyword))
}

/// Returns the words, texts and signs of SQL with their starts, without spaces and comments.
fn tokens(sql: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        let start = offset;
        let rest = sql.get(start..).filter(|rest| !rest.is_empty())?;
        let mut length = token_bytes(rest);
        // A quote that is doubled belongs to the name.
        while rest.starts_with(['"', '\'', '`']) && rest[length..].starts_with(&rest[..1]) {
            length += token_bytes(&rest[length..]);
        }
        offset += length;
        Some((start, &rest[..length]))
    })
    .filter(|(_, token)| {
        !(token.trim().is_empty() || token.starts_with("--") || token.starts_with("/*"))
    })
}

/// Returns what the definition of a column has after its name and its type.
fn after_type<'a>(sql: &'a str, kind: &str) -> &'a str {
    let next = tokens(sql).nth(1 + tokens(kind).count());
    next.map_or("", |(start, _)| &sql[start..])
}

/// Splits what a `CREATE TABLE` has in parentheses at its commas.
fn items(statement: &str) -> Vec<&str> {
    let mut items = Vec::new();
    let mut depth = 0;
    let mut start = 0;
    for (offset, token) in tokens(statement) {
        if depth == 1 && matches!(token, "," | ")") {
            items.push(statement[start..offset].trim_start());
        }
        depth += i32::from(token == "(") - i32::from(token == ")");
        if depth == 1 && matches!(token, "," | "(") {
            start = offset + 1;
        }
    }
    items
}
