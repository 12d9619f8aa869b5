//! Brings the topic of a dataset to a release.
//!
//! If the log ends with the release before, the changes of this push are enough. In any other case, the
//! release is compared with the state of the topic. That continues an older topic, finishes the work of a
//! killed push, fills a recreated topic, and overrules foreign records.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{
    Clock as _, Digest, Envelope, Fault, FaultKind,
    clock::SystemClock,
    envelope::Content,
    retention::{add_topic, listed_name},
    schema::{ColumnType, SchemaColumn},
    store::Store,
    stream::EnvelopeWriter,
};
use geoclaim_producer::{
    PublishSettings, history::read_feature_list, identity::EventIds, publish::table::record,
};
use geoclaim_shard::{
    Connection,
    plumbing::{
        CurrentState, Delta, FeatureRow, RowSorter, SortedRows, StateEntry, StateReader, Upkeep,
        Worker, content_of, difference, span, values_of,
    },
};
use geoclaim_table::{Losses, SortedBatches};

use crate::{
    Notice,
    release::{
        Announced, BodyStorage, EnvelopeMaker, Release, ReleaseFiles, ReleaseTally, ReleasedTable,
    },
};

/// Number of times that the topic is compared while another writer adds records.
const ATTEMPTS: usize = 3;

/// Most records that are sent before their delivery is awaited.
const IN_FLIGHT_RECORDS: usize = 20_000;

/// Most bytes that are sent before their delivery is awaited.
const IN_FLIGHT_BYTES: usize = 16 << 20;

/// The rows that lead from some features to a release, by their ids.
pub(super) struct ReleaseEvents {
    pub(super) rows: SortedBatches,
    /// The table with those features; `None` if there were none.
    pub(super) before: Option<ReleasedTable>,
}

/// The topic of a dataset.
pub(super) struct Announcer {
    pub(super) upkeep: Upkeep,
    files: ReleaseFiles,
    writer: Arc<dyn EnvelopeWriter>,
    settings: PublishSettings,
    /// Whether bodies that the store has are written again.
    overwrites: bool,
}

/// What one attempt has sent.
struct SentRecords {
    count: u64,
    /// Whether the features of the topic were fully known before.
    was_state_complete: bool,
}

/// Returns the names of the columns in which a copy keeps the spelling of a time.
fn verbatim_columns<'a>(columns: impl IntoIterator<Item = &'a SchemaColumn>) -> Vec<&'a str> {
    columns
        .into_iter()
        .filter(|column| matches!(column.kind, ColumnType::Text | ColumnType::Json))
        .map(|column| &*column.name)
        .collect()
}

/// Returns whether an entry of a topic is known to have the row of this envelope.
fn has_row(entry: &StateEntry, envelope: &Envelope, verbatim: &[&str]) -> bool {
    if entry.content == content_of(envelope) {
        return true;
    }

    // The digest of a stream is blind to some changes of a row, so there only the bytes can tell.
    match &envelope.content {
        Content::Inline(inline) if envelope.bbox.is_some() => {
            let (_, has_exact) = Digest::of_row(&inline.bytes, true, verbatim);
            !has_exact && entry.values == values_of(envelope)
        }
        _ => false,
    }
}

/// Returns the tally (the count and digest) of the features in a topic, if that is known without
/// reading them: the topic is empty, or has not changed since the last announcement.
fn tally_of_topic(state: &CurrentState, announced: &Announced) -> Option<ReleaseTally> {
    if !state.is_complete() && !state.span.is_compacted {
        None
    } else if state.is_empty() {
        Some(ReleaseTally::default())
    } else if announced.is_at(&state.span) {
        announced.tally
    } else {
        None
    }
}

/// The features that a topic may have.
pub(super) struct TopicFeatures {
    /// Sorted by their ids.
    pub(super) rows: SortedRows,
    /// Whether the topic is known to have exactly these.
    is_complete: bool,
}

/// Reads the features of a topic. If its snapshot is damaged, reads them without it, and marks the
/// result as incomplete.
pub(super) fn features_of_topic(
    state: CurrentState,
    store: &Store,
    topic: &str,
    worker: &Worker,
) -> Result<TopicFeatures, Fault> {
    let features = match state.damage.clone() {
        Some(damage) => Err(damage),
        None => read_features(state.clone(), store, topic, worker),
    };
    match features {
        Err(fault) if fault.kind == FaultKind::Corrupt => {
            let from_log = read_features(state.without_snapshot(), store, topic, worker)?;
            Ok(TopicFeatures {
                is_complete: false,
                ..from_log
            })
        }
        features => features,
    }
}

