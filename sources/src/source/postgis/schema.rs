//! The tables of one schema, which are read at one moment.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use geoclaim_common::{Fault, Message, Setting, postgres::Database};

use super::{access::DatabaseAccess, relations::Relation, source_of, unreadable};
use crate::source::{FileOptions, Source, database::DatabaseName};

pub(in crate::source) struct SchemaTables {
    name: DatabaseName,
    database: Arc<Database>,
    pub(in crate::source) schema: String,
    relations: Vec<Relation>,
}

impl SchemaTables {
    /// Lists the schema that the options or the URL name, or else `fallback`, or else the only one with tables.
    pub(in crate::source) fn list(
        name: DatabaseName,
        options: &FileOptions,
        fallback: Option<&str>,
    ) -> Result<Self, Fault> {
        let cannot = |fault| unreadable(&name, fault);
        let database = Arc::new(Database::parse(&name.url).map_err(cannot)?);
        let access = DatabaseAccess::Separate(Arc::clone(&database));
        let mut relations = access
            .run(async |client| Relation::all(client).await)
            .map_err(cannot)?;

        let schemas: BTreeSet<_> = relations
            .iter()
            .filter(|relation| relation.is_listed())
            .map(|relation| &*relation.schema)
            .collect();
        let named = options
            .schema
            .as_deref()
            .or(name.schema.as_deref())
            .or(fallback);
        let schema = choose_schema(&schemas.into_iter().collect::<Vec<_>>(), named)
            .map_err(|problem| cannot(Fault::configuration(problem).about(Setting::InputSchema)))?;

        relations.retain(|relation| relation.schema == schema);
        Ok(Self {
            name,
            database,
            schema,
            relations,
        })
    }

    /// Returns the name of each table, and whether "all tables" include it.
    pub(in crate::source) fn names(&self) -> impl Iterator<Item = (&str, bool)> {
        self.relations
            .iter()
            .map(|relation| (&*relation.table, relation.is_listed()))
    }

    /// Returns whether "all tables" lack a table only because the role may not read it.
    pub(in crate::source) fn is_unreadable(&self, name: &str) -> bool {
        self.relations
            .iter()
            .any(|relation| relation.table == name && relation.is_unreadable())
    }

    /// Begins a transaction, and returns the sources of those tables that have one of some names.
    pub(in crate::source) fn sources(
        &self,
        names: &[String],
    ) -> Result<BTreeMap<String, Source>, Fault> {
        let cannot = |fault| unreadable(&self.name, fault);
        let chosen: Vec<_> = self
            .relations
            .iter()
            .filter(|relation| names.contains(&relation.table))
            .map(|relation| &*relation.quoted_name)
            .collect();
        let access = DatabaseAccess::begin_shared(&self.database, &chosen).map_err(cannot)?;

        // A table can have been replaced by another one with its name.
        let mut relations = access
            .run(async |client| Relation::all(client).await)
            .map_err(cannot)?;
        relations.retain(|relation| chosen.contains(&&*relation.quoted_name));
        let mut sources = BTreeMap::new();
        for relation in relations {
            let query = access.run(async |client| relation.query(client, &[]).await);
            let source = source_of(&self.name, access.clone(), query.map_err(cannot)?);
            sources.insert(relation.table, source);
        }

        if sources.len() != chosen.len() {
            return Err(cannot(Fault::unavailable(message!(
                "a table has just been renamed; hint: try again"
            ))));
        }
        Ok(sources)
    }
}

/// Returns the `named` one of the schemas that have tables, or without a name the only one.
fn choose_schema(schemas: &[&str], named: Option<&str>) -> Result<String, Message> {
    match (schemas, named) {
        ([], _) => Err(message!(
            "it has no table that this user may read; hint: check the database, and grant SELECT"
        )),
        (_, Some(named)) if schemas.contains(&named) => Ok(named.to_owned()),
        (_, Some(named)) => Err(message!(
            "it has no tables in a schema {named:?}, but in {schemas:?}; hint: name one"
        )),
        ([only], None) => Ok((*only).to_owned()),
        (_, None) => Err(message!(
            "it has tables in several schemas: {schemas:?}; hint: name one"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_schema_is_never_replaced_by_the_only_one() {
        assert_eq!(choose_schema(&["a"], None).unwrap(), "a");
        assert_eq!(choose_schema(&["a", "b"], Some("b")).unwrap(), "b");

        let problem = choose_schema(&["a"], Some("b")).unwrap_err();
        assert!(
            problem.to_string().contains("no tables in a schema \"b\""),
            "{problem}"
        );
        let problem = choose_schema(&["a", "b"], None).unwrap_err();
        assert!(problem.to_string().contains("several schemas"), "{problem}");
    }
}
