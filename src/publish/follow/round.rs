//! The rounds of a follower.

use std::{collections::HashSet, sync::Arc, time::Duration};

use geoclaim_common::{Fault, clock::Stopwatch, envelope::check_id, limits};
use geoclaim_producer::{
    Problem, ProblemKind, Publisher, Source,
    history::{read_feature_list, write_feature_list},
    plumbing::{Listing, RowList, TableReading},
};
use geoclaim_shard::{
    plumbing::{CurrentState, InputSameness, LogSpan, SnapshotRule, Upkeep, is_within_limit, span},
    topics::blocking,
};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::{
    TableFollower,
    hold::DeletionHold,
    open::{open_list, plain_topic},
};
use crate::publish::{
    bases::StateBases,
    changes::{ChangeGate, GateMode, GeometryLosses},
    columns::TopicColumns,
    deletions::{BATCH, DeletionTally},
    upkeep::{confirm, keep_regularly},
};

/// Time after which the whole table is compared again.
const LIST_LIFETIME: Duration = Duration::from_secs(86_400);

/// Ratio of a pause to a listing, with which an idle follower takes a tenth of a core of the database.
const PAUSE_PER_LISTING: u32 = 9;

/// Returns the number of records that a topic has ever had.
fn records_of(span: &LogSpan) -> u64 {
    span.ends().values().map(|end| end.unsigned_abs()).sum()
}

impl TableFollower {
    /// Compares the whole table, and then follows its changes until the list must be forgotten.
    pub(super) async fn follow_one_list(&mut self) -> Result<(), Fault> {
        let connection = &self.job.connection;
        if !span(connection)
            .await
            .is_ok_and(|now| now.has_id(&self.state.span.id))
        {
            let notices = self.deletions.notices.clone();
            (self.deletions, _) = self.job.open_for_follower(&self.settings, notices).await?;
        }
        let upkeep = Upkeep {
            connection: connection.clone(),
            store: Arc::clone(&self.deletions.store),
            progress: self.deletions.progress.clone(),
            notices: self.deletions.notices.clone(),
        };

        let Some(list) = Box::pin(self.whole_round(&upkeep)).await? else {
            return Ok(());
        };
        tokio::select! {
            ended = Box::pin(self.later_rounds(list)) => ended,
            never = keep_regularly(&upkeep, SnapshotRule::Table) => match never {},
        }
    }

    /// Compares all rows with the state. Returns their list, unless that is outdated already.
    async fn whole_round(&mut self, upkeep: &Upkeep) -> Result<Option<RowList>, Fault> {
        let _round = Arc::clone(&self.round_lock).lock_owned().await;
        let topic_writer = &self.deletions.topic_writer;
        let entry = topic_writer.enter().await?;
        let stores_early = true;
        // A request for all columns holds for those of the first reading, and not for later ones.
        self.job.forgets_columns &= !self.columns.is_stored();
        let mut columns = TopicColumns::new(&self.job, topic_writer, &entry, stores_early);
        columns.named = Arc::clone(&self.columns.named);
        self.columns = columns;
        // The deletions that another follower has held back, or this one before a restart, keep waiting.
        if let Some(held) = entry.held {
            self.hold
                .get_or_insert_with(|| DeletionHold::new(held.existing));
        }
        self.lost_geometries.clear();
        let list = open_list(&self.table).await?;
        self.state = CurrentState::find(&upkeep.connection, &upkeep.store).await?;
        let records = records_of(&self.state.span);
        self.expected_records = records;
        // The whole state can take long to read, so the table is not locked yet.
        let is_whole = true;
        let (gate, is_complete) = self.open_gate(is_whole).await?;
        let Some(mut list) = self.publish_changes(list, Some(Arc::clone(&gate))).await? else {
            return Ok(None);
        };

        // A topic that was once plain can have features that only this list knows.
        let topic = upkeep.connection.topic_name();
        let listed_ids = read_feature_list(&upkeep.store, topic).await?;
        let has_list = !listed_ids.is_empty();
        let rejected_ids: Vec<_> = self.rejected.0.keys().cloned().collect();
        let finding = gate.with_features(move |features, _| {
            listed_ids.iter().try_for_each(|id| features.assume(id))?;
            for id in rejected_ids {
                // The feature stays as the state has it.
                let published = features.meet(&id, None)?;
                features.meet(&id, published.content)?;
            }
            Ok((
                features.missing(0, usize::MAX)?.0,
                features.count_missing().1,
            ))
        });
        let (missing, existing) = finding.await?;
        missing.into_iter().for_each(|id| list.add_published(id));

        let refusal = self.delete_gone(&mut list, existing).await?;
        if refusal.is_none() && has_list {
            write_feature_list(&upkeep.store, topic, &Default::default()).await?;
        }
        if refusal.is_none() && (self.expected_records > records || !is_complete) {
            confirm(upkeep, &gate, !is_complete).await?;
        }
        tracing::info!(
            table = self.table.name(),
            rows = list.count(),
            "compared the whole table"
        );
        self.end_round(refusal);
        Ok(Some(list))
    }

