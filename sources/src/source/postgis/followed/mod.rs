//! A table that is read again and again, each time only in the rows that have changed.
//!
//! The *mark* of a row is its `tableoid` and its `xmin`, the transaction that has written it. Each change of a
//! row gives it another mark, and listing the marks touches no geometry.

mod key;
mod list;
mod reading;
mod shape;

use std::sync::Arc;

use geoclaim_common::{Fault, Setting, postgres::Database};

use crate::{identity::IdRule, source::Source};
pub use list::{Listing, RowList};
pub(super) use reading::RoundRows;
pub use reading::TableReading;

/// Where the rows of a source are.
pub(in crate::source) struct TableAddress {
    pub(super) database: Arc<Database>,
    /// `SCHEMA.TABLE`, without quotes.
    pub(in crate::source) name: String,
    pub(super) quoted_name: String,
    pub(super) geometry_columns: Vec<String>,
}

/// A table, with the settings by which its rows become features.
pub struct FollowedTable {
    address: Arc<TableAddress>,
    /// The source that the user has made. It is never opened.
    template: Source,
    id_rule: IdRule,
}

impl FollowedTable {
    /// Takes the table of the only one of these sources.
    ///
    /// # Errors
    /// Returns an error if the sources are anything else.
    pub fn of(mut sources: impl Iterator<Item = Source>, id_rule: IdRule) -> Result<Self, Fault> {
        if let Some(mut template) = sources.next()
            && let Some(address) = template.table_address.take()
            && sources.next().is_none()
        {
            return Ok(Self {
                address,
                template,
                id_rule,
            });
        }
        let detail = "cannot follow the input: it is not one table of PostgreSQL; hint: name one table, or publish a file or a query on a schedule";
        Err(Fault::configuration(detail).about(Setting::InputLayer))
    }

    /// Returns the name that messages use for the table.
    pub fn name(&self) -> &str {
        self.template.name()
    }

    fn cannot_follow(&self, fault: Fault) -> Fault {
        let detail = format!("cannot follow {}: {}", self.name(), fault.detail);
        Fault::new(fault.kind, detail)
    }

    /// Gives a source of some rows the settings of the user's source.
    fn with_settings(&self, rows: Source) -> Source {
        Source {
            choice: self.template.choice.clone(),
            ignores_crs: self.template.ignores_crs,
            declares_wgs84: self.template.declares_wgs84,
            purpose: self.template.purpose,
            is_file: self.template.is_file,
            needs_all_rows: true,
            ..rows
        }
    }
}
