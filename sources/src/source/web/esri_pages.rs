//! Fetches the rows of an ArcGIS layer by their ids, until each has arrived.
//!
//! A page can fail because the server is down, because it is too heavy, or because of one row. So a failed page
//! shrinks, and a single row that fails is compared with another one.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use geoclaim_common::{
    Fault, FaultKind, limits,
    store::{RequestRetries, Setback, WebFailure},
};
use serde::Deserialize;
use serde_json::{Map, Value, value::RawValue};

use super::{
    esri_geometry::EsriGeometryReader,
    esri_ids::IdListing,
    esri_json::{integer, lossy_value},
    esri_layer::{EsriCrs, EsriField},
    esri_query::{AttemptError, LayerQuery},
    page_size::PageSize,
    staging::{StagedLayer, attribute},
};
use crate::read::NoteKind;

/// Maximum number of ids for a server that refuses a POST.
const GET_ROWS: usize = 100;

/// Number of failures of one row, while another one arrives, after which it counts as unreadable.
const ROW_FAILURES: u32 = 5;

/// Number of outages in a row after which the page itself may be their cause.
const OUTAGES: u32 = 3;

/// A response with rows. These are parsed one at a time, because that takes several times their
/// size.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EsriPage<'a> {
    #[serde(borrow)]
    features: Vec<EsriFeature<'a>>,
    #[serde(default)]
    fields: Value,
    #[serde(default)]
    spatial_reference: Value,
    has_z: Option<bool>,
    has_m: Option<bool>,
    exceeded_transfer_limit: Option<bool>,
}

#[derive(Deserialize)]
struct EsriFeature<'a> {
    #[serde(borrow)]
    attributes: &'a RawValue,
    #[serde(borrow)]
    geometry: Option<&'a RawValue>,
}

/// The failures since the last page that has arrived.
struct FailureRun<'a> {
    retries: RequestRetries<'a>,
    outages: u32,
    row_failures: u32,
}

impl<'a> FailureRun<'a> {
    fn new(query: &LayerQuery<'a>) -> Self {
        Self {
            retries: query.service.input.retries(),
            outages: 0,
            row_failures: 0,
        }
    }
}

/// The download of the rows that a listing has.
pub(super) struct RowDownload<'a> {
    query: &'a LayerQuery<'a>,
    listing: &'a IdListing,
    /// The ids whose rows have not arrived.
    pending: BTreeSet<i64>,
    page_size: PageSize,
    failures: FailureRun<'a>,
    /// Number of the rows so far.
    rows: usize,
    /// The CRS of the pages so far.
    pub(super) crs: Option<EsriCrs>,
    /// Whether a row so far has had a geometry, also an empty one.
    pub(super) has_geometries: bool,
    /// The kinds of corrections made to rows, each with the object id of the first such row.
    pub(super) corrections: BTreeMap<NoteKind, i64>,
}

impl<'a> RowDownload<'a> {
    pub(super) fn new(query: &'a LayerQuery<'a>, listing: &'a IdListing) -> Self {
        Self {
            query,
            listing,
            pending: listing.ids.clone(),
            page_size: PageSize::new(query.layer.record_limit()),
            failures: FailureRun::new(query),
            rows: 0,
            crs: None,
            has_geometries: false,
            corrections: BTreeMap::new(),
        }
    }

    /// Requests the rows in pages, and writes them into `staged`, until each has arrived. Rows that
    /// are missing from a page are requested again.
    pub(super) async fn run(&mut self, staged: &mut StagedLayer<'_>) -> Result<(), AttemptError> {
        let query = self.query;
        let input = query.service.input;
        let total = self.listing.rows;

        while !self.pending.is_empty() {
            input.count_rows(self.rows as u64, total as u64);
            let count = self.page_size.rows() * self.page_size.concurrency();
            let next_ids: Vec<i64> = self.pending.iter().take(count).copied().collect();
            let batches: Vec<&[i64]> = next_ids.chunks(self.page_size.rows()).collect();
            let responses = join_all(batches.iter().map(|ids| query.page(ids))).await;

            let mut first_failure = None;
            for (ids, response) in batches.into_iter().zip(responses) {
                let json = response.as_deref().map_err(WebFailure::clone);
                match json.and_then(|json| Ok((self.parse_page(json, ids)?, json.len()))) {
                    Ok((page, bytes)) => {
                        self.add_page(&page, ids, staged)?;
                        self.page_size
                            .succeeded(ids.len(), page.features.len(), bytes);
                        self.failures = FailureRun::new(query);
                    }
                    Err(failure) => first_failure = first_failure.or(Some((ids, failure))),
                }
            }

            if let Some((ids, failure)) = first_failure {
                self.recover(ids, failure).await?;
            }
        }

        if self.rows != total {
            let cause = format!("the service counts {total} rows, and sends {}", self.rows);
            return Err(AttemptError::edited(&cause));
        }
        Ok(())
    }

