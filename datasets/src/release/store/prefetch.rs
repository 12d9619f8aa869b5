//! Downloads the files of several tables at once, for a job that works on one table after the other.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_shard::plumbing::{PartFile, TRANSFERS, is_part_near};

use super::files::ReleaseFiles;
use crate::release::{ChangeSet, ReleasedTable};

/// Most bytes of parts that are kept for later.
const AHEAD_BYTES: u64 = 8 << 20;

/// Most bytes of lists and descriptions that are kept for later.
const TEXT_BYTES: u64 = 8 << 20;

/// Maximum number of lists, and of parts, that are fetched at once for a job that is sure to read them.
const AHEAD_FILES: usize = 8 * TRANSFERS;

/// The files that a job is going to read of one table.
#[derive(Debug, Default)]
pub(crate) struct PrefetchPlan {
    /// Lists whose parts it reads, as far as these intersect the areas.
    lists: Vec<String>,
    areas: Option<Arc<AreaSet>>,
    /// Other JSON files.
    texts: Vec<String>,
}

impl PrefetchPlan {
    pub(crate) fn of_changes(sets: &[ChangeSet], areas: Option<Arc<AreaSet>>) -> Self {
        Self {
            lists: sets.iter().map(|set| set.parts.clone()).collect(),
            areas,
            texts: Vec::new(),
        }
    }

    pub(crate) fn of_region(table: &ReleasedTable, areas: Option<Arc<AreaSet>>) -> Self {
        let mut plan = Self::of_changes(table.since_base(), areas);
        plan.lists.push(table.base.parts.clone());
        plan
    }

    /// Returns the plan of a push that compares its rows with a table, and weighs its base.
    pub(crate) fn of_comparison(table: &ReleasedTable) -> Self {
        if !table.has_row_index() {
            return Self::default();
        }
        let mut plan = Self::of_changes(table.since_base(), None);
        plan.lists.push(table.base.index.clone());
        plan.texts.push(table.base.parts.clone());
        plan
    }

    pub(crate) fn add_description(&mut self, table: &ReleasedTable) {
        self.texts.extend(table.description.clone());
    }
}

/// Runs downloads, each of which gives a digest and its verified file. Ends early if the fetched
/// files exceed `max_bytes`.
pub(crate) async fn download_to_cache(
    files: &ReleaseFiles,
    downloads: Vec<impl Future<Output = (String, Result<Bytes, Fault>)>>,
    max_bytes: u64,
) -> Result<(), Fault> {
    let mut downloads = stream::iter(downloads).buffer_unordered(TRANSFERS);
    let fetched = &files.0.fetched;
    let mut bytes = fetched.bytes();
    while let Some((digest, file)) = downloads.next().await {
        match file {
            Ok(_) if fetched.get(&digest).is_some() => {}
            Ok(file) => {
                bytes += file.len() as u64;
                fetched.add(digest, file);
            }
            // The reader would wait as long for the same failure.
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            // The reader requests the file again, and reports the failure.
            Err(_) => {}
        }
        if bytes > max_bytes {
            break;
        }
    }
    Ok(())
}

/// Fetches the lists of the next tables at once, and then the parts of as many as fit in memory.
///
/// It only saves round trips: a file that it cannot get is left to its reader, which reports why.
pub(crate) struct Prefetcher {
    files: ReleaseFiles,
    tables: Vec<PrefetchPlan>,
    /// Maximum number of lists, and of parts, that it fetches at once for several tables.
    max_files: usize,
    /// Index of the first table that it has not prepared.
    next: usize,
    /// Digests of the parts that it has fetched last.
    parts: BTreeSet<String>,
}

impl Prefetcher {
    /// `files` and its clones then find what it fetches.
    pub(crate) fn new(files: &ReleaseFiles, tables: Vec<PrefetchPlan>) -> Self {
        Self {
            files: files.clone(),
            tables,
            max_files: AHEAD_FILES,
            next: 0,
            parts: BTreeSet::new(),
        }
    }

