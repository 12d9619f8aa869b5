//! Where a table is, by the name of its database and the options of its source.

use std::sync::Arc;

use geoclaim_common::{Fault, postgres::Database};

use super::relations::Relation;
use crate::source::{FileOptions, database::DatabaseName};

/// Where the rows of a source are.
pub(in crate::source) struct TableAddress {
    pub(super) database: Arc<Database>,
    /// The name that the server has for the database. A pooler can offer it under another.
    pub(in crate::source) database_name: String,
    /// `SCHEMA.TABLE`, without quotes.
    pub(in crate::source) name: String,
    pub(super) quoted_name: String,
    pub(super) geometry_columns: Vec<String>,
}

impl TableAddress {
    pub(super) fn new(
        database: Arc<Database>,
        relation: &Relation,
        geometry_columns: &[String],
    ) -> Arc<Self> {
        Arc::new(Self {
            database,
            database_name: relation.database.clone(),
            name: relation.name(),
            quoted_name: relation.quoted_name.clone(),
            geometry_columns: geometry_columns.to_vec(),
        })
    }
}

pub(super) fn unreadable(name: &DatabaseName, fault: Fault) -> Fault {
    let detail = message!("cannot read {}: {}", name.shown, fault.message);
    Fault::new(fault.kind, detail).caused_by(&fault)
}

pub(super) fn geometry_columns_of<'a>(
    name: &'a DatabaseName,
    options: &'a FileOptions,
) -> &'a [String] {
    if options.geometry_columns.is_empty() {
        name.geometry_column.as_slice()
    } else {
        &options.geometry_columns
    }
}

/// Returns the table that the options or the name of the database give, with its schema if they give
/// one.
pub(super) fn layer_of(name: &DatabaseName, options: &FileOptions) -> Option<String> {
    let table = options.layer.as_ref().or(name.table.as_ref())?;
    match options.schema.as_ref().or(name.schema.as_ref()) {
        Some(schema) if !table.contains('.') => Some(format!("{schema}.{table}")),
        _ => Some(table.clone()),
    }
}
