//! Reads some rows by their keys into the spool, in one short transaction.
//!
//! The publisher gets the rows only after that has ended, so no lock is held while the store or the broker is awaited.

use std::{
    io::{self, Read as _},
    sync::Arc,
    time::Duration,
};

use geoclaim_common::{Fault, clock::Stopwatch, sort::ScratchFile, values::Cell};
use parking_lot::Mutex;

use super::{
    super::{access::DatabaseAccess, open},
    FollowSetback,
    described::{DescribedTable, OTHER_SHAPE},
};
use crate::source::{OpenedText, Opening, Source};

/// Time from the first row after which a batch takes no further one. The users' DDL waits for its lock.
const READING_TIME: Duration = Duration::from_secs(2);

/// Size of the pieces in which the rows go to the spool, in bytes.
const PIECE_BYTES: u64 = 256 << 10;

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

/// A row that a batch has read.
pub struct ReadRow {
    /// Id of its feature.
    pub id: String,
    /// Argument for [`RowList::read_again`](super::RowList::read_again).
    pub key: Box<str>,
}

/// The rows with some keys.
pub struct KeyBatch(Arc<BatchProgress>);

/// What a batch has read so far.
pub(in super::super) struct BatchProgress {
    described: Arc<DescribedTable>,
    keys: Vec<Box<str>>,
    ids: Vec<String>,
    reading: Mutex<BatchReading>,
}

#[derive(Default)]
struct BatchReading {
    /// Indices of the keys whose rows have come, in ascending order.
    indices: Vec<usize>,
    since_first_row: Option<Stopwatch>,
    end: Option<BatchEnd>,
    /// Whether the publisher has taken all of these rows.
    is_delivered: bool,
}

impl KeyBatch {
    pub(super) fn new(described: &Arc<DescribedTable>, keys: Vec<Box<str>>) -> Self {
        Self(Arc::new(BatchProgress {
            described: Arc::clone(described),
            ids: keys
                .iter()
                .map(|key| described.key.id_of_key(key))
                .collect(),
            keys,
            reading: Mutex::default(),
        }))
    }

    /// Returns the source that reads the rows when it is opened. If that fails midway, it has the rows so far.
    pub fn source(&self) -> Source {
        let batch = Arc::clone(&self.0);
        let table = &self.0.described.table;
        let rows = Source::opened_by(table.name().to_owned(), move |opening| batch.open(opening));
        table.with_settings(rows)
    }

    /// Returns the rows of the source in their order; `None` unless it was read to its end.
    pub fn rows(&self) -> Option<Vec<ReadRow>> {
        let reading = self.0.reading.lock();
        let rows = reading.indices.iter().map(|index| ReadRow {
            id: self.0.ids[*index].clone(),
            key: self.0.keys[*index].clone(),
        });
        reading.is_delivered.then(|| rows.collect())
    }

    /// Returns whether the database has given no row, as when the table was locked.
    pub fn is_empty(&self) -> bool {
        self.0.reading.lock().indices.is_empty()
    }

    /// Returns the keys of the rows that it is to read.
    pub fn keys(&self) -> &[Box<str>] {
        &self.0.keys
    }

    pub(super) fn read_indices(&self) -> Vec<usize> {
        self.0.reading.lock().indices.clone()
    }

    /// A batch that has not begun counts as cut.
    pub(super) fn end(&self) -> BatchEnd {
        self.0.reading.lock().end.clone().unwrap_or(BatchEnd::Cut)
    }
}

impl BatchProgress {
    fn open(self: &Arc<Self>, opening: &Opening) -> io::Result<OpenedText> {
        let described = &self.described;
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
                opened = open(access, query, Some(Arc::clone(self)), opening)
                    .and_then(|rows| self.spool(rows, opening));
                // The server may still be sending, and only closing the connection stops that.
                if !matches!(self.reading.lock().end, Some(BatchEnd::Whole { .. })) {
                    transaction.abandon();
                }
                Ok(())
            })
        };

        if let Err(setback) = read() {
            self.reading.lock().end = Some(BatchEnd::Failed(setback));
        }
        opened
    }

    /// Moves all rows to the spool, and returns them from there.
    fn spool(self: &Arc<Self>, mut rows: OpenedText, opening: &Opening) -> io::Result<OpenedText> {
        let mut file = ScratchFile::new(&opening.spool);
        let mut piece = Vec::new();
        while rows
            .text
            .by_ref()
            .take(PIECE_BYTES)
            .read_to_end(&mut piece)?
            > 0
        {
            file.append(&piece)?;
            piece.clear();
        }
        rows.text = Box::new(SpooledRows {
            file,
            position: 0,
            batch: Arc::clone(self),
        });
        Ok(rows)
    }

    /// Notes a row, and returns whether it is wanted. An equal key in another spelling has another id, and the
    /// next listing finds that.
    pub(in super::super) fn add(&self, cells: &[Cell<'_>]) -> bool {
        let id = self.described.key.id_of_row(cells);
        let mut reading = self.reading.lock();
        reading.since_first_row.get_or_insert_with(Stopwatch::start);
        let next = reading.indices.last().map_or(0, |last| last + 1);
        let index = (next..self.ids.len()).find(|index| self.ids[*index] == id);
        reading.indices.extend(index);
        index.is_some()
    }

    /// Fails if the batch must take no further row.
    pub(in super::super) fn check_time(&self) -> Result<(), Fault> {
        let mut reading = self.reading.lock();
        if reading.elapsed() > READING_TIME && reading.indices.len() < self.keys.len() {
            reading.end = Some(BatchEnd::Cut);
            return Err(Fault::unavailable("the time of the batch is up"));
        }
        Ok(())
    }

    /// Takes the result of the statement.
    pub(in super::super) fn finish(&self, written: Result<(), Fault>) {
        let mut reading = self.reading.lock();
        let is_quick = reading.elapsed() < READING_TIME / 2;
        reading.end.get_or_insert(match written {
            Ok(()) => BatchEnd::Whole { is_quick },
            Err(fault) => BatchEnd::Failed(fault.into()),
        });
    }
}

impl BatchReading {
    fn elapsed(&self) -> Duration {
        self.since_first_row
            .map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// Reader of the spooled rows.
struct SpooledRows {
    file: ScratchFile,
    position: u64,
    batch: Arc<BatchProgress>,
}

impl io::Read for SpooledRows {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = (self.file.end() - self.position).min(buffer.len() as u64) as usize;
        self.file.read(self.position, &mut buffer[..length])?;
        self.position += length as u64;
        self.batch.reading.lock().is_delivered = self.position == self.file.end();
        Ok(length)
    }
}