    async fn later_rounds(&mut self, mut list: RowList) -> Result<(), Fault> {
        let age = Stopwatch::start();
        while age.elapsed() < LIST_LIFETIME {
            if self.released_geometries.is_empty() {
                tokio::time::sleep(self.interval.max(list.cost() * PAUSE_PER_LISTING)).await;
            }
            let _round = Arc::clone(&self.round_lock).lock_owned().await;
            let now = span(&self.job.connection).await?;
            if !now.has_id(&self.state.span.id) || records_of(&now) != self.expected_records {
                tracing::warn!(
                    "the topic has changed without this job; the next round compares the whole table"
                );
                break;
            }

            let existing = list.count();
            let Some(updated) = self.publish_changes(list, None).await? else {
                break;
            };
            list = updated;
            let refusal = self.delete_gone(&mut list, existing).await?;
            self.end_round(refusal);
        }
        Ok(())
    }

    fn end_round(&mut self, refusal: Option<Fault>) {
        if std::mem::take(&mut self.failures) > 0 {
            tracing::warn!("the rounds succeed again");
        }
        self.has_started = true;
        self.status.end_round(self.rejected.0.len(), refusal);
    }

    /// Returns a gate that has read the state, and whether that is complete.
    async fn open_gate(&self, is_whole: bool) -> Result<(Arc<ChangeGate>, bool), Fault> {
        if !self.state.is_kept() {
            return Err(plain_topic());
        }
        let mode = GateMode {
            compares: true,
            is_whole,
            ..GateMode::default()
        };
        let gate = ChangeGate::new(
            mode,
            self.deletions.progress.clone(),
            self.deletions.notices.clone(),
        )?;
        let losses = GeometryLosses {
            released: self.released_geometries.clone(),
            held: Vec::new(),
        };
        gate.replace_losses(losses).await;
        let is_complete = gate.open(Some(self.state.clone())).await?;
        Ok((Arc::new(gate), is_complete))
    }

    /// Lists the table, and publishes the rows that have changed. Opens a gate if it needs one and has none.
    /// Returns the list, unless it is outdated.
    async fn publish_changes(
        &mut self,
        mut list: RowList,
        gate: Option<Arc<ChangeGate>>,
    ) -> Result<Option<RowList>, Fault> {
        let reading = TableReading::start();
        let shared = reading.clone();
        let updating = blocking(move || list.update(&shared).map(|listing| (list, listing)));
        let (list, listing) = reading.watch(updating).await?;
        match listing {
            Listing::Outdated => return Ok(None),
            Listing::Unchanged => {}
            Listing::Changed(rows) => {
                let publishing = Box::pin(self.publish_rows(*rows, gate, &reading));
                reading.watch(publishing).await?;
            }
        }
        self.rejected.0.retain(|id, _| list.has(id));
        self.lost_geometries.retain(|id| list.has(id));
        self.released_geometries.clear();
        Ok(Some(list))
    }

