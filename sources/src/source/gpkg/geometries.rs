//! Converts the geometries of a layer to GeoJSON, with GDAL where that is needed.

use geoclaim_common::Message;
use geoclaim_geometry::{
    geojson::{Epsg, Position, Visitor},
    system::{Conversion, ReferenceSystem, WGS_84},
    wkb::{self, ConvertedGeometry, WkbError},
};
use rusqlite::OptionalExtension as _;

use super::{GpkgTable, damaged, geometry_of, straight_geometry_of, wkb_of};
use crate::{
    read::{CrsRule, FOR_THE_OWNER, degrees},
    source::gdal::GeometryConverter,
    table::FeatureWriter,
};

/// Source of the geometries that GDAL converts.
#[derive(Debug)]
pub(super) struct LayerGeometries {
    pub(super) converter: GeometryConverter,
    /// Table with these geometries and its query, once one of them was needed.
    pub(super) converted: Option<(GpkgTable, String)>,
    /// Whether all geometries come from there, in WGS 84.
    pub(super) is_transformed: bool,
    pub(super) is_projected: bool,
    /// Whether a geometry has had coordinates that are no degrees.
    pub(super) is_plausible: bool,
}

/// Why a row has no geometry.
pub(super) enum LayerGeometryError {
    /// The row is rejected, and the next one can follow.
    OfRow(Message),
    /// The layer cannot be read any further.
    OfLayer(Message),
}

use LayerGeometryError::{OfLayer, OfRow};

fn invalid(problem: WkbError) -> LayerGeometryError {
    OfRow(message!("{problem}; hint: {FOR_THE_OWNER}"))
}

/// Returns whether a geometry in degrees lies on both sides of the antimeridian, but does not reach it.
fn is_uncut(geometry: &ConvertedGeometry) -> bool {
    geometry.largest < 180.0
        && geometry
            .bounds
            .is_some_and(|bounds| bounds.east() - bounds.west() == 360.0)
}

/// Finds whether a part passes 180 degrees east or west, if each of its edges takes the shorter way
/// around the Earth.
struct AntimeridianFinder {
    conversion: Conversion,
    previous_longitude: Option<f64>,
    is_found: bool,
}

impl Visitor for AntimeridianFinder {
    fn begin_part(&mut self) {
        self.previous_longitude = None;
    }

    fn position(&mut self, Position { x, y, .. }: Position) {
        let Ok([longitude, _]) = self.conversion.position([x, y]) else {
            return;
        };
        let turns = ((self.previous_longitude.unwrap_or(longitude) - longitude) / 360.0).round();
        let unwrapped = longitude + 360.0 * turns;
        self.is_found |= unwrapped.abs() > 180.0;
        self.previous_longitude = Some(unwrapped);
    }
}

/// Returns whether a projected geometry would be ambiguous in degrees: it crosses the antimeridian,
/// or has a wider edge than 180 degrees. Digests and ids depend on the result.
fn crosses_antimeridian(blob: &[u8], crs: &ReferenceSystem) -> bool {
    if !crs.is_projected() || crs.check_transformable().is_err() {
        return false;
    }
    let (Some(wkb), Ok(conversion)) = (wkb_of(blob), Conversion::between(crs.epsg, WGS_84)) else {
        return false;
    };

    let mut finder = AntimeridianFinder {
        conversion,
        previous_longitude: None,
        is_found: false,
    };
    wkb::scan(wkb, crs.body_crs(), &mut finder).is_ok() && finder.is_found
}

impl LayerGeometries {
    /// Returns the table with the geometries that GDAL has converted, and the query for one of
    /// them. The first call runs GDAL.
    pub(super) fn table(&mut self) -> Result<&(GpkgTable, String), Message> {
        let converted = match self.converted.take() {
            Some(converted) => converted,
            None => {
                let table = self.converter.convert(self.is_transformed)?;
                let query = table.one_geometry();
                (table, query)
            }
        };
        Ok(self.converted.insert(converted))
    }

    /// Converts the geometry in the row with this key to GeoJSON. Takes GDAL's result for a curve,
    /// and for a layer that is transformed to WGS 84; otherwise converts the stored `blob`.
    pub(super) fn convert(
        &mut self,
        key: i64,
        blob: &[u8],
        table: &GpkgTable,
        rule: CrsRule,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<ConvertedGeometry, LayerGeometryError> {
        let stored = match geometry_of(blob) {
            // geoclaim straightens a curve itself, unless the result must equal GDAL's: for an id
            // from the content, or a comparison with earlier data.
            Err(WkbError::Curve(_))
                if rule.accepts_any_crs
                    && writer
                        .builder()
                        .is_none_or(|builder| !builder.request.needs_stream_geojson()) =>
            {
                return straight_geometry_of(blob).map_err(invalid);
            }
            Err(WkbError::Curve(_)) => None,
            Err(problem) => return Err(invalid(problem)),
            Ok(stored) if stored.bounds.is_none() || !self.is_transformed => return Ok(stored),
            Ok(stored) => Some(stored),
        };

        if self.is_projected
            && !self.is_plausible
            && let Some(stored) = &stored
        {
            self.is_plausible = degrees::judge(stored.largest, &table.system, rule, writer.notes())
                .map_err(OfRow)?;
        }

        // Only a curve has no `stored` geometry here.
        match (self.read_gdal_geometry(key).map_err(OfLayer)?, stored) {
            // GDAL cuts most geometries at the antimeridian, but not those in Web Mercator. These
            // keep their projected coordinates, which are not ambiguous.
            (Some(converted), Some(stored))
                if is_uncut(&converted) && crosses_antimeridian(blob, &table.system) =>
            {
                Ok(ConvertedGeometry {
                    crs: Some(Epsg(table.system.epsg)),
                    ..stored
                })
            }
            (Some(converted), stored) if converted.bounds.is_some() || stored.is_none() => {
                Ok(ConvertedGeometry {
                    has_curves: stored.is_none(),
                    ..converted
                })
            }
            _ if self.is_transformed => Err(OfRow(message!(
                "GDAL cannot transform the geometry to WGS 84; hint: check its coordinates"
            ))),
            _ => Err(OfRow(message!(
                "GDAL cannot read the curve; hint: {FOR_THE_OWNER}"
            ))),
        }
    }

    /// Returns what GDAL has made of the geometry of a row; `None` if that is missing or invalid.
    fn read_gdal_geometry(&mut self, key: i64) -> Result<Option<ConvertedGeometry>, Message> {
        let (table, query) = self.table()?;
        let mut query = table.connection.prepare_cached(query).map_err(damaged)?;
        let geometry = query.query_row([key], |row| {
            let blob = row.get_ref(0)?.as_blob().ok();
            // Some versions of GDAL leave the curves of a layer with several types.
            Ok(blob.and_then(|blob| straight_geometry_of(blob).ok()))
        });
        Ok(geometry.optional().map_err(damaged)?.flatten())
    }
}
