//! Keeps an output topic equal to the state within the areas, so that copies behind it are right.
//!
//! A topic cannot hold a status, so the store has it: the areas and the state that the output was
//! last made to agree with. After a change of these, the state passes through the sink's ledger again.

use std::collections::BTreeMap;

use geoclaim_common::{
    Digest, Fault,
    kafka::layout_of,
    retention::{output_status, portable_key},
    store::{self, Store},
};
use object_store::{ObjectStoreExt as _, path::Path};
use parking_lot::Mutex;

use super::{context::CopyContext, resync::SinkResync};
use crate::{
    Connection, Notice,
    state::{CurrentState, StateReader, positions, span},
    topics::blocking,
    writers::WriterFile,
};

/// Status of an output that has missed records which the state lacks, too.
const INCOMPLETE: &str = "incomplete";

/// Topic that a consumer writes.
#[derive(Debug)]
pub(crate) struct Output {
    connection: Connection,
    key: Path,
    writer_file: WriterFile,
    /// Name of the consumer as the writer of the topic.
    writer: String,
    /// How often the topic has changed its writer.
    hand_overs: u64,
    /// Id of the topic when the run began. `None` if the broker has no ids for topics.
    topic_id: Mutex<Option<u128>>,
}

impl Output {
    /// Names the output of a consumer. Fails if the topic has another writer.
    pub(crate) async fn open(
        input: &Connection,
        store: &Store,
        topic: &str,
        consumer: &str,
        group: &str,
    ) -> Result<Self, Fault> {
        let connection = input.clone().topic(topic);
        let writer_file = WriterFile::new(store, topic);
        let writer = format!("{}/{consumer}", input.topic_name());

        // Before the file is read, because another member of the group enters the name before its first record.
        let has_records =
            connection.place().has_topic(topic).await? && !span(&connection).await?.is_new();
        let entry = writer_file.read().await?;
        writer_file.check(&entry, &writer)?;
        if has_records && entry.name.is_none() {
            // Earlier versions have entered no name. Only a group with offsets can have written the records.
            let positions = positions(input, group).await?;
            if positions
                .values()
                .all(|position| position.next == position.missed)
            {
                let cause = format!("it has records, and the group {group:?} has written none");
                return Err(writer_file.refusal(&writer, &cause));
            }
        }

        let names = format!("{}\n{topic}\n{consumer}", input.topic_name());
        Ok(Self {
            connection,
            key: output_status(Digest::of(names.as_bytes())),
            writer_file,
            writer,
            hand_overs: entry.hand_overs,
            topic_id: Mutex::default(),
        })
    }

    /// Enters the name of the writer, and notes the topic that a run begins with.
    pub(crate) async fn begin_run(&self) -> Result<(), Fault> {
        self.writer_file.enter(&self.writer).await?;
        let id = self.current_id().await?;
        let earlier = std::mem::replace(&mut *self.topic_id.lock(), id);
        if earlier.is_some() && earlier != id {
            tracing::warn!(
                topic = self.connection.topic_name(),
                "the output topic was recreated; it gets the state again, if the input keeps one"
            );
        }
        Ok(())
    }

    /// Returns whether the topic or its writer is another than at the start of the run.
    pub(crate) async fn is_replaced(&self) -> Result<bool, Fault> {
        // An outage of the store is left to the work that needs the store.
        if let Ok(entry) = self.writer_file.read().await
            && self.writer_file.check(&entry, &self.writer).is_err()
        {
            return Ok(true);
        }
        let id = self.current_id().await?;
        Ok(*self.topic_id.lock() != id)
    }

    async fn current_id(&self) -> Result<Option<u128>, Fault> {
        let connection = self.connection.clone();
        blocking(move || {
            let kafka = connection.place().kafka_to("write to a topic")?;
            Ok(layout_of(kafka, connection.topic_name())?.0)
        })
        .await
    }

    /// Returns the status of an output that agrees with a state.
    async fn status(&self, context: &CopyContext, state: &CurrentState) -> Result<String, Fault> {
        let id = span(&self.connection).await?.id;
        let status = format!("{id} {} {}", state.basis(), context.selection.text());
        Ok(format!(
            "{}{}{}",
            partitions(state),
            Digest::of(status.as_bytes()),
            self.hand_over_mark()
        ))
    }

