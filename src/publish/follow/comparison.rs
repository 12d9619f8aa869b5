//! The beginning and the end of a comparison of the whole table, and the reading of the state.
//!
//! In between, a comparison is an ordinary round in which all rows are due.

use std::{collections::HashSet, sync::Arc, time::Duration};

use geoclaim_common::{Fault, FaultKind, clock::Stopwatch};
use geoclaim_producer::{
    history::{read_feature_list, write_feature_list},
    plumbing::FollowSetback,
};
use geoclaim_shard::plumbing::{CurrentState, KnownFeatures, span};

use super::{
    TableFollower,
    hold::DeletionHold,
    open::{open_list, plain_topic},
    view::{Comparison, FOREIGN_RECORDS, ROUTINE, RecordCount, TableView},
};
use crate::publish::{
    changes::{ChangeGate, GateMode},
    columns::TopicColumns,
    upkeep::confirm,
};

/// Cost that even the comparison of an empty table counts.
const LEAST_COST: Duration = Duration::from_millis(500);

impl TableFollower {
    /// Returns a view that knows no row yet.
    pub(super) async fn begin_comparison(&mut self) -> Result<TableView, FollowSetback> {
        let now = match span(&self.job.connection).await {
            Ok(now) if now.has_id(&self.topic_id) => now,
            _ => {
                let notices = self.deletions.notices.clone();
                let state;
                (self.deletions, state) =
                    self.job.open_for_follower(&self.settings, notices).await?;
                self.topic_id.clone_from(&state.span.id);
                state.span
            }
        };

        let topic_writer = &self.deletions.topic_writer;
        let entry = topic_writer.enter().await?;
        let stores_early = true;
        let mut columns = TopicColumns::new(&self.job, topic_writer, &entry, stores_early);
        columns.named = Arc::clone(&self.named_columns);
        // The deletions that another follower has held back, or this one before a restart, keep waiting.
        if let Some(held) = entry.held {
            self.hold
                .get_or_insert_with(|| DeletionHold::new(held.existing));
        }

        let list = open_list(&self.table).await?;
        let cause = self.comparison_cause;
        tracing::info!(cause, "comparing the whole table");
        self.comparison_pause.add(LEAST_COST);
        Ok(TableView {
            list,
            columns,
            age: Stopwatch::start(),
            comparison: Some(Comparison {
                is_routine: cause == ROUTINE,
                ..Comparison::default()
            }),
            gate: None,
            records: RecordCount::new(&now),
            existing: 0,
            lost_geometries: Default::default(),
            released_geometries: HashSet::new(),
        })
    }

    /// Returns the gate of the view. Without one, reads the state, and finds its features that the table lacks.
    pub(super) async fn gate_of(
        &mut self,
        view: &mut TableView,
    ) -> Result<Arc<ChangeGate>, FollowSetback> {
        if let Some(gate) = &view.gate {
            return Ok(Arc::clone(gate));
        }

        let _permit = self.share.permits(view.list.count()).acquire_owned().await;
        let started = Stopwatch::start();
        let store = &self.deletions.store;
        let state = CurrentState::find(&self.job.connection, store).await?;
        if !state.is_kept() {
            return Err(plain_topic().into());
        }
        if !view.records.matches(&state.span) {
            return Err(FollowSetback::Outdated(FOREIGN_RECORDS));
        }
        let mode = GateMode {
            compares: true,
            is_whole: true,
            follows: true,
            ..GateMode::default()
        };
        let gate = ChangeGate::new(
            mode,
            self.deletions.progress.clone(),
            self.deletions.notices.clone(),
        )?;
        let is_complete = gate.open(Some(state)).await?;

        // A topic that was once plain can have features that only this list knows.
        let listed_ids = read_feature_list(store, self.job.connection.topic_name()).await?;
        let has_feature_list = !listed_ids.is_empty();
        let row_ids = view.list.ids();
        let rejected_ids: Vec<_> = self.rejected.0.keys().cloned().collect();
        let finding = gate.with_features(move |features, _| {
            listed_ids.iter().try_for_each(|id| features.assume(id))?;
            keep_rows(features, row_ids)?;
            let mut missing = features.missing(0, usize::MAX)?.0;
            for id in rejected_ids {
                // A rejected row that has gone may never have been published.
                if !features.peek(&id)?.is_repeated {
                    missing.push(id);
                }
            }
            Ok((missing, features.count_missing().1))
        });
        let (missing, existing) = finding.await?;
        view.list.add_gone(missing);

        self.state_pause.add(started.elapsed());
        if let Some(comparison) = &mut view.comparison {
            self.comparison_pause.add(started.elapsed());
            comparison.lacks_state |= !is_complete;
            comparison.has_feature_list = has_feature_list;
            if view.records.sent() == 0 {
                view.existing = existing;
            }
        }
        Ok(Arc::clone(view.gate.insert(Arc::new(gate))))
    }

    /// Writes a snapshot if the comparison has sent anything, and checks that the state then equals the table.
    pub(super) async fn end_comparison(
        &mut self,
        view: &mut TableView,
    ) -> Result<(), FollowSetback> {
        let Some(Comparison {
            lacks_state,
            has_feature_list,
            ..
        }) = view.comparison
        else {
            return Ok(());
        };

        if self.hold.is_none() && has_feature_list {
            let topic = self.job.connection.topic_name();
            write_feature_list(&self.deletions.store, topic, &Default::default()).await?;
        }
        if self.hold.is_none() && (view.records.sent() > 0 || lacks_state) {
            let gate = self.gate_of(view).await?;
            let _permit = self.share.permits(view.list.count()).acquire_owned().await;
            // The check uses the gate up if it fails. One that has read an incomplete state sends each row.
            view.gate = None;
            if let Err(fault) = confirm(&self.deletions.upkeep(), &gate, lacks_state).await {
                if fault.kind == FaultKind::Mismatch {
                    self.forget("the state differs from the table");
                }
                return Err(fault.into());
            }
            view.gate = (!lacks_state).then_some(gate);
        }

        view.comparison = None;
        tracing::info!(
            table = self.table.name(),
            rows = view.list.count(),
            "compared the whole table"
        );
        Ok(())
    }
}

/// Notes that the table has rows with these ids. Until a row is read, its feature stays as the state has it.
fn keep_rows(features: &mut KnownFeatures, ids: impl Iterator<Item = String>) -> Result<(), Fault> {
    // Each row without a valid id is rejected alone.
    for id in ids {
        if features.keep(&id)?.is_repeated && !id.is_empty() {
            return Err(Fault::configuration(format!(
                "cannot follow the table: two rows have the id {id:?}; hint: give it a unique key"
            )));
        }
    }
    Ok(())
}
