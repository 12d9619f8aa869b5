//! Finds and deletes the rows that a change leaves out.

use std::pin::pin;

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Fault,
    sort::{SortedRecords, Sorter},
};
use geoclaim_consumer::database::{LayerTables, quoted};
use tokio_postgres::Row;

use super::session::{Session, pg_fault};
use crate::{RowPairing, Succession, Successors, TableChange, TableColumns, TableLayout};

/// Most ids in one statement.
const BATCH_IDS: usize = 50_000;

/// For each column of the user and each foreign key to the table, the condition for a row `held` that uses it.
const USES: &str = "SELECT format('held.%I IS NOT NULL', attname) FROM pg_attribute
    WHERE attrelid = to_regclass($1) AND attname = ANY ($2::text[]) AND attgenerated = ''
  UNION ALL
  SELECT CASE WHEN has_table_privilege(conrelid, 'SELECT') THEN format('(%s) IN (SELECT %s FROM %s)',
      (SELECT string_agg(format('held.%I', attname), ', ' ORDER BY array_position(confkey, attnum))
        FROM pg_attribute WHERE attrelid = confrelid AND attnum = ANY (confkey)),
      (SELECT string_agg(quote_ident(attname), ', ' ORDER BY array_position(conkey, attnum))
        FROM pg_attribute WHERE attrelid = conrelid AND attnum = ANY (conkey)),
      conrelid::regclass) ELSE 'true' END
    FROM pg_constraint WHERE confrelid = to_regclass($1)";

/// Returns the expression for the id that a column has. An integer of the type `numeric` can have decimals.
pub(super) fn id_text(column: &str, kind: &str) -> String {
    if kind.starts_with("numeric") {
        format!(r"regexp_replace({}::text, '\.0+$', '')", quoted(column))
    } else {
        format!("{}::text", quoted(column))
    }
}

/// Returns the expression for the id of a row. It is empty for a row without one.
pub(super) fn id_expression(layout: &TableLayout, columns: &TableColumns) -> String {
    match columns
        .present
        .iter()
        .find(|(name, _)| *name == layout.key_name)
    {
        Some((name, kind)) => format!("coalesce({}, '')", id_text(name, kind)),
        None => "''::text".to_owned(),
    }
}

async fn each_row(
    session: &Session,
    query: &str,
    mut visit: impl FnMut(&Row) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut rows = pin!(
        session
            .0
            .query_raw(query, [0_i32; 0])
            .await
            .map_err(pg_fault)?
    );
    while let Some(row) = rows.try_next().await.map_err(pg_fault)? {
        visit(&row)?;
    }
    Ok(())
}

fn sort_fault(error: std::io::Error) -> Fault {
    Fault::unavailable(message!(
        "cannot sort the ids: {error}; hint: make room for temporary files"
    ))
    .caused_by(&error)
    .about(geoclaim_common::Setting::SpoolDirectory)
}

/// Sorted ids.
pub(super) struct IdSet(SortedRecords);

impl IdSet {
    fn new(
        change: &TableChange<'_>,
        ids: impl Iterator<Item = Result<String, Fault>>,
    ) -> Result<Self, Fault> {
        let mut sorter = Sorter::new(change.spool);
        for id in ids {
            sorter.push(id?.as_bytes(), |_| {}).map_err(sort_fault)?;
        }
        sorter.finish().map(Self).map_err(sort_fault)
    }

    /// Takes the ids of the rows that have a digest.
    pub(super) fn of_change(change: &TableChange<'_>) -> Result<Self, Fault> {
        let present =
            (change.rows)().filter(|row| !row.as_ref().is_ok_and(|row| row.digest.is_none()));
        Self::new(change, present.map(|row| Ok(row?.id)))
    }

    /// Returns the ids of a query that are not in the set.
    pub(super) async fn ids_not_in_set(
        &self,
        session: &Session,
        change: &TableChange<'_>,
        query: &str,
    ) -> Result<impl Iterator<Item = Result<String, Fault>> + use<>, Fault> {
        let mut sorter = Sorter::new(change.spool);
        each_row(session, query, |row| {
            sorter
                .push(row.get::<_, &str>(0).as_bytes(), |_| {})
                .map_err(sort_fault)
        })
        .await?;

        // Both lists are sorted, so one pass over them finds the difference.
        let mut queried = sorter
            .finish()
            .and_then(|sorted| sorted.from(b""))
            .map_err(sort_fault)?;
        let mut members = self.0.from(b"").map_err(sort_fault)?;
        let mut next = move || {
            while let Some((id, _)) = queried.record() {
                while members.record().is_some_and(|(member, _)| member < id) {
                    members.advance()?;
                }
                let is_member = members.record().is_some_and(|(member, _)| member == id);
                let absent_id = (!is_member).then(|| String::from_utf8_lossy(id).into_owned());
                queried.advance()?;
                if absent_id.is_some() {
                    return Ok(absent_id);
                }
            }
            Ok(None)
        };
        Ok(std::iter::from_fn(move || {
            next().map_err(sort_fault).transpose()
        }))
    }
}

