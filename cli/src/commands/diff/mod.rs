//! `geoclaim diff`, and the changes of `push --dry-run`.

// Without GeoParquet, the command keeps its options, but only reports the missing feature.
#![cfg_attr(not(feature = "parquet"), allow(dead_code, unused_imports))]

#[cfg(feature = "parquet")]
pub(super) mod listing;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Arg, Args};
use geoclaim::{ConsumeSettings, ReleaseChoice, ReleaseCursor, sink::SinkUrl};
#[cfg(feature = "parquet")]
use geoclaim::{DiffDetail, PullJob, TableDiff};
use geoclaim_common::Message;

use crate::{
    args::{
        BodyArgs, ConnectionArgs, Given as _, ReportArgs, address::is_copy, areas::SelectionArgs,
    },
    failure::Failure,
    output::{self, failures::LayerFailures, progress::ProgressLine},
    signals,
};

/// Extensions of the files that --output writes.
const FORMATS: [&str; 10] = [
    "csv",
    "geojson",
    "json",
    "geojsonl",
    "geojsons",
    "jsonl",
    "ndjson",
    "parquet",
    "geoparquet",
    "html",
];

#[derive(Debug, Args)]
pub(crate) struct DiffArgs {
    /// Release with the old values: a number, or a date for the last release up to the end of that
    /// day in UTC. With 0, all features count as added. Or give a pulled copy, FILE.gpkg or
    /// postgres://USER@HOST/DATABASE, to see what its next pull will change [default: the release
    /// before the latest]
    #[arg(value_name = "FROM|COPY", value_parser = old_side)]
    from: Option<OldSide>,
    /// Release with the new values: a number or a date [default: the latest]
    to: Option<ReleaseChoice>,
    /// Show the changes since this release, which are none if it is the latest. 0 gives all
    /// features. For the next run, pass the "cursor" of the JSON report: unlike a number, it
    /// detects a store that was restored from a backup
    #[arg(long, value_name = "N", conflicts_with = "from", value_parser = release_cursor)]
    since: Option<ReleaseCursor>,
    /// Layer of the copy, or a pattern for several, such as 'town.*' [default: each pulled layer]
    #[arg(long, value_name = "NAME", env = "GEOCLAIM_LAYER")]
    layer: Option<String>,
    /// List every feature that differs, with all its changed values, instead of the first 10
    #[arg(long)]
    all: bool,
    /// Write the changes with their old and new values to NAME.csv, NAME.geojson or NAME.parquet,
    /// or as a map to NAME.html
    #[arg(short, long, value_name = "FILE", value_parser = output_file)]
    output: Option<PathBuf>,
    #[command(flatten)]
    selection: SelectionArgs,
    #[command(flatten)]
    bodies: BodyArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

/// What has the old values.
#[derive(Clone, Debug)]
enum OldSide {
    Release(ReleaseChoice),
    Copy(SinkUrl),
}

fn old_side(text: &str) -> Result<OldSide, &'static str> {
    if is_copy(text) {
        return Ok(OldSide::Copy(text.into()));
    }
    text.parse().map(OldSide::Release).map_err(|_| {
        "expected the number of a release, a date such as 2026-03-01, a time such as 2026-03-01T12:00:00Z, a copy such as FILE.gpkg, or an address such as STORE/releases/NAME/"
    })
}

/// Changes the help of the store in a command that only reads it.
pub(super) fn naming_sources(option: Arg) -> Arg {
    match option.get_id().as_str() {
        "store" => option.help("Store to read: a directory, file:///DIR, s3://BUCKET/PREFIX, gs://…, az://…, or for a dataset https://HOST/FOLDER [default with --local: DIR/bodies]. Credentials come from the environment, and those of a web server from ~/.netrc"),
        _ => option,
    }
}

fn extension(path: &Path) -> String {
    path.extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase()
}

/// Parses the value of --output.
pub(super) fn output_file(text: &str) -> Result<PathBuf, Message> {
    if FORMATS.contains(&&*extension(Path::new(text))) {
        Ok(text.into())
    } else {
        Err(message!(
            "its format is unknown; hint: end the name with .csv, .geojson, .parquet or .html"
        ))
    }
}

/// Returns what the file of --output and the report need.
#[cfg(feature = "parquet")]
pub(super) fn detail_for(output: Option<&Path>, lists_all: bool) -> DiffDetail {
    match output.map(extension).as_deref() {
        None if !lists_all => DiffDetail::Counts,
        None | Some("csv") => DiffDetail::Values,
        Some("html") => DiffDetail::Neighbours,
        Some(_) => DiffDetail::Features,
    }
}

