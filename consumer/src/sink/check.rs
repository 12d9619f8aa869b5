//! Checks of a layer beyond its rows: the spatial index, and the columns of the properties.

use async_trait::async_trait;
use geoclaim_common::{Fault, schema::DatabaseColumn};

/// Layer whose spatial index and columns can be compared with those of a new copy of its rows.
#[async_trait]
pub trait LayerCheck: Send + Sync {
    /// Returns what is wrong with the spatial index, if anything.
    async fn index_flaw(&self) -> Result<Option<String>, Fault>;

    /// Builds the spatial index anew.
    async fn rebuild_index(&self) -> Result<(), Fault>;

    /// Restores the CRS of the layer, if a user's change of it keeps a repair from writing the rows.
    async fn restore_system(&self) -> Result<(), Fault> {
        Ok(())
    }

    /// Returns whether a column lacks values, because the database has refused to add or to widen it.
    async fn has_unfilled_column(&self) -> Result<bool, Fault> {
        Ok(false)
    }

    /// Adds the columns of the source, gives them its types if their values fit, and drops other empty ones.
    /// Returns whether the layer has needed no more than new columns, and has got them.
    async fn follow_types(&self, types: &[DatabaseColumn]) -> Result<bool, Fault>;

    /// Returns the columns that a new copy would have with another type or name. With `repairs`,
    /// changes them, and returns only those that the database refuses. `types` has the columns of the
    /// source, if they are known.
    ///
    /// Call it after [`Replica::differences`](super::Replica::differences) has seen all features,
    /// because PostgreSQL does not store whether a number was written as `1e3` or as `1000`.
    async fn column_flaws(
        &self,
        types: &[DatabaseColumn],
        repairs: bool,
    ) -> Result<Vec<ColumnFlaw>, Fault>;
}

/// Column of a property that has its type or its name from rows that are gone, or that lacks values.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct ColumnFlaw {
    /// Name of the column.
    pub column: String,
    /// Type of the column, such as `text` or `real`.
    pub column_type: String,
    /// Name that the column should have. It differs if an empty column has taken the name of the
    /// property.
    pub right_column: String,
    /// Narrowest type for the present values, such as `integer`.
    pub right_type: String,
    /// Whether the column cannot hold some values, and has null in their place.
    pub lacks_values: bool,
    /// Reason why a repair has left the column as it is, such as a view that needs its type.
    pub obstacle: Option<String>,
}

impl ColumnFlaw {
    /// Describes a column of a pulled table. The type is `none` where the column is absent or must be.
    #[doc(hidden)]
    pub fn of_table(column: String, has: Option<String>, needs: Option<String>) -> Self {
        Self {
            right_column: column.clone(),
            column,
            column_type: has.unwrap_or_else(|| "none".to_owned()),
            right_type: needs.unwrap_or_else(|| "none".to_owned()),
            lacks_values: false,
            obstacle: None,
        }
    }
}