/// Runs a statement for each batch of ids. Returns the number of rows that it has deleted.
async fn delete(
    session: &Session,
    statement: &str,
    mut ids: impl Iterator<Item = Result<String, Fault>>,
) -> Result<u64, Fault> {
    let mut count = 0;
    loop {
        let batch: Vec<String> = ids.by_ref().take(BATCH_IDS).collect::<Result<_, _>>()?;
        if batch.is_empty() {
            return Ok(count);
        }
        count += session
            .0
            .execute(statement, &[&batch])
            .await
            .map_err(pg_fault)?;
    }
}

/// Deletes the rows that a change lists as deleted (those without a digest), and their bookkeeping
/// records. Returns the number of deleted rows.
pub(super) async fn remove_listed(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<u64, Fault> {
    let table = tables.table("features");
    let bookkeeping = tables.table("geoclaim_rows");
    let key = layout.id_column();
    // Only an id in the bookkeeping is sure to have the type of the key.
    let statement = format!(
        "WITH geoclaim_gone AS (DELETE FROM {bookkeeping} WHERE id IN (SELECT unnest($1::text[])) RETURNING id)
         DELETE FROM {table} AS held USING geoclaim_gone AS gone WHERE held.{} = gone.id::{}",
        quoted(&key.name),
        key.declared
    );
    let listed = (change.rows)().filter(|row| !row.as_ref().is_ok_and(|row| row.digest.is_some()));
    delete(session, &statement, listed.map(|row| Ok(row?.id))).await
}

/// Deletes the rows that have no successor. Without `successors`, deletes those whose ids the change
/// lacks. `id` is the [expression](id_expression) for the id of a row. Returns their number.
pub(super) async fn remove_others(
    session: &Session,
    tables: &LayerTables,
    id: &str,
    change: &TableChange<'_>,
    successors: Option<&Successors>,
) -> Result<u64, Fault> {
    let mut staying = IdSet::of_change(change)?;
    keep_only(
        session,
        change,
        &tables.table("geoclaim_rows"),
        "id",
        &staying,
    )
    .await?;
    // The bookkeeping is pruned by the ids of the change, but the table still has the old ids.
    if let Some(successors) = successors {
        staying = IdSet::new(change, successors.keys().cloned().map(Ok))?;
    }
    keep_only(session, change, &tables.table("features"), id, &staying).await
}

/// Deletes the rows of a table whose `id` is not in a set. Returns their number.
async fn keep_only(
    session: &Session,
    change: &TableChange<'_>,
    table: &str,
    id: &str,
    staying: &IdSet,
) -> Result<u64, Fault> {
    let others = staying
        .ids_not_in_set(session, change, &format!("SELECT {id} FROM {table}"))
        .await?;
    let statement = format!("DELETE FROM {table} WHERE {id} IN (SELECT unnest($1::text[]))");
    delete(session, &statement, others).await
}

/// Reads all rows, and pairs them with those of a change whose ids have another source. Returns
/// `None` if the ids keep their meaning, or if the table is large or lacks its key, and no row has
/// a value of the user or is referenced. Fails if such a row exists without the key.
pub(super) async fn pair_rows(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    columns: &TableColumns,
    succession: Option<Succession<'_, '_>>,
) -> Result<Option<RowPairing>, Fault> {
    let has_key = columns.has(&layout.key_name);
    if has_key && succession.is_none() {
        return Ok(None);
    }

    let table = tables.table("features");
    let mut uses = session.texts(USES, &[&table, &columns.own_names()]).await?;
    // This keeps the condition valid if the list is empty.
    uses.push("false".to_owned());
    let has_values = uses.join(" OR ");
    let any_used_row = format!("SELECT FROM {table} AS held WHERE {has_values} LIMIT 1");
    let max_rows = Succession::MAX_UNUSED_ROWS;
    let row_beyond_limit = format!("SELECT FROM {table} LIMIT 1 OFFSET {max_rows}");
    let needs_values = !has_key || session.has_row(&row_beyond_limit, &[]).await?;
    if needs_values && !session.has_row(&any_used_row, &[]).await? {
        return Ok(None);
    }
    let mut succession = match succession {
        Some(succession) if has_key => succession,
        _ => return Err(super::create::missing_key_fault(tables, layout)),
    };

    let id = id_expression(layout, columns);
    let geometry = if layout.has_geometry && columns.has(&layout.geometry) {
        format!("ST_AsBinary({}::geometry, 'NDR')", quoted(&layout.geometry))
    } else {
        "NULL::bytea".to_owned()
    };
    let compared = succession.columns();
    let texts: String = compared
        .iter()
        .map(|name| format!(", {}::text", quoted(name)))
        .collect();
    let query =
        format!("SELECT {id}, ({has_values}) IS TRUE, {geometry}{texts} FROM {table} AS held");
    each_row(session, &query, |row| {
        let values = (0..compared.len()).map(|index| row.get(3 + index));
        succession.add(row.get(0), row.get(1), row.get(2), values.collect());
        Ok(())
    })
    .await?;
    succession.finish(tables.name()).map(Some)
}

/// Passes the id and the digest of each row to `visit`.
pub(super) async fn each_digest(
    session: &Session,
    tables: &LayerTables,
    visit: &mut dyn FnMut(&str, i64) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let query = tables.sql("SELECT id, digest FROM {geoclaim_rows}");
    each_row(session, &query, |row| {
        visit(
            row.try_get(0).map_err(pg_fault)?,
            row.try_get(1).map_err(pg_fault)?,
        )
    })
    .await
}
