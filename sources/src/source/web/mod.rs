//! Inputs at a URL. Each is downloaded whole into a temporary folder, and then read as a file.
//!
//! `file.rs` downloads a file, `unpack.rs` unpacks it, and `page_signs.rs` detects pagination.
//! `arcgis.rs` fetches the rows of a layer, and `staging.rs` writes them into a GeoPackage.
#![warn(clippy::too_many_lines, clippy::match_bool)]

mod address;
#[cfg(feature = "http")]
mod arcgis;
mod download;
#[cfg(feature = "http")]
mod downloaded_text;
#[cfg(feature = "http")]
mod esri_geometry;
#[cfg(feature = "http")]
mod esri_ids;
#[cfg(feature = "http")]
mod esri_json;
#[cfg(feature = "http")]
mod esri_layer;
#[cfg(feature = "http")]
mod esri_pages;
#[cfg(feature = "http")]
mod esri_query;
#[cfg(feature = "http")]
mod esri_service;
#[cfg(feature = "http")]
mod esri_values;
mod fetched;
#[cfg(feature = "http")]
mod file;
#[cfg(feature = "http")]
mod file_name;
#[cfg(feature = "http")]
mod markup;
#[cfg(feature = "http")]
mod page_signs;
#[cfg(feature = "http")]
mod page_size;
#[cfg(feature = "http")]
mod reported_error;
mod service_layer;
#[cfg(feature = "http")]
mod staged_metadata;
#[cfg(feature = "http")]
mod staging;
#[cfg(feature = "http")]
mod unpack;

pub(super) use address::shown;
pub use address::{advice_for_pages, is_address};
pub use download::WebRequest;
use fetched::FetchedFile;
pub use fetched::WebDownload;
