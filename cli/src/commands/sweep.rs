//! `geoclaim sweep`.

use std::{process::ExitCode, time::Duration};

use clap::{ArgMatches, Args, Command, FromArgMatches, parser::ValueSource};
use geoclaim::{Connection, KeepReleases, ReleaseSweep, SweptReleases};
#[cfg(feature = "kafka")]
use geoclaim::{
    Swept,
    retention::{SweepReport, SweepSettings},
};

use crate::{
    args::{Given as _, SpoolArgs, maintenance::MaintenanceArgs, time},
    failure::{Failure, status},
    output::{self, progress::ProgressLine},
    signals,
};

#[derive(Debug, Args)]
pub(crate) struct SweepArgs {
    // First, because each later field takes its value out of the matches.
    #[command(flatten)]
    for_kafka: KafkaOnly,
    /// Delete the bodies that an earlier run planned, if the grace period is over. Also delete old
    /// releases, replaced snapshots, and old records that a snapshot includes. By default, the
    /// sweep only plans
    #[arg(long)]
    delete: bool,
    /// Minimum time that a record stays in the topic, even if a snapshot includes it. Applies only
    /// if the broker keeps the records forever
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "7d")]
    keep_events: Duration,
    /// How much history this sweep keeps: forever, a number of releases, or a duration such as 90d,
    /// 6mo or 2y. A duration keeps at least two releases. Without --dataset, a dataset's own
    /// setting wins if it keeps more. 1 erases old values from releases, downloads and pages, but
    /// not from a topic or its snapshots. It also overrides the setting of a store's only dataset
    /// [default: what push --keep-releases has set, or else 30d]
    #[arg(long, value_name = "N|TIME|forever")]
    keep_releases: Option<KeepReleases>,
    /// Maximum percentage of the bodies that a run may delete. If more are due, none is deleted
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u8).range(0..=100))]
    max_share: u8,
    /// Maximum number of requests to the store per second
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Ignore a record that cannot be decoded, after you have checked it. Digests in it still count
    /// as references. This sweep and all later ones also ignore each record with the same value, such as its dead letters
    #[arg(long, value_name = "TOPIC/PARTITION/OFFSET")]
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
    shared: MaintenanceArgs,
}

/// The options on the command line that only a sweep with brokers obeys.
#[derive(Debug)]
struct KafkaOnly(Vec<String>);

impl KafkaOnly {
    const IDS: [&str; 15] = [
        "keep_events",
        "max_share",
        "rate",
        "ignore_record",
        "forget_topic",
        "lease",
        "dead_letter_topic",
        "also_topic",
        "archive",
        "body_lifecycle",
        "publish_deadline",
        "margin",
        "grace",
        "settle",
        "delete_deadline",
    ];

    /// Fails if any of the options is given. Accepts a `--grace` of 0, because a sweep without
    /// brokers has no grace period anyway.
    fn refuse(&self, grace: Duration) -> Result<(), Failure> {
        let mut ignored = self.0.clone();
        if grace.is_zero() {
            ignored.retain(|option| option != "--grace");
        }
        match &*ignored.join(", ") {
            "" => Ok(()),
            options => Err(Failure::misuse(message!(
                "cannot use {options} without brokers: such a sweep reads no Kafka topic or archive, and deletes with no grace period or limit; hint: give --brokers, or leave out {options}"
            ))),
        }
    }
}

