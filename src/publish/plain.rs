//! All that a publisher does only for a plain topic, which has no state to compare with.
//!
//! The history of a named run gives unchanged features their earlier event ids. A whole input leaves
//! the list of its features in the store, because their records can expire.

use std::ops::ControlFlow;

use geoclaim_common::{Clock as _, Envelope, Fault, clock::SystemClock, store::Store};
use geoclaim_producer::RunHistory;
use geoclaim_shard::Connection;

/// Returns what earlier runs of the same name have published. If the last one was killed, its
/// events are read from the topic.
pub(super) async fn history(
    connection: &Connection,
    store: &Store,
    run: &str,
) -> Result<RunHistory, Fault> {
    let (mut history, since) = RunHistory::open(store, run, SystemClock.now()).await?;
    let Some(since) = since else {
        return Ok(history);
    };
    tracing::info!(
        run,
        "another publisher of the run has not ended; reading its events from the topic"
    );

    let now = SystemClock.now();
    let mut records = connection
        .place()
        .read(connection.topic_name(), move |record| {
            ControlFlow::Continue(record.timestamp.is_none_or(|time| time >= since))
        });
    while let Some(record) = records.recv().await {
        if let Some(Ok(envelope)) = record?.value.as_deref().map(Envelope::decode) {
            history.learn(&envelope);
        }
    }
    history.keep(store, now).await?;
    Ok(history)
}
