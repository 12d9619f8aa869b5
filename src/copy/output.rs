//! Keeps an output topic equal to the state within the areas, so that copies behind it are right.
//!
//! A topic has no place for a status, so the store has it: the areas and the state that the output was
//! last made to agree with. After a change of these, the state passes through the sink's ledger again.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{Digest, Envelope, Fault, retention::output_status, store};
use geoclaim_producer::identity::new_run;
use object_store::{ObjectStoreExt as _, path::Path};

use super::{CopyContext, feed::Feed};
use crate::{
    Connection, Notice,
    state::{CurrentState, FeatureRow, StateEntry, StateReader, Worker},
};

/// Status of an output that has missed records which the state lacks, too.
const INCOMPLETE: &str = "incomplete";

/// Topic that a consumer writes.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    connection: Connection,
    key: Path,
}

impl Output {
    /// Names the output of a consumer.
    pub(crate) fn new(input: &Connection, topic: &str, consumer: &str) -> Self {
        let names = format!("{}\n{topic}\n{consumer}", input.topic_name());
        Self {
            connection: input.clone().topic(topic),
            key: output_status(Digest::of(names.as_bytes())),
        }
    }

    /// Returns the status of an output that agrees with a state.
    async fn status(&self, context: &CopyContext, state: &CurrentState) -> Result<String, Fault> {
        let id = crate::state::span(&self.connection).await?.id;
        let status = format!("{id} {} {:?}", state.basis(), context.digests());
        Ok(format!(
            "{}{}",
            partitions(state),
            Digest::of(status.as_bytes())
        ))
    }

    /// Returns whether the output must be [renewed](Self::renew). `has_read` says that the records
    /// from the position of the group on do not fill an empty output.
    pub(crate) async fn is_outdated(
        &self,
        context: &CopyContext,
        state: &CurrentState,
        has_read: bool,
    ) -> Result<bool, Fault> {
        let status = self.status(context, state).await?;
        if let Some(stored) = store::read(&context.store, &self.key, 1 << 10).await? {
            return Ok(stored != status);
        }
        // An output of an earlier release counts as right.
        let is_outdated = has_read && context.sink.features(0).await?.is_empty();
        if !is_outdated {
            self.store(context, status).await;
        }
        Ok(is_outdated)
    }

    /// Remembers that the output lacks changes.
    pub(crate) async fn mark_incomplete(&self, context: &CopyContext) {
        self.store(context, INCOMPLETE.to_owned()).await;
    }

    async fn store(&self, context: &CopyContext, status: String) {
        if let Err(error) = context.store.put(&self.key, status.into()).await {
            let cause = Fault::from(error).one_line();
            context.notices.give(Notice::UnwatchedOutput { cause });
        }
    }

    /// Passes on what differs between the output and the state. Features with a record at or after
    /// `next` are left to their events. Returns the offsets at which the group continues.
    pub(crate) async fn renew(
        &self,
        context: &CopyContext,
        mut next: BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, i64>, Fault> {
        // First, so that the state knows all that other members have written.
        let written = CurrentState::find(&self.connection, &context.store).await?;
        // The ledger has forgotten events that copies behind the output remember.
        let needs_new_ids = written.span.is_trimmed();
        let written = written.read(&context.progress, StateReader::of_entries);
        let written = written.await?;
        let state = CurrentState::find(&context.connection, &context.store).await?;
        let mut region = context.region(state).await?;
        let state = region.reader.state.clone();
        let status = self.status(context, &state).await?;
        let stored = store::read(&context.store, &self.key, 1 << 10).await?;
        // Since partitions were added, only the state has the events of a feature in their order.
        let is_ordered = stored.is_some_and(|it| it.starts_with(partitions(&state).as_bytes()));
        if !(is_ordered || state.is_log_enough()) {
            next = state.span.ends();
        }
        let continues_at = next.clone();
        let may_hold = context.sink.features(0).await?.into_test();
        let produce = move |feed: &Feed, worker: &Worker| {
            let is_read = |entry: &StateEntry| {
                let next = next.get(&entry.position.partition);
                next.map_or(entry.position.partition < 0, |next| {
                    entry.position.offset < *next
                })
            };
            worker.begin("features compared");
            region.each_row(worker, |row| match is_read(&row.entry) {
                true => feed.feature(if needs_new_ids { with_new_id(row) } else { row }),
                false => Ok(()),
            })?;
            let mut rows = region.rows()?;
            region.reader.each_entry(worker, |mut entry| {
                let id = entry.feature_id.clone();
                if !(is_read(&entry) && may_hold(&id)) || rows.has(&id)? {
                    return worker.count();
                }
                if needs_new_ids {
                    (entry.event_id, entry.is_versioned) = (new_run(), false);
                }
                feed.absence(id, Some(entry))
            })?;
            // Features that the state does not know. Only an output with envelopes lists them.
            written.each_entry(worker, |entry| {
                let id = entry.feature_id;
                match entry.content.is_some() && region.reader.entry(&id, worker)?.is_none() {
                    true => feed.absence(id, None),
                    false => worker.count(),
                }
            })
        };
        let engine = context.engine_of(Arc::clone(&context.sink));
        context.feed(engine.without_progress(), produce).await?;
        self.store(context, status).await;
        Ok(continues_at)
    }
}

/// Returns the start of a status.
fn partitions(state: &CurrentState) -> String {
    format!("{} partitions ", state.span.offsets.len())
}

fn with_new_id(mut row: FeatureRow) -> FeatureRow {
    if let Ok(mut envelope) = Envelope::decode(&row.envelope) {
        (envelope.event_id, envelope.version) = (new_run(), None);
        row.envelope = envelope.encode().into();
    }
    row
}
