//! The change filter decides which events of a publisher are sent, and gives them their ids.

use async_trait::async_trait;
use bytes::Bytes;
use geoclaim_common::{ClaimCheck, Envelope, Fault};
use geoclaim_sources::read::InputNotes;

use super::PublishReport;

/// What happens to an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterAction {
    /// It is sent.
    Send,
    /// It would change nothing, or the run is dry.
    Skip,
    /// It changes its feature, but may not be sent yet.
    Defer,
}

/// Decision about an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilterDecision {
    /// What happens to it.
    pub action: FilterAction,
    /// Whether the input has had its feature before.
    pub is_repeated: bool,
}

/// Replaces the history of a run, for a publisher that knows the state of its topic.
///
/// An error of a method stops the run.
#[async_trait]
pub trait ChangeFilter: Send + Sync {
    /// Does a part of the decision about an inline body in advance, on the thread that measures it.
    fn digest(&self, envelope: &Envelope) -> Option<i64>;

    /// Returns a claim check that the state has of the feature of an event, if the body may be the
    /// same. The flag says whether the change filter holds unchanged events back.
    async fn known_claim(&self, event: Envelope) -> Result<Option<(ClaimCheck, bool)>, Fault>;

    /// Returns whether the body of an event is stored before the decision. That repairs a missing or damaged
    /// one also if the event is not sent. Any other body is stored only for an event that is sent.
    async fn needs_body(&self, event: Envelope) -> Result<bool, Fault>;

    /// Sets the event id of the next event of the input, and decides whether it is sent. `body` is its text
    /// unless that is inline, and `digest` the result of [`Self::digest`].
    ///
    /// # Errors
    /// [`FaultKind::Rejected`](geoclaim_common::FaultKind::Rejected) rejects only this event.
    async fn decide(
        &self,
        envelope: &mut Envelope,
        body: Option<&Bytes>,
        digest: Option<i64>,
    ) -> Result<FilterDecision, Fault>;

    /// Returns whether it sets the event ids. Otherwise the history of the run does.
    fn names_events(&self) -> bool;
}

/// Judges a whole input before anything of it is sent.
#[async_trait]
pub trait InputJudge: Send + Sync {
    /// Gets the JSON of the properties of each valid feature, on the thread that measures it.
    fn note_properties(&self, properties: &[u8]);

    /// Returns whether the events that have passed the change filter are sent. The report and the notes are those of
    /// the input, which is read to its end. `rejected_ids` has the id of each rejected row, as far as that is known.
    async fn accepts(
        &self,
        report: PublishReport,
        notes: &InputNotes,
        rejected_ids: Vec<String>,
    ) -> Result<bool, Fault>;
}
