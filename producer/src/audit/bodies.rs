//! Fetches bodies and verifies them against their envelopes.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use futures_util::{StreamExt as _, stream};
use geoclaim_common::{
    ClaimCheck, Digest, Envelope, Fault, FaultKind, Spool, Timestamp,
    chunk_table::ChunkTable,
    envelope::Content,
    fetch::{BodyDestination, ChunkReader, fetch},
    kafka::{KafkaSettings, UnreadableRecords, read_everything, topic_facts},
    store::{Store, StoreClock, mark_damaged},
    stream::StoredRecord,
    task,
};
use geoclaim_geometry::{
    extent::{MeasureOptions, measure},
    geojson::{BodyCrs, ScanOptions},
};
use tokio::sync::mpsc;

use super::{Audit, Finding};
use crate::{sizes::Sizes, sweep::ignored_values};

/// Maximum number of concurrent fetches.
const CONCURRENCY: usize = 4;

/// Maximum number of bodies in the size statistics.
const MAX_MEASURED: u64 = 1_000_000;

/// Maximum number of failed bodies that the report lists.
const MAX_EXAMPLES: usize = 5;

/// Which bodies to fetch and verify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodySelection {
    /// The bodies of the oldest envelopes: this many for each partition. Reads the topic only until
    /// they are found.
    Oldest(usize),
    /// The first number selects the oldest envelopes of each partition. The second selects a random
    /// sample of all others. Reads the whole topic.
    Sample {
        /// Number of the oldest envelopes of each partition.
        oldest: usize,
        /// Number of envelopes chosen at random.
        random: usize,
    },
    /// All bodies.
    All,
}

/// Progress counter of the body check.
#[derive(Debug, Default)]
pub struct BodyCounters {
    /// Number of bodies that were fetched and checked.
    pub verified: AtomicU64,
}

/// An envelope whose body is selected for the check.
#[derive(Clone, Debug)]
pub(super) struct SelectedBody {
    pub(super) position: String,
    pub(super) timestamp: Option<Timestamp>,
    pub(super) claim: ClaimCheck,
}

/// Statistics of a topic's records.
#[derive(Debug, Default)]
struct TopicContents {
    sizes: Sizes,
    undecodable: u64,
    /// Number of undecodable records that sweeps ignore. `undecodable` leaves them out.
    ignored: u64,
    first_undecodable: Option<String>,
    newest: Option<Timestamp>,
    records: u64,
}

/// Results of the body check.
#[derive(Debug, Default)]
pub(super) struct VerifiedBodies {
    count: u64,
    bad: u64,
    /// Whether a body is missing or damaged. If not, all failures mean that the store did not
    /// answer.
    is_wrong: bool,
    /// Bodies marked as damaged, so that the next publisher writes them again. Several envelopes
    /// can refer to one body.
    marked: BTreeSet<Digest>,
    examples: Vec<String>,
}

/// Reads each topic and verifies the selected bodies at the same time.
pub(super) async fn findings(audit: &Audit, clock: &StoreClock) -> Vec<Finding> {
    let mut findings = Vec::new();
    // If the listing fails, the check of the permissions reports that.
    let ignored = ignored_values(&audit.store).await.unwrap_or_default();
    for topic in &audit.settings.topics {
        let ignored = ignored.clone();
        let kafka = audit.settings.kafka.clone();
        let name = topic.clone();
        let choice = audit.settings.choice;
        let (sender, receiver) = mpsc::channel(64);
        let selecting =
            task::spawn_blocking(move || select_bodies(&kafka, &name, choice, &ignored, &sender));

        let verified = verify_all(audit, receiver).await;
        match selecting
            .await
            .map_err(|error| Fault::unavailable(error.to_string()))
            .flatten()
        {
            // New records can have arrived while the topic was read.
            Ok(contents) => {
                let now = clock.now().await.ok();
                findings.extend(contents.findings(audit, topic, now));
            }
            Err(fault) => findings.push(Finding::of("envelopes", &fault)),
        }
        findings.push(verified.finding(topic));
    }
    findings
}

/// Verifies selected bodies as they arrive from the channel.
pub(super) async fn verify_all(
    audit: &Audit,
    mut receiver: mpsc::Receiver<SelectedBody>,
) -> VerifiedBodies {
    let outcomes = stream::poll_fn(move |context| receiver.poll_recv(context))
        .map(async |body: SelectedBody| (verify(&audit.store, body.claim).await, body))
        .buffered(CONCURRENCY);
    let mut outcomes = std::pin::pin!(outcomes);

    let mut verified = VerifiedBodies::default();
    while let Some((outcome, body)) = outcomes.next().await {
        audit.counters.verified.fetch_add(1, Relaxed);
        verified.count += 1;
        let Err(fault) = outcome else { continue };

        verified.bad += 1;
        // An unavailable store says nothing about the body, so the finding is then only unknown.
        verified.is_wrong |= fault.kind != FaultKind::Unavailable;
        let is_repairable =
            fault.kind == FaultKind::Corrupt && !verified.marked.contains(&body.claim.digest);
        if audit.settings.repair && is_repairable {
            match mark_damaged(&audit.store, body.claim).await {
                Ok(()) => drop(verified.marked.insert(body.claim.digest)),
                Err(fault) if verified.examples.len() < MAX_EXAMPLES => {
                    verified.examples.push(format!(
                        "cannot mark {}: {}",
                        body.claim.key(),
                        fault.message.sentence()
                    ));
                }
                Err(_) => {}
            }
        }
        if verified.examples.len() < MAX_EXAMPLES {
            verified.examples.push(describe(&body, &fault));
        }
    }
    verified
}

