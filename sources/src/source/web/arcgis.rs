//! Fetches all rows of an ArcGIS layer, or none.
//!
//! Pages by offset can repeat and lose rows. So it lists the ids, fetches the rows by their ids, checks that each has
//! arrived once, and lists the ids again.

use std::{collections::BTreeSet, path::Path};

use futures_util::future::join_all;
use geoclaim_common::{
    Fault, FaultKind, Setting,
    fault::{RetrySettings, pause},
};
use geoclaim_geometry::wkb::GeometryKind;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{
    FetchedFile,
    esri_geometry::{EsriShape, type_name},
    esri_layer::{EsriLayer, EsriSystem},
    esri_service::EsriService,
    staging::{StagedGeometry, StagedLayer, attribute},
};
use crate::source::FileOptions;

/// Number of times that a layer is read if it changes meanwhile.
const READINGS: u32 = 3;

/// Number of requests in flight.
const AT_ONCE: usize = 2;

/// Most ids in a request: at first, and after each failure. A server can fail on a large page, or refuse a POST.
const PAGE_ROWS: [usize; 3] = [1_000, 100, 10];

/// Why a reading has given no file.
enum ReadingEnd {
    /// The answers contradict each other, as they do while the layer is edited.
    Unsteady(String),
    Failed(Fault),
}

impl From<Fault> for ReadingEnd {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

#[derive(Deserialize)]
struct EsriCount {
    count: usize,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EsriIds {
    /// Null for no rows.
    object_ids: Option<Vec<i64>>,
    exceeded_transfer_limit: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EsriPage {
    features: Vec<EsriFeature>,
    #[serde(default)]
    spatial_reference: Value,
    has_z: Option<bool>,
    has_m: Option<bool>,
    exceeded_transfer_limit: Option<bool>,
}

#[derive(Deserialize)]
struct EsriFeature {
    attributes: Map<String, Value>,
    #[serde(default)]
    geometry: Value,
}

/// Writes the layer into a GeoPackage in `folder`.
pub(super) async fn fetch(
    service: EsriService<'_>,
    options: &FileOptions,
    folder: &Path,
) -> Result<FetchedFile, Fault> {
    let number = match service.layer {
        Some(number) => number,
        None => chosen_layer(&service, options.layer.as_deref()).await?,
    };
    let resource = format!("/{number}");
    let path = folder.join("layer.gpkg");
    let mut readings = 0;
    loop {
        let layer: EsriLayer = service.ask(&resource, &[]).await?;
        let reading = LayerReading::new(&service, &resource, &layer, options)?;
        readings += 1;
        match reading.run(&path).await {
            Ok(file) => return Ok(file),
            Err(ReadingEnd::Failed(fault)) => return Err(fault),
            Err(ReadingEnd::Unsteady(cause)) if readings == READINGS => {
                let cause = format!(
                    "{READINGS} attempts gave no complete layer: {cause}; try again when nobody edits it"
                );
                return Err(service.input.fault(FaultKind::Unavailable, cause));
            }
            Err(ReadingEnd::Unsteady(cause)) => tracing::info!("reading the layer again: {cause}"),
        }
        // The reading can have ended before it made the file.
        let _ = std::fs::remove_file(&path);
        tokio::time::sleep(pause(readings + 1, &RetrySettings::default())).await;
    }
}

/// Returns the number of the layer that has a name or a number. The error lists the layers.
async fn chosen_layer(service: &EsriService<'_>, wanted: Option<&str>) -> Result<u64, Fault> {
    let root: Value = service.ask("", &[]).await?;
    let lists = ["layers", "tables"].into_iter();
    let all = lists.filter_map(|it| root[it].as_array()).flatten();
    let all = Vec::from_iter(all.filter_map(|it| Some((it["id"].as_u64()?, it["name"].as_str()?))));
    let is_wanted = |(number, name): &&(u64, &str)| {
        wanted.is_some_and(|it| it == *name || it == number.to_string())
    };
    if let [(number, _)] = Vec::from_iter(all.iter().filter(is_wanted))[..] {
        return Ok(*number);
    }
    let listed = Vec::from_iter(
        all.iter()
            .map(|(number, name)| format!("{number} {name:?}")),
    );
    let cause = format!(
        "it is a whole service, with the layers [{}]; add /NUMBER to the address, or name one",
        listed.join(", ")
    );
    let fault = service.input.fault(FaultKind::Configuration, cause);
    Err(fault.about(Setting::InputLayer))
}

/// One attempt to read a layer.
struct LayerReading<'a> {
    service: &'a EsriService<'a>,
    /// Path of the layer below the service.
    resource: &'a str,
    layer: &'a EsriLayer,
    /// Field with the object id.
    key: &'a str,
    geometry: Option<StagedGeometry>,
    /// Reference system of the pages so far.
    system: Option<EsriSystem>,
    /// Whether a row so far has had a geometry, also an empty one.
    has_geometries: bool,
}

impl<'a> LayerReading<'a> {
    fn new(
        service: &'a EsriService<'a>,
        resource: &'a str,
        layer: &'a EsriLayer,
        options: &FileOptions,
    ) -> Result<Self, Fault> {
        let refused = |cause: &str| service.input.fault(FaultKind::Configuration, cause);
        let key = layer.object_id().ok_or_else(|| {
            refused("it has no field with object ids, as a group or a raster has none; name a feature layer or a table")
        })?;
        let geometry = match layer.geometry_type.as_deref() {
            None | Some("" | "esriGeometryNull") if options.is_for_push => None,
            None | Some("" | "esriGeometryNull") => {
                return Err(refused(
                    "it has no geometries; only push takes such a table",
                ));
            }
            Some(name) => {
                let known = type_name(name).and_then(|it| Some((it, GeometryKind::named(it)?)));
                let (type_name, mut kind) = known.ok_or_else(|| {
                    refused(&format!(
                        "geoclaim reads no geometries of the type {name:.40}; export the layer to a file"
                    ))
                })?;
                kind.has_heights = layer.has_z == Some(true);
                kind.has_measures = layer.has_m == Some(true);
                Some(StagedGeometry { type_name, kind })
            }
        };
        Ok(Self {
            service,
            resource,
            layer,
            key,
            geometry,
            system: None,
            has_geometries: false,
        })
    }

