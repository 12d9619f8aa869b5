//! Sinks: destinations for feature changes.
//!
//! A [`Sink`] applies a batch of changes and returns the effect of each. Sinks with a ledger
//! guarantee:
//!
//! - An event that the ledger contains is never applied again.
//! - A change and its ledger entry become durable together, or not at all.
//! - The newer state of a feature wins. Versions decide if both states have one; otherwise the
//!   order in the partition decides.
//! - An older state never restores a feature that has left or was deleted.

#[cfg_attr(not(any(feature = "gpkg", feature = "postgis")), allow(unused))]
pub mod attributes;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
mod binding;
mod bookkeeping;
mod bookmark;
mod change;
mod check;
#[cfg(feature = "clip")]
pub mod clipping;
mod emit;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
mod foreign;
#[cfg(feature = "gpkg")]
pub mod gpkg;
mod handler_calls;
#[cfg(feature = "kafka")]
pub mod kafka;
mod line_form;
pub mod lines;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
mod listing;
#[cfg(feature = "objects")]
pub mod object;
mod order;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
mod overrule;
mod plain;
#[cfg(feature = "postgis")]
pub mod postgis;
mod replica;
pub mod side_effect;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
mod stored;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
mod survey;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
#[allow(missing_docs, reason = "public only for the crate of the copies")]
pub(crate) mod tables;
#[cfg_attr(not(any(feature = "gpkg", feature = "postgis")), allow(dead_code))]
mod wkb;