/// Fetches and verifies a body. If it has a chunk table, makes the table again and compares the
/// digests.
///
/// A wrong table has the right digest if the writer of the envelope made it. Consumers would then
/// miss parts of the body.
async fn verify(store: &Store, claim: ClaimCheck) -> Result<(), Fault> {
    let Some(check) = claim.encoded.and_then(|stored| stored.chunks) else {
        return fetch(store, claim, BodyDestination::Nothing)
            .await
            .map(drop);
    };

    let spool = Spool::default();
    let destination = if spool.takes(claim.length) {
        BodyDestination::File(&spool)
    } else {
        BodyDestination::Memory
    };
    let body = fetch(store, claim, destination).await?;

    let digest =
        task::blocking(move || Ok(body.and_then(|body| chunk_table_digest(body.bytes())))).await?;
    if digest != Some(check.digest) {
        let detail = "the chunk table does not describe the body; publish the feature again";
        return Err(Fault::new(FaultKind::Mismatch, detail));
    }

    // Opening checks the stored table and the frame lengths, which the body's digest does not cover.
    ChunkReader::open(store, claim)
        .await
        .map(drop)
        .map_err(|fault| match fault.kind {
            // The envelope is right, so the object is damaged.
            FaultKind::Mismatch => fault.with_kind(FaultKind::Corrupt),
            _ => fault,
        })
}

/// Returns the digest of the chunk table that a publisher makes for this body.
fn chunk_table_digest(body: &[u8]) -> Option<Digest> {
    let options = ScanOptions::for_crs(BodyCrs::IgnoredMember);
    let measuring = MeasureOptions {
        scan: options,
        ..MeasureOptions::default()
    };
    let (extent, _) = measure(body, &measuring).ok()?;
    let table = ChunkTable::of_body(body, &extent, &options)?;
    Some(Digest::of(&table.encode()))
}

impl VerifiedBodies {
    pub(super) fn finding(&self, topic: &str) -> Finding {
        let Self { count, bad, .. } = self;
        let check = "bodies";
        if *bad == 0 {
            return Finding::ok(check, format!("{topic}: {count} fetched and verified"));
        }

        let mut detail = message!(
            "{topic}: cannot verify {bad} of {count} bodies: {}",
            self.examples.join("; ")
        );
        if !self.marked.is_empty() {
            let count = self.marked.len();
            detail = message!(
                "{detail}; marked {count} of them as damaged; publish them again to replace them"
            );
        }
        if self.is_wrong {
            Finding::wrong(check, detail)
        } else {
            Finding::unknown(check, detail)
        }
    }
}

/// Describes a failed body: its record, time, reason and key.
fn describe(body: &SelectedBody, fault: &Fault) -> String {
    let time = body
        .timestamp
        .map_or(String::new(), |time| format!(" of {}", time.to_rfc3339()));
    let reason = match fault.kind {
        FaultKind::Mismatch => fault.message.sentence(),
        kind => kind.reason().into(),
    };
    format!("{}{time}: {reason} ({})", body.position, body.claim.key())
}

/// Reads a topic as far as the selection requires, and sends the selected bodies to `sender`.
/// Blocks.
fn select_bodies(
    kafka: &KafkaSettings,
    topic: &str,
    choice: BodySelection,
    ignored: &BTreeSet<Digest>,
    sender: &mpsc::Sender<SelectedBody>,
) -> Result<TopicContents, Fault> {
    let partitions = topic_facts(kafka, topic)?.map_or(0, |facts| facts.partitions);
    let mut contents = TopicContents::default();
    let mut oldest = BTreeMap::<i32, usize>::new();
    let mut sample = ReservoirSample::default();
    // Sending fails only if the audit was dropped.
    let send = |body: SelectedBody| match sender.blocking_send(body) {
        Ok(()) => ControlFlow::Continue(()),
        Err(_) => ControlFlow::Break(()),
    };

    read_everything(kafka, topic, |record| {
        let record = match record {
            Ok(record) => record,
            Err(UnreadableRecords {
                partition,
                first,
                last,
                ..
            }) => {
                contents.count_undecodable((last - first + 1).unsigned_abs(), || {
                    format!("{topic}/{partition}/{first}")
                });
                return ControlFlow::Continue(());
            }
        };
        let Some(claim) = contents.add(topic, &record, ignored) else {
            return ControlFlow::Continue(());
        };
        let body = SelectedBody {
            position: position(topic, &record),
            timestamp: record.timestamp,
            claim,
        };

        let seen = oldest.entry(record.partition).or_default();
        *seen += 1;
        match choice {
            BodySelection::All => send(body),
            BodySelection::Oldest(most) | BodySelection::Sample { oldest: most, .. }
                if *seen <= most =>
            {
                send(body)
            }
            BodySelection::Sample { random: most, .. } => {
                sample.offer(body, most);
                ControlFlow::Continue(())
            }
            BodySelection::Oldest(most)
                if oldest.len() == partitions && oldest.values().all(|seen| *seen >= most) =>
            {
                ControlFlow::Break(())
            }
            BodySelection::Oldest(_) => ControlFlow::Continue(()),
        }
    })?;

    // The random sample is final only after the last record.
    let _ = sample.bodies.into_iter().try_for_each(send);
    Ok(contents)
}

