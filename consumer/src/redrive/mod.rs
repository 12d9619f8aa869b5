//! Redrive: sends the records of dead letters to their topic again.
//!
//! Rules that make a redrive safe:
//!
//! - The body must exist, and its digest must match.
//! - The event keeps its id, so a consumer that has applied it ignores it as a duplicate.
//! - The record must be younger than the ledger retention. Otherwise a ledger may have deleted the
//!   event, and a consumer would apply it twice.
//! - The record keeps its original position, so it does not replace a newer state.
//! - A letter that is [outdated](Redrive::outdated) is not sent, so that no deleted value returns to the topic.
//!
//! Dead letters stay in their topic. A receipt for each redriven letter prevents a second redrive,
//! unless the settings request one.

mod filter;
mod report;

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use geoclaim_common::{
    Clock, Envelope, Fault, FaultKind, Setting,
    clock::short_duration,
    envelope::Content,
    stream::{EnvelopeWriter, LogPosition, PendingWrite, StoredRecord},
};
use tokio::sync::mpsc;

pub use filter::LetterFilter;
pub use report::RedriveReport;

use crate::{
    dead_letter::{Letter, receipt, receipt_for, redriven},
    feature_index::{event_key, hash},
    resolve::Resolver,
};

/// Maximum number of records in flight.
const IN_FLIGHT: usize = 500;

/// Settings of a redrive.
#[derive(Clone, Debug)]
pub struct RedriveSettings {
    /// Filter for dead letters.
    pub choice: LetterFilter,
    /// Maximum number of redrives of a record. Default: 5.
    pub max_redrives: u32,
    /// How long the ledgers of the consumers keep an event. `None`: without limit.
    ///
    /// Older records are not redriven. Their events may be missing in a ledger and would be applied
    /// twice.
    pub ledger_retention: Option<Duration>,
    /// Whether dead letters with a receipt are redriven again.
    pub again: bool,
}

impl Default for RedriveSettings {
    fn default() -> Self {
        Self {
            choice: LetterFilter::default(),
            max_redrives: 5,
            ledger_retention: None,
            again: false,
        }
    }
}

/// Redrives dead letters.
#[derive(Debug)]
pub struct Redrive {
    /// Topic that receives the records. Dead letters from other topics are not redriven.
    pub topic: String,
    /// Settings of the redrive.
    pub settings: RedriveSettings,
    /// Resolver that verifies bodies.
    pub resolver: Resolver,
    /// Writer that sends the records to their topic. `None`: a dry run that sends nothing.
    pub sink: Option<Arc<dyn EnvelopeWriter>>,
    /// Writer that sends the receipts to the dead-letter topic.
    pub receipts: Option<Arc<dyn EnvelopeWriter>>,
    /// Feature ids and event ids of the letters that no consumer needs, because another change has won.
    pub outdated: HashSet<(String, String)>,
    /// Clock that determines the age of records.
    pub clock: Arc<dyn Clock>,
}

/// Index of the latest dead letter of each event, and of dead letters with a receipt.
#[derive(Debug, Default)]
struct LetterIndex {
    /// Partition and offset of the latest dead letter, by the hash of event id and feature id.
    letters: HashMap<u64, (i32, i64)>,
    /// Partition and offset of each dead letter with a receipt.
    sent: HashSet<(i32, i64)>,
}

impl LetterIndex {
    /// Adds a record. Call this for all records of the dead-letter topic in order.
    ///
    /// Ignores dead letters that `choice` does not select, so that they do not supersede selected
    /// ones.
    fn add(&mut self, record: &StoredRecord, choice: &LetterFilter) {
        self.sent.extend(receipt_for(record));
        if !Letter::read(record.clone()).is_some_and(|letter| choice.takes(&letter)) {
            return;
        }
        if let Some(envelope) = record
            .value
            .as_deref()
            .and_then(|value| Envelope::decode(value).ok())
        {
            self.letters
                .insert(key_of(&envelope), (record.partition, record.offset));
        }
    }

    /// Returns whether the record is the latest dead letter of its event.
    fn is_latest(&self, envelope: &Envelope, record: &StoredRecord) -> bool {
        self.letters
            .get(&key_of(envelope))
            .is_none_or(|latest| *latest == (record.partition, record.offset))
    }
}

fn key_of(envelope: &Envelope) -> u64 {
    event_key(envelope.event_id.as_bytes(), hash(&envelope.feature_id))
}

/// Names a dead letter for people. Several consumers can share its topic.
fn name_of(record: &StoredRecord) -> String {
    let feature = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
    let name = format!("{}/{} {feature}", record.partition, record.offset);
    match Letter::read(record.clone()) {
        Some(Letter {
            consumer,
            written_at: Some(time),
            ..
        }) => {
            format!("{name}, consumer {consumer:?}, {}", time.to_rfc3339())
        }
        _ => name,
    }
}

