//! `geoclaim writer`.

use std::process::ExitCode;

use clap::Args;
use geoclaim::HeldDeletions;

use crate::{
    args::{ConnectionArgs, ReportArgs},
    failure::Failure,
    output,
};

#[derive(Debug, Args)]
pub(crate) struct WriterArgs {
    /// Make this the writer of the topic. Stop the old writer first. With --delete-missing, the new
    /// one deletes the features that it lacks
    #[arg(long, value_name = "NAME")]
    hand_over: Option<String>,
    /// Let the follower send as many deletions as it holds back now, and up to ten more
    #[arg(long, conflicts_with = "hand_over")]
    confirm_deletions: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

pub(crate) async fn run(args: WriterArgs) -> Result<ExitCode, Failure> {
    args.report.answer_on_stdout();
    let connection = args.connection.connect()?;
    let entry = match args.hand_over {
        Some(name) => connection.hand_over(name).await?,
        None if args.confirm_deletions => connection.confirm_deletions().await?,
        None => connection.writer().await?,
    };

    if args.report.is_json() {
        output::json(&entry)?;
        return Ok(ExitCode::SUCCESS);
    }
    output::line(&match &entry.name {
        Some(name) => format!("the writer is {name:?}"),
        None => "the topic has no writer yet".to_owned(),
    });
    if let Some(HeldDeletions {
        count,
        existing,
        passing,
        ids,
        ..
    }) = &entry.held
    {
        let state = if entry.confirmed_deletions() >= Some(*count) {
            "is confirmed, and the follower's next round sends it"
        } else if passing == count {
            "is waiting until no row has returned for a minute"
        } else {
            "is waiting for its rows to return, or for --confirm-deletions"
        };
        output::line(&format!(
            "the deletion of {count} of {} features, such as {ids:?}, {state}",
            existing.max(count)
        ));
    }
    Ok(ExitCode::SUCCESS)
}
