//! Windows. The items have their whole descriptions in the folder `unix`.

pub(super) mod files;
pub(super) mod places;
pub(super) mod process;

/// Opens a connection. Locks belong to a handle here, so it is safe beside other users of its file in this process.
///
/// # Errors
/// Returns an error if the file cannot be opened.
#[cfg(feature = "sqlite")]
pub fn connect(
    path: impl AsRef<std::path::Path>,
    flags: rusqlite::OpenFlags,
) -> rusqlite::Result<rusqlite::Connection> {
    rusqlite::Connection::open_with_flags(path, flags)
}
