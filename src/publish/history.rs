//! History of a named run in a plain topic. It gives unchanged features their earlier event ids.

use std::ops::ControlFlow;

use geoclaim_common::{
    Clock as _, Envelope, Fault, clock::SystemClock, store::Store, stream::StoredRecord,
};
use geoclaim_producer::RunHistory;

use crate::Connection;

/// Returns what earlier runs of the same name have published. If the last one was killed, its
/// events are read from the topic.
pub(super) async fn open(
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
    let is_later = move |record: &StoredRecord| {
        ControlFlow::Continue(record.timestamp.is_none_or(|time| time >= since))
    };
    let mut records = connection.place().read(connection.topic_name(), is_later);
    while let Some(record) = records.recv().await {
        if let Some(Ok(envelope)) = record?.value.as_deref().map(Envelope::decode) {
            history.learn(&envelope);
        }
    }
    history.keep(store, now).await?;
    Ok(history)
}
