//! `geoclaim diff`, and the changes of `push --dry-run`.

// Without GeoParquet, the command keeps its options, but only reports the missing feature.
#![cfg_attr(not(feature = "parquet"), allow(dead_code, unused_imports))]

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use bytesize::ByteSize;
use clap::Args;
#[cfg(feature = "parquet")]
use geoclaim::TableDiff;
use geoclaim::{ConsumeSettings, common::limits};

use crate::{
    args::{ConnectionArgs, ReportArgs, SpoolArgs, areas::SelectionArgs},
    failure::Failure,
    output::{self, progress::ProgressLine},
    signals,
};

/// Extensions of the files that --output writes.
const FORMATS: [&str; 9] = [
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
    /// Release with the old values [default: the one before the latest]
    from: Option<u64>,
    /// Release with the new values [default: the latest]
    to: Option<u64>,
    /// Write the changes with their old and new values to NAME.geojson or NAME.parquet, or draw them in NAME.html
    #[arg(short, long, value_name = "FILE", value_parser = output_file)]
    output: Option<PathBuf>,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Size of the largest body that is fetched
    #[arg(long, value_name = "BYTES", default_value_t = ByteSize(limits::BODY_BYTES))]
    max_body: ByteSize,
    #[command(flatten)]
    spool: SpoolArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

fn extension(path: &Path) -> String {
    path.extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase()
}

/// Parses the value of --output.
pub(super) fn output_file(text: &str) -> Result<PathBuf, &'static str> {
    match FORMATS.contains(&&*extension(Path::new(text))) {
        true => Ok(text.into()),
        false => Err("its format is unknown; end the name with .geojson, .parquet or .html"),
    }
}

#[cfg(feature = "parquet")]
pub(crate) async fn run(args: DiffArgs) -> Result<ExitCode, Failure> {
    let settings = ConsumeSettings {
        body_bytes: args.max_body.as_u64(),
        spool: args.spool.spool()?,
        ..ConsumeSettings::default()
    };
    let job = args
        .selection
        .applied_to(super::export::read_job(&args.connection)?)?;
    let job = job.settings(settings).diff(args.from, args.to);
    let diff = tokio::select! {
        diff = ProgressLine::of_state(job.progress(), job) => diff?,
        () = signals::shutdown() => return Err(Failure::wrong("cannot finish the diff: interrupted; run the command again")),
    };
    args.output.iter().try_for_each(|path| write(&diff, path))?;
    if args.report.is_json() {
        output::json(&diff)?;
    } else {
        output::line(&format!(
            "{}: {}",
            output::strong(title(&diff)),
            summary(&diff)
        ));
        for table in diff
            .tables
            .iter()
            .filter(|it| it.added + it.changed + it.deleted > 0)
        {
            let name = output::one_line(table.name.as_deref().unwrap_or_default());
            output::line(&format!("  {name}: {}", summary(table)));
        }
        print_columns(&diff);
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(feature = "parquet")]
fn title(diff: &TableDiff) -> String {
    let to = diff
        .to
        .map_or("the input".to_owned(), |it| format!("release {it}"));
    diff.from
        .map_or(to.clone(), |from| format!("release {from} to {to}"))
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
    let mut counts = Vec::from_iter(
        diff.columns
            .iter()
            .map(|(name, count)| (*count, output::printable(name))),
    );
    counts.extend((diff.geometry > 0).then(|| (diff.geometry, "geometry".to_owned())));
    counts.sort_by_key(|it| std::cmp::Reverse(it.0));
    let width = diff.changed.to_string().len() + 2;
    counts
        .iter()
        .for_each(|(count, name)| output::line(&format!("{count:width$} {name}")));
    diff.schema_changes
        .iter()
        .for_each(|it| output::line(&output::printable(it)));
}

/// Writes the file of --output.
#[cfg(feature = "parquet")]
pub(super) fn write(diff: &TableDiff, path: &Path) -> Result<(), Failure> {
    diff.check_one_table()?;
    let name = output::shell_word(path);
    if extension(path) == "html" {
        diff.table.check_wgs84()?;
        let cannot =
            |error| Failure::misuse(format!("cannot write {name}: {error}; check the path"));
        let (mut map, mut text) = (
            geoclaim_map::diff::DiffMap::new(&title(diff), &summary(diff)),
            Vec::new(),
        );
        for feature in diff.table.features() {
            text.clear();
            feature?.write_geojson(&mut text).map_err(cannot)?;
            map.add(&text);
        }
        std::fs::write(path, map.html()).map_err(cannot)?;
    } else {
        diff.export(path)?;
        let losses = diff.table.losses(geoclaim::ExportFormat::of_path(path)?)?;
        geoclaim::Notice::of_losses(&name, losses).for_each(|it| output::notice(&it));
    }
    output::note(&format!("wrote the changes to {name}"));
    Ok(())
}
