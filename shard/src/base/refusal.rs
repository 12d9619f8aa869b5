//! Ends a job whose brokers keep refusing its logins, so that a restart can read a changed secret.

use std::future::pending;

use futures_util::{FutureExt as _, future::BoxFuture};
use geoclaim_common::Fault;

use super::boxed::{BoxedJob, Shutdown, forward_shutdown};
use crate::Connection;

/// Runs a job as [`forward_shutdown`] does. If the brokers of its connection refuse its logins for five
/// minutes, shuts the job down, and returns their refusal.
///
/// # Errors
/// Returns that refusal, or else the error of the job.
pub async fn run_until_refused<T>(
    connection: Connection,
    shutdown: impl Future<Output = ()>,
    start: impl FnOnce(Shutdown) -> BoxedJob<'static, T>,
) -> Result<T, Fault> {
    let mut refusal = None;
    let stop = async {
        tokio::select! {
            biased;
            () = shutdown => {}
            fault = refused_logins(&connection) => refusal = Some(fault),
        }
    };
    let ended = forward_shutdown(stop, start).await;
    refusal.map_or(ended, Err)
}

#[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
fn refused_logins(connection: &Connection) -> BoxFuture<'static, Fault> {
    #[cfg(feature = "kafka")]
    if let Some(kafka) = connection.place().kafka() {
        return geoclaim_common::plumbing::refused_logins(kafka.clone()).boxed();
    }
    pending().boxed()
}
