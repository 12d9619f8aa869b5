//! Finds the features that a consumer group may have in its areas, without a list of its own.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

use geoclaim_common::{Fault, Spool, order::may_be_known, telemetry};
use geoclaim_consumer::{
    areas::AreaSet,
    sink::{Change, Effect, Features},
};

use super::{histories::Histories, note::GroupOffsets, trail::GroupTrail};
use crate::{
    Connection, StateProgress,
    copy::CopyContext,
    state::{CurrentState, Region, StateReader, Worker},
};

/// Ids of some features; `None` for all.
type FeatureIds = Option<HashSet<Box<str>>>;

/// Features that a group may have had, and has not seen leave.
#[derive(Debug)]
pub(crate) struct HeldFeatures {
    connection: Connection,
    areas: Arc<AreaSet>,
    /// `None` if the topic has lost events, so that the group may have any feature.
    ids: FeatureIds,
    histories: Histories,
    /// State at the last refresh, which also knows the features outside the areas.
    state: Option<Arc<StateReader>>,
    pub(super) topic_id: String,
    /// Place of the temporary files of the job.
    pub(super) spool: Spool,
    pub(crate) trail: GroupTrail,
    /// Offsets of the group at the last refresh.
    offsets: Option<GroupOffsets>,
    /// Number of refreshes that have read the state.
    refreshes: u64,
}

impl HeldFeatures {
    pub(super) fn new(connection: Connection, group: &str, areas: Arc<AreaSet>) -> Self {
        Self {
            trail: GroupTrail::new(connection.clone(), group),
            connection,
            areas,
            ids: Some(HashSet::new()),
            histories: Histories::default(),
            state: None,
            topic_id: String::new(),
            spool: Spool::default(),
            offsets: None,
            refreshes: 0,
        }
    }

    /// Looks up the features that are new to the job, if the state may know more of them.
    pub(super) async fn recall(&mut self, batch: &[Change]) {
        let Some(state) = self.state.clone() else {
            return;
        };
        let is_unsure = |it: &&Change| {
            let is_new = it.state().is_some() && !self.histories.has(&it.feature_id);
            is_new && may_be_known(it.version, it.occurred_at, Some(state.latest))
        };
        let ids = BTreeSet::from_iter(
            batch
                .iter()
                .filter(is_unsure)
                .map(|it| it.feature_id.clone()),
        );
        if ids.is_empty() {
            return;
        }
        let find = move |worker: &Worker| {
            let mut lookup = state.lookup(worker);
            ids.iter()
                .map(|id| lookup.entry(id))
                .collect::<Result<Vec<_>, _>>()
        };
        match Worker::run(&StateProgress::default(), find).await {
            Ok(entries) => entries
                .iter()
                .flatten()
                .for_each(|it| self.histories.learn(it)),
            // A job can run for longer than its snapshot is kept.
            Err(fault) => {
                telemetry::minor_failure("look up features in the state", &fault);
                self.state = None;
            }
        }
    }

    /// Returns the effect of each change. A feature can leave only if the caller may have it.
    pub(super) fn effects(&mut self, batch: &[Change]) -> Vec<Effect> {
        let effect = |change: &Change| {
            let (id, is_upsert) = (change.feature_id.as_str(), change.state().is_some());
            // The caller can have a feature without a commit, also from before a crash.
            if let Some(ids) = self.ids.as_mut().filter(|_| is_upsert) {
                ids.insert(id.into());
            }
            match self.histories.accept(change) {
                false => Effect::Stale,
                true if is_upsert => Effect::Applied,
                true if self.ids.as_ref().is_none_or(|ids| ids.contains(id)) => Effect::Left,
                true => Effect::NotStored,
            }
        };
        batch.iter().map(effect).collect()
    }

    /// Begins a run of the job. Refuses a group that cannot continue.
    pub(crate) async fn begin(
        &mut self,
        context: &CopyContext,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        self.trail.begin_changes(context, now).await?;
        self.topic_id.clone_from(&now.span.id);
        self.spool.clone_from(context.progress.spool());
        // Other members of the group can have passed on features since the last run.
        match self.offsets {
            Some(_) => self.refresh().await,
            None => Ok(()),
        }
    }

