//! Arguments that say what a job selects, and where a consumer puts it.

use std::{collections::BTreeMap, path::PathBuf};

use geoclaim::{AreaSet, BodyCache, Connection, ConsumeJob, Fault, PullJob, ReadJob};
use geoclaim_cli::Given as _;
use geoclaim_consumer::areas::AreaForms;
use pyo3::prelude::*;

use crate::{error::exception, job::JobControl};

/// Areas as a box, WKT or GeoJSON, or in a file; and what else a job selects.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct AreaArguments {
    text: Option<String>,
    /// The same areas in their own CRS.
    written: Option<String>,
    path: Option<PathBuf>,
    pub(crate) clip: bool,
    aoi_where: Option<String>,
    #[pyo3(item("where"))]
    filter: Option<String>,
    table_filters: BTreeMap<String, String>,
    tables: Option<Vec<String>>,
    columns: Option<Vec<String>>,
    to_crs: Option<String>,
}

/// Options of `consume` and `verify`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct SinkArguments {
    pub(crate) sink: String,
    pub(crate) group: Option<String>,
    pub(crate) layer: Option<String>,
    cache: CacheArguments,
}

/// Directory and maximum size of a cache of bodies.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct CacheArguments {
    directory: Option<PathBuf>,
    max_bytes: u64,
}

impl CacheArguments {
    pub(crate) fn applied_to(&self, job: ConsumeJob) -> PyResult<ConsumeJob> {
        let Some(directory) = &self.directory else {
            return Ok(job);
        };
        let cache = BodyCache::open(directory, self.max_bytes).map_err(exception)?;
        Ok(job.cache(cache))
    }
}

fn parsed<T: std::str::FromStr<Err = Fault>>(text: Option<&String>) -> PyResult<Option<T>> {
    text.map(|text| text.parse()).transpose().map_err(exception)
}

impl AreaArguments {
    pub(crate) fn of_pull(&self, mut job: PullJob) -> PyResult<PullJob> {
        job = job
            .given(self.read()?, PullJob::areas)
            .given(parsed(self.filter.as_ref())?, PullJob::filter)
            .given(parsed(self.to_crs.as_ref())?, PullJob::to_crs);
        for (table, filter) in &self.table_filters {
            job = job.table_filter(table, filter.parse().map_err(exception)?);
        }
        Ok(job
            .given(self.tables.as_ref(), PullJob::tables)
            .given(self.columns.as_ref(), PullJob::columns))
    }

    pub(crate) fn read(&self) -> PyResult<Option<AreaSet>> {
        let areas = match (&self.text, &self.path, parsed(self.aoi_where.as_ref())?) {
            (Some(text), _, None) => {
                let mut forms = AreaForms::of_typed(text);
                if let Some(written) = &self.written {
                    forms.written = AreaForms::of_text(written.as_bytes(), None, None).written;
                }
                forms
                    .checked(false)
                    .map(AreaForms::into_set)
                    .map_err(Fault::from)
            }
            (None, Some(path), filter) => geoclaim::read_area_set(path, filter.as_ref()),
            (_, _, Some(_)) => Err(Fault::configuration(
                "cannot use aoi_where=: aoi= is no file; give a path, or select the rows of your frame",
            )),
            (None, None, None) => return Ok(None),
        };
        areas.map(Some).map_err(exception)
    }

    pub(crate) fn of_read(&self, job: ReadJob, control: &JobControl) -> PyResult<ReadJob> {
        control.show_steps(job.progress());
        let mut job = job
            .given(self.read()?, ReadJob::areas)
            .given(parsed(self.filter.as_ref())?, ReadJob::filter)
            .given(parsed(self.to_crs.as_ref())?, ReadJob::to_crs);
        for (table, filter) in &self.table_filters {
            job = job.table_filter(table, filter.parse().map_err(exception)?);
        }
        Ok(job
            .given(self.tables.as_ref(), ReadJob::tables)
            .given(self.columns.as_ref(), ReadJob::columns)
            .when(self.clip, ReadJob::clip))
    }

    pub(crate) fn of_sink(
        &self,
        connection: &Connection,
        sink: SinkArguments,
    ) -> PyResult<ConsumeJob> {
        if !self.table_filters.is_empty() {
            let detail = "cannot use where=: a stream has no tables; give one filter as text";
            return Err(exception(Fault::configuration(detail)));
        }

        let choices = [("EPSG:4326", false), ("source", true)];
        let crs = self.to_crs.as_deref().unwrap_or("EPSG:4326");
        let keeps_crs = crate::reading::chosen("to_crs", crs, &choices).map_err(exception)?;

        let job = connection
            .consume(sink.sink.as_str())
            .given(self.read()?, ConsumeJob::areas)
            .given(parsed(self.filter.as_ref())?, ConsumeJob::filter)
            .when(keeps_crs, ConsumeJob::keep_crs)
            .given(sink.group, ConsumeJob::group)
            .given(sink.layer, ConsumeJob::layer);
        Ok(sink
            .cache
            .applied_to(job)?
            .when(self.clip, ConsumeJob::clip))
    }
}
