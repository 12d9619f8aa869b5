//! `geoclaim pull`.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use bytesize::ByteSize;
use clap::Args;
use geoclaim::{
    ConsumeSettings, PullJob, Pulled, ReleaseChoice, SetAsideValue, TargetCrs, sink::SinkUrl,
    topics::LocalDirectory,
};
use geoclaim_common::limits;

use crate::{
    args::{BodyArgs, Given as _, ReportArgs, areas::SelectionArgs, time},
    failure::{Failure, status},
    monitoring::MonitoringArgs,
    output::{self, failures::LayerFailures, progress::ProgressLine},
    settings_file::env::is_typed,
    signals,
};

/// Options that make sense only for a pull.
const OF_PULLING: [&str; 6] = [
    "follow",
    "release",
    "replace",
    "all",
    "all_tables",
    "tables",
];

#[derive(Debug, Args)]
pub(crate) struct PullArgs {
    /// Copy to create or update: FILE.gpkg, or postgres://USER@HOST/DATABASE (password in
    /// PGPASSWORD). It remembers its source and its selection, so later pulls need no options
    #[arg(value_name = "COPY")]
    copy: SinkUrl,
    /// Store of the dataset: a directory, s3://BUCKET/PREFIX, gs://…, az://… or
    /// https://HOST/FOLDER. The password for a web server comes from ~/.netrc
    #[arg(
        long,
        env = "GEOCLAIM_STORE",
        hide_env_values = true,
        value_name = "URL"
    )]
    store: Option<String>,
    /// Directory that push --local has written to, instead of --store
    #[arg(long, value_name = "DIR", env = "GEOCLAIM_LOCAL")]
    local: Option<PathBuf>,
    /// Name of the dataset [default: the only one in the store]
    #[arg(long, env = "GEOCLAIM_TOPIC")]
    topic: Option<String>,
    /// Layer of a GeoPackage, or TABLE or SCHEMA.TABLE of PostGIS; for several tables, a pattern such as 'town.*' [default: the name of the dataset, or of each table; without --dataset, each pulled layer]
    #[arg(long, value_name = "NAME", env = "GEOCLAIM_LAYER")]
    layer: Option<String>,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Reset the selection that the copy remembers: its areas, filters, columns and tables. Those
    /// in this command still apply
    #[arg(long)]
    all: bool,
    /// Take all tables again, after an earlier --tables
    #[arg(long, conflicts_with = "tables")]
    all_tables: bool,
    /// Keep the source's name for the geometry column, and the widths of its text columns
    #[arg(long)]
    like_source: bool,
    /// Undo --like-source: the geometry column is geom, and text columns have no width
    #[arg(long, conflicts_with = "like_source")]
    no_like_source: bool,
    /// CRS of the copy: EPSG:N, or source for the dataset's own [default: source]
    #[arg(long, value_name = "CRS")]
    to_crs: Option<TargetCrs>,
    /// Clip each feature to the areas. For a large feature, only the part in the areas is
    /// downloaded
    #[arg(long, env = "GEOCLAIM_CLIP")]
    clip: bool,
    /// Undo --clip, and keep whole features
    #[arg(long)]
    no_clip: bool,
    /// Pin the copy to this release: a number, or a date for the last release up to the end of that
    /// day in UTC. latest unpins it, and also takes it back to an older release if the store was
    /// restored from a backup
    #[arg(long, value_name = "N|DATE|latest")]
    release: Option<ReleaseChoice>,
    /// Switch the layer to another dataset, or to one that was recreated
    #[arg(long)]
    replace: bool,
    /// Instead of pulling, list the values that were saved from your own columns when their rows
    /// were removed. --layer and --dataset restrict the list
    #[arg(long, conflicts_with_all = OF_PULLING)]
    list_set_aside: bool,
    /// Instead of pulling, delete the values that --list-set-aside shows
    #[arg(long, conflicts_with_all = OF_PULLING, conflicts_with = "list_set_aside")]
    purge_set_aside: bool,
    /// Exit with 1 if changes remain in the write-ahead log of the GeoPackage, as happens while
    /// another program reads it. The .gpkg file alone then lacks them
    #[arg(long, conflicts_with = "follow")]
    require_whole_file: bool,
    /// Keep running, and pull each new release
    #[arg(long)]
    follow: bool,
    /// With --follow, the time between two checks for a new release
    #[arg(long, value_name = "TIME", value_parser = time::duration_in_seconds, default_value = "10s")]
    interval: Duration,
    /// Maximum size of all bodies in memory
    #[arg(long, value_name = "BYTES", env = "GEOCLAIM_MEMORY_BUDGET", default_value_t = ByteSize(limits::CONSUME_IN_FLIGHT_BYTES))]
    memory_budget: ByteSize,
    #[command(flatten)]
    bodies: BodyArgs,
    #[command(flatten)]
    monitoring: MonitoringArgs,
    #[command(flatten)]
    report: ReportArgs,
}

/// Returns the job for a copy. Only a source on the command line replaces the one that the copy has.
pub(super) fn of_source(copy: SinkUrl, store: Option<String>, topic: Option<&str>) -> PullJob {
    let job = PullJob::of_copy(copy);
    // GEOCLAIM_STORE replaces the store of --local, which then is not from the command line.
    let is_of_directory = is_typed("--local") && std::env::var_os("GEOCLAIM_STORE").is_none();
    let job = if is_typed("--store") || is_of_directory {
        job.given(store, PullJob::store)
    } else {
        job.given(store, PullJob::store_once)
    };
    if is_typed("--topic") || is_typed("--dataset") {
        job.given(topic, PullJob::topic)
    } else {
        job.given(topic, PullJob::topic_once)
    }
}

