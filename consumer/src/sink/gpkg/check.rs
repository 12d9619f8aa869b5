//! Checks and repairs the spatial index and the attribute columns of a GeoPackage.

use async_trait::async_trait;
use geoclaim_common::{
    Fault, Spool, schema::DatabaseColumn, sort::Sorter, sqlite::is_busy, telemetry,
};
use geoclaim_geometry::system::WGS_84;
use rusqlite::{Error, ErrorCode, OptionalExtension as _, Result};

use super::{
    GeoPackageSink,
    boxes::{Edges, each_box},
    bulk::has_user_trigger,
    columns,
    connection::LayerConnection,
    index,
    row::full,
    values::type_for,
};
use crate::sink::{
    ColumnFlaw, LayerCheck,
    attributes::{ColumnChange, ColumnGoal, quoted},
    survey::{ColumnRepair, ValueSurvey},
};

/// Suffixes of the names of the triggers, in the versions 1.3 and 1.4 of the standard.
const TRIGGERS: [&str; 2] = [
    "insert delete update1 update2 update3 update4",
    "insert delete update2 update4 update5 update6 update7",
];

/// Largest difference between an edge and its float in the index, as a part of the edge.
const ROUNDING: f64 = 1e-6;

const DECLARE_WGS_84: &str =
    "UPDATE gpkg_contents SET srs_id = 4326 WHERE table_name = {features_name} COLLATE NOCASE;
  UPDATE gpkg_geometry_columns SET srs_id = 4326 WHERE table_name = {features_name} COLLATE NOCASE";

/// Describes the SRS that the tables of the standard name for the layer, unless it has this number.
pub fn other_srs(connection: LayerConnection<'_>, srs_id: i32) -> Result<Option<String>> {
    const OTHER: &str = "SELECT 'SRS ' || coalesce(srs_id, 'null')
      FROM (SELECT table_name, srs_id FROM gpkg_geometry_columns UNION ALL SELECT table_name, srs_id FROM gpkg_contents)
      WHERE table_name = {features_name} COLLATE NOCASE AND srs_id IS NOT ?1";
    if !connection
        .file
        .table_exists(None, "gpkg_geometry_columns")?
    {
        return Ok(None);
    }
    connection
        .query_row(OTHER, [srs_id], |row| row.get(0))
        .optional()
}

#[async_trait]
impl LayerCheck for GeoPackageSink {
    async fn index_flaw(&self) -> Result<Option<String>, Fault> {
        let spool = self.settings.spool.clone();
        self.with(move |connection| {
            let _transaction = connection.file.unchecked_transaction()?;
            index_flaw(connection, &spool)
        })
        .await
    }

    async fn rebuild_index(&self) -> Result<(), Fault> {
        let spool = self.settings.spool.clone();
        self.with(move |connection| {
            let transaction = connection.begin()?;
            index::create(connection, &spool)?;
            transaction.commit()
        })
        .await
    }

    async fn follow_types(&self, types: &[DatabaseColumn]) -> Result<bool, Fault> {
        let goal = ColumnGoal::new(types, type_for);
        self.with(move |connection| follow_types(connection, &goal))
            .await
    }

    async fn column_flaws(
        &self,
        types: &[DatabaseColumn],
        repairs: bool,
    ) -> Result<Vec<ColumnFlaw>, Fault> {
        let goal = ColumnGoal::new(types, type_for).for_verification();
        self.with(move |connection| column_flaws(connection, &goal, repairs))
            .await
    }
}

fn follow_types(connection: LayerConnection<'_>, goal: &ColumnGoal) -> Result<bool> {
    let placeholders = goal.placeholders();
    let present = columns::load(connection)?;
    let is_right = goal.differences(&present).is_empty();
    // Nearly always, this needs no lock of the file.
    if is_right
        && !placeholders
            .iter()
            .any(|placeholder| present.would_add(placeholder, columns::MAX_COLUMNS))
    {
        return Ok(true);
    }

    let transaction = connection.begin()?;
    let mut present = columns::restore(connection)?;
    for placeholder in &placeholders {
        columns::fit(connection, &mut present, placeholder)?;
    }
    for due in due_repairs(connection, goal)? {
        if let Err(why) = connection.attempt(|| repair(connection, &due))? {
            telemetry::column_refused(&due.property, &why);
        }
    }
    transaction.commit().map(|()| is_right)
}

