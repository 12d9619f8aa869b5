//! `geoclaim export`.

// Without GeoParquet, the command keeps its options, but only reports the missing feature.
#![cfg_attr(not(feature = "parquet"), allow(dead_code, unused_imports))]

use std::{path::PathBuf, process::ExitCode};

use bytesize::ByteSize;
use clap::Args;
use geoclaim::{ConsumeSettings, ReadJob, ReadReport, ReleaseChoice, TargetCrs};
use geoclaim_common::limits;

use super::consume::CacheArgs;
use crate::{
    args::{BodyArgs, ConnectionArgs, Given as _, ReportArgs, areas::SelectionArgs},
    failure::Failure,
    output::{self, progress::ProgressLine},
    signals,
};

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// File to write: NAME.gpkg, NAME.parquet, NAME.geojson, or NAME.geojsonl with one feature on each line. An existing file is replaced, but not a GeoPackage with other tables
    file: PathBuf,
    #[command(flatten)]
    selection: SelectionArgs,
    /// CRS of the file: EPSG:N, or source for the dataset's own [default: source for a GeoPackage,
    /// otherwise EPSG:4326]
    #[arg(long, value_name = "CRS")]
    to_crs: Option<TargetCrs>,
    /// Release to export: a number, or a date for the last release up to the end of that day in UTC
    /// [default: latest]
    #[arg(long, value_name = "N|DATE|latest")]
    release: Option<ReleaseChoice>,
    /// Clip each feature to the areas
    #[arg(long, env = "GEOCLAIM_CLIP")]
    clip: bool,
    /// Maximum size of all records and bodies in memory
    #[arg(long, value_name = "BYTES", env = "GEOCLAIM_MEMORY_BUDGET", default_value_t = ByteSize(limits::CONSUME_IN_FLIGHT_BYTES))]
    memory_budget: ByteSize,
    #[command(flatten)]
    bodies: BodyArgs,
    #[command(flatten)]
    cache: CacheArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

/// Returns the job that reads the topic, or only the store if no topic is given.
pub(super) fn read_job(connection: &ConnectionArgs) -> Result<ReadJob, Failure> {
    Ok(match connection.optional_store() {
        Some(store) if connection.is_empty() => ReadJob::of_store(store, connection.topic().ok()),
        _ => connection.connect()?.read(),
    })
}

#[cfg(feature = "parquet")]
pub(crate) async fn run(args: ExportArgs) -> Result<ExitCode, Failure> {
    let job = args
        .selection
        .applied_to(read_job(&args.connection)?)?
        .given(args.release, ReadJob::choose_release)
        .given(args.to_crs, ReadJob::to_crs)
        .when(args.clip, ReadJob::clip)
        .given(args.cache.open()?, ReadJob::cache)
        .settings(ConsumeSettings {
            budget_bytes: args.memory_budget.as_u64(),
            ..args.bodies.settings()?
        });

    let name = output::shell_word(&args.file);
    let stop = signals::shutdown();
    let mut report = tokio::select! {
        report = ProgressLine::of_state(job.progress(), job.export(&args.file)) => report?,
        () = stop => {
            return Err(Failure::interrupted(message!("cannot write {name}: interrupted; hint: run the command again")));
        }
    };

    for notice in geoclaim::Notice::of_losses(&name, report.losses.clone()) {
        output::notice(&notice);
    }
    report.seconds = output::seconds_waited();
    let failure = report.check().err().map(Failure::from);
    if args.report.is_json() {
        output::failures::json_with(&report, failure.as_ref())?;
    } else {
        print(&report, &name);
    }
    failure.map_or(Ok(ExitCode::SUCCESS), Err)
}

fn print(report: &ReadReport, name: &str) {
    let mut features = output::strong(output::counted(report.features, "feature", "features"));
    if report.tables.len() > 1 {
        features += &format!(" of {} tables", report.tables.len());
    }
    output::line(&format!(
        "wrote {features} to {name} in {:.1} s; downloaded {}",
        report.seconds,
        output::bytes(report.snapshot_bytes + report.bytes_fetched)
    ));
    if let Some(time) = &report.snapshot_time {
        output::line(&format!(
            "this is the snapshot of {time}; for later changes, give --brokers or --local"
        ));
    }
}
