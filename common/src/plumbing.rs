//! What the other crates of geoclaim need from this one. It can change in any version.

#[cfg(feature = "kafka")]
pub use crate::kafka::login_check::refused_logins;
#[cfg(feature = "postgres")]
pub use crate::postgres::transactions::{
    PREFER_LZ4, ReconnectingClient, TransactionClient, unshared,
};

/// Logs that a job will fail at its first large body, if it cannot write to its spool.
pub fn warn_of_unusable_spool(spool: &crate::Spool) {
    if let Err(fault) = spool.check() {
        tracing::warn!("{}", fault.one_line());
    }
}
