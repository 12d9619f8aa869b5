//! Forecast of the bodies that areas of interest would fetch, for each filter. Needs no published
//! data.

use std::collections::BTreeSet;

use bytes::Bytes;
use geoclaim_common::{
    Spool,
    chunk_table::{COORDINATES_LEVEL, ChunkTable, ChunkTableCheck},
    encoding,
    fetch::bytes_to_fetch,
};
use geoclaim_geometry::{
    Bbox,
    cover::Cover,
    extent::Extent,
    geojson::{ScanError, ScanOptions},
    reproject::scan,
    wkb::NOWHERE,
};
use serde::Serialize;

use crate::{
    ConsumeSettings,
    areas::{Area, AreaIndex, BoundsFinder, refine_around},
};

/// Features and bytes that would be fetched with each filter.
///
/// Counts every body as if it had a claim check. In practice, inline bodies need no fetch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FetchTotals {
    /// Filter by the smallest and largest longitude and latitude.
    pub planar_features: u64,
    #[allow(missing_docs, reason = "as the features before it")]
    pub planar_bytes: u64,
    /// Filter by the RFC 7946 bbox, which can cross the antimeridian.
    pub bbox_features: u64,
    #[allow(missing_docs, reason = "as the features before it")]
    pub bbox_bytes: u64,
    /// Filter by bbox and cover, as the consumer does.
    pub cover_features: u64,
    #[allow(missing_docs, reason = "as the features before it")]
    pub cover_bytes: u64,
    /// Filter by bbox and cover, for a consumer that keeps only the part of a feature in its areas.
    /// The bytes are those of the compressed parts.
    pub parts_features: u64,
    #[allow(missing_docs, reason = "as the features before it")]
    pub parts_bytes: u64,
    /// Exact geometry: the minimum that any filter can reach.
    pub exact_features: u64,
    #[allow(missing_docs, reason = "as the features before it")]
    pub exact_bytes: u64,
}

/// Forecast for one area.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AreaFetches {
    /// Id of the area.
    pub id: String,
    #[serde(flatten)]
    #[allow(missing_docs, reason = "the type says it")]
    pub fetches: FetchTotals,
}

/// Forecast for all areas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FetchReport {
    /// Forecast per area, if each has its own consumer.
    pub areas: Vec<AreaFetches>,
    /// Sum over all areas. A body that two areas fetch counts twice.
    pub total: FetchTotals,
    /// Forecast for a single consumer of all areas, which fetches each body once.
    pub together: FetchTotals,
}

/// Computes a [`FetchReport`] from the bodies that would be published.
#[derive(Debug)]
pub struct FetchPlan {
    index: AreaIndex,
    areas: Vec<FetchTotals>,
    together: FetchTotals,
}

/// Positions of the areas that a body meets, for each filter.
struct MatchedAreas {
    planar: BTreeSet<usize>,
    bbox: BTreeSet<usize>,
    cover: BTreeSet<usize>,
    exact: BTreeSet<usize>,
}

impl FetchPlan {
    /// Creates an empty forecast for these areas.
    pub fn new(areas: Vec<Area>) -> Self {
        let fetches = vec![FetchTotals::default(); areas.len()];
        Self {
            index: AreaIndex::new(areas),
            areas: fetches,
            together: FetchTotals::default(),
        }
    }

    /// Counts a body. `extent` is the result of measuring it, with its cells.
    ///
    /// # Errors
    /// Returns an error if [`scan`] rejects the body.
    pub fn add(
        &mut self,
        body: &[u8],
        extent: &Extent,
        options: &ScanOptions,
    ) -> Result<(), ScanError> {
        let Some(met) = self.matched_areas(body, extent, options)? else {
            return Ok(());
        };
        let bytes = body.len() as u64;
        let stored = (!met.cover.is_empty()).then(|| StoredBody::new(body, extent, options));

        for area in met.planar.union(&met.bbox) {
            let part_bytes = match &stored {
                Some(stored) if met.cover.contains(area) => {
                    stored.part_bytes(extent, |bbox| self.index.boxes_of_area(bbox, *area))
                }
                _ => 0,
            };
            self.areas[*area].count(&met, bytes, part_bytes, |areas| areas.contains(area));
        }

        let part_bytes = stored.map_or(0, |stored| {
            stored.part_bytes(extent, |bbox| self.index.boxes_near(bbox))
        });
        self.together
            .count(&met, bytes, part_bytes, |areas| !areas.is_empty());
        Ok(())
    }

    /// Returns the areas that the body meets, or `None` if the body has no position.
    fn matched_areas(
        &self,
        body: &[u8],
        extent: &Extent,
        options: &ScanOptions,
    ) -> Result<Option<MatchedAreas>, ScanError> {
        let Some(bbox) = &extent.bbox else {
            return Ok(None);
        };
        let mut planar = BoundsFinder(NOWHERE);
        scan(body, options, &mut planar)?;

        // The cells are computed, not received, so they are valid. Without cells, the bbox is the
        // cover.
        let cover = Cover::new(*bbox, extent.cells.as_ref()).ok();
        let by_bbox: BTreeSet<usize> = bbox
            .planar()
            .chain(bbox.aliases())
            .flat_map(|planar| self.index.near(planar))
            .collect();
        let by_cover = cover.map_or_else(|| by_bbox.clone(), |cover| self.index.near_cover(&cover));
        // A body with an ambiguous edge meets every area that its bbox meets. Its cover can be
        // smaller.
        let exact = refine_around(None, body, bbox, &self.index, options)?
            .intersection(&by_cover)
            .copied()
            .collect();

        Ok(Some(MatchedAreas {
            planar: self.index.near(planar.0),
            bbox: by_bbox,
            cover: by_cover,
            exact,
        }))
    }

