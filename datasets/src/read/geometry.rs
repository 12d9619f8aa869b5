//! Decides whether the geometry of a row is in the areas, and gives it the form that a job wants.
//!
//! Most lie well inside an area and keep their CRS, and pass as they are. Any other is
//! compared with the areas, with straight edges. Unless it is cut or transformed, it keeps its arcs
//! all the same. Only cutting needs its GeoJSON.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use geoclaim_common::{Envelope, Fault, Message, Spool};
use geoclaim_consumer::{
    StateRow,
    areas::{AreaMatch, AreaSet, WrittenAreas},
    sink::FeatureState,
};
use geoclaim_geometry::{
    Bbox,
    geojson::{BodyCrs, Epsg},
    system::{Conversion, WGS_84},
    wkb::{self, ArcEdges, GeometryKind, GeometryTree, WkbType, straight},
};
use geoclaim_table::{RowHead, TableShape};
use parking_lot::Mutex;

use super::{receiver::measure_body, rows::RowReading};
use crate::{
    RegionFeature,
    release::{feature_of_geometry, widened},
};

const INVALID: &str = "its geometry is no valid WKB";

/// What becomes of a row.
pub(super) enum Verdict {
    Whole,
    Absent,
    /// It gets this geometry, with this bounding box for its order.
    Reshaped(Option<Bytes>, Option<[f32; 4]>),
    /// Its large geometry must be downloaded first.
    Large,
}

impl Verdict {
    /// Returns whether the row is part of the result.
    pub(super) fn selects(&self) -> bool {
        matches!(self, Self::Whole | Self::Reshaped(..))
    }

    pub(super) fn of_feature(feature: RegionFeature) -> Self {
        Self::Reshaped(
            feature.wkb,
            feature.wgs84_bbox.or(feature.bounds).map(widened),
        )
    }
}

fn bbox_of(head: RowHead<'_>) -> Option<Bbox> {
    let [west, south, east, north] = head.bbox?.map(f64::from);
    Bbox::new(west, south, east, north).ok()
}

/// The part of a geometry that the result gets.
enum AreaOverlap {
    All,
    Nothing,
    Part(Box<FeatureState>),
}

/// The areas and the CRS that a job wants for the geometries of a table.
pub(super) struct GeometryJudge {
    crs: BodyCrs,
    edges: Option<String>,
    areas: Option<Arc<AreaSet>>,
    /// The areas in the CRS of the table, scaled by each factor that clipping has needed.
    scaled: Mutex<BTreeMap<u64, Arc<AreaSet>>>,
    clip_bytes: Option<u64>,
    /// EPSG code of the result, and the conversion to it unless the table has it.
    epsg: u16,
    conversion: Option<Conversion>,
    spool: Spool,
}

impl GeometryJudge {
    /// The areas of the reading must be [those for the table](AreaSet::for_table).
    pub(super) fn new(shape: &TableShape, reading: &RowReading) -> Result<Self, Fault> {
        let table_epsg = shape.system.epsg;
        let epsg = reading.choice.epsg.unwrap_or(WGS_84);
        let conversion = (epsg != table_epsg)
            .then(|| Conversion::between(table_epsg, epsg))
            .transpose();
        Ok(Self {
            crs: shape.system.body_crs(),
            edges: shape.edges.clone(),
            areas: reading.areas.clone(),
            scaled: Mutex::default(),
            clip_bytes: reading.clip_bytes(),
            epsg,
            conversion: conversion.map_err(Fault::configuration)?,
            spool: reading.settings.spool.clone(),
        })
    }

    /// Decides whether a row is outside the areas, passes as it is, or gets a clipped or transformed
    /// geometry.
    pub(super) fn judge(
        &self,
        head: RowHead<'_>,
        geometry: Option<&[u8]>,
    ) -> Result<Verdict, Fault> {
        let Some(geometry) = geometry.filter(|geometry| !wkb::is_empty(geometry)) else {
            return Ok(if self.areas.is_none() {
                Verdict::Whole
            } else {
                Verdict::Absent
            });
        };

        let judged = match &self.areas {
            None => self.take_whole(geometry, head),
            Some(areas) => match areas.written() {
                Some(written) => self.judge_in_table_crs(geometry, head, written),
                None => self.judge_in_wgs84(geometry, head, areas),
            },
        };
        judged.map_err(|why| {
            Fault::malformed(message!("cannot read the feature {:?}: {why}", head.id))
                .with_quoted_cause()
        })
    }

    /// Judges the large geometry of a row, which the row then gets.
    pub(super) fn judge_body(&self, head: RowHead<'_>, body: Bytes) -> Result<Verdict, Fault> {
        Ok(match self.judge(head, Some(&body))? {
            Verdict::Whole => Verdict::Reshaped(Some(body), head.bbox),
            verdict => verdict,
        })
    }

    /// Returns whether the bounding box of a row proves that the areas contain its geometry.
    pub(super) fn contains(&self, head: RowHead<'_>) -> bool {
        self.areas.as_ref().is_none_or(|areas| {
            areas.written().is_none()
                && bbox_of(head).is_some_and(|bbox| areas.selects_all_of(&bbox))
        })
    }