/// Returns the fault for a dead letter that lacks the value of its record.
fn without_value(letter: &Letter) -> Fault {
    let LogPosition {
        partition, offset, ..
    } = letter.original;
    let what = format!(
        "the dead letter has no value; the record is at {}/{partition}/{offset}",
        letter.topic
    );
    Fault::new(
        FaultKind::TooLarge,
        message!("{what} until the retention of that topic ends"),
    )
}

/// Why a dead letter was not sent.
#[derive(Debug)]
pub enum NotSent<'a> {
    /// It failed a check.
    Refused(&'a Fault),
    /// It passed all checks, but this is a dry run.
    DryRun(&'a Letter),
}

/// Decision on one dead letter.
#[derive(Debug)]
enum RedriveDecision {
    /// The record was sent, and its acknowledgement is pending.
    Sent(RedrivenLetter),
    /// The dead letter passed all checks, but this is a dry run.
    WouldSend(Box<Letter>),
    /// The dead letter is not selected, superseded by a later one, or was redriven before.
    Skipped,
    /// The dead letter is not redriven, for this reason.
    Refused(Fault),
}

/// Dead letter whose record was sent, with the pending acknowledgement.
#[derive(Debug)]
struct RedrivenLetter {
    letter: Box<Letter>,
    acknowledgement: PendingWrite,
}

impl Redrive {
    /// Redrives the dead letters of a topic. Returns early if the store, the topic or a broker
    /// fails.
    ///
    /// `read` must return all records of the dead-letter topic, and is called twice. The first pass
    /// finds the latest dead letter of each event. The second pass redrives these dead letters.
    /// `on_not_sent` receives the partition, offset, key, consumer and time of each dead letter that
    /// fails a check or is part of a dry run.
    ///
    /// # Errors
    /// Returns an error if the topic cannot be read in the first pass. A later error is the
    /// [failure](RedriveReport::failure) of the report.
    pub async fn run(
        &self,
        read: impl Fn() -> mpsc::Receiver<Result<StoredRecord, Fault>>,
        mut on_not_sent: impl FnMut(&str, NotSent<'_>),
    ) -> Result<RedriveReport, Fault> {
        let mut latest = LetterIndex::default();
        let mut letters = read();
        while let Some(record) = letters.recv().await {
            latest.add(&record?, &self.settings.choice);
        }

        let mut report = RedriveReport::default();
        let ended = self
            .send_all(&latest, read(), &mut report, &mut on_not_sent)
            .await;
        report.failure = ended.err();
        Ok(report)
    }

    /// Redrives each dead letter of the channel, and waits until all records and receipts are
    /// durable. Limits the number of unacknowledged writes.
    async fn send_all(
        &self,
        latest: &LetterIndex,
        mut letters: mpsc::Receiver<Result<StoredRecord, Fault>>,
        report: &mut RedriveReport,
        on_not_sent: &mut impl FnMut(&str, NotSent<'_>),
    ) -> Result<(), Fault> {
        let mut in_flight = VecDeque::new();
        let mut receipts = VecDeque::new();

        while let Some(record) = letters.recv().await {
            let record = record?;
            let name = name_of(&record);
            match self.redrive_one(record, latest, report).await? {
                RedriveDecision::Sent(sent) => in_flight.push_back(sent),
                RedriveDecision::Skipped => {}
                RedriveDecision::WouldSend(letter) => on_not_sent(&name, NotSent::DryRun(&letter)),
                RedriveDecision::Refused(fault) => on_not_sent(&name, NotSent::Refused(&fault)),
            }

            if in_flight.len() > IN_FLIGHT
                && let Some(oldest) = in_flight.pop_front()
            {
                receipts.extend(self.confirm(oldest, report).await?);
            }
            if receipts.len() > IN_FLIGHT
                && let Some(oldest) = receipts.pop_front()
            {
                oldest.acknowledged().await?;
            }
        }

        for sent in in_flight {
            receipts.extend(self.confirm(sent, report).await?);
        }
        for receipt in receipts {
            receipt.acknowledged().await?;
        }
        Ok(())
    }

    /// Checks a dead letter and its body, then sends the record unless this is a dry run.
    ///
    /// Counts the result in `report`. [`Redrive::confirm`] counts the record as sent.
    ///
    /// # Errors
    /// Returns an error if the store is unavailable or refuses access, so that the body is unknown.
    async fn redrive_one(
        &self,
        record: StoredRecord,
        latest: &LetterIndex,
        report: &mut RedriveReport,
    ) -> Result<RedriveDecision, Fault> {
        // The topic also has the receipts of earlier redrives, which are no dead letters.
        if receipt_for(&record).is_some() {
            return Ok(RedriveDecision::Skipped);
        }
        report.letters += 1;
        let Some(letter) = Letter::read(record) else {
            report.unreadable += 1;
            return Ok(RedriveDecision::Refused(Fault::malformed(
                "the record is not a dead letter of geoclaim",
            )));
        };

        if !self.settings.choice.takes(&letter) {
            report.not_chosen += 1;
            return Ok(RedriveDecision::Skipped);
        }
        if letter.is_partial {
            report.partial += 1;
            return Ok(RedriveDecision::Refused(without_value(&letter)));
        }
        let envelope = match Envelope::decode(letter.record().value.as_deref().unwrap_or_default())
        {
            Ok(envelope) => envelope,
            Err(fault) => {
                report.unreadable += 1;
                return Ok(RedriveDecision::Refused(fault));
            }
        };
        if !latest.is_latest(&envelope, letter.record()) {
            report.superseded += 1;
            return Ok(RedriveDecision::Skipped);
        }

        let position = (letter.record().partition, letter.record().offset);
        if !self.settings.again && latest.sent.contains(&position) {
            report.sent_before += 1;
            return Ok(RedriveDecision::Skipped);
        }

        let event = (envelope.feature_id.clone(), envelope.event_id.clone());
        if self.outdated.contains(&event) {
            report.outdated += 1;
            return Ok(RedriveDecision::Skipped);
        }

        if let Some(fault) = self.check_limits(&letter, report) {
            return Ok(RedriveDecision::Refused(fault));
        }
        if let Some(fault) = self.check_body(&envelope, report).await? {
            return Ok(RedriveDecision::Refused(fault));
        }

        report.fit += 1;
        let Some(sink) = &self.sink else {
            report.would_send += 1;
            return Ok(RedriveDecision::WouldSend(Box::new(letter)));
        };
        let acknowledgement = sink.send(redriven(&letter)).await;
        Ok(RedriveDecision::Sent(RedrivenLetter {
            letter: Box::new(letter),
            acknowledgement,
        }))
    }

    /// Waits until a sent record is durable, counts it as sent, then sends its receipt. Returns the
    /// acknowledgement of the receipt.
    ///
    /// # Errors
    /// Returns an error if the record may not have been written. Another redrive of the letter is
    /// safe.
    async fn confirm(
        &self,
        sent: RedrivenLetter,
        report: &mut RedriveReport,
    ) -> Result<Option<PendingWrite>, Fault> {
        // The receipt comes second: a crash in between leads to a duplicate, not to a lost record.
        sent.acknowledgement.acknowledged().await?;
        report.sent += 1;
        Ok(match &self.receipts {
            Some(receipts) => Some(receipts.send(receipt(&sent.letter)).await),
            None => None,
        })
    }

    /// Returns the reason not to redrive a dead letter, without regard to its body.
    fn check_limits(&self, letter: &Letter, report: &mut RedriveReport) -> Option<Fault> {
        let RedriveSettings {
            max_redrives,
            ledger_retention,
            ..
        } = &self.settings;
        let topic = &self.topic;
        if letter.topic != *topic {
            report.of_another_topic += 1;
            return Some(
                Fault::configuration(message!(
                    "the record came from topic {}; hint: name that topic to redrive it there",
                    letter.topic
                ))
                .about(Setting::Topic),
            );
        }

        if letter.redrives >= *max_redrives {
            report.too_often += 1;
            return Some(Fault::new(
                FaultKind::Rejected,
                message!(
                    "the record has had redrive {}, and gets no further one",
                    letter.redrives
                ),
            ));
        }

        // Without a ledger retention, no record is too old.
        let retention = (*ledger_retention)?;
        // Without a timestamp, the age is unknown. It counts as too old.
        let age = letter
            .original
            .timestamp
            .map_or(Duration::MAX, |original| self.clock.now().since(original));
        if age > retention {
            report.too_old += 1;
            let detail = message!(
                "the record is older than the ledger retention of {}",
                short_duration(retention)
            );
            return Some(Fault::new(FaultKind::Rejected, detail));
        }
        None
    }

    /// Verifies the stored body of an envelope and returns its fault, if any. Ignores inline
    /// bodies.
    async fn check_body(
        &self,
        envelope: &Envelope,
        report: &mut RedriveReport,
    ) -> Result<Option<Fault>, Fault> {
        let Content::Claim(claim) = envelope.content else {
            return Ok(None);
        };

        let Err(fault) = self.resolver.verify(claim).await else {
            return Ok(None);
        };
        match fault.kind {
            FaultKind::Unavailable | FaultKind::Configuration => Err(fault),
            FaultKind::Missing => {
                report.body_missing += 1;
                let detail = message!(
                    "the body is still missing; hint: restore {}, or publish the feature again",
                    claim.key()
                );
                Ok(Some(Fault::new(fault.kind, detail)))
            }
            _ => {
                report.body_wrong += 1;
                Ok(Some(fault))
            }
        }
    }
}
