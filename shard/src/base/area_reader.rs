//! Reads and watches a file of areas, with the reader that a crate has.

use std::{convert::Infallible, path::Path, sync::Arc};

use geoclaim_common::{Fault, FeatureFilter, ToMessage};
use geoclaim_consumer::areas::{
    Area, AreaForms, LiveAreas,
    watch::{Reload, watch},
};

/// How areas are read from files. The crate `geoclaim` has a reader for more formats than a shard.
#[derive(Clone, Copy, Debug)]
pub struct AreaReader {
    /// Reads the areas that match a filter. The last argument demands that they exist in WGS 84.
    pub read: fn(&Path, Option<&FeatureFilter>, bool) -> Result<AreaForms, Fault>,
    /// Returns the file of a path, which can also name a layer.
    pub file_of: fn(&Path) -> &Path,
}

impl AreaReader {
    /// Returns the areas in WGS 84.
    pub fn areas(self, path: &Path) -> Result<Vec<Area>, Fault> {
        Ok((self.read)(path, None, true)?.in_wgs84?)
    }

    /// Replaces `areas` whenever the file changes, and passes each result to `report`.
    pub async fn reload(
        self,
        path: &Path,
        filter: Option<FeatureFilter>,
        areas: Arc<LiveAreas>,
        report: impl Fn(Reload),
    ) -> Infallible {
        let path_with_layer = path.to_owned();
        let load = move || {
            (self.read)(&path_with_layer, filter.as_ref(), true)
                .map(AreaForms::into_set)
                .map_err(|fault| fault.message.without_action())
        };
        watch((self.file_of)(path), load, areas, report).await
    }
}

/// Returns the error for a file of areas.
pub fn unreadable_areas(path: &Path, cause: &dyn ToMessage) -> Fault {
    Fault::configuration(message!(
        "cannot read areas from {}: {cause}",
        path.display()
    ))
    .with_quoted_cause()
}

/// Returns whether a file begins like WKT or a box. Its commas would make it look like CSV.
pub fn begins_like_wkt(start: &[u8]) -> bool {
    let start = String::from_utf8_lossy(start).to_ascii_uppercase();
    let start = start.trim_start_matches('\u{feff}').trim();
    let word = start.split(['(', '=']).next().unwrap_or_default();
    // WKT begins with a short keyword before `(`, and EWKT with `SRID=`.
    let is_word = word.len() < 25
        && word
            .chars()
            .all(|letter| letter.is_ascii_alphabetic() || letter == ' ');
    // The hint `sep=;` of Excel, or a title such as `Districts (2024)`, begins a CSV file.
    let is_title = start[word.len()..].starts_with('(')
        && word.ends_with(' ')
        && start.lines().nth(1).is_some()
        && ![
            "POINT", "LINE", "POLY", "GEOM", "CURVE", "SURFACE", "CIRC", "TRIANGLE", "TIN ", "BOX",
        ]
        .iter()
        .any(|part| word.contains(part));
    let is_wkt = is_word && word.len() < start.len() && word.trim() != "SEP" && !is_title;
    is_wkt || geoclaim_consumer::areas::parse_box(start).is_some()
}