/// Reads what [`features_of_topic`] returns, and fails if the snapshot is damaged.
fn read_features(
    state: CurrentState,
    store: &Store,
    topic: &str,
    worker: &Worker,
) -> Result<TopicFeatures, Fault> {
    let reader = StateReader::of_digests(state, worker)?;
    let mut rows = RowSorter::new(worker);

    // A plain topic can have lost the records of features that its publisher has listed.
    let listed_ids: BTreeSet<String> = worker
        .wait(read_feature_list(store, topic))?
        .into_iter()
        .collect();
    let listed = listed_ids
        .into_iter()
        .map(|id| Ok(StateEntry::assumed(&id).into()));

    // This joins both lists by id. `Unwanted` only means that a feature is not listed.
    for delta in difference(reader.entries(worker)?, |entry| &entry.feature_id, listed) {
        let entry = match delta? {
            Delta::Wanted(row, entry) => entry.unwrap_or(row.entry),
            Delta::Unwanted(entry) => entry,
        };
        // A deleted feature has no content.
        if entry.content.is_some() {
            rows.push(&entry.into())?;
        }
    }
    Ok(TopicFeatures {
        rows: rows.finish()?,
        is_complete: reader.is_complete(),
    })
}

impl Announcer {
    /// Registers the topic in the store, begins its state there, and returns its announcer.
    pub(super) async fn open(
        upkeep: Upkeep,
        writer: Arc<dyn EnvelopeWriter>,
        settings: PublishSettings,
        overwrites: bool,
    ) -> Result<Self, Fault> {
        let Upkeep {
            connection, store, ..
        } = &upkeep;
        let properties = writer.topic();
        if let Some(name) = &properties.name {
            add_topic(store, &listed_name(name, properties.cluster.as_deref())).await?;
        }
        CurrentState::find(connection, store).await?.begin().await?;

        let files = ReleaseFiles::of(store, connection.topic_name());
        Ok(Self {
            upkeep,
            files,
            writer,
            settings,
            overwrites,
        })
    }

    fn connection(&self) -> &Connection {
        &self.upkeep.connection
    }

    /// Sends the records that make the topic equal to a release, and returns their number. `events`
    /// are used if the topic has exactly the features that they start from; otherwise the whole
    /// release is compared with the topic. Retries if another writer adds records meanwhile.
    pub(super) async fn announce(
        self: &Arc<Self>,
        release: &Release,
        mut events: Option<ReleaseEvents>,
    ) -> Result<u64, Fault> {
        let mut total = 0;
        for _ in 0..ATTEMPTS {
            let state = CurrentState::find(self.connection(), &self.upkeep.store).await?;
            let announced = self.files.announced().await?.unwrap_or_default();
            let topic_tally = tally_of_topic(&state, &announced);
            let was_announced = release.first_table().has_tally(announced.tally);
            if was_announced && topic_tally == announced.tally && announced.is_at(&state.span) {
                return Ok(total);
            }
            let events = events.take().filter(|events| match &events.before {
                Some(table) => table.has_tally(topic_tally),
                None => topic_tally == Some(ReleaseTally::default()),
            });

            // Only the topic is going to refer to the bodies of whole features.
            #[cfg(feature = "gpkg")]
            let bodies = geoclaim_shard::plumbing::PublisherLock::share(self.connection()).await?;
            let announcer = Arc::clone(self);
            let maker = self.maker(release);
            let checked_state = state.clone().compare_with_log().await?;
            let sent = Worker::run(&self.upkeep.progress, move |worker| {
                announcer.send_release(maker, events, checked_state, worker)
            })
            .await?;
            #[cfg(feature = "gpkg")]
            drop(bodies);
            total += sent.count;

            // The release was in the topic already, so any difference comes from another writer.
            if was_announced
                && sent.was_state_complete
                && sent.count > 0
                && state.span.has_id(&announced.topic_id)
                && state.span.reaches(&announced.offsets)
            {
                self.upkeep.notices.give(Notice::ForeignRecords {
                    features: sent.count,
                });
            }

            // The topic has the release only if no other writer has added records meanwhile.
            let after = span(self.connection()).await?;
            let [from, to] = [&state.span, &after].map(|span| span.ends().values().sum::<i64>());
            if after.has_id(&state.span.id) && to - from == sent.count.cast_signed() {
                // Record a complete snapshot, unless compaction or the stored state covers all
                // features.
                if !(after.is_compacted || sent.was_state_complete && state.is_kept()) {
                    self.upkeep.complete().await?;
                }
                let announced = Announced {
                    tally: Some(release.first_table().tally),
                    offsets: after.ends(),
                    topic_id: after.id,
                };
                self.files.note_announced(&announced).await?;
                return Ok(total);
            }
        }

        Err(Fault::unavailable(message!(
            "cannot announce release {} in the topic {}: another writer keeps adding records, or has an open transaction; hint: stop it, and push again",
            release.number,
            self.connection().topic_name()
        )))
    }

