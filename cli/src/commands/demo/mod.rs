//! `geoclaim demo`: publishes and consumes in one process, and draws a map of the result.

mod directory;
mod island;
mod pipeline;
mod print;
mod releases;
mod survey;
mod update;

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use geoclaim::{ConsumeReport, FileOptions, PublishReport, Source, areas::Area};
use geoclaim_common::Message;
use geoclaim_consumer::areas::parse_areas;
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_map::MapReport;
use serde::Serialize;

use crate::{
    args::{ReportArgs, areas::read_areas, input::parse_crs, sources::sources},
    failure::{Failure, status},
    output::{self, progress::ProgressLine},
    signals::Stop,
};
use directory::DemoDirectory;
use releases::DemoReleases;
use update::DemoUpdate;

/// Natural Earth, public domain. See `sample/README.md`.
const FEATURES: &[u8] = include_bytes!("../../../sample/features.geojson");
const AREAS: &[u8] = include_bytes!("../../../sample/areas.geojson");

fn interrupted() -> Message {
    message!("cannot finish the demo: interrupted; hint: run it again to see its result")
}

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Input files, as for publish [default: sample data]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Areas of interest: a bounding box WEST,SOUTH,EAST,NORTH in degrees, WKT, or a file [default:
    /// a bounding box in the middle of the data]
    #[arg(
        long,
        value_name = "BBOX|FILE",
        visible_alias = "bbox",
        allow_hyphen_values = true
    )]
    aoi: Option<String>,
    /// Coordinate reference system (CRS) of the input [default: the one that it declares, or else
    /// WGS 84]
    #[arg(long, value_name = "EPSG:n", value_parser = parse_crs)]
    crs: Option<BodyCrs>,
    /// Directory for the results. The next demo replaces them
    #[arg(long, value_name = "DIR", default_value = "geoclaim-demo")]
    dir: PathBuf,
    #[command(flatten)]
    report: ReportArgs,
}

impl DemoArgs {
    /// Returns `None` if the areas depend on the data.
    fn areas(&self) -> Result<Option<Vec<Area>>, Failure> {
        match &self.aoi {
            Some(aoi) => Ok(Some(read_areas(aoi)?)),
            None if self.files.is_empty() => parse_areas(AREAS)
                .map(Some)
                .map_err(|error| Failure::wrong(error.to_string())),
            None => Ok(None),
        }
    }

    fn sources(&self) -> Result<Vec<Source>, Failure> {
        if self.files.is_empty() {
            return Ok(vec![Source::bytes("sample", FEATURES), island::source()]);
        }
        if self.files.iter().any(|file| file.as_os_str() == "-") {
            return Err(Failure::misuse(message!(
                "cannot read standard input: the demo reads its input twice; hint: name a file"
            )));
        }
        sources(&self.files, &FileOptions::default(), |path, options| {
            geoclaim::Source::files(path, options)
        })
    }
}

#[derive(Debug, Serialize)]
struct DemoOutput {
    publish: PublishReport,
    consume: ConsumeReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    update: Option<DemoUpdate>,
    #[serde(skip_serializing_if = "Option::is_none")]
    releases: Option<DemoReleases>,
}

pub(crate) async fn run(args: DemoArgs) -> Result<ExitCode, Failure> {
    let chosen_areas = args.areas()?;
    let sources = args.sources()?;
    let crs = args.crs.unwrap_or_default();
    let directory = DemoDirectory::create(&args.dir)?;
    let stop = Stop::listen();

    let publish = pipeline::publish_all(sources, crs, &directory, &stop).await?;
    if publish.interrupted {
        return Err(Failure::interrupted(interrupted()));
    }

    let envelopes = survey::Envelopes::read(&directory.topic()?)?;
    let areas = match chosen_areas {
        Some(areas) => areas,
        None => vec![envelopes.middle()?],
    };
    let (consume, met) = pipeline::consume_all(&areas, &directory, &stop).await?;

    let progress = ProgressLine::of_work();
    let survey = survey::survey(args.sources()?, crs, envelopes, &areas, met, &progress).await?;
    let page = MapReport {
        heading: print::heading(&publish, &consume),
        lead: print::lead(&publish, &consume, &survey),
        areas: &areas,
        features: &survey.features,
        left_out: survey.left_out,
    };
    directory.write_map(&page.html())?;

    // The further rounds change a feature, so they run only on the sample.
    let mut update = None;
    let mut releases = None;
    if args.files.is_empty() {
        update = Some(DemoUpdate::run(&areas, &directory, &stop).await?);
        releases = tokio::select! {
            done = Box::pin(DemoReleases::run(&areas, &directory)) => Some(done?),
            () = stop.requested() => return Err(Failure::interrupted(interrupted())),
        };
    }

    let is_different = update
        .as_ref()
        .is_some_and(|update| !update.verify.is_equal());
    let is_incomplete = publish.is_incomplete() || consume.dead_lettered > 0 || is_different;
    if args.report.is_json() {
        output::json(&DemoOutput {
            publish,
            consume,
            update,
            releases,
        })?;
    } else {
        print::print(&publish, &consume, &areas, &survey);
        if let (Some(update), Some(releases)) = (&update, &releases) {
            update.print();
            releases.print();
        }
        print::print_results(&args, &survey);
    }
    Ok(status(is_incomplete))
}
