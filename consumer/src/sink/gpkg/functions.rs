//! SQL functions: one that returns the geometry of a row that is being written, and those that the
//! triggers of a spatial index call.
//!
//! The triggers run in the process that changes a row, so the sink must have these functions.
#![allow(
    unsafe_code,
    reason = "rusqlite copies each value that it passes to SQLite, and a geometry can be hundreds of megabytes large"
)]

use std::{cell::RefCell, ffi::c_int, ptr};

use bytes::Bytes;
use rusqlite::{Connection, Result, ffi, functions::FunctionFlags};

/// Name of the function that returns the geometry of the row.
pub(super) const GEOMETRY: &str = "geoclaim_geometry";

/// [`GEOMETRY`] as a C string.
const GEOMETRY_NAME: &std::ffi::CStr = c"geoclaim_geometry";

thread_local! {
    /// Geometry of the row that this thread is writing.
    static WRITTEN: RefCell<Option<Bytes>> = const { RefCell::new(None) };
}

/// Runs a statement in which [`GEOMETRY`] returns `geometry`.
pub(super) fn with_geometry<T>(geometry: Option<Bytes>, run: impl FnOnce() -> T) -> T {
    WRITTEN.replace(geometry);
    let done = run();
    WRITTEN.replace(None);
    done
}

/// Returns the geometry to SQLite without copying it.
unsafe extern "C" fn geometry(
    context: *mut ffi::sqlite3_context,
    _count: c_int,
    _arguments: *mut *mut ffi::sqlite3_value,
) {
    WRITTEN.with_borrow(|geometry| match geometry {
        // SAFETY: SQLite passes a valid context. Without a destructor, it reads the bytes as long
        // as the statement runs. `with_geometry` keeps them until then.
        Some(bytes) => unsafe {
            ffi::sqlite3_result_blob64(context, bytes.as_ptr().cast(), bytes.len() as u64, None);
        },
        // SAFETY: as above.
        None => unsafe { ffi::sqlite3_result_null(context) },
    });
}

/// Names of the functions for the edges of a geometry, with the position of the edge in the header.
const EDGES: [(&str, usize); 4] = [
    ("ST_MinX", 0),
    ("ST_MaxX", 1),
    ("ST_MinY", 2),
    ("ST_MaxY", 3),
];

/// Adds the functions to a connection.
pub fn register(connection: &Connection) -> Result<()> {
    let flags = ffi::SQLITE_UTF8 | ffi::SQLITE_DIRECTONLY;
    // SAFETY: the connection is open, the name ends with NUL, and the function needs no data of its
    // own.
    let code = unsafe {
        ffi::sqlite3_create_function_v2(
            connection.handle(),
            GEOMETRY_NAME.as_ptr(),
            0,
            flags,
            ptr::null_mut(),
            Some(geometry),
            None,
            None,
            None,
        )
    };
    if code != ffi::SQLITE_OK {
        return Err(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None));
    }
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    connection.create_scalar_function("ST_IsEmpty", 1, flags, |context| {
        let blob = context.get_raw(0).as_blob_or_null()?;
        Ok(blob.map(|blob| edge(blob, 0).is_none()))
    })?;
    for (name, at) in EDGES {
        connection.create_scalar_function(name, 1, flags, move |context| {
            let blob = context.get_raw(0).as_blob_or_null()?;
            Ok(blob.and_then(|blob| edge(blob, at)))
        })?;
    }
    Ok(())
}

/// Returns an edge of a geometry blob: west, east, south or north; `None` for an empty geometry.
///
/// The sink writes the edges of every geometry into the header. GDAL leaves them out for points.
pub(super) fn edge(blob: &[u8], at: usize) -> Option<f64> {
    const EMPTY: u8 = 0b1_0000;
    const EDGES: u8 = 0b1110;
    let flags = *blob.get(3)?;
    let start = match (flags & EMPTY, flags & EDGES) {
        (0, 0) => 8 + 5 + 8 * (at / 2),
        (0, _) => 8 + 8 * at,
        _ => return None,
    };
    let number = blob.get(start..start + 8)?;
    Some(f64::from_le_bytes(number.try_into().ok()?))
}
