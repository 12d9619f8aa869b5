//! Runs the [code that keeps the user's values](crate::own) on PostgreSQL.

use std::pin::pin;

use futures_util::TryStreamExt as _;
use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::LayerTables;

use super::{
    create,
    session::{Session, pg_fault},
};
use crate::{
    AsideCell, AsideRequest, Dialect, FeatureScope, OwnOutcome, PostgisServer, RowPairing,
    TableChange, TableLayout, TableStatus,
    own::{
        aside_table::AsideTable,
        database::{OwnColumn, OwnDatabase, TextRow},
        layer::OwnLayer,
        leave, restore,
    },
};

/// Values are set aside as text, which a session with other settings must read back.
const STYLES: &str = "SET LOCAL datestyle = 'ISO'; SET LOCAL intervalstyle = 'postgres'; SET LOCAL bytea_output = 'hex'";

/// The members of [`OwnColumn`] for each column that can be written.
const COLUMNS: &str = r"SELECT attname::text, format_type(atttypid, -1),
    concat_ws(' ', format_type(atttypid, atttypmod), 'DEFAULT ' || pg_get_expr(adbin, adrelid), CASE WHEN attnotnull THEN 'NOT NULL' END,
      (SELECT string_agg(pg_get_constraintdef(oid), ' ') FROM pg_constraint WHERE conrelid = attrelid AND conkey = ARRAY[attnum] AND contype IN ('c', 'f'))),
    concat(attrelid, '/', attnum),
    CASE WHEN tree::text NOT LIKE '%SQLVALUEFUNCTION%' AND NOT EXISTS (SELECT FROM regexp_matches(tree::text, 'funcid (\d+)', 'g') AS called
        JOIN pg_proc ON pg_proc.oid = called[1]::oid WHERE provolatile <> 'i')
      THEN '(' || pg_get_expr(tree, attrelid) || ')::' || format_type(atttypid, atttypmod) END
  FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum),
    LATERAL (SELECT coalesce(adbin, typdefaultbin) AS tree) AS defaults
  WHERE attrelid = to_regclass($1) AND attnum > 0 AND attgenerated = '' AND attidentity <> 'a' ORDER BY attnum";

/// Name of the table `$2` in the schema of the layer `$1`, or else `$3`; a text if it exists; and its owner, if that
/// may not write the layer.
const ASIDE_TABLE: &str = "SELECT name, to_regclass(name)::text,
    (SELECT relowner::regrole::text FROM pg_class WHERE oid = to_regclass(name) AND NOT has_table_privilege(relowner, to_regclass($1), 'UPDATE'))
  FROM coalesce((SELECT format('%s.%I', relnamespace::regnamespace, $2::text) FROM pg_class WHERE oid = to_regclass($1)), $3::text) AS name";

/// Statements that open the table `$2` to the roles that can delete rows of the layer `$1`, and give it to its owner.
const SHARING: &str = "SELECT format('GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %s', $2::text, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
    FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner))) WHERE oid = to_regclass($1) AND privilege_type = 'DELETE'
  UNION ALL
  SELECT format('ALTER TABLE %s OWNER TO %s', $2::text, relowner::regrole) FROM pg_class WHERE oid = to_regclass($1)";

/// Tables of values that are set aside, on which the role has the right `$1`, with the prefix of their layers.
const ASIDE_TABLES: &str = r"SELECT format('%I.%I', nspname, relname), CASE WHEN NOT pg_table_is_visible(pg_class.oid) THEN nspname || '.' END
  FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
  WHERE relname LIKE 'geoclaim\_%aside' AND relkind = 'r' AND has_schema_privilege(relnamespace, 'USAGE')
    AND has_table_privilege(pg_class.oid, $1::text) ORDER BY 1";

impl OwnDatabase for Session {
    const DIALECT: Dialect = Dialect::Postgres;
    const UPDATE: &str = "UPDATE";

    async fn query_each(
        &self,
        sql: &str,
        values: &[&str],
        visit: &mut dyn FnMut(TextRow),
    ) -> Result<(), Fault> {
        let rows = self.0.query_raw(sql, values.iter().copied()).await;
        let mut rows = pin!(rows.map_err(pg_fault)?);
        while let Some(row) = rows.try_next().await.map_err(pg_fault)? {
            let texts: Result<TextRow, _> = (0..row.len())
                .map(|index| {
                    row.try_get::<_, Option<String>>(index)
                        .map(Option::unwrap_or_default)
                })
                .collect();
            visit(texts.map_err(pg_fault)?);
        }
        Ok(())
    }

