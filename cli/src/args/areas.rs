//! The options that choose features: areas of interest, filters and columns.

use std::path::Path;

use clap::Args;
use geoclaim::{AreaSet, FeatureFilter, PullJob, areas::Area};
use geoclaim_common::Message;
use geoclaim_consumer::areas::AreaError;
use geoclaim_consumer::areas::{AreaForms, parse_typed};
use geoclaim_producer::source::split_layer;

use super::Given as _;
use crate::failure::Failure;

/// Reads the value of --aoi.
pub(crate) fn read_areas(aoi: &str) -> Result<Vec<Area>, Failure> {
    Ok(read_chosen(aoi, None, true)?.in_wgs84.unwrap_or_default())
}

/// Reads the areas of --aoi that match --aoi-where. `needs_wgs84` refuses areas that cannot be
/// transformed to WGS 84; only a dataset can do without that.
fn read_chosen(
    aoi: &str,
    filter: Option<&FeatureFilter>,
    needs_wgs84: bool,
) -> Result<AreaForms, Failure> {
    let unreadable = |cause: Message| {
        let short: String = aoi.chars().take(200).collect();
        Failure::misuse(message!("cannot read --aoi {short}: {cause}"))
    };

    match areas_file(aoi) {
        None if filter.is_some() => Err(unreadable(message!(
            "it has no properties for --aoi-where; hint: give a file"
        ))),
        None => AreaForms::of_typed(aoi)
            .checked(needs_wgs84)
            .map_err(|error| unreadable(with_advice_for_text(error))),
        Some(_) if is_missing(aoi) => Err(unreadable(message!(
            "no such file; hint: give an existing file, a bounding box WEST,SOUTH,EAST,NORTH, or a polygon in WKT"
        ))),
        Some(file) => Ok(geoclaim::read_area_forms(file, filter, needs_wgs84)?),
    }
}

/// Replaces the advice to give a file another CRS, which does not fit areas that are typed.
fn with_advice_for_text(error: AreaError) -> Message {
    if !error.is_of_crs {
        return error.problem;
    }
    message!(
        "{}; hint: name the CRS that its coordinates are in, as in 'SRID=2056;POLYGON((…))'",
        error.problem.statement()
    )
}

/// Returns the file that the value of --aoi names; `None` for a box or other text.
pub(crate) fn areas_file(aoi: &str) -> Option<&Path> {
    parse_typed(aoi).is_none().then(|| Path::new(aoi))
}

/// Returns whether the value of --aoi names a file that does not exist.
pub(crate) fn is_missing(aoi: &str) -> bool {
    areas_file(aoi).is_some_and(|file| !split_layer(file).0.exists())
}

#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
pub(crate) struct FilterArgs {
    /// Use only those areas of the --aoi file that match this filter, such as "name = 'ZH'"
    #[arg(long, value_name = "CQL2", requires = "aoi")]
    aoi_where: Option<String>,
    /// Take only the features that match this filter, such as "status = 'active' AND area > 100".
    /// To filter one table of a dataset, write "TABLE: FILTER"
    #[arg(long = "where", value_name = "CQL2", allow_hyphen_values = true, action = clap::ArgAction::Set)]
    filter: Vec<String>,
}

/// Returns the table and the filter of a value of --where that names one. No filter begins like that: a colon can be
/// part of a column's name, as in `addr:street`, but not its end.
fn split_table(value: &str) -> Option<(&str, &str)> {
    let (table, filter) = value.split_once(": ")?;
    let is_name = !table.contains(['\'', '"']) && value.parse::<FeatureFilter>().is_err();
    is_name.then_some((table.trim(), filter))
}

impl FilterArgs {
    /// Returns the filter of --where.
    pub(crate) fn of_features(&self) -> Result<Option<FeatureFilter>, Failure> {
        let mut tables = std::collections::BTreeSet::new();
        for value in &self.filter {
            let table = split_table(value).map(|(table, _)| table);
            if !tables.insert(table) {
                return Err(Failure::misuse(message!(
                    "cannot use --where twice for one table; hint: join the filters with AND"
                )));
            }
        }

        let general = self
            .filter
            .iter()
            .find(|value| split_table(value).is_none());
        Ok(general.map(|filter| filter.parse()).transpose()?)
    }

    /// Returns the filters of --where that name a table.
    pub(crate) fn of_tables(&self) -> Result<Vec<(&str, FeatureFilter)>, Failure> {
        self.filter
            .iter()
            .filter_map(|value| split_table(value))
            .map(|(table, filter)| Ok((table, filter.parse()?)))
            .collect()
    }

    /// Returns the filter of --where for a stream, which has no tables.
    pub(crate) fn of_stream(&self) -> Result<Option<FeatureFilter>, Failure> {
        Ok(self
            .filter
            .last()
            .map(|filter| filter.parse())
            .transpose()?)
    }

