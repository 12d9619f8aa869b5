//! The values of a received feature.

use geo_types::Geometry;
use geoclaim_common::{Fault, ToMessage};
use serde::Deserialize;

use super::wkb::geometry_of;
use crate::{FeatureChange, RegionFeature};

impl RegionFeature {
    /// Returns the geometry in WGS 84; `None` if the feature has none, has left or was deleted.
    ///
    /// `geo_types` has no heights, so they are left out. It has no empty point either, which becomes an
    /// empty `MultiPoint`.
    ///
    /// # Errors
    /// Returns an error if [`wkb`](Self::wkb) was replaced by invalid bytes.
    pub fn geometry(&self) -> Result<Option<Geometry>, Fault> {
        self.wkb
            .as_deref()
            .map(|wkb| geometry_of(wkb).ok_or_else(|| self.cannot("geometry", "it is no ISO WKB")))
            .transpose()
    }

    /// Returns the properties as a type of yours. A feature that has left or was deleted has none: look at
    /// [`change`](Self::change) first, or ask for an `Option`.
    ///
    /// # Errors
    /// [`FaultKind::Malformed`](crate::FaultKind::Malformed) if the properties do not fit the type.
    pub fn properties_as<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Fault> {
        let text = self.properties.as_deref().unwrap_or("null");
        let properties = match serde_json::from_str(text) {
            Err(_) if self.change != FeatureChange::Upsert => {
                let cause =
                    message!("it has left or was deleted; hint: look at its `change` first");
                return Err(self.cannot("properties", cause));
            }
            // A map, or a struct with only optional fields, also fits a feature without properties.
            Err(_) if text == "null" => serde_json::from_str("{}"),
            properties => properties,
        };
        properties.map_err(|error| self.cannot("properties", error.to_string()))
    }

    /// Returns what [`write_geojson`](Self::write_geojson) writes, with its heights.
    ///
    /// # Errors
    /// Returns an error if the crate `geojson` cannot hold the feature.
    pub fn to_geojson(&self) -> Result<geojson::Feature, Fault> {
        let mut text = Vec::new();
        self.write_geojson(&mut text)
            .map_err(|error| self.cannot("geometry", error))?;
        serde_json::from_slice(&text).map_err(|error| self.cannot("GeoJSON", error.to_string()))
    }

    fn cannot(&self, part: &str, cause: impl ToMessage) -> Fault {
        let id = &self.id;
        Fault::malformed(message!(
            "cannot read the {part} of the feature {id:?}: {cause}"
        ))
    }
}
