//! Lets the rows of the user's tables keep their features when a value that they refer to changes.
//!
//! A GeoPackage does not enforce foreign keys, so a row whose feature is deleted stays.

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::{
    gpkg::{connection::LayerConnection, declaration::without_triggers},
    quoted,
};
use rusqlite::{Connection, OptionalExtension as _, Result};

use super::rows::RowFailure;
use crate::blocked_change_fault;

/// Foreign key to the layer. Its columns have quotes.
pub(super) struct Referrer {
    pub(super) table: String,
    columns: Vec<String>,
    targets: Vec<String>,
    /// Whether a pull writes all its columns.
    is_pulled: bool,
}

/// Returns the foreign keys to the layer, apart from those whose values a pull writes. Their order
/// is the same before and after a change of the layer's columns.
pub(super) fn read_referrers(connection: LayerConnection<'_>) -> Result<Vec<Referrer>> {
    const KEYS: &str = r#"SELECT tables.name, seq, "from", "to"
      FROM sqlite_schema AS tables, pragma_foreign_key_list(tables.name)
      WHERE tables.type = 'table' AND "table" = {features_name} COLLATE NOCASE ORDER BY tables.name, id, seq"#;

    let mut referrers = Vec::<Referrer>::new();
    for row in connection
        .prepare_cached(KEYS)?
        .query_map([], |row| row.try_into())?
    {
        let (table, position, column, target): (String, u32, String, Option<String>) = row?;
        let is_pulled = connection.tables.is_of_peer(&table, &column);
        let column = quoted(&column);
        let target = target.map_or_else(|| connection.tables.key(), |name| quoted(&name));

        // A key with several columns has a row for each.
        if position > 0
            && let Some(last) = referrers.last_mut()
        {
            last.columns.push(column);
            last.targets.push(target);
            last.is_pulled &= is_pulled;
        } else {
            referrers.push(Referrer {
                table,
                columns: vec![column],
                targets: vec![target],
                is_pulled,
            });
        }
    }

    referrers.retain(|referrer| !referrer.is_pulled);
    Ok(referrers)
}

/// Gives a column that is no longer the key the unique index that a foreign key to it needs.
pub(super) fn keep_unique(connection: LayerConnection<'_>, column: &str) -> Result<(), RowFailure> {
    let layer = connection.tables.name();
    let referrers = read_referrers(connection)?;
    let Some(Referrer { table, .. }) = referrers
        .iter()
        .find(|referrer| referrer.targets_one_of(&[column]) && referrer.is_valid(connection))
    else {
        return Ok(());
    };

    let created = connection.file.execute_batch(&format!(
        "CREATE UNIQUE INDEX IF NOT EXISTS {} ON {} ({})",
        quoted(&format!("geoclaim_{layer}_{column}_key")),
        connection.features(),
        quoted(column)
    ));
    created.map_err(|error| match RowFailure::from(error) {
        failure if failure.is_duplicate() => {
            failure.blaming(layer, &format!("foreign key of the table {table}"))
        }
        failure => failure,
    })
}

/// Drops the unique indexes that [`keep_unique`] has made for former keys, if their column
/// `is_dropped`. Returns the names of these columns.
pub(super) fn release_former_keys(
    connection: LayerConnection<'_>,
    is_dropped: impl Fn(&str) -> bool,
) -> Result<Vec<String>> {
    // Up to version 0.1.1, the name had no prefix.
    const INDEXES: &str = "SELECT list.name, info.name FROM pragma_index_list(?1) AS list, pragma_index_info(list.name) AS info
      WHERE list.name GLOB 'geoclaim_*_key' OR lower(list.name) = lower(?1 || '_fid_key')";
    let file = connection.file;
    let mut indexes: Vec<(String, String)> = file
        .prepare(INDEXES)?
        .query_map([connection.tables.name()], |row| row.try_into())?
        .collect::<Result<_>>()?;
    indexes.retain(|(_, column)| is_dropped(column));
    for (index, _) in &indexes {
        file.execute_batch(&format!("DROP INDEX {}", quoted(index)))?;
    }
    Ok(indexes.into_iter().map(|(_, column)| column).collect())
}

/// Returns a list of columns of one table. With its name, SQLite does not take a missing column for a text.
fn qualified_list(table: &str, columns: &[String]) -> String {
    columns
        .iter()
        .map(|column| format!("{table}.{column}"))
        .collect::<Vec<_>>()
        .join(", ")
}

impl Referrer {
    /// Returns the condition for a row of `layer` that it refers to.
    pub(super) fn condition(&self) -> String {
        format!(
            "({}) IN (SELECT {} FROM {} AS child)",
            qualified_list("layer", &self.targets),
            qualified_list("child", &self.columns),
            quoted(&self.table)
        )
    }

