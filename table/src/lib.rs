//! The rows of a table on their way from a source to a copy: Arrow arrays, and geometries as WKB.
//!
//! `geoclaim-sources` reads such rows, and `geoclaim-copies` writes them. A shard needs none of the
//! three.
//!
//! A [`CellType`] says what a column holds, and [`Rows`] has a batch of rows. Code that needs
//! single values borrows each as a [`Cell`]. JSON comes in through a [`ColumnBuilder`], and goes
//! out through a [`JsonWriter`].
//!
//! This crate is an inner part of the crate `geoclaim`.
//!
//! [`Cell`]: geoclaim_common::values::Cell
//! [`CellType`]: geoclaim_common::values::CellType
//! [`JsonWriter`]: geoclaim_common::values::JsonWriter

#![warn(clippy::too_many_lines, clippy::match_bool)]

#[macro_use(message)]
extern crate geoclaim_common;

mod builder;
mod cast;
mod cursor;
pub mod description;
mod digest;
mod exact;
mod export_note;
mod file;
mod gather;
mod inference;
mod long_numbers;
mod losses;
mod rows;
#[cfg(test)]
mod samples;
mod shape;
mod sort;
mod weights;
mod widening;

pub use builder::{ColumnBuilder, JsonColumns, Unfit};
pub use cast::cast;
pub use cursor::BatchCursor;
pub use digest::{RowDigester, cell_bytes, changes_digests};
pub use exact::exact_cast;
pub use export_note::ExportNote;
pub use file::{EncodedRows, RowFile, StoredRows};
pub use inference::inferred_type;
pub use long_numbers::{LongNumbers, WiderTypes};
pub use losses::{Destination, Losses};
pub use rows::{HeadBuilder, RowDigest, RowHead, Rows};
pub use shape::{TableHeights, TableKey, TableShape};
pub use sort::{Gather, RowKey, RowMerger, RowSort, SortedBatches, by_id, by_number};
pub use widening::{common_type, common_type_of, keeps, with_known_types};
pub use {arrow_array, arrow_buffer, arrow_schema, arrow_select};
