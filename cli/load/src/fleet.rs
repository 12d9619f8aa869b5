//! A fleet: regional consumers that read one topic, each with its own part of an area.

use std::sync::Arc;

use async_trait::async_trait;
use geoclaim_common::{Fault, ToMessage};
use geoclaim_consumer::{
    areas::{AreaSet, refine},
    ledger::{LedgerEntry, LedgerKey, LedgerReader},
};
use geoclaim_geometry::{Bbox, extent::measure};

/// Cuts a box into `count` boxes, in rows. They share their edges, and leave no gap.
///
/// # Errors
/// Returns an error if the box crosses the antimeridian.
pub fn regions(area: &Bbox, count: u16) -> Result<Vec<Bbox>, Fault> {
    let cannot = |why: &dyn ToMessage| {
        Fault::configuration(message!("cannot cut {area} into regions: {why}"))
    };
    if area.crosses_antimeridian() {
        return Err(cannot(&message!(
            "it crosses the antimeridian; hint: give another box"
        )));
    }

    let rows = count.isqrt();
    let mut regions = Vec::new();
    for row in 0..rows {
        let columns = count / rows + u16::from(row < count % rows);
        let south = edge(area.south(), area.north(), row, rows);
        let north = edge(area.south(), area.north(), row + 1, rows);
        for column in 0..columns {
            let west = edge(area.west(), area.east(), column, columns);
            let east = edge(area.west(), area.east(), column + 1, columns);
            let region = Bbox::new(west, south, east, north);
            regions.push(region.map_err(|error| cannot(&error.to_string()))?);
        }
    }
    Ok(regions)
}

/// Returns where the part `index` of a range with `parts` equal parts begins. The end of the last
/// part is exactly `to`, without a rounding error.
fn edge(from: f64, to: f64, index: u16, parts: u16) -> f64 {
    if index == parts {
        to
    } else {
        from + (to - from) * f64::from(index) / f64::from(parts)
    }
}

/// Returns the ids of the regions that a body meets; `None` if it has no readable geometry.
pub(crate) fn met_by(body: &[u8], regions: &AreaSet) -> Option<Vec<Arc<str>>> {
    let (extent, _) = measure(body, &Default::default()).ok()?;
    refine(body, &extent.bbox?, regions.all(), &Default::default()).ok()
}

/// Ledgers of several regions, with the names of their consumers. An event counts as recorded when
/// the first region that it meets has it.
#[derive(Debug)]
pub struct FleetLedger(pub Vec<(String, Box<dyn LedgerReader>)>);

#[async_trait]
impl LedgerReader for FleetLedger {
    async fn events(&self, _consumer: &str, ids: &[String]) -> Result<Vec<LedgerEntry>, Fault> {
        let mut entries = Vec::new();
        for (consumer, ledger) in &self.0 {
            entries.extend(ledger.events(consumer, ids).await?);
        }
        // The region that a feature has left records the event, too.
        entries.retain(|entry| !matches!(&*entry.outcome, "left" | "discarded"));
        entries.sort_by_key(|entry| entry.recorded_at);
        Ok(entries)
    }

    async fn find(&self, sought: &LedgerKey) -> Result<Vec<LedgerEntry>, Fault> {
        let mut entries = Vec::new();
        for (consumer, ledger) in &self.0 {
            let of_sink = ledger.find(sought).await?;
            entries.extend(
                of_sink
                    .into_iter()
                    .filter(|entry| entry.consumer == *consumer),
            );
        }
        entries.sort_by_key(|entry| entry.recorded_at);
        Ok(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(bbox: &Bbox) -> f64 {
        (bbox.east() - bbox.west()) * (bbox.north() - bbox.south())
    }

    #[test]
    fn regions_fill_their_area() {
        let area = Bbox::new(-10.0, 35.1, 30.3, 70.0).unwrap();
        for count in [1, 2, 5, 16, 31] {
            let regions = regions(&area, count).unwrap();
            assert_eq!(regions.len(), usize::from(count));
            assert!(regions.iter().all(|region| area.contains(region, 0.0)));
            assert!((regions.iter().map(size).sum::<f64>() - size(&area)).abs() < 1e-9);
        }
        assert!(regions(&Bbox::new(170.0, 0.0, -170.0, 1.0).unwrap(), 2).is_err());
    }
}