    /// Returns whether a row can get another geometry than its own.
    pub(super) fn may_reshape(&self, head: RowHead<'_>) -> bool {
        self.conversion.is_some()
            || (self.clip_bytes.is_some() && (self.edges.is_some() || !self.contains(head)))
    }

    /// Returns whether the consumer's engine needs the grid cells that cover a large geometry: to skip its
    /// download, or to fetch only a part of it.
    pub(super) fn needs_cells(&self, head: RowHead<'_>, envelope: &Envelope) -> bool {
        if self.contains(head) {
            return false;
        }
        if self.clip_bytes.is_some() {
            return true;
        }

        if let Some(areas) = &self.areas
            && let Ok(Some(cover)) = envelope.cover()
        {
            areas.reach_of_cover(&cover) != AreaMatch::Selected
        } else {
            true
        }
    }

    /// Returns the verdict for a geometry that is not clipped. It is still straightened and transformed if
    /// the result needs that.
    fn take_whole(&self, geometry: &[u8], head: RowHead<'_>) -> Result<Verdict, Message> {
        // Geodesic edges are known only in the CRS of the table, and a clipped table has none.
        let loses_edges =
            self.edges.is_some() && (self.conversion.is_some() || self.clip_bytes.is_some());
        if self.conversion.is_none() && !loses_edges {
            return Ok(Verdict::Whole);
        }

        let kind = GeometryKind::of(geometry).ok_or(INVALID)?;
        let geometry = if loses_edges {
            self.straighten_for_output(geometry)?
        } else if kind.base.is_simple() {
            geometry.into()
        } else {
            let tree = GeometryTree::read(geometry)?;
            tree.without_arcs(ArcEdges::FromLesserEnd).wkb().into()
        };

        let crosses_antimeridian = head.bbox.is_some_and(|[west, _, east, _]| west > east);
        if crosses_antimeridian
            && self.epsg == WGS_84
            && self.conversion.is_some()
            && GeometryKind::of(&geometry).is_some_and(|kind| kind.ordinates() == 2)
        {
            // The conversion of GeoJSON cuts it at the antimeridian, unlike that of WKB.
            return measure_body(feature_of_geometry(&geometry)?, self.crs, &Arc::default())
                .and_then(|state| RegionFeature::in_system(head.id, &state, None, &self.spool))
                .map(Verdict::of_feature)
                .map_err(|fault| fault.message);
        }
        self.convert(geometry, head)
    }

    fn convert(&self, geometry: Cow<'_, [u8]>, head: RowHead<'_>) -> Result<Verdict, Message> {
        let converted = match &self.conversion {
            Some(conversion) => conversion.apply(&geometry)?,
            None => geometry.into_owned(),
        };
        Ok(Verdict::Reshaped(Some(converted.into()), head.bbox))
    }

