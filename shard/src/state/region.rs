//! The state of a region: the features that may meet some areas.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use geoclaim_common::{Envelope, Fault, envelope::Content, lock::FileLock};
use geoclaim_consumer::areas::AreaSet;

use super::{CurrentState, LookupScope, StateReader};
use crate::{
    base::worker::{StateProgress, Worker},
    datasets::ReleaseAhead,
    parts::{
        BodyDigests, FeatureRow, StateEntry,
        entry::{content_of, fold},
        near::{near_rows, reaches},
        sorted::{RowCursor, RowSorter, SortedRows},
    },
};

/// Features whose envelopes meet some areas. Their exact geometry may miss them. The rows of the
/// tail have no digests.
#[derive(Debug)]
pub struct Region {
    /// Reads the whole state, also beyond the areas.
    pub reader: StateReader,
    /// The scope that it was read with, and what the look-ups have added to it.
    pub(crate) scope: LookupScope,
    /// Stored size of the bodies of snapshot and tail whose envelopes miss the areas.
    pub(crate) far_bytes: u64,
    /// Those of the snapshot.
    old: SortedRows,
    /// What the tail changes. An id without a row has left.
    changed: SortedRows,
    /// The reader fetches parts of the index only when it needs them.
    _pin: Option<FileLock>,
}

impl Region {
    /// Reads the parts near the areas, and folds the tail onto them. The rows can lack the earlier
    /// events and versions of their features. Without areas, takes all features, also those without a geometry.
    pub async fn read(
        state: CurrentState,
        areas: Option<Arc<AreaSet>>,
        progress: &StateProgress,
    ) -> Result<Self, Fault> {
        let scope = LookupScope {
            omits_histories: true,
            ..LookupScope::default()
        };
        Self::read_with(state, areas, scope, progress).await
    }

    /// Does the same with the look-ups of a scope.
    pub(crate) async fn read_with(
        state: CurrentState,
        areas: Option<Arc<AreaSet>>,
        scope: LookupScope,
        progress: &StateProgress,
    ) -> Result<Self, Fault> {
        let (state, _pin) = state.pin().await?;
        let region = state
            .read(progress, move |state, worker| {
                Self::select(state, areas.as_ref(), scope.clone(), worker)
            })
            .await?;
        Ok(Self { _pin, ..region })
    }

    /// Reads the features near the areas from the snapshot and the tail; without areas, all. Also
    /// sums the sizes of the stored bodies that are far away, and so need no download.
    fn select(
        state: CurrentState,
        areas: Option<&Arc<AreaSet>>,
        mut scope: LookupScope,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        if let Some(ahead) = state.ahead.clone() {
            return Self::of_release(state, &*ahead, areas, worker);
        }
        // A damaged or deleted snapshot has been replaced by another one.
        if scope.checked.state != state.identity() {
            scope.checked = Default::default();
            scope.sure_since = None;
        }

        let tail_areas = areas.cloned();
        let mut far_in_snapshot = state.manifest.body_bytes;
        let far_in_tail = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&far_in_tail);
        let keeps = move |envelope: &Envelope| {
            let is_near = reaches(envelope, tail_areas.as_deref());
            if !is_near && let Content::Claim(claim) = &envelope.content {
                counter.fetch_add(claim.stored_length(), Ordering::Relaxed);
            }
            is_near
        };
        let is_wanted = |row: &mut FeatureRow| Ok(scope.includes(row));
        let reader = StateReader::open(state, BodyDigests::Skipped, keeps, is_wanted, worker)?;

        let state = &reader.state;
        let mut old = RowSorter::new(worker);
        let areas = areas.map(Arc::as_ref);
        near_rows(
            &state.snapshots,
            &state.manifest.parts,
            areas,
            worker,
            |row| {
                far_in_snapshot = far_in_snapshot.saturating_sub(row.body_bytes());
                if !scope.includes(&row) {
                    return Ok(());
                }
                let entry = state.adopt(row.entry);
                old.push(&FeatureRow { entry, ..row })
            },
        )?;
        let old = old.finish()?;