    /// Creates a prefetcher for a job that can skip tables. It adds only as many files as cost no
    /// round trip.
    pub(crate) fn of_possible(files: &ReleaseFiles, tables: Vec<PrefetchPlan>) -> Self {
        let mut ahead = Self::new(files, tables);
        ahead.max_files = TRANSFERS;
        ahead
    }

    /// Prepares the reading of the table with an index. The job is done with those before it.
    pub(crate) async fn reach(&mut self, table: usize) -> Result<(), Fault> {
        if table < self.next {
            return Ok(());
        }
        self.forget_parts();
        let end = self.fetch_texts(table).await?;
        self.fetch_parts(table, end).await
    }

    /// Fetches the lists and descriptions of some tables from `table` on. Returns the index after
    /// the last of these tables.
    async fn fetch_texts(&self, table: usize) -> Result<usize, Fault> {
        let mut texts = BTreeSet::new();
        let mut end = table;
        for plan in self.tables[table..].iter().take(TRANSFERS) {
            let count = texts.len() + plan.lists.len() + plan.texts.len();
            // The first table is always taken, however many files it has.
            if end > table && count > self.max_files {
                break;
            }
            texts.extend(plan.lists.iter().chain(&plan.texts).cloned());
            end += 1;
        }

        // A push reads the lists of the earlier tables once more, so they stay while there is room.
        let fetched = &self.files.0.fetched;
        if fetched.bytes() > TEXT_BYTES / 2 {
            fetched.retain(|digest| texts.contains(digest));
        }

        let downloads = texts
            .into_iter()
            .map(|digest| {
                let files = self.files.clone();
                async move {
                    let text = files.text(&digest).await;
                    (digest, text)
                }
            })
            .collect();
        download_to_cache(&self.files, downloads, TEXT_BYTES).await?;
        Ok(end)
    }

    /// Fetches the parts of as many tables with an index in `first..end` as fit in memory.
    async fn fetch_parts(&mut self, first: usize, end: usize) -> Result<(), Fault> {
        let mut parts = BTreeMap::new();
        let mut bytes = 0_u64;
        self.next = first + 1;
        for index in first..end {
            let near = self.near_parts(&self.tables[index]);
            bytes = near
                .iter()
                .fold(bytes, |sum, part| sum.saturating_add(part.bytes));
            if bytes > AHEAD_BYTES || parts.len() + near.len() > self.max_files {
                break;
            }
            parts.extend(near.into_iter().map(|part| (part.sha256.clone(), part)));
            self.next = index + 1;
        }

        // A single table gains nothing: its reader already downloads while it works.
        if self.next == first + 1 {
            return Ok(());
        }

        self.parts = parts.keys().cloned().collect();
        let downloads = parts
            .into_iter()
            .map(|(digest, part)| {
                let files = self.files.clone();
                async move { (digest, files.0.verified_part(&part).await) }
            })
            .collect();
        download_to_cache(&self.files, downloads, TEXT_BYTES + AHEAD_BYTES).await
    }

    fn near_parts(&self, plan: &PrefetchPlan) -> Vec<PartFile> {
        let mut near = Vec::new();
        for list in &plan.lists {
            let text = self.files.0.fetched.get(list).unwrap_or_default();
            near.extend(serde_json::from_slice::<Vec<PartFile>>(&text).unwrap_or_default());
        }
        near.retain(|part| part.key.is_empty() && is_part_near(part, plan.areas.as_deref()));
        near
    }

    fn forget_parts(&mut self) {
        let parts = std::mem::take(&mut self.parts);
        let fetched = &self.files.0.fetched;
        fetched.retain(|digest| !parts.contains(digest));
    }
}

impl Drop for Prefetcher {
    fn drop(&mut self) {
        self.forget_parts();
    }
}
