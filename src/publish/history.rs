//! Name and history of a run that later runs repeat.

use std::ops::ControlFlow;

use geoclaim_common::{
    Clock as _, Envelope, Fault, clock::SystemClock, store::Store, stream::StoredRecord,
};
use geoclaim_producer::{RunHistory, identity::is_named};

use crate::Connection;

/// Returns the name of the run if another run can repeat it: the name that the caller gives, in the
/// job or in its settings, or one for the local topic.
#[cfg_attr(not(feature = "gpkg"), allow(unused_variables))]
pub(super) async fn name(
    connection: &Connection,
    of_job: Option<String>,
    of_settings: &str,
) -> Result<Option<String>, Fault> {
    let given = of_job.or_else(|| is_named(of_settings).then(|| of_settings.to_owned()));
    #[cfg(feature = "gpkg")]
    if let (None, crate::topics::TopicPlace::Local(directory)) = (&given, connection.place()) {
        let topic = directory.open(connection.topic_name())?;
        let id = crate::topics::blocking(move || topic.id()).await?;
        return Ok(Some(format!("local-{id}")));
    }
    Ok(given)
}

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
