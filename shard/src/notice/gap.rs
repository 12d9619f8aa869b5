//! Why a sink or a copy lacks events.

use std::fmt;

use geoclaim_common::{Message, Setting, ToMessage};

/// Why a sink lacks events that its consumer group has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shortfall {
    /// The sink has not read the topic yet.
    NewSink,
    /// The sink has no bookmarks in the topic, but other data, as from an earlier release.
    NoBookmarks,
    /// The sink was filled with other areas, or with other clipping.
    NewAreas,
    /// The sink was restored from a backup, another sink uses the same group, or a replay with other
    /// areas has changed it.
    OlderSink,
}

/// Why a copy may differ from the published state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyGap {
    /// A plain topic has deleted records that the copy has not read.
    ExpiredRecords,
    /// The copy must be compared with the state, but that is incomplete.
    IncompleteState,
    /// Features were dead-lettered, or refused by the sink.
    FailedFeatures,
    /// The sink has this number of rows from an earlier release, which the state does not know.
    UnknownRows(u64),
    /// The topic must have snapshots, but the store has none.
    LostSnapshots,
    /// The consumer has missed deletions that the state no longer remembers.
    ForgottenDeletions,
    /// Other members of the consumer group have other areas, or write their events to another sink.
    SharedGroup,
    /// The sink cannot be compared with the state, and its group has passed records that the topic lacks.
    LostRecords,
    /// The router of a regional topic has a smaller area than the consumer, no longer has that area, or
    /// has not yet sent all of its features.
    UnroutedArea,
    /// The router of a regional topic has not passed on the changes that its source had 75 seconds ago.
    RouterBehind,
    /// The database refuses to add or to widen a column, so that lacks values.
    UnfilledColumn,
    /// The group has changed between the topics of a router, so its sink can have features that
    /// this topic never removes.
    OtherTopic,
    /// A call of a handler has ended after another member had got its partition, so it can have
    /// overwritten a later change. [`Notice::LateCalls`](crate::Notice::LateCalls) names the features.
    /// The gap ends when this member has listed them for its successor, and has joined the group again.
    LateCalls,
}

/// How an incomplete state becomes complete.
pub const COMPLETING: &str = "publish the whole source and delete missing features";

/// The same for a topic that a router feeds.
pub fn refilling() -> Message {
    message!(
        "for a regional topic, run its router instead, which refills it; hint: if it stays incomplete, check that its retention.ms and retention.bytes are -1, and delete it"
    )
}

/// How the table of a handler becomes right, whatever it has got.
const BEGINNING_ANEW: &str = "begin anew, with a new group and without the features that you have";

/// How a handler gets each feature again, without the history of the log.
pub(crate) const RESYNCING: &str =
    "stop the group, move its offsets back by one record, and start it again, so that it resyncs";

impl fmt::Display for CopyGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_message().fmt(f)
    }
}

impl ToMessage for CopyGap {
    fn to_message(&self) -> Message {
        match self {
            Self::ExpiredRecords => Setting::AcceptExpired.after(message!("the topic has deleted events that this sink has not got, and no state has them; hint: write a snapshot (geoclaim snapshot), then {COMPLETING}; or, as with a lifecycle rule on the bucket, publish all features again; hint: for a handler or lines, then also {BEGINNING_ANEW}; hint: if the sink needs only the events that are left, accept the loss")),
            Self::RouterBehind => message!("the router has not read its source to the end, so the regional topic can lack the latest changes; hint: check that the router runs"),
            Self::UnfilledColumn => message!("a column lacks values, because the database refuses to add or to widen it; the log and geoclaim verify name it; hint: end long queries, or drop the view that needs its type, and the consumer fills it; hint: if the role does not own the table, run geoclaim verify --repair as its owner"),
            Self::IncompleteState => message!("the topic was recreated, or has lost events that no snapshot has; hint: {COMPLETING}; hint: if only a listener writes the topic, let its callers send all features again, and then declare that (geoclaim snapshot --declare-complete); hint: for a handler that has got features, then also {BEGINNING_ANEW}; hint: {}", refilling()),
            Self::FailedFeatures => message!("features could not be applied, and the log has the reasons; hint: once that is removed, a running job applies them at its next retry, or the next run at once"),
            Self::LostSnapshots => message!("the store has no snapshot of the topic, and its events alone are not enough; hint: check the address of the store; hint: if the snapshots are lost, write one (geoclaim snapshot), then {COMPLETING}; hint: {}", refilling()),
            Self::ForgottenDeletions => message!("the group has missed deletions that are more than 35 days old, and the topic has forgotten them; hint: {BEGINNING_ANEW}"),
            Self::LostRecords => message!("the topic was recreated or truncated after the group had read it, or has lost events that no snapshot had, or the group's offset was set beyond its end, so removals can be missing; hint: {BEGINNING_ANEW}; hint: if the source has not been published whole since then, first {COMPLETING}"),
            Self::LateCalls => message!("this member has written features after it had lost their partition, so the table can have outdated ones; hint: keep the group running, or start it again: it sends these features again once this member has listed them in the store; hint: if this member has ended without a store that it may write to, {RESYNCING}"),
            Self::OtherTopic => message!("the group has read another topic of the same router or its source, so removals can be missing; hint: {BEGINNING_ANEW}"),
            Self::UnroutedArea => message!("the regional topic may not get all features of the areas; hint: run its router with an area that contains them and wait until it has filled the topic, or give the consumer smaller areas"),
            Self::SharedGroup => Setting::Group.after(message!("another member of the group has other areas, another filter or other clipping, or writes a part of the events to another sink; hint: give all members of one copy the same areas, and give each copy its own group")),
            Self::UnknownRows(rows) => message!("the topic does not know {rows} of its rows, which an earlier release wrote; hint: unless another topic fills this layer, remove them with a repair (geoclaim verify --repair, with the group and the other options of this consumer)"),
        }
    }
}
