//! Reads some rows by their keys into the spool, in one short transaction.
//!
//! The publisher gets the rows only after that has ended, so no lock is held while the store or the broker is awaited.

use std::{
    io::{self, Read as _},
    sync::Arc,
};

use geoclaim_common::sort::ScratchFile;
use parking_lot::Mutex;

use super::{
    super::{access::DatabaseAccess, open},
    described::{DescribedTable, OTHER_SHAPE},
    progress::{BatchEnd, BatchProgress},
};
use crate::source::{OpenedText, Opening, Source};

/// Size of the pieces in which the rows go to the spool, in bytes.
const PIECE_BYTES: u64 = 256 << 10;

/// A row that a batch has read.
pub struct ReadRow {
    /// Id of its feature.
    pub id: String,
    /// Argument for [`RowList::read_again`](super::RowList::read_again).
    pub key: Box<str>,
}

/// The rows with some keys.
pub struct KeyBatch(Arc<BatchProgress>);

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
