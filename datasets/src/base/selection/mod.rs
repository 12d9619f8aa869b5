//! Which tables, rows and columns of a dataset a job wants.

mod table;
mod tables;

pub(crate) use geoclaim_producer::plumbing::{columns_by_table, listed, split_column};
pub use table::TargetCrs;
pub(crate) use table::{TableChoice, filter_for};
pub(crate) use tables::{OF_INPUT, TableSelection, in_table, needs_one_table};
