//! Finds the table or view that a user names.

use geoclaim_common::{Fault, Setting, postgres::fault_of};
use tokio_postgres::Client;

use crate::table::quoted;

/// Maximum number of tables that an error lists.
const LISTED: usize = 30;

/// Tables and views with geometries, also of a domain: their names, the same for SQL, and whether the
/// search path has them. Partitions come last, and count only by their names.
const RELATIONS: &str = "SELECT nspname::text, relname::text, format('%I.%I', nspname, relname),
    pg_table_is_visible(c.oid), relispartition OR NOT (has_schema_privilege(n.oid, 'USAGE')
      AND has_any_column_privilege(c.oid, 'SELECT')) OR relname = 'raster_columns'
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND relpersistence <> 't' AND EXISTS (
    SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_type b ON b.oid = t.typbasetype
    WHERE attrelid = c.oid AND NOT attisdropped AND coalesce(b.typname, t.typname) IN ('geometry', 'geography'))
  ORDER BY 1, 2";

struct Relation {
    schema: String,
    table: String,
    in_sql: String,
    is_visible: bool,
    /// Whether it is chosen only by its name.
    is_hidden: bool,
}

impl Relation {
    fn name(&self) -> String {
        format!("{}.{}", self.schema, self.table)
    }
}

/// Columns of a relation, and whether the role may read each.
const COLUMNS: &str = "SELECT attname::text, has_column_privilege(attrelid, attnum, 'SELECT') FROM pg_attribute
  WHERE attrelid = (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE (nspname, relname) = ($1::text, $2::text))
    AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

/// A table or a view that is read.
pub(super) struct ChosenTable {
    /// Its name, with that of its schema.
    pub(super) name: String,
    /// Query for all its rows, with the columns that the role may read.
    pub(super) sql: String,
    /// Its other columns.
    pub(super) unreadable: Vec<String>,
}

impl ChosenTable {
    async fn of(client: &Client, relation: &Relation) -> Result<Self, Fault> {
        let columns = client
            .query(COLUMNS, &[&relation.schema, &relation.table])
            .await
            .map_err(fault_of)?;
        let those = |is_readable: bool| {
            let all = columns
                .iter()
                .filter(|row| row.get::<_, bool>(1) == is_readable);
            Vec::from_iter(all.map(|row| row.get::<_, String>(0)))
        };
        let (readable, unreadable) = (those(true), those(false));
        // Without any right, the server names the cause.
        let list = match readable.is_empty() || unreadable.is_empty() {
            true => "*".to_owned(),
            false => Vec::from_iter(readable.iter().map(|it| quoted(it))).join(", "),
        };
        Ok(Self {
            name: relation.name(),
            sql: format!("SELECT {list} FROM {}", relation.in_sql),
            unreadable,
        })
    }
}

/// Returns the relation with a name, or the only one.
pub(super) async fn chosen(client: &Client, name: Option<&str>) -> Result<ChosenTable, Fault> {
    let rows = client.query(RELATIONS, &[]).await.map_err(fault_of)?;
    let relation = |row: &tokio_postgres::Row| Relation {
        schema: row.get(0),
        table: row.get(1),
        in_sql: row.get(2),
        is_visible: row.get(3),
        is_hidden: row.get(4),
    };
    let all = Vec::from_iter(rows.iter().map(relation));
    let those = |is: &dyn Fn(&Relation) -> bool| Vec::from_iter(all.iter().filter(|it| is(it)));
    let named = |name: &str| {
        let kinds = [
            those(&|it| it.name() == name || it.in_sql == name),
            those(&|it| it.table == name && it.is_visible),
            those(&|it| it.table == name),
        ];
        kinds.into_iter().find(|found| !found.is_empty())
    };
    let offered = those(&|it| !it.is_hidden);
    let found = match name {
        // SQL reads a name without quotes in lower case.
        Some(name) => named(name)
            .or_else(|| named(&name.to_lowercase()))
            .unwrap_or_default(),
        None => offered.clone(),
    };
    let list = |all: &[&Relation]| Vec::from_iter(all.iter().take(LISTED).map(|it| it.name()));
    let problem = match (&found[..], name) {
        ([only], _) => return ChosenTable::of(client, only).await,
        ([], _) if offered.is_empty() => {
            let problem = "it has no table with geometries that this user may read; check the database, and grant SELECT";
            return Err(Fault::configuration(problem));
        }
        ([], Some(name)) => format!(
            "it has no table {name:?} with geometries, but {:?}",
            list(&offered)
        ),
        _ => format!("it has several tables with geometries: {:?}", list(&found)),
    };
    Err(Fault::configuration(problem + "; name one").about(Setting::InputLayer))
}
