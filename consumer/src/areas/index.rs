//! Spatial index of areas.

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroU32,
    sync::Arc,
};

use geo_types::{LineString, Polygon};
use geoclaim_geometry::{Bbox, cover::Cover};

use super::{
    Area, AreaSetDigest,
    area::{bounds_of_rings, rings},
    bitmap::AreaBitmap,
    box_polygon,
    box_tree::BoxTree,
    boxes::{Bounds, separate_boxes, widened},
    shape::{AreaShape, PolygonOutline},
};
use crate::feature_index::hash;

/// Maximum number of boxes of [`AreaIndex::boxes_near`].
const MAX_BOXES: usize = 4_000;

/// Immutable index that finds the areas that a box, a cover or a body may meet.
///
/// A rectangular area is stored without its polygon, so that a million of them fit in 200 MB.
#[derive(Debug)]
pub struct AreaIndex {
    ids: Vec<Arc<str>>,
    boxes: BoxTree<ShapeRef>,
    coarse: AreaBitmap,
    /// Index of the area of each shape, by the number of the shape.
    areas: Vec<u32>,
    /// Polygons that are not boxes.
    outlines: Vec<PolygonOutline>,
}

/// Relation of a box or cover to the areas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AreaMatch {
    /// The box may meet a selected area.
    Selected,
    /// The box meets no selected area, but may meet another area.
    Unselected,
    /// The box meets no area.
    None,
}

/// Reference to a shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ShapeRef {
    number: u32,
    /// Position of the shape in `outlines`, counted from 1. `None` for a box.
    outline: Option<NonZeroU32>,
}

impl AreaIndex {
    /// Builds the index. Supports at most 4 billion polygons.
    pub fn new(areas: Vec<Area>) -> Self {
        // The ids of a million areas lie between their polygons in memory. Copies let the allocator
        // return the memory of the polygons.
        let ids = areas.iter().map(|area| Arc::from(&*area.id)).collect();
        let mut outlines = Vec::new();
        let mut area_indices = Vec::with_capacity(areas.len());
        let mut entries = Vec::with_capacity(areas.len());

        for (area_index, area) in areas.into_iter().enumerate() {
            for polygon in area.polygons {
                let bounds @ [west, _, east, _] = bounds_of_rings(&polygon);
                // The bounds of a polygon without positions are inverted.
                if west <= east {
                    let outline = add_outline(&mut outlines, polygon);
                    entries.push((
                        bounds,
                        ShapeRef {
                            number: area_indices.len() as u32,
                            outline,
                        },
                    ));
                    area_indices.push(area_index as u32);
                }
            }
        }

        let coarse = AreaBitmap::new(entries.iter().map(|(bounds, _)| *bounds));
        Self {
            ids,
            boxes: BoxTree::new(entries.into_iter()),
            coarse,
            areas: area_indices,
            outlines,
        }
    }

    /// Returns the ids of the areas in their original order. Other methods refer to an area by its
    /// index in this list.
    pub fn ids(&self) -> &[Arc<str>] {
        &self.ids
    }

    /// Returns whether a bbox meets the box of any area.
    ///
    /// Never returns `false` if a geometry with this bbox meets an area.
    pub fn meets(&self, bbox: &Bbox) -> bool {
        let meets = |planar| {
            self.coarse
                .meets(planar)
                .unwrap_or_else(|| self.boxes.meets(planar))
        };
        if !bbox.reaches_map_edge() {
            return meets(bbox.to_array());
        }
        bbox.planar().any(meets) || bbox.aliases().any(meets)
    }

    /// Returns whether a cover meets any area.
    ///
    /// Never returns `false` if the geometry in the cover meets an area. Returns `true` for a
    /// geometry that meets no area only if the cover is larger than the geometry.
    pub fn meets_cover(&self, cover: &Cover) -> bool {
        self.met_by_cover(cover).next().is_some()
    }

    /// Returns whether a planar box meets a polygon.
    pub(super) fn touches(&self, planar: [f64; 4]) -> bool {
        self.shapes_near(planar)
            .any(|shape| shape.meets_box(planar))
    }

    /// Returns whether a cover meets a polygon after its pieces were `widened`.
    pub(super) fn touches_cover(&self, cover: &Cover, widened: fn([f64; 4]) -> [f64; 4]) -> bool {
        cover
            .bbox()
            .planar()
            .flat_map(|planar| self.shapes_near(widened(planar)))
            .any(|shape| {
                cover.any_within(widened(shape.bounds), |piece| {
                    shape.meets_box(widened(piece))
                })
            })
    }

    /// Returns the indices of the areas whose boxes a planar box meets.
    pub fn near(&self, planar: [f64; 4]) -> BTreeSet<usize> {
        self.shapes_near(planar)
            .map(|shape| self.area_of(shape.number))
            .collect()
    }

