//! Changes the type of a column that views and triggers use.
//!
//! PostgreSQL refuses that. So they are dropped and created again in the same transaction, with their
//! owners, privileges and comments. If one does not work with the new type, nothing changes.

use tokio_postgres::{Error, Row, Transaction};

use crate::{
    postgres::fault_of,
    sink::{attributes::quoted, tables::LayerTables},
};

/// Returns for each trigger and each view that depends on the column `$1` the statement that drops it,
/// and those that create it. A view comes after the views that it reads.
///
/// Any trigger of the table can use the column in its function, and a session that has run it fails with another
/// type. So all of them count, if the role can create them again.
const DEPENDENTS: &str = "
WITH RECURSIVE used AS (
  SELECT classid, objid FROM pg_depend JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
  WHERE refclassid = 'pg_class'::regclass AND attrelid = {features_name}::regclass AND attname = $1::text
), readers (oid, depth) AS (
  SELECT ev_class, 1 FROM used JOIN pg_rewrite ON oid = objid AND classid = 'pg_rewrite'::regclass AND ev_type = '1'
  UNION
  SELECT ev_class, depth + 1 FROM readers JOIN pg_depend ON refobjid = readers.oid AND refclassid = 'pg_class'::regclass
  JOIN pg_rewrite ON pg_rewrite.oid = objid AND classid = 'pg_rewrite'::regclass AND ev_type = '1'
  WHERE ev_class <> readers.oid AND depth < 100
), views AS (
  SELECT *, oid::regclass::text AS name, CASE relkind WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'VIEW' END AS kind
  FROM pg_class JOIN (SELECT oid, max(depth) AS depth FROM readers GROUP BY oid) AS deepest USING (oid)
), triggers AS (
  SELECT oid, tgrelid, tgfoid, format('DROP TRIGGER %I ON %s', tgname, tgrelid::regclass) AS dropping, concat_ws(';',
    pg_get_triggerdef(oid),
    'ALTER TABLE ' || tgrelid::regclass || CASE tgenabled WHEN 'D' THEN ' DISABLE' WHEN 'A' THEN ' ENABLE ALWAYS'
      WHEN 'R' THEN ' ENABLE REPLICA' END || format(' TRIGGER %I', tgname),
    format('COMMENT ON TRIGGER %I ON %s IS %L', tgname, tgrelid::regclass, obj_description(oid, 'pg_trigger'))) AS creating
  FROM pg_trigger WHERE NOT tgisinternal
), roles AS (
  SELECT oid, quote_ident(rolname) AS role FROM pg_roles UNION ALL SELECT 0, 'PUBLIC'
)
SELECT dropping, creating, 0 AS depth FROM triggers
WHERE oid IN (SELECT objid FROM used WHERE classid = 'pg_trigger'::regclass)
  OR tgrelid = {features_name}::regclass AND tgfoid IN (
    SELECT oid FROM pg_proc WHERE has_function_privilege(oid, 'EXECUTE') AND has_schema_privilege(pronamespace, 'USAGE'))
UNION ALL
SELECT format('DROP %s %s', kind, name), concat_ws(';',
  concat('CREATE ', kind, ' ', name, ' WITH (' || array_to_string(reloptions, ', ') || ')', ' AS ',
    rtrim(pg_get_viewdef(oid), ';'), CASE relkind WHEN 'm' THEN ' WITH NO DATA' END),
  -- A new view gets the default privileges of its creator.
  (SELECT string_agg(format('REVOKE ALL ON %s FROM %s', name, role), ';')
    FROM pg_default_acl, aclexplode(defaclacl) JOIN roles ON roles.oid = grantee
    WHERE defaclobjtype = 'r' AND grantee <> defaclrole AND pg_get_userbyid(defaclrole) = current_user),
  format('ALTER %s %s OWNER TO %I', kind, name, pg_get_userbyid(relowner)),
  (SELECT string_agg(concat('GRANT ', privilege_type, part, ' ON ', name, ' TO ', role,
      CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), ';')
    FROM (SELECT relacl AS list, '' AS part
      UNION ALL SELECT attacl, format(' (%I)', attname) FROM pg_attribute WHERE attrelid = views.oid) AS lists,
      aclexplode(list) JOIN roles ON roles.oid = grantee),
  format('COMMENT ON %s %s IS %L', kind, name, obj_description(oid, 'pg_class')),
  (SELECT string_agg(format('COMMENT ON COLUMN %s.%I IS %L', name, attname, col_description(attrelid, attnum)), ';')
    FROM pg_attribute WHERE attrelid = views.oid AND attnum > 0),
  (SELECT string_agg(format('ALTER VIEW %s ALTER %I SET DEFAULT %s', name, attname, pg_get_expr(adbin, adrelid)), ';')
    FROM pg_attrdef JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) WHERE adrelid = views.oid),
  (SELECT string_agg(pg_get_indexdef(indexrelid), ';') FROM pg_index WHERE indrelid = views.oid),
  (SELECT string_agg(pg_get_ruledef(pg_rewrite.oid), ';') FROM pg_rewrite WHERE ev_class = views.oid AND ev_type <> '1'),
  (SELECT string_agg(creating, ';') FROM triggers WHERE tgrelid = views.oid),
  CASE WHEN relkind = 'm' AND relispopulated THEN 'REFRESH MATERIALIZED VIEW ' || name END), depth
