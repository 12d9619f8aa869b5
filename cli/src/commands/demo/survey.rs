//! Names, outlines and results of the features, for the map and the report.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    ops::ControlFlow,
    sync::Arc,
};

use geoclaim::{
    Source,
    areas::{Area, Bbox},
    bytes::Bytes,
    envelope::{Content, Envelope},
    input::ScanOptions,
};
use geoclaim_common::stream::FileTopic;
use geoclaim_consumer::areas::AreaIndex;
use geoclaim_geometry::{
    cover::Cover,
    geojson::{BodyCrs, MemberRanges, member, scalar_text},
    reproject::scan,
};
use geoclaim_map::{FeatureResult, MapFeature, Outline};
use geoclaim_producer::read::{InputNotes, RawBody, ReadOptions, ReadProblem};

use super::pipeline::{ID_RULE, MetAreas};
use crate::{failure::Failure, output::progress::ProgressLine};

/// Maximum number of features in the areas, and of the others, that the map shows.
const MAX_FEATURES: usize = 2_000;

/// Maximum length of a property that can serve as a name, in bytes.
const LONGEST_NAME: usize = 60;

/// Number of features whose outlines are drawn with all details.
const FINE_FEATURES: usize = 300;

/// Properties that name a feature, in order of preference. Upper and lower case are the same.
const NAMES: [&str; 5] = ["name", "name_en", "title", "label", "admin"];

/// Facts of the published envelopes.
pub(super) struct Envelopes {
    bboxes: HashMap<String, Bbox>,
    /// Covers of the features with a stored body.
    covers: HashMap<String, Cover>,
}

