//! Stores the bodies and the parts of a release from the rows of its input.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_producer::{publish::table::TableReader, put::Putter};
use tokio::task::JoinSet;

use super::{
    bodies::BodyUploads,
    compare::{InputComparison, is_equal},
    input::Input,
};
use crate::state::{
    Delta, FeatureRow, RowSorter, SortedRows, TRANSFERS, Worker, difference,
    release::{Base, BaseWriter, ChangeSet, Release, ReleaseFiles, SetWriter, departure},
};

/// Most change sets in a manifest, and so after a base.
const SETS: usize = 32;

/// Files of a release.
pub(super) struct Stored {
    pub(super) base: Base,
    pub(super) changes: Vec<ChangeSet>,
    pub(super) bytes: u64,
    /// The changes for a topic. A deletion has no content.
    pub(super) events: SortedRows,
}

/// Writer of one release.
pub(super) struct ReleaseWriter<'a> {
    pub(super) files: &'a ReleaseFiles,
    pub(super) reader: &'a Arc<TableReader>,
    pub(super) putter: Arc<Putter>,
    pub(super) input: &'a Input,
    /// See [`Input::placed`].
    pub(super) placed: Option<SetWriter>,
    pub(super) number: u64,
    /// The release that the input was compared with.
    pub(super) parent: Option<&'a Release>,
    pub(super) needs_base: bool,
    pub(super) has_topic: bool,
    pub(super) worker: &'a Worker,
}

/// The lists that a release needs.
struct RowLists<'w> {
    base: Option<BaseWriter<'w>>,
    set: Option<SetWriter>,
    events: RowSorter,
}

/// Which lists get a row, apart from the base.
#[derive(Clone, Copy)]
struct RowRoles {
    is_in_set: bool,
    is_event: bool,
}

impl RowLists<'_> {
    /// Adds a row with its final envelope, in any order.
    fn push(&mut self, row: &FeatureRow, roles: RowRoles) -> Result<(), Fault> {
        if let Some(set) = self.set.as_mut().filter(|_| roles.is_in_set) {
            set.push(row)?;
        }
        if roles.is_event {
            self.events.push(row)?;
        }
        self.base.iter_mut().try_for_each(|base| base.place(row))
    }
}

impl ReleaseWriter<'_> {
    pub(super) fn write(mut self, comparison: &InputComparison) -> Result<Stored, Fault> {
        let (worker, features, changes) = (
            self.worker,
            comparison.tally.features,
            comparison.counts.sum(),
        );
        // With more changes, a copy reads its whole region for little more, and the set is saved.
        let parent = self.parent.filter(|_| 2 * changes <= features);
        let stays = parent.filter(|parent| {
            let sets = parent.since_base();
            !self.needs_base
                && sets.len() < SETS
                && 4 * (changes + sets.iter().map(|it| it.rows).sum::<u64>()) <= features
        });
        let placed = self.placed.take().unwrap_or_else(|| SetWriter::new(worker));
        let base = stays
            .is_none()
            .then(|| BaseWriter::new(self.files, features, placed, worker));
        let mut lists = RowLists {
            base,
            set: parent.map(|_| SetWriter::new(worker)),
            events: RowSorter::new(worker),
        };
        let mut bytes = self.distribute(comparison, &mut lists)?;
        let RowLists { base, set, events } = lists;
        let mut changes = Vec::new();
        if let Some((set, parent)) = set.zip(parent) {
            let (set, set_bytes) = set.finish(self.files, parent, worker)?;
            changes.extend_from_slice(
                &parent.changes[parent.changes.len().saturating_sub(SETS - 1)..],
            );
            changes.push(set);
            bytes += set_bytes;
        }
        let (base, base_bytes) = match (base, stays) {
            (None, Some(parent)) => (parent.base.clone(), 0),
            (base, _) => base
                .unwrap_or_else(|| BaseWriter::new(self.files, 0, SetWriter::new(worker), worker))
                .finish(self.files, self.number)?,
        };
        Ok(Stored {
            base,
            changes,
            bytes: bytes + base_bytes,
            events: events.finish()?,
        })
    }

    /// Adds the rows to their lists, and stores their bodies. Returns the bytes that it has written.
    fn distribute(
        &self,
        comparison: &InputComparison,
        lists: &mut RowLists<'_>,
    ) -> Result<u64, Fault> {
        let (worker, has_base) = (self.worker, lists.base.is_some());
        let rows = self.rows(has_base)?;
        let mut uploads = BodyUploads {
            reader: Arc::clone(self.reader),
            putter: Arc::clone(&self.putter),
            overwritten: self.needs_base.then(|| self.files.0.store.clone()),
            running: JoinSet::new(),
            bytes: 0,
        };
        worker.begin("features prepared");
        worker.count_to(if has_base {
            comparison.tally.features
        } else {
            0
        });
        for delta in difference(comparison.earlier.all()?, |it| &it.entry.feature_id, rows) {
            let (mut row, old) = match worker.count().and(delta)? {
                Delta::Wanted(row, old) => (row, old),
                Delta::Unwanted(old) => {
                    let roles = RowRoles {
                        is_in_set: true,
                        is_event: self.has_topic,
                    };
                    lists.push(&departure(old), roles)?;
                    continue;
                }
            };
            let is_change = match &old {
                Some(old) => !is_equal(&old.entry, &row.entry),
                None => self.parent.is_none(),
            };
            // Other bytes for the same values wait for the next base, which has those of its input.
            if !is_change && !has_base {
                continue;
            }
            let roles = RowRoles {
                is_in_set: old.is_some(),
                is_event: is_change && self.has_topic,
            };
            if let Some(set) = &mut lists.set
                && let Some(old) =
                    old.filter(|it| it.entry.content.is_some() && it.bbox != row.bbox)
            {
                set.push(&departure(old))?;
            }
            lists
                .base
                .iter_mut()
                .try_for_each(|base| base.index(&mut row))?;
            if let Some(row) = uploads.start(row, roles, self.input, worker)? {
                lists.push(&row, roles)?;
            } else if let Some((row, roles)) = uploads.take(TRANSFERS - 1, worker)? {
                lists.push(&row, roles)?;
            }
        }
        while let Some((row, roles)) = uploads.take(0, worker)? {
            lists.push(&row, roles)?;
        }
        Ok(uploads.bytes)
    }

    /// Returns the rows of the input by their ids. If `all` are needed, the recognised ones come from the
    /// parts of the release before.
    fn rows(
        &self,
        all: bool,
    ) -> Result<impl Iterator<Item = Result<FeatureRow, Fault>> + use<>, Fault> {
        let known = self.input.known.clone();
        let held = self.parent.filter(|_| all && known.is_some());
        let held = held.map(|it| self.files.region(it, None, self.worker)?.present());
        let held = held.transpose()?.into_iter().flatten();
        let of_input = move |delta| match delta {
            Delta::Wanted(row, _) => Some(row),
            Delta::<FeatureRow>::Unwanted(mut held) => {
                held.entry.position.offset = 0;
                (known.as_ref()?.times_met(&held) > 0).then_some(held)
            }
        };
        let both = difference(held, |it| &it.entry.feature_id, self.input.rows.all()?);
        Ok(both.filter_map(move |delta| delta.map(&of_input).transpose()))
    }
}