    /// Returns the forecast.
    pub fn report(self) -> FetchReport {
        let mut total = FetchTotals::default();
        for fetches in &self.areas {
            total.add(fetches);
        }
        let areas = self
            .index
            .ids()
            .iter()
            .zip(self.areas)
            .map(|(id, fetches)| AreaFetches {
                id: id.to_string(),
                fetches,
            })
            .collect();
        FetchReport {
            areas,
            total,
            together: self.together,
        }
    }
}

impl FetchTotals {
    /// Adds a body with its length and that of its part.
    fn count(
        &mut self,
        met: &MatchedAreas,
        bytes: u64,
        part_bytes: u64,
        is_met: impl Fn(&BTreeSet<usize>) -> bool,
    ) {
        self.parts_features += u64::from(is_met(&met.cover));
        self.parts_bytes += part_bytes;

        let take = |areas: &BTreeSet<usize>, features: &mut u64, sum: &mut u64| {
            if is_met(areas) {
                *features += 1;
                *sum += bytes;
            }
        };
        take(
            &met.planar,
            &mut self.planar_features,
            &mut self.planar_bytes,
        );
        take(&met.bbox, &mut self.bbox_features, &mut self.bbox_bytes);
        take(&met.cover, &mut self.cover_features, &mut self.cover_bytes);
        take(&met.exact, &mut self.exact_features, &mut self.exact_bytes);
    }

    fn add(&mut self, other: &Self) {
        self.planar_features += other.planar_features;
        self.planar_bytes += other.planar_bytes;
        self.bbox_features += other.bbox_features;
        self.bbox_bytes += other.bbox_bytes;
        self.cover_features += other.cover_features;
        self.cover_bytes += other.cover_bytes;
        self.parts_features += other.parts_features;
        self.parts_bytes += other.parts_bytes;
        self.exact_features += other.exact_features;
        self.exact_bytes += other.exact_bytes;
    }
}

/// Body as `publish` stores it with compression.
struct StoredBody {
    object: Bytes,
    table: Option<(ChunkTable, ChunkTableCheck)>,
}

impl StoredBody {
    fn new(body: &[u8], extent: &Extent, options: &ScanOptions) -> Self {
        let spool = Spool::default();
        let table = ChunkTable::of_body(body, extent, options);
        let object = match &table {
            Some(table) => encoding::compress_in_chunks(body, table, COORDINATES_LEVEL, &spool)
                .map(|(object, check)| (object, Some(check))),
            None => {
                encoding::compress(body, COORDINATES_LEVEL, &spool).map(|object| (object, None))
            }
        };
        // Without disk space for a large body, its full length counts.
        let (object, check) = object.unwrap_or_else(|_| (Bytes::copy_from_slice(body), None));
        Self {
            object,
            table: table.zip(check),
        }
    }

    /// Returns the number of bytes to fetch for the part in some boxes.
    fn part_bytes(&self, extent: &Extent, boxes: impl Fn(&Bbox) -> Option<Vec<[f64; 4]>>) -> u64 {
        let boxes = extent.bbox.as_ref().and_then(boxes);
        match (&self.table, boxes) {
            // Consumers fetch smaller bodies whole.
            (Some((table, check)), Some(boxes))
                if self.object.len() as u64 >= ConsumeSettings::default().partial_fetch_bytes =>
            {
                bytes_to_fetch(&self.object, *check, table, &boxes)
            }
            _ => self.object.len() as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_geometry::{
        Bbox,
        extent::{MeasureOptions, measure},
    };

    use super::*;

    #[test]
    fn each_filter_lets_through_less_than_the_one_before() {
        let boxed = |id, west, south, east, north| {
            Area::from_bbox(id, &Bbox::new(west, south, east, north).unwrap())
        };
        let mut plan = FetchPlan::new(vec![
            boxed("fiji", 177.0, -20.0, -179.0, -15.0),
            boxed("between", 0.0, -20.0, 1.0, -15.0),
        ]);
        let options = MeasureOptions {
            cover_bytes: 400,
            ..MeasureOptions::default()
        };

        // The points lie on both sides of the antimeridian. Only the planar box reaches Greenwich.
        let body = r#"{"type":"MultiPoint","coordinates":[[176,-16],[178,-16],[-178.5,-16]]}"#;
        let other = r#"{"type":"LineString","coordinates":[[170,-30],[180,-10]]}"#;
        for body in [body, other] {
            let (extent, _) = measure(body.as_bytes(), &options).unwrap();
            plan.add(body.as_bytes(), &extent, &options.scan).unwrap();
        }

        let report = plan.report();
        let features = |fetches: &FetchTotals| {
            [
                fetches.planar_features,
                fetches.bbox_features,
                fetches.cover_features,
                fetches.exact_features,
            ]
        };
        assert_eq!(report.areas[0].id, "fiji");
        assert_eq!(features(&report.areas[1].fetches), [1, 0, 0, 0]);
        assert_eq!(features(&report.together)[3], 2);
        assert_eq!(features(&report.total), [3, 2, 2, 2]);
        assert_eq!(report.total.exact_bytes, (body.len() + other.len()) as u64);
    }
}
