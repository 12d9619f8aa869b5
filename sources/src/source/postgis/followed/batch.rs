//! Reads some rows by their keys into the spool, in one short transaction.
//!
//! The publisher gets the rows only after that has ended, so no lock is held while the store or the broker is awaited.

use std::{io, sync::Arc, time::Duration};

use geoclaim_common::{
    clock::Stopwatch,
    sort::{ScratchFile, ScratchReader},
    values::Cell,
};

use super::{
    super::{FAILING_ROWS, access::DatabaseAccess, prepare},
    FollowSetback,
    described::{DescribedTable, OTHER_SHAPE},
};
use crate::{
    read::{InputBody, InputNotes, RawBody, ReadOptions, ReadProblem, SourceLocation, too_large},
    source::{InputRun, OpenedText, Opening},
    table::RowSink,
};

/// Time from the first row after which a batch takes no further one. The users' DDL waits for its lock.
const READING_TIME: Duration = Duration::from_secs(2);

/// How the reading of a batch has ended.
#[derive(Clone)]
pub(super) enum BatchEnd {
    /// With its last key. `is_quick` says that twice as many rows would have had time.
    Whole {
        is_quick: bool,
    },
    /// Its time was up.
    Cut,
    Failed(FollowSetback),
}

/// The rows with some keys.
pub struct KeyBatch {
    described: Arc<DescribedTable>,
    /// Keys of the rows that it is to read.
    pub keys: Vec<Box<str>>,
    ids: Vec<String>,
    /// Indices of the keys whose rows are read, in ascending order.
    pub(super) indices: Vec<usize>,
    /// `None` if its statement has not run.
    pub(super) end: Option<BatchEnd>,
    since_first_row: Option<Stopwatch>,
    bodies: ScratchFile,
    /// For each row that is read, the length of its body or its problem. The last one lacks if the spool has failed.
    lengths: Vec<Result<u64, ReadProblem>>,
}

impl KeyBatch {
    pub(super) fn new(described: &Arc<DescribedTable>, keys: Vec<Box<str>>) -> Self {
        Self {
            described: Arc::clone(described),
            ids: keys
                .iter()
                .map(|key| described.key.id_of_key(key))
                .collect(),
            keys,
            indices: Vec::new(),
            end: None,
            since_first_row: None,
            bodies: ScratchFile::default(),
            lengths: Vec::new(),
        }
    }

    /// Reads the rows, and returns the body or the problem of each. If the database fails midway, these are the rows
    /// so far. Blocks.
    ///
    /// # Errors
    /// Returns a problem if the table cannot be opened, or does not fit the settings.
    pub fn read(
        &mut self,
        run: InputRun,
        options: ReadOptions,
        notes: &InputNotes,
    ) -> Result<impl Iterator<Item = Result<InputBody, ReadProblem>> + use<>, ReadProblem> {
        self.bodies = ScratchFile::new(&options.spool);
        let source = self
            .described
            .table
            .template
            .copy()
            .with_all_rows()
            .in_run(run);
        let max_bytes = options.max_bytes;
        let checks = source.opened_with(options, notes, &mut |opening| self.select(opening));

        let mut bodies = ScratchReader::new(std::mem::take(&mut self.bodies));
        let lengths = (0..).zip(std::mem::take(&mut self.lengths));
        checks.of_rows(lengths.map(move |(index, length)| {
            let place = SourceLocation::in_table(index, false);
            let length = length.map_err(|problem| ReadProblem { place, ..problem })?;
            let bytes = bodies.take(length).map_err(|error| ReadProblem {
                is_failure: true,
                ..ReadProblem::new(place, message!("cannot read the source: {error}"))
            })?;
            if length > max_bytes {
                return Err(ReadProblem::new(place, too_large(max_bytes)));
            }
            Ok(RawBody { bytes, place })
        }))
    }

    /// Returns the id and the key of each row that is read, in their order.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        let indices = self.indices.iter();
        indices.map(|index| (&*self.ids[*index], &*self.keys[*index]))
    }

    /// Moves the rows to the spool, and returns what is known about their table.
    fn select(&mut self, opening: &Opening) -> io::Result<OpenedText> {
        let described = Arc::clone(&self.described);
        let mut opened = Err(io::Error::other("the table has not answered"));
        let mut read = || {
            let (connection, _) = described.table.session.take()?;
            described.in_transaction(connection, |transaction, _| {
                // The shape is that of the snapshot, but a statement has the columns that the lock has found.
                if !transaction.run(async |client| described.query.is_current(client).await)? {
                    return Err(OTHER_SHAPE);
                }
                let query = described
                    .query
                    .with_rows(|table| described.key.select(table, &self.keys));
                let access = DatabaseAccess::Shared(Arc::clone(transaction));
                opened = prepare(&access, query, opening).map(|(rows, table)| {
                    let written = rows.write_to(self, &access, &table, opening);
                    let is_quick = self.elapsed() < READING_TIME / 2;
                    self.end.get_or_insert(match written {
                        Ok(()) => BatchEnd::Whole { is_quick },
                        Err(fault) => BatchEnd::Failed(fault.into()),
                    });
                    OpenedText::without_rows(table)
                });
                // The server may still be sending, and only closing the connection stops that.
                if !matches!(self.end, Some(BatchEnd::Whole { .. })) {
                    transaction.abandon();
                }
                Ok(())
            })
        };

        if let Err(setback) = read() {
            self.end = Some(BatchEnd::Failed(setback));
        }
        opened
    }

    fn elapsed(&self) -> Duration {
        self.since_first_row
            .map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl RowSink for KeyBatch {
    /// An equal key in another spelling has another id, and the next listing finds that.
    fn wants(&mut self, cells: &[Cell<'_>]) -> bool {
        let id = self.described.key.id_of_row(cells);
        self.since_first_row.get_or_insert_with(Stopwatch::start);
        let next = self.indices.last().map_or(0, |last| last + 1);
        let index = (next..self.ids.len()).find(|index| self.ids[*index] == id);
        self.indices.extend(index);
        index.is_some()
    }

    fn add(&mut self, row: Result<&[u8], ReadProblem>) -> io::Result<()> {
        if let Ok(body) = row {
            self.bodies.append(body)?;
        }
        self.lengths.push(row.map(|body| body.len() as u64));

        // A series of failing rows ends the batch only when it is long enough to have been noticed.
        let last_rows = self.lengths.iter().rev().take(FAILING_ROWS + 1);
        let failing = last_rows.take_while(|row| row.is_err()).count();
        let is_in_series = (1..=FAILING_ROWS).contains(&failing);
        if !is_in_series && self.elapsed() > READING_TIME && self.indices.len() < self.keys.len() {
            self.end = Some(BatchEnd::Cut);
            return Err(io::Error::other("the time of the batch is up"));
        }
        Ok(())
    }
}
