//! `geoclaim sweep`.

use std::{process::ExitCode, time::Duration};

use clap::Args;
#[cfg(feature = "kafka")]
use geoclaim::{
    Swept,
    producer::sweep::{SweepReport, SweepSettings},
};

use crate::{
    args::{
        ConnectionArgs, ReportArgs, SpoolArgs,
        referrers::ReferrerArgs,
        time::{self, TimingArgs},
    },
    failure::{Failure, status, with_options},
    output::{self, progress::ProgressLine},
    signals,
};

#[derive(Debug, Args)]
#[command(mut_arg("spool", |spool| spool.alias("spill")))]
pub(crate) struct SweepArgs {
    /// Delete the bodies that an earlier run planned, if the grace period is over. Also delete
    /// replaced snapshots, and old records that snapshots have. By default, the sweep only plans
    #[arg(long)]
    delete: bool,
    /// Time for which records stay in a topic with a state, although snapshots have them. Applies
    /// only if the broker keeps the records forever
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "7d")]
    keep_events: Duration,
    /// Maximum share of the bodies that a run may delete. If more are due, none is deleted
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u8).range(0..=100))]
    max_share: u8,
    /// Maximum number of requests to the store per second
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Ignore a record that cannot be decoded, after you have checked it. Digests in it still count
    /// as references
    #[arg(long, alias = "looked-at", value_name = "TOPIC/PARTITION/OFFSET")]
    ignore_record: Vec<String>,
    /// Forget a deleted topic, so that the sweep no longer requires it, and delete its snapshots.
    /// TOPIC@CLUSTER is a topic of another Kafka cluster
    #[arg(long, value_name = "TOPIC")]
    forget_topic: Vec<String>,
    /// Time after which another sweep can start if this one is killed
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "1m", hide = true)]
    lease: Duration,
    #[command(flatten)]
    spool: SpoolArgs,
    #[command(flatten)]
    referrers: ReferrerArgs,
    #[command(flatten)]
    timing: TimingArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[cfg(feature = "kafka")]
pub(crate) async fn run(args: SweepArgs) -> Result<ExitCode, Failure> {
    let connection = args.connection.connect_to_kafka()?;
    let connection = args.referrers.dead_letters.apply(connection);
    let settings = SweepSettings {
        delete: args.delete,
        timing: args.timing.timing(),
        max_share_percent: args.max_share,
        requests_per_second: args.rate,
        lease: args.lease,
        ignored_records: args.ignore_record.iter().cloned().collect(),
        ..SweepSettings::default()
    };
    let spool = args.spool.spool()?;
    let mut referrers = args.referrers.referrers();
    referrers.forgotten_topics.clone_from(&args.forget_topic);
    referrers.keep_events = Some(args.keep_events);
    let sweep = connection.sweep(settings, &referrers).await?;
    let sweep = sweep.spool_directory(spool.directory);
    let progress = sweep.status();
    let look = |bar: &indicatif::ProgressBar| {
        if progress.state().is_busy() {
            return bar.set_message(progress.state().to_string());
        }
        let SweepReport {
            listed,
            references,
            candidates,
            deletable,
            deleted,
            ..
        } = progress.now().report;
        bar.set_message(format!(
            "{listed} bodies listed, {references} references read, {candidates} candidates; {deleted} of {deletable} deleted"
        ));
    };
    let swept = ProgressLine::of_work()
        .during(sweep.run(signals::shutdown()), look)
        .await?;
    let report = &swept.report;
    if args.report.is_json() {
        output::json(&swept)?;
    } else {
        print_states(&swept);
        if report.refused.is_none() || report.listed > 0 {
            print(&args, report);
        }
    }
    if let Some(refused) = &report.refused {
        let trimmed = swept.snapshots_deleted + swept.records_deleted;
        let deleted = match (report.deleted, trimmed) {
            (0, 0) => "nothing was deleted".to_owned(),
            (0, _) => "no body was deleted".to_owned(),
            (bodies, _) => format!("{bodies} were deleted"),
        };
        output::error(&format!("{deleted}: {}", with_options(refused)));
    }
    Ok(status(report.refused.is_some()))
}

#[cfg(feature = "kafka")]
fn print_states(swept: &Swept) {
    let counts = [
        ("snapshots written", swept.snapshots_written),
        ("replaced snapshots deleted", swept.snapshots_deleted),
        ("old records deleted", swept.records_deleted),
    ];
    for (what, count) in counts.iter().filter(|(_, count)| *count > 0) {
        output::line(&format!("{what}: {count}"));
    }
}

#[cfg(feature = "kafka")]
fn print(args: &SweepArgs, report: &SweepReport) {
    let SweepReport {
        boundary_seconds,
        listed,
        referenced,
        young,
        candidates,
        deletable,
        deleted,
        spared,
        unanswered,
        ..
    } = report;
    if *boundary_seconds > 0 {
        let days = *boundary_seconds as f64 / 86_400.0;
        output::line(&format!(
            "retention boundary: {days:.2} days ({boundary_seconds} s); younger bodies are kept"
        ));
    }
    output::line(&format!(
        "{listed} bodies ({}): {referenced} referenced, {young} unreferenced but younger than the boundary, {} candidates ({})",
        output::bytes(report.bytes_listed),
        output::strong(candidates),
        output::bytes(report.bytes_candidates),
    ));
    if args.delete {
        output::line(&format!(
            "deleted {} ({})",
            output::strong(deleted),
            output::bytes(report.bytes_deleted)
        ));
    } else if *deletable > 0 {
        output::line(&format!(
            "{deletable} of them can be deleted now; give --delete"
        ));
    }
    if candidates > deletable && report.refused.is_none() {
        let grace = args.timing.timing().grace_period.as_secs();
        output::line(&format!(
            "{} of them can be deleted by a run in {grace} s or later",
            candidates - deletable
        ));
    }
    let others = [
        (report.ignored, "objects are not bodies and were ignored"),
        (
            *spared,
            "candidates were written again by a publisher and are kept",
        ),
        (
            *unanswered,
            "deletes got no answer; the next run checks them",
        ),
    ];
    for (count, what) in others.iter().filter(|(count, _)| *count > 0) {
        output::line(&format!("{count} {what}"));
    }
}
