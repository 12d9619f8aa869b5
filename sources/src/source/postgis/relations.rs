//! Finds the table or view that a user names.

use geoclaim_common::{Fault, Setting, postgres::fault_of};
use geoclaim_table::description::is_table_of_qgis;
use tokio_postgres::Client;

use super::query::TableQuery;
use crate::table::quoted;

/// Maximum number of tables that an error lists.
const LISTED: usize = 30;

/// Tables and views: their names, the same for SQL, whether the search path has them, whether they count only by
/// their names, and whether they have geometries, also of a domain.
const RELATIONS: &str = "SELECT nspname::text, relname::text, format('%I.%I', nspname, relname),
    pg_table_is_visible(c.oid), relispartition OR NOT (has_schema_privilege(n.oid, 'USAGE')
      AND has_any_column_privilege(c.oid, 'SELECT')) OR relname = 'raster_columns',
    EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_type b ON b.oid = t.typbasetype
      WHERE attrelid = c.oid AND NOT attisdropped AND coalesce(b.typname, t.typname) IN ('geometry', 'geography')),
    relname LIKE 'geoclaim\\_%'
      OR nspname = 'ogr_system_tables' OR c.oid IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e'),
    c.oid, relispartition
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND relpersistence <> 't' AND nspname NOT IN ('pg_catalog', 'information_schema')
  ORDER BY 1, 2";

#[derive(Clone)]
pub(super) struct Relation {
    pub(super) schema: String,
    pub(super) table: String,
    pub(super) in_sql: String,
    is_visible: bool,
    /// Whether it is chosen only by its name.
    is_hidden: bool,
    has_geometry: bool,
    /// Whether it belongs to an extension, or to GDAL or geoclaim.
    is_of_program: bool,
    is_partition: bool,
    oid: u32,
}

/// Columns of a relation, and whether the role may read each: null for one that was dropped meanwhile.
const COLUMNS: &str =
    "SELECT attname::text, has_column_privilege(attrelid, attnum, 'SELECT') FROM pg_attribute
  WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

impl Relation {
    pub(super) async fn all(client: &Client) -> Result<Vec<Self>, Fault> {
        let rows = client.query(RELATIONS, &[]).await.map_err(fault_of)?;
        // The functions of the catalogue ignore the snapshot, and give null for what another session has dropped.
        let relation = |row: &tokio_postgres::Row| {
            Some(Self {
                schema: row.get(0),
                table: row.get(1),
                in_sql: row.get(2),
                is_visible: row.get::<_, Option<bool>>(3)?,
                is_hidden: row.get::<_, Option<bool>>(4)?,
                has_geometry: row.get(5),
                is_of_program: row.get(6),
                oid: row.get(7),
                is_partition: row.get(8),
            })
        };
        Ok(rows.iter().filter_map(relation).collect())
    }

    fn name(&self) -> String {
        format!("{}.{}", self.schema, self.table)
    }

    /// Returns whether it is one of all tables of its schema.
    pub(super) fn is_listed(&self) -> bool {
        !self.is_hidden && !self.is_of_program && !is_table_of_qgis(&self.table)
    }

    /// Returns whether it would be listed if the role could read it.
    pub(super) fn is_unreadable(&self) -> bool {
        self.is_hidden
            && !self.is_partition
            && !self.is_of_program
            && !is_table_of_qgis(&self.table)
    }

    /// Returns the query for all its rows, with the columns that the role may read. `named` can name its geometry column.
    pub(super) async fn query(
        &self,
        client: &Client,
        named: &[String],
    ) -> Result<TableQuery, Fault> {
        let columns = client
            .query(COLUMNS, &[&self.oid])
            .await
            .map_err(fault_of)?;
        let those = |is_readable: bool| {
            let all = columns
                .iter()
                .filter(|row| row.get::<_, Option<bool>>(1) == Some(is_readable));
            Vec::from_iter(all.map(|row| row.get::<_, String>(0)))
        };
        let (readable, unreadable) = (those(true), those(false));
        // Without any right, the server names the cause.
        let list = match readable.is_empty() || unreadable.is_empty() {
            true => "*".to_owned(),
            false => Vec::from_iter(readable.iter().map(|it| quoted(it))).join(", "),
        };
        let sql = format!("SELECT {list} FROM {}", self.in_sql);
        let mut query = TableQuery::of(client, sql, named, self.has_geometry).await?;
        query.unreadable = unreadable;
        query.relation = Some((self.oid, self.name()));
        Ok(query)
    }
}

/// Returns the relation with a name, or the only one with geometries. Only a push can name one without.
pub(super) async fn chosen(
    client: &Client,
    name: Option<&str>,
    is_for_push: bool,
) -> Result<Relation, Fault> {
    let mut all = Relation::all(client).await?;
    all.retain(|it| it.has_geometry || is_for_push);
    let those = |is: &dyn Fn(&Relation) -> bool| Vec::from_iter(all.iter().filter(|it| is(it)));
    let named = |name: &str| {
        let kinds = [
            those(&|it| it.name() == name || it.in_sql == name),
            those(&|it| it.table == name && it.is_visible),
            those(&|it| it.table == name),
        ];
        kinds.into_iter().find(|found| !found.is_empty())
    };
    let offered = those(&|it| !it.is_hidden && it.has_geometry);
    let found = match name {
        // SQL reads a name without quotes in lower case.
        Some(name) => named(name)
            .or_else(|| named(&name.to_lowercase()))
            .unwrap_or_default(),
        None => offered.clone(),
    };
    let list = |all: &[&Relation]| Vec::from_iter(all.iter().take(LISTED).map(|it| it.name()));
    let problem = match (&found[..], name) {
        ([only], _) => return Ok((*only).clone()),
        ([], _) if offered.is_empty() => {
            let problem = "it has no table with geometries that this user may read; hint: check the database, and grant SELECT";
            return Err(Fault::configuration(problem));
        }
        ([], Some(name)) => format!(
            "it has no table {name:?} with geometries, but {:?}",
            list(&offered)
        ),
        _ => format!("it has several tables with geometries: {:?}", list(&found)),
    };
    if is_for_push && name.is_none() {
        let fault =
            Fault::configuration(problem + "; hint: name one, or take all tables of a schema");
        return Err(fault.about(Setting::InputLayer).about(Setting::AllTables));
    }
    Err(Fault::configuration(problem + "; hint: name one").about(Setting::InputLayer))
}