    /// Returns the end of a status that was stored since the last hand-over.
    fn hand_over_mark(&self) -> String {
        match self.hand_overs {
            0 => String::new(),
            count => format!(" {count}"),
        }
    }

    /// Returns whether the output must be [resynced](Self::resync). `has_read` says that the records
    /// from the position of the group on do not fill an empty output.
    pub(crate) async fn is_outdated(
        &self,
        context: &CopyContext,
        state: &CurrentState,
        has_read: bool,
    ) -> Result<bool, Fault> {
        let status = self.status(context, state).await?;
        if let Some(stored) = self.stored(context).await? {
            return Ok(stored != status);
        }
        // An output of an earlier release counts as right, unless another writer has had it.
        let is_outdated =
            self.hand_overs > 0 || (has_read && context.sink.features(0).await?.is_empty());
        if !is_outdated {
            self.store(context, status).await;
        }
        Ok(is_outdated)
    }

    /// Remembers that the output lacks changes.
    pub(crate) async fn mark_incomplete(&self, context: &CopyContext) {
        self.store(context, INCOMPLETE.to_owned()).await;
    }

    async fn stored(&self, context: &CopyContext) -> Result<Option<bytes::Bytes>, Fault> {
        let key = portable_key(&context.store, self.key.clone()).await?;
        store::read(&context.store, &key, 1 << 10).await
    }

    async fn store(&self, context: &CopyContext, status: String) {
        let write = async {
            let key = portable_key(&context.store, self.key.clone()).await?;
            Ok::<_, Fault>(context.store.put(&key, status.into()).await?)
        };
        if let Err(fault) = write.await {
            let cause = fault.one_line();
            context.notices.give(Notice::UnwatchedOutput { cause });
        }
    }

    /// Reads what the output has. Read it before the input, so that the state of the input knows all
    /// that other members have written.
    pub(crate) async fn written(&self, context: &CopyContext) -> Result<StateReader, Fault> {
        // The caller deletes the features that the input lacks.
        self.writer_file.enter(&self.writer).await?;
        let state = CurrentState::find(&self.connection, &context.store).await?;
        state.read(&context.progress, StateReader::of_entries).await
    }

    /// Passes on what differs between the output and the state. Features with a record at or after
    /// `next` are left to their events. Returns the offsets at which the group continues.
    pub(crate) async fn resync(
        &self,
        context: &CopyContext,
        mut next: BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, i64>, Fault> {
        // This lets the sink drop the ledger of an earlier topic, which would hold events back.
        context.sink.features(0).await?;
        let written = self.written(context).await?;
        let is_trimmed = written.state.span.is_trimmed();
        // The snapshots are those of an earlier output, and the log has all of this one.
        let is_recreated = written.state.is_kept() && !written.state.is_complete() && !is_trimmed;

        let state = context.current_state().await?;
        let region = context.region(state).await?;
        let state = region.reader.state.clone();
        let is_complete = region.reader.is_complete();
        let status = self.status(context, &state).await?;
        let stored = self.stored(context).await?;
        // No event of the input removes the features of another writer.
        let is_handed_over = !stored
            .clone()
            .unwrap_or_default()
            .ends_with(self.hand_over_mark().as_bytes());
        // Since partitions were added, only the state has the events of a feature in their order.
        let is_ordered =
            stored.is_some_and(|status| status.starts_with(partitions(&state).as_bytes()));
        if is_recreated || is_handed_over || !(is_ordered || state.is_log_enough()) {
            next = state.span.ends();
        }

        let resync = SinkResync {
            ranges: next.iter().map(|(id, next)| (*id, 0..*next)).collect(),
            includes_older: true,
            includes_deletions: false,
            // The ledger has forgotten events that copies behind the output remember, or another writer has undone them.
            renames_events: is_trimmed || is_handed_over,
            written: Some(written),
        };
        context.resync(region, resync).await?;

        if is_recreated && is_complete {
            let job = self.connection.snapshot().within(&context.progress);
            if let Err(fault) = job.declare_complete().run_in(&context.store, true).await {
                let cause = fault.one_line();
                context.notices.give(Notice::NoSnapshot { cause });
                // The next run tries again.
                return Ok(next);
            }
        }
        self.store(context, status).await;
        Ok(next)
    }
}

/// Returns the start of a status.
fn partitions(state: &CurrentState) -> String {
    format!("{} partitions ", state.span.offsets.len())
}
