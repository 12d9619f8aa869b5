//! The columns that identify a row, and the feature id that a publisher makes of them.

use geoclaim_common::{Fault, Setting, postgres::fault_of, values::Cell};
use tokio_postgres::{Client, types::Type};

use super::super::{
    cells::DatabaseType,
    query::{TableQuery, feature_id},
};
use crate::{identity::IdRule, table::quoted};

/// Whether a unique index of the table `$1` lies within the columns `$2`, and all of these are NOT NULL.
pub(super) const IS_UNIQUE: &str = "EXISTS (SELECT FROM pg_index, LATERAL (SELECT array_agg(attnum) FROM pg_attribute
    WHERE attrelid = indrelid AND attname::text = ANY ($2) HAVING bool_and(attnotnull)) chosen (numbers)
  WHERE indrelid = $1::regclass AND indisunique AND indisvalid AND indpred IS NULL
    AND (indkey::int2[])[:indnkeyatts - 1] <@ numbers)";

/// The *key* of a row is the JSON of these columns, with tabs between them. JSON of the server has neither
/// tabs nor line breaks.
pub(super) struct FollowedKey {
    /// Indices of its columns among the cells of a row.
    columns: Vec<usize>,
    pub(super) names: Vec<String>,
    kinds: Vec<DatabaseType>,
    /// Whether the user has named them. Otherwise they are the member `id` of the feature.
    is_named: bool,
}

impl FollowedKey {
    /// Finds the columns that a rule means. Refuses them unless they are unique and NOT NULL.
    pub(super) async fn find(
        client: &Client,
        quoted_name: &str,
        query: &TableQuery,
        rule: &IdRule,
    ) -> Result<Self, Fault> {
        let all = &query.schema.columns;
        let is_named = *rule != IdRule::Member;
        let columns = if is_named {
            let index_of = |name: &String| all.iter().position(|column| column.name == *name);
            let indices: Option<_> = rule.columns().iter().map(index_of).collect();
            indices.unwrap_or_default()
        } else {
            query.key.clone()
        };

        let names: Vec<_> = columns
            .iter()
            .map(|index| all[*index].name.clone())
            .collect();
        let row = client
            .query_typed_one(
                &format!("SELECT {IS_UNIQUE}"),
                &[(&quoted_name, Type::TEXT), (&names, Type::TEXT_ARRAY)],
            )
            .await
            .map_err(fault_of)?;
        if !row.get::<_, bool>(0) {
            let problem = message!(
                "the ids are neither its primary key, nor columns that are unique and NOT NULL; hint: add a primary key, or name such columns"
            );
            return Err(Fault::configuration(problem).about(Setting::IdColumns));
        }

        Ok(Self {
            kinds: columns.iter().map(|index| query.type_of(*index)).collect(),
            columns,
            names,
            is_named,
        })
    }

    /// Returns the expression for the key of a row.
    pub(super) fn sql(&self) -> String {
        let columns = self.names.iter().zip(&self.kinds);
        let values: Vec<_> = columns
            .map(|(name, kind)| kind.as_json(&quoted(name)))
            .collect();
        format!("concat_ws(chr(9), {})", values.join(", "))
    }

    /// Returns the query for the rows with these keys, in this order. `table` is the query for all rows.
    pub(super) fn select(&self, table: &str, keys: &[Box<str>]) -> String {
        let mut conditions = Vec::new();
        for (number, (name, kind)) in (1..).zip(self.names.iter().zip(&self.kinds)) {
            let column = format!("found.{}", quoted(name));
            let json = format!("split_part(wanted.key, chr(9), {number})");
            conditions.push(match kind.key_type {
                Some(type_name) => format!("{column} = ({json}::json #>> '{{}}')::{type_name}"),
                // That takes a scan instead of the index, but finds a value of any type.
                None => format!("{} = {json}", kind.as_json(&column)),
            });
        }

        // The planner expects few keys from a subquery, so it uses the index, and needs no sorting.
        let lines = keys.join("\n").replace('\'', "''");
        format!(
            "SELECT found.* FROM unnest((SELECT string_to_array('{lines}', chr(10)))) WITH ORDINALITY wanted (key, number)
              JOIN ({table}) found ON {} ORDER BY wanted.number",
            conditions.join(" AND ")
        )
    }

    /// Returns the feature id of a key.
    pub(super) fn id_of_key(&self, key: &str) -> String {
        let values = key.split('\t').zip(&self.kinds);
        let cells: Vec<_> = values
            .map(|(json, kind)| kind.cell(json, &mut false))
            .collect();
        let all: Vec<_> = (0..cells.len()).collect();
        feature_id(&all, &cells, self.is_named).unwrap_or_default()
    }

    /// Returns the feature id of a row with these properties.
    pub(super) fn id_of_row(&self, cells: &[Cell<'_>]) -> String {
        feature_id(&self.columns, cells, self.is_named).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_spelled_as_a_publisher_spells_it() {
        let cells = ["5.0", r#""a/b""#, "true"].map(|json| Cell::Json(json.into()));
        for (columns, is_named, expected) in [
            (vec![0], false, "5"),
            (vec![1], true, "a/b"),
            (vec![2], false, "true"),
            (vec![2], true, ""),
            (vec![1, 0], true, "a%2Fb/5"),
            (vec![1, 2], false, "a%2Fb/true"),
        ] {
            assert_eq!(
                feature_id(&columns, &cells, is_named).unwrap_or_default(),
                expected
            );
        }
    }
}
