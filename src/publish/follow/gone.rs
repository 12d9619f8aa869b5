//! Deletes the features whose rows or geometries are gone, or lets them wait.

use std::collections::HashSet;

use geoclaim_common::{envelope::check_id, limits};
use geoclaim_producer::plumbing::FollowSetback;
use geoclaim_shard::plumbing::DeleteRule;

use super::{TableRounds, view::TableView};
use crate::publish::deletions::{BATCH, DeletionTally, delete_missing};

impl TableRounds {
    /// Sends the deletions that may go out, and notes the size of the table for the next round.
    pub(super) async fn delete_gone(
        &mut self,
        view: &mut TableView,
        is_check_due: bool,
    ) -> Result<(), FollowSetback> {
        // Beside a large loss, not each edit may cost a pass over its ids.
        let is_waiting = !self.losses.is_empty() || view.comparison.is_some();
        if view.gone_count() != self.losses.len() || (is_waiting && is_check_due) {
            self.judge_gone(view).await?;
        }
        view.size = self.table_size(view).await?;
        Ok(())
    }

    /// Returns the number of the rows that count for the limit.
    async fn table_size(&mut self, view: &mut TableView) -> Result<u64, FollowSetback> {
        if self.losses.rule != DeleteRule::Table {
            return Ok(view.list.count());
        }
        let counts = self
            .filter(view)
            .await?
            .feature_counts(DeleteRule::Table)
            .await?;
        let unsent = self.losses.counted() + view.released_geometries.lock().len() as u64;
        Ok(counts.existing.saturating_sub(unsent))
    }

    /// Sends the new deletions unless they are a loss, and then the losses that are due. Stores what waits.
    async fn judge_gone(&mut self, view: &mut TableView) -> Result<(), FollowSetback> {
        // The topic may have been handed over, or the deletions confirmed.
        let entry = self.topic.topic_writer.enter().await?;
        let filter = self.filter(view).await?;
        // A row with an invalid id was never published.
        view.list
            .forget_gone(|id| check_id("", id, limits::FEATURE_ID_BYTES).is_err());

        let returned = self.losses.note_returns(view.size, |id| view.is_gone(id));
        let gone = view.list.gone().iter().chain(view.lost_geometries.keys());
        let new_ids: Vec<_> = gone.filter(|id| !self.losses.has(id)).cloned().collect();
        let rule = self.losses.rule;
        let weighing = filter.with_features(move |features, _| {
            let weigh =
                |id: String| Ok((id.clone(), rule.counts(features.peek(&id)?.has_geometry)));
            new_ids.into_iter().map(weigh).collect()
        });
        let ordinary = self.losses.add(weighing.await?, view.size + returned);
        self.delete(view, ordinary).await?;

        let confirmed = entry.confirmed_deletions();
        let size = self.table_size(view).await?;
        let (due, ids) = self.losses.due(size, confirmed);
        if !due.is_empty() {
            self.delete(view, ids).await?;
            self.losses.remove(&due);
        } else if let (Some(confirmed), false) = (confirmed, self.losses.is_empty()) {
            tracing::warn!(
                confirmed,
                "more rows are gone than were confirmed; confirm them again"
            );
        }

        let held = self.losses.summary(size);
        if held != entry.held || confirmed.is_some() {
            let storing = self.topic.topic_writer.file.update(|stored| {
                stored.held.clone_from(&held);
                // A confirmation that has come during this round is for the next one.
                if stored.confirmed == entry.confirmed {
                    stored.confirmed = None;
                }
            });
            storing.await?;
        }
        Ok(())
    }

    /// Sends the deletions of rows that are gone, and makes those due that have lost their geometry.
    async fn delete(
        &mut self,
        view: &mut TableView,
        ids: Vec<String>,
    ) -> Result<(), FollowSetback> {
        let mut gone = Vec::new();
        for id in ids {
            if let Some(key) = view.lost_geometries.remove(&id) {
                view.list.read_again(key);
                view.released_geometries.lock().insert(id);
            } else {
                gone.push(id);
            }
        }
        gone.sort_unstable();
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
