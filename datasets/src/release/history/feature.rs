//! Follows one feature through the releases of a table, and reads only the parts that can have it.
//!
//! An index gives its digest and its box in a new base. A change set that changes or deletes it has
//! a row at its old box. Only a feature that is absent or has moved can be in any part of a set.

use geoclaim_common::{Fault, FaultKind};
use geoclaim_shard::plumbing::{PartFile, TRANSFERS, Worker};
use geoclaim_table::Rows;

use crate::release::{
    ChangeSet, Release, ReleaseFiles, ReleasedTable,
    format::{
        bbox::{edges_of, joined},
        manifest::ReleaseCounts,
    },
    scan::id_filter::IdFilter,
    store::prefetch::download_to_cache,
};

/// Most bytes of parts that are fetched before it is certain that they are needed.
const AHEAD_BYTES: u64 = 8 << 20;

/// The files that lead to a table of a release from that of the release before.
struct ReleaseStep<'r> {
    number: u64,
    table: &'r ReleasedTable,
    has_new_base: bool,
    sets: &'r [ChangeSet],
}

impl<'r> ReleaseStep<'r> {
    /// Returns `None` if the release lacks the table.
    fn to(release: &'r Release, name: &str, before: Option<&Release>) -> Option<Self> {
        let table = release.table(name)?;
        let later_sets = before
            .and_then(|before| before.table(name))
            .filter(|earlier| earlier.base == table.base)
            .and_then(|earlier| table.since_base().strip_prefix(earlier.since_base()));
        Some(Self {
            number: release.number,
            table,
            has_new_base: later_sets.is_none(),
            sets: later_sets.unwrap_or(table.since_base()),
        })
    }

    /// Returns whether a set can have changes of some kind. Only the last set has known counts.
    fn may_have(&self, set: &ChangeSet, count: impl Fn(ReleaseCounts) -> u64) -> bool {
        set.number != self.number || count(self.table.counts) > 0
    }

    /// Returns whether a set can concern a feature that has this row before it.
    fn may_concern(&self, set: &ChangeSet, row: Option<&Rows>) -> bool {
        match row {
            Some(_) => self.may_have(set, |counts| counts.changed + counts.deleted),
            None => self.may_have(set, |counts| counts.added),
        }
    }

    /// Splits the parts of a change set into those that can have a row at the previous box of the
    /// feature, and the rest.
    fn split(&self, parts: Vec<PartFile>, row: Option<&Rows>) -> (Vec<PartFile>, Vec<PartFile>) {
        match row {
            Some(row) if !self.table.is_format_1 => {
                let filter = IdFilter::of(row);
                parts.into_iter().partition(|part| filter.may_be_in(part))
            }
            _ => (parts, Vec::new()),
        }
    }
}

/// A feature in one release.
#[derive(Clone)]
pub(crate) struct RowVersion<'r> {
    pub(crate) table: &'r ReleasedTable,
    /// Its only row. A large geometry stays a claim.
    pub(crate) row: Rows,
}

impl RowVersion<'_> {
    /// Returns whether it has the digest of a row of a table. Each format has its own digests.
    pub(crate) fn has_digest_of(&self, table: &ReleasedTable, row: &Rows) -> bool {
        self.table.has_format_of(table) && self.row.digest(0) == row.digest(0)
    }
}

/// Reader of one feature.
pub(crate) struct VersionReader<'a> {
    pub(crate) files: &'a ReleaseFiles,
    pub(crate) id: &'a str,
    pub(crate) worker: &'a Worker,
}

