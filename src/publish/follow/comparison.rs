//! The beginning and the end of a comparison of the whole table.
//!
//! In between, a comparison is an ordinary round in which all rows are due.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{FaultKind, clock::Stopwatch};
use geoclaim_producer::{history::write_feature_list, plumbing::FollowSetback};
use geoclaim_shard::plumbing::{DeleteRule, span};

use super::{
    TableRounds,
    losses::WaitingLosses,
    open::open_list,
    view::{Comparison, ROUTINE, RecordCount, TableView},
};
use crate::publish::{columns::TopicColumns, source_check::check_database, upkeep::confirm};

/// Cost that even the comparison of an empty table counts.
const LEAST_COST: Duration = Duration::from_millis(500);

impl TableRounds {
    /// Returns a view that knows no row yet.
    pub(super) async fn begin_comparison(&mut self) -> Result<TableView, FollowSetback> {
        let now = match span(&self.job.connection).await {
            Ok(now) if now.has_id(&self.topic_id) => now,
            _ => {
                let now;
                (self.topic, now) = self.job.open_for_follower(&self.topic.notices).await?;
                self.topic_id.clone_from(&now.id);
                now
            }
        };

        let topic_writer = &self.topic.topic_writer;
        let entry = topic_writer.enter().await?;
        let other_database = entry
            .database
            .clone()
            .filter(|name| name != self.table.database_name());
        if entry.database.is_none() {
            self.store_database().await?;
        }
        let stores_early = other_database.is_none();
        let mut columns = TopicColumns::new(&self.job, topic_writer, &entry, stores_early);
        columns.named = Arc::clone(&self.named_columns);
        // The deletions that another follower has held back, or this one before a restart, keep waiting.
        if entry.held.as_ref().map(|held| held.digest.clone()) != self.losses.digest() {
            self.losses = WaitingLosses::new(self.job.delete_limit, entry.held);
        }

        let list = open_list(&self.table).await?;
        let cause = self.comparison_cause;
        tracing::info!(cause, "comparing the whole table");
        self.comparison_pause.add(LEAST_COST);
        Ok(TableView {
            list,
            columns,
            other_database,
            age: Stopwatch::start(),
            comparison: Some(Comparison {
                is_routine: cause == ROUTINE,
                ..Comparison::default()
            }),
            publisher: None,
            records: RecordCount::new(&now),
            size: 0,
            lost_geometries: Default::default(),
            released_geometries: Arc::default(),
        })
    }

    async fn store_database(&self) -> Result<(), FollowSetback> {
        let name = self.table.database_name();
        let file = &self.topic.topic_writer.file;
        file.update(|entry| entry.database = Some(name.to_owned()))
            .await?;
        Ok(())
    }

    /// Refuses the table of another database if it differs too much. Otherwise lets a real comparison begin.
    pub(super) async fn end_trial(&mut self, view: &mut TableView) -> Result<(), FollowSetback> {
        let limit = self.job.delete_limit;
        let counts = self
            .filter(view)
            .await?
            .feature_counts(DeleteRule::Plain(limit))
            .await?;
        let names = [
            view.other_database.as_deref(),
            Some(self.table.database_name()),
        ];
        check_database(names, view.gone_count() as u64, counts.existing, limit)?;

        self.store_database().await?;
        Err(FollowSetback::Outdated(
            "the table is now that of another database",
        ))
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

        if self.losses.is_empty() && has_feature_list {
            let topic = self.job.connection.topic_name();
            write_feature_list(&self.topic.store, topic, &Default::default()).await?;
        }
        if self.losses.is_empty() && (view.records.sent > 0 || lacks_state) {
            let publisher = self.take_publisher(view).await?;
            let _permit = self.shared.permits(view.list.count()).acquire_owned().await;
            if let Err(fault) = confirm(&self.topic.upkeep(), &publisher.filter, lacks_state).await
            {
                if fault.kind == FaultKind::Mismatch {
                    self.forget("the state differs from the table");
                }
                return Err(fault.into());
            }
            // A filter that has read an incomplete state sends each row.
            view.publisher = (!lacks_state).then_some(publisher);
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