        worker.begin("changed features compared");
        let mut tail = reader.tail.from("")?;
        let mut old_rows = old.from("")?;
        let mut envelopes = reader.tail.from("")?;
        let mut changed = RowSorter::new(worker);
        let mut entering = RowSorter::new(worker);
        let mut parts = BTreeSet::new();
        let mut are_all_new = true;
        // The field arrives as a permission. From here on, it says whether a history was left out.
        let may_omit = std::mem::take(&mut scope.omits_histories);
        while let Some((id, records)) = tail.take_feature()? {
            worker.count()?;
            let before = old_rows.take_entries(&id)?.pop();
            if before.is_none() {
                let Some(first) = envelopes.find(&id, FeatureRow::has_envelope)? else {
                    continue;
                };
                let is_new = state.manifest.index.is_empty() || scope.is_new(&first.entry);
                if scope.leaves_out(&records) {
                    are_all_new &= is_new;
                    continue;
                }
                if !is_new
                    && may_omit
                    && records
                        .iter()
                        .all(|record| record.postdates(state.manifest.latest()))
                {
                    scope.omits_histories = true;
                } else if !is_new {
                    // The feature enters the region, unless the snapshot has a newer state elsewhere.
                    parts.insert(reader.range_of(&id));
                    entering.push(&first.entry.into())?;
                    continue;
                }
            }
            add_change(before, records, &mut envelopes, &mut changed)?;
        }

        are_all_new &= add_entering(&reader, &entering.finish()?, &parts, &mut changed, worker)?;
        if are_all_new && !scope.omits_histories {
            scope.checked.new_before = state.span.ends();
        }
        Ok(Self {
            reader,
            scope,
            far_bytes: far_in_snapshot.saturating_add(far_in_tail.load(Ordering::Relaxed)),
            old,
            changed: changed.finish()?,
            _pin: None,
        })
    }

    /// Takes the features from a release. Those that the topic has already keep their events.
    fn of_release(
        state: CurrentState,
        ahead: &dyn ReleaseAhead,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let reader = StateReader::of_digests(state, worker)?;
        let mut lookup = reader.lookup(worker);
        let mut rows = RowSorter::new(worker);

        ahead.each_row(areas, worker, &mut |mut row| {
            let mut envelope = Envelope::decode(&row.envelope)?;
            let content = content_of(&envelope);
            match lookup.entry(&envelope.feature_id)? {
                Some(entry) if entry.content == content => row.entry = entry,
                _ => row.entry.event_id = format!("release-{:016x}", content.unwrap_or(0)),
            }
            envelope.event_id.clone_from(&row.entry.event_id);
            row.envelope = envelope.encode().into();
            rows.push(&row)
        })?;

        drop(lookup);
        Ok(Self {
            old: rows.finish()?,
            changed: RowSorter::new(worker).finish()?,
            reader,
            scope: LookupScope::default(),
            far_bytes: 0,
            _pin: None,
        })
    }

    /// Returns the features in the order of their ids.
    pub(crate) fn rows(
        &self,
    ) -> Result<impl Iterator<Item = Result<FeatureRow, Fault>> + use<>, Fault> {
        let mut old = self.old.from("")?;
        let mut changed = self.changed.from("")?;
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
    pub fn each_row(
        &self,
        worker: &Worker,
        mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.rows()?
            .try_for_each(|row| visit(worker.count().and(row)?))
    }
}

/// Adds the changes of the features that need these parts of the index, which are fetched side by
/// side. Returns whether the snapshot has none of the features.
fn add_entering(
    reader: &StateReader,
    entering: &SortedRows,
    parts: &BTreeSet<usize>,
    changed: &mut RowSorter,
    worker: &Worker,
) -> Result<bool, Fault> {
    let mut entering = entering.from("")?;
    let mut tail = reader.tail.from("")?;
    let mut envelopes = reader.tail.from("")?;
    let mut are_all_new = true;

    for (part, entries) in parts.iter().zip(reader.state.index_parts(parts, worker)) {
        let entries = entries?;
        while let Some(id) = entering.row()?.map(|row| row.entry.feature_id)
            && reader.range_of(&id) == *part
        {
            entering.take()?;
            let index = entries.binary_search_by(|entry| entry.feature_id.cmp(&id));
            let before = index.ok().map(|index| entries[index].clone());
            are_all_new &= before.is_none();
            add_change(before, tail.take_entries(&id)?, &mut envelopes, changed)?;
        }
    }
    Ok(are_all_new)
}

