//! Log events and metrics of the libraries.
//!
//! This file has one function for each log event. The function also updates the metric of the
//! event, if there is one. The names of all metrics are in [`metrics`], and the spans in
//! [`trace`].
//!
//! Levels: ERROR for data loss or when an operator must act, WARN for problems after which the
//! program continues, INFO for outcomes and rebalances, DEBUG for the rest. The text of a [`Fault`]
//! is logged on one line and has a bounded length.

mod gauges;
mod log_limit;
pub mod metrics;
mod scope;
pub mod trace;

use std::{fmt::Display, time::Duration};

use ::metrics::counter;

use crate::{
    Fault, Message, ToMessage,
    fault::{RetrySettings, pause},
};
pub use gauges::JobGauges;
pub use log_limit::LogLimit;
pub use scope::{TopicScope, topic_labels};

/// Logs that an operation is retried. The level is WARN only from the fourth failure on, because
/// most outages are short.
pub fn retried(what: &'static str, fault: &Fault, failures: u32) {
    retried_for(what, None, fault, failures);
}

/// Does the same as [`retried`] for an operation on a feature, or on a batch that begins with it.
pub fn retried_for(what: &'static str, feature_id: Option<&str>, fault: &Fault, failures: u32) {
    let reason = fault.kind.reason();
    let detail = fault.one_line();
    let labels = topic_labels(&[("operation", what), ("reason", reason)]);
    counter!(metrics::RETRIES, labels).increment(1);

    if failures > 3 {
        tracing::warn!(
            what,
            reason,
            failures,
            detail,
            feature_id,
            "operation failed; retrying"
        );
    } else {
        tracing::debug!(
            what,
            reason,
            failures,
            detail,
            feature_id,
            "operation failed; retrying"
        );
    }
}

/// Logs that an operation is [retried], and waits for the default pause.
pub async fn back_off(what: &'static str, fault: &Fault, failures: u32) {
    retried(what, fault, failures);
    tokio::time::sleep(pause(failures, &RetrySettings::default())).await;
}

/// Logs that a stored body is overwritten, because it has another size or is marked as damaged.
pub fn body_repaired(key: &impl Display, found_bytes: u64, right_bytes: u64) {
    tracing::warn!(%key, found_bytes, right_bytes, "a stored body has another size or is marked as damaged; overwriting it");
}

/// Logs that a table has a feature in another form than it was published. Call it once for each kind.
pub fn not_stored_as_published(feature_id: &str, what: &str) {
    tracing::warn!(feature_id, "{what}; further such features are only counted");
}

/// Logs that a table has its maximum number of columns for properties. Only the first call does.
pub fn columns_exhausted(most: usize, property: &str) {
    static LOGGED: std::sync::Once = std::sync::Once::new();
    LOGGED.call_once(|| tracing::warn!(
        property,
        "the layer has its maximum of {most} columns for properties; further properties are only in the column \"properties\""
    ));
}

/// Logs that the column of a property has a shorter name.
pub fn column_cut(property: &str, column: &str) {
    tracing::warn!(
        property,
        column,
        "the name of a property is too long for a column, and is cut"
    );
}

/// Logs that a feature cannot be clipped. The whole feature is stored instead.
pub fn not_clipped(feature_id: &str, why: &Message) {
    tracing::warn!(
        feature_id,
        why = why.sentence(),
        "cannot clip the feature; storing the whole feature"
    );
}

/// Logs that a record waits for its body, which cannot be fetched yet.
pub fn body_awaited(feature_id: &str, fault: &Fault, longest: Duration) {
    tracing::warn!(
        feature_id,
        detail = fault.one_line(),
        longest_seconds = longest.as_secs(),
        "cannot fetch the body of a feature yet; waiting for it"
    );
}

/// Logs that the chunks of a body could not be used. The whole body is fetched instead.
pub fn chunks_refused(key: &impl Display, fault: &Fault) {
    let detail = fault.one_line();
    tracing::warn!(%key, detail, "cannot use the chunks of the body; fetching the whole body");
}

