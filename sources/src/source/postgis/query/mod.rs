//! The query of a source, with what is known about its result.
//!
//! `describe.rs` asks the server for those facts, `statement.rs` makes the statement that reads the
//! rows, and `row_values.rs` takes the values and the id from each.

mod describe;
mod row_values;
mod statement;

use std::collections::BTreeMap;

use geoclaim_common::schema::{DatabaseColumn, Schema};
use geoclaim_geometry::{system::ReferenceSystem, wkb::GeometryKind};
use tokio_postgres::types::Type;

pub(super) use row_values::{feature_id, id_of};
pub(super) use statement::{COMPUTED, STORED, ServerWork};

use super::cells::DatabaseType;
use crate::{source::EarlierKey, table::SourceKey};

/// A column in the result of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ResultColumn {
    name: String,
    type_oid: u32,
    modifier: i32,
}

/// Query of a source.
#[derive(Clone, Debug)]
pub(super) struct TableQuery {
    sql: String,
    /// Names and types of all its columns.
    result_columns: Vec<ResultColumn>,
    /// Index of the column with the geometries.
    geometry: Option<usize>,
    /// OID and name of the table or view, unless the user has written the query.
    pub(super) relation: Option<(u32, String)>,
    /// Whether it only selects stored rows, so that one snapshot gives them in the same order each time.
    pub(super) is_stored: bool,
    /// Whether the user has named the column with the geometries.
    pub(super) is_named: bool,
    pub(super) is_geography: bool,
    pub(super) kind: Option<GeometryKind>,
    /// The SRID in the type of the column, and its CRS; `None` if each row has its own.
    pub(super) system: Option<(u32, ReferenceSystem)>,
    /// Names of the other columns with geometries, unless the user has chosen one.
    pub(super) other_geometry_columns: Vec<String>,
    /// For each property, the index of its column and its type.
    properties: Vec<(usize, DatabaseType)>,
    /// Indices of the properties that make up the id.
    pub(super) key: Vec<usize>,
    /// Indices of the properties that are withheld, and that the statement does not read.
    unread: Vec<usize>,
    pub(super) schema: Schema,
    /// Columns of its table that the role may not read.
    pub(super) unreadable: Vec<String>,
    /// Message of the server, if a policy of row-level security applies.
    pub(super) policy_message: Option<String>,
}

impl TableQuery {
    /// Switches to the `earlier` key of the dataset, if the query still has those columns. Returns
    /// the key that is then in use.
    pub(super) fn keep_key(&mut self, earlier: &EarlierKey) -> SourceKey {
        let columns = &self.schema.columns;
        let current_key = SourceKey::of(self.key.iter().map(|index| columns[*index].name.clone()));
        let EarlierKey::Columns(names) = earlier else {
            return current_key;
        };
        let indices: Option<Vec<usize>> = names
            .iter()
            .map(|name| columns.iter().position(|column| column.name == *name))
            .collect();
        let Some(indices) = indices.filter(|indices| *indices != self.key) else {
            return current_key;
        };

        self.key = indices;
        self.schema.id_column = match &names[..] {
            [only] => Some(only.clone()),
            _ => None,
        };
        SourceKey {
            unused: current_key.columns,
            ..SourceKey::of(names.clone())
        }
    }

    /// Lets the statement read only the wanted properties, and those of the key.
    pub(super) fn read_only(&mut self, is_wanted: impl Fn(&str) -> bool) {
        let columns = &self.schema.columns;
        self.unread = (0..columns.len())
            .filter(|index| !is_wanted(&columns[*index].name) && !self.key.contains(index))
            .collect();
    }

    /// Returns an empty name for a table without geometry.
    pub(super) fn geometry_column(&self) -> &str {
        self.geometry
            .map_or("", |index| &self.result_columns[index].name)
    }

    /// Returns the properties with their types, in the order of the query.
    pub(super) fn database_columns(&self) -> Vec<DatabaseColumn> {
        self.properties
            .iter()
            .map(|(index, kind)| DatabaseColumn {
                name: self.result_columns[*index].name.clone(),
                kind: kind.element,
                is_array: kind.is_array,
            })
            .collect()
    }

    /// Returns whether a column has the type `char(n)`.
    pub(super) fn is_padded(&self, name: &str) -> bool {
        self.result_columns
            .iter()
            .any(|column| column.name == name && column.type_oid == Type::BPCHAR.oid())
    }

    /// Returns the most characters in the columns that declare a limit.
    pub(super) fn widths(&self) -> BTreeMap<String, u32> {
        // The modifier counts the header of a value.
        const HEADER_BYTES: i32 = 4;
        let limited = [Type::VARCHAR.oid(), Type::BPCHAR.oid()];
        self.result_columns
            .iter()
            .filter(|column| limited.contains(&column.type_oid))
            .filter_map(|column| {
                Some((
                    column.name.clone(),
                    (column.modifier - HEADER_BYTES).try_into().ok()?,
                ))
            })
            .collect()
    }

    /// Returns the type of the property with this index.
    pub(super) fn type_of(&self, index: usize) -> DatabaseType {
        self.properties[index].1
    }

    /// Returns the query for some of its rows. `select` makes that from the SQL for all of them.
    pub(super) fn with_rows(&self, select: impl FnOnce(&str) -> String) -> Self {
        Self {
            sql: select(&self.sql),
            ..self.clone()
        }
    }
}