/// Adds the last change of a feature, if one of its records in the tail wins.
fn add_change(
    before: Option<StateEntry>,
    records: Vec<StateEntry>,
    envelopes: &mut RowCursor,
    changed: &mut RowSorter,
) -> Result<(), Fault> {
    let Some(entry) = fold(before.as_ref(), records) else {
        return Ok(());
    };
    let id = entry.feature_id.clone();
    let row = envelopes
        .find(&id, |row| {
            row.has_envelope() && row.entry.is_same_record(&entry)
        })?
        .map(|row| FeatureRow { entry, ..row });
    changed.push_as(id.as_bytes(), row.as_ref())
}

#[cfg(all(test, feature = "gpkg"))]
mod tests {
    use geoclaim_common::stream::FileTopic;
    use geoclaim_consumer::sink::gpkg::rusqlite;

    use super::*;
    use crate::Connection;

    /// Returns a local topic whose tail has the feature "near" at longitude 1, and "far" at 50.
    async fn with_tail(folder: &std::path::Path) -> CurrentState {
        let topic = folder.join("features.topic");
        FileTopic::create(&topic).unwrap();
        std::fs::create_dir(folder.join("bodies")).unwrap();
        let connection = Connection::local(folder);
        connection.snapshot().await.unwrap();

        let file = rusqlite::Connection::open(topic).unwrap();
        // The last record is no envelope, because its body is not JSON.
        let records = [("near", 1, "1"), ("far", 50, "1"), ("near", 50, "x")];
        for (offset, (id, x, y)) in (0_i64..).zip(records) {
            let value = format!(
                r#"{{"feature_id":"{id}","event_id":"{offset}","bbox":[{x},1,{x},1],"geometry":{{"type":"Point","coordinates":[{x},{y}]}}}}"#
            );
            let insert = "INSERT INTO geoclaim_records VALUES (?, 1, ?, ?, '[]')";
            file.execute(insert, (offset, id.as_bytes(), value.as_bytes()))
                .unwrap();
        }

        let store = connection.readable_store().await.unwrap();
        CurrentState::find(&connection, &store).await.unwrap()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_region_of_some_features_sorts_no_other_row_of_the_tail_or_the_snapshot() {
        let folder = tempfile::tempdir().unwrap();
        let in_tail = with_tail(folder.path()).await;
        Connection::local(folder.path()).snapshot().await.unwrap();
        let in_snapshot = in_tail.again().await.unwrap();
        let progress = StateProgress::default();

        for (state, rows_in_tail) in [(in_tail, 1), (in_snapshot, 0)] {
            let scope = LookupScope {
                features: Some(Arc::new(["far".to_owned()].into())),
                ..LookupScope::default()
            };
            let region = Region::read_with(state, None, scope, &progress)
                .await
                .unwrap();

            let ids = region
                .rows()
                .unwrap()
                .map(|row| row.unwrap().entry.feature_id);
            assert_eq!(ids.collect::<Vec<_>>(), ["far"]);
            assert_eq!(region.reader.tail.all().unwrap().count(), rows_in_tail);
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_load_a_comparison_and_the_start_of_a_handler_digest_no_body_of_the_tail() {
        let folder = tempfile::tempdir().unwrap();
        let state = with_tail(folder.path()).await;
        let areas = Arc::new("0,0,4,4".parse::<AreaSet>().unwrap());
        let progress = StateProgress::default();
        // Loads and comparisons read a region.
        let region = Region::read(state.clone(), Some(areas), &progress)
            .await
            .unwrap();

        let check = move |worker: &Worker| {
            let rows = region.rows()?.collect::<Result<Vec<_>, _>>()?;
            assert_eq!(rows.len(), 1);
            assert_eq!(rows[0].entry.event_id, "0");

            let mut entries = region
                .reader
                .entries(worker)?
                .collect::<Result<Vec<_>, _>>()?;
            // A handler fills its histories like this.
            let add = |row: FeatureRow| {
                entries.push(row.entry);
                Ok(())
            };
            state.rows_in(&state.tail(), |_| true, worker, add)?;
            assert_eq!(entries.len(), 4);
            for entry in entries {
                assert_eq!((entry.content, entry.values), (Some(0), None));
            }

            let of_publisher = StateReader::of_digests(state, worker)?;
            let entry = of_publisher.lookup(worker).entry("near")?.unwrap();
            assert_eq!(
                entry.content,
                content_of(&Envelope::decode(&rows[0].envelope)?)
            );
            assert!(entry.values.is_some());
            Ok(())
        };
        Worker::run(&progress, check).await.unwrap();
    }
}