/// Logs that a patch could not be used. The body is fetched instead.
pub fn patch_refused(key: &impl Display, fault: &Fault) {
    let detail = fault.one_line();
    tracing::warn!(%key, detail, "cannot use the patch; fetching the body instead");
}

/// Logs that a consumer without a cache downloads a body that has a patch.
pub fn patches_need_cache() {
    tracing::warn!(
        "the topic offers patches, but this consumer has no cache and downloads whole bodies; give it one with --cache, or with `cache` in Rust and Python"
    );
}

/// Logs that a feature was fetched in part, but must be stored whole.
pub fn part_not_clipped(feature: &str, why: &Message) {
    tracing::debug!(
        feature,
        why = why.sentence(),
        "cannot clip a part of the body; fetching the whole body"
    );
}

/// Logs that the history of a run could not be written. The next run with this name reads the topic
/// to find what was published.
pub fn history_not_written(run: &str, fault: &Fault) {
    tracing::warn!(
        run,
        detail = fault.one_line(),
        "cannot write the history of the run to the store"
    );
}

/// Logs that a body cannot wait for memory in the spool.
pub fn body_not_spooled(error: &std::io::Error) {
    tracing::warn!(
        detail = %error,
    "cannot move a waiting body to the spool, so later events wait for it; free the disk, or choose another directory"
    );
}

/// Logs that a record becomes a dead letter, before the dead letter is written.
pub fn dead_lettered(
    feature_id: Option<&str>,
    fault: &Fault,
    topic: &str,
    partition: i32,
    offset: i64,
) {
    let subject = feature_id.map_or("a record".to_owned(), |id| format!("the feature {id:?}"));
    let advice = if matches!(fault.kind.class(), "missing" | "damaged") {
        "its body is missing or damaged; publish it again, or on Kafka restore the body and run `geoclaim redrive --send`"
    } else if fault.settings().contains(&crate::Setting::Sink) {
        "a setting of the sink or its service may be wrong; on a topic with a state, the job retries the feature by itself"
    } else {
        "it cannot be applied; publish a corrected one, or remove the cause: on a topic with a state, a handler or a copy then retries it, and another sink needs `geoclaim redrive --send` or a replay"
    };

    tracing::warn!(
        reason = fault.kind.reason(),
        topic,
        partition,
        offset,
        detail = fault.one_line(),
        "{subject} becomes a dead letter: {advice}"
    );
}

/// Logs that a feature of a state or a release has failed, and gets no dead letter.
pub fn feature_left_out(feature_id: &str, fault: &Fault) {
    tracing::warn!(
        reason = fault.kind.reason(),
        detail = fault.one_line(),
        "the feature {feature_id:?} is left out"
    );
}

/// Logs the outcome of an event.
pub fn finished(outcome: &'static str, feature_id: &str, event_id: &str) {
    tracing::info!(outcome, feature_id, event_id, "event finished");
}

/// Logs that a sink lacks its spatial index.
pub fn index_not_built(fault: &Fault) {
    let cause = fault.one_line();
    tracing::warn!(
        "cannot build the spatial index: {cause}; queries by place are slow until a later start has built it"
    );
}

/// Logs that an SQLite file is written on a network file system. Logs it once.
#[cfg(feature = "sqlite")]
pub(crate) fn network_file(file: &std::path::Path, system: &str) {
    static LOGGED: std::sync::Once = std::sync::Once::new();
    let file = file.display();
    LOGGED.call_once(|| {
        tracing::warn!("{file} is on {system}, where a second machine that opens it can damage it; use a local disk");
    });
}

/// Logs that the write-ahead log or the journal beside an SQLite file was discarded.
#[cfg(feature = "sqlite")]
pub(crate) fn foreign_log(file: &std::path::Path, ending: &str) {
    let file = file.display();
    tracing::warn!(
        "{file} was replaced; the log of the earlier file, {file}-{ending}, is discarded"
    );
}

/// Logs that a record is too large for the dead-letter topic. The dead letter is written without
/// the record's value.
pub fn dead_letter_shortened(topic: &str, partition: i32, offset: i64) {
    tracing::warn!(
        topic,
        partition,
        offset,
        "record too large for the dead-letter topic; writing the dead letter without its value"
    );
}

