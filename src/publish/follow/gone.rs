//! Deletes the features whose rows or geometries are gone, or lets them wait.

use std::collections::HashSet;

use geoclaim_common::{envelope::check_id, limits};
use geoclaim_producer::plumbing::FollowSetback;
use geoclaim_shard::plumbing::is_within_limit;

use super::{TableRounds, hold::DeletionHold, view::TableView};
use crate::publish::deletions::{BATCH, DeletionTally, delete_missing};

impl TableRounds {
    /// Sends the deletions that may go out. The others are then in the hold.
    pub(super) async fn delete_gone(&mut self, view: &mut TableView) -> Result<(), FollowSetback> {
        // A row with an invalid id was never published.
        view.list
            .forget_gone(|id| check_id("", id, limits::FEATURE_ID_BYTES).is_err());
        let lost_ids = view.lost_geometries.keys();
        let mut gone: Vec<_> = view.list.gone().iter().chain(lost_ids).cloned().collect();
        if gone.is_empty() && self.hold.is_none() {
            return Ok(());
        }

        // The topic may have been handed over, or the deletions confirmed.
        let entry = self.topic.topic_writer.enter().await?;
        let limit = self.job.delete_limit;
        if self.hold.is_none() && is_within_limit(limit, gone.len() as u64, view.existing) {
            gone.sort_unstable();
            return self.delete(view, &gone).await;
        }

        let hold = self
            .hold
            .get_or_insert_with(|| DeletionHold::new(view.existing));
        hold.update(gone);
        let due = hold.due(limit, entry.confirmed.as_deref());
        self.delete(view, &due).await?;
        let mut held = None;
        if let Some(hold) = &mut self.hold {
            hold.forget(&due);
            held = hold.summary().cloned();
        }

        if held != entry.held || entry.confirmed.is_some() {
            let storing = self.topic.topic_writer.file.update(|stored| {
                stored.held.clone_from(&held);
                // A confirmation that has come during this round is for the next one.
                if stored.confirmed == entry.confirmed || held.is_none() {
                    stored.confirmed = None;
                }
            });
            storing.await?;
        }
        if held.is_none() {
            self.hold = None;
        }
        Ok(())
    }

    /// Sends the deletions of rows that are gone, and makes those due that have lost their geometry.
    async fn delete(&mut self, view: &mut TableView, ids: &[String]) -> Result<(), FollowSetback> {
        let mut gone = Vec::new();
        for id in ids {
            if let Some(key) = view.lost_geometries.remove(id) {
                view.list.read_again(key);
                view.released_geometries.lock().insert(id.clone());
            } else {
                gone.push(id.clone());
            }
        }
        if gone.is_empty() {
            return Ok(());
        }

        // Until the filter has heard of them, it would take a returning row for unchanged.
        let publisher = self.take_publisher(view).await?;
        for batch in gone.chunks(BATCH) {
            delete_missing(&self.topic, batch.to_vec(), &DeletionTally::default()).await?;
            view.records.sent += batch.len() as u64;
            self.status.followed.deleted += batch.len() as u64;
            let deleted: HashSet<_> = batch.iter().map(String::as_str).collect();
            view.list.forget_gone(|id| deleted.contains(id));
        }
        tracing::info!(events = gone.len(), "published the deletions");

        let noting = publisher.filter.with_features(move |features, _| {
            gone.iter()
                .try_for_each(|id| features.meet(id, None).map(drop))
        });
        noting.await?;
        view.publisher = Some(publisher);
        Ok(())
    }
}