    /// Publishes the rows that differ from the state. Fails unless each one is then published or rejected.
    async fn publish_rows(
        &mut self,
        rows: Source,
        gate: Option<Arc<ChangeGate>>,
        reading: &TableReading,
    ) -> Result<(), Fault> {
        let gate = match gate {
            Some(gate) => gate,
            None => {
                self.state = self.state.again().await?;
                let is_whole = false;
                self.open_gate(is_whole).await?.0
            }
        };

        let problems = Arc::new(Mutex::new(Vec::new()));
        let found = Arc::clone(&problems);
        let store = Arc::clone(&self.deletions.store);
        let mut publisher = Publisher::builder(store, Arc::clone(&self.deletions.writer))
            .settings(self.settings.clone())
            .order(self.job.order)
            .columns(self.columns.ledger.clone())
            .without_registration()
            .gate(Arc::clone(&gate) as _)
            .on_problem(move |problem| found.lock().push(problem.clone()));
        // Dropping the set aborts the task.
        let mut finder_task = JoinSet::new();
        if self.job.makes_patches {
            let (bases, finder) = StateBases::new(self.state.clone(), &self.settings.spool);
            publisher = publisher.patches_from(Arc::new(bases));
            finder_task.spawn(finder.run());
        }
        let publisher = publisher.build()?;
        let notes = publisher.notes();

        // A local directory must not be cleaned while new envelopes can refer to any body.
        #[cfg(feature = "gpkg")]
        let _publisher_lock =
            geoclaim_shard::plumbing::PublisherLock::share(&self.job.connection).await?;
        let report = publisher.run([rows]).await?;
        self.expected_records += report.published;
        self.status.followed.published += report.published;
        tracing::info!(
            rows = report.read,
            events = report.published,
            "published the changed rows"
        );
        InputSameness::default()
            .give_notes(notes.all(), &self.deletions.notices.without_repetitions());
        self.columns.report(&self.deletions.notices);

        let problems = std::mem::take(&mut *problems.lock());
        let ids = reading.take_ids();
        let Some(ids) =
            ids.filter(|ids| report.failed == 0 && report.read == ids.matches('\0').count() as u64)
        else {
            return Err(self.failure_among(&problems));
        };
        if !self.lost_geometries.is_empty() {
            for id in ids.split_terminator('\0') {
                self.lost_geometries.remove(id);
            }
        }
        let losses = gate.replace_losses(GeometryLosses::default()).await;
        self.lost_geometries.extend(losses.held);
        self.rejected.update(
            ids.split_terminator('\0'),
            problems,
            |id, problem| match &self.job.on_problem {
                Some(on_problem) => on_problem(problem),
                None => {
                    let cause = Fault::malformed(&problem.problem).one_line();
                    tracing::warn!(
                        id,
                        cause,
                        "cannot publish a row; its feature stays as it was"
                    );
                }
            },
        );
        Ok(())
    }

    /// Returns why not all rows were published or rejected: an outage, or else what has ended the source.
    fn failure_among(&self, problems: &[Problem]) -> Fault {
        let cannot = |cause: &str| format!("cannot follow {}: {cause}", self.table.name());
        let failed = problems
            .iter()
            .find(|problem| problem.kind == ProblemKind::Failed);
        match (failed, problems.last()) {
            (Some(failed), _) => Fault::unavailable(cannot(&failed.problem)),
            (None, Some(last)) => Fault::configuration(cannot(&last.problem)),
            (None, None) => Fault::unavailable(cannot("not all rows were published")),
        }
    }

    /// Deletes the features whose rows or geometries are gone, of `existing` ones. Returns why some must wait, if so.
    async fn delete_gone(
        &mut self,
        list: &mut RowList,
        existing: u64,
    ) -> Result<Option<Fault>, Fault> {
        // A row with an invalid id was never published.
        list.forget_gone(|id| check_id("", id, limits::FEATURE_ID_BYTES).is_err());
        let mut gone: Vec<_> = list.gone().map(str::to_owned).collect();
        gone.extend(self.lost_geometries.iter().cloned());
        if gone.is_empty() && self.hold.is_none() {
            return Ok(None);
        }

        // The topic may have been handed over, or the deletions confirmed.
        let entry = self.deletions.topic_writer.enter().await?;
        let limit = self.deletions.limit;
        if self.hold.is_none() && is_within_limit(limit, gone.len() as u64, existing) {
            self.delete(list, &gone).await?;
            return Ok(None);
        }

        let hold = self.hold.get_or_insert_with(|| DeletionHold::new(existing));
        hold.update(gone);
        let due = hold.due(limit, entry.confirmed.as_deref());
        self.delete(list, &due).await?;
        let mut held = None;
        if let Some(hold) = &mut self.hold {
            hold.forget(&due);
            held = hold.summary().cloned();
        }

        if held != entry.held || entry.confirmed.is_some() {
            let storing = self.deletions.topic_writer.file.update(|stored| {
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
        let topic = self.job.connection.topic_name();
        Ok(self.hold.as_ref().map(|hold| hold.refusal(limit, topic)))
    }

    /// Sends the deletions of rows that are gone, and lets the next round send those that have lost their geometry.
    async fn delete(&mut self, list: &mut RowList, ids: &[String]) -> Result<(), Fault> {
        let (lost, gone): (Vec<_>, Vec<_>) = ids.iter().cloned().partition(|id| list.has(id));
        for batch in gone.chunks(BATCH) {
            self.deletions
                .delete(batch.to_vec(), &DeletionTally::default())
                .await?;
        }
        if !gone.is_empty() {
            let count = gone.len() as u64;
            self.expected_records += count;
            self.status.followed.deleted += count;
            tracing::info!(events = count, "published the deletions");
            let gone: HashSet<_> = gone.into_iter().collect();
            list.forget_gone(|id| gone.contains(id));
        }

        for id in lost {
            list.forget_mark(&id);
            self.lost_geometries.remove(&id);
            self.released_geometries.insert(id);
        }
        Ok(())
    }
}