    /// Returns the words for the events that a consumer has discarded.
    pub(crate) fn words_for_discarded(&self) -> &'static str {
        if self.filter.is_empty() {
            "outside your areas"
        } else {
            "outside your areas or not matching the filter"
        }
    }

    /// Gives a pull the filters of --where.
    pub(crate) fn applied_to(&self, mut job: PullJob) -> Result<PullJob, Failure> {
        for (table, filter) in self.of_tables()? {
            job = job.table_filter(table, filter);
        }
        Ok(job.given(self.of_features()?, PullJob::filter))
    }

    /// Returns the filter of --aoi-where.
    pub(crate) fn of_areas(&self) -> Result<Option<FeatureFilter>, Failure> {
        self.aoi_where
            .as_deref()
            .map(str::parse)
            .transpose()
            .map_err(|fault: geoclaim::Fault| fault.about(geoclaim::Setting::AreaFilter).into())
    }

    /// Reads the areas of a value of --aoi that --aoi-where chooses.
    pub(crate) fn areas(&self, aoi: &str) -> Result<AreaSet, Failure> {
        read_chosen(aoi, self.of_areas()?.as_ref(), false).map(AreaForms::into_set)
    }
}

/// Options that choose a part of a table.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct SelectionArgs {
    /// Areas of interest: a bounding box WEST,SOUTH,EAST,NORTH in degrees, WKT, or a file [default:
    /// all features]
    #[arg(
        long,
        value_name = "BBOX|FILE",
        visible_alias = "bbox",
        allow_hyphen_values = true
    )]
    aoi: Option<String>,
    #[command(flatten)]
    filters: FilterArgs,
    /// Take only these tables of a dataset that has several
    #[arg(
        long,
        value_name = "NAME,…",
        value_delimiter = ',',
        visible_alias = "table"
    )]
    tables: Option<Vec<String>>,
    /// Take only these columns, and the id column. With several tables, write TABLE.COLUMN
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    columns: Option<Vec<String>>,
}

impl SelectionArgs {
    fn areas(&self) -> Result<Option<AreaSet>, Failure> {
        self.aoi
            .as_deref()
            .map(|aoi| self.filters.areas(aoi))
            .transpose()
    }

    /// Restricts a pull to the selected tables, features and columns.
    pub(crate) fn applied_to_pull(&self, job: PullJob) -> Result<PullJob, Failure> {
        Ok(self
            .filters
            .applied_to(job)?
            .given(self.tables.as_ref(), PullJob::tables)
            .given(self.areas()?, PullJob::areas)
            .given(self.columns.as_ref(), PullJob::columns))
    }

    /// Lets a job read this selection.
    #[cfg(feature = "parquet")]
    pub(crate) fn applied_to(
        &self,
        mut job: geoclaim::ReadJob,
    ) -> Result<geoclaim::ReadJob, Failure> {
        use geoclaim::ReadJob;

        for (table, filter) in self.filters.of_tables()? {
            job = job.table_filter(table, filter);
        }
        Ok(job
            .given(self.tables.as_ref(), ReadJob::tables)
            .given(self.filters.of_features()?, ReadJob::filter)
            .given(self.areas()?, ReadJob::areas)
            .given(self.columns.as_ref(), ReadJob::columns))
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct AreaArgs {
    /// Areas of interest: a bounding box WEST,SOUTH,EAST,NORTH in degrees, WKT, or a file
    #[arg(
        long,
        value_name = "BBOX|FILE",
        visible_alias = "bbox",
        allow_hyphen_values = true,
        required = true
    )]
    aoi: Option<String>,
}

impl AreaArgs {
    /// Reads all areas.
    pub(crate) fn read(&self) -> Result<Vec<Area>, Failure> {
        Ok(self
            .read_chosen(&FilterArgs::default())?
            .in_wgs84
            .unwrap_or_default())
    }

    /// Reads the areas that --aoi-where chooses.
    pub(crate) fn read_chosen(&self, filters: &FilterArgs) -> Result<AreaForms, Failure> {
        let Some(aoi) = self.value() else {
            return Err(Failure::misuse(message!(
                "cannot compare the copy: it has no pulled layer, and a layer of consume does not remember its areas; hint: give --aoi and the other options of its consumer"
            )));
        };
        read_chosen(aoi, filters.of_areas()?.as_ref(), true)
    }

    /// Returns the value of --aoi, which `verify` can do without.
    pub(crate) fn value(&self) -> Option<&str> {
        self.aoi.as_deref()
    }

    /// Selects the areas with the given ids. No ids select all areas.
    pub(crate) fn select(&self, areas: AreaForms, ids: &[String]) -> Result<AreaSet, Failure> {
        if ids.is_empty() {
            return Ok(areas.into_set());
        }
        areas.into_chosen(ids).map_err(|missing| {
            let missing = missing.join(", ");
            Failure::misuse(message!(
                "cannot use --areas-only: {} has no area {missing}; hint: use ids of the file",
                self.text()
            ))
        })
    }

    /// Returns the value of --aoi.
    pub(crate) fn text(&self) -> &str {
        self.value().unwrap_or_default()
    }

    /// Returns the file of areas; `None` for a box.
    pub(crate) fn file(&self) -> Option<&Path> {
        areas_file(self.text())
    }
}
