//! Which tables, rows and columns of a dataset a job wants.

mod table;
mod tables;

pub use table::TargetCrs;
pub(crate) use table::{TableChoice, filter_for};
pub(crate) use tables::{
    TableSelection, columns_by_table, in_table, listed, needs_one_table, split_column,
};