    async fn run(mut self, path: &Path) -> Result<FetchedFile, ReadingEnd> {
        let ids = self.ids().await?;
        let staged = StagedLayer::create(path, self.layer, self.key, self.geometry);
        let mut staged = staged.map_err(|error| self.unwritten(&error))?;
        self.fetch_rows(ids.clone(), &mut staged).await?;
        if self.geometry.is_some() && !self.has_geometries && ids.len() > 1 {
            let cause = "the layer declares geometries, but no row has one; check whether the service hides them";
            return Err(self.service.input.fault(FaultKind::Malformed, cause).into());
        }
        if self.ids().await? != ids {
            let cause = "rows were added or deleted during the download";
            return Err(ReadingEnd::Unsteady(cause.to_owned()));
        }
        let later = self.service.ask(self.resource, &[]).await?;
        if !self.layer.is_unedited(&later) {
            let cause = "the layer was edited during the download";
            return Err(ReadingEnd::Unsteady(cause.to_owned()));
        }
        let system = self.system.clone().or_else(|| self.layer.system());
        let finished = staged.finish(system.as_ref());
        Ok(finished.map_err(|error| self.unwritten(&error))?)
    }

    fn unwritten(&self, error: &rusqlite::Error) -> Fault {
        let cause = format!(
            "its temporary GeoPackage cannot be written: {error}; check the room on the disk, and the fields of the layer"
        );
        let fault = self.service.input.fault(FaultKind::Configuration, cause);
        Fault::configuration(fault.detail)
    }

    async fn query<T: serde::de::DeserializeOwned>(
        &self,
        parameters: &[(&str, &str)],
    ) -> Result<T, Fault> {
        let path = format!("{}/query", self.resource);
        let mut parameters = parameters.to_vec();
        if self.layer.dates_in_unknown_timezone == Some(true) {
            parameters.push(("timeReferenceUnknownClient", "true"));
        }
        self.service.ask(&path, &parameters).await
    }

    /// Returns the condition for the rows whose ids are in a range.
    fn condition(&self, first: i64, last: i64) -> String {
        let own = self.service.condition.as_ref().map(|it| format!("({it})"));
        let from = (first > i64::MIN).then(|| format!("{} >= {first}", self.key));
        let to = (last < i64::MAX).then(|| format!("{} <= {last}", self.key));
        let all = Vec::from_iter([own, from, to].into_iter().flatten());
        if all.is_empty() {
            return "1=1".to_owned();
        }
        all.join(" AND ")
    }

    fn record_limit(&self) -> Option<usize> {
        let limit = self.layer.max_record_count?.try_into().ok();
        limit.filter(|it| *it > 0)
    }

    /// Returns all ids. A server can cut that list too, and in any order. A range with a cut list is divided.
    async fn ids(&self) -> Result<BTreeSet<i64>, ReadingEnd> {
        let mut all = BTreeSet::new();
        let mut ranges = vec![(i64::MIN, i64::MAX)];
        let mut total = None;
        while let Some((first, last)) = ranges.pop() {
            let condition = self.condition(first, last);
            let asking = |what| [("where", &*condition), (what, "true")];
            let EsriCount { count } = self.query(&asking("returnCountOnly")).await?;
            let listed: EsriIds = self.query(&asking("returnIdsOnly")).await?;
            total.get_or_insert(count);
            let ids = BTreeSet::from_iter(listed.object_ids.unwrap_or_default());
            let is_in_range = ids.iter().all(|it| (first..=last).contains(it));
            // The count can have the same limit as the list.
            let is_at_limit = ids.len() > 1 && Some(ids.len()) == self.record_limit();
            let is_cut =
                is_at_limit || ids.len() < count || listed.exceeded_transfer_limit == Some(true);
            if is_in_range && is_cut && ids.len() > 1 {
                let middle = ids.iter().nth(ids.len() / 2).copied().unwrap_or(last);
                ranges.extend([(middle, last), (first, middle - 1)]);
            } else if is_in_range && ids.len() == count {
                all.extend(ids);
            } else {
                let listed = ids.len();
                return Err(ReadingEnd::Unsteady(format!(
                    "the service counts {count} rows in a range of ids, and lists {listed} ids that do not fit"
                )));
            }
        }
        match total.filter(|it| *it > all.len()) {
            Some(total) => Err(ReadingEnd::Unsteady(format!(
                "the service counts {total} rows, but lists {} ids",
                all.len()
            ))),
            None => Ok(all),
        }
    }

