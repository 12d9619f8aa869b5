//! Batches that the thread which uses them decodes.

use geoclaim_common::Fault;
use geoclaim_table::Rows;

/// Rows that are not decoded yet, so that another thread can do that.
pub(crate) type LazyBatch = Box<dyn FnOnce() -> Result<Rows, Fault> + Send>;

pub(crate) type LazyBatches = Box<dyn Iterator<Item = Result<LazyBatch, Fault>>>;

pub(crate) fn lazy(batches: impl Iterator<Item = Result<Rows, Fault>> + 'static) -> LazyBatches {
    Box::new(batches.map(|rows| rows.map(|rows| Box::new(|| Ok(rows)) as LazyBatch)))
}

/// Receiver of rows in any order.
pub(crate) trait BatchReceiver {
    fn take(&mut self, rows: LazyBatch) -> Result<(), Fault>;

    /// Takes rows that need about `bytes` once they are decoded.
    fn take_sized(&mut self, _bytes: usize, rows: LazyBatch) -> Result<(), Fault> {
        self.take(rows)
    }

    /// Waits until all rows so far are decoded.
    fn flush(&mut self) -> Result<(), Fault>;
}