    async fn own_columns(
        &self,
        tables: &LayerTables,
        names: &[String],
    ) -> Result<Vec<OwnColumn>, Fault> {
        // This fixes the text forms of dates, intervals and bytes, in which values are set aside.
        self.run(STYLES).await?;
        let rows = self
            .query_all(COLUMNS, &[&tables.table("features")])
            .await?;

        let columns = rows.into_iter().filter_map(|row| {
            let [name, kind, definition, identity, constant] = <[String; 5]>::try_from(row).ok()?;
            names.contains(&name).then(|| OwnColumn {
                name,
                kind,
                definition,
                identity,
                constant: (!constant.is_empty()).then_some(constant),
                reset: "DEFAULT".to_owned(),
            })
        });
        Ok(columns.collect())
    }

    async fn find_aside_table(&self, tables: &LayerTables) -> Result<(String, bool), Fault> {
        let names = [
            tables.table("features"),
            tables.name_of("geoclaim_aside"),
            tables.table("geoclaim_aside"),
        ];
        let row = self
            .query_all(ASIDE_TABLE, &names.each_ref().map(String::as_str))
            .await?
            .concat();

        let [table, existing, untrusted_owner] = <[String; 3]>::try_from(row).unwrap_or_default();
        if !untrusted_owner.is_empty() {
            let detail = message!(
                "cannot use the table {table} for your own values: its owner {untrusted_owner} may not write the layer {:?}; hint: give it to the owner of the layer if you trust it, or rename it",
                tables.name()
            );
            return Err(Fault::new(FaultKind::Rejected, detail));
        }
        Ok((table, !existing.is_empty()))
    }

    async fn share(&self, tables: &LayerTables, table: &str) -> Result<(), Fault> {
        for statement in self
            .texts(SHARING, &[&tables.table("features"), &table])
            .await?
        {
            // Only a member of the owner's role can give a table away.
            self.accepts(&statement).await?;
        }
        Ok(())
    }
}

/// Sets aside the user's values in the rows that a change deletes or turns into other features.
pub(super) async fn before_change(
    session: &Session,
    tables: &LayerTables,
    status: &TableStatus,
    change: &TableChange<'_>,
    pairing: Option<&RowPairing>,
) -> Result<OwnOutcome, Fault> {
    if !status.has_own_columns {
        return Ok(OwnOutcome::default());
    }

    let layout = TableLayout::new(&status.shape, Dialect::Postgres);
    let columns = create::columns(session, tables, &status.shape, &status.shape).await?;
    let layer = OwnLayer::new(session, tables, &layout, &columns).await?;
    Box::pin(leave::before_change(
        &layer,
        change,
        pairing,
        status.is_intact,
    ))
    .await
}

/// Sets aside all values of the user in a layer that is about to be dropped. Returns their number.
pub(super) async fn before_drop(
    session: &Session,
    tables: &LayerTables,
    status: &TableStatus,
    scope: &FeatureScope,
) -> Result<u64, Fault> {
    let layout = TableLayout::new(&status.shape, Dialect::Postgres);
    let columns = create::columns(session, tables, &status.shape, &status.shape).await?;
    let layer = OwnLayer::new(session, tables, &layout, &columns).await?;
    Box::pin(leave::before_drop(&layer, scope)).await
}

/// Restores the user's values that were set aside, for the features that the layer has after a
/// change.
pub(super) async fn after_change(
    session: &Session,
    tables: &LayerTables,
    change: &TableChange<'_>,
    outcome: &mut OwnOutcome,
) -> Result<(), Fault> {
    let layout = TableLayout::new(change.shape, Dialect::Postgres);
    let columns = create::columns(session, tables, change.shape, change.shape).await?;
    let departed = change
        .lineage
        .departed
        .iter()
        .map(|layer| LayerTables::of_postgis(layer))
        .collect::<Result<Vec<_>, _>>()?;

    let layer = OwnLayer::new(session, tables, &layout, &columns).await?;
    Box::pin(restore::after_change(
        layer,
        &change.lineage.now,
        &departed,
        outcome,
    ))
    .await
}

/// Returns the user's values that are set aside, from all tables that the role may use, and deletes
/// them on request.
pub(crate) async fn set_aside(
    server: &PostgisServer,
    request: AsideRequest<'_>,
) -> Result<Vec<AsideCell>, Fault> {
    let session = Session::begin(server).await?;
    let privilege = if request.purges { "DELETE" } else { "SELECT" };
    let mut cells = Vec::new();
    for row in session.query_all(ASIDE_TABLES, &[privilege]).await? {
        let aside_table = AsideTable {
            database: &session,
            table: row[0].clone(),
        };
        let values = aside_table.requested_values(&row[1], request);
        cells.extend(session.unless_dropped(values).await?.unwrap_or_default());
    }
    session.commit().await.map(|()| cells)
}
