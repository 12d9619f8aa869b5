//! The publisher of a follower, whose change filter knows the state and all that was sent since.

use std::sync::Arc;

use async_trait::async_trait;
use geoclaim_common::{ClaimCheck, Envelope, Fault, clock::Stopwatch};
use geoclaim_producer::{history::read_feature_list, plumbing::FollowSetback, publish::PatchBases};
use geoclaim_shard::plumbing::{CurrentState, KnownFeatures};

use super::{
    TableRounds,
    open::plain_topic,
    view::{FOREIGN_RECORDS, RowPublisher, TableView},
};
use crate::publish::changes::{FilterKind, StateFilter};

/// A follower finds the bases of patches among the features that its filter knows.
#[async_trait]
impl PatchBases for StateFilter {
    async fn base_of(&self, event: Envelope) -> Result<Option<ClaimCheck>, Fault> {
        let needs_outline = false;
        self.with_features(move |features, worker| {
            features.stored_body(&event, needs_outline, worker)
        })
        .await
    }
}

impl TableRounds {
    /// Lets the view have a publisher, and returns the filter of that.
    pub(super) async fn filter(
        &mut self,
        view: &mut TableView,
    ) -> Result<Arc<StateFilter>, FollowSetback> {
        let publisher = self.take_publisher(view).await?;
        Ok(Arc::clone(&view.publisher.insert(publisher).filter))
    }

    /// Takes the publisher out of the view. The caller puts it back only when its filter agrees with the topic
    /// again, so a step that fails or is dropped leaves none.
    ///
    /// If the view has none, reads the state, and finds its features that the table lacks.
    pub(super) async fn take_publisher(
        &mut self,
        view: &mut TableView,
    ) -> Result<Box<RowPublisher>, FollowSetback> {
        if let Some(publisher) = view.publisher.take() {
            return Ok(publisher);
        }

        let _permit = self.shared.permits(view.list.count()).acquire_owned().await;
        let started = Stopwatch::start();
        let store = &self.topic.store;
        let state = CurrentState::find(&self.job.connection, store).await?;
        if !state.is_kept() {
            return Err(plain_topic().into());
        }
        if !view.records.matches(&state.span) {
            return Err(FollowSetback::Outdated(FOREIGN_RECORDS));
        }
        let kind = FilterKind::Follow {
            released: Arc::clone(&view.released_geometries),
            is_trial: view.other_database.is_some(),
        };
        let filter = StateFilter::new(kind, &self.job, &self.topic)?;
        let is_complete = filter.read_state(Some(state)).await?;

        // A topic that was once plain can have features that only this list knows.
        let listed_ids = read_feature_list(store, self.job.connection.topic_name()).await?;
        let has_feature_list = !listed_ids.is_empty();
        let row_ids = view.list.ids();
        let rejected_ids: Vec<_> = self.rejected.keys().cloned().collect();
        let rule = self.losses.rule;
        let finding = filter.with_features(move |features, _| {
            listed_ids.iter().try_for_each(|id| features.assume(id))?;
            keep_rows(features, row_ids)?;
            let mut missing = features.missing(0, usize::MAX)?.0;
            for id in rejected_ids {
                // A rejected row that has gone may never have been published.
                if !features.peek(&id)?.is_repeated {
                    missing.push(id);
                }
            }
            Ok((missing, features.counts_for(rule).existing))
        });
        let (missing, existing) = finding.await?;
        view.list.add_gone(missing);

        self.state_pause.add(started.elapsed());
        if let Some(comparison) = &mut view.comparison {
            self.comparison_pause.add(started.elapsed());
            comparison.lacks_state |= !is_complete;
            comparison.has_feature_list = has_feature_list;
            if view.records.sent == 0 {
                view.size = existing.saturating_sub(self.losses.counted());
            }
        }

        let mut builder = self
            .topic
            .publisher(self.job.order, &view.columns)
            .change_filter(Arc::clone(&filter) as _);
        if self.job.makes_patches {
            builder = builder.patches_from(Arc::clone(&filter) as _);
        }
        let engine = builder.build()?;
        Ok(Box::new(RowPublisher { engine, filter }))
    }
}

/// Notes that the table has rows with these ids. Until a row is read, its feature stays as the state has it.
fn keep_rows(features: &mut KnownFeatures, ids: impl Iterator<Item = String>) -> Result<(), Fault> {
    // Each row without a valid id is rejected alone.
    for id in ids {
        if features.keep(&id)?.is_repeated && !id.is_empty() {
            return Err(Fault::configuration(message!(
                "cannot follow the table: two rows have the id {id:?}; hint: give it a unique key"
            )));
        }
    }
    Ok(())
}