/// Returns the flaws of the SRS and of the attribute columns. With `repairs`, returns only those that
/// SQLite refuses to repair.
fn column_flaws(
    connection: LayerConnection<'_>,
    goal: &ColumnGoal,
    repairs: bool,
) -> Result<Vec<ColumnFlaw>> {
    let transaction = if repairs {
        connection.begin()?
    } else {
        connection.file.unchecked_transaction()?
    };

    let mut flaws = Vec::new();
    if let Some(other) = other_srs(connection, WGS_84.into())? {
        if repairs {
            connection.execute_batch(DECLARE_WGS_84)?;
        } else {
            let [has, needs] = [&*other, "EPSG:4326"].map(|crs| Some(format!("geometry in {crs}")));
            flaws.push(ColumnFlaw::of_table("geom".to_owned(), has, needs));
        }
    }

    for due in due_repairs(connection, goal)? {
        if !repairs {
            flaws.push(due.flaw(None));
        } else if let Err(why) = connection.attempt(|| repair(connection, &due))? {
            flaws.push(due.flaw(Some(why)));
        }
    }
    transaction.commit().map(|()| flaws)
}

/// Returns whether an error comes from the content of the file.
fn is_damage(error: &Error) -> bool {
    let code = error.sqlite_error_code();
    !is_busy(error)
        && matches!(
            code,
            None | Some(ErrorCode::DatabaseCorrupt | ErrorCode::Unknown)
        )
}

/// Returns what is wrong with the spatial index, if anything.
pub fn index_flaw(connection: LayerConnection<'_>, spool: &Spool) -> Result<Option<String>> {
    match flaw_of_readable(connection, spool) {
        Err(error) if is_damage(&error) => Ok(Some(format!("it is damaged: {error}"))),
        flaw => flaw,
    }
}

/// Returns the first flaw of the spatial index: it or one of its triggers is missing, it is
/// damaged, or its entries differ from the rows.
fn flaw_of_readable(connection: LayerConnection<'_>, spool: &Spool) -> Result<Option<String>> {
    const REGISTERED: &str = "SELECT 1 FROM gpkg_extensions
      WHERE table_name = {features_name} COLLATE NOCASE AND extension_name = 'gpkg_rtree_index'";
    // A trigger of the index has its name twice: in its own name, and in its action.
    const TRIGGER_SUFFIXES: &str = "SELECT lower(substr(name, length(?1) + 2)) FROM sqlite_schema
      WHERE type = 'trigger' AND tbl_name = {features_name} COLLATE NOCASE AND instr(lower(name), lower(?1)) = 1
        AND instr(substr(lower(sql), instr(lower(sql), 'begin')), 'rtree_')";

    let name = index::name(connection);
    if !index::exists(connection)? || !connection.prepare_cached(REGISTERED)?.exists([])? {
        // Releases without these tables built no index. The next consumer does.
        let is_expected = connection.has_table("geoclaim_copies")?
            || connection.has_table("geoclaim_bookmarks")?
            || connection.has_table("geoclaim_pull")?;
        return Ok(is_expected.then(|| "it is missing".to_owned()));
    }

    let suffixes: Vec<String> = connection
        .prepare_cached(TRIGGER_SUFFIXES)?
        .query_map([&name], |row| row.get(0))?
        .collect::<Result<_>>()?;
    if let Some(end) = first_missing_trigger(&suffixes) {
        return Ok(Some(format!("its trigger {name}_{end} is missing")));
    }

    let result: String = connection
        .file
        .query_row("SELECT rtreecheck(?1)", [&name], |row| row.get(0))?;
    if result != "ok" {
        let first = result.lines().next().unwrap_or_default();
        return Ok(Some(format!("it is damaged: {first}")));
    }

    flaw_of_entries(connection, spool)
}

/// Returns the suffix of a missing trigger, by the version of the standard that lacks the fewest.
fn first_missing_trigger(present: &[String]) -> Option<&'static str> {
    let missing: Vec<&str> = TRIGGERS
        .iter()
        .map(|of_version| {
            of_version
                .split(' ')
                .filter(|suffix| !present.iter().any(|other| other == suffix))
                .collect()
        })
        .min_by_key(Vec::len)?;
    missing.first().copied()
}

/// Compares the entries of the index with the boxes of the rows, both in the order of their keys.
fn flaw_of_entries(connection: LayerConnection<'_>, spool: &Spool) -> Result<Option<String>> {
    let mut sorter = Sorter::new(spool);
    // An entry counts as extra until its row is found.
    let mut extra = 0;
    let mut statement = connection.file.prepare(&format!(
        "SELECT id, minx, maxx, miny, maxy FROM {}",
        index::table(connection)
    ))?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        let (number, west, east, south, north) = row.try_into()?;
        let edges = [west, east, south, north].map(f32::to_le_bytes);
        sorter
            .push(&sort_key(number), |to| to.extend(edges.as_flattened()))
            .map_err(full)?;
        extra += 1;
    }
    let mut entries = sorter
        .finish()
        .and_then(|sorted| sorted.from(b""))
        .map_err(full)?;

    let mut missing = 0;
    let mut wrong = 0;
    let in_order = format!("TRUE ORDER BY {}", connection.tables.key());
    each_box(connection, &in_order, [], |number, edges| {
        let key = sort_key(number);
        while entries
            .record()
            .is_some_and(|(entry_key, _)| *entry_key < key[..])
        {
            entries.advance().map_err(full)?;
        }
        match entries.record() {
            Some((entry_key, floats)) if *entry_key == key => {
                let entry =
                    [0, 1, 2, 3].map(|at| f32::from_le_bytes(floats.as_chunks().0[at]).into());
                extra -= 1;
                wrong += i64::from(!is_entry_of(entry, edges));
            }
            _ => missing += 1,
        }
        Ok(())
    })?;

    let flaw = format!("{missing} missing, {extra} extra and {wrong} different entries");
    Ok((missing + extra + wrong > 0).then(|| format!("it has {flaw}")))
}

