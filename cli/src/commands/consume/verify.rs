//! `geoclaim verify`.

mod rows;

use std::{path::Path, process::ExitCode};

use clap::{Arg, Args};
use geoclaim::{
    PullJob, Verified, VerifyJob,
    sink::{ColumnFlaw, RowDifference, SinkUrl},
};
use serde::Serialize;

use super::{ConsumeArgs, verify_store};
use crate::{
    args::Given as _,
    failure::{Failure, status},
    output::{self, progress::ProgressLine},
    settings_file::env::is_typed,
};

/// Number of ids that are printed for each kind of difference.
const PRINTED: usize = 10;

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// Copy to verify, instead of --sink: FILE.gpkg or postgres://USER@HOST/DATABASE. With a
    /// dataset's URL and no copy, the dataset's files in the store are verified
    #[arg(value_name = "COPY")]
    copy: Option<SinkUrl>,
    /// Repair the copy, and then verify it. A running consumer pauses meanwhile. Without a copy,
    /// rebuild the dataset's damaged files where the store has the data for that. With --rows, let the
    /// group deliver the wrong features again, and wait for that
    #[arg(long)]
    repair: bool,
    /// Repair the dataset at URL, and abandon the earlier releases that remain damaged, so that
    /// sweeps work again
    #[arg(long, conflicts_with = "copy")]
    give_up_damaged: bool,
    /// Verify the store, even if GEOCLAIM_SINK or a settings file names a copy, or geoclaim.gpkg
    /// exists
    #[arg(long, conflicts_with = "copy")]
    no_copy: bool,
    #[command(flatten)]
    consume: ConsumeArgs,
    #[command(flatten)]
    rows: rows::RowsArgs,
}

/// Hides an option of `consume` that has no effect here. It is accepted, so that one command line
/// serves both commands.
pub(crate) fn without_effect(option: Arg) -> Arg {
    let option = crate::args::tables::for_datasets(option);
    let headings = ["Replay", "Clipped copies", "Another topic", "A service"];
    let names = [
        "until_end",
        "from_state",
        "without_group",
        "require_whole_file",
        "order",
        "status",
        "metrics",
        "ledger_retention",
        "dead_letter_topic",
    ];
    let is_hidden = option
        .get_help_heading()
        .is_some_and(|heading| headings.iter().any(|start| heading.starts_with(start)))
        || names.contains(&option.get_id().as_str());

    match option.get_id().as_str() {
        "aoi" => option.required(false).help("Areas of the consumer: a bounding box WEST,SOUTH,EAST,NORTH in degrees, WKT, or a file. Not needed for a pulled layer, which remembers its areas"),
        "sink" => option.help("Copy to verify, like the argument COPY: gpkg:FILE or postgres://USER@HOST/DATABASE (password in PGPASSWORD)"),
        "topic" => option.help("Name of the dataset, or topic of a stream [default with --local: features]"),
        _ if is_hidden => option.hide(true),
        _ => option,
    }
}

/// Result in JSON.
#[derive(Serialize)]
struct VerifyOutput<'a> {
    is_equal: bool,
    #[serde(flatten)]
    verified: &'a Verified,
}

pub(crate) async fn run(args: VerifyArgs) -> Result<ExitCode, Failure> {
    let VerifyArgs {
        copy,
        repair,
        give_up_damaged,
        no_copy,
        mut consume,
        rows,
    } = args;
    consume.report.verdict_on_stdout();
    if !rows.rows.is_empty() {
        return rows::run(&rows, &consume, repair).await;
    }
    if copy.is_none() && verify_store::is_meant(&consume, no_copy || give_up_damaged) {
        return verify_store::run(&consume, repair, give_up_damaged).await;
    }

    if no_copy || give_up_damaged {
        return Err(Failure::misuse(message!(
            "cannot verify both a store and a copy: --no-copy and --give-up-damaged are for a store; hint: leave out --sink and --aoi"
        )));
    }
    if let Some(copy) = copy {
        if is_typed("--sink") {
            return Err(Failure::misuse(message!(
                "cannot verify two copies: both COPY and --sink are given; hint: leave out one"
            )));
        }
        consume.sink = copy;
    }
    if consume.replay.is_given() {
        return Err(Failure::misuse(message!(
            "cannot verify a replay: a verification compares with the current state; hint: leave out --from-start, --from and --from-offsets"
        )));
    }

    let pulled = pulled_layers(&consume).await?;
    if pulled.is_empty() {
        let verified = verify_stream_copy(&consume, repair).await?;
        let is_equal = report(verified, &consume, repair)?;
        return Ok(status(!is_equal));
    }

    let mut is_wrong = false;
    for job in pulled {
        let progress = job.progress();
        let verify = async {
            if repair {
                job.repair().await
            } else {
                job.verify().await
            }
        };
        let verified = ProgressLine::of_state(progress, verify).await?;
        is_wrong |= !report(verified, &consume, repair)?;
    }
    Ok(status(is_wrong))
}