impl FromArgMatches for KafkaOnly {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let typed = Self::IDS
            .into_iter()
            .filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine))
            .map(|id| format!("--{}", id.replace('_', "-")));
        Ok(Self(typed.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for KafkaOnly {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

pub(crate) async fn run(args: SweepArgs) -> Result<ExitCode, Failure> {
    if !args.delete {
        args.shared.report.answer_on_stdout();
    }
    let connection = &args.shared.connection;
    let has_no_brokers = connection.is_empty() || connection.local().is_some();
    match connection.optional_store() {
        Some(store) if has_no_brokers => sweep_releases(&args, store).await,
        #[cfg(feature = "kafka")]
        _ => sweep_with_kafka(args).await,
        #[cfg(not(feature = "kafka"))]
        _ => Err(Failure::without_feature("sweep a stream", "kafka")),
    }
}

async fn sweep_releases(args: &SweepArgs, store: String) -> Result<ExitCode, Failure> {
    args.for_kafka
        .refuse(args.shared.timing.timing().grace_period)?;
    let topic = args.shared.connection.given_topic();
    let connection = if args.shared.connection.local().is_some() {
        args.shared.connection.connect()?
    } else {
        Connection::dataset(store, topic.unwrap_or_default()).on_notice(output::notice)
    };
    let job = connection
        .sweep_releases()
        .report_damage()
        .given(args.keep_releases, ReleaseSweep::keep)
        .when(args.delete, ReleaseSweep::delete)
        .when(topic.is_none(), ReleaseSweep::all_datasets);

    let swept = tokio::select! {
        swept = ProgressLine::of_state(job.progress(), job) => swept?,
        () = signals::shutdown() => return Err(Failure::interrupted(message!("cannot finish the sweep: interrupted; hint: run it again to continue"))),
    };

    let failure = if swept.is_refused {
        Some(Failure::of_spared(&swept.problems))
    } else {
        Failure::of_damage(&swept.problems)
    };
    if args.shared.report.is_json() {
        output::failures::json_with(&swept, failure.as_ref())?;
    } else {
        print_releases(args, &swept, failure.is_some());
    }
    failure.map_or(Ok(ExitCode::SUCCESS), Err)
}

fn print_releases(args: &SweepArgs, swept: &SweptReleases, has_failed: bool) {
    for dataset in swept
        .datasets
        .iter()
        .filter(|dataset| dataset.releases_deleted > 0)
    {
        let old = output::counted(dataset.releases_deleted, "old release", "old releases");
        let new = dataset.new_release.map(|number| {
            format!("; the new release {number} has the same features, and no older values")
        });
        output::line(&format!(
            "{}: {old}{}",
            output::one_line(&dataset.topic),
            new.unwrap_or_default()
        ));
    }
    let is_erasing = args.keep_releases == Some(KeepReleases::Count(1));
    if let Some(given) = args.keep_releases
        && !is_erasing
    {
        note_other_rules(given, swept);
    }

    let releases = output::counted(swept.releases_deleted, "old release", "old releases");
    let bodies = swept
        .bodies_deleted
        .map(|count| format!(" and {}", output::counted(count, "body", "bodies")));
    let what = format!(
        "{releases}{} ({} in all, {})",
        bodies.unwrap_or_default(),
        output::counted(swept.files_deleted, "file", "files"),
        output::bytes(swept.bytes_deleted)
    );
    output::line(&if !args.delete {
        format!("{what} can be deleted; give --delete")
    } else if has_failed {
        // The count of kept releases would lack those of the datasets that were skipped.
        format!("deleted {what}")
    } else {
        format!("deleted {what}; releases kept: {}", swept.releases_kept)
    });

    if swept.bodies_deleted.is_none() && args.shared.connection.local().is_none() {
        let note =
            "bodies stay, because topics use this store; sweep them with --brokers or --local";
        // A user who erases old values must learn that some remain, also with --quiet.
        if is_erasing {
            output::important_note(note);
        } else {
            output::note(note);
        }
    }
}

/// Says where the rule of the command line is not the one that counts, now or in later sweeps.
fn note_other_rules(given: KeepReleases, swept: &SweptReleases) {
    for dataset in swept
        .datasets
        .iter()
        .filter(|dataset| dataset.keep_releases != given)
    {
        output::note(&format!(
            "{} keeps releases by its own rule, {}; to overrule that, name it with --dataset",
            output::one_line(&dataset.topic),
            dataset.keep_releases.in_words()
        ));
    }
    output::note("--keep-releases applies only to this sweep; a dataset remembers that of push");
}

#[cfg(feature = "kafka")]
async fn sweep_with_kafka(args: SweepArgs) -> Result<ExitCode, Failure> {
    let connection = args.shared.connect_to_kafka()?;
    let settings = SweepSettings {
        delete: args.delete,
        timing: args.shared.timing.timing(),
        max_share_percent: args.max_share,
        requests_per_second: args.rate,
        lease: args.lease,
        ignored_records: args.ignore_record.iter().cloned().collect(),
        ..SweepSettings::default()
    };
    let spool = args.spool.spool()?;
    let mut referrers = args.shared.referrers.referrers();
    referrers.forgotten_topics.clone_from(&args.forget_topic);
    referrers.keep_releases = args.keep_releases.unwrap_or_default();
    referrers.overrules_datasets = args.keep_releases.is_some();
    referrers.keep_events = Some(args.keep_events);

    let sweep = connection
        .sweep(settings, &referrers)
        .await?
        .spool_directory(spool.directory);
    let progress = sweep.status();
    let show_progress = |bar: &indicatif::ProgressBar| {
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
        .during(sweep.run(signals::shutdown()), show_progress)
        .await?;

    let report = &swept.report;
    if args.shared.report.is_json() {
        output::json(&swept)?;
    } else {
        print_states(&swept);
        if report.refused.is_none() || report.listed > 0 {
            print(&args, report);
        }
    }

    if let Some(refused) = &report.refused {
        let trimmed = swept.snapshots_deleted
            + swept.records_deleted
            + swept.release_files_deleted
            + swept.patches.deleted;
        let deleted = match (report.deleted, trimmed) {
            (0, 0) => "nothing was deleted".to_owned(),
            (0, _) => "no body was deleted".to_owned(),
            (bodies, _) => format!("{bodies} were deleted"),
        };
        output::refusal::print(&Failure::wrong(message!("{deleted}: {refused}")));
    }
    Ok(status(report.refused.is_some()))
}

#[cfg(feature = "kafka")]
fn print_states(swept: &Swept) {
    let counts = [
        ("snapshots written", swept.snapshots_written),
        ("replaced snapshots deleted", swept.snapshots_deleted),
        ("old releases deleted", swept.releases_deleted),
        ("files of datasets deleted", swept.release_files_deleted),
        ("old records deleted", swept.records_deleted),
        ("patches deleted", swept.patches.deleted),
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
        "{} ({}): {referenced} referenced, {young} unreferenced but younger than the boundary, {} ({})",
        output::counted(listed, "body", "bodies"),
        output::bytes(report.bytes_listed),
        output::strong(output::counted(candidates, "candidate", "candidates")),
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
        let grace = args.shared.timing.timing().grace_period.as_secs();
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
