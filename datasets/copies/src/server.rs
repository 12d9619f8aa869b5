//! The database of a copy, and the connection that the steps of a job share.

/// A PostGIS database. Its clones share one connection, which ends with the last of them.
#[derive(Clone)]
pub struct PostgisServer {
    /// It can contain a password.
    pub(crate) url: String,
    /// The connection between two transactions.
    #[cfg(feature = "postgis")]
    pub(crate) idle: std::sync::Arc<tokio::sync::Mutex<Option<tokio_postgres::Client>>>,
}

impl PostgisServer {
    /// Names a database. Does not connect yet.
    pub fn new(url: String) -> Self {
        Self {
            url,
            #[cfg(feature = "postgis")]
            idle: Default::default(),
        }
    }
}
