//! The *shape* of a table: all that can change its features without changing the mark of a row.

use geoclaim_common::{Fault, postgres::fault_of};
use tokio_postgres::Client;

/// The shape as text, one value for each refusal of [`read`], and the role. `used` has the row type of the table,
/// and all types within it.
///
/// Names and partitions are resolved by the latest catalogue, but the rows of `pg_class` and `pg_inherits` are
/// those of the snapshot. So there is no result if the table or a partition has been swapped since, because the
/// snapshot may lack the new one's rows. PostgreSQL has `inhdetachpending` from version 14 on.
const SHAPE: &str = "WITH RECURSIVE used (id) AS (
    SELECT reltype FROM pg_class WHERE oid = $1::text::regclass
    UNION SELECT part FROM used JOIN pg_type ON oid = id,
      LATERAL (VALUES (typelem), (typbasetype) UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0) parts (part)),
  partitions (id) AS (SELECT $1::text::regclass::oid UNION SELECT inhrelid FROM pg_inherits i JOIN partitions ON inhparent = id
    WHERE NOT to_jsonb(i) @> '{\"inhdetachpending\": true}')
  SELECT concat(pg_postmaster_start_time(), c.oid,
      ARRAY(SELECT (attrelid, attnum, attname, atttypid, atttypmod) FROM pg_attribute
        WHERE attrelid = ANY (ARRAY(SELECT typrelid FROM pg_type JOIN used ON oid = id)) ORDER BY attrelid, attnum),
      ARRAY(SELECT (oid, enumlabel) FROM pg_enum JOIN used ON enumtypid = id ORDER BY oid)),
    relkind IN ('v', 'm'),
    relkind = 'f' OR EXISTS (SELECT FROM pg_partition_tree(c.oid) JOIN pg_foreign_table ON ftrelid = relid),
    relkind = 'r' AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid),
    row_security_active(c.oid),
    EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attname IN ('xmin', 'tableoid')
      AND NOT has_column_privilege(c.oid, attnum, 'SELECT')),
    quote_ident(current_user) AS role
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE c.oid = $1::text::regclass AND format('%I.%I', nspname, relname) = $1
    AND (relkind <> 'p' OR ARRAY(SELECT id FROM partitions ORDER BY 1) = ARRAY(SELECT relid::oid FROM pg_partition_tree(c.oid) ORDER BY 1))";

/// Returns the shape of a locked table. Refuses one whose marks do not show all of its changes.
pub(super) async fn read(client: &Client, quoted_name: &str) -> Result<String, Fault> {
    let row = client.query_opt(SHAPE, &[&quoted_name]).await;
    let row = row
        .map_err(fault_of)?
        .ok_or_else(|| Fault::unavailable("the table or a partition has just been replaced"))?;

    let lacks_marks = format!(
        "the role may not read the marks of its rows; hint: GRANT SELECT (xmin, tableoid) ON {quoted_name} TO {}",
        row.get::<_, &str>("role")
    );
    let refusals = [
        "it is a view; hint: follow its table, or publish the view on a schedule",
        "it is a foreign table, or has one as a partition; hint: follow the table in its own database, or publish it on a schedule",
        "other tables inherit from it, so its key need not be unique; hint: use declarative partitioning, or publish it on a schedule",
        "row-level security can hide rows from this role, and all copies would lose them; hint: use a role with BYPASSRLS",
        &lacks_marks,
    ];
    match (1_usize..).zip(refusals).find(|(index, _)| row.get(*index)) {
        Some((_, problem)) => Err(Fault::configuration(problem)),
        None => Ok(row.get(0)),
    }
}