FROM views ORDER BY depth";

/// Columns of [`DEPENDENTS`].
const DROPPING: usize = 0;
const CREATING: usize = 1;

async fn dependents(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    column: &str,
) -> Result<Vec<Row>, Error> {
    transaction
        .query(&*tables.sql(DEPENDENTS), &[&column])
        .await
}

/// Returns the name of a materialized view whose rows [`change_type`] would replace.
pub(super) async fn refreshed_view(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    column: &str,
) -> Result<Option<String>, Error> {
    let dependents = dependents(transaction, tables, column).await?;
    Ok(dependents.iter().find_map(|row| {
        let dropping: &str = row.try_get(DROPPING).ok()?;
        dropping
            .strip_prefix("DROP MATERIALIZED VIEW ")
            .map(str::to_owned)
    }))
}

/// Returns whether anything can need a column of the features. The catalog does not know which ones a trigger reads.
pub(super) async fn is_used(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    column: &str,
) -> Result<bool, Error> {
    const USES: &str = "SELECT FROM pg_depend JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
      WHERE refclassid = 'pg_class'::regclass AND attrelid = {features_name}::regclass AND attname = $1::text
      UNION ALL SELECT FROM pg_trigger WHERE tgrelid = {features_name}::regclass AND NOT tgisinternal";
    Ok(!transaction
        .query(&*tables.sql(USES), &[&column])
        .await?
        .is_empty())
}

/// Error of a change of a column.
pub(super) struct BlockedChange {
    pub(super) error: Error,
    /// View or trigger that is in the way, such as `VIEW tall`.
    dependent: Option<String>,
}

impl From<Error> for BlockedChange {
    fn from(error: Error) -> Self {
        Self {
            error,
            dependent: None,
        }
    }
}

impl BlockedChange {
    /// Returns the cause for a user.
    pub(super) fn cause(self) -> String {
        let cause = fault_of(self.error).one_line();
        match self.dependent {
            Some(dependent) => format!("{dependent} is in the way: {cause}"),
            None => cause,
        }
    }
}

/// Gives a column of the features another type. `kind` is the type, and can end with `USING`.
pub(super) async fn change_type(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    column: &str,
    kind: &str,
) -> Result<(), BlockedChange> {
    // PostgreSQL refuses while views or triggers use the column, so they are dropped and recreated.
    let dependents = dependents(transaction, tables, column).await?;
    for dependent in dependents.iter().rev() {
        execute(transaction, dependent, DROPPING).await?;
    }

    let features = tables.table("features");
    let alter = format!(
        "ALTER TABLE {features} ALTER COLUMN {} TYPE {kind}",
        quoted(column)
    );
    transaction.batch_execute(&alter).await?;

    for dependent in &dependents {
        execute(transaction, dependent, CREATING).await?;
    }
    Ok(())
}

/// Executes the statements in a column of a row of [`DEPENDENTS`]. An error names the view or trigger.
async fn execute(
    transaction: &Transaction<'_>,
    dependent: &Row,
    column: usize,
) -> Result<(), BlockedChange> {
    let dropping: &str = dependent.try_get(DROPPING)?;
    transaction
        .batch_execute(dependent.try_get(column)?)
        .await
        .map_err(|error| BlockedChange {
            error,
            dependent: dropping.strip_prefix("DROP ").map(str::to_owned),
        })
}
