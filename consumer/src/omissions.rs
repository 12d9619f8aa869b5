//! Counts what the tables of a GeoPackage and of PostGIS cannot hold as it was published.

use std::borrow::Cow;

use geoclaim_common::telemetry;
use parking_lot::Mutex;
use serde::Serialize;

use crate::sink::FeatureState;

/// Numbers of features that a copy lacks, or has in another form than they were published.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Omissions {
    /// Discarded events whose feature has a null or empty geometry, and so is in no area.
    pub without_geometry: u64,
    /// Applied features with a fourth ordinate, which the geometry column does not have.
    pub measures: u64,
    /// Applied features with NUL in a property. Only the column `properties` of a GeoPackage keeps it.
    pub nul_characters: u64,
    /// Applied features with an open ring, which the sink has closed.
    pub closed_rings: u64,
}

/// Live counts of a consumer. The first case of each kind is logged.
#[derive(Debug, Default)]
pub(crate) struct OmissionCounter(Mutex<Omissions>);

impl OmissionCounter {
    pub(crate) fn now(&self) -> Omissions {
        *self.0.lock()
    }

    pub(crate) fn count_without_geometry(&self) {
        self.0.lock().without_geometry += 1;
    }

    /// Counts a state that a table has stored.
    pub(crate) fn count_stored(&self, feature_id: &str, state: &FeatureState) {
        let count = |number: &mut u64, what| {
            *number += 1;
            if *number == 1 {
                telemetry::not_stored_as_published(feature_id, what);
            }
        };

        if state.extent.has_z && has_fourth_ordinate(state) {
            let what = "measures (a fourth ordinate) are not stored";
            count(&mut self.0.lock().measures, what);
        }
        if state.properties().is_some_and(has_nul) {
            let what = "NUL characters are left out of the properties; only a GeoPackage keeps them, in its column \"properties\"";
            count(&mut self.0.lock().nul_characters, what);
        }
        if state.members.open_rings > 0 {
            count(&mut self.0.lock().closed_rings, "open rings are closed");
        }
    }
}

/// How JSON text writes the character NUL.
const ESCAPED_NUL: &str = "\\u0000";

/// Returns the offset of each NUL in JSON text: `\u0000` after an even number of backslashes.
fn nul_offsets(json: &str) -> impl Iterator<Item = usize> {
    let offsets = json.match_indices(ESCAPED_NUL).map(|(at, _)| at);
    offsets.filter(move |at| {
        let backslashes = json[..*at].bytes().rev().take_while(|byte| *byte == b'\\');
        backslashes.count().is_multiple_of(2)
    })
}

fn has_nul(json: &str) -> bool {
    nul_offsets(json).next().is_some()
}

/// Returns JSON text without the character NUL in its names and values.
#[cfg_attr(not(feature = "postgis"), allow(dead_code))]
pub(crate) fn without_nul(json: &str) -> Cow<'_, str> {
    let mut kept = String::new();
    let mut start = 0;
    for at in nul_offsets(json) {
        kept += &json[start..at];
        start = at + ESCAPED_NUL.len();
    }

    if start == 0 {
        return Cow::Borrowed(json);
    }
    Cow::Owned(kept + &json[start..])
}

/// Returns whether a position has four numbers. A `bbox` has as many, but follows its name.
fn has_fourth_ordinate(state: &FeatureState) -> bool {
    let body = state.body.bytes();
    let text = state
        .members
        .geometry
        .clone()
        .map_or(&body[..], |range| &body[range]);

    memchr::memchr_iter(b'[', text).any(|start| {
        // A position is an array without arrays or strings in it.
        let rest = &text[start + 1..];
        let end = memchr::memchr3(b'[', b']', b'"', rest).unwrap_or(0);
        let name = text[..start].trim_ascii_end().strip_suffix(b":");
        rest.get(end) == Some(&b']')
            && memchr::memchr_iter(b',', &rest[..end]).count() > 2
            && name.is_none_or(|name| name.trim_ascii_end().ends_with(b"\"coordinates\""))
    })
}
