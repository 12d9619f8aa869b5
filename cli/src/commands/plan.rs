//! `geoclaim plan`: estimates how much a consumer of each area would download.

use std::process::ExitCode;

use geoclaim::{IdRule, PublishSettings, Timestamp, input::MeasureOptions};
use geoclaim_common::limits;
use geoclaim_consumer::forecast::{FetchPlan, FetchReport, FetchTotals};
use geoclaim_geometry::{
    extent::{Extent, measure},
    geojson::{BodyCrs, ScanError},
};
use geoclaim_producer::{
    publish::{at, prepare_measured},
    read::{InputNotes, RawBody, ReadProblem},
    sizes::{SizeReport, Sizes},
};
use serde::Serialize;

use crate::{
    args::{
        ReportArgs,
        areas::AreaArgs,
        input::{InputArgs, print_notes},
    },
    failure::{Failure, status},
    output::{self, progress::ProgressLine, strong},
};

#[derive(Debug, clap::Args)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    areas: AreaArgs,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[derive(Serialize)]
struct PlanOutput {
    sizes: SizeReport,
    rejected: u64,
    #[serde(flatten)]
    fetches: FetchReport,
}

pub(crate) async fn run(args: PlanArgs, is_verbose: bool) -> Result<ExitCode, Failure> {
    let progress = ProgressLine::of_work();
    let planning = {
        let progress = progress.clone();
        // Reading and measuring block the thread.
        tokio::task::spawn_blocking(move || plan_all(&args, &progress).map(|report| (args, report)))
    };
    let (args, report) = progress
        .during(planning, |_| ())
        .await
        .map_err(|error| Failure::wrong(error.to_string()))??;
    if args.report.is_json() {
        output::json(&report)?;
    } else {
        print(&report, is_verbose)?;
    }
    Ok(status(report.rejected > 0))
}

fn plan_all(args: &PlanArgs, progress: &ProgressLine) -> Result<PlanOutput, Failure> {
    let measuring = MeasureOptions {
        cover_bytes: limits::COVER_BYTES,
        ..args.input.measure()
    };
    let mut planning = Planning::new(
        FetchPlan::new(args.areas.read()?),
        measuring,
        args.input.id_rule(),
    );

    let mut rejected = 0;
    let notes = InputNotes::default();
    args.input.check_crs()?;
    for source in args.input.sources(None)? {
        let name = source.name().to_owned();
        for item in source.bodies(args.input.read_options()?, &notes) {
            if let Err(ReadProblem { place, problem, .. }) =
                item.and_then(|mut body| body.accept(&notes, |raw, crs| planning.take(raw, crs)))
            {
                rejected += 1;
                let place = at(&name, &place);
                output::refusal::print(&Failure::wrong(message!("{place}: {problem}")));
            }
            progress.message(&format!("{} features", planning.sizes.count() + rejected));
        }
    }

    print_notes(&notes);
    Ok(PlanOutput {
        sizes: planning.sizes.report(),
        rejected,
        fetches: planning.fetches.report(),
    })
}

/// Statistics of the bodies so far.
struct Planning {
    sizes: Sizes,
    fetches: FetchPlan,
    /// Settings that put every body into its record, with the id rule of the user and with the
    /// index as id.
    settings: [PublishSettings; 2],
    measuring: MeasureOptions,
}

impl Planning {
    fn new(fetches: FetchPlan, measuring: MeasureOptions, id_rule: IdRule) -> Self {
        let settings = [id_rule, IdRule::Index].map(|id_rule| PublishSettings {
            id_rule,
            inline_limit_bytes: usize::MAX,
            ..PublishSettings::default()
        });
        Self {
            sizes: Sizes::default(),
            fetches,
            settings,
            measuring,
        }
    }

    /// Adds a body.
    fn take(&mut self, raw: &RawBody, crs: BodyCrs) -> Result<(), ReadProblem> {
        self.measuring.scan.crs = crs;
        let unreadable = |error: ScanError| raw.problem(&error);
        let (extent, members) = measure(&raw.bytes, &self.measuring).map_err(unreadable)?;

        // An inline body has no cover.
        let coarse = Extent {
            cells: None,
            ..extent.clone()
        };
        let [with_user_ids, with_index_ids] = &self.settings;
        let prepare = |settings| prepare_measured(raw, coarse.clone(), &members, NEVER, settings);
        // A feature without an id would be rejected, but its size still counts.
        let inline = prepare(with_user_ids).or_else(|_| prepare(with_index_ids))?;

        self.fetches
            .add(&raw.bytes, &extent, &self.measuring.scan)
            .map_err(unreadable)?;
        self.sizes
            .add(raw.bytes.len() as u64, inline.record_bytes() as u64);
        Ok(())
    }
}