    /// Returns the indices of the areas that a cover meets.
    pub fn near_cover(&self, cover: &Cover) -> BTreeSet<usize> {
        self.met_by_cover(cover)
            .map(|shape| self.area_of(shape.number))
            .collect()
    }

    /// Returns the ids of the areas with these indices.
    pub(crate) fn names(&self, area_indices: &BTreeSet<usize>) -> Vec<Arc<str>> {
        area_indices
            .iter()
            .map(|area| Arc::clone(&self.ids[*area]))
            .collect()
    }

    /// Returns boxes that contain each area near a bbox, as far as it is within the bbox. Returns
    /// `None` if there are too many areas.
    pub(crate) fn boxes_near(&self, bbox: &Bbox) -> Option<Vec<Bounds>> {
        self.boxes_of(bbox, |_| true)
    }

    /// Returns boxes like [`AreaIndex::boxes_near`], but only for the area with one index.
    pub(crate) fn boxes_of_area(&self, bbox: &Bbox, area: usize) -> Option<Vec<Bounds>> {
        self.boxes_of(bbox, |other| other == area)
    }

    fn boxes_of(&self, bbox: &Bbox, is_wanted: impl Fn(usize) -> bool) -> Option<Vec<Bounds>> {
        let mut boxes = Vec::new();
        for planar in bbox.planar().chain(bbox.aliases()) {
            let near: Vec<Bounds> = self
                .shapes_near(widened(planar))
                .filter(|shape| is_wanted(self.area_of(shape.number)))
                .map(|shape| shape.bounds)
                .take(MAX_BOXES + 1)
                .collect();
            if near.len() > MAX_BOXES {
                return None;
            }
            boxes.extend(separate_boxes(near.into_iter(), planar));
        }
        Some(boxes)
    }

    /// Returns whether a single polygon of an area contains a whole bbox.
    pub(crate) fn contains(&self, bbox: &Bbox) -> bool {
        bbox.planar().all(|planar| {
            self.shapes_near(planar)
                .any(|shape| shape.contains_box(planar))
        })
    }

    /// Returns the polygons of all areas near a bbox, with their bounds. Returns `None` if there
    /// are too many.
    #[cfg(feature = "clip")]
    pub(crate) fn polygons_near(&self, bbox: &Bbox) -> Option<Vec<super::runs::AreaPolygon<'_>>> {
        use std::borrow::Cow;

        let mut shapes = BTreeMap::new();
        for planar in bbox.planar().chain(bbox.aliases()) {
            for shape in self.shapes_near(widened(planar)) {
                let polygon = match shape.outline {
                    Some(outline) => Cow::Borrowed(outline.polygon()),
                    None => Cow::Owned(box_polygon(shape.bounds)),
                };
                let near = super::runs::AreaPolygon {
                    bounds: shape.bounds,
                    polygon,
                    runs: shape.outline.map(|outline| &outline.runs),
                };
                shapes.insert(shape.number, near);
                if shapes.len() > MAX_BOXES {
                    return None;
                }
            }
        }
        Some(shapes.into_values().collect())
    }

    /// Returns the polygons of an area, or `None` if the id is unknown.
    ///
    /// Reads every shape of the index, so callers should keep the result.
    pub fn polygons(&self, id: &str) -> Option<Vec<Polygon>> {
        let area_index = self.ids.iter().position(|other| &**other == id)? as u32;
        let numbers = self.areas.partition_point(|area| *area < area_index)
            ..self.areas.partition_point(|area| *area <= area_index);

        let mut shapes: Vec<_> = self
            .boxes
            .iter()
            .filter(|(_, shape)| numbers.contains(&(shape.number as usize)))
            .collect();
        shapes.sort_unstable_by_key(|(_, shape)| shape.number);
        Some(
            shapes
                .into_iter()
                .map(|(bounds, shape)| self.polygon(bounds, *shape))
                .collect(),
        )
    }

    /// Returns the areas that the index was made of.
    pub fn areas(&self) -> Vec<Area> {
        let mut areas: Vec<_> = self
            .ids
            .iter()
            .map(|id| Area {
                id: Arc::clone(id),
                polygons: Vec::new(),
            })
            .collect();

        let mut shapes: Vec<_> = self.boxes.iter().collect();
        shapes.sort_unstable_by_key(|(_, shape)| shape.number);
        for (bounds, shape) in shapes {
            areas[self.area_of(shape.number)]
                .polygons
                .push(self.polygon(bounds, *shape));
        }
        areas
    }

    /// Returns a digest of the edges of all areas, to about a centimetre. Ids, order and direction do
    /// not count.
    pub fn digest_of_edges(&self) -> AreaSetDigest {
        let mut digests = Vec::new();
        for (bounds, shape) in self.boxes.iter() {
            let polygon = self.polygon(bounds, *shape);
            let edges = rings(&polygon)
                .flat_map(LineString::lines)
                .filter_map(|edge| {
                    let mut ends = [edge.start, edge.end]
                        .map(|coord| [coord.x, coord.y].map(|n| (n * 1e7).round() as i64));
                    ends.sort_unstable();
                    let bytes = ends.as_flattened().iter().flat_map(|n| n.to_le_bytes());
                    (ends[0] != ends[1]).then(|| hash(bytes.collect::<Vec<_>>()))
                });
            digests.push(edges.fold(0, u64::wrapping_add));
        }
        digests.into_iter().collect()
    }

    fn polygon(&self, bounds: [f64; 4], shape: ShapeRef) -> Polygon {
        match shape.outline {
            Some(number) => self.outlines[number.get() as usize - 1].polygon().clone(),
            None => box_polygon(bounds),
        }
    }

    fn met_by_cover<'a>(&'a self, cover: &'a Cover) -> impl Iterator<Item = AreaShape<'a>> + 'a {
        let shapes = cover
            .bbox()
            .planar()
            .filter(|planar| self.coarse.may_meet(*planar))
            .flat_map(|planar| self.shapes_near(planar))
            .filter(|shape| cover.any_within(shape.bounds, |piece| shape.meets_box(piece)));
        // A bbox at ±180° or at a pole also touches areas with other coordinates for the same
        // point. This is rare, so only the bbox is compared.
        shapes.chain(cover.bbox().aliases().flat_map(|line| {
            self.shapes_near(line)
                .filter(move |shape| shape.meets_box(line))
        }))
    }

    /// Returns the index of the area of a shape.
    pub(super) fn area_of(&self, shape: u32) -> usize {
        self.areas[shape as usize] as usize
    }

    /// Returns the shapes whose boxes a planar box meets.
    pub(super) fn shapes_near(&self, planar: [f64; 4]) -> impl Iterator<Item = AreaShape<'_>> {
        self.boxes.near(planar).map(|(bounds, shape)| {
            let outline = shape
                .outline
                .map(|number| &self.outlines[number.get() as usize - 1]);
            AreaShape {
                number: shape.number,
                bounds,
                outline,
            }
        })
    }
}