    /// Forgets the features whose removal the caller has committed.
    pub(super) fn forget(&mut self, removed: &[String]) {
        let Some(ids) = &mut self.ids else { return };
        for id in removed {
            ids.remove(id.as_str());
        }
    }

    /// Returns all features if a refresh has followed the call that returned `cursor`.
    pub(super) async fn since(&mut self, cursor: u64) -> Result<Features, Fault> {
        if self.offsets.is_none() {
            self.refresh().await?;
        }
        let mut features = Features::since(self.refreshes);
        match &self.ids {
            _ if cursor >= self.refreshes => {}
            Some(ids) => ids.iter().for_each(|id| features.add(id)),
            None => return Ok(features.partial()),
        }
        Ok(features)
    }

    /// Adds the features that the areas had at the committed offsets of the group.
    pub(super) async fn refresh(&mut self) -> Result<(), Fault> {
        let offsets = self.trail.group_offsets().await?;
        if self.offsets.as_ref() != Some(&offsets) {
            let (found, histories, state) = self.at(&offsets).await?;
            self.histories.merge(histories);
            self.state = state.map(Arc::new);
            self.ids = found.zip(self.ids.take()).map(|(mut found, ids)| {
                found.extend(ids);
                found
            });
            (self.offsets, self.refreshes) = (Some(offsets), self.refreshes + 1);
        }
        Ok(())
    }

    /// Returns the features near the areas before these offsets, and perhaps others. Also returns their
    /// histories, and the state that has them.
    async fn at(
        &self,
        offsets: &GroupOffsets,
    ) -> Result<(FeatureIds, Histories, Option<StateReader>), Fault> {
        let store = self.connection.readable_store().await?;
        let now = CurrentState::find(&self.connection, &store).await?;
        let progress = StateProgress::default().in_spool(&self.spool);
        let note = self.trail.note.as_ref();
        let is_new = offsets.values().all(|next| *next == 0);
        let is_first_run = note.is_some_and(|note| note.is_first_run);
        let earlier = match is_new {
            true if !now.needs_snapshot() => {
                return Ok((Some(HashSet::new()), Histories::default(), None));
            }
            true if is_first_run => {
                let state = now.read(&progress, StateReader::of_entries).await?;
                return Ok((Some(HashSet::new()), Histories::default(), Some(state)));
            }
            // A new group begins with the snapshot, and can have had a part of it before a crash.
            true => now.before(&now.manifest.offsets).await?,
            false => now.before(offsets).await?,
        };
        let wanted = earlier.as_ref().map(|state| state.span.clone());
        let region =
            Region::read(earlier.unwrap_or(now), Arc::clone(&self.areas), &progress).await?;
        let (state, is_complete) = (&region.reader.state, region.reader.is_complete());
        let doubtful_from = match is_new {
            _ if !is_complete => None,
            true => note.and_then(|note| note.replaced_from(state)),
            // The reader takes a later state if the wanted one was deleted meanwhile.
            false => (Some(&state.span) != wanted.as_ref()).then(|| offsets.clone()),
        };
        // The state no longer has such a feature, although the log can still have its deletion.
        let has_forgotten = doubtful_from
            .as_ref()
            .is_some_and(|offsets| state.has_forgotten_since(offsets));
        Worker::run(&progress, move |worker| {
            let (mut ids, mut histories) = (HashSet::new(), Histories::default());
            region.each_row(worker, |row| {
                histories.learn(&row.entry);
                ids.insert(row.entry.feature_id.into());
                Ok(())
            })?;
            if let Some(offsets) = doubtful_from {
                // Each feature that has changed since can have been in the areas.
                for entry in region.reader.entries(worker)? {
                    let entry = entry?;
                    let next = offsets.get(&entry.position.partition);
                    if entry.position.offset >= next.copied().unwrap_or(0) {
                        ids.insert(entry.feature_id.into());
                    }
                }
            }
            let ids = (is_complete && !has_forgotten).then_some(ids);
            Ok((ids, histories, Some(region.reader)))
        })
        .await
    }
}
