//! `geoclaim erase`.

use std::{process::ExitCode, time::Duration};

use clap::{Arg, Args};
use geoclaim::{EraseJob, Erased};
use geoclaim_common::Message;

use crate::{
    args::{Given as _, SpoolArgs, maintenance::MaintenanceArgs, time},
    failure::Failure,
    output::{self, counted, progress::ProgressLine},
};

#[derive(Debug, Args)]
pub(crate) struct EraseArgs {
    /// Delete. By default, the command only says what it would delete. Give it the --archive,
    /// --also-topic and --dead-letter-topic of your sweep, because it deletes all unreferenced bodies
    #[arg(long)]
    delete: bool,
    /// Time after which another sweep or erase can start if this one is killed
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "1m", hide = true)]
    lease: Duration,
    #[command(flatten)]
    spool: SpoolArgs,
    #[command(flatten)]
    shared: MaintenanceArgs,
}

/// Adapts the options that the command shares with `sweep`.
pub(super) fn with_least_times(option: Arg) -> Arg {
    match option.get_id().as_str() {
        // The library raises them to the least values.
        "margin" | "grace" => option.default_value("0s").hide(true),
        "body_lifecycle" => option.hide(true),
        _ => option,
    }
}

pub(crate) async fn run(args: EraseArgs) -> Result<ExitCode, Failure> {
    if !args.delete {
        args.shared.report.answer_on_stdout();
    }
    let connection = args
        .shared
        .referrers
        .dead_letters
        .apply(args.shared.connection.connect()?);
    let job = connection
        .erase()
        .spool(&args.spool.spool()?)
        .when(args.delete, EraseJob::delete);
    #[cfg(feature = "kafka")]
    let job = job.sweep_with(
        geoclaim::retention::SweepSettings {
            timing: args.shared.timing.timing(),
            lease: args.lease,
            ..Default::default()
        },
        args.shared.referrers.referrers(),
    );
    let erased = ProgressLine::of_state(job.progress(), job).await?;

    let left = &erased.left;
    let failure = (!left.is_empty()).then(|| {
        Failure::wrong(Message::joined(left.clone(), "\n"))
            .listing("cannot erase everything".to_owned(), left)
    });
    if args.shared.report.is_json() {
        output::failures::json_with(&erased, failure.as_ref())?;
    } else {
        print(&args, &erased);
    }
    failure.map_or(Ok(ExitCode::SUCCESS), Err)
}

fn print(args: &EraseArgs, erased: &Erased) {
    let what = format!(
        "{}, {}, {}",
        counted(erased.records, "record", "records"),
        counted(erased.snapshots, "snapshot", "snapshots"),
        counted(erased.dead_letters, "dead letter", "dead letters"),
    );
    output::line(&if args.delete {
        format!(
            "erased {what} and {}",
            counted(erased.bodies, "body", "bodies")
        )
    } else {
        format!("would erase {what}, and all patches and unreferenced bodies; give --delete")
    });

    for group in &erased.stopped_groups {
        output::important_note(&format!(
            "the group {group:?} is stopped, so its sink keeps the earlier values; it continues from the state when it runs again"
        ));
    }
}