fn position(topic: &str, record: &StoredRecord) -> String {
    format!("{topic}/{}/{}", record.partition, record.offset)
}

impl TopicContents {
    /// Adds a record to the statistics. Returns its claim check, if it has one.
    fn add(
        &mut self,
        topic: &str,
        record: &StoredRecord,
        ignored: &BTreeSet<Digest>,
    ) -> Option<ClaimCheck> {
        self.records += 1;
        self.newest = self.newest.max(record.timestamp);

        // A tombstone has no value.
        let value = record.value.as_deref()?;
        match Envelope::decode(value).map(|envelope| envelope.content) {
            Ok(Content::Claim(claim)) => {
                self.measure(
                    claim.length,
                    claim.length.saturating_add(value.len() as u64),
                );
                Some(claim)
            }
            Ok(Content::Inline(inline)) => {
                self.measure(inline.bytes.len() as u64, value.len() as u64);
                None
            }
            Ok(Content::Deleted) => None,
            Err(_) if ignored.contains(&Digest::of(value)) => {
                self.ignored += 1;
                None
            }
            Err(_) => {
                self.count_undecodable(1, || position(topic, record));
                None
            }
        }
    }

    fn count_undecodable(&mut self, records: u64, position: impl FnOnce() -> String) {
        self.undecodable += records;
        self.first_undecodable.get_or_insert_with(position);
    }

    fn measure(&mut self, body_bytes: u64, record_bytes: u64) {
        if self.sizes.count() < MAX_MEASURED {
            self.sizes.add(body_bytes, record_bytes);
        }
    }

    fn findings(&self, audit: &Audit, topic: &str, now: Option<Timestamp>) -> Vec<Finding> {
        let records = self.records;
        let mut findings = vec![match &self.first_undecodable {
            None if self.ignored > 0 => Finding::ok(
                "envelopes",
                format!(
                    "{topic}: all {records} records read are envelopes, except {} that sweeps ignore",
                    self.ignored
                ),
            ),
            None => Finding::ok(
                "envelopes",
                format!("{topic}: all {records} records read are envelopes"),
            ),
            Some(first) => Finding::wrong(
                "envelopes",
                format!(
                    "{topic}: {} of {records} records are not envelopes; the first is {first}",
                    self.undecodable
                ),
            ),
        }];

        if let (Some(newest), Some(now)) = (self.newest, now) {
            let ahead = newest.since(now);
            let check = "clock of the records";
            findings.push(if ahead <= audit.settings.clock_tolerance {
                let detail = message!("{topic}: no record is newer than the store's time");
                Finding::ok(check, detail)
            } else {
                let detail = message!(
                    "{topic}: a record is {:.0} s newer than the store's time; check the producers' clocks",
                    ahead.as_secs_f64()
                );
                Finding::wrong(check, detail)
            });
        }

        if self.sizes.count() > 0 {
            let sizes = self.sizes.report();
            let detail = message!(
                "{topic}: 99 % of {} bodies have at most {} bytes; the suggested inline limit is {}, the current one is {}",
                sizes.count,
                sizes.p99,
                sizes.inline_limit,
                audit.settings.inline_limit_bytes
            );
            findings.push(Finding::ok("inline limit", detail));
        }
        findings
    }
}

/// Random sample in which each body has the same chance (reservoir sampling, Vitter's algorithm R).
#[derive(Debug, Default)]
pub(super) struct ReservoirSample {
    pub(super) bodies: Vec<SelectedBody>,
    offered: u64,
}

impl ReservoirSample {
    pub(super) fn offer(&mut self, body: SelectedBody, size: usize) {
        self.offered += 1;
        if self.bodies.len() < size {
            self.bodies.push(body);
            return;
        }

        let index = usize::try_from(uuid::Uuid::new_v4().as_u128() % u128::from(self.offered))
            .unwrap_or(usize::MAX);
        if let Some(slot) = self.bodies.get_mut(index) {
            *slot = body;
        }
    }
}
