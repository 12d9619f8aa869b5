//! `geoclaim snapshot`.

use std::process::ExitCode;

use clap::Args;
use geoclaim::{SnapshotJob, SnapshotReport};

use crate::{
    args::{ConnectionArgs, Given as _, ReportArgs, SpoolArgs},
    failure::Failure,
    output::{self, progress::ProgressLine},
};

#[derive(Debug, Args)]
pub(crate) struct SnapshotArgs {
    /// Write a snapshot only if the topic already keeps a state, and its last snapshot is old or
    /// many events behind
    #[arg(long)]
    if_due: bool,
    /// Declare that the state has all features, although the topic has lost events. Features that
    /// the state lacks are then deleted from the copies
    #[arg(long)]
    declare_complete: bool,
    #[command(flatten)]
    spool: SpoolArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

pub(crate) async fn run(args: SnapshotArgs) -> Result<ExitCode, Failure> {
    let spool = args.spool.spool()?;
    let connection = args.connection.connect()?;
    let job = connection
        .snapshot()
        .spool(&spool)
        .when(args.if_due, SnapshotJob::if_due)
        .when(args.declare_complete, SnapshotJob::declare_complete);
    let mut report = ProgressLine::of_state(job.progress(), job).await?;

    report.seconds = output::seconds_waited();
    if args.report.is_json() {
        output::json(&report)?;
    } else {
        print(&report);
    }
    if !report.complete && report.manifest.is_some() {
        output::warning(
            "the snapshot may lack features, because the topic was recreated or has deleted events; no new copy is right until you publish the whole source with --delete-missing, or its router refills a regional topic; if it has all features, repeat this command with --declare-complete",
        );
    }
    Ok(ExitCode::SUCCESS)
}

fn print(report: &SnapshotReport) {
    let Some(manifest) = &report.manifest else {
        return output::line("no snapshot is due: the topic keeps no state");
    };
    let features = output::strong(output::counted(report.features, "feature", "features"));
    let size = output::bytes(report.bytes);
    output::line(&if report.written {
        format!(
            "wrote {manifest}: {features} ({size}) in {:.1} s",
            report.seconds
        )
    } else {
        format!("no new snapshot is needed: {manifest} has {features} ({size})")
    });
}
