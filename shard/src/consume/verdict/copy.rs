//! What a sink has of one feature.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::Fault;
use geoclaim_consumer::{
    areas::AreaSet,
    ledger::{LedgerEntry, LedgerKey},
    sink::{Bookmark, CopyEntry, CopyPhase, Replica},
};

use super::FeatureQuestion;
use crate::{
    Connection,
    base::selection::Selection,
    consume::layers::{owners, read},
    copy::CopyStamp,
    sink::SinkUrl,
    state::span,
};

/// Number of entries that are read from the sink at once.
const PAGE: u32 = 2_000;

/// A feature in the copy of one consumer.
pub(super) struct CopiedFeature {
    /// Has the topic that the copy reads.
    pub(super) connection: Connection,
    pub(super) consumer: String,
    pub(super) stamp: CopyStamp,
    /// Whether the copy has the effects of all records that it has read.
    pub(super) is_current: bool,
    /// The first unread record of each partition.
    pub(super) offsets: BTreeMap<i32, i64>,
    bookmarks: Vec<Bookmark>,
    /// Event of the row; `None` without a row, and for one that is marked as left.
    pub(super) row_event: Option<String>,
    /// Whether the bookkeeping expects a row.
    pub(super) is_held: bool,
}

impl CopiedFeature {
    /// Reads the copy of the connection's topic, or else the only copy in the layer.
    pub(super) async fn read(
        question: &FeatureQuestion,
        url: &SinkUrl,
        connection: Connection,
    ) -> Result<Self, Fault> {
        let mut owners = owners(url, &question.layer).await?;
        let names: Vec<_> = owners
            .iter()
            .map(|owner| owner.key().consumer.clone())
            .collect();
        if let Some(name) = &question.consumer {
            owners.retain(|owner| owner.key().consumer == *name);
        }
        let asked_topic = connection.topic_name();
        if owners.len() > 1 {
            owners.retain(|owner| owner.topic() == Some(asked_topic));
        }
        let [owner] = &owners[..] else {
            return Err(Fault::configuration(message!(
                "cannot choose the copy: the layer has the consumers {names:?}; hint: name one with --consumer"
            )));
        };

        let topic = owner.topic().unwrap_or(asked_topic);
        let connection = connection.clone().topic(topic);
        let identity = format!("{topic}@{}", span(&connection).await?.id);
        let consumer = owner.key().consumer.clone();
        let sink = read(url, &question.layer, &consumer).await?;
        let (Some(replica), Some(dataset)) = (sink.replica(), owner.key().dataset) else {
            let detail =
                message!("cannot read the copy: it has no status; hint: run its consumer once");
            return Err(Fault::configuration(detail));
        };

        // This chooses the dataset. The fencing token 0 does not matter, because nothing is
        // written.
        replica.bind(dataset, 0);
        // A consumer moves a bookmark only after it has written the row or the status.
        let bookmarks = sink.bookmarks(&identity).await?.unwrap_or_default();
        let status = replica.status(dataset).await?;
        let entry = own_entry(replica, &question.feature_id).await?;
        sink.close().await?;

        Ok(Self {
            connection,
            consumer,
            stamp: CopyStamp::of(&owner.stored.basis),
            is_current: status.is_some_and(|status| status.phase == CopyPhase::Current),
            offsets: bookmarks
                .iter()
                .map(|mark| (mark.partition, mark.next))
                .collect(),
            bookmarks,
            is_held: entry.as_ref().is_some_and(|entry| entry.is_held),
            row_event: entry
                .filter(|entry| !entry.is_marked)
                .and_then(|entry| entry.row_event_id),
        })
    }

    /// Returns whether the copy was filled with these areas and their filter, clipped or not.
    pub(super) fn has_areas(&self, areas: &Arc<AreaSet>) -> bool {
        [None, Some(u64::MAX)].into_iter().any(|clip_bytes| {
            let selection = Selection {
                areas: Arc::clone(areas),
                clip_bytes,
                keeps_systems: false,
            };
            let digest = selection.digest();
            self.bookmarks.iter().all(|mark| mark.areas == digest)
        })
    }
}

/// Returns the entry of a feature, unless it belongs to another owner.
async fn own_entry(replica: &dyn Replica, id: &str) -> Result<Option<CopyEntry>, Fault> {
    // A page begins after an id, and a prefix sorts shortly before the whole.
    let mut after = id.to_owned();
    after.pop();
    loop {
        let page = replica.entries(Some(after), PAGE).await?;
        match page.last() {
            Some(last) if *last.feature_id < *id => after = last.feature_id.clone(),
            _ => {
                return Ok(page
                    .into_iter()
                    .find(|entry| entry.feature_id == id && !entry.is_foreign));
            }
        }
    }
}

impl SinkUrl {
    /// Returns the entries in the ledger of a layer. The error for a missing layer names the others.
    #[doc(hidden)]
    pub async fn ledger_entries(
        &self,
        layer: &str,
        ledger_key: &LedgerKey,
    ) -> Result<Vec<LedgerEntry>, Fault> {
        let entries = async { self.ledger(layer).await?.find(ledger_key).await }.await;
        if let Err(fault) = &entries
            && self.keeps_state()
            && let Err(layer_fault) = read(self, layer, "").await
        {
            // The kind decides the exit status, on which scripts rely.
            return Err(layer_fault.with_kind(fault.kind));
        }
        entries
    }
}
