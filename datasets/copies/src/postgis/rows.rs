//! Sends the rows of a change, compares them with the table, and writes what differs.
//!
//! A new table is filled with `COPY`. For an existing one, the rows are parameters of statements. A temporary
//! table would need a further right, and a server that is no standby.

use std::{collections::BTreeMap, io::Write as _, pin::pin};

use bytes::Bytes;
use futures_util::SinkExt as _;
use geoclaim_common::{Digest, Fault};
use geoclaim_consumer::{
    database::{LayerTables, quoted},
    sink::RowDifference,
};
use geoclaim_geometry::wkb::without_srid;
use tokio_postgres::{Row, types::ToSql};

use super::{
    session::{Session, pg_fault},
    values,
};
use crate::{TableChange, TableDifferences, TableLayout, TableRow};

/// Number of bytes that `COPY` sends at once.
const CHUNK_BYTES: usize = 256 << 10;

/// Size from which rows are sent as one statement, in bytes.
const BATCH_BYTES: usize = 4 << 20;

/// Size from which a geometry is sent only if its row has another one, in bytes.
const LARGE_BYTES: usize = 16 << 10;

/// What a value needs in memory beside its text, in bytes.
const VALUE_BYTES: usize = 8;

/// Runs `COPY` into `target`, with the line that `write` makes of each row and its digest. Skips
/// deletions, and returns the number of rows.
async fn copy(
    session: &Session,
    target: &str,
    change: &TableChange<'_>,
    write: impl Fn(&TableRow, i64, &mut Vec<u8>) -> Result<(), Fault>,
) -> Result<u64, Fault> {
    let statement = format!("COPY {target} FROM STDIN");
    let sink = session.0.copy_in::<_, Bytes>(&statement).await;
    let mut sink = pin!(sink.map_err(pg_fault)?);

    let mut chunk = Vec::new();
    for row in (change.rows)() {
        let row = row?;
        if let Some(digest) = row.digest {
            write(&row, digest, &mut chunk)?;
            chunk.push(b'\n');
        }
        if chunk.len() >= CHUNK_BYTES {
            sink.send(std::mem::take(&mut chunk).into())
                .await
                .map_err(pg_fault)?;
        }
    }

    sink.send(chunk.into()).await.map_err(pg_fault)?;
    sink.finish().await.map_err(pg_fault)
}

pub(super) fn column_names(layout: &TableLayout) -> Vec<String> {
    layout
        .columns
        .iter()
        .map(|column| &*column.name)
        .chain(layout.geometry_name())
        .map(quoted)
        .collect()
}