#[cfg(feature = "parquet")]
pub(crate) async fn run(args: DiffArgs) -> Result<ExitCode, Failure> {
    args.report.answer_on_stdout();
    let settings = args.bodies.settings()?;

    let compare = async {
        match &args.from {
            Some(OldSide::Copy(copy)) => compare_copy(&args, copy, settings).await,
            Some(OldSide::Release(from)) => compare_releases(&args, Some(*from), settings).await,
            None => compare_releases(&args, None, settings).await,
        }
    };
    tokio::select! {
        ended = compare => ended.map(|()| ExitCode::SUCCESS),
        () = signals::shutdown() => Err(Failure::interrupted(message!("cannot finish the diff: interrupted; hint: run the command again"))),
    }
}

#[cfg(feature = "parquet")]
async fn compare_releases(
    args: &DiffArgs,
    from: Option<ReleaseChoice>,
    settings: ConsumeSettings,
) -> Result<(), Failure> {
    if crate::settings_file::env::is_typed("--layer") {
        return Err(Failure::misuse(message!(
            "cannot use --layer: no copy is given; hint: name a copy, or choose tables of the dataset with --tables"
        )));
    }

    let job = super::export::read_job(&args.connection)?;
    let job = args.selection.applied_to(job)?.settings(settings);
    let job = match args.since.clone() {
        Some(cursor) => job.diff_after(cursor),
        None => job.diff_between(from, args.to),
    };
    let job = job.detail(detail_for(args.output.as_deref(), args.all));
    show(&ProgressLine::of_state(job.progress(), job).await?, args)
}

#[cfg(feature = "parquet")]
async fn compare_copy(
    args: &DiffArgs,
    copy: &SinkUrl,
    settings: ConsumeSettings,
) -> Result<(), Failure> {
    let store = args.connection.optional_store();
    // With a source, the next pull would create the file.
    if let (SinkUrl::GeoPackage(file), None) = (copy, &store)
        && !Path::new(file).exists()
    {
        return Err(Failure::misuse(message!(
            "cannot compare {file}: no such file; hint: check the path"
        )));
    }

    let job = super::pull::of_source(copy.clone(), store, args.connection.given_topic());
    let jobs = args
        .selection
        .applied_to_pull(job)?
        .given(args.layer.as_ref(), PullJob::layer)
        .given(args.to, PullJob::release)
        .on_notice(output::notice)
        .settings(settings)
        .for_each_layer()
        .await?;

    if jobs.len() > 1 && args.output.is_some() {
        let layers: Vec<_> = jobs.iter().filter_map(PullJob::layer_name).collect();
        return Err(Failure::misuse(message!(
            "cannot write the changes to one file: the copy has the layers {}; hint: name one (--layer)",
            layers.join(", ")
        )));
    }

    let mut failures = LayerFailures::default();
    for job in jobs {
        let layer = job.layer_name().map(str::to_owned);
        let progress = job.progress();
        let compare = job.diff_with(detail_for(args.output.as_deref(), args.all));
        match ProgressLine::of_state(progress, compare).await {
            Ok(diff) => show(&diff, args)?,
            Err(fault) => failures.add(layer.as_deref(), fault.into(), args.report.is_json())?,
        }
    }
    failures.check()
}

/// Writes the file of --output, and then prints the report.
#[cfg(feature = "parquet")]
fn show(diff: &TableDiff, args: &DiffArgs) -> Result<(), Failure> {
    if let Some(path) = &args.output {
        write(diff, path)?;
    }
    if args.report.is_json() {
        return if args.all {
            output::json(&diff.with_all_changes())
        } else {
            output::json(diff)
        };
    }

    let layer = match diff.layer.as_deref() {
        Some("*") => diff.topic.as_deref(),
        layer => layer,
    };
    let prefix = layer.map(|layer| format!("{}, ", output::one_line(layer)));
    output::line(&format!(
        "{}{}: {}",
        prefix.unwrap_or_default(),
        output::strong(title(diff)),
        summary(diff)
    ));
    for table in diff
        .tables
        .iter()
        .filter(|table| table.added + table.changed + table.deleted > 0)
    {
        let name = output::one_line(table.name.as_deref().unwrap_or_default());
        output::line(&format!("  {name}: {}", summary(table)));
    }

    print_columns(diff);
    if args.all {
        return listing::print_all(diff);
    }
    listing::print_first(diff, "--all lists everything");
    Ok(())
}

#[cfg(feature = "parquet")]
fn title(diff: &TableDiff) -> String {
    let to = match diff.to {
        Some(number) => format!("release {number}"),
        None => "the input".to_owned(),
    };
    match diff.from {
        Some(from) => format!("release {from} to {to}"),
        None => to,
    }
}

