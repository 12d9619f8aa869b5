//! Walks through batches row by row.

use super::rows::{RowHead, Rows};
use geoclaim_common::Fault;

/// Position in a sequence of batches.
pub struct BatchCursor<'a> {
    batches: Box<dyn Iterator<Item = Result<Rows, Fault>> + 'a>,
    /// `None` at the end.
    rows: Option<Rows>,
    row: usize,
}

impl<'a> BatchCursor<'a> {
    /// Returns a cursor at the first row.
    ///
    /// # Errors
    /// Returns the error of the first batch.
    pub fn new(batches: impl Iterator<Item = Result<Rows, Fault>> + 'a) -> Result<Self, Fault> {
        let mut batches =
            Box::new(batches.filter(|batch| !batch.as_ref().is_ok_and(Rows::is_empty)));
        let rows = batches.next().transpose()?;
        Ok(Self {
            batches,
            rows,
            row: 0,
        })
    }

    /// Returns the batch of the row, and its index there; `None` at the end.
    pub fn place(&self) -> Option<(&Rows, usize)> {
        Some((self.rows.as_ref()?, self.row))
    }

    /// Returns the id of the row.
    pub fn id(&self) -> Option<&str> {
        self.place().map(|(rows, row)| rows.id(row))
    }

    /// Returns all of the row but its cells.
    pub fn head(&self) -> Option<RowHead<'_>> {
        self.place().map(|(rows, row)| rows.head(row))
    }

    /// Moves to the first row from an id on, in rows that are sorted by their ids. Returns the row
    /// if it has this id.
    ///
    /// # Errors
    /// Returns the error of a batch.
    pub fn seek(&mut self, id: &str) -> Result<Option<RowHead<'_>>, Fault> {
        while self.id().is_some_and(|current| current < id) {
            self.advance()?;
        }
        Ok(self.head().filter(|head| head.id == id))
    }

    /// Moves to the next row.
    ///
    /// # Errors
    /// Returns the error of the next batch.
    pub fn advance(&mut self) -> Result<(), Fault> {
        self.row += 1;
        if self
            .rows
            .as_ref()
            .is_some_and(|rows| self.row == rows.len())
        {
            self.row = 0;
            self.rows = self.batches.next().transpose()?;
        }
        Ok(())
    }
}
