//! Gate: decides which events of a publisher are sent, and gives them their ids.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use geoclaim_common::{ClaimCheck, Envelope, Fault};

/// Decision about an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GateDecision {
    /// Whether the event is sent.
    pub is_sent: bool,
    /// Whether the input has had its feature before.
    pub is_repeated: bool,
}

/// Replaces the history of a run, for a publisher that knows the state of its topic.
pub trait EventGate: Send + Sync {
    /// Sets the event id of the next event of the input, and decides whether it is sent. Its body is
    /// in the store already, so a missing or damaged one is repaired in any case.
    ///
    /// # Errors
    /// An error stops the run.
    fn decide<'a>(
        &'a self,
        envelope: &'a mut Envelope,
    ) -> BoxFuture<'a, Result<GateDecision, Fault>>;

    /// Does the same for a gate that also looks at a body that is not inline. Default: [`Self::decide`].
    #[doc(hidden)]
    fn decide_with_body<'a>(
        &'a self,
        envelope: &'a mut Envelope,
        _body: Option<&'a Bytes>,
    ) -> BoxFuture<'a, Result<GateDecision, Fault>> {
        self.decide(envelope)
    }

    /// Does a part of the decision about an inline body in advance, on the thread that measures it.
    #[doc(hidden)]
    fn digest(&self, _envelope: &Envelope) -> Option<i64> {
        None
    }

    /// Does the rest, for an event with the result of [`Self::digest`].
    #[doc(hidden)]
    fn decide_with_digest<'a>(
        &'a self,
        envelope: &'a mut Envelope,
        _digest: i64,
    ) -> BoxFuture<'a, Result<GateDecision, Fault>> {
        self.decide(envelope)
    }

    /// Returns a claim check that the state has of the feature of an event, if the body may be the
    /// same. The flag says whether the gate holds unchanged events back. An error stops the run.
    #[doc(hidden)]
    fn known_claim(
        &self,
        _event: Envelope,
    ) -> BoxFuture<'_, Result<Option<(ClaimCheck, bool)>, Fault>> {
        Box::pin(async { Ok(None) })
    }

    /// Returns whether the gate sends nothing, so that no body needs to be stored. Default: `false`.
    fn is_closed(&self) -> bool {
        false
    }
}