/// Returns a map that names the dataset and the releases, and has no changes yet.
#[cfg(feature = "parquet")]
fn empty_map(diff: &TableDiff) -> geoclaim_map::diff::DiffMap {
    let table = diff.tables.first();
    let table_name = table.and_then(|table| table.name.as_deref());
    let names: Vec<_> = diff
        .topic
        .as_deref()
        .into_iter()
        .chain(table_name)
        .collect();
    let heading = output::one_line(&format!("{}: {}", names.join(", "), title(diff)));

    let mut lines = vec![summary(diff)];
    for (number, time, message) in [
        (diff.from, &diff.from_time, &diff.from_message),
        (diff.to, &diff.to_time, &diff.to_message),
    ] {
        let Some((number, time)) = number.zip(time.as_ref()) else {
            continue;
        };
        let minute = time.get(.."2026-03-01T12:00".len()).unwrap_or(time);
        let mut line = format!("Release {number} of {} UTC", minute.replace('T', ", "));
        if let Some(message) = message
            && !message.is_empty()
        {
            line += &format!(": {}", output::one_line(message));
        }
        lines.push(line);
    }
    lines.dedup();

    if let Some(layer) = &diff.layer {
        let layer = table
            .and_then(|table| table.layer.as_ref())
            .unwrap_or(layer);
        lines.push(format!(
            "These are the changes of the next pull into the layer {}.",
            output::one_line(layer)
        ));
    }
    if !diff.withheld_columns.is_empty() {
        let names = output::one_line(&diff.withheld_columns.join(", "));
        lines.push(format!("Withheld, and not shown: {names}."));
    }

    geoclaim_map::diff::DiffMap::new(&heading, &lines.join("\n"))
        .with_names(diff.name_column.clone())
}

#[cfg(feature = "parquet")]
fn summary(diff: &TableDiff) -> String {
    format!(
        "{} added, {} changed, {} deleted",
        diff.added, diff.changed, diff.deleted
    )
}

/// Prints how often the geometry and each column have changed, and the changes of the schema.
#[cfg(feature = "parquet")]
pub(super) fn print_columns(diff: &TableDiff) {
    let width = diff.changed.to_string().len() + 2;
    let free_width = output::values::COLUMNS - width - 1;
    let mut counts: Vec<_> = diff
        .columns
        .iter()
        .map(|(name, count)| (*count, output::values::short(name, free_width)))
        .collect();
    if diff.geometry > 0 {
        counts.push((diff.geometry, "geometry".to_owned()));
    }
    counts.sort_by_key(|(count, _)| std::cmp::Reverse(*count));

    for (count, name) in counts {
        output::line(&format!("{count:width$} {name}"));
    }
    for change in &diff.schema_changes {
        output::line(&output::one_line(change));
    }
}

/// Writes the file of --output.
#[cfg(feature = "parquet")]
pub(super) fn write(diff: &TableDiff, path: &Path) -> Result<(), Failure> {
    diff.check_one_table()?;
    let name = output::shell_word(path);
    match &*extension(path) {
        "html" => write_map(diff, path)?,
        "csv" => {
            diff.export(path)?;
        }
        _ => {
            diff.export(path)?;
            let losses = diff.table.losses(geoclaim::ExportFormat::of_path(path)?)?;
            for notice in geoclaim::Notice::of_losses(&name, losses) {
                output::notice(&notice);
            }
        }
    }
    output::note(&format!("wrote the changes to {name}"));
    Ok(())
}

/// Writes a web page with a map of the changes.
#[cfg(feature = "parquet")]
fn write_map(diff: &TableDiff, path: &Path) -> Result<(), Failure> {
    diff.check_shown()?;
    diff.table.check_wgs84()?;
    let cannot_write = |error| {
        let name = output::shell_word(path);
        Failure::misuse(message!(
            "cannot write {name}: {error}; hint: check the path"
        ))
    };

    let mut map = empty_map(diff);
    let mut geojson = Vec::new();
    for feature in diff.shown_features() {
        geojson.clear();
        feature?.write_geojson(&mut geojson).map_err(cannot_write)?;
        map.add(&geojson);
    }
    for feature in diff.neighbours() {
        geojson.clear();
        feature.write_geojson(&mut geojson).map_err(cannot_write)?;
        map.add_neighbour(&geojson);
    }

    std::fs::write(path, map.html()).map_err(cannot_write)
}

fn release_cursor(text: &str) -> Result<ReleaseCursor, Message> {
    text.parse()
        .map_err(|why| message!("{why}; hint: for a date, run diff DATE"))
}