    fn maker(&self, release: &Release) -> EnvelopeMaker {
        let store = &self.upkeep.store;
        EnvelopeMaker {
            table: Arc::new(release.first_table().clone()),
            store: Arc::clone(store),
            settings: self.settings.clone(),
            bodies: Some(BodyStorage::new(store, &self.settings, self.overwrites)),
        }
    }

    /// Sends `events` if there are any, or else the features in which `state` differs from the
    /// release. Warns of what the envelopes cannot represent.
    fn send_release(
        &self,
        maker: EnvelopeMaker,
        events: Option<ReleaseEvents>,
        state: CurrentState,
        worker: &Worker,
    ) -> Result<SentRecords, Fault> {
        let mut losses = Losses::default();
        let sent = match events {
            Some(events) => {
                let rows = maker.envelopes(events.rows.all(), &mut losses, worker);
                SentRecords {
                    count: self.send(rows, worker)?,
                    was_state_complete: true,
                }
            }
            None => self.send_difference(state, maker, &mut losses, worker)?,
        };

        if sent.count > 0 {
            for notice in Notice::of_losses("the topic", losses.sentences()) {
                self.upkeep.notices.give(notice);
            }
        }
        Ok(sent)
    }

    /// Sends each feature that the topic lacks or has with other values, and a deletion for each
    /// one that the release lacks. If the state of the topic is incomplete, all features are sent.
    fn send_difference(
        &self,
        state: CurrentState,
        maker: EnvelopeMaker,
        losses: &mut Losses,
        worker: &Worker,
    ) -> Result<SentRecords, Fault> {
        let TopicFeatures {
            rows: in_topic,
            is_complete,
        } = features_of_topic(
            state,
            &self.upkeep.store,
            self.connection().topic_name(),
            worker,
        )?;
        let table = Arc::clone(&maker.table);
        let released = maker.of_region(&self.files, None, losses, worker)?;
        let verbatim = verbatim_columns(&table.schema.columns);

        let rows = difference(in_topic.all()?, |row| &row.entry.feature_id, released)
            .map(|delta| match delta? {
                // `Wanted` is a feature of the release, and `Unwanted` one that only the topic has.
                Delta::Wanted(row, Some(old)) if is_complete => {
                    let envelope = Envelope::decode(&row.envelope)?;
                    Ok((!has_row(&old.entry, &envelope, &verbatim)).then_some(row))
                }
                Delta::Wanted(row, _) => Ok(Some(row)),
                Delta::Unwanted(old) => Ok(Some(
                    // An entry without content is sent as a deletion.
                    StateEntry::known_by(&old.entry.feature_id, None).into(),
                )),
            })
            .filter_map(Result::transpose);
        Ok(SentRecords {
            count: self.send(rows, worker)?,
            was_state_complete: is_complete,
        })
    }

    /// Sends each row as an event with a fresh id. Returns their number.
    fn send(
        &self,
        mut rows: impl Iterator<Item = Result<FeatureRow, Fault>>,
        worker: &Worker,
    ) -> Result<u64, Fault> {
        worker.begin("envelopes sent");
        let mut ids = EventIds::default();
        let now = SystemClock.now();
        let mut sent = 0;
        loop {
            let mut records = Vec::new();
            let mut bytes = 0;
            while records.len() < IN_FLIGHT_RECORDS
                && bytes < IN_FLIGHT_BYTES
                && let Some(row) = rows.next()
            {
                // Counting fails if the job has been stopped.
                let row = worker.count().and(row)?;
                let mut envelope = match row.entry.content {
                    Some(_) => Envelope::decode(&row.envelope)?,
                    None => Envelope::deleted(row.entry.feature_id, ""),
                };
                envelope.event_id = ids.take();
                envelope.occurred_at = Some(now);
                bytes += row.envelope.len();
                records.push(record(&envelope, &self.settings));
            }
            if records.is_empty() {
                return Ok(sent);
            }

            sent += records.len() as u64;
            worker.wait(async {
                let mut pending = Vec::with_capacity(records.len());
                for record in records {
                    pending.push(self.writer.send(record).await);
                }
                for delivery in pending {
                    delivery.acknowledged().await?;
                }
                Ok(())
            })?;
        }
    }
}
