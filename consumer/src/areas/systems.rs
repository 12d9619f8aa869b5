//! Areas in other reference systems than WGS 84: how a set gets them, and which form a table is compared with.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{str::FromStr, sync::Arc};

use geoclaim_common::{Fault, FeatureFilter};
use geoclaim_geometry::{
    Bbox,
    geojson::{BodyCrs, Epsg},
    reproject,
    system::{NO_CODE, ReferenceSystem, WGS_84},
};

use super::{
    Area, AreaError, AreaIndex, AreaMatch, AreaSet, WrittenAreas,
    own_form::OwnForm,
    parse::{area_error, parse_in, parse_written},
    parse_areas_where, parse_box,
};

const TRANSFORM_HINT: &str = "transform the areas with ogr2ogr -t_srs EPSG:4326 wgs84.gpkg AREAS";

/// Refuses degrees that are labelled as the metres or feet of a projected system.
fn check_degrees(areas: &WrittenAreas) -> Result<(), AreaError> {
    let system = areas.system();
    let is_known = system.check_transformable().is_ok();
    if areas.largest() > 180.0
        || !is_known
        || !system.is_projected()
        || reproject::uses_origin(Epsg(system.epsg))
    {
        return Ok(());
    }
    Err(area_error(
        "the file",
        message!(
            "the coordinates look like degrees, and are outside the area of {system}; hint: correct the file with ogr2ogr -a_srs EPSG:4326 FILE.gpkg FILE"
        ).about(geoclaim_common::Setting::Crs),
    ))
}

/// Areas that were read: in WGS 84, and as they were written. One form is enough.
#[derive(Debug)]
pub struct AreaForms {
    /// The areas in WGS 84, or why there are none.
    pub in_wgs84: Result<Vec<Area>, AreaError>,
    /// `None` unless all are polygons in one other system.
    pub written: Option<Arc<WrittenAreas>>,
}

impl AreaForms {
    /// Parses areas as [`parse_areas_where`] does, but also in a system that geoclaim cannot transform. `system` is
    /// that of a text that names none.
    pub fn of_text(
        text: &[u8],
        filter: Option<&FeatureFilter>,
        system: Option<&ReferenceSystem>,
    ) -> Self {
        let in_wgs84 = match system.filter(|system| !system.is_local()) {
            Some(system) => system
                .check_transformable()
                .map_err(|cause| {
                    area_error("the file", message!("{cause}; hint: {TRANSFORM_HINT}"))
                })
                .and_then(|()| parse_in(text, filter, system.body_crs())),
            None => parse_areas_where(text, filter),
        };
        Self {
            in_wgs84,
            written: parse_written(text, filter, system),
        }
    }

    /// Parses a box, WKT or GeoJSON that a user has typed.
    pub fn of_typed(text: &str) -> Self {
        match parse_box(text) {
            Some(area) => Self {
                in_wgs84: area.map(|area| vec![area]),
                written: None,
            },
            None => Self::of_text(text.as_bytes(), None, None),
        }
    }

    /// Checks that the areas can be used. `needs_wgs84` requires their form in WGS 84, as a stream does.
    ///
    /// # Errors
    /// Returns the first invalid area, or an error for degrees in a projected system.
    pub fn checked(self, needs_wgs84: bool) -> Result<Self, AreaError> {
        if let Some(written) = &self.written {
            check_degrees(written)?;
        }

        let is_untransformable = self
            .written
            .as_ref()
            .is_some_and(|areas| areas.system().check_transformable().is_err());
        match self.in_wgs84 {
            Err(error) if needs_wgs84 || !is_untransformable => Err(error),
            _ => Ok(self),
        }
    }

    /// Returns the set with both forms, in which only the areas with these ids are selected.
    ///
    /// # Errors
    /// Returns the ids that no area has.
    pub fn into_chosen(self, ids: &[String]) -> Result<AreaSet, Vec<String>> {
        let mut set = AreaSet::choose(self.in_wgs84.clone().unwrap_or_default(), ids)?;
        set.own = self.into_set().own;
        if let Some(own) = &mut set.own {
            let mut chosen = own
                .transformed
                .as_ref()
                .map(|index| index.areas())
                .unwrap_or_default();
            chosen.retain(|area| ids.iter().any(|id| **id == *area.id));
            own.chosen = Some(Arc::new(AreaIndex::new(chosen)));
        }
        Ok(set)
    }

    /// Returns the set with both forms.
    pub fn into_set(self) -> AreaSet {
        let wgs84_error = self.in_wgs84.as_ref().err().cloned();
        let in_wgs84 = self.in_wgs84.unwrap_or_default();
        // Both forms must list the same areas, because an index refers to either.
        let written = self.written.filter(|written| {
            wgs84_error.is_some()
                || in_wgs84
                    .iter()
                    .map(|area| &area.id)
                    .eq(written.areas().iter().map(|area| &area.id))
        });
        let Some(written) = written else {
            return AreaSet::new(in_wgs84);
        };

        let transformed = written.transformed().ok();
        let is_same = transformed.as_ref() == Some(&in_wgs84);
        let mut set = AreaSet::new(in_wgs84);
        let transformed = transformed.map(|areas| {
            if is_same {
                Arc::clone(&set.all)
            } else {
                Arc::new(AreaIndex::new(areas))
            }
        });
        set.own = Some(OwnForm {
            areas: written,
            transformed,
            chosen: None,
            wgs84_error,
        });
        set
    }
}