use std::{any::Any, sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{Fault, Message, stream::PartitionProgress};

pub use bookkeeping::{Bookkeeping, OwnerKey, StoredOwner};
pub use bookmark::{Bookmark, BookmarkMove};
pub use change::{Change, ChangeKind, Effect, FeatureState, MatchedEnvelope, OnLeft};
pub use check::{ColumnFlaw, LayerCheck};
pub use emit::Emit;
pub use line_form::LineForm;
pub use lines::LineSink;
pub use replica::{CopyEntry, CopyPhase, CopyStatus, Replica, RowDifference};
pub use {
    handler_calls::{CallEnd, HandlerCalls},
    plain::PlainFeature,
    wkb::wkb_of_body,
};

pub use crate::feature_index::Features;

/// Layer of a GeoPackage, or table of PostGIS, that has the features unless the caller names another.
pub const DEFAULT_LAYER: &str = "features";

/// Maximum length of an encoded vertex, in bytes: a point with its own header and three ordinates.
const ENCODED_VERTEX_BYTES: u64 = 5 + 3 * 8;

/// Returns twice the estimated length of an encoded geometry, in bytes.
fn encoded_twice(length: u64, vertex_count: Option<u64>) -> u64 {
    // Coordinates of ten or more digits are longer as text than encoded. For shorter ones, the
    // declared number of vertices gives the length.
    let encoded = vertex_count
        .unwrap_or(0)
        .saturating_mul(ENCODED_VERTEX_BYTES)
        .min(length.saturating_mul(5));
    length.max(encoded).saturating_mul(2)
}

/// Destination for feature changes. An event that is delivered again does not change the result.
///
/// Only [`apply`](Sink::apply) is required. The other methods let a sink keep state across
/// restarts, save memory or commit offsets itself.
///
/// ```
/// use std::sync::Arc;
/// use async_trait::async_trait;
/// use geoclaim_common::Fault;
/// use geoclaim_consumer::sink::{Change, ChangeKind, Effect, Sink};
///
/// /// Prints the id of each feature that enters or leaves the areas.
/// #[derive(Debug)]
/// struct IdSink;
///
/// #[async_trait]
/// impl Sink for IdSink {
///     async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
///         let effect = |change: &Change| match &change.kind {
///             ChangeKind::Upsert(state) => {
///                 println!("{} is in {:?}", change.feature_id, state.areas);
///                 Effect::Applied
///             }
///             ChangeKind::Leave | ChangeKind::Delete => Effect::Left,
///         };
///         Ok(batch.iter().map(effect).collect())
///     }
/// }
/// ```
#[async_trait]
pub trait Sink: Any + Send + Sync + std::fmt::Debug {
    /// Applies a batch in order and returns the effect of each change once all changes are durable.
    /// A sink with transactions uses one for the whole batch. Another number of effects than of
    /// changes stops the consumer with an error.
    ///
    /// # Errors
    /// Return an error only if no change of the batch is stored. Its kind decides what the consumer
    /// does:
    ///
    /// - [`Unavailable`](geoclaim_common::FaultKind::Unavailable): it retries the batch.
    /// - [`Rejected`](geoclaim_common::FaultKind::Rejected): it divides the batch, and writes a
    ///   [dead letter](crate::DeadLetters) for each change that fails alone.
    /// - [`Configuration`](geoclaim_common::FaultKind::Configuration): it stops.
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault>;

    /// Applies a batch like [`Sink::apply`], and commits the consumer's progress in the same
    /// transaction. All records before `progress` are done once the batch is applied. By default
    /// the source commits the progress later.
    ///
    /// # Errors
    /// Returns the errors of [`Sink::apply`].
    async fn apply_with_progress(
        &self,
        batch: Arc<Vec<Change>>,
        _progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        self.apply(batch).await
    }

    /// Returns for each event whether it was applied before and would change nothing now. The
    /// consumer then does not fetch its body, and counts it as a duplicate. Default: `false` for
    /// all.
    ///
    /// # Errors
    /// After an error, the consumer fetches the bodies.
    async fn has_applied(&self, events: Arc<Vec<MatchedEnvelope>>) -> Result<Vec<bool>, Fault> {
        Ok(vec![false; events.len()])
    }

    /// Returns whether the sink ignores a state that is older than the one it holds. If so, records
    /// that wait for their body do not delay later records of the partition. Default: `false`,
    /// which keeps the order of a partition.
    fn keeps_newest(&self) -> bool {
        false
    }

    /// Returns the maximum number of events in one transaction, if it differs from
    /// [`crate::ConsumeSettings::batch_events`]. Default: `None`.
    fn max_events(&self) -> Option<usize> {
        None
    }

    /// Returns whether the sink keeps only the part of a feature that is in the areas. If so, the
    /// consumer may fetch only that part, and pass it as [`crate::resolve::BodyBytes::Partial`].
    /// Default: `false`.
    fn takes_parts(&self) -> bool {
        false
    }

    /// Prepares a feature of which the consumer has fetched only a part. Default: returns it
    /// unchanged.
    ///
    /// # Errors
    /// Returns the reason why the sink needs the whole feature. The consumer then fetches it.
    async fn prepare_part(&self, state: Box<FeatureState>) -> Result<Box<FeatureState>, Message> {
        Ok(state)
    }

    /// Returns how many bytes of memory the sink needs to apply a body of `length` bytes, without
    /// the body itself. Default: twice the encoded geometry, once in the sink and once in its
    /// database client.
    fn memory_for(&self, length: u64, vertex_count: Option<u64>) -> u64 {
        encoded_twice(length, vertex_count)
    }

    /// Returns the features that were added to the sink since `cursor`, including those that have
    /// left it again. The cursor 0 returns all features.
    ///
    /// The consumer skips an envelope outside all areas without calling the sink, unless the sink
    /// knows its feature. It asks again after each rebalance. A sink that returns none (the default)
    /// learns that a feature has left only if it entered during the same run, or if its job applies
    /// the ordering rule.
    ///
    /// # Errors
    /// The consumer retries after [`geoclaim_common::FaultKind::Unavailable`].
    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        Ok(Features::since(cursor))
    }

    /// Stores a note about discarded events, which [`Sink::load_discarded`] returns in a later run.
    /// Deletes the oldest notes if all notes exceed `max_bytes`. Default: does nothing.
    ///
    /// # Errors
    /// After an error, the note may be lost. The consumer continues.
    async fn store_discarded(&self, _note: Vec<u8>, _max_bytes: u64) -> Result<(), Fault> {
        Ok(())
    }

    /// Returns the stored notes, oldest first. Default: none.
    ///
    /// # Errors
    /// The consumer retries after [`geoclaim_common::FaultKind::Unavailable`].
    async fn load_discarded(&self) -> Result<Vec<Vec<u8>>, Fault> {
        Ok(Vec::new())
    }

    /// Returns the bookmarks of this consumer in a topic. With them, a consumer reads the records
    /// again that a new or restored sink lacks, or that other areas need. Default: `None`, the sink
    /// keeps no bookmarks, and the consumer starts at the offsets of its group.
    ///
    /// # Errors
    /// Returns an error if the sink cannot be read.
    async fn bookmarks(&self, _topic: &str) -> Result<Option<Vec<Bookmark>>, Fault> {
        Ok(None)
    }

    /// Stores bookmarks in one transaction. If the sink lacks the records before the `from` of a
    /// move, stores none and returns `false`. Default: does nothing.
    ///
    /// # Errors
    /// The consumer retries after [`geoclaim_common::FaultKind::Unavailable`].
    async fn move_bookmarks(&self, _topic: &str, _moves: Vec<BookmarkMove>) -> Result<bool, Fault> {
        Ok(true)
    }

    /// Returns the sink as a replica, which a consumer compares with the state of the topic whenever
    /// events alone cannot keep it right. A replica must keep [bookmarks](Sink::bookmarks). Default:
    /// `None`.
    fn replica(&self) -> Option<&dyn Replica> {
        None
    }

    /// Deletes up to `most` ledger entries that are older than `older_than` by the sink's clock.
    /// Returns the number of deleted entries; fewer than `most` means that none are left. Default:
    /// does nothing.
    ///
    /// # Errors
    /// After an error, the consumer tries again later.
    async fn forget(&self, _older_than: Duration, _most: u32) -> Result<u64, Fault> {
        Ok(0)
    }

    /// Closes the sink. The consumer does not call it again. Default: does nothing.
    ///
    /// # Errors
    /// Returns an error if closing fails. All applied changes are durable even then.
    async fn close(&self) -> Result<(), Fault> {
        Ok(())
    }
}

/// A [`Sink`], or an `Arc<dyn Sink>` that the program shares or chooses at run time.
pub trait IntoSink {
    /// Returns the sink in the form that can be shared.
    fn into_sink(self) -> Arc<dyn Sink>;
}

impl<S: Sink> IntoSink for S {
    fn into_sink(self) -> Arc<dyn Sink> {
        Arc::new(self)
    }
}

impl IntoSink for Arc<dyn Sink> {
    fn into_sink(self) -> Self {
        self
    }
}
