//! The columns that identify a row, and the feature id that a publisher makes of them.

use geoclaim_common::{Fault, Setting, postgres::fault_of, values::Cell};
use tokio_postgres::Client;

use super::super::query::{TableQuery, id_of};
use crate::identity::{IdRule, joined_id};

/// The unique indexes of a table that lie within some of its columns, if all of these are NOT NULL.
const UNIQUE_INDEXES: &str = "SELECT FROM pg_index, LATERAL (SELECT array_agg(attnum) FROM pg_attribute
    WHERE attrelid = indrelid AND attname::text = ANY ($2) HAVING bool_and(attnotnull)) chosen (numbers)
  WHERE indrelid = $1::text::regclass AND indisunique AND indisvalid AND indpred IS NULL
    AND (indkey::int2[])[:indnkeyatts - 1] <@ numbers";

#[derive(Clone)]
pub(super) struct FollowedKey {
    /// Indices of its columns among the cells of a row.
    pub(super) columns: Vec<usize>,
    /// Whether the user has named them. Otherwise they are the member `id` of the feature.
    pub(super) is_named: bool,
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

        let names: Vec<_> = columns.iter().map(|index| &all[*index].name).collect();
        let indexes = client.query(UNIQUE_INDEXES, &[&quoted_name, &names]).await;
        if indexes.map_err(fault_of)?.is_empty() {
            let problem = "the ids are neither its primary key, nor columns that are unique and NOT NULL; hint: add a primary key, or name such columns";
            return Err(Fault::configuration(problem).about(Setting::IdColumns));
        }
        Ok(Self { columns, is_named })
    }

    /// Returns the feature id of a row. It is empty if a publisher would find none.
    pub(super) fn feature_id(&self, cells: &[Cell<'_>]) -> Box<str> {
        let json_of = |cell: &Cell<'_>| {
            let mut json = Vec::new();
            cell.write(&mut json);
            json
        };
        let id = if self.is_named {
            let values = self.columns.iter().map(|index| json_of(&cells[*index]));
            joined_id(&values.collect::<Vec<_>>())
        } else {
            joined_id(&[json_of(&id_of(&self.columns, cells))])
        };
        id.unwrap_or_default().into()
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
                &*FollowedKey { columns, is_named }.feature_id(&cells),
                expected
            );
        }
    }
}
