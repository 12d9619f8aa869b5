//! Synthetic events: multipolygons whose sizes have a long upper tail, like those of real map data.

mod body;
mod places;
mod properties;
mod sizes;

use std::sync::Arc;

use geoclaim_common::{Fault, limits};
use geoclaim_consumer::areas::AreaSet;

use body::{Shape, write_feature};
use places::Places;
pub(crate) use properties::FixedProperties;
pub use sizes::SizeMix;

/// Mix of synthetic events. Shares are from 0 to 1.
#[derive(Clone, Debug, PartialEq)]
pub struct EventMix {
    /// Number of different features. Default: 10,000.
    pub features: u32,
    /// Sizes of the bodies.
    pub sizes: SizeMix,
    /// Share of positions inside the areas. Default: 0.5.
    pub inside: f64,
    /// Share of events with the same body as the feature's last event. Default: 0.05.
    pub repeats: f64,
    /// Share of records that are sent twice. Default: 0.01.
    pub duplicates: f64,
    /// Share of events that move the feature elsewhere. Default: 0.05.
    pub moves: f64,
    /// Share of events that delete the feature. Default: 0.02.
    pub deletions: f64,
    /// Share of features across the antimeridian, with longitudes beyond 180 degrees. Default:
    /// 0.01.
    pub wrapped: f64,
    /// Share of defective features: half of them have rings that cross themselves, the other half
    /// cannot be read and are rejected by the publisher. Default: 0.01.
    pub dirty: f64,
    /// Seed of the random numbers. The same seed gives the same events. Default: 1.
    pub seed: u64,
}

impl Default for EventMix {
    fn default() -> Self {
        Self {
            features: 10_000,
            sizes: SizeMix::default(),
            inside: 0.5,
            repeats: 0.05,
            duplicates: 0.01,
            moves: 0.05,
            deletions: 0.02,
            wrapped: 0.01,
            dirty: 0.01,
            seed: 1,
        }
    }
}

impl EventMix {
    /// Checks the settings.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if a share is outside 0 to 1, or a size is
    /// impossible.
    pub fn validate(&self) -> Result<(), Fault> {
        let shares = [
            self.inside,
            self.repeats,
            self.duplicates,
            self.moves,
            self.deletions,
            self.wrapped,
            self.dirty,
            self.sizes.large_share,
        ];
        let changes = self.repeats + self.moves + self.deletions;
        if shares.iter().any(|share| !(0.0..=1.0).contains(share)) || changes > 1.0 {
            return Err(Fault::configuration(message!(
                "cannot create events: a share is outside 0 to 100%, or repeats, moves and deletions exceed 100%; hint: change the mix"
            )));
        }
        if self.features == 0 || self.sizes.largest_bytes > limits::BODY_BYTES {
            return Err(Fault::configuration(message!(
                "cannot create events: there are no features, or bodies above {} bytes; hint: change the mix",
                limits::BODY_BYTES
            )));
        }
        Ok(())
    }
}

/// One synthetic event.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SyntheticEvent {
    /// Number of the feature.
    pub feature: u32,
    /// Version of the feature, from 1. A repeat has the version of the event that it repeats.
    pub version: u32,
    /// What happens to the feature.
    pub kind: EventKind,
}

/// What a synthetic event does.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum EventKind {
    /// The feature has this body, inside or outside the areas.
    State {
        /// The GeoJSON.
        body: Vec<u8>,
        /// Whether the geometry meets an area.
        is_inside: bool,
    },
    /// The feature is deleted.
    Deletion,
    /// GeoJSON that a publisher must reject.
    Broken(Vec<u8>),
}

/// Endless sequence of synthetic events.
#[derive(Debug)]
pub(crate) struct EventStream {
    mix: EventMix,
    prefix: String,
    properties: FixedProperties,
    places: Places,
    random: fastrand::Rng,
    features: Vec<KnownFeature>,
}

/// Last state of a feature. Before its first event, it has version 0 and no shape.
#[derive(Clone, Copy, Debug, Default)]
struct KnownFeature {
    version: u32,
    /// `None` if the feature is deleted.
    placed: Option<PlacedShape>,
}

/// Shape of a feature, and whether it meets an area.
#[derive(Clone, Copy, Debug)]
struct PlacedShape {
    shape: Shape,
    is_inside: bool,
}

impl EventStream {
    /// Creates a stream. The ids of its features are `PREFIX-NUMBER`.
    pub(crate) fn new(mix: EventMix, prefix: &str, areas: Arc<AreaSet>) -> Self {
        Self {
            random: fastrand::Rng::with_seed(mix.seed),
            features: vec![KnownFeature::default(); mix.features as usize],
            places: Places::new(areas),
            prefix: prefix.to_owned(),
            properties: FixedProperties::default(),
            mix,
        }
    }

    pub(crate) fn properties(self, properties: FixedProperties) -> Self {
        Self { properties, ..self }
    }

