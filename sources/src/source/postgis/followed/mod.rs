//! A table that is read again and again, each time only in the rows that have changed.
//!
//! The *mark* of a row is its `xmin`, the transaction that has written it, and its partition. Each change of a row
//! gives it another mark, and looking at the marks touches no geometry.
//!
//! `pool` has the connections, and `session` asks whether anything has committed. `ranges` lets the server find the rows with
//! other marks. `list` remembers which rows are due, and `batch` reads these by their keys.

mod batch;
mod described;
mod key;
mod list;
mod pool;
mod ranges;
mod session;
mod setback;
mod shape;

use std::{io, sync::Arc};

use geoclaim_common::{Fault, Setting, postgres::Database};
use parking_lot::Mutex;

use super::{
    address::{TableAddress, geometry_columns_of, layer_of, unreadable},
    relations,
};
use crate::{
    identity::IdRule,
    source::{Source, database::DatabaseName, is_database, streamed_table::StreamedTable},
};
pub use batch::KeyBatch;
pub use list::{Listing, RowList};
pub use session::TableSession;
pub use setback::FollowSetback;

/// A table, with the settings by which its rows become features.
pub struct FollowedTable {
    address: Arc<TableAddress>,
    /// The source that the user has made. It is never opened, but its settings check the rows of each batch.
    template: Source,
    id_rule: IdRule,
    /// The connections to its database, which other tables can share.
    pub session: Arc<TableSession>,
    /// Digest of its shape when it was last described.
    last_shape: Mutex<Option<i64>>,
}

fn not_followable() -> Fault {
    let detail = message!(
        "cannot follow the input: it is not one table of PostgreSQL; hint: name one table, or publish a file or a query on a schedule"
    );
    Fault::configuration(detail).about(Setting::InputLayer)
}

fn database_of(table: &StreamedTable) -> Result<DatabaseName, Fault> {
    let path = table.path.to_str().filter(|path| is_database(path));
    DatabaseName::parse(path.ok_or_else(not_followable)?).map_err(Fault::configuration)
}

impl TableSession {
    /// Connects to the database of a table, for a follower of this number of tables. Blocks.
    ///
    /// # Errors
    /// Returns an error if the table is in no database, or if that does not answer.
    pub fn open(table: &StreamedTable, tables: usize) -> Result<Arc<Self>, Fault> {
        let name = database_of(table)?;
        let cannot = |fault| unreadable(&name, fault);
        let session = Self::new(
            &Arc::new(Database::parse(&name.url).map_err(cannot)?),
            tables,
        );
        session.commits().map_err(cannot)?;
        Ok(session)
    }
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
                session: TableSession::new(&address.database, 1),
                last_shape: Mutex::default(),
                address,
                template,
                id_rule,
            });
        }
        Err(not_followable())
    }

    /// Finds one of the tables that share a session. Waits for no lock. Blocks.
    ///
    /// # Errors
    /// Returns an error if the database does not answer, or lacks the table.
    pub fn find(
        table: &StreamedTable,
        session: &Arc<TableSession>,
        id_rule: IdRule,
    ) -> Result<Self, Fault> {
        let name = database_of(table)?;
        let layer = layer_of(&name, &table.options);
        let is_for_push = false;
        let relation = session
            .query(async |client| relations::choose(client, layer.as_deref(), is_for_push).await)
            .map_err(|fault| unreadable(&name, fault))?;

        let shown = format!("{} ({})", name.shown, relation.name());
        let template = Source::opened_by(shown, |_| Err(io::ErrorKind::Unsupported.into()));
        let geometry_columns = geometry_columns_of(&name, &table.options);
        Ok(Self {
            address: TableAddress::new(session.database(), &relation, geometry_columns),
            template: table.with_settings(template),
            id_rule,
            session: Arc::clone(session),
            last_shape: Mutex::default(),
        })
    }

    /// Returns `SCHEMA.TABLE`.
    pub fn qualified_name(&self) -> &str {
        &self.address.name
    }

    /// Returns the name of its database.
    pub fn database_name(&self) -> &str {
        &self.address.database_name
    }

    /// Returns the name that messages use for the table.
    pub fn name(&self) -> &str {
        self.template.name()
    }

    /// Names the table in the fault of a setback.
    fn cannot_follow(&self, setback: FollowSetback) -> FollowSetback {
        let FollowSetback::Failed(fault) = setback else {
            return setback;
        };
        let detail = message!("cannot follow {}: {}", self.name(), fault.message);
        FollowSetback::Failed(Fault::new(fault.kind, detail).caused_by(&fault))
    }
}