/// Logs that the sink rejected a change and recorded the rejection.
pub fn rejected(feature_id: &str, event_id: &str, why: &str) {
    tracing::warn!(feature_id, event_id, why, "change rejected by the sink");
}

/// Logs a temporary error of the Kafka client or a broker.
///
/// Each failed connection of each client can cause one, so a process logs one in five seconds as a warning.
pub fn kafka_retried(error: &impl ToMessage) {
    static WARNINGS: LogLimit = LogLimit::new();
    if !WARNINGS.allows(Duration::from_secs(5)) {
        return minor_failure("use the Kafka client", &error.to_message());
    }
    tracing::warn!(error = %error.to_message().sentence(), "temporary Kafka error; retrying");
}

/// Logs that the broker does not tell the settings of a topic. Logs it once for each topic.
pub fn topic_settings_denied(topic: &str, fault: &Fault) {
    static LOGGED: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::new(Vec::new());
    let mut logged = LOGGED.lock();
    if !logged.iter().any(|known| known == topic) {
        logged.push(topic.to_owned());
        tracing::warn!(
            topic,
            detail = fault.one_line(),
            "cannot read the settings of a topic; its retention is unknown, and its limit for records is guessed"
        );
    }
}

/// Logs that a new topic has fewer replicas than its cluster should have.
pub fn few_replicas(topic: &str, replicas: usize, brokers: usize) {
    tracing::warn!(
        topic,
        replicas,
        brokers,
        "the new topic has few replicas, so a broken disk can lose records; add replicas, and raise the default of the brokers"
    );
}

/// Logs that a topic is read from its start, because it was deleted and created again.
pub fn topic_recreated(topic: &str) {
    tracing::warn!(topic, "the topic was recreated; reading it from its start");
}

/// Logs that a reader skips records that the Kafka client cannot read.
pub fn unreadable_skipped(fault: &Fault) {
    tracing::warn!(
        detail = fault.one_line(),
        "cannot read records; skipping them"
    );
}

/// Logs that a Kafka producer failed permanently and is replaced by a new one.
pub fn producer_rebuilt(cause: &impl Display, in_flight: usize) {
    tracing::warn!(%cause, in_flight, "Kafka producer failed permanently; creating a new one");
}

/// Logs that offsets could not be committed. After a restart or a rebalance, Kafka can deliver the
/// records again.
pub fn offsets_not_committed(error: &impl Display) {
    tracing::warn!(%error, "cannot commit offsets; after a restart or a rebalance, the records can be delivered again");
}

/// Logs that retention has deleted records of a partition before the consumer read them.
pub fn records_expired(detail: &str) {
    counter!(metrics::EXPIRED, topic_labels(&[])).increment(1);
    tracing::error!(
        detail,
        "records were deleted before this consumer read them; continuing with the oldest remaining record"
    );
}

/// Logs that partitions were assigned to this consumer or revoked.
pub fn rebalanced(change: &'static str, partitions: &[i32]) {
    counter!(metrics::REBALANCES, topic_labels(&[("change", change)])).increment(1);
    tracing::info!(change, ?partitions, "rebalance");
}

/// Logs that records were still in flight at the drain timeout, after a revocation or a stop.
pub fn work_left_behind(records: usize) {
    tracing::warn!(
        records,
        "records are still in flight after the drain timeout; they will be delivered again"
    );
}

/// Logs the failure of a minor operation that needs no action.
pub fn minor_failure(what: &'static str, error: &impl Display) {
    tracing::debug!(what, %error, "minor operation failed");
}

/// Logs that a file of areas has a feature without a geometry.
pub fn empty_area(area: &str) {
    tracing::warn!(area, "the area has no geometry, and is left out");
}

/// Logs that a file of areas has a feature whose geometry encloses nothing.
pub fn sliver_area(area: &str) {
    tracing::warn!(
        area,
        "the area has no positions, or only rings with fewer than three, and is left out"
    );
}

/// Logs that a database has refused to add or change the column of a property.
pub fn column_refused(property: &str, detail: &str) {
    tracing::warn!(
        property,
        detail,
        "cannot add or change the column of a property; its values are in the column \"properties\""
    );
}
