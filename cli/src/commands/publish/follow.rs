//! `geoclaim publish --follow`.

use std::time::Duration;

use clap::Args;

use crate::args::time;

#[derive(Debug, Args)]
#[command(next_help_heading = "Following a table")]
pub(super) struct FollowArgs {
    /// Keep running, and publish each change of a table of PostGIS, or of those of --tables. Needs --delete-missing
    #[arg(long, conflicts_with_all = ["listen", "from"])]
    pub(super) follow: bool,
    /// With --follow, the time between two questions whether anything has committed, such as 50ms or 5s
    #[arg(long, value_name = "TIME", value_parser = time::duration_or_milliseconds, default_value = "50ms")]
    pub(super) interval: Duration,
}

/// Follows the table of a job until a signal stops the program.
#[cfg(feature = "postgis")]
pub(super) async fn run(
    job: geoclaim::PublishJob,
    args: &super::PublishArgs,
    health: &crate::monitoring::Health,
) -> Result<std::process::ExitCode, crate::failure::Failure> {
    use crate::{failure::status, output, signals};

    let begin = |tables: &str| {
        let signal = signals::shutdown();
        health.has_worked();
        output::note(&format!("following {tables}"));
        signal
    };
    let interval = args.follow.interval;
    let followed = if let Some(names) = &args.tables.tables {
        let follower = super::tables::job_of(job, names, args)
            .follow(interval)
            .await?;
        let tables = output::counted(names.len() as u64, "table", "tables");
        follower.run_until(begin(&tables)).await?
    } else {
        job.follow(interval)
            .await?
            .run_until(begin("the table"))
            .await?
    };

    if args.report.is_json() {
        output::json(&followed)?;
    } else {
        output::line(&format!(
            "published {} and {} in {}",
            output::counted(followed.published, "change", "changes"),
            output::counted(followed.deleted, "deletion", "deletions"),
            output::counted(followed.rounds, "round", "rounds"),
        ));
    }
    if followed.tables.is_empty() {
        warn_if_incomplete(&followed, "the table");
    }
    for (table, followed) in &followed.tables {
        warn_if_incomplete(followed, &format!("the table {table}"));
    }
    Ok(status(!followed.complete))
}

#[cfg(feature = "postgis")]
fn warn_if_incomplete(followed: &geoclaim::Followed, table: &str) {
    use crate::output;

    if !followed.complete && followed.rejected > 0 {
        let rows = output::counted(followed.rejected, "row", "rows");
        output::warning(&format!(
            "the topic differs from {table} in {rows} that cannot be published; the log has the reasons"
        ));
    } else if !followed.complete {
        output::warning(&format!(
            "stopped without a complete last round, so the topic may differ from {table}"
        ));
    }
}
