//! Bytes of one row group, which are read from their file in few large pieces.
//!
//! The Parquet library asks for each page and for its header, which would be two requests to a store.

use std::{io, ops::Range, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use parquet::{
    errors::{ParquetError, Result},
    file::reader::{ChunkReader, Length},
};

/// Size of the pieces of all columns together, in bytes. A smaller row group is read at once.
const GROUP_BYTES: u64 = 16 << 20;

/// Least size of a piece, in bytes.
const PIECE_BYTES: u64 = 256 << 10;

/// Returns as many bytes as the second argument says, from an offset on.
type ReadBytes = dyn Fn(u64, usize) -> Result<Bytes> + Send;

/// File that one thread reads at a time. Handles of a local file share their position.
pub(super) struct SharedFile {
    length: u64,
    read: Mutex<Box<ReadBytes>>,
    /// Why the disk or the store has failed. The reader of Arrow passes on only the text of an error.
    failure: Mutex<Option<String>>,
}

impl SharedFile {
    pub(super) fn new(file: impl ChunkReader + 'static) -> Self {
        Self {
            length: file.len(),
            read: Mutex::new(Box::new(move |start, length| file.get_bytes(start, length))),
            failure: Mutex::default(),
        }
    }

    fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let length = range.end.min(self.length).saturating_sub(range.start);
        match length {
            0 => Ok(Bytes::new()),
            _ => self.read.lock()(range.start, length.try_into()?).inspect_err(|error| {
                if let ParquetError::External(cause) = error {
                    *self.failure.lock() = Some(cause.to_string());
                }
            }),
        }
    }

    /// Returns the error of the disk or the store, if there was one.
    pub(super) fn failure(&self) -> Option<ParquetError> {
        let cause = self.failure.lock().clone()?;
        Some(ParquetError::External(Box::new(io::Error::other(cause))))
    }
}

/// Reader of some columns of a row group, at one position.
#[derive(Clone)]
pub(super) struct GroupBytes {
    file: Arc<SharedFile>,
    columns: Arc<[ColumnPiece]>,
    next: u64,
}

struct ColumnPiece {
    /// Place of the column in the file.
    column: Range<u64>,
    piece_bytes: u64,
    /// The last piece, with its offset.
    piece: Mutex<(u64, Bytes)>,
}

impl GroupBytes {
    /// Prepares to read the columns at these places.
    pub(super) fn new(file: Arc<SharedFile>, mut columns: Vec<Range<u64>>) -> Result<Self> {
        columns.sort_by_key(|column| column.start);
        let start = columns.first().map_or(0, |column| column.start);
        let end = columns.iter().map(|it| it.end).max().unwrap_or(0);
        let pieces = (end - start).div_ceil(GROUP_BYTES).max(1);
        let all = file.read(start..if pieces == 1 { end } else { start })?;
        let columns = columns.into_iter().map(|column| ColumnPiece {
            piece_bytes: ((column.end - column.start) / pieces).max(PIECE_BYTES),
            piece: Mutex::new((start, all.clone())),
            column,
        });
        Ok(Self {
            columns: columns.collect(),
            file,
            next: 0,
        })
    }

    /// Returns the bytes from an offset on: at least `least`, unless the file ends before.
    fn at(&self, start: u64, least: usize) -> Result<Bytes> {
        let least = start.saturating_add(least as u64);
        let later = self.columns.partition_point(|it| it.column.start <= start);
        let Some(found) = self.columns[..later].last() else {
            return self.file.read(start..least);
        };
        let (offset, bytes) = &mut *found.piece.lock();
        if start < *offset || least > *offset + bytes.len() as u64 {
            let end = found.column.end.min(start + found.piece_bytes);
            (*offset, *bytes) = (start, self.file.read(start..end.max(least))?);
        }
        Ok(bytes.slice((start - *offset) as usize..))
    }
}

impl Length for GroupBytes {
    fn len(&self) -> u64 {
        self.file.length
    }
}

impl ChunkReader for GroupBytes {
    type T = Self;

    fn get_read(&self, next: u64) -> Result<Self> {
        Ok(Self {
            next,
            ..self.clone()
        })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        let mut bytes = self.at(start, length)?;
        bytes.truncate(length);
        match bytes.len() == length {
            true => Ok(bytes),
            false => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
        }
    }
}

impl io::Read for GroupBytes {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = (&*self.at(self.next, 1)?).read(buffer)?;
        self.next += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::Read as _,
        sync::atomic::{AtomicUsize, Ordering},
    };

    use super::*;

    #[test]
    fn columns_are_read_in_few_pieces_whatever_the_size_of_their_pages() {
        const PAGE: u64 = 50_000;
        for (pages, most) in [(100, 1), (400, 8)] {
            let length = 2 * pages * PAGE;
            let bytes = Bytes::from((0..=250).collect::<Vec<u8>>().repeat(length as usize / 250));
            let (requests, all) = (Arc::new(AtomicUsize::new(0)), bytes.clone());
            let counted = Arc::clone(&requests);
            let read = move |start, length| {
                counted.fetch_add(1, Ordering::Relaxed);
                all.get_bytes(start, length)
            };
            let read = Mutex::new(Box::new(read) as _);
            let columns = vec![0..length / 2, length / 2..length];
            let group = GroupBytes::new(
                Arc::new(SharedFile {
                    length,
                    read,
                    failure: Default::default(),
                }),
                columns,
            )
            .unwrap();
            for start in (0..pages).flat_map(|page| [page * PAGE, length / 2 + page * PAGE]) {
                let mut header = [0; 20];
                let mut reader = group.get_read(start).unwrap();
                reader.read_exact(&mut header).unwrap();
                let page = group.get_bytes(start + 20, PAGE as usize - 20).unwrap();
                assert!([&header, &*page].concat() == bytes[start as usize..][..PAGE as usize]);
            }
            assert!((1..=most).contains(&requests.load(Ordering::Relaxed)));
            assert!(group.get_bytes(length - 1, 2).is_err());
        }
    }
}
