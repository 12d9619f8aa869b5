//! Row that the GeoPackage has for the state of a feature.

use std::io;

use bytes::Bytes;
use geoclaim_common::Spool;
use rusqlite::{Result, ffi};

use super::{boxes::Edges, geometry::encode, parameter::SqlParameter};
use crate::sink::{Change, FeatureState, wkb::Wkb};

/// Maximum length of a geometry blob, in bytes. A row of SQLite can have 1,000,000,000 bytes; the
/// rest is for the properties.
const MAX_BLOB_BYTES: usize = 900_000_000;

/// Columns that every feature has, besides the geometry, in the order of the values.
pub(super) const FIXED: [&str; 8] = [
    "feature_id",
    "properties",
    "areas",
    "event_id",
    "version",
    "occurred_at",
    "body_sha256",
    "clipped_to",
];

/// Values of a row.
pub(super) struct LayerRow<'a> {
    change: &'a Change,
    state: &'a FeatureState,
    version: Option<i64>,
    encoded: Option<Wkb>,
    pub(super) properties: Option<&'a str>,
}

/// What a change asks of the table.
pub(super) enum WantedRow<'a> {
    /// Write this row.
    Row(LayerRow<'a>),
    /// Remove or mark the row.
    Gone,
    /// Nothing: a GeoPackage cannot store the state, for this reason.
    Flawed(String),
}

impl<'a> WantedRow<'a> {
    /// Encodes the state of a change. `version` is the value of that column.
    pub(super) fn of(change: &'a Change, version: Option<i64>, spool: &Spool) -> Result<Self> {
        let Some(state) = change.state() else {
            return Ok(Self::Gone);
        };
        if let Some(why) = state.properties_flaw() {
            return Ok(Self::Flawed(why));
        }

        let encoded = encode(state, spool).map_err(full)?;
        if encoded
            .as_ref()
            .is_some_and(|wkb| wkb.bytes.len() > MAX_BLOB_BYTES)
        {
            return Ok(Self::Flawed(format!(
                "cannot store the geometry: it needs more than {MAX_BLOB_BYTES} bytes, the limit of a GeoPackage"
            )));
        }

        Ok(Self::Row(LayerRow {
            change,
            state,
            version,
            encoded,
            properties: state.properties(),
        }))
    }

    pub(super) fn row(&self) -> Option<&LayerRow<'a>> {
        match self {
            Self::Row(row) => Some(row),
            Self::Gone | Self::Flawed(_) => None,
        }
    }
}

impl<'a> LayerRow<'a> {
    pub(super) fn blob(&self) -> Option<&[u8]> {
        self.encoded.as_ref().map(|wkb| &*wkb.bytes)
    }

    pub(super) fn geometry(&self) -> Option<Bytes> {
        self.encoded.as_ref().map(|wkb| wkb.bytes.clone())
    }

    /// Returns the planar bounding box.
    pub(super) fn bounds(&self) -> Option<Edges> {
        let [west, south, east, north] = self.encoded.as_ref()?.bounds?;
        Some([west, east, south, north])
    }

    /// Returns the values of [`FIXED`].
    pub(super) fn fixed(&self) -> [SqlParameter<'a>; FIXED.len()] {
        let Self { change, state, .. } = *self;
        let occurred_at = change
            .occurred_at
            .map(|moment| moment.to_rfc3339_with_millis());
        let digest = state.body.claim().map(|claim| claim.digest.to_string());
        [
            SqlParameter::Text(&change.feature_id),
            self.properties
                .map_or(SqlParameter::NULL, SqlParameter::Text),
            SqlParameter::owned(state.areas_json()),
            SqlParameter::Text(&change.event_id),
            SqlParameter::owned(self.version),
            SqlParameter::owned(occurred_at),
            SqlParameter::owned(digest),
            SqlParameter::owned(state.clipped_to.map(|digest| digest.to_string())),
        ]
    }
}

/// Returns the error for a temporary file that cannot be written. The consumer retries it, as if
/// the disk of the GeoPackage were full.
pub fn full(error: io::Error) -> rusqlite::Error {
    rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_FULL), Some(error.to_string()))
}