/// Compares the copy that a consumer keeps with its topic.
async fn verify_stream_copy(consume: &ConsumeArgs, repair: bool) -> Result<Verified, Failure> {
    if consume.areas.value().is_none() {
        if let SinkUrl::GeoPackage(file) = &consume.sink
            && !Path::new(file).exists()
        {
            return Err(Failure::misuse(message!(
                "cannot verify {file}: no such file; hint: check the path"
            )));
        }
        // This fails with the hint to give --aoi.
        consume.areas.read()?;
    }

    let connection = consume.connection.connect()?;
    let job = super::job(consume, &connection)?
        .verify()
        .when(repair, VerifyJob::repair);
    Ok(ProgressLine::of_state(job.progress(), job).await?)
}

/// Returns a job for each pulled layer that the options mean.
async fn pulled_layers(args: &ConsumeArgs) -> Result<Vec<PullJob>, Failure> {
    if args.connection.names_tables() {
        return Ok(Vec::new());
    }

    let aoi = args.areas.value();
    // With areas and a topic, the options are those of a consumer, which has a default layer.
    let is_of_consumer = aoi.is_some() && !args.connection.is_empty();
    let default_layer = is_of_consumer.then_some(geoclaim::sink::DEFAULT_LAYER);

    let job = crate::commands::pull::of_source(
        args.sink.clone(),
        args.connection.optional_store(),
        args.connection.given_topic(),
    );
    let job = args
        .filters
        .applied_to(job)?
        .given(args.layer.as_deref().or(default_layer), PullJob::layer)
        .when(args.clip, |job| job.clip(true))
        .settings(args.settings()?)
        .on_notice(output::notice);

    let jobs = match job.for_pulled_layers().await {
        // The verification of a consumer reports what is wrong with its sink.
        Err(_) if aoi.is_some() => Vec::new(),
        jobs => jobs?,
    };
    jobs.into_iter()
        .map(|job| {
            let areas = aoi.map(|aoi| args.filters.areas(aoi)).transpose()?;
            Ok(job.given(areas, PullJob::areas))
        })
        .collect()
}

/// Prints a result. Returns whether the copy is equal.
fn report(mut verified: Verified, consume: &ConsumeArgs, repair: bool) -> Result<bool, Failure> {
    verified.seconds = output::seconds_waited();
    let is_equal = verified.is_equal();
    if consume.report.is_json() {
        output::json(&VerifyOutput {
            is_equal,
            verified: &verified,
        })?;
        return Ok(is_equal);
    }

    if verified.tables.is_empty() {
        print_differences("the copy", &verified);
    }
    for table in &verified.tables {
        print_differences("the copy", table);
    }
    print_advice(&verified, repair);
    Ok(is_equal)
}

fn features(count: u64) -> String {
    output::counted(count, "feature", "features")
}