/// Returns bytes that sort like the number, also if it is negative.
fn sort_key(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

/// Returns whether an entry of the index contains a box, and exceeds it only by rounding.
fn is_entry_of(entry: Edges, edges: Edges) -> bool {
    (0..4).all(|at| {
        // West and south are rounded down, east and north up.
        let outwards = if at % 2 == 0 { -1.0 } else { 1.0 };
        let excess = (entry[at] - edges[at]) * outwards;
        // A float has fewer digits near zero.
        let slack = f64::from(f32::MIN_POSITIVE);
        (-slack..=edges[at].abs() * ROUNDING + slack).contains(&excess)
    })
}

/// Reads the properties of the rows, and returns the column repairs that would lose no value.
fn due_repairs(connection: LayerConnection<'_>, goal: &ColumnGoal) -> Result<Vec<ColumnRepair>> {
    let columns = columns::load(connection)?;
    let mut survey = ValueSurvey::of(&columns, goal);
    let mut statement = connection.prepare_cached("SELECT properties FROM {features}")?;
    let mut rows = statement.query([])?;
    for count in 0_u64.. {
        let is_settled = count % 256 == 0 && survey.is_settled();
        match rows.next()? {
            Some(row) if !is_settled => survey.add(row.get_ref(0)?.as_str().ok()),
            _ => break,
        }
    }

    let features = connection.features();
    let mut due = Vec::new();
    for repair in survey.repairs() {
        // A row that a user has added has values without properties. They must stay.
        let values = repair
            .columns()
            .map(|name| quoted(name) + " NOT NULL")
            .collect::<Vec<_>>()
            .join(" OR ");
        let count =
            format!("SELECT count(*) FROM {features} WHERE properties IS NULL AND ({values})");
        let added_rows: i64 = connection.file.query_row(&count, [], |row| row.get(0))?;
        // SQLite keeps a column for a view or an index, but not for a trigger that assigns to it.
        let is_needed = repair.is_dropped && has_user_trigger(connection)?;
        if added_rows == 0 && !is_needed {
            due.push(repair);
        }
    }
    Ok(due)
}

fn repair(transaction: LayerConnection<'_>, due: &ColumnRepair) -> Result<()> {
    if due.is_dropped {
        return drop_column(transaction, &due.before.name);
    }
    if let Some(replaced) = &due.replaces {
        drop_column(transaction, replaced)?;
        let [old, new] = [&due.before.name, &due.after.name].map(|column| quoted(column));
        let features = transaction.features();
        transaction.file.execute_batch(&format!(
            "ALTER TABLE {features} RENAME COLUMN {old} TO {new}"
        ))?;
        let rename = "UPDATE {geoclaim_columns} SET column_name = ?2 WHERE property = ?1";
        transaction.execute(rename, [&due.property, &due.after.name])?;
    }
    if due.before.kind != due.after.kind {
        let change = ColumnChange {
            property: due.property.clone(),
            column: due.after.clone(),
            before: Some(due.before.kind),
        };
        columns::apply(transaction, &change)?;
    }
    Ok(())
}

fn drop_column(transaction: LayerConnection<'_>, name: &str) -> Result<()> {
    let features = transaction.features();
    transaction.file.execute_batch(&format!(
        "ALTER TABLE {features} DROP COLUMN {}",
        quoted(name)
    ))?;
    let forget = "DELETE FROM {geoclaim_columns} WHERE column_name = ?1";
    transaction.execute(forget, [name]).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(present: &str) -> Option<&'static str> {
        first_missing_trigger(&present.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_missing_trigger_is_named_by_the_closest_version_of_the_standard() {
        assert_eq!(TRIGGERS.map(missing), [None, None]);
        assert_eq!(
            missing("insert delete update1 update2 update4"),
            Some("update3")
        );
        assert_eq!(
            missing("insert delete update2 update4 update5 update7"),
            Some("update6")
        );
    }
}
