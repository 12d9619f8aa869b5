//! The rows of a table as the last listing has found them, and those that are still due.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use geoclaim_common::{Fault, FaultKind};

use super::{
    super::FAILING_ROWS,
    FollowSetback, FollowedTable,
    batch::{BatchEnd, KeyBatch},
    described::DescribedTable,
    pool::SILENCE,
    ranges::{DIGEST, RowChanges, RowRanges, keys_of},
    session::ServerState,
};

/// Maximum number of rows in a batch.
const BATCH_ROWS: usize = 10_000;

/// Time that a scan gets for each page, beyond [`SILENCE`]. The server sends nothing until its end.
const TIME_PER_PAGE: Duration = Duration::from_millis(1);

/// Number of pages below which a table is *small*: its scan takes less than the other statements of a listing.
const SMALL_PAGES: i64 = 1_000;

/// Most work that a page of a small table costs. The server's clock also counts its waits for a processor, which
/// would multiply the pauses of many tables.
const WORK_PER_PAGE: Duration = Duration::from_micros(20);

/// Result of looking at a table.
pub enum Listing {
    /// Nothing has committed on its server since the last listing.
    Needless,
    /// A probe has taken the server this time, and has found the marks unchanged.
    Probed(Duration),
    /// The server has worked for this time to scan it.
    Scanned(Duration),
}

/// The rows of a table. A row is *due* from its change until it is published or rejected.
pub struct RowList {
    described: Arc<DescribedTable>,
    ranges: RowRanges,
    /// [`ServerState::commits`] from before the last listing.
    commits: Option<String>,
    /// Most work that a scan takes, if that listing has found the table small.
    small_work: Option<Duration>,
    /// Keys of the rows for the next batches.
    due: VecDeque<Box<str>>,
    /// Keys that a batch has not found. The next listing tells whether their rows are gone.
    missed: Vec<Box<str>>,
    /// Whether the last listing has found such a row unchanged.
    retries_missed: bool,
    /// Ids of the features that have no row, until [`Self::forget_gone`].
    gone: HashSet<String>,
    batch_rows: usize,
    /// Even an empty table is read once, so that its columns are checked and remembered.
    is_unread: bool,
}

impl RowList {
    /// Describes the table, and returns an empty list. Blocks.
    ///
    /// # Errors
    /// Returns an error if the database does not answer, or the table cannot be followed.
    pub fn open(table: &Arc<FollowedTable>) -> Result<Self, FollowSetback> {
        let described =
            DescribedTable::read(table).map_err(|setback| table.cannot_follow(setback))?;
        Ok(Self {
            ranges: RowRanges::default(),
            described: Arc::new(described),
            commits: None,
            small_work: None,
            due: VecDeque::new(),
            missed: Vec::new(),
            retries_missed: false,
            gone: HashSet::new(),
            batch_rows: BATCH_ROWS,
            is_unread: true,
        })
    }

    /// Finds the rows that have changed, if anything has committed. With `may_probe`, a small table is first
    /// probed for other marks, so another shape can remain unnoticed until a call without that. Blocks.
    ///
    /// # Errors
    /// As [`Self::open`], and if the list is outdated.
    pub fn update(&mut self, may_probe: bool) -> Result<Listing, FollowSetback> {
        let listing = self
            .find_changes(may_probe && self.missed.is_empty())
            .map_err(|setback| self.described.table.cannot_follow(setback))?;
        // These rows have been there all the time, unless their partition was detached for a moment.
        self.retries_missed = !self.missed.is_empty();
        self.due.extend(self.missed.drain(..));
        Ok(listing)
    }

    fn find_changes(&mut self, probes: bool) -> Result<Listing, FollowSetback> {
        let session = &self.described.table.session;
        let (connection, ServerState { id, commits, .. }) = session.take()?;
        if id != self.described.server_id {
            return Err(FollowSetback::OtherServer);
        }
        if self.commits.as_ref() == Some(&commits) {
            connection.keep();
            return Ok(Listing::Needless);
        }
        if probes && let Some(most) = self.small_work {
            let name = &self.described.table.address.quoted_name;
            let (digest, time) = session.probe(connection, name, DIGEST)?;
            if Some(digest) == self.ranges.whole_digest() {
                return Ok(Listing::Probed(time.min(most)));
            }
            return self.find_changes(false);
        }

        let (changes, scan_time) =
            self.described
                .in_transaction(connection, |transaction, layout| {
                    let is_small = layout.pages < SMALL_PAGES;
                    self.small_work = is_small.then(|| WORK_PER_PAGE * layout.pages as u32);
                    let timeout = SILENCE + TIME_PER_PAGE * layout.pages as u32;
                    Ok(transaction.run_within(Some(timeout), async |client| {
                        self.ranges.update(client, &self.described, layout).await
                    })?)
                })?;
        self.commits = Some(commits);
        self.add(changes);
        Ok(Listing::Scanned(
            scan_time.min(self.small_work.unwrap_or(scan_time)),
        ))
    }