    fn body(&self, feature: u32, version: u32, shape: &Shape) -> Vec<u8> {
        let id = format!("{}-{feature}", self.prefix);
        write_feature(&id, version, &self.properties.0, shape)
    }

    /// Draws a new shape and its position.
    fn draw_shape(&mut self, size: Option<usize>) -> PlacedShape {
        let size = size.unwrap_or_else(|| self.mix.sizes.draw(&mut self.random));
        let mut shape = Shape::of_size(size, self.random.u64(..));
        shape.crosses_itself = self.random.f64() < self.mix.dirty / 2.0;
        let is_inside = if self.random.f64() < self.mix.wrapped {
            self.places
                .across_antimeridian(&mut shape, &mut self.random)
        } else {
            self.places
                .place(&mut shape, self.mix.inside, &mut self.random)
        };
        PlacedShape { shape, is_inside }
    }

    /// Draws other vertices at the same position. A shape that may thereby have left the areas gets
    /// a new position instead.
    fn update_shape(&mut self, old: PlacedShape) -> PlacedShape {
        let shape = Shape {
            seed: self.random.u64(..),
            ..old.shape
        };
        if old.is_inside && !self.places.holds(&shape) {
            return self.draw_shape(Some(shape.bytes));
        }
        PlacedShape { shape, ..old }
    }

    /// Draws the next state of a feature.
    fn draw_change(&mut self, known: KnownFeature) -> KnownFeature {
        let EventMix {
            repeats,
            moves,
            deletions,
            ..
        } = self.mix;
        let change = self.random.f64();

        let placed = match known.placed {
            None => Some(self.draw_shape(None)),
            Some(_) if change < repeats => return known,
            Some(old) if change < repeats + moves => Some(self.draw_shape(Some(old.shape.bytes))),
            Some(_) if change < repeats + moves + deletions => None,
            Some(old) => Some(self.update_shape(old)),
        };
        KnownFeature {
            version: known.version + 1,
            placed,
        }
    }
}

impl Iterator for EventStream {
    type Item = SyntheticEvent;

    fn next(&mut self) -> Option<SyntheticEvent> {
        let feature = self.random.u32(..self.mix.features);
        let known = self.features[feature as usize];
        if self.random.f64() < self.mix.dirty / 2.0 {
            let body = format!(
                r#"{{"type":"Feature","id":"{}-{feature}","geometry":{{"type":"Polygon"}}}}"#,
                self.prefix
            );
            return Some(SyntheticEvent {
                feature,
                version: known.version,
                kind: EventKind::Broken(body.into_bytes()),
            });
        }

        let changed = self.draw_change(known);
        self.features[feature as usize] = changed;
        let version = changed.version;
        let kind = match changed.placed {
            Some(PlacedShape { shape, is_inside }) => EventKind::State {
                body: self.body(feature, version, &shape),
                is_inside,
            },
            None => EventKind::Deletion,
        };
        Some(SyntheticEvent {
            feature,
            version,
            kind,
        })
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_consumer::areas::refine;
    use geoclaim_geometry::{
        extent::{MeasureOptions, measure},
        geojson::ScanOptions,
    };

    use super::*;

    fn europe() -> Arc<AreaSet> {
        Arc::new("-10,35,30,70".parse().unwrap())
    }

    #[test]
    fn events_know_whether_they_meet_the_areas() {
        let mut inside = 0;
        let mut outside = 0;
        let mut crossing = 0;

        for event in EventStream::new(EventMix::default(), "t", europe()).take(3_000) {
            let EventKind::State { body, is_inside } = event.kind else {
                continue;
            };
            let (extent, _) = measure(&body, &MeasureOptions::default()).unwrap();
            let bbox = extent.bbox.unwrap();
            let met = refine(&body, &bbox, europe().all(), &ScanOptions::default()).unwrap();
            assert_eq!(
                !met.is_empty(),
                is_inside,
                "{}",
                String::from_utf8_lossy(&body)
            );
            if is_inside {
                inside += 1;
            } else {
                outside += 1;
            }
            crossing += u32::from(bbox.crosses_antimeridian());
        }

        assert!(
            inside > 1_000 && outside > 1_000 && crossing > 5,
            "{inside} {outside} {crossing}"
        );
    }

    #[test]
    fn a_seed_gives_the_same_events_and_the_mix_is_as_set() {
        let mix = EventMix {
            features: 50,
            sizes: SizeMix {
                large_share: 0.0,
                ..SizeMix::default()
            },
            ..EventMix::default()
        };
        let events = || EventStream::new(mix.clone(), "t", europe()).take(5_000);
        assert!(events().eq(events()));

        let share = |is_counted: fn(&EventKind) -> bool| {
            events().filter(|event| is_counted(&event.kind)).count() as f64 / 5_000.0
        };
        let deletions = share(|kind| matches!(kind, EventKind::Deletion));
        let broken = share(|kind| matches!(kind, EventKind::Broken(_)));
        assert!(
            (0.01..0.03).contains(&deletions) && (0.002..0.01).contains(&broken),
            "{deletions} {broken}"
        );
    }
}