impl VersionReader<'_> {
    /// Calls `visit` for each release, the oldest first, with the version of the feature in
    /// `table`, or with `None` if the release lacks it.
    pub(crate) fn follow<'r>(
        &self,
        releases: &'r [Release],
        table: &str,
        mut visit: impl FnMut(&'r Release, Option<&RowVersion<'r>>),
    ) -> Result<(), Fault> {
        let earlier = std::iter::once(None).chain(releases.iter().map(Some));
        let steps: Vec<_> = releases
            .iter()
            .zip(earlier)
            .map(|(release, before)| ReleaseStep::to(release, table, before))
            .collect();

        let mut version: Option<RowVersion<'r>> = None;
        for (index, (release, step)) in releases.iter().zip(&steps).enumerate() {
            self.worker.count()?;
            // The first step finds the box of the feature, so prefetching starts at the second.
            if index % TRANSFERS == 1 {
                let next = &steps[index..steps.len().min(index + TRANSFERS)];
                let row = version.as_ref().map(|version| &version.row);
                self.worker.wait(self.prefetch(next, row))?;
            }
            version = match step {
                Some(step) => self.apply_step(step, version)?,
                None => None,
            };
            visit(release, version.as_ref());
        }
        Ok(())
    }

    /// Returns the feature after one release step, given its version `before`; `None` if it is
    /// absent.
    fn apply_step<'r>(
        &self,
        step: &ReleaseStep<'r>,
        before: Option<RowVersion<'r>>,
    ) -> Result<Option<RowVersion<'r>>, Fault> {
        let table = step.table;
        let mut row = before.as_ref().map(|before| before.row.clone());
        if step.has_new_base {
            row = self.find_in_base(table, before.as_ref())?;
        }
        for set in step.sets {
            row = self.apply_change_set(step, set, row)?;
        }
        let Some(mut row) = row else {
            return Ok(None);
        };

        // In format 1, the values of a large feature are in its body, which is fetched only if the
        // feature has changed.
        if table.has_values_in_bodies() && row.claim(0).is_some() {
            row = match before.filter(|before| before.has_digest_of(table, &row)) {
                Some(known) => known.row,
                None => self.files.with_body(table, &row, self.worker)?,
            };
        }
        Ok(Some(RowVersion { table, row }))
    }

    /// Looks the feature up in the base of a table. If the index shows that it is unchanged, the
    /// row of `before` is reused, and no data part is read.
    fn find_in_base(
        &self,
        table: &ReleasedTable,
        before: Option<&RowVersion<'_>>,
    ) -> Result<Option<Rows>, Fault> {
        if !table.has_row_index() {
            return self.find_in_base_parts(table, before.map(|before| &before.row));
        }

        let index = self.parts(&table.base.index)?;
        let Some(indexed) =
            self.find_in_parts(table, self.index_part(index).into_iter().collect())?
        else {
            return Ok(None);
        };
        if let Some(before) = before
            && before.has_digest_of(table, &indexed)
            && before.row.bbox(0) == indexed.bbox(0)
            && before.row.columns == table.columns()
        {
            return Ok(Some(before.row.clone()));
        }

        let row = self.find_in_base_parts(table, Some(&indexed))?;
        row.map(Some).ok_or_else(|| {
            let detail = message!(
                "cannot read the feature {:?}: the index of release {} has it, but no part does; hint: let the publisher push all features again",
                self.id, table.base.number
            );
            Fault::new(FaultKind::Corrupt, detail)
        })
    }

    /// Searches the parts of the base for the feature: first those whose boxes contain that of
    /// `hint`, one by one, and then all others.
    fn find_in_base_parts(
        &self,
        table: &ReleasedTable,
        hint: Option<&Rows>,
    ) -> Result<Option<Rows>, Fault> {
        let parts = self.parts(&table.base.parts)?;
        let (mut around, others): (Vec<_>, Vec<_>) = parts
            .into_iter()
            .partition(|part| hint.is_some_and(|row| surrounds(part, row)));
        // Most features are small, and so are the boxes of their parts.
        around.sort_by(|one, other| box_area(one).total_cmp(&box_area(other)));

        for part in around {
            if let Some(row) = self.find_in_parts(table, vec![part])? {
                return Ok(Some(row));
            }
        }
        self.find_in_parts(table, others)
    }

    /// Applies one change set to the row `before`. Returns the row of the feature afterwards;
    /// `None` if it is absent.
    fn apply_change_set(
        &self,
        step: &ReleaseStep<'_>,
        set: &ChangeSet,
        before: Option<Rows>,
    ) -> Result<Option<Rows>, Fault> {
        if !step.may_concern(set, before.as_ref()) {
            return Ok(before);
        }
        let (near, far) = step.split(self.parts(&set.parts)?, before.as_ref());
        let Some(row) = self.find_in_parts(step.table, near)? else {
            return Ok(before);
        };
        if row.digest(0).is_some() {
            return Ok(Some(row));
        }

        // A tombstone at the old box: the feature has moved or is deleted.
        if !step.may_have(set, |counts| counts.changed) {
            return Ok(None);
        }
        let moved = self.find_in_parts(step.table, far)?;
        Ok(moved.filter(|row| row.digest(0).is_some()))
    }

    /// Returns the row of the feature in some parts, or else its tombstone, if they have either.
    fn find_in_parts(
        &self,
        table: &ReleasedTable,
        parts: Vec<PartFile>,
    ) -> Result<Option<Rows>, Fault> {
        self.files.scan(table, self.worker).find(self.id, parts)
    }

    fn parts(&self, list: &str) -> Result<Vec<PartFile>, Fault> {
        self.worker.wait(self.files.parts(list))
    }

    fn index_part(&self, index: Vec<PartFile>) -> Option<PartFile> {
        index
            .into_iter()
            .rfind(|part| part.first_id.as_deref() <= Some(self.id))
    }

    /// Prefetches the lists and parts that `steps` will read if the feature keeps the box of `row`.
    /// That only saves round trips: a missing file is reported by the later read.
    async fn prefetch(
        &self,
        steps: &[Option<ReleaseStep<'_>>],
        row: Option<&Rows>,
    ) -> Result<(), Fault> {
        let files = self.files;
        // Drop what was prefetched for the previous steps.
        files.0.fetched.retain(|_| false);

        // Each list, with its step unless it is an index.
        let mut lists = Vec::new();
        for step in steps.iter().flatten() {
            if step.has_new_base && step.table.has_row_index() {
                lists.push((&step.table.base.index, None));
            }
            let sets = step.sets.iter().filter(|set| step.may_concern(set, row));
            lists.extend(sets.map(|set| (&set.parts, Some(step))));
        }
        let texts = lists
            .iter()
            .map(|(list, _)| async move { (list.to_string(), files.text(list).await) });
        download_to_cache(files, texts.collect(), u64::MAX).await?;

        let mut ahead = Vec::new();
        for (list, step) in lists {
            let text = files.0.fetched.get(list).unwrap_or_default();
            let parts: Vec<PartFile> = serde_json::from_slice(&text).unwrap_or_default();
            match step {
                None => ahead.extend(self.index_part(parts)),
                // Once an absent feature is found, the later sets are not read whole.
                Some(_) if row.is_none() && parts.len() > 1 => {}
                Some(step) => ahead.extend(step.split(parts, row).0),
            }
        }

        let mut bytes = 0_u64;
        ahead.retain(|part| {
            bytes = bytes.saturating_add(part.bytes);
            // A release names its parts by digest, so an entry with a key is not prefetched.
            part.key.is_empty() && bytes <= AHEAD_BYTES
        });
        let parts = ahead
            .iter()
            .map(|part| async move { (part.sha256.clone(), files.0.verified_part(part).await) });
        download_to_cache(files, parts.collect(), u64::MAX).await
    }
}

/// Returns whether the box of a part contains that of a single row, or whether both lack one.
fn surrounds(part: &PartFile, row: &Rows) -> bool {
    match edges_of(row, 0) {
        None => part.bbox.is_none(),
        edges => joined(part.bbox, edges) == part.bbox,
    }
}

fn box_area(part: &PartFile) -> f64 {
    part.bbox.map_or(0.0, |[west, south, east, north]| {
        (east - west) * (north - south)
    })
}
