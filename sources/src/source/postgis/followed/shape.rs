//! The *shape* of a table: all that can change its features without changing the mark of a row.

use geoclaim_common::{Fault, postgres::fault_of};
use geoclaim_geometry::system::WGS_84;
use tokio_postgres::{Client, types::Type};

use super::{super::query::TableQuery, key::IS_UNIQUE};

/// `used` has the row type of the table `$1`, and all types within it. PostgreSQL has `inhdetachpending` from
/// version 14 on.
const PARTS: &str = "WITH RECURSIVE used (id) AS (
    SELECT reltype FROM pg_class WHERE oid = $1::regclass
    UNION SELECT part FROM used JOIN pg_type ON oid = id,
      LATERAL (VALUES (typelem), (typbasetype) UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0) parts (part)),
  partitions (id) AS (SELECT $1::regclass::oid UNION SELECT inhrelid FROM pg_inherits i JOIN partitions ON inhparent = id
    WHERE NOT to_jsonb(i) @> '{\"inhdetachpending\": true}')";

/// The table, its columns with the rights to them, the labels of its enums, its primary key, and the expressions of
/// its generated columns. A virtual column has no stored value.
const DEFINITION: &str = "c.oid,
  ARRAY(SELECT (attrelid, attnum, attname, atttypid, atttypmod, has_column_privilege(attrelid, attnum, 'SELECT')) FROM pg_attribute
    WHERE attrelid = ANY (ARRAY(SELECT typrelid FROM pg_type JOIN used ON oid = id)) ORDER BY attrelid, attnum),
  ARRAY(SELECT (oid, enumlabel) FROM pg_enum JOIN used ON enumtypid = id ORDER BY oid),
  ARRAY(SELECT conkey FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p'),
  ARRAY(SELECT adbin::text FROM pg_attrdef JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum)
    WHERE adrelid = c.oid AND attgenerated <> '' ORDER BY adnum)";

/// The members of [`PageLayout`], the number of the first refusal of [`ShapeQuery::read`] that applies, and the
/// role. PostgreSQL can scan a range of pages from version 14 on.
///
/// Names and partitions are resolved by the latest catalogue, but the rows of `pg_class` and `pg_inherits` are
/// those of the snapshot. So there is no result if the table or a partition has been swapped since, because the
/// snapshot may lack the new one's rows.
const FACTS: &str = "(SELECT hashtextextended(array_agg((id, pg_relation_filenode(id)) ORDER BY id)::text, 0) FROM partitions) b,
    (SELECT max(pg_relation_size(id)) / current_setting('block_size')::int FROM partitions) c,
    current_setting('server_version_num')::int >= 140000 AND relkind IN ('r', 'p') AND has_column_privilege(c.oid, -1::int2, 'SELECT') d,
    relkind = 'p' e,
    array_position(ARRAY[relkind IN ('v', 'm'),
      relkind = 'f' OR EXISTS (SELECT FROM pg_partition_tree(c.oid) JOIN pg_foreign_table ON ftrelid = relid),
      relkind = 'r' AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid),
      row_security_active(c.oid),
      EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attname IN ('xmin', 'tableoid')
        AND NOT has_column_privilege(c.oid, attnum, 'SELECT'))], true) f,
    quote_ident(current_user) g
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE c.oid = $1::regclass AND format('%I.%I', nspname, relname) = $1
    AND (relkind <> 'p' OR ARRAY(SELECT id FROM partitions ORDER BY 1) = ARRAY(SELECT relid::oid FROM pg_partition_tree(c.oid) ORDER BY 1))";

/// Where the rows of a table lie.
#[derive(Clone, Copy)]
pub(super) struct PageLayout {
    /// Digest of its partitions and their files. With another one, rows can have moved and kept their marks.
    pub(super) files: i64,
    /// Number of pages of its largest partition.
    pub(super) pages: i64,
    /// Whether the server and the role can select rows by their pages.
    pub(super) has_page_ranges: bool,
    pub(super) is_partitioned: bool,
}

/// The statement for the shape of one table.
pub(super) struct ShapeQuery {
    statement: String,
    quoted_name: String,
    key_names: Vec<String>,
}

impl ShapeQuery {
    /// Takes the key and the query of the table, if these are known already.
    pub(super) fn new(quoted_name: &str, key_names: &[String], query: Option<&TableQuery>) -> Self {
        let marks = "(SELECT sum(xmin::text::int8) FROM spatial_ref_sys";
        let crs_definitions = match query.map(|query| &query.system) {
            Some(Some((srid, _))) if *srid != u32::from(WGS_84) => {
                format!("{marks} WHERE srid = {srid})")
            }
            // Each row has its own SRID.
            Some(None) => format!("{marks})"),
            _ => "NULL".to_owned(),
        };
        Self {
            statement: format!(
                "{PARTS} SELECT hashtextextended(concat({DEFINITION}, {IS_UNIQUE}, {crs_definitions}), 0) a, {FACTS}"
            ),
            quoted_name: quoted_name.to_owned(),
            key_names: key_names.to_vec(),
        }
    }

    /// Returns the digest of the shape of the locked table. Refuses one whose marks do not show all of its changes.
    pub(super) async fn read(&self, client: &Client) -> Result<(i64, PageLayout), Fault> {
        let name = &self.quoted_name;
        let row = client
            .query_typed_opt(
                &self.statement,
                &[(name, Type::TEXT), (&self.key_names, Type::TEXT_ARRAY)],
            )
            .await
            .map_err(fault_of)?
            .ok_or_else(|| Fault::unavailable("the table or a partition has just been replaced"))?;

        if let Some(number) = row.get::<_, Option<i32>>(5) {
            let lacks_marks = message!(
                "the role may not read the marks of its rows; hint: GRANT SELECT (xmin, tableoid, ctid) ON {name} TO {}",
                row.get::<_, &str>(6)
            );
            let refusals = [
                message!("it is a view; hint: follow its table, or publish the view on a schedule"),
                message!(
                    "it is a foreign table, or has one as a partition; hint: follow the table in its own database, or publish it on a schedule"
                ),
                message!(
                    "other tables inherit from it, so its key need not be unique; hint: use declarative partitioning, or publish it on a schedule"
                ),
                message!(
                    "row-level security can hide rows from this role, and all copies would lose them; hint: use a role with BYPASSRLS"
                ),
                lacks_marks,
            ];
            return Err(Fault::configuration(&refusals[number as usize - 1]));
        }

        let layout = PageLayout {
            files: row.get(1),
            pages: row.get(2),
            has_page_ranges: row.get(3),
            is_partitioned: row.get(4),
        };
        Ok((row.get(0), layout))
    }
}
