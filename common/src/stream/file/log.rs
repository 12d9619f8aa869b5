//! Offsets of a topic in a file: reading a range of them, and deleting the oldest.

use std::ops::{ControlFlow, Range};

use rusqlite::{Connection, OptionalExtension as _};

use super::{
    FileTopic,
    tables::{commit, delete_before, each_record, end, offsets},
};
use crate::{Fault, Timestamp, stream::StoredRecord};

/// Maximum size of the remaining records for which the file is rewritten after trimming, in bytes.
/// Writers must wait meanwhile. A larger file keeps its size, and reuses the free space.
const REWRITE_BYTES: u64 = 64 << 20;

impl FileTopic {
    /// Returns the id of the topic, its first offset, and the offset after its last record.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn extent(&self) -> Result<(String, Range<i64>), Fault> {
        self.with_connection(|connection| {
            let id = connection.query_row("SELECT id FROM geoclaim_topic", [], |row| row.get(0))?;
            Ok((id, offsets(connection)?))
        })
    }

    /// Passes the records with these offsets to `visit`, in order. Blocks.
    ///
    /// # Errors
    /// Returns the error of `visit`. [`crate::FaultKind::Unavailable`]: the topic does not have all
    /// of these offsets.
    pub fn read_range(
        &self,
        mut range: Range<i64>,
        visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        if range.is_empty() {
            return Ok(());
        }

        let outcome = self.with_connection(|connection| {
            each_record(connection, range.start, |record| {
                if range.next() != Some(record.offset) {
                    return ControlFlow::Break(Err(self.records_deleted()));
                }
                match visit(record) {
                    Ok(()) if !range.is_empty() => ControlFlow::Continue(()),
                    result => ControlFlow::Break(result),
                }
            })
        })?;
        // Without a break, the topic has ended before the range.
        outcome.unwrap_or_else(|| Err(self.records_deleted()))
    }

    fn records_deleted(&self) -> Fault {
        Fault::unavailable(message!(
            "cannot read topic {}: records were deleted before they were read; hint: try again",
            self.name
        ))
    }

    /// Returns the digest of the value, or else the key, of the record at an offset, if that was the last
    /// to be deleted. It shows whether a reader at the start of the topic has read this log.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn deleted_digest(&self, offset: i64) -> Result<Option<crate::Digest>, Fault> {
        self.with_connection(|connection| super::tables::deleted_digest(connection, offset))
    }

    /// Sets the offset of the group.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`]: another process reads as this group, or the file cannot
    /// be written.
    pub fn commit(&self, next: i64) -> Result<(), Fault> {
        let _member = self.join()?;
        self.with_connection(|connection| commit(connection, &self.source.group, next))
    }

    /// Returns the time of the oldest record; `None` if the topic is empty.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn earliest(&self) -> Result<Option<Timestamp>, Fault> {
        let sql = "SELECT time FROM geoclaim_records ORDER BY time LIMIT 1";
        let time = self.with_connection(|connection| {
            connection.query_row(sql, [], |row| row.get(0)).optional()
        })?;
        Ok(time.map(Timestamp::from_millis))
    }

    /// Returns the size of the file without its free space, in bytes.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn used_bytes(&self) -> Result<u64, Fault> {
        self.with_connection(|connection| Ok(used_and_free(connection)?.0))
    }

    /// Deletes the records before an offset, and returns their number. Always keeps the last record.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn trim(&self, before: i64) -> Result<u64, Fault> {
        self.with_connection(|connection| {
            let last = end(connection)? - 1;
            let deleted = delete_before(connection, before.min(last))?;
            let (used, free) = used_and_free(connection)?;
            if deleted > 0 && free > used && used <= REWRITE_BYTES {
                // A busy file or a full disk leaves the free space in the file, which is harmless.
                let _ = connection.execute_batch("VACUUM");
            }
            Ok(deleted)
        })
    }

    /// Deletes the records before an offset, so that neither the file nor its write-ahead log has their
    /// bytes. The offset must once have been the end of the topic, because no block reaches across that.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written, or a reader keeps using the log.
    pub fn erase(&self, before: i64) -> Result<(), Fault> {
        let is_busy = self.with_connection(|connection| {
            delete_before(connection, before)?;
            connection.execute_batch("VACUUM")?;
            connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))
        })?;
        if is_busy {
            return Err(Fault::unavailable(message!(
                "cannot empty the write-ahead log of topic {}: another program is reading it; hint: erase again",
                self.name
            )));
        }
        Ok(())
    }
}

/// Returns the used and the free bytes of a file.
fn used_and_free(connection: &Connection) -> rusqlite::Result<(u64, u64)> {
    let pragma = |name| connection.pragma_query_value(None, name, |row| row.get::<_, i64>(0));
    let page_bytes = pragma("page_size")?;
    let free_pages = pragma("freelist_count")?;
    let used_pages = pragma("page_count")? - free_pages;
    Ok((
        (used_pages * page_bytes).unsigned_abs(),
        (free_pages * page_bytes).unsigned_abs(),
    ))
}
