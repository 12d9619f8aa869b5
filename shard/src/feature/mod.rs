//! A feature as a reader gets it: in WGS 84, and independent of the memory budget of its job.

pub(crate) mod new;
mod values;
mod wkb;

use std::{borrow::Cow, io};

use bytes::Bytes;
use geoclaim_common::{Fault, Spool};
use geoclaim_consumer::sink::{Change, ChangeKind, FeatureState, PlainFeature};

/// What has happened to a feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureChange {
    /// The feature is in the areas, with these values.
    Upsert,
    /// The feature exists, but is no longer in the areas.
    Left,
    /// The feature was deleted.
    Deleted,
}

impl FeatureChange {
    /// Returns `upsert`, `left` or `deleted`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Upsert => "upsert",
            Self::Left => "left",
            Self::Deleted => "deleted",
        }
    }
}

/// A verified feature. One that has left or was deleted has only its id.
///
/// [`geometry`](Self::geometry) and [`properties_as`](Self::properties_as) give its values as types of Rust.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RegionFeature {
    /// Id of the feature.
    pub id: String,
    /// Always [`FeatureChange::Upsert`] in the state of a region.
    pub change: FeatureChange,
    /// The properties as JSON text, unchanged.
    pub properties: Option<String>,
    /// The geometry as ISO WKB, in WGS 84.
    pub wkb: Option<Bytes>,
    /// Least and greatest coordinates: `[xmin, ymin, xmax, ymax]`. `None` without coordinates.
    pub bounds: Option<[f64; 4]>,
    /// Whether the GeoJSON has the id as a number.
    #[doc(hidden)]
    pub has_number_id: bool,
    /// Bounding box in WGS 84, if the geometry is in another CRS. Only a sorter needs it.
    #[doc(hidden)]
    pub wgs84_bbox: Option<[f64; 4]>,
}

/// Returns whether the member `id` of a body has an id as a number.
fn is_number(id: &str, member: Option<&[u8]>) -> bool {
    member == Some(id.as_bytes()) && id.parse::<f64>().is_ok()
}

/// Returns the fault of a feature that cannot be transformed, or whose temporary file cannot be written.
pub(crate) fn conversion_fault(id: &str, error: &io::Error) -> Fault {
    if error.kind() == io::ErrorKind::InvalidData {
        return Fault::malformed(message!("cannot transform the feature {id:?}: {error}"));
    }
    Fault::configuration(message!("cannot keep a large feature in a file: {error}"))
        .caused_by(error)
        .about(crate::Setting::SpoolDirectory)
}

impl RegionFeature {
    /// Converts a change that a [sink](crate::sink::Sink) gets. A large geometry is kept in a file of the spool.
    ///
    /// # Errors
    /// Returns an error if that file cannot be written.
    pub fn of_change(change: &Change, spool: &Spool) -> Result<Self, Fault> {
        let id = &change.feature_id;
        match &change.kind {
            ChangeKind::Upsert(state) => {
                // A removal cannot know the type of the id, so all changes have it as text.
                Self::of_encoded(id, state, state.wkb(spool)).map(Self::with_text_id)
            }
            ChangeKind::Leave => Ok(Self::bare(id.clone(), FeatureChange::Left)),
            ChangeKind::Delete => Ok(Self::bare(id.clone(), FeatureChange::Deleted)),
        }
    }

    /// Converts a feature that is in the areas.
    #[doc(hidden)]
    pub fn of_state(id: &str, state: &FeatureState, spool: &Spool) -> Result<Self, Fault> {
        Self::in_system(id, state, None, spool)
    }

    /// Does the same with the coordinates of a reference system, for a table that has it.
    #[doc(hidden)]
    pub fn in_system(
        id: &str,
        state: &FeatureState,
        system: Option<geoclaim_geometry::geojson::Epsg>,
        spool: &Spool,
    ) -> Result<Self, Fault> {
        Ok(Self {
            wgs84_bbox: system.and(state.extent.bbox).map(|bbox| bbox.to_array()),
            ..Self::of_encoded(id, state, state.wkb_in(system, spool))?
        })
    }

    fn of_encoded(
        id: &str,
        state: &FeatureState,
        encoded: io::Result<Option<(Bytes, Option<[f64; 4]>)>>,
    ) -> Result<Self, Fault> {
        let encoded = encoded.map_err(|error| conversion_fault(id, &error))?;
        let (wkb, bounds) = encoded.unzip();

        let id_member = state
            .members
            .id
            .clone()
            .map(|range| &state.body.bytes()[range]);
        Ok(Self {
            id: id.to_owned(),
            change: FeatureChange::Upsert,
            properties: state.properties().map(str::to_owned),
            wkb,
            bounds: bounds.flatten(),
            wgs84_bbox: None,
            has_number_id: is_number(id, id_member),
        })
    }

    #[doc(hidden)]
    pub fn of_plain(plain: PlainFeature<'_>) -> Self {
        Self {
            properties: plain.properties.map(str::to_owned),
            wkb: Some(plain.wkb),
            bounds: plain.bounds,
            has_number_id: is_number(plain.id, plain.own_id.map(str::as_bytes)),
            ..Self::bare(plain.id.to_owned(), FeatureChange::Upsert)
        }
    }

    /// Returns a feature that has only its id.
    #[doc(hidden)]
    pub fn bare(id: String, change: FeatureChange) -> Self {
        Self {
            id,
            change,
            properties: None,
            wkb: None,
            bounds: None,
            wgs84_bbox: None,
            has_number_id: false,
        }
    }

    /// Leaves only these properties, in this order.
    pub fn keep_columns(&mut self, columns: &[String]) {
        let Some(members) = self
            .properties
            .as_deref()
            .and_then(geoclaim_common::values::members)
        else {
            return;
        };

        let selected_members: Vec<_> = columns
            .iter()
            .filter_map(|name| {
                let value = members.iter().rfind(|(key, _)| key == name)?.1;
                Some(format!("{}:{value}", serde_json::Value::from(&**name)))
            })
            .collect();
        self.properties = Some(format!("{{{}}}", selected_members.join(",")));
    }

    /// Returns the feature with an id that GeoJSON has as text, as it has that of each removal.
    #[must_use]
    pub fn with_text_id(self) -> Self {
        Self {
            has_number_id: false,
            ..self
        }
    }

    /// Writes the feature as GeoJSON, on one line and without a line break. If it has left or was
    /// deleted, its member `geoclaim` says so.
    ///
    /// # Errors
    /// Returns the errors of `out`.
    pub fn write_geojson(&self, out: &mut impl io::Write) -> io::Result<()> {
        let id: Cow<'_, str> = if self.has_number_id {
            (&self.id).into()
        } else {
            serde_json::to_string(&self.id)?.into()
        };
        let geometry = self
            .wkb
            .as_deref()
            .map(geoclaim_geometry::wkb::to_geojson)
            .transpose()
            .map_err(|error| io::Error::other(String::from(error)))?;
        let geometry = geometry.as_ref().map_or("null", |text| &text.geojson);
        // A string in JSON has no line break of its own.
        let properties = self
            .properties
            .as_deref()
            .unwrap_or("null")
            .replace(['\n', '\r'], " ");

        write!(
            out,
            r#"{{"type":"Feature","id":{id},"properties":{properties},"geometry":{geometry}"#
        )?;
        if self.change != FeatureChange::Upsert {
            write!(out, r#","geoclaim":"{}""#, self.change.name())?;
        }
        out.write_all(b"}")
    }
}