/// Fills an empty table.
pub(super) async fn fill(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, Fault> {
    let target = format!(
        "{} ({})",
        tables.table("features"),
        column_names(layout).join(", ")
    );
    let missing = copy(session, &target, change, |row, _, line| {
        values::write_row(row, layout, change.shape, line)
    })
    .await?;

    copy(
        session,
        &tables.table("geoclaim_rows"),
        change,
        |row, digest, line| {
            values::write_text(&row.id, line);
            drop(write!(line, "\t{digest}"));
            Ok(())
        },
    )
    .await?;
    Ok(TableDifferences {
        missing,
        ..TableDifferences::default()
    })
}

/// Some rows, as an array for each column.
#[derive(Default)]
struct RowBatch {
    ids: Vec<String>,
    digests: Vec<i64>,
    columns: Vec<Vec<Option<String>>>,
    /// EWKB of each row. An empty one means that the stored geometry is unchanged.
    geometries: Vec<Option<Vec<u8>>>,
    bytes: usize,
}

impl RowBatch {
    fn add(
        &mut self,
        row: &TableRow,
        digest: i64,
        layout: &TableLayout,
        change: &TableChange<'_>,
    ) -> Result<(), Fault> {
        self.columns.resize(layout.columns.len(), Vec::new());
        for (column, value) in self.columns.iter_mut().zip(values::values(row, layout)?) {
            let text = values::text(value).map(Into::<String>::into);
            self.bytes += VALUE_BYTES + text.as_ref().map_or(0, String::len);
            column.push(text);
        }
        let geometry = values::ewkb(row, change.shape);
        self.bytes += row.id.len() + geometry.as_ref().map_or(0, Vec::len);
        self.geometries.push(geometry);
        self.ids.push(row.id.clone());
        self.digests.push(digest);
        Ok(())
    }

    /// Replaces each large geometry that the table already has with an empty one, so that it is not
    /// sent. `query` comes from [`stored_geometries_query`].
    async fn omit_stored_geometries(
        &mut self,
        session: &Session,
        layout: &TableLayout,
        query: &str,
    ) -> Result<(), Fault> {
        let mut indices = Vec::new();
        let mut keys = Vec::new();
        let mut digests = Vec::new();
        for (index, geometry) in self.geometries.iter().enumerate() {
            if let Some(ewkb) = geometry
                && ewkb.len() >= LARGE_BYTES
            {
                indices.push(index as i64);
                keys.push(self.columns[layout.key_index.unwrap_or(0)][index].as_deref());
                digests.push(Digest::of(&without_srid(ewkb).1).as_bytes().to_vec());
            }
        }
        if indices.is_empty() {
            return Ok(());
        }

        // A table that has lost its primary key can have a key twice.
        let mut are_stored = BTreeMap::<i64, bool>::new();
        for row in session.query(query, &[&indices, &keys, &digests]).await? {
            *are_stored.entry(row.get(0)).or_insert(true) &= row.get::<_, bool>(1);
        }
        for (index, _) in are_stored.into_iter().filter(|(_, is_stored)| *is_stored) {
            self.geometries[index as usize] = Some(Vec::new());
        }
        Ok(())
    }

    async fn send(&self, session: &Session, statement: &str) -> Result<Vec<Row>, Fault> {
        let mut arrays: Vec<&(dyn ToSql + Sync)> = vec![&self.ids, &self.digests, &self.geometries];
        arrays.extend(
            self.columns
                .iter()
                .map(|column| column as &(dyn ToSql + Sync)),
        );
        session.query(statement, &arrays).await
    }
}

/// Returns the query that compares the geometries of some rows with digests. It locks these rows, so
/// that its result holds until they are written.
fn stored_geometries_query(
    table: &str,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Option<String> {
    let geometry = quoted(layout.geometry_name()?);
    let key = &layout.columns[layout.key_index.unwrap_or(0)];
    Some(format!(
        "SELECT sent.place, coalesce(ST_SRID(held.{geometry}) = {} AND sha256(ST_AsBinary(held.{geometry}, 'NDR')) = sent.digest, false)
           FROM unnest($1::bigint[], $2::text[], $3::bytea[]) AS sent (place, key, digest)
           JOIN {table} AS held ON held.{} = sent.key::{} FOR NO KEY UPDATE OF held",
        change.shape.system.srid(),
        quoted(&key.name),
        key.declared
    ))
}

/// Prefixes a statement with the CTE `geoclaim_staged`, which turns the array parameters of a batch
/// (ids, digests, geometries, then one for each column) into typed rows.
fn with_staged_rows(layout: &TableLayout, statement: &str) -> String {
    let indices = 0..layout.columns.len();
    let casts: String = indices
        .clone()
        .map(|index| format!(", c{index}::{}", layout.columns[index].declared))
        .collect();
    let arrays: String = indices
        .clone()
        // The arrays of the columns begin at `$4`.
        .map(|index| format!(", unnest(${}::text[])", index + 4))
        .collect();
    let names: String = indices.map(|index| format!(", c{index}")).collect();
    let geometry = layout.has_geometry.then(|| {
        // An empty geometry parameter means that the table already has that geometry.
        let index = layout.columns.len();
        format!(", nullif(shape, '')::geometry AS c{index}, shape = '' AS is_held")
    });

    format!(
        "WITH geoclaim_staged AS MATERIALIZED (SELECT id, digest{}{}
           FROM ROWS FROM (unnest($1::text[]), unnest($2::bigint[]), unnest($3::bytea[]){}) AS sent (id, digest, shape{}))
         {statement}",
        casts,
        geometry.unwrap_or_default(),
        arrays,
        names,
    )
}

/// Runs `statement` for each batch of a change's rows, passes its results to `visit`, and returns
/// the number of rows. Deletions are skipped. The statement reads the batch from `geoclaim_staged`,
/// with the columns `id`, `digest`, and `c0` to the geometry. If `geometry_query` finds that
/// geometry in the table, it is null, and the SQL column `is_held` is true.
pub(super) async fn in_batches(
    session: &Session,
    layout: &TableLayout,
    change: &TableChange<'_>,
    statement: &str,
    geometry_query: Option<&str>,
    mut visit: impl FnMut(Row),
) -> Result<u64, Fault> {
    let statement = with_staged_rows(layout, statement);
    let mut rows = (change.rows)();
    let mut count = 0;
    loop {
        let mut batch = RowBatch::default();
        while batch.bytes < BATCH_BYTES
            && let Some(row) = rows.next().transpose()?
        {
            if let Some(digest) = row.digest {
                batch.add(&row, digest, layout, change)?;
            }
        }
        if batch.ids.is_empty() {
            return Ok(count);
        }

        count += batch.ids.len() as u64;
        if let Some(query) = geometry_query {
            batch.omit_stored_geometries(session, layout, query).await?;
        }
        for row in batch.send(session, &statement).await? {
            visit(row);
        }
    }
}

/// Returns the SQL expression, with `cast`, for the new value of each column. `staged` is the
/// incoming row, and `held` the stored one, which supplies a geometry that was not sent.
fn updated_values(layout: &TableLayout, cast: &str) -> Vec<String> {
    let count = layout.columns.len();
    let geometry = layout.geometry_name().map(|name| {
        let name = quoted(name);
        format!("CASE WHEN staged.is_held THEN held.{name}{cast} ELSE staged.c{count}{cast} END")
    });
    let columns = (0..count).map(|index| format!("staged.c{index}{cast}"));
    columns.chain(geometry).collect()
}

/// Parts of a statement about a row `held` of the table, and a row `staged`.
struct RowConditions {
    is_pair: String,
    differs: String,
}

impl RowConditions {
    fn new(layout: &TableLayout) -> Self {
        let names = column_names(layout);
        let key = layout.key_index.unwrap_or(0);
        // As text, because the equality of some types ignores differences.
        let stored: Vec<_> = names
            .iter()
            .map(|name| format!("held.{name}::text"))
            .collect();
        let staged = updated_values(layout, "::text");
        Self {
            is_pair: format!("held.{} = staged.c{key}", names[key]),
            differs: format!(
                "ROW({}) IS DISTINCT FROM ROW({})",
                stored.join(", "),
                staged.join(", ")
            ),
        }
    }
}

/// Inserts or updates each row of a change, apart from deletions, with its bookkeeping record.
/// Returns the counts of equal, different and missing rows.
pub(super) async fn write(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, Fault> {
    let table = tables.table("features");
    let bookkeeping = tables.table("geoclaim_rows");
    let RowConditions { is_pair, differs } = RowConditions::new(layout);
    let names = column_names(layout);
    let values = (0..names.len())
        .map(|index| format!("staged.c{index}"))
        .collect::<Vec<_>>()
        .join(", ");
    let names = names.join(", ");
    let updated = updated_values(layout, "").join(", ");
    // The leading comma continues the `WITH` clause that `in_batches` puts first.
    let statement = format!(
        ", geoclaim_changed AS (UPDATE {table} AS held SET ({names}) = ROW({updated}) FROM geoclaim_staged AS staged WHERE {is_pair} AND {differs} RETURNING 1),
         geoclaim_added AS (INSERT INTO {table} ({names}) SELECT {values} FROM geoclaim_staged AS staged
           WHERE NOT EXISTS (SELECT FROM {table} AS held WHERE {is_pair}) RETURNING 1),
         geoclaim_noted AS (INSERT INTO {bookkeeping} AS notes SELECT id, digest FROM geoclaim_staged AS staged
           ON CONFLICT (id) DO UPDATE SET digest = excluded.digest WHERE notes.digest <> excluded.digest)
         SELECT (SELECT count(*) FROM geoclaim_changed), (SELECT count(*) FROM geoclaim_added)"
    );

    let mut differences = TableDifferences::default();
    let geometry_query = stored_geometries_query(&table, layout, change);
    let row_count = in_batches(
        session,
        layout,
        change,
        &statement,
        geometry_query.as_deref(),
        |counts| {
            differences.different += counts.get::<_, i64>(0).unsigned_abs();
            differences.missing += counts.get::<_, i64>(1).unsigned_abs();
        },
    )
    .await?;
    differences.equal = row_count.saturating_sub(differences.missing + differences.different);
    Ok(differences)
}

/// Finds the rows that the table lacks, or has with other values.
pub(super) async fn compare(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, Fault> {
    let RowConditions { is_pair, differs } = RowConditions::new(layout);
    let statement = format!(
        "SELECT staged.id, held.ctid IS NULL FROM geoclaim_staged AS staged LEFT JOIN {} AS held ON {is_pair} WHERE {differs}",
        tables.table("features")
    );

    let mut differences = TableDifferences::default();
    let row_count = in_batches(session, layout, change, &statement, None, |row| {
        let is_missing: bool = row.get(1);
        let difference = if is_missing {
            RowDifference::Missing
        } else {
            RowDifference::Different
        };
        differences.add(row.get(0), difference);
    })
    .await?;
    differences.equal = row_count.saturating_sub(differences.missing + differences.different);
    Ok(differences)
}
