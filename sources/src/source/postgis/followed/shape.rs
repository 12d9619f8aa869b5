//! The *shape* of a table: all that can change its features without changing the mark of a row.

use geoclaim_common::{Fault, postgres::fault_of};
use tokio_postgres::Client;

/// The shape as text, and then one value for each refusal of [`read`]. `used` has the row type of the table,
/// and all types within it.
///
/// A name is resolved by the latest catalogue, but the rows of `pg_class` are those of the snapshot. So there
/// is no result if another table has got the name since, whose rows the snapshot may lack.
const SHAPE: &str = "WITH RECURSIVE used (id) AS (
    SELECT reltype FROM pg_class WHERE oid = $1::text::regclass
    UNION SELECT part FROM used JOIN pg_type ON oid = id,
      LATERAL (VALUES (typelem), (typbasetype) UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0) parts (part))
  SELECT concat(pg_postmaster_start_time(), c.oid,
      ARRAY(SELECT (attrelid, attnum, attname, atttypid, atttypmod) FROM pg_attribute
        WHERE attrelid = ANY (ARRAY(SELECT typrelid FROM pg_type JOIN used ON oid = id)) ORDER BY attrelid, attnum),
      ARRAY(SELECT (oid, enumlabel) FROM pg_enum JOIN used ON enumtypid = id ORDER BY oid)),
    relkind IN ('v', 'm'),
    relkind = 'f' OR EXISTS (SELECT FROM pg_partition_tree(c.oid) JOIN pg_foreign_table ON ftrelid = relid),
    relkind = 'r' AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid),
    row_security_active(c.oid),
    EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attname IN ('xmin', 'tableoid')
      AND NOT has_column_privilege(c.oid, attnum, 'SELECT'))
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE c.oid = $1::text::regclass AND format('%I.%I', nspname, relname) = $1";

/// Returns the shape of a locked table. Refuses one whose marks do not show all of its changes.
pub(super) async fn read(client: &Client, quoted_name: &str) -> Result<String, Fault> {
    let row = client.query_opt(SHAPE, &[&quoted_name]).await;
    let row = row
        .map_err(fault_of)?
        .ok_or_else(|| Fault::unavailable("another table has just got its name"))?;

    let lacks_marks = format!(
        "the role may read only some of its columns; hint: GRANT SELECT (xmin, tableoid) ON {quoted_name} TO the role"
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