    /// Returns whether the layer has the columns that it refers to.
    pub(super) fn is_valid(&self, connection: LayerConnection<'_>) -> bool {
        let (table, condition) = (connection.features(), self.condition());
        let probe = format!("SELECT {condition} FROM {table} AS layer");
        connection.file.prepare(&probe).is_ok()
    }

    /// Returns the names of the columns in its table of links.
    fn values(&self) -> Vec<String> {
        (0..self.columns.len())
            .map(|index| format!("value{index}"))
            .collect()
    }

    /// Returns the names of the columns with the new values in the table of moves.
    fn new_values(&self) -> Vec<String> {
        self.values()
            .iter()
            .map(|name| format!("new_{name}"))
            .collect()
    }

    /// Returns the columns of `layer` that it refers to, with these aliases, each after a comma.
    fn targets_as(&self, aliases: Vec<String>) -> String {
        self.targets
            .iter()
            .zip(aliases)
            .map(|(target, name)| format!(", layer.{target} AS {name}"))
            .collect()
    }

    fn targets_one_of(&self, names: &[&str]) -> bool {
        let [target] = &self.targets[..] else {
            return false;
        };
        let target = target.trim_matches('"');
        names.iter().any(|name| name.eq_ignore_ascii_case(target))
    }
}

/// For each foreign key that works, a temporary table with the key and the values of each row that it refers to.
pub(super) struct Links(Vec<Option<String>>);

impl Links {
    /// Copies the key and the referenced values of each referenced row to a temporary table. Call
    /// it after the deletions, and before the rows are written.
    pub(super) fn record(connection: LayerConnection<'_>) -> Result<Self> {
        let mut tables = Vec::new();
        for (number, referrer) in read_referrers(connection)?.iter().enumerate() {
            if !referrer.is_valid(connection) {
                // `follow` pairs this list with the foreign keys by position.
                tables.push(None);
                continue;
            }

            let links = format!("temp.geoclaim_links{number}");
            let aliased_targets = referrer.targets_as(referrer.values());
            connection.file.execute_batch(&format!(
                "CREATE TABLE {links} AS SELECT layer._rowid_ AS key{aliased_targets} FROM {} AS layer WHERE {}",
                connection.features(),
                referrer.condition()
            ))?;
            tables.push(Some(links));
        }
        Ok(Self(tables))
    }

    /// Gives the recorded rows their new keys from the table `geoclaim_keys`.
    pub(super) fn renumber(&self, file: &Connection) -> Result<()> {
        for links in self.0.iter().flatten() {
            file.execute_batch(&format!(
                "UPDATE {links} SET key = (SELECT new FROM temp.geoclaim_keys WHERE old = key)"
            ))?;
        }
        Ok(())
    }

    /// Updates the rows that refer to a changed value. The numbers in the columns `renumbered` have another
    /// meaning now, so a reference to a deleted row becomes negative, and finds no other feature.
    pub(super) fn follow(
        self,
        connection: LayerConnection<'_>,
        renumbered: &[&str],
    ) -> Result<(), RowFailure> {
        for (referrer, links) in read_referrers(connection)?.iter().zip(self.0) {
            let Some(links) = links else { continue };
            let layer = connection.tables.name();
            let table = &referrer.table;
            if !referrer.is_valid(connection) {
                return Err(blocked_change_fault(
                    layer,
                    &format!("foreign key of the table {table}"),
                )
                .into());
            }

            let is_renumbered = referrer.targets_one_of(renumbered);
            record_moves(connection, referrer, &links, is_renumbered)?;
            if let Some(cause) = find_conflict(connection, referrer, &links, is_renumbered)? {
                let detail = message!(
                    "cannot pull into the layer {layer:?}: the table {table} {cause}; hint: change that table, and pull again"
                );
                return Err(Fault::new(FaultKind::Rejected, detail).into());
            }

            apply_moves(connection, referrer)?;
            connection.file.execute_batch(&format!(
                "DROP TABLE {links}; DROP TABLE temp.geoclaim_moves"
            ))?;
        }
        Ok(())
    }
}

/// Makes the table `geoclaim_moves`, with the old and the new form of each reference that changes.
fn record_moves(
    connection: LayerConnection<'_>,
    referrer: &Referrer,
    links: &str,
    is_renumbered: bool,
) -> Result<()> {
    let aliased_targets = referrer.targets_as(referrer.new_values());
    connection.file.execute_batch(&format!(
        "CREATE TABLE temp.geoclaim_moves AS SELECT links.*{aliased_targets} FROM {links} AS links
         JOIN {} AS layer ON layer._rowid_ = links.key WHERE ({}) IS NOT ({})",
        connection.features(),
        qualified_list("layer", &referrer.targets),
        qualified_list("links", &referrer.values())
    ))?;
    if !is_renumbered {
        return Ok(());
    }

    // A reference to a deleted row becomes negative, so that it finds no renumbered feature.
    let table = quoted(&referrer.table);
    let column = &referrer.columns[0];
    connection.file.execute_batch(&format!(
        "INSERT INTO temp.geoclaim_moves SELECT DISTINCT NULL, {column}, -{column} FROM {table}
         WHERE typeof({column}) = 'integer' AND {column} > 0 AND {column} NOT IN (SELECT value0 FROM {links})"
    ))
}