/// Adds a polygon to `outlines` and returns its position, counted from 1. Returns `None` for a box.
fn add_outline(outlines: &mut Vec<PolygonOutline>, polygon: Polygon) -> Option<NonZeroU32> {
    outlines.push(PolygonOutline::new(polygon)?);
    NonZeroU32::new(outlines.len() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bbox(west: f64, south: f64, east: f64, north: f64) -> Bbox {
        Bbox::new(west, south, east, north).unwrap()
    }

    #[test]
    fn a_wrapped_area_is_met_on_both_sides_and_reported_once() {
        let index = AreaIndex::new(vec![
            Area::from_bbox("fiji", &bbox(170.0, -20.0, -170.0, -15.0)),
            Area::from_bbox("null", &bbox(-1.0, -1.0, 1.0, 1.0)),
        ]);
        assert!(index.meets(&bbox(175.0, -18.0, 176.0, -17.0)));
        assert!(index.meets(&bbox(-175.0, -18.0, -174.0, -17.0)));
        assert!(!index.meets(&bbox(-169.0, -18.0, 169.0, -17.0)));
        let cover = Cover::new(bbox(179.0, -18.0, -179.0, -17.0), None).unwrap();
        assert_eq!(index.near_cover(&cover), [0].into());
        assert!(index.meets(&Bbox::WORLD));
    }

    #[test]
    fn a_box_is_held_without_its_polygon() {
        assert_eq!(size_of::<ShapeRef>(), 8);
        let triangle = br#"{"type":"Polygon","coordinates":[[[0,0],[1,0],[1,1],[0,0]]]}"#;
        let index = AreaIndex::new(vec![
            Area::from_bbox("box", &bbox(5.0, 5.0, 6.0, 6.0)),
            Area::from_geojson("triangle", triangle).unwrap(),
        ]);
        assert_eq!((index.areas.len(), index.outlines.len()), (2, 1));
        let corner =
            |west, south| Cover::new(bbox(west, south, west + 0.1, south + 0.1), None).unwrap();
        assert_eq!(index.near_cover(&corner(5.1, 5.8)), [0].into());
        assert_eq!(index.near_cover(&corner(0.8, 0.1)), [1].into());
        assert!(
            !index.meets_cover(&corner(0.1, 0.8)),
            "meets the triangle's box, but not the triangle"
        );
        let given = [
            Area::from_bbox("box", &bbox(5.0, 5.0, 6.0, 6.0)),
            Area::from_geojson("triangle", triangle).unwrap(),
        ];
        assert!(
            given
                .iter()
                .all(|area| index.polygons(&area.id).as_ref() == Some(&area.polygons))
        );
        assert_eq!(index.polygons("other"), None);
    }
}
