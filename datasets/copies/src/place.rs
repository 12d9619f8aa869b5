//! Passes the work on a table to the code for its kind of database.

use std::path::PathBuf;

use geoclaim_common::{Fault, Setting};

use super::{
    change::{TableChange, TableDifferences, TableStatus},
    group::{GroupChange, GroupOutcome},
    ownership::{AsideCell, AsideRequest},
    server::PostgisServer,
};

/// File or database with tables.
#[derive(Clone)]
pub enum TablePlace {
    /// Path of a GeoPackage.
    GeoPackage(PathBuf),
    /// A database.
    Postgis(PostgisServer),
}

#[cfg_attr(
    not(any(feature = "gpkg", feature = "postgis")),
    allow(unused_variables)
)]
impl TablePlace {
    /// Returns the status of some layers, or of all that are pulled. Changes nothing.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read.
    pub fn statuses(&self, layers: Option<&[String]>) -> Result<Vec<TableStatus>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::gpkg::statuses(file, layers),
            #[cfg(feature = "postgis")]
            Self::Postgis(server) => wait(crate::postgis::statuses(server, layers)),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Passes the id and the digest of each row of an intact layer to `visit`.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read, and the errors of `visit`.
    pub fn each_digest(
        &self,
        layer: &str,
        visit: &mut dyn FnMut(&str, i64) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::gpkg::each_digest(file, layer, visit),
            #[cfg(feature = "postgis")]
            Self::Postgis(server) => wait(crate::postgis::each_digest(server, layer, visit)),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Returns the WKB that an intact layer has for a feature. A user can have edited it.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read.
    pub fn geometry(
        &self,
        layer: &str,
        status: &TableStatus,
        id: &str,
    ) -> Result<Option<Vec<u8>>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::gpkg::geometry(file, layer, status, id),
            #[cfg(feature = "postgis")]
            Self::Postgis(server) => wait(crate::postgis::geometry(server, layer, status, id)),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Compares a layer with all its rows. Returns `None` if a writer has changed the layer since the
    /// change was made.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read.
    pub fn compare(
        &self,
        layer: &str,
        change: &TableChange<'_>,
    ) -> Result<Option<TableDifferences>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::gpkg::compare(file, layer, change),
            #[cfg(feature = "postgis")]
            Self::Postgis(server) => wait(crate::postgis::compare(server, layer, change)),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Returns the user's values that are set aside, and deletes them on request.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read or written.
    pub fn set_aside(&self, request: AsideRequest<'_>) -> Result<Vec<AsideCell>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::gpkg::set_aside(file, request),
            #[cfg(feature = "postgis")]
            Self::Postgis(server) => wait(crate::postgis::set_aside(server, request)),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Applies changes in one transaction. Returns `None` if another writer has changed one of the layers since they
    /// were made, or has created the file meanwhile.
    ///
    /// # Errors
    /// Returns an error if the place cannot be written, or if a layer is somebody else's, or refuses its change.
    pub fn apply(&self, group: &GroupChange<'_>) -> Result<Option<GroupOutcome>, Fault> {
        group.check_names()?;
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(path) => crate::gpkg::apply(path, group),
            #[cfg(feature = "postgis")]
            Self::Postgis(server) => wait(crate::postgis::apply(server, group)),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }
}

#[cfg(feature = "postgis")]
fn wait<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(work)
}

fn not_compiled() -> Fault {
    let detail = message!(
        "cannot use the copy: its kind is not compiled in; hint: build with the Cargo feature gpkg or postgis"
    );
    Fault::configuration(detail).about(Setting::CargoFeatures)
}
