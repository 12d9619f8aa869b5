//! What the readers of tables share. For a stream, they write rows as lines of GeoJSON; for a push, they make batches.

mod batches;
mod key;
mod typed;
mod writer;

pub(crate) use batches::Batches;
pub use key::SourceKey;
pub use typed::TypedBatch;
pub use typed::unfit_problem;
#[cfg(feature = "parquet")]
pub(crate) use typed::{BATCH_BYTES, BATCH_ROWS, BatchHeads};
pub(crate) use typed::{BatchBuilder, BatchRequest, TypedBatches};
#[cfg(feature = "postgis")]
pub(crate) use writer::RowSink;
pub(crate) use writer::{FeatureWriter, TableOutput};

use std::collections::BTreeMap;

use geoclaim_common::schema::{DatabaseColumn, Schema};
use geoclaim_geometry::{geojson::BodyCrs, system::ReferenceSystem, wkb::GeometryKind};
use geoclaim_table::description::TableDescription;

/// What is known about lines of GeoJSON that were made from a table.
#[derive(Clone, Debug, Default)]
pub struct TableFacts {
    /// Reference system of the lines.
    pub crs: BodyCrs,
    /// What the table says about its geometries.
    pub geometries: GeometryFacts,
    /// Whether each row of the table is a line.
    pub has_all_rows: bool,
    /// Whether the rows outside a box are left out.
    pub(crate) is_filtered_by_bbox: bool,
    pub(crate) schema: Schema,
    /// Whether the table declares the types of its columns. Otherwise, its values show them.
    pub(crate) has_types: bool,
    /// Whether its ids are row numbers or a primary key, which count only within the table.
    pub(crate) is_numbered: bool,
    /// The key of the table.
    pub key: SourceKey,
    /// Columns that are no properties: those of the geometry, and a primary key.
    pub(crate) other_columns: Vec<String>,
    /// Columns that the schema lacks, because the user may not read them.
    pub(crate) unreadable_columns: Vec<String>,
    /// Columns whose types depend on their values, or that earlier versions have guessed differently.
    pub guessed_columns: Vec<String>,
    /// Most characters in the columns that declare a limit.
    pub widths: BTreeMap<String, u32>,
    /// Columns of a CSV file that the options declare as text.
    pub text_columns: Vec<String>,
    /// Decimal mark of a CSV file that the options or the dataset declare.
    pub decimal_mark: Option<crate::source::DecimalMark>,
    /// `None` for a file.
    pub database_input: Option<DatabaseInput>,
    /// The properties with their types; empty for a file.
    pub(crate) database_columns: Vec<DatabaseColumn>,
    /// Empty unless a push wants it.
    pub description: TableDescription,
}

/// What is read of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseInput {
    /// A whole table or view.
    Relation,
    /// The result of the user's query.
    Query,
}

/// What a table says about its geometries, beyond what GeoJSON can hold.
#[derive(Clone, Debug, Default)]
pub struct GeometryFacts {
    /// The CRS that it declares, unless the settings overrule that. Only a push gets it.
    pub system: Option<ReferenceSystem>,
    /// Type of all geometries.
    pub kind: Option<GeometryKind>,
    /// Whether it lists the types that its geometries have, as GeoParquet can.
    pub lists_kinds: bool,
    /// Name of geodesic edges in GeoParquet; `None` for straight ones.
    pub edges: Option<&'static str>,
    /// Whether the table has no geometry column. Only a push takes such a table.
    pub is_absent: bool,
    /// Name of that column.
    pub column: Option<String>,
    /// Columns of a CSV file or a database that the geometries come from.
    pub chosen_columns: Vec<String>,
    /// Whether the options name these.
    pub are_named: bool,
}

impl TableFacts {
    /// Returns the names of all columns that can be dropped.
    pub fn property_names(&self) -> impl Iterator<Item = &String> {
        self.schema
            .columns
            .iter()
            .map(|column| &column.name)
            .chain(&self.unreadable_columns)
    }
}

/// Returns the name in a schema for a type. It is the one that its geometries have in GeoJSON.
pub(crate) fn geometry_type(kind: Option<GeometryKind>) -> Option<String> {
    kind.map(|kind| kind.straight().to_string())
}

/// Returns a name in double quotes, for SQL.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