/// Time of the events. Nothing is published, so any time will do.
const NEVER: Timestamp = Timestamp::from_millis(0);

fn print(
    PlanOutput {
        sizes,
        rejected,
        fetches,
    }: &PlanOutput,
    is_verbose: bool,
) -> Result<(), Failure> {
    let bytes = output::bytes;
    if sizes.count == 0 {
        return output::out(&format!("no valid features; {rejected} invalid\n"));
    }

    let mut text = format!(
        "{}, {}: half are at most {}, the largest has {}\n",
        strong(output::counted(sizes.count, "feature", "features")),
        bytes(sizes.bytes),
        bytes(sizes.p50),
        bytes(sizes.max)
    );
    if is_verbose {
        text += &format!(
            "90 % are at most {}, 99 % {}, 99.9 % {}\n",
            bytes(sizes.p90),
            bytes(sizes.p99),
            bytes(sizes.p99_9)
        );
    }

    let inline = sizes.count - sizes.above_count;
    text += &format!(
        "recommended: publish --inline-limit {}\nthen {inline} inline, which every consumer reads,\nand {} in the store, with {:.1} % of the bytes\n",
        strong(sizes.inline_limit),
        sizes.above_count,
        100.0 * sizes.above_share
    );
    if *rejected > 0 {
        text += &format!("not counted: {rejected} invalid\n");
    }

    text += &downloads_table(sizes, fetches, is_verbose);
    output::out(&text)
}

/// Returns a table of what a consumer of each area would download, with its legend.
fn downloads_table(sizes: &SizeReport, fetches: &FetchReport, is_verbose: bool) -> String {
    let mut text =
        "\nDownloaded by a consumer of each area, if all features were in the store:\n".to_owned();
    text += &if is_verbose {
        line([
            "",
            "planar box",
            "RFC bbox",
            "bbox + cover",
            "clipped",
            "exact",
        ])
    } else {
        line(["", "without geoclaim", "with geoclaim", "clipped"])
    };

    let unfiltered = cell((sizes.bytes, sizes.count));
    let areas = fetches.areas.iter().map(|area| (&*area.id, &area.fetches));
    for (name, totals) in areas.chain([("all areas together", &fetches.together)]) {
        let name: String = output::printable(name).chars().take(NAME).collect();
        let [planar, bbox, cover, parts, exact] = cells(totals);
        text += &if is_verbose {
            line([&name, &planar, &bbox, &cover, &parts, &exact])
        } else {
            line([&name, &unfiltered, &cover, &parts])
        };
    }

    text += "\nclipped: with `publish --encode zstd` and `consume --clip`, which keeps only the parts in your areas\n";
    text += if is_verbose {
        "planar box: smallest and largest longitude and latitude; RFC bbox: can cross the antimeridian;\nbbox + cover: what geoclaim uses; exact: the minimum\n"
    } else {
        "-v compares the filters\n"
    };
    text
}

/// Width of the name of an area.
const NAME: usize = 19;

/// Returns the bytes and the features of each filter.
fn cells(fetches: &FetchTotals) -> [String; 5] {
    [
        (fetches.planar_bytes, fetches.planar_features),
        (fetches.bbox_bytes, fetches.bbox_features),
        (fetches.cover_bytes, fetches.cover_features),
        (fetches.parts_bytes, fetches.parts_features),
        (fetches.exact_bytes, fetches.exact_features),
    ]
    .map(cell)
}

fn cell((bytes, features): (u64, u64)) -> String {
    format!("{} ({features})", output::bytes(bytes))
}

/// Returns a line of the table: a name and right-aligned cells.
fn line<const N: usize>(row: [&str; N]) -> String {
    let width = if N > 4 { 15 } else { 20 };
    let name = row[0];
    let cells: String = row[1..]
        .iter()
        .map(|cell| format!("{cell:>width$}"))
        .collect();
    format!("{name:<NAME$}{cells}\n")
}
