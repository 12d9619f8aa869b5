//! The rows of a table on their way from a source to a copy: Arrow arrays, and geometries as WKB.
//!
//! A [`CellType`] says what a column holds, and [`Rows`] has a batch of rows. Code that needs single values
//! borrows each as a [`Cell`]. JSON comes in through a [`ColumnBuilder`], and goes out through a [`JsonWriter`].

#![warn(clippy::too_many_lines, clippy::match_bool)]

mod builder;
mod cell;
mod convert;
mod cursor;
mod digest;
mod file;
mod gather;
mod json;
mod losses;
mod numbers;
mod rows;
mod sort;
mod times;
mod types;
mod weights;
mod widening;

pub use builder::{ColumnBuilder, JsonColumns, Unfit, cast};
pub use cell::Cell;
pub use convert::BinaryText;
pub use cursor::BatchCursor;
pub use digest::{RowDigester, cell_bytes};
pub use file::{EncodedRows, RowFile, StoredRows};
pub use json::{JsonWriter, Spelling, decimal, gdal_digits};
pub use losses::{Destination, Losses};
pub use numbers::whole;
pub use rows::{HeadBuilder, RowDigest, RowHead, Rows};
pub use sort::{Gather, RowKey, RowMerger, RowSort, SortedBatches, by_id, by_number};
pub use times::{TimeStyle, parse_time};
pub use types::{CellType, Column, Precision, TimeKind, arrow_schema_in};
pub use widening::{common_type, keeps, widens};
pub use {arrow_array, arrow_buffer, arrow_schema, arrow_select};
