//! The state of a region: the features that may meet some areas.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, lock::FileLock};
use geoclaim_consumer::areas::AreaSet;

use super::{CurrentState, StateReader};
use crate::{
    base::worker::{StateProgress, Worker},
    parts::{
        FeatureRow,
        entry::{content_of, fold},
        near::{near_rows, reaches},
        sorted::{RowSorter, SortedRows},
    },
    release::{EnvelopeMaker, ReleaseAhead},
};

/// Features whose envelopes meet some areas. Their exact geometry may miss them.
#[derive(Debug)]
pub(crate) struct Region {
    pub(crate) reader: StateReader,
    /// Those of the snapshot.
    old: SortedRows,
    /// What the tail changes. An id without a row has left.
    changed: SortedRows,
    /// The reader fetches parts of the index only when it needs them.
    _pin: Option<FileLock>,
}

impl Region {
    /// Reads the parts near the areas, and folds the tail onto them.
    pub(crate) async fn read(
        state: CurrentState,
        areas: Arc<AreaSet>,
        progress: &StateProgress,
    ) -> Result<Self, Fault> {
        Self::read_within(state, Some(areas), progress).await
    }

    /// Does the same. Without areas, takes all features, also those without a place.
    pub(crate) async fn read_within(
        state: CurrentState,
        areas: Option<Arc<AreaSet>>,
        progress: &StateProgress,
    ) -> Result<Self, Fault> {
        let (state, _pin) = state.pin().await?;
        let select = move |state, worker: &_| Self::select(state, areas.as_ref(), worker);
        let region = state.read(progress, select).await?;
        Ok(Self { _pin, ..region })
    }

    fn select(
        state: CurrentState,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        if let Some(ahead) = state.ahead.clone() {
            return Self::of_release(state, &ahead, areas, worker);
        }
        let of_tail = areas.cloned();
        let keeps = move |envelope: &Envelope| reaches(envelope, of_tail.as_deref());
        let reader = StateReader::open(state, keeps, worker)?;
        let (state, mut old) = (&reader.state, RowSorter::new(worker));
        let areas = areas.map(Arc::as_ref);
        near_rows(
            &state.snapshots,
            &state.manifest.parts,
            areas,
            worker,
            |row| {
                let entry = state.adopt(row.entry);
                old.push(&FeatureRow { entry, ..row })
            },
        )?;
        let old = old.finish()?;
        worker.begin("changed features compared");
        let (mut tail, mut olds) = (reader.tail.from("")?, old.from("")?);
        let (mut envelopes, mut changed) = (reader.tail.from("")?, RowSorter::new(worker));
        let mut lookup = reader.lookup(worker);
        while let Some((id, records)) = tail.take_feature()? {
            worker.count()?;
            let before = match olds.take_entries(&id)?.pop() {
                Some(before) => Some(before),
                None if envelopes.find(&id, FeatureRow::has_envelope)?.is_none() => continue,
                // The feature enters the region, unless the snapshot has a newer state elsewhere.
                None => lookup.in_snapshot(&id)?,
            };
            if let Some(entry) = fold(before.as_ref(), records) {
                let is_last =
                    |row: &FeatureRow| row.has_envelope() && row.entry.is_same_record(&entry);
                let row = envelopes
                    .find(&id, is_last)?
                    .map(|row| FeatureRow { entry, ..row });
                changed.push_as(id.as_bytes(), row.as_ref())?;
            }
        }
        drop(lookup);
        Ok(Self {
            reader,
            old,
            changed: changed.finish()?,
            _pin: None,
        })
    }

    /// Takes the features from a release. Those that the topic has already keep their events.
    fn of_release(
        state: CurrentState,
        ahead: &ReleaseAhead,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let reader = StateReader::of_entries(state, worker)?;
        let (mut lookup, mut rows) = (reader.lookup(worker), RowSorter::new(worker));
        // A consumer cannot store a body, so each feature is inline.
        let settings = geoclaim_producer::PublishSettings {
            inline_limit_bytes: usize::MAX,
            ..Default::default()
        };
        let maker = EnvelopeMaker {
            table: Arc::new(ahead.release.first_table().clone()),
            store: Arc::clone(&ahead.files.0.store),
            settings,
            bodies: None,
        };
        for row in maker.of_region(&ahead.files, areas, &mut Default::default(), worker)? {
            let mut row = row?;
            let mut envelope = Envelope::decode(&row.envelope)?;
            let content = content_of(&envelope);
            match lookup
                .entry(&envelope.feature_id)?
                .filter(|it| it.content == content)
            {
                Some(entry) => row.entry = entry,
                None => row.entry.event_id = format!("release-{:016x}", content.unwrap_or(0)),
            }
            envelope.event_id.clone_from(&row.entry.event_id);
            row.envelope = envelope.encode().into();
            rows.push(&row)?;
        }
        drop(lookup);
        Ok(Self {
            old: rows.finish()?,
            changed: RowSorter::new(worker).finish()?,
            reader,
            _pin: None,
        })
    }

    /// Returns the features in the order of their ids.
    pub(crate) fn rows(
        &self,
    ) -> Result<impl Iterator<Item = Result<FeatureRow, Fault>> + use<>, Fault> {
        let (mut old, mut changed) = (self.old.from("")?, self.changed.from("")?);
        let mut next = move || loop {
            let row = match (old.key(), changed.key()) {
                (None, None) => return Ok(None),
                (Some(id), other) if other.is_none_or(|other| id < other) => old.take()?,
                (id, other) if id == other => old.take().and(changed.take())?,
                _ => changed.take()?,
            };
            if row.is_some() {
                return Ok(row);
            }
        };
        Ok(std::iter::from_fn(move || next().transpose()))
    }

    /// Passes each feature to `visit`, in the order of the ids.
    pub(crate) fn each_row(
        &self,
        worker: &Worker,
        mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.rows()?
            .try_for_each(|row| visit(worker.count().and(row)?))
    }
}
