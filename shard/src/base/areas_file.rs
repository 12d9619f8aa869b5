//! Reads areas from a file of GeoJSON or WKT.

use std::{convert::Infallible, path::Path, sync::Arc};

use geoclaim_common::{Fault, FeatureFilter, ToMessage};
use geoclaim_consumer::areas::{Area, AreaForms, AreaSet, LiveAreas, watch::Reload};

use super::area_reader::{AreaReader, begins_like_wkt, unreadable_areas};

/// The reader of a shard.
pub(crate) const GEOJSON_AND_WKT: AreaReader = AreaReader {
    read: read_forms,
    file_of: |path| path,
};

/// Number of bytes at the start of a file that show its format.
const START_BYTES: usize = 4_096;

/// Reads the areas of a file: GeoJSON or WKT, as [`parse_areas`](geoclaim_consumer::areas::parse_areas) describes it.
/// Blocks while it reads.
///
/// # Errors
/// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if the file cannot be read, has no valid
/// areas, or has another format. The crate `geoclaim` reads those.
pub fn read_areas(path: impl AsRef<Path>) -> Result<Vec<Area>, Fault> {
    GEOJSON_AND_WKT.areas(path.as_ref())
}

/// Reads the areas of a file that match a filter, and keeps the coordinates that the file has. Features in
/// the same CRS are compared with those, so that a point on a border is inside.
///
/// # Errors
/// Returns the errors of [`read_areas`], and one if no area matches.
pub fn read_area_set(
    path: impl AsRef<Path>,
    filter: Option<&FeatureFilter>,
) -> Result<AreaSet, Fault> {
    read_forms(path.as_ref(), filter, false).map(AreaForms::into_set)
}

/// Replaces `areas` by those of [`read_areas`] whenever the file changes, and passes each result to
/// `report`. Invalid areas are not used.
pub async fn reload_areas(
    path: &Path,
    areas: Arc<LiveAreas>,
    report: impl Fn(Reload),
) -> Infallible {
    GEOJSON_AND_WKT.reload(path, None, areas, report).await
}

fn read_forms(
    path: &Path,
    filter: Option<&FeatureFilter>,
    needs_wgs84: bool,
) -> Result<AreaForms, Fault> {
    // Another format can cause these errors: a geodatabase is a folder, and TopoJSON is invalid GeoJSON.
    let refusal = |cause: &dyn ToMessage| {
        let hint = "for other formats than GeoJSON and WKT in UTF-8, use the crate `geoclaim` instead of geoclaim-shard";
        unreadable_areas(path, &message!("{cause}; hint: {hint}"))
    };

    let text = std::fs::read(path).map_err(|error| {
        // `FILE|LAYER` names a layer of another format.
        if path.is_dir() || path.to_string_lossy().contains('|') {
            refusal(&error)
        } else {
            unreadable_areas(path, &error)
        }
    })?;
    let start = &text[..text.len().min(START_BYTES)];
    if !begins_like_json(start) && !begins_like_wkt(start) {
        return Err(refusal(&"it is neither GeoJSON nor WKT"));
    }
    AreaForms::of_text(&text, filter, None)
        .checked(needs_wgs84)
        .map_err(|error| refusal(&error))
}

/// Returns whether a file begins like JSON, or like a text sequence of RFC 8142.
fn begins_like_json(start: &[u8]) -> bool {
    String::from_utf8_lossy(start)
        .trim_start_matches('\u{feff}')
        .trim_start()
        .starts_with(['{', '[', '\u{1e}'])
}
