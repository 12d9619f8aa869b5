//! Converts the geometries of a layer to GeoJSON, with GDAL where that is needed.

use geoclaim_geometry::{
    geojson::{Epsg, Position, Visitor},
    system::{Conversion, NO_CODE, ReferenceSystem, WGS_84},
    wkb::{self, ConvertedGeometry, WkbError},
};
use rusqlite::{OptionalExtension as _, Row};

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

/// A geometry, or why the row has none. The outer error ends the layer.
type RowGeometry = Result<Result<Option<ConvertedGeometry>, String>, String>;

/// Returns whether a geometry in degrees lies on both sides of the antimeridian, but does not reach it.
fn is_uncut(geometry: &ConvertedGeometry) -> bool {
    geometry.largest < 180.0
        && geometry
            .bounds
            .is_some_and(|it| it.east() - it.west() == 360.0)
}

/// Finds two successive positions of a part whose longitudes are more than 180 degrees apart.
struct LongStepFinder {
    conversion: Conversion,
    last: Option<f64>,
    is_found: bool,
}

impl Visitor for LongStepFinder {
    fn begin_part(&mut self) {
        self.last = None;
    }

    fn position(&mut self, Position { x, y, .. }: Position) {
        let Ok([longitude, _]) = self.conversion.position([x, y]) else {
            return;
        };
        let turns = ((self.last.unwrap_or(longitude) - longitude) / 360.0).round();
        let continued = longitude + 360.0 * turns;
        self.is_found |= continued.abs() > 180.0;
        self.last = Some(continued);
    }
}

/// Returns whether degrees would leave the way of a projected geometry in doubt: it crosses the
/// antimeridian, or has a wider edge than 180 degrees. Digests and ids depend on the result.
fn has_long_step(blob: &[u8], system: &ReferenceSystem) -> bool {
    if !system.is_projected() || system.check_transformable().is_err() {
        return false;
    }
    let (Some(wkb), Ok(conversion)) = (wkb_of(blob), Conversion::between(system.epsg, WGS_84))
    else {
        return false;
    };
    let mut finder = LongStepFinder {
        conversion,
        last: None,
        is_found: false,
    };
    wkb::scan(wkb, system.body_crs(), &mut finder).is_ok() && finder.is_found
}

impl LayerGeometries {
    pub(super) fn table(&mut self) -> Result<&(GpkgTable, String), String> {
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

    /// Returns the geometry of a row that has one.
    pub(super) fn of(
        &mut self,
        key: i64,
        blob: &[u8],
        table: &GpkgTable,
        rule: CrsRule,
        to: &mut FeatureWriter<'_>,
    ) -> RowGeometry {
        let own = match geometry_of(blob) {
            // Only an id from the content and a comparison with earlier data depend on the edges that GDAL makes.
            Err(WkbError::Curve(_))
                if rule.takes_any && to.builder().is_none_or(|it| !it.request.needs_spelling()) =>
            {
                return Ok(straight_geometry_of(blob)
                    .map(Some)
                    .map_err(|problem| format!("{problem}; hint: {FOR_THE_OWNER}")));
            }
            Err(WkbError::Curve(_)) => None,
            Err(problem) => return Ok(Err(format!("{problem}; hint: {FOR_THE_OWNER}"))),
            Ok(own) if own.bounds.is_none() || !self.is_transformed => return Ok(Ok(Some(own))),
            Ok(own) => Some(own),
        };
        if let Some(own) = own
            .as_ref()
            .filter(|_| self.is_projected && !self.is_plausible)
        {
            let code = (table.system.epsg != NO_CODE).then_some(Epsg(table.system.epsg));
            match degrees::judge(own.largest, code, rule, to.notes()) {
                Ok(is_plausible) => self.is_plausible = is_plausible,
                Err(problem) => return Ok(Err(problem)),
            }
        }
        let is_transformed = self.is_transformed;
        let (converted, query) = self.table()?;
        let mut query = converted
            .connection
            .prepare_cached(query)
            .map_err(damaged)?;
        // Some versions of GDAL leave the curves of a layer with several types.
        let convert = |row: &Row<'_>| Ok(row.get_ref(0)?.as_blob().ok().map(straight_geometry_of));
        let found = query
            .query_row([key], convert)
            .optional()
            .map_err(damaged)?;
        Ok(match (found.flatten(), own) {
            // GDAL cuts most geometries at the antimeridian, but not those in Web Mercator.
            (Some(Ok(found)), Some(own))
                if is_uncut(&found) && has_long_step(blob, &table.system) =>
            {
                Ok(Some(ConvertedGeometry {
                    crs: Some(Epsg(table.system.epsg)),
                    ..own
                }))
            }
            (Some(Ok(found)), own) if found.bounds.is_some() || own.is_none() => {
                Ok(Some(ConvertedGeometry {
                    has_curves: own.is_none(),
                    ..found
                }))
            }
            _ if is_transformed => Err(
                "GDAL cannot transform the geometry to WGS 84; hint: check its coordinates"
                    .to_owned(),
            ),
            _ => Err(format!("GDAL cannot read the curve; hint: {FOR_THE_OWNER}")),
        })
    }
}
