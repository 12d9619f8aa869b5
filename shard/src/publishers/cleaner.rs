//! The cleaning of a local directory, which a job gets through its connection.
//!
//! It must know all that refers to a body, in streams and in datasets. So only the crate `geoclaim` can have it.

use geoclaim_common::Fault;

use crate::{Connection, connection::LocalCleaner};

/// Gives a connection the cleaning of its local directory.
pub fn with_cleaner(mut connection: Connection, cleaner: LocalCleaner) -> Connection {
    connection.cleaner = Some(cleaner);
    connection
}

/// Deletes what the local topic of a connection no longer needs. Does nothing for Kafka, where the sweep does that.
///
/// Reads the state only if a snapshot or a record is obsolete, or if it `checks_bodies`.
pub async fn clean_local(connection: &Connection, checks_bodies: bool) -> Result<(), Fault> {
    match connection.cleaner {
        Some(clean) => clean(connection, checks_bodies).await,
        None => Ok(()),
    }
}