impl Envelopes {
    pub(super) fn read(topic: &FileTopic) -> Result<Self, Failure> {
        let mut bboxes = HashMap::new();
        let mut covers = HashMap::new();
        topic.read(|record| {
            if let Some(Ok(envelope)) = record.value.as_deref().map(Envelope::decode) {
                if let (Content::Claim(_), Ok(Some(cover))) = (&envelope.content, envelope.cover())
                {
                    covers.insert(envelope.feature_id.clone(), cover);
                }
                if let Some(bbox) = envelope.bbox {
                    bboxes.insert(envelope.feature_id, bbox);
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok(Self { bboxes, covers })
    }

    /// Returns a box around the feature in the middle of the data, a quarter as wide and high as
    /// all of it.
    pub(super) fn middle(&self) -> Result<Area, Failure> {
        let mut centres: Vec<[f64; 2]> = self
            .bboxes
            .values()
            .filter(|bbox| !bbox.crosses_antimeridian())
            .map(|bbox| {
                [
                    (bbox.west() + bbox.east()) / 2.0,
                    (bbox.south() + bbox.north()) / 2.0,
                ]
            })
            .collect();

        let median = [0, 1].map(|axis| {
            centres.sort_by(|a, b| a[axis].total_cmp(&b[axis]));
            centres
                .get(centres.len() / 2)
                .map_or(0.0, |centre| centre[axis])
        });
        let distance = |centre: &[f64; 2]| (centre[0] - median[0]).hypot(centre[1] - median[1]);
        centres.sort_by(|a, b| distance(a).total_cmp(&distance(b)));
        let Some([x, y]) = centres.first() else {
            return Err(Failure::wrong(message!(
                "cannot choose an area: no feature with a position was published; hint: correct the file, or give --aoi WEST,SOUTH,EAST,NORTH"
            )));
        };

        let reach = [0, 1].map(|axis| {
            let values = || centres.iter().map(|centre| centre[axis]);
            let size = values().fold(f64::MIN, f64::max) - values().fold(f64::MAX, f64::min);
            (size / 8.0).max(0.001)
        });
        let round = |value: f64, limit: f64| ((value * 1e4).round() / 1e4).clamp(-limit, limit);
        let bbox = Bbox::new(
            round(x - reach[0], 180.0),
            round(y - reach[1], 90.0),
            round(x + reach[0], 180.0),
            round(y + reach[1], 90.0),
        );
        let bbox = bbox.map_err(|error| Failure::wrong(error.to_string()))?;
        Ok(Area::from_bbox("middle of the data", &bbox))
    }
}

/// Features for the map and the report.
pub(super) struct Survey {
    /// The features, by result and size.
    pub(super) features: Vec<MapFeature>,
    /// Number of features that are missing from the list.
    pub(super) left_out: u64,
    /// Number of features in each area, with those that the list lacks.
    pub(super) in_areas: HashMap<Arc<str>, usize>,
    /// Whether all features have an id.
    pub(super) has_ids: bool,
    /// CRS of the sources.
    pub(super) crs: BodyCrs,
    /// The feature with the most bytes.
    pub(super) largest: NamedBody,
}

/// Name and GeoJSON of a feature.
#[derive(Default)]
pub(super) struct NamedBody {
    pub(super) name: String,
    pub(super) body: Bytes,
}

/// Reads the sources again, and combines each feature with its result.
pub(super) async fn survey(
    sources: Vec<Source>,
    crs: BodyCrs,
    envelopes: Envelopes,
    areas: &[Area],
    met: MetAreas,
    progress: &ProgressLine,
) -> Result<Survey, Failure> {
    progress.message("drawing the map");
    let index = AreaIndex::new(areas.to_vec());
    let work =
        tokio::task::spawn_blocking(move || survey_all(sources, crs, &envelopes, &index, &met));
    let surveyed = progress.during(work, |_| ()).await;
    surveyed.map_err(|error| Failure::wrong(error.to_string()))?
}

fn survey_all(
    sources: Vec<Source>,
    crs: BodyCrs,
    envelopes: &Envelopes,
    index: &AreaIndex,
    met: &MetAreas,
) -> Result<Survey, Failure> {
    let mut inside = Vec::new();
    let mut others = Vec::new();
    let mut left_out = 0;
    let mut has_ids = true;
    let mut largest = NamedBody::default();
    let read_options = ReadOptions {
        crs,
        ..ReadOptions::default()
    };
    let notes = InputNotes::default();

    for source in sources {
        // The publisher has reported what cannot be read, and what was changed.
        for mut body in source.bodies(read_options.clone(), &notes).flatten() {
            let max_points = match inside.len() + others.len() {
                ..FINE_FEATURES => 4_000,
                _ => 200,
            };
            let feature = body.accept(&notes, |raw, crs| {
                let options = ScanOptions::for_crs(crs);
                let feature = feature(raw, &options, envelopes, index, met, max_points);
                feature.ok_or_else(|| ReadProblem::new(raw.place, "not published"))
            });
            let Ok((feature, has_id)) = feature else {
                continue;
            };

            has_ids &= has_id;
            if body.raw.bytes.len() > largest.body.len() {
                largest = NamedBody {
                    name: feature.name.clone(),
                    body: body.raw.bytes.clone(),
                };
            }
            let list = match feature.result {
                FeatureResult::Inside => &mut inside,
                _ => &mut others,
            };
            list.push(feature);
            if list.len() == 2 * MAX_FEATURES {
                left_out += keep_largest(list);
            }
        }
    }

    left_out += keep_largest(&mut inside) + keep_largest(&mut others);
    inside.append(&mut others);
    inside.sort_by_key(|feature| (feature.result, Reverse(feature.bytes)));
    let mut in_areas = HashMap::new();
    for area in met.values().flatten() {
        *in_areas.entry(Arc::clone(area)).or_default() += 1;
    }
    Ok(Survey {
        in_areas,
        features: inside,
        left_out,
        has_ids,
        crs,
        largest,
    })
}

/// Removes the smallest features beyond the limit, and returns their number.
fn keep_largest(features: &mut Vec<MapFeature>) -> u64 {
    features.sort_by_key(|feature| Reverse(feature.bytes));
    let surplus = features.len().saturating_sub(MAX_FEATURES);
    features.truncate(MAX_FEATURES);
    surplus as u64
}

/// Returns a feature with its result, and whether it has an id; `None` if it was not published.
fn feature(
    raw: &RawBody,
    options: &ScanOptions,
    envelopes: &Envelopes,
    index: &AreaIndex,
    met: &MetAreas,
    max_points: usize,
) -> Option<(MapFeature, bool)> {
    let mut outline = Outline::new(max_points);
    let members = scan(&raw.bytes, options, &mut outline).ok()?;
    let id = ID_RULE
        .feature_id(&raw.bytes, &members, raw.place.index)
        .ok()?;

    let areas = met.get(&id).cloned().unwrap_or_default();
    let result = match envelopes.covers.get(&id) {
        _ if !areas.is_empty() => FeatureResult::Inside,
        // The consumer makes the same comparison before it downloads a body.
        Some(cover) if index.meets_cover(cover) => FeatureResult::Checked,
        Some(_) => FeatureResult::Skipped,
        None => FeatureResult::Outside,
    };

    let has_id = members.id.is_some();
    let feature = MapFeature {
        name: name(&raw.bytes, &members).unwrap_or_else(|| {
            if has_id {
                id.clone()
            } else {
                format!("feature {}", raw.place.index + 1)
            }
        }),
        bytes: raw.bytes.len() as u64,
        result,
        areas,
        bbox: envelopes.bboxes.get(&id).copied(),
        outline,
    };
    Some((feature, has_id))
}

/// Returns the name of a feature, from its properties.
fn name(body: &[u8], members: &MemberRanges) -> Option<String> {
    let properties = members.properties.clone()?;
    let text_of = |key: String| {
        let text = scalar_text(&body[member(body, properties.clone(), &key)?])?;
        Some(text).filter(|text| !text.trim().is_empty())
    };
    NAMES
        .into_iter()
        .flat_map(spellings)
        .find_map(text_of)
        .or_else(|| first_text(&body[properties.clone()]))
}

/// Returns a key in lower case, in upper case, and with a capital.
fn spellings(key: &str) -> [String; 3] {
    let capitalized = key[..1].to_uppercase() + &key[1..];
    [key.to_owned(), key.to_uppercase(), capitalized]
}

/// Returns the first property that is a short text.
fn first_text(properties: &[u8]) -> Option<String> {
    let properties: BTreeMap<String, serde_json::Value> =
        serde_json::from_slice(properties).ok()?;
    let mut texts = properties
        .into_values()
        .filter_map(|value| Some(value.as_str()?.to_owned()));
    texts.find(|text| (1..=LONGEST_NAME).contains(&text.trim().len()))
}
