//! Finds the table or view that a user names.

use geoclaim_common::{Fault, Setting, postgres::fault_of};
use geoclaim_table::description::is_table_of_qgis;
use tokio_postgres::{Client, Row};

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
    c.oid, relispartition, relkind IN ('r', 'p', 'm'), current_database()::text
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND relpersistence <> 't' AND nspname NOT IN ('pg_catalog', 'information_schema')
  ORDER BY 1, 2";

#[derive(Clone)]
pub(super) struct Relation {
    pub(super) database: String,
    pub(super) schema: String,
    pub(super) table: String,
    pub(super) quoted_name: String,
    is_visible: bool,
    /// Whether it is chosen only by its name.
    is_hidden: bool,
    has_geometry: bool,
    /// Whether it belongs to an extension, or to GDAL or geoclaim.
    is_of_program: bool,
    is_partition: bool,
    /// Whether it has its rows itself, unlike a view or a foreign table.
    is_stored: bool,
    oid: u32,
}

/// Columns of a relation, and whether the role may read each: null for one that was dropped meanwhile.
const COLUMNS: &str =
    "SELECT attname::text, has_column_privilege(attrelid, attnum, 'SELECT') FROM pg_attribute
  WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

impl Relation {
    pub(super) async fn all(client: &Client) -> Result<Vec<Self>, Fault> {
        let rows = client.query(RELATIONS, &[]).await.map_err(fault_of)?;
        Ok(rows.iter().filter_map(Self::of).collect())
    }

    /// Reads a row of [`RELATIONS`]. Returns `None` for a relation that another session has dropped:
    /// the functions of the catalogue ignore the snapshot, and give null for it.
    fn of(row: &Row) -> Option<Self> {
        Some(Self {
            schema: row.get(0),
            table: row.get(1),
            quoted_name: row.get(2),
            is_visible: row.get::<_, Option<bool>>(3)?,
            is_hidden: row.get::<_, Option<bool>>(4)?,
            has_geometry: row.get(5),
            is_of_program: row.get(6),
            oid: row.get(7),
            is_partition: row.get(8),
            is_stored: row.get(9),
            database: row.get(10),
        })
    }

    pub(super) fn name(&self) -> String {
        format!("{}.{}", self.schema, self.table)
    }

    /// Returns whether "all tables" of its schema include it.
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
        let mut readable = Vec::new();
        let mut unreadable = Vec::new();
        for column in &columns {
            match column.get(1) {
                Some(true) => readable.push(quoted(column.get(0))),
                Some(false) => unreadable.push(column.get(0)),
                None => {}
            }
        }

        // Without any permission, the server names the cause.
        let list = if readable.is_empty() || unreadable.is_empty() {
            "*".to_owned()
        } else {
            readable.join(", ")
        };
        let sql = format!("SELECT {list} FROM {}", self.quoted_name);
        let mut query = TableQuery::describe(client, sql, named, self.has_geometry).await?;
        query.unreadable = unreadable;
        query.is_stored = self.is_stored;
        query.relation = Some((self.oid, self.name()));
        Ok(query)
    }
}

/// Returns the relations that a name can mean. A name with its schema wins over one in the search
/// path, and that over one in any schema.
fn with_name<'r>(relations: &'r [Relation], name: &str) -> Vec<&'r Relation> {
    let qualified: Vec<_> = relations
        .iter()
        .filter(|relation| relation.name() == name || relation.quoted_name == name)
        .collect();
    if !qualified.is_empty() {
        return qualified;
    }

    let mut unqualified: Vec<_> = relations
        .iter()
        .filter(|relation| relation.table == name)
        .collect();
    if unqualified.iter().any(|relation| relation.is_visible) {
        unqualified.retain(|relation| relation.is_visible);
    }
    unqualified
}

/// Returns the first names of some relations, for an error.
fn names_of(relations: &[&Relation]) -> Vec<String> {
    relations
        .iter()
        .take(LISTED)
        .map(|relation| relation.name())
        .collect()
}

/// Returns the relation with a name, or without a name the only one with geometries. Only a push
/// can name one without geometries.
pub(super) async fn choose(
    client: &Client,
    name: Option<&str>,
    is_for_push: bool,
) -> Result<Relation, Fault> {
    let mut relations = Relation::all(client).await?;
    relations.retain(|relation| relation.has_geometry || is_for_push);
    let spatial: Vec<_> = relations
        .iter()
        .filter(|relation| !relation.is_hidden && relation.has_geometry)
        .collect();
    let candidates = match name {
        Some(name) => {
            let exact = with_name(&relations, name);
            // SQL reads a name without quotes in lower case.
            if exact.is_empty() {
                with_name(&relations, &name.to_lowercase())
            } else {
                exact
            }
        }
        None => spatial.clone(),
    };

    let problem = match (&candidates[..], name) {
        ([only], _) => return Ok((*only).clone()),
        ([], _) if spatial.is_empty() => {
            let problem = message!(
                "it has no table with geometries that this user may read; hint: check the database, and grant SELECT"
            );
            return Err(Fault::configuration(problem));
        }
        ([], Some(name)) => format!(
            "it has no table {name:?} with geometries, but {:?}",
            names_of(&spatial)
        ),
        _ => format!(
            "it has several tables with geometries: {:?}",
            names_of(&candidates)
        ),
    };
    if is_for_push && name.is_none() {
        let fault = Fault::configuration(message!(
            "{problem}; hint: name one, or take all tables of a schema"
        ));
        return Err(fault.about(Setting::InputLayer).about(Setting::AllTables));
    }
    Err(Fault::configuration(message!("{problem}; hint: name one")).about(Setting::InputLayer))
}
