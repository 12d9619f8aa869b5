//! `geoclaim redrive`: lists dead letters, and can send their records again.

use std::process::ExitCode;

use clap::Args;
use geoclaim::{
    FaultKind, Timestamp,
    dead_letters::{Letter, LetterFilter, NotSent, RedriveReport, RedriveSettings},
};

use crate::{
    args::{ConnectionArgs, DeadLetterArgs, LedgerArgs, ReportArgs, time},
    failure::{Failure, status},
    output::{self, progress::ProgressLine},
    signals,
};

/// Reasons of dead letters, for --reason.
const REASONS: [&str; 9] = [
    FaultKind::Missing.reason(),
    FaultKind::Truncated.reason(),
    FaultKind::Lengthened.reason(),
    FaultKind::Corrupt.reason(),
    FaultKind::Malformed.reason(),
    FaultKind::TooLarge.reason(),
    FaultKind::Hostile.reason(),
    FaultKind::Mismatch.reason(),
    FaultKind::Rejected.reason(),
];

#[derive(Debug, Args)]
pub(crate) struct RedriveArgs {
    /// Send the records again. By default, the dead letters are only checked and listed
    #[arg(long)]
    send: bool,
    /// Select dead letters with one of these reasons
    #[arg(long, value_name = "REASON", value_delimiter = ',', value_parser = REASONS)]
    reason: Vec<String>,
    /// Select dead letters of this feature
    #[arg(long, value_name = "ID")]
    feature: Vec<String>,
    /// Select dead letters of this consumer
    #[arg(long, value_name = "NAME")]
    consumer: Vec<String>,
    /// Also send records that were redriven before
    #[arg(long)]
    again: bool,
    /// Select dead letters written at this time or later: RFC 3339, or an age such as 2h or 7d
    #[arg(long, value_name = "TIME", value_parser = time::parse_time)]
    since: Option<Timestamp>,
    /// Select dead letters written before this time: RFC 3339, or an age such as 2h or 7d
    #[arg(long, value_name = "TIME", value_parser = time::parse_time)]
    until: Option<Timestamp>,
    /// Maximum number of redrives of a record
    #[arg(long, value_name = "N", default_value_t = 5)]
    max_redrives: u32,
    #[command(flatten)]
    ledger: LedgerArgs,
    #[command(flatten)]
    dead_letters: DeadLetterArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[cfg(feature = "kafka")]
pub(crate) async fn run(args: RedriveArgs) -> Result<ExitCode, Failure> {
    if !args.send {
        args.report.answer_on_stdout();
    }
    let connection = args.dead_letters.apply(args.connection.connect_to_kafka()?);
    let settings = RedriveSettings {
        choice: LetterFilter {
            reasons: args.reason.iter().cloned().collect(),
            features: args.feature.iter().cloned().collect(),
            consumers: args.consumer.iter().cloned().collect(),
            since: args.since,
            until: args.until,
        },
        max_redrives: args.max_redrives,
        ledger_retention: args.ledger.retention(),
        again: args.again,
    };
    let job = connection
        .redrive()
        .settings(settings)
        .on_not_sent(print_letter);
    let job = if args.send { job.send() } else { job };

    let progress = ProgressLine::of_work();
    let report = tokio::select! {
        done = progress.during(job.into_future(), |_| ()) => done?,
        () = signals::shutdown() => return Err(Failure::interrupted(message!("cannot finish the redrive: interrupted; hint: run the command again to send the rest"))),
    };

    let failure = report.failure.clone().map(Failure::from);
    if args.report.is_json() {
        output::failures::json_with(&report, failure.as_ref())?;
    } else {
        print(&args, &report, args.connection.topic()?);
    }
    failure.map_or(Ok(status(report.kept() > 0)), Err)
}

fn print_letter(name: &str, letter: NotSent<'_>) {
    let line = match letter {
        NotSent::Refused(fault) => format!("{name}: not sent: {}", fault.one_line()),
        NotSent::DryRun(Letter { reason, detail, .. }) => {
            format!("{name}: can be sent again. It failed because of {reason}: {detail}")
        }
    };
    output::line(&output::printable(&line));
}

fn print(args: &RedriveArgs, report: &RedriveReport, topic: &str) {
    let RedriveReport {
        letters,
        sent,
        would_send,
        ..
    } = report;
    let letters = output::counted(*letters, "dead letter", "dead letters");
    if args.send {
        output::line(&format!(
            "{letters}: {} sent again to {topic}",
            output::strong(sent)
        ));
    } else {
        let hint = if *would_send > 0 {
            "; give --send to send them"
        } else {
            ""
        };
        output::line(&format!(
            "{letters}: {} would be sent again{hint}",
            output::strong(would_send)
        ));
    }

    let others = [
        (&report.not_chosen, "not selected"),
        (
            &report.superseded,
            "replaced by a later dead letter of the same event",
        ),
        (
            &report.outdated,
            "outdated by another change of the feature",
        ),
        (
            &report.sent_before,
            "redriven before (--again sends them again)",
        ),
        (&report.unreadable, "unreadable"),
        (&report.partial, "without the value of the record"),
        (&report.body_missing, "with a missing body"),
        (&report.body_wrong, "with a damaged body"),
        (&report.too_old, "older than the ledger retention"),
        (&report.too_often, "at the limit of --max-redrives"),
        (&report.of_another_topic, "from another topic"),
    ];
    output::list_counts("not sent:", &others);
}