    fn add(&mut self, RowChanges { changed, gone }: RowChanges) {
        if !self.due.is_empty() || !self.missed.is_empty() {
            let outdated: HashSet<_> = changed.iter().chain(&gone).collect();
            self.due.retain(|key| !outdated.contains(key));
            self.missed.retain(|key| !outdated.contains(key));
        }

        // Two spellings of a key can have one id, so the returning rows come last.
        let key = &self.described.key;
        self.gone
            .extend(gone.iter().map(|gone| key.id_of_key(gone)));
        if !self.gone.is_empty() {
            for changed in &changed {
                self.gone.remove(&key.id_of_key(changed));
            }
        }

        // Rows that are still due have failed, and must not delay the new changes.
        let mut failed = std::mem::replace(&mut self.due, changed.into());
        self.due.append(&mut failed);
    }

    /// Returns whether a further batch must be read before the next listing.
    pub fn has_batch(&self) -> bool {
        self.is_unread || !self.due.is_empty()
    }

    /// Checks that the batches have found the rows which earlier ones had missed.
    ///
    /// # Errors
    /// Returns an error with the id of one that they have not.
    pub fn check_missed(&self) -> Result<(), FollowSetback> {
        if !self.retries_missed {
            return Ok(());
        }
        let Some(key) = self.missed.last() else {
            return Ok(());
        };
        let id = self.described.key.id_of_key(key);
        let problem =
            message!("its key does not find the row {id:?}; hint: give the table another key");
        Err(self
            .described
            .table
            .cannot_follow(Fault::configuration(problem).into()))
    }

    /// Returns the next rows that are due. They stay so until [`Self::end_batch`].
    pub fn next_batch(&self) -> KeyBatch {
        let keys = self.due.iter().take(self.batch_rows).cloned();
        KeyBatch::new(&self.described, keys.collect())
    }

    /// Makes the next batch smaller, after this one was not published.
    ///
    /// # Errors
    /// Returns what has ended its reading, if anything has.
    pub fn retry_batch(&mut self, batch: &KeyBatch) -> Result<(), FollowSetback> {
        self.batch_rows = batch.keys.len().div_ceil(2).max(1);
        match batch.end.clone() {
            Some(BatchEnd::Failed(setback)) => Err(self.described.table.cannot_follow(setback)),
            _ => Ok(()),
        }
    }

    /// Notes that each row which the last batch has read is published or rejected.
    ///
    /// # Errors
    /// Returns what has kept it from reading the others.
    pub fn end_batch(&mut self, batch: &KeyBatch) -> Result<(), FollowSetback> {
        let end = batch.end.clone().unwrap_or(BatchEnd::Cut);
        let read = &batch.indices;
        let passed = match end {
            BatchEnd::Whole { .. } => batch.keys.len(),
            _ => read.last().map_or(0, |last| last + 1),
        };
        for (index, key) in self.due.drain(..passed).enumerate() {
            if read.binary_search(&index).is_err() {
                self.missed.push(key);
            }
        }
        self.is_unread = false;
        // A whole table has left room for all its keys.
        self.due.shrink_to(2 * self.due.len());

        match end {
            BatchEnd::Whole { is_quick: true } => {
                self.batch_rows = BATCH_ROWS.min(2 * self.batch_rows)
            }
            BatchEnd::Whole { is_quick: false } => {}
            BatchEnd::Cut => self.batch_rows = read.len().div_ceil(2).max(1),
            // So many rows hardly fail for their own values. They are tried again, after the others.
            BatchEnd::Failed(FollowSetback::Failed(fault)) if fault.kind == FaultKind::Rejected => {
                let failed = read.iter().rev().take(FAILING_ROWS).rev();
                self.due
                    .extend(failed.map(|index| batch.keys[*index].clone()));
                return Err(self
                    .described
                    .table
                    .cannot_follow(FollowSetback::Failed(fault)));
            }
            BatchEnd::Failed(_) => return self.retry_batch(batch),
        }
        Ok(())
    }

    /// Makes the row with this key due, although it has not changed.
    pub fn read_again(&mut self, key: Box<str>) {
        self.due.push_back(key);
    }

    /// Returns whether the last listing has found the table so small that a probe is worthwhile.
    pub fn is_small(&self) -> bool {
        self.small_work.is_some()
    }

    /// Returns the number of rows.
    pub fn count(&self) -> u64 {
        self.ranges.row_count()
    }

    /// Returns the id of each row. The result does not borrow the list.
    pub fn ids(&self) -> impl Iterator<Item = String> + Send + use<> {
        let described = Arc::clone(&self.described);
        self.ranges.lines().into_iter().flat_map(move |lines| {
            let ids = keys_of(&lines).map(|key| described.key.id_of_key(key));
            ids.collect::<Vec<_>>()
        })
    }

    /// Returns the ids of the features that have no row.
    pub fn gone(&self) -> &HashSet<String> {
        &self.gone
    }

    /// Notes that the topic has features for which the table has no rows.
    pub fn add_gone(&mut self, ids: Vec<String>) {
        self.gone.extend(ids);
    }

    /// Forgets those of these features that no longer need a deletion.
    pub fn forget_gone(&mut self, is_done: impl Fn(&str) -> bool) {
        self.gone.retain(|id| !is_done(id));
    }
}