impl FromStr for AreaSet {
    type Err = AreaError;

    /// Reads a box `west,south,east,north`, or GeoJSON or WKT as [`parse_areas`](super::parse_areas) does.
    fn from_str(text: &str) -> Result<Self, AreaError> {
        // In JSON, a box has the id of its position.
        let is_json = serde_json::from_str::<Vec<f64>>(text).is_ok();
        if !is_json && let Some(area) = parse_box(text) {
            return Ok(Self::new(vec![area?]));
        }
        AreaForms::of_text(text.as_bytes(), None, None)
            .checked(true)
            .map(AreaForms::into_set)
    }
}

#[doc(hidden)]
impl AreaSet {
    /// Returns the areas as they were written, unless that was in WGS 84.
    pub fn written(&self) -> Option<&Arc<WrittenAreas>> {
        self.own.as_ref().map(|own| &own.areas)
    }

    /// Returns the areas as they were written, if that was in the CRS of a body.
    pub(crate) fn written_for(&self, crs: BodyCrs) -> Option<&Arc<WrittenAreas>> {
        self.written()
            .filter(|areas| areas.system().epsg != NO_CODE && areas.system().body_crs() == crs)
    }

    /// Returns the areas that clip a body in some system. They have passed through the same transformation.
    #[cfg(feature = "clip")]
    pub(crate) fn clipping(&self, crs: BodyCrs) -> &AreaIndex {
        if self.written_for(crs).is_some()
            && let Some(own) = &self.own
            && let Some(transformed) = &own.transformed
        {
            return transformed;
        }
        &self.all
    }

    /// Checks that the set has its areas in WGS 84.
    ///
    /// # Errors
    /// Returns why it does not.
    pub fn check_wgs84(&self) -> Result<(), AreaError> {
        self.own
            .as_ref()
            .and_then(|own| own.wgs84_error.clone())
            .map_or(Ok(()), Err)
    }

    /// Returns the set for the rows of a table in a system. It has [written](Self::written) areas only if they are
    /// in that system. With `has_own_boxes`, the boxes of the rows are in that system too, and not in WGS 84.
    ///
    /// # Errors
    /// Returns an error if that needs a transformation that geoclaim does not have.
    pub fn for_table(
        self: &Arc<Self>,
        system: &ReferenceSystem,
        has_own_boxes: bool,
    ) -> Result<Arc<Self>, Fault> {
        let Some(own) = &self.own else {
            return if has_own_boxes {
                Err(system_mismatch(system, "WGS 84"))
            } else {
                Ok(Arc::clone(self))
            };
        };

        let areas_system = own.areas.system();
        let is_same = (areas_system.epsg == system.epsg && system.epsg != NO_CODE)
            || areas_system.is_same(system);
        let is_assumed_same = (areas_system.is_local() && system.is_local())
            || (areas_system.is_unknown() && has_own_boxes && own.wgs84_error.is_some());
        let written = if is_same || is_assumed_same {
            Some(WrittenAreas::new(
                system.clone(),
                own.areas.areas().to_vec(),
            ))
        } else {
            own.areas.directly_in(system)
        };
        let Some(written) = written else {
            if has_own_boxes {
                return Err(system_mismatch(system, &areas_system.to_string()));
            }
            self.check_wgs84()?;
            return Ok(Arc::new(Self::new(self.all.areas())));
        };

        let mut set = Self::new(if has_own_boxes {
            Vec::new()
        } else {
            written.transformed().map_err(|cause| {
                Fault::configuration(message!(
                    "cannot use the areas in {system}: {cause}; hint: check their coordinates"
                ))
            })?
        });
        let transformed = (!has_own_boxes).then(|| Arc::clone(&set.all));
        set.own = (system.epsg != WGS_84).then(|| OwnForm {
            areas: Arc::new(written),
            transformed,
            chosen: None,
            wgs84_error: None,
        });
        Ok(Arc::new(set))
    }

    /// Returns whether the box of a row or of a part may meet a set [for its table](Self::for_table).
    pub fn is_near(&self, edges: [f64; 4]) -> bool {
        if let Some(own) = &self.own
            && own.transformed.is_none()
            && self.all.ids().is_empty()
        {
            return own.areas.is_near(edges);
        }
        let [west, south, east, north] = edges;
        Bbox::new(west, south, east, north)
            .map_or(true, |bbox| self.reach(&bbox) != AreaMatch::None)
    }
}

/// Returns the error for areas that are not in the system of a table that cannot be transformed.
fn system_mismatch(system: &ReferenceSystem, areas_system: &str) -> Fault {
    let polygon = "a polygon in its coordinates, as in 'SRID=0;POLYGON((0 0, 9 0, 9 9, 0 0))'";
    let advice = match system.authority() {
        Some((authority, number)) => format!(
            "transform the areas with ogr2ogr -t_srs {authority}:{number} own.gpkg AREAS, or give {polygon}"
        ),
        None => format!("give a GeoPackage with areas in that system, or {polygon}"),
    };
    Fault::configuration(message!(
        "cannot select by areas in {areas_system}: the dataset is in {system}, which geoclaim cannot transform; hint: {advice}"
    ))
}