fn job(args: &PullArgs) -> Result<PullJob, Failure> {
    let of_directory = args
        .local
        .as_ref()
        .map(|directory| LocalDirectory::new(directory).store());
    let job = of_source(
        args.copy.clone(),
        args.store.clone().or(of_directory),
        args.topic.as_deref(),
    );

    Ok(args
        .selection
        .applied_to_pull(job)?
        .given(args.layer.as_ref(), PullJob::layer)
        .when(args.all_tables, PullJob::all_tables)
        .given(
            (args.like_source || args.no_like_source).then_some(args.like_source),
            PullJob::like_source,
        )
        .given(args.to_crs, PullJob::to_crs)
        .when(args.all, PullJob::everything)
        .given(
            (args.clip || args.no_clip).then_some(!args.no_clip),
            PullJob::clip,
        )
        .given(args.release, PullJob::release)
        .when(args.replace, PullJob::replace)
        .on_notice(output::notice)
        .settings(ConsumeSettings {
            budget_bytes: args.memory_budget.as_u64(),
            ..args.bodies.settings()?
        }))
}

pub(crate) async fn run(args: PullArgs) -> Result<ExitCode, Failure> {
    if args.list_set_aside || args.purge_set_aside {
        return show_set_aside(&args).await.map(|()| ExitCode::SUCCESS);
    }

    let job = job(&args)?;
    let stop = signals::shutdown();
    if args.follow {
        let health = args.monitoring.start().await?;
        let is_first = std::cell::Cell::new(true);
        let following = job.follow(args.interval, |pulled: &Pulled| {
            health.has_worked();
            if is_first.replace(false) || pulled.release_before != Some(pulled.release) {
                let _ = print(pulled, &args);
            }
        });
        return tokio::select! {
            ended = following => match ended? {},
            () = stop => Ok(ExitCode::SUCCESS),
        };
    }

    tokio::select! {
        ended = pull_each_layer(job, &args) => ended,
        () = stop => Err(Failure::interrupted(message!("cannot finish the pull: interrupted; hint: run the command again"))),
    }
}

/// Pulls the layers one after another. A layer that fails does not stop the others.
async fn pull_each_layer(job: PullJob, args: &PullArgs) -> Result<ExitCode, Failure> {
    let mut failures = LayerFailures::default();
    let mut needs_log = false;
    for layer_job in job.for_each_layer().await? {
        let layer = layer_job.layer_name().map(str::to_owned);
        match ProgressLine::of_state(layer_job.progress(), layer_job).await {
            Ok(pulled) => {
                needs_log = pulled.needs_log;
                print(&pulled, args)?;
            }
            Err(fault) => failures.add(layer.as_deref(), fault.into(), args.report.is_json())?,
        }
    }

    failures.check()?;
    Ok(status(needs_log && args.require_whole_file))
}

async fn show_set_aside(args: &PullArgs) -> Result<(), Failure> {
    let job = job(args)?;
    let (values, state) = if args.purge_set_aside {
        (job.purge_set_aside().await?, "purged")
    } else {
        (job.list_set_aside().await?, "set aside")
    };

    if args.report.is_json() {
        return output::json(
            &serde_json::json!({ "is_purged": args.purge_set_aside, "values": values }),
        );
    }

    if args.list_set_aside {
        for SetAsideValue {
            layer,
            id,
            column,
            value,
            ..
        } in &values
        {
            let cells = [layer, id, column, value.as_deref().unwrap_or("NULL")];
            output::out(&(cells.map(output::one_line).join("\t") + "\n"))?;
        }
    }

    let count = output::counted(values.len() as u64, "own value is", "own values are");
    output::line(&format!("{count} {state}"));
    Ok(())
}

/// Returns the line for one of several layers, unless it is as it was.
fn news_of(pulled: &Pulled) -> Option<String> {
    let Pulled {
        added,
        changed,
        deleted,
        ..
    } = pulled;
    let layer = output::one_line(&pulled.layer);
    if pulled.is_dropped {
        return Some(format!(
            "  {layer}: dropped, because the copy no longer gets its table"
        ));
    }
    (added + changed + deleted > 0 || pulled.release_before.is_none())
        .then(|| format!("  {layer}: {added} added, {changed} changed, {deleted} deleted"))
}

fn print(pulled: &Pulled, args: &PullArgs) -> Result<(), Failure> {
    if args.report.is_json() {
        return output::json(pulled);
    }
    let Pulled {
        release,
        added,
        changed,
        deleted,
        seconds,
        ..
    } = pulled;

    let layer = output::printable(if pulled.layer == "*" {
        &pulled.topic
    } else {
        &pulled.layer
    });
    let bytes = output::bytes(pulled.bytes_downloaded);
    let news: Vec<_> = pulled.tables.iter().filter_map(news_of).collect();
    let is_unchanged = pulled.release_before == Some(*release)
        && added + changed + deleted == 0
        && news.is_empty();

    if is_unchanged {
        output::line(&format!("{layer} has release {release} already"));
    } else {
        output::line(&format!(
            "{layer} has {}: {added} added, {changed} changed, {deleted} deleted; downloaded {bytes} in {seconds:.1} s",
            output::strong(format_args!("release {release}"))
        ));
    }
    for line in &news {
        output::line(line);
    }

    if pulled.own_values_restored > 0 {
        output::line(&format!(
            "restored {} of your own values",
            pulled.own_values_restored
        ));
    }
    if pulled.own_values_set_aside + pulled.own_values_rejected + pulled.edits_set_aside > 0 {
        output::note("--list-set-aside shows the values that are set aside");
    }
    if pulled.is_pinned {
        output::note("it stays at this release until you give --release latest");
    }
    Ok(())
}