    /// Parses the response for some `ids`. Fails if it is truncated so that none of it can be used.
    fn parse_page<'j>(&self, json: &'j [u8], ids: &[i64]) -> Result<EsriPage<'j>, WebFailure> {
        let service = self.query.service;
        let page: EsriPage<'_> = service.parse_json(json)?;

        let is_full = Some(page.features.len()) == self.query.layer.record_limit();
        let is_truncated = page.exceeded_transfer_limit == Some(true);
        // If rows share ids, a truncated page does not show which ids are complete.
        let is_useless = if self.listing.has_repeated_ids() {
            is_truncated || (is_full && ids.len() > 1)
        } else {
            is_truncated && page.features.is_empty()
        };
        if is_useless {
            return Err(service.transient(Setback::Failed, "the service cuts its answer"));
        }
        Ok(page)
    }

    /// Prepares the next attempt after the failure of the page for `ids`: waits, or makes the pages
    /// smaller. Fails if no retry is left.
    async fn recover(&mut self, ids: &[i64], failure: WebFailure) -> Result<(), Fault> {
        match (failure.setback, ids) {
            // The server may refuse a POST, so the next pages are made short enough for a GET.
            (Setback::Final, _) if ids.len() > GET_ROWS && self.page_size.limit_to(GET_ROWS) => {
                Ok(())
            }
            // A smaller page helps with neither a permanent error nor a quota.
            (Setback::Final | Setback::Busy(_), _) => self.failures.retries.wait(failure).await,
            (_, [id]) => self.recover_row(*id, failure).await,
            (Setback::Outage, _) => {
                self.failures.outages += 1;
                if self.failures.outages > OUTAGES {
                    self.page_size.failed(ids.len());
                }
                self.failures.retries.wait(failure).await
            }
            (Setback::Failed | Setback::Silent | Setback::TooLong, _) => {
                self.page_size.failed(ids.len());
                Ok(())
            }
        }
    }

    /// Prepares the next attempt after the failure of a single row, by waiting until the server
    /// sends another row. If only this row keeps failing, the fault lies with the row.
    async fn recover_row(&mut self, id: i64, failure: WebFailure) -> Result<(), Fault> {
        let query = self.query;
        if failure.setback == Setback::TooLong {
            let cause = format!("its row has more than {} MiB", limits::BODY_BYTES >> 20);
            return Err(query.row_error(id, &cause));
        }

        let blame_row = |fault: Fault| {
            let advice = query.advice_for(id);
            fault.adding(message!("it fails for the object id {id}; hint: {advice}"))
        };
        self.page_size.failed(1);
        self.failures.row_failures += 1;

        // The rows are fetched in order, so the first one has usually arrived.
        let ends = [self.listing.ids.first(), self.listing.ids.last()];
        let probe_id = ends.into_iter().flatten().copied().find(|end| *end != id);
        if probe_id.is_some() && self.failures.row_failures == ROW_FAILURES {
            return Err(blame_row(failure.fault));
        }

        let retries = &mut self.failures.retries;
        retries.wait(failure).await.map_err(blame_row)?;
        if let Some(probe_id) = probe_id {
            while let Err(probe_failure) = query.page(&[probe_id]).await {
                retries.wait(probe_failure).await?;
            }
        }
        Ok(())
    }

    /// Writes the rows of the page for some sorted `ids`, and removes them from the pending ones.
    fn add_page(
        &mut self,
        page: &EsriPage<'_>,
        ids: &[i64],
        staged: &mut StagedLayer<'_>,
    ) -> Result<(), AttemptError> {
        let query = self.query;
        if page.features.is_empty()
            && let Some(&id) = ids.first()
        {
            return Err(AttemptError::Inconsistent {
                cause: format!("the service lists the object id {id}, but does not send its row"),
                advice: query.advice_for(id).into(),
            });
        }

        self.record_crs(page)?;
        staged.widen_types(&Vec::<EsriField>::deserialize(&page.fields).unwrap_or_default());
        let geometry_reader = query.geometry.map(|geometry| EsriGeometryReader {
            kind: geometry.kind,
            // If the response does not declare its dimensions, those of the layer count.
            third_is_height: page
                .has_z
                .unwrap_or(geometry.kind.has_heights && page.has_m.is_none()),
        });

        for feature in &page.features {
            let attributes = self.attributes_of(feature)?;
            let id = self.mark_received(&attributes, ids)?;
            if geometry_reader.is_some_and(|geometry_reader| {
                geometry_reader.third_is_height && !geometry_reader.kind.has_heights
            }) {
                self.corrections
                    .entry(NoteKind::UndeclaredHeights)
                    .or_insert(id);
            }
            self.has_geometries |= feature.geometry.is_some();

            let geometry = match (geometry_reader, feature.geometry) {
                (Some(geometry_reader), Some(json)) => geometry_reader
                    .read(json)
                    .map_err(|cause| query.row_error(id, cause))?,
                _ => None,
            };
            staged
                .add(id, &attributes, geometry, self.crs.as_ref())
                .map_err(|error| query.write_error(&error))?;
            self.rows += 1;
        }
        Ok(())
    }

    /// Records the CRS of a page. Fails if an earlier page had another one.
    fn record_crs(&mut self, page: &EsriPage<'_>) -> Result<(), AttemptError> {
        let crs = EsriCrs::of(&page.spatial_reference).or_else(|| self.query.layer.crs());
        if let Some(earlier) = &self.crs
            && !crs.as_ref().is_some_and(|crs| crs.is_same(earlier))
        {
            return Err(AttemptError::Inconsistent {
                cause: "the pages have different reference systems".to_owned(),
                advice: "choose one with the parameter outSR in the address".into(),
            });
        }
        self.crs = crs;
        Ok(())
    }

    /// Parses the attributes of a feature. Half of a surrogate pair becomes U+FFFD, which is recorded
    /// as a correction.
    fn attributes_of(&mut self, feature: &EsriFeature<'_>) -> Result<Map<String, Value>, Fault> {
        let json = feature.attributes.get();
        let error = match serde_json::from_str(json) {
            Ok(attributes) => return Ok(attributes),
            Err(error) => error,
        };

        // The width of a field can cut a surrogate pair in half, so each value is parsed leniently.
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(json).unwrap_or_default();
        let member_count = members.len();
        let attributes: Map<_, _> = members
            .into_iter()
            .filter_map(|(name, value)| Some((name, lossy_value(value.get())?)))
            .collect();

        let id = self.id_in(&attributes)?;
        if attributes.len() < member_count {
            let cause = format!("one of its values is invalid ({error})");
            return Err(self.query.row_error(id, &cause));
        }
        self.corrections.entry(NoteKind::CutCharacter).or_insert(id);
        Ok(attributes)
    }

    fn id_in(&self, attributes: &Map<String, Value>) -> Result<i64, Fault> {
        let LayerQuery { service, key, .. } = self.query;
        attribute(attributes, key).and_then(integer).ok_or_else(|| {
            let cause = message!(
                "the service sends a row without its object id {key:?}; hint: use a file that its portal exports"
            );
            service.input.fault(FaultKind::Malformed, cause)
        })
    }

    /// Removes the object id of a row from the pending ones, and returns it. Fails if it is not among
    /// the requested `ids`, or if it arrives twice although the listing has no repeated ids.
    fn mark_received(
        &mut self,
        attributes: &Map<String, Value>,
        ids: &[i64],
    ) -> Result<i64, AttemptError> {
        let id = self.id_in(attributes)?;
        if ids.binary_search(&id).is_err() {
            let cause = format!("the service sends the row with the object id {id} unasked");
            return Err(AttemptError::edited(&cause));
        }

        let was_pending = self.pending.remove(&id);
        if !was_pending && !self.listing.has_repeated_ids() {
            return Err(AttemptError::Inconsistent {
                cause: format!(
                    "the service sends the object id {id} twice, but counts it once, as it can for a join of one to many"
                ),
                advice: "name the layer without the join, or use a file that its portal exports"
                    .into(),
            });
        }
        Ok(id)
    }
}
