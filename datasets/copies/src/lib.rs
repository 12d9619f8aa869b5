//! The writers of pulled copies: a table that has the columns of its source, in a GeoPackage or in PostGIS.
//!
//! The job `pull` of `geoclaim-datasets` calls them with the rows of `geoclaim-table`. The sinks of
//! streams are in `geoclaim-consumer`.
//!
//! A table changes in one transaction with the other tables of its [group](GroupChange), and with
//! two bookkeeping tables: `…_pull` has a note of the caller, and `…_rows` the id and the digest of
//! each row. All functions block.
//!
//! Triggers add a second row to `…_pull` when somebody else writes to the publisher's columns. The
//! caller then gives all rows, and `own` sets aside the values that differ from them.
//!
//! What a user adds to the table is safe, by the same steps in both kinds of database:
//!
//! 1. If the ids come from another place than before, `succession.rs` finds the feature of each row.
//! 2. `own` sets aside the user's values in the rows that go. These rows are deleted, while the table has its old columns and the user's triggers.
//! 3. The columns change, as `columns.rs` says. Tables that refer to a row follow its key.
//! 4. The other rows are written. A unique index of the user must hold at the end, and not in between.
//! 5. Its descriptions follow, as `described.rs` says.
//! 6. After the last table of the group, `own` restores the values of the features that have returned.
//!
//! A step that would lose something of the user fails, and with it the transaction.
//!
//! This crate is plumbing of the crate `geoclaim`. Its released items stay all the same.

// Both databases share the steps, and not every database is compiled in.
#![cfg_attr(
    not(all(feature = "gpkg", feature = "postgis")),
    allow(dead_code, unused_imports)
)]

#[macro_use(message)]
extern crate geoclaim_common;

mod change;
mod columns;
mod described;
#[cfg(feature = "gpkg")]
mod gpkg;
mod group;
mod layout;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
mod own;
mod ownership;
mod place;
#[cfg(feature = "postgis")]
mod postgis;
mod server;
mod succession;

pub use change::{
    ColumnDifference, IdOrigin, RowScope, TableChange, TableDifferences, TableRow, TableRows,
    TableStatus,
};
#[cfg(feature = "postgis")]
use columns::renamed;
pub use described::LayerDescription;
pub use group::{GroupChange, GroupOutcome};
pub use ownership::{AsideCell, AsideRequest, FeatureScope, LayerLineage, OwnOutcome};
pub use place::TablePlace;
pub use server::PostgisServer;
#[cfg(any(feature = "gpkg", feature = "postgis"))]
use {
    columns::{ColumnList, TableColumns, blocked_change_fault},
    described::{DescriptionMerge, StoredStyle, comparable_style},
    group::blocked_drop_fault,
    layout::{Dialect, TableLayout},
    succession::{RowPairing, Succession, Successors},
};