fn print_differences(subject: &str, verified: &Verified) {
    let copy = match &verified.layer {
        Some(layer) => format!("the layer {}", output::one_line(layer)),
        None => subject.to_owned(),
    };
    output::line(&if verified.is_equal() {
        format!(
            "{copy} is {}: {}",
            output::strong("equal"),
            features(verified.equal)
        )
    } else {
        format!(
            "{copy} is {}; {} right",
            output::strong("not equal"),
            features(verified.equal)
        )
    });

    for (count, kind, name) in [
        (verified.missing, RowDifference::Missing, "missing"),
        (verified.extra, RowDifference::Extra, "extra"),
        (verified.different, RowDifference::Different, "different"),
    ] {
        if count > 0 {
            let label = if count == 1 { "id" } else { "ids" };
            let ids = example_ids(verified, kind, count);
            output::line(&format!("{count} {name}: {label} {ids}"));
        }
    }

    for (count, what) in [
        (
            verified.foreign,
            "of another owner; check --topic and --group, or give each topic its own --layer",
        ),
        (
            verified.unreadable,
            "with a missing or invalid body; publish these features again",
        ),
    ] {
        if count > 0 {
            output::line(&format!("{} {what}", features(count)));
        }
    }

    if let Some(flaw) = &verified.layer_flaw {
        output::line(&output::printable(flaw));
    }
    if let Some(flaw) = &verified.index_flaw {
        let flaw = output::printable(flaw);
        output::line(&format!("the spatial index is wrong: {flaw}"));
    }
    for flaw in &verified.column_flaws {
        output::line(&output::printable(&describe(flaw)));
    }
    if !verified.own_columns.is_empty() {
        let names = output::one_line(&verified.own_columns.join(", "));
        output::line(&format!(
            "columns of your own, which are not compared: {names}"
        ));
    }
}

/// Lists the first ids of the `count` features that have one kind of difference.
fn example_ids(verified: &Verified, kind: RowDifference, count: u64) -> String {
    let mut ids: Vec<String> = verified
        .examples
        .iter()
        .filter(|(_, difference)| **difference == kind)
        .take(PRINTED)
        .map(|(id, _)| output::one_line(id))
        .collect();
    if count > ids.len() as u64 {
        ids.push("…".to_owned());
    }
    ids.join(", ")
}

fn print_advice(verified: &Verified, repair: bool) {
    if let Some(release) = verified.release {
        let advice = match verified.behind {
            Some(0) if verified.is_equal() => String::new(),
            Some(0) => "; to undo the edits, repeat with --repair".to_owned(),
            behind => format!(
                "; it is {} behind, so pull it",
                output::counted(behind.unwrap_or(0), "release", "releases")
            ),
        };
        return output::line(&format!("compared with release {release}{advice}"));
    }

    // The flaw has named the consumers to choose from, and a repair would be refused.
    if verified.layer_flaw.is_some() {
        return;
    }

    output::line(&match verified.behind {
        Some(0) => "it has read the topic to its end".to_owned(),
        Some(events) => format!(
            "it is {} behind",
            output::counted(events, "event", "events")
        ),
        None => "it has no position in the topic for these areas and this consumer".to_owned(),
    });

    if repair {
        return;
    }
    if verified.missing + verified.extra + verified.different > 0 {
        output::line(match verified.behind {
            Some(0) => {
                "to make it equal, repeat with --repair; if the consumer has the option --on-left, give that too"
            }
            None => {
                "check that --aoi, --where, --clip, --layer and --group are those of the consumer; if they are, run the consumer"
            }
            Some(_) => "run the consumer, or repeat with --repair",
        });
    } else if verified.index_flaw.is_some() || !verified.column_flaws.is_empty() {
        output::line("to make it equal, repeat with --repair");
    }
}

fn describe(flaw: &ColumnFlaw) -> String {
    let has = &flaw.column_type;
    let needs = &flaw.right_type;
    let name = &flaw.right_column;
    if has == "none" {
        return format!("the column {name} is missing");
    }
    if needs == "none" {
        return format!("the column {name} is no longer in the release");
    }

    if flaw.lacks_values {
        return format!(
            "the column {name} lacks values: it has the type {has}, and they need {needs}; end long queries, or drop the view that needs its type"
        );
    }

    let mut faults = Vec::new();
    if has != needs {
        faults.push(format!(
            "has the type {has}, but its values need only {needs}"
        ));
    }
    if flaw.column != *name {
        faults.push(format!("has the values that belong in the column {name}"));
    }

    let mut text = format!("the column {} {}", flaw.column, faults.join(", and "));
    if let Some(why) = &flaw.obstacle {
        text += &format!("; cannot change it: {why}; remove the cause, and repeat the repair");
    }
    text
}
