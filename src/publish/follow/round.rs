//! The rounds of a follower.

use std::{convert::Infallible, sync::Arc, time::Duration};

use geoclaim_common::{FaultKind, clock::Stopwatch};
use geoclaim_producer::plumbing::FollowSetback;
use geoclaim_shard::{
    plumbing::{SnapshotRule, span},
    topics::blocking,
};
use tokio::sync::Mutex;

use super::{
    TableRounds,
    shared::CHECK_INTERVAL,
    view::{FOREIGN_RECORDS, ROUTINE, TableView},
};
use crate::publish::upkeep::keep_regularly;

/// Time after which the whole table is compared again.
const VIEW_LIFETIME: Duration = Duration::from_secs(86_400);

/// Pause after a round has found the table locked.
const LOCK_PAUSE: Duration = Duration::from_millis(200);

impl TableRounds {
    /// Runs rounds until one has a setback. The first one compares the whole table if there is no view.
    pub(super) async fn run_rounds(&mut self) -> Result<Infallible, FollowSetback> {
        let shared = Arc::clone(&self.shared);
        let mut commits = shared.commits.subscribe();
        Box::pin(self.round_without_lock()).await?;

        // Only now, because a comparison writes its own snapshot.
        let upkeep = self.topic.upkeep();
        let permits = shared.permits(self.row_count);
        let rounds = async {
            loop {
                let pause = self.budget.lock().pause();
                if shared.tables == 1 {
                    tokio::time::sleep(shared.interval.max(pause)).await;
                } else {
                    tokio::time::sleep(pause).await;
                    let _ = tokio::time::timeout(self.until_check(), commits.changed()).await;
                }
                self.round_without_lock().await?;
            }
        };
        tokio::select! {
            setback = Box::pin(rounds) => setback,
            never = keep_regularly(&upkeep, SnapshotRule::Table, &permits) => match never {},
        }
    }

    /// Returns the time until a round must check more than the marks of the rows.
    fn until_check(&self) -> Duration {
        let interval = if self.losses.is_empty() {
            self.shared.check_interval()
        } else {
            CHECK_INTERVAL
        };
        interval
            .max(self.shared.interval)
            .saturating_sub(self.since_check.elapsed())
    }

    /// Tries a round until no other session has locked the table.
    async fn round_without_lock(&mut self) -> Result<(), FollowSetback> {
        let mut is_reported = false;
        loop {
            match self.round().await {
                Err(FollowSetback::Locked) => {}
                ended => return ended,
            }
            self.status.followed.complete = false;
            if !std::mem::replace(&mut is_reported, true) {
                tracing::warn!(
                    "another session has locked the table; its changes wait until that ends"
                );
            }
            tokio::time::sleep(LOCK_PAUSE).await;
        }
    }

    async fn round(&mut self) -> Result<(), FollowSetback> {
        match &self.view {
            None => self.comparison_pause.wait().await,
            Some(view) if view.lock().await.publisher.is_none() => self.state_pause.wait().await,
            Some(_) => {}
        }

        let _round = Arc::clone(&self.round_lock).lock_owned().await;
        let view = match self.view.clone() {
            Some(view) => view,
            None => {
                let view = Box::pin(self.begin_comparison()).await?;
                Arc::clone(self.view.insert(Arc::new(Mutex::new(view))))
            }
        };
        let mut view = view.lock_owned().await;
        if view.age.elapsed() > VIEW_LIFETIME {
            return Err(FollowSetback::Outdated(ROUTINE));
        }

        let is_check_due = self.until_check().is_zero();
        let may_probe = self.shared.tables > 1 && !is_check_due;
        let updating = blocking(move || Ok((view.list.update(may_probe), view)));
        let (listing, mut view) = updating.await?;
        self.row_count = view.list.count();
        let listing = listing?;
        let is_small = self.shared.tables > 1 && view.list.is_small();
        if self.is_small != is_small {
            self.is_small = is_small;
            self.budget = self.shared.budget(is_small);
        }
        self.budget.lock().spend(&listing);

        Box::pin(self.publish_changes(&mut view, is_check_due)).await?;
        view.list.check_missed()?;
        self.has_given_up = false;
        if std::mem::take(&mut self.failures) > 0 {
            tracing::warn!("the rounds succeed again");
        }
        let topic = self.job.connection.topic_name();
        let waiting = self.losses.cause(view.size, topic);
        self.status.end_round(self.rejected.len(), waiting);
        Ok(())
    }

    /// Sends what the last listing has found, and what earlier rounds have left.
    async fn publish_changes(
        &mut self,
        view: &mut TableView,
        is_check_due: bool,
    ) -> Result<(), FollowSetback> {
        let has_new_deletions = view.gone_count() != self.losses.len();
        let has_changes = view.list.has_batch() || has_new_deletions || view.comparison.is_some();
        if !has_changes && !is_check_due {
            return Ok(());
        }

        match span(&self.job.connection).await {
            Ok(now) if view.records.matches(&now) => {}
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault.into()),
            // A comparison creates a deleted topic again, or says why it cannot.
            _ => return Err(FollowSetback::Outdated(FOREIGN_RECORDS)),
        }
        if has_changes {
            self.status.followed.complete &= view
                .comparison
                .as_ref()
                .is_some_and(|comparison| comparison.is_routine);
            self.filter(view).await?;
        }
        let gone = view.list.gone();
        self.rejected.retain(|id, _| !gone.contains(id));
        view.lost_geometries.retain(|id, _| !gone.contains(id));
        view.released_geometries
            .lock()
            .retain(|id| !gone.contains(id));

        let published = self.publish_due_rows(view).await;
        if view.other_database.is_some() {
            published?;
            return self.end_trial(view).await;
        }
        // Rows that the database cannot give delay no deletion. Without a publisher, the count of records is in doubt.
        let can_delete = match &published {
            Ok(()) => true,
            Err(FollowSetback::Failed(_)) => view.publisher.is_some(),
            Err(_) => false,
        };
        if can_delete && (has_changes || !self.losses.is_empty()) {
            self.delete_gone(view, is_check_due || view.comparison.is_some())
                .await?;
        }
        published?;

        // The deletions can have released lost geometries.
        self.publish_due_rows(view).await?;
        self.end_comparison(view).await?;
        if is_check_due {
            self.since_check = Stopwatch::start();
        }
        Ok(())
    }
}