fn has_move(file: &Connection, condition: &str) -> Result<bool> {
    let any = format!("SELECT 1 FROM temp.geoclaim_moves WHERE {condition}");
    file.prepare(&any)?.exists([])
}

/// Checks the updates of a foreign key that `temp.geoclaim_moves` lists. Returns the reason, for an
/// error message, if a referring row would lose its feature or get another.
fn find_conflict(
    connection: LayerConnection<'_>,
    referrer: &Referrer,
    links: &str,
    is_renumbered: bool,
) -> Result<Option<String>> {
    const NESTED_KEYS: &str = r#"SELECT tables.name, coalesce("to", (SELECT name FROM pragma_table_info(?1) WHERE pk = seq + 1), '')
      FROM sqlite_schema AS tables, pragma_foreign_key_list(tables.name)
      WHERE tables.type = 'table' AND "table" = ?1 COLLATE NOCASE"#;

    let file = connection.file;
    let is_null = referrer.new_values().join(" IS NULL OR ");
    if has_move(file, &format!("{is_null} IS NULL"))? {
        return Ok(Some("refers to a value that is now null".to_owned()));
    }

    if is_renumbered {
        let table = quoted(&referrer.table);
        let column = &referrer.columns[0];
        let reused = format!(
            "SELECT quote(child.{column}) FROM {table} AS child WHERE child.{column} NOT IN (SELECT value0 FROM {links})
             AND iif(typeof(child.{column}) = 'integer', -abs(child.{column}), child.{column}) IN (SELECT layer.{} FROM {} AS layer)",
            referrer.targets[0],
            connection.features()
        );
        let reused_id = file.query_row(&reused, [], |row| row.get::<_, String>(0));
        if let Some(id) = reused_id.optional()? {
            return Ok(Some(format!(
                "refers to the deleted feature {id}, whose id another feature gets"
            )));
        }
    }

    if !has_move(file, "TRUE")? {
        return Ok(None);
    }
    // The referring columns change, which would break a further foreign key to them.
    for row in file
        .prepare(NESTED_KEYS)?
        .query_map([&referrer.table], |row| row.try_into())?
    {
        let (other, target): (String, String) = row?;
        let target = quoted(&target);
        if referrer
            .columns
            .iter()
            .any(|column| column.eq_ignore_ascii_case(&target))
        {
            return Ok(Some(format!(
                "gets other ids, which the foreign key of the table {other} cannot follow"
            )));
        }
    }
    Ok(None)
}

/// Rewrites the foreign key columns of the referring table as `temp.geoclaim_moves` lists, without
/// running triggers.
fn apply_moves(connection: LayerConnection<'_>, referrer: &Referrer) -> Result<()> {
    let file = connection.file;
    if !has_move(file, "TRUE")? {
        return Ok(());
    }

    let table = quoted(&referrer.table);
    let stored: Vec<String> = file
        .prepare("SELECT name FROM pragma_table_xinfo(?1) WHERE hidden = 0")?
        .query_map([&referrer.table], |row| {
            row.get(0).map(|name: String| quoted(&name))
        })?
        .collect::<Result<_>>()?;
    let stored = stored.join(", ");
    let columns = referrer.columns.join(", ");
    let old = qualified_list("moves", &referrer.values());
    let new = qualified_list("moves", &referrer.new_values());
    let is_moved = format!("({columns}) IN (SELECT {old} FROM temp.geoclaim_moves AS moves)");

    // In place, two rows could not exchange the values of a unique column.
    let rewrite = format!(
        "CREATE TABLE temp.geoclaim_moved AS SELECT {stored} FROM {table} WHERE {is_moved};
         DELETE FROM {table} WHERE {is_moved};
         UPDATE temp.geoclaim_moved AS child SET ({columns}) = ({new}) FROM temp.geoclaim_moves AS moves WHERE ({}) = ({old});
         INSERT INTO {table} ({stored}) SELECT * FROM temp.geoclaim_moved;
         DROP TABLE temp.geoclaim_moved",
        qualified_list("child", &referrer.columns)
    );
    without_triggers(connection, || file.execute_batch(&rewrite))
}
