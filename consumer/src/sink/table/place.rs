//! Passes the work on a table to the code for its kind of database.

use std::path::PathBuf;

use geoclaim_common::{Fault, Setting};

use super::change::{HeldGeometry, TableChange, TableDifferences, TableStatus};

/// File or database with tables.
#[derive(Clone)]
pub enum TablePlace {
    /// Path of a GeoPackage.
    GeoPackage(PathBuf),
    /// URL of a database, which can contain a password.
    Postgis(String),
}

impl TablePlace {
    /// Returns the status of one layer, or of all that are pulled. Changes nothing.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read.
    #[cfg_attr(
        not(any(feature = "gpkg", feature = "postgis")),
        allow(unused_variables)
    )]
    pub fn statuses(&self, layer: Option<&str>) -> Result<Vec<TableStatus>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::sink::gpkg::pulled::statuses(file, layer),
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => wait(crate::sink::postgis::pulled::statuses(url, layer)),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Passes the id and the digest of each row of an intact layer to `visit`.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read, and the errors of `visit`.
    #[cfg_attr(
        not(any(feature = "gpkg", feature = "postgis")),
        allow(unused_variables)
    )]
    pub fn each_digest(
        &self,
        layer: &str,
        visit: &mut dyn FnMut(&str, i64) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::sink::gpkg::pulled::each_digest(file, layer, visit),
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => {
                wait(crate::sink::postgis::pulled::each_digest(url, layer, visit))
            }
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Returns the geometry of a feature in an intact layer.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read.
    #[cfg_attr(
        not(any(feature = "gpkg", feature = "postgis")),
        allow(unused_variables)
    )]
    pub fn geometry(
        &self,
        layer: &str,
        status: &TableStatus,
        id: &str,
    ) -> Result<HeldGeometry, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::sink::gpkg::pulled::geometry(file, layer, status, id),
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => wait(crate::sink::postgis::pulled::geometry(
                url, layer, status, id,
            )),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Compares a layer with all its rows. Returns `None` if a writer has changed the layer since the
    /// change was made.
    ///
    /// # Errors
    /// Returns an error if the place cannot be read.
    #[cfg_attr(
        not(any(feature = "gpkg", feature = "postgis")),
        allow(unused_variables)
    )]
    pub fn compare(
        &self,
        layer: &str,
        change: &TableChange<'_>,
    ) -> Result<Option<TableDifferences>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(file) => crate::sink::gpkg::pulled::compare(file, layer, change),
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => wait(crate::sink::postgis::pulled::compare(url, layer, change)),
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }

    /// Runs `work` in one transaction, and commits that if it returns a value. The result is also `None`
    /// if another writer has created the file meanwhile.
    ///
    /// # Errors
    /// Returns an error if the place cannot be written, and the errors of `work`.
    #[cfg_attr(
        not(any(feature = "gpkg", feature = "postgis")),
        allow(unused_variables)
    )]
    pub fn write<T>(
        &self,
        work: impl FnOnce(&TableTransaction<'_>) -> Result<Option<T>, Fault>,
    ) -> Result<Option<T>, Fault> {
        match self {
            #[cfg(feature = "gpkg")]
            Self::GeoPackage(path) => crate::sink::gpkg::pulled::in_transaction(path, |file| {
                work(&TableTransaction(&|layer, change| {
                    crate::sink::gpkg::pulled::apply(path, file, layer, change)
                }))
            }),
            #[cfg(feature = "postgis")]
            Self::Postgis(url) => {
                use crate::sink::postgis::pulled::{Session, apply};
                let session = wait(Session::begin(url))?;
                let done = work(&TableTransaction(&|layer, change| {
                    wait(apply(&session, layer, change))
                }))?;
                if done.is_some() {
                    wait(session.commit())?;
                }
                Ok(done)
            }
            #[allow(unreachable_patterns)]
            _ => Err(not_compiled()),
        }
    }
}

type ApplyChange<'a> =
    dyn Fn(&str, &TableChange<'_>) -> Result<Option<TableDifferences>, Fault> + 'a;

/// Transaction that changes layers of one place.
pub struct TableTransaction<'a>(&'a ApplyChange<'a>);

impl TableTransaction<'_> {
    /// Applies a change. Returns `None` if another writer has changed the layer since the change was made.
    ///
    /// # Errors
    /// Returns an error if the layer is somebody else's, or refuses the change. The transaction must then
    /// not be committed.
    pub fn apply(
        &self,
        layer: &str,
        change: &TableChange<'_>,
    ) -> Result<Option<TableDifferences>, Fault> {
        (self.0)(layer, change)
    }
}

impl std::fmt::Debug for TableTransaction<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TableTransaction")
    }
}

#[cfg(feature = "postgis")]
fn wait<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(work)
}

fn not_compiled() -> Fault {
    let detail = "cannot use the copy: its kind is not compiled in; build geoclaim with the feature gpkg or postgis";
    Fault::configuration(detail).about(Setting::CargoFeatures)
}

impl std::fmt::Debug for TablePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::GeoPackage(file) => file.fmt(f),
            Self::Postgis(_) => f.write_str("Postgis"),
        }
    }
}