    async fn page(&self, ids: &[i64]) -> Result<EsriPage, Fault> {
        let ids = Vec::from_iter(ids.iter().map(i64::to_string)).join(",");
        let mut parameters = vec![("objectIds", &*ids), ("outFields", "*")];
        if let Some(StagedGeometry { kind, .. }) = self.geometry {
            parameters.push(("returnGeometry", "true"));
            parameters.extend(kind.has_heights.then_some(("returnZ", "true")));
            parameters.extend(kind.has_measures.then_some(("returnM", "true")));
            parameters.extend(self.service.out_system.as_deref().map(|it| ("outSR", it)));
        }
        self.query(&parameters).await
    }

    /// Asks for the rows until each has arrived. Those that a page lacks are asked for again.
    async fn fetch_rows(
        &mut self,
        mut wanted: BTreeSet<i64>,
        staged: &mut StagedLayer<'_>,
    ) -> Result<(), ReadingEnd> {
        let mut size = PAGE_ROWS[0].min(self.record_limit().unwrap_or(usize::MAX));
        let mut failures_in_a_row = 0;
        while !wanted.is_empty() {
            let next = Vec::from_iter(wanted.iter().take(size * AT_ONCE).copied());
            let batches = Vec::from_iter(next.chunks(size));
            let pages = join_all(batches.iter().map(|ids| self.page(ids))).await;
            let mut failure = None;
            for (ids, page) in batches.into_iter().zip(pages) {
                match page {
                    Ok(page) => {
                        self.add_page(&page, ids, &mut wanted, staged)?;
                        if page.exceeded_transfer_limit == Some(true)
                            && page.features.len() < ids.len()
                        {
                            size = size.min(page.features.len());
                        }
                    }
                    Err(fault) => failure = Some(fault),
                }
            }
            if let Some(fault) = failure {
                failures_in_a_row += 1;
                size = size.min(*PAGE_ROWS.get(failures_in_a_row).ok_or(fault)?);
            } else {
                failures_in_a_row = 0;
            }
        }
        Ok(())
    }

    /// Writes the rows of the page for some sorted `ids`, and takes them from those that are `wanted`.
    fn add_page(
        &mut self,
        page: &EsriPage,
        ids: &[i64],
        wanted: &mut BTreeSet<i64>,
        staged: &mut StagedLayer<'_>,
    ) -> Result<(), ReadingEnd> {
        if let Some(id) = ids.first().filter(|_| page.features.is_empty()) {
            let cause = format!("the service lists the id {id}, but does not send its row");
            return Err(ReadingEnd::Unsteady(cause));
        }
        let system = EsriSystem::of(&page.spatial_reference).or_else(|| self.layer.system());
        if self.system.is_some() && self.system != system {
            let cause = "the pages have different reference systems";
            return Err(ReadingEnd::Unsteady(cause.to_owned()));
        }
        self.system = system;
        let shape = self.geometry.map(|it| EsriShape {
            kind: it.kind,
            lists_heights: page
                .has_z
                .unwrap_or(it.kind.has_heights && page.has_m.is_none()),
        });
        let service = self.service;
        let malformed = |cause: String| {
            let cause = format!("{cause}; check the service");
            service.input.fault(FaultKind::Malformed, cause)
        };
        for EsriFeature {
            attributes,
            geometry,
        } in &page.features
        {
            let id = attribute(attributes, self.key).as_i64();
            let id =
                id.ok_or_else(|| malformed(format!("a row has no number in {:?}", self.key)))?;
            if ids.binary_search(&id).is_err() || !wanted.remove(&id) {
                let cause = format!("the service sends the row with the id {id} twice, or unasked");
                return Err(ReadingEnd::Unsteady(cause));
            }
            self.has_geometries |= !geometry.is_null();
            let geometry = shape.map_or(Ok(None), |it| it.read(geometry));
            let geometry =
                geometry.map_err(|why| malformed(format!("in the row with the id {id}, {why}")))?;
            let added = staged.add(id, attributes, geometry, self.system.as_ref());
            added.map_err(|error| self.unwritten(&error))?;
        }
        Ok(())
    }
}
