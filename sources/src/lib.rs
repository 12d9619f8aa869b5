//! Reads map features from files, databases and web addresses.
//!
//! It lies between `geoclaim-table`, which has the rows, and `geoclaim-producer`.
//!
//! A [`Source`](source::Source) names the input. For a stream, it gives the text of GeoJSON features;
//! for a dataset, it gives batches of typed rows. The crate `geoclaim-producer` re-exports these
//! modules, and publishes what they read.

#[macro_use(message)]
extern crate geoclaim_common;

pub mod event_time;
pub mod identity;
mod metadata;
#[cfg(feature = "parquet")]
pub mod parquet;
mod path_columns;
pub mod read;
pub mod source;
pub mod table;
mod table_columns;
mod wkb;

pub use metadata::{EventMetadata, EventProperties};

/// What the other crates of geoclaim need of this one.
pub mod plumbing {
    pub use crate::metadata::trace_headers;
    #[cfg(feature = "postgis")]
    pub use crate::source::postgis::followed::{
        FollowSetback, FollowedTable, KeyBatch, Listing, RowList, TableSession,
    };
    pub use crate::source::{
        column_filter::ColumnFilter,
        column_ledger::{ChoiceMemory, ColumnLedger},
        streamed_table::StreamedTable,
    };
    pub use crate::table_columns::{columns_by_table, id_rules_of, listed, split_column};
}
