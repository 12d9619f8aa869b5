//! Replicas: sinks that can be compared with the state of a topic, and made equal to it.

use std::sync::Arc;

use async_trait::async_trait;
use geoclaim_common::{Fault, order::FeatureHistory};

use super::{Bookkeeping, Change, Effect};

/// Sink that holds a copy of a dataset. [`Sink::replica`](super::Sink::replica) returns it.
///
/// A *dataset* is a number that stays the same when its topic is recreated. Each method returns
/// [`FaultKind::Unavailable`](geoclaim_common::FaultKind::Unavailable) if it can be repeated.
#[async_trait]
pub trait Replica: Send + Sync {
    /// Returns the status of this consumer's copy of a dataset; `None` if none was stored.
    async fn status(&self, dataset: i64) -> Result<Option<CopyStatus>, Fault>;

    /// Stores a status if the stored one equals `old`, and returns whether it did. Waits for the
    /// transactions that have passed the [fence](Self::bind).
    ///
    /// With `forgets`, the same transaction deletes this consumer's notes, and its bookmarks in that
    /// topic.
    async fn replace_status(
        &self,
        dataset: i64,
        old: Option<CopyStatus>,
        new: CopyStatus,
        forgets: Option<String>,
    ) -> Result<bool, Fault>;

    /// Binds all later writes to a dataset and a token:
    ///
    /// - If the stored status has another token or is missing, `apply` and `overrule` fail with
    ///   [`FaultKind::Fenced`](geoclaim_common::FaultKind::Fenced), and `move_bookmarks` returns
    ///   `false`.
    /// - Each last change records the dataset.
    /// - GeoPackage and PostGIS leave the rows of another consumer or dataset with a status alone.
    ///   They reject a state for such a row, and do not store a removal.
    /// - A batch with [`Effect::Rejected`] turns [`CopyPhase::Current`] into
    ///   [`CopyPhase::Doubtful`], in its transaction.
    fn bind(&self, dataset: i64, token: i64);

    /// Returns the checks of the spatial index and of the columns. Default: `None`.
    #[doc(hidden)]
    fn layer_check(&self) -> Option<&dyn super::LayerCheck> {
        None
    }

    /// Returns the consumers and datasets that have a status in the layer.
    async fn copies(&self) -> Result<Vec<(String, i64)>, Fault>;

    /// Returns whether the features that [`entries`](Self::entries) lists have a status of another
    /// dataset.
    async fn is_shared(&self, dataset: i64) -> Result<bool, Fault>;

    /// Returns at most `most` features with a row or a last change, in the byte order of their ids,
    /// beginning after `after`.
    async fn entries(&self, after: Option<String>, most: u32) -> Result<Vec<CopyEntry>, Fault>;

    /// Returns for each change how the row of its feature differs from what the change would leave.
    /// Compares the stored values, so that it notices edits by hand. Writes nothing.
    ///
    /// An earlier `occurred_at` is no difference: a row keeps the first time of an event that is sent
    /// again.
    async fn differences(
        &self,
        batch: Arc<Vec<Change>>,
    ) -> Result<Vec<Option<RowDifference>>, Fault>;

    /// Applies changes of distinct features in one transaction, whatever the ledger and the last
    /// changes say. A row without a [difference](Self::differences) is not written; its effect is
    /// [`Effect::Duplicate`], or [`Effect::NotStored`] if the sink neither has nor needs a row.
    ///
    /// An empty replica may drop its spatial index for that, until [`build_indexes`](Self::build_indexes).
    async fn overrule(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault>;

    /// Builds the indexes that a load has done without. Opening a sink does that, too, unless a load is
    /// running. Default: does nothing.
    async fn build_indexes(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Returns the bookkeeping of a sink of geoclaim.
    #[doc(hidden)]
    fn bookkeeping(&self) -> Option<&dyn Bookkeeping> {
        None
    }
}

/// What a sink knows about its copy of a dataset.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyStatus {
    /// Whether the copy is right.
    pub phase: CopyPhase,
    /// Fencing token. Each load takes a new one.
    pub token: i64,
    /// Counter that a running load raises, so that others can tell it from a killed one.
    pub beat: i64,
    /// Identity of the topic and of the state with which the copy was last known to agree.
    pub basis: String,
}

impl CopyStatus {
    /// Creates a status from its fields, in their order.
    pub fn new(phase: CopyPhase, token: i64, beat: i64, basis: String) -> Self {
        Self {
            phase,
            token,
            beat,
            basis,
        }
    }
}

/// Whether a copy is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyPhase {
    /// The copy has the effects of all records before its bookmarks.
    Current,
    /// A record was not applied. A comparison with the state shows whether that matters.
    Doubtful,
    /// The copy lacks records that the topic has deleted.
    Incomplete,
    /// A consumer compares the copy with the state, or was killed while it did.
    Loading,
}

impl CopyPhase {
    /// Returns the name under which sinks store the phase.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Doubtful => "doubtful",
            Self::Incomplete => "incomplete",
            Self::Loading => "loading",
        }
    }

    /// Returns the phase with a name. An unknown name counts as doubtful.
    pub fn of_name(name: &str) -> Self {
        [Self::Current, Self::Incomplete, Self::Loading]
            .into_iter()
            .find(|phase| phase.name() == name)
            .unwrap_or(Self::Doubtful)
    }
}

/// What a sink has of one feature.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyEntry {
    /// Id of the feature.
    pub feature_id: String,
    /// Event of the last accepted change; `None` for a row that was added by hand.
    pub event_id: Option<String>,
    /// Whether that change left the feature in the areas.
    pub is_held: bool,
    /// Dataset of that change; `None` if an unbound sink or an earlier release wrote it.
    pub dataset: Option<i64>,
    /// Whether the feature has a row.
    pub has_row: bool,
    /// Whether the row is marked as left.
    pub is_marked: bool,
    /// Event that the row itself names.
    pub row_event_id: Option<String>,
    /// History up to the last change.
    #[doc(hidden)]
    pub history: Option<FeatureHistory>,
    /// Whether the last change, and so the row, belongs to another owner than the bound one.
    pub is_foreign: bool,
}

/// How a row differs from the state of its feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum RowDifference {
    /// The feature is in the areas, but has no row.
    Missing,
    /// The feature has a row, but was deleted or is outside the areas.
    Extra,
    /// The row has other values.
    Different,
}