    /// Returns a geometry with the straight edges that decide whether it intersects an area.
    fn straighten_for_comparison<'a>(&self, geometry: &'a [u8]) -> Result<Cow<'a, [u8]>, Message> {
        Ok(straight(
            geometry,
            self.edges.as_deref(),
            ArcEdges::FromStart,
        )?)
    }

    /// Returns a geometry with the straight edges that it has in common with its neighbours.
    fn straighten_for_output<'a>(&self, geometry: &'a [u8]) -> Result<Cow<'a, [u8]>, Message> {
        Ok(straight(
            geometry,
            self.edges.as_deref(),
            ArcEdges::FromLesserEnd,
        )?)
    }

    /// Tests a geometry against areas in WGS 84, and clips it if that is wanted.
    fn judge_in_wgs84(
        &self,
        geometry: &[u8],
        head: RowHead<'_>,
        areas: &Arc<AreaSet>,
    ) -> Result<Verdict, Message> {
        let bbox = bbox_of(head);
        if bbox.is_some_and(|bbox| areas.selects_all_of(&bbox)) {
            return self.take_whole(geometry, head);
        }

        if self.clip_bytes.is_none() {
            let intersects = areas
                .selects_wkb(&self.straighten_for_comparison(geometry)?, self.crs, bbox)
                .map_err(|error| error.problem)?;
            return if intersects {
                self.take_whole(geometry, head)
            } else {
                Ok(Verdict::Absent)
            };
        }

        // For a row with long edges, the bounding box alone decides.
        if bbox.is_some_and(|bbox| areas.reach(&bbox) != AreaMatch::Selected) {
            return Ok(Verdict::Absent);
        }
        let body = feature_of_geometry(&self.straighten_for_output(geometry)?)?;
        match self.overlap(head.id, body, self.crs, areas)? {
            AreaOverlap::All => self.take_whole(geometry, head),
            AreaOverlap::Nothing => Ok(Verdict::Absent),
            AreaOverlap::Part(state) => {
                let crs = (self.epsg != WGS_84).then_some(Epsg(self.epsg));
                RegionFeature::in_system(head.id, &state, crs, &self.spool)
                    .map(Verdict::of_feature)
                    .map_err(|fault| fault.message)
            }
        }
    }

    /// Tests a geometry against areas that are given in the CRS of the table, and clips it if that is wanted.
    fn judge_in_table_crs(
        &self,
        geometry: &[u8],
        head: RowHead<'_>,
        areas: &WrittenAreas,
    ) -> Result<Verdict, Message> {
        let straight = self.straighten_for_comparison(geometry)?;
        let bounds = wkb::bounds(&straight).flatten().ok_or(INVALID)?;
        if areas.contains(bounds)
            || self.intersects_beyond_antimeridian(&straight, bounds, areas)?
        {
            return self.take_whole(geometry, head);
        }
        if areas
            .met_by_wkb(&straight, bounds)
            .map_err(|error| error.problem)?
            .is_empty()
        {
            return Ok(Verdict::Absent);
        }
        if self.clip_bytes.is_none()
            || GeometryKind::of(geometry).is_some_and(|kind| kind.base == WkbType::Point)
        {
            return self.take_whole(geometry, head);
        }

        // Clipping takes only degrees, so both the areas and the geometry are scaled down.
        let factor = areas.factor_for(bounds);
        let areas = Arc::clone(
            self.scaled
                .lock()
                .entry(factor.to_bits())
                .or_insert_with(|| Arc::new(AreaSet::new(areas.scaled(factor)))),
        );
        let mut shrunk = GeometryTree::read(&self.straighten_for_output(geometry)?)?;
        shrunk.scale(factor);
        let body = feature_of_geometry(&shrunk.wkb())?;

        match self.overlap(head.id, body, BodyCrs::IgnoredMember, &areas)? {
            AreaOverlap::All => self.take_whole(geometry, head),
            AreaOverlap::Nothing => Ok(Verdict::Absent),
            AreaOverlap::Part(state) => {
                let part = state
                    .wkb(&self.spool)
                    .map_err(|error| message!("{error}"))?;
                let (part, _) = part.ok_or(INVALID)?;
                let mut part = GeometryTree::read(&part)?;
                part.scale(factor.recip());
                self.convert(part.wkb().into(), head)
            }
        }
    }

    /// Returns whether geodesic edges intersect some areas after they have crossed the antimeridian.
    fn intersects_beyond_antimeridian(
        &self,
        straight: &[u8],
        [west, south, east, north]: [f64; 4],
        areas: &WrittenAreas,
    ) -> Result<bool, Message> {
        if self.edges.is_none() || (west >= -180.0 && east <= 180.0) {
            return Ok(false);
        }
        let mut shifted = GeometryTree::read(straight)?;
        let shift = if east > 180.0 { -360.0 } else { 360.0 };
        shifted.move_positions(&mut |[x, y]| Ok::<_, String>([x + shift, y]))?;
        let intersected = areas
            .met_by_wkb(&shifted.wkb(), [west + shift, south, east + shift, north])
            .map_err(|error| error.problem)?;
        Ok(!intersected.is_empty())
    }

    /// Returns whether clipping has cut nothing off a feature. It has then only rounded it, and dropped its heights.
    fn is_uncut(&self, clipped: &FeatureState, whole: &FeatureState) -> bool {
        let sizes = |state: &FeatureState| {
            let (wkb, _) = state.wkb(&self.spool).ok()??;
            Some(GeometryTree::read(&wkb).ok()?.sizes())
        };
        let (Some(part), Some(total), Some(bbox)) =
            (sizes(clipped), sizes(whole), whole.extent.bbox)
        else {
            return false;
        };

        // The coordinates may have moved by this many degrees, which bounds the change in length and area.
        let width = (bbox.east() - bbox.west())
            .abs()
            .max(bbox.north() - bbox.south());
        let tolerance = (width / 8e6).clamp(1e-9, 1e-6);
        part.points == total.points
            && (part.length - total.length).abs()
                <= 2.0 * tolerance * (total.vertices as f64).sqrt()
            && (part.area - total.area).abs() <= tolerance * total.length
    }

    /// Compares a body with some areas as a consumer does, and clips it if that is wanted.
    #[cfg_attr(not(feature = "objects"), allow(unused_variables))]
    fn overlap(
        &self,
        id: &str,
        body: Bytes,
        crs: BodyCrs,
        areas: &Arc<AreaSet>,
    ) -> Result<AreaOverlap, Message> {
        let state =
            StateRow::examine_body(body, crs, None, areas).map_err(|fault| fault.message)?;
        let whole = state.clone();
        let state = match self.clip_bytes {
            #[cfg(feature = "objects")]
            Some(clip_bytes) => state.and_then(|state| {
                geoclaim_consumer::sink::clipping::clipped_at_once(
                    id,
                    state,
                    self.epsg != WGS_84,
                    clip_bytes,
                )
            }),
            _ => state,
        };
        let Some(state) = state else {
            return Ok(AreaOverlap::Nothing);
        };

        let is_cut =
            state.clipped_to.is_some() && !whole.is_some_and(|whole| self.is_uncut(&state, &whole));
        Ok(if is_cut {
            AreaOverlap::Part(Box::new(state))
        } else {
            AreaOverlap::All
        })
    }
}
