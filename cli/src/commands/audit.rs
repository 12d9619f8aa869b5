//! `geoclaim audit`.

use std::{process::ExitCode, sync::atomic::Ordering, time::Duration};

use clap::Args;
#[cfg(feature = "kafka")]
use geoclaim::retention::{AuditSettings, BodySelection, Finding, Status};
use serde::Serialize;

use crate::{
    args::{InlineLimitArgs, LedgerArgs, maintenance::MaintenanceArgs, time},
    failure::{Failure, status},
    output::{self, progress::ProgressLine},
    signals,
};

#[derive(Debug, Args)]
pub(crate) struct AuditArgs {
    /// Number of the oldest envelopes of each partition whose bodies are verified
    #[arg(long, value_name = "N", default_value_t = 3)]
    oldest: usize,
    /// Also verify the bodies of N envelopes chosen at random. Reads the whole topic
    #[arg(long, value_name = "N", conflicts_with = "all")]
    sample: Option<usize>,
    /// Verify the bodies of all envelopes
    #[arg(long)]
    all: bool,
    /// Mark damaged bodies. The next publisher of such a body replaces it
    #[arg(long)]
    repair: bool,
    #[command(flatten)]
    inline_limit: InlineLimitArgs,
    #[command(flatten)]
    ledger: LedgerArgs,
    /// Maximum difference between clocks
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "30s")]
    clock_tolerance: Duration,
    #[command(flatten)]
    shared: MaintenanceArgs,
}

#[cfg(feature = "kafka")]
#[derive(Debug, Serialize)]
struct AuditOutput {
    findings: Vec<Finding>,
}

#[cfg(feature = "kafka")]
pub(crate) async fn run(args: AuditArgs) -> Result<ExitCode, Failure> {
    let connection = args.shared.connect_to_kafka()?;
    let timing = args.shared.timing.timing();
    timing.validate()?;

    let mut open = connection.audit(&args.shared.referrers.referrers()).await?;
    open.audit.settings = AuditSettings {
        inline_limit_bytes: args.inline_limit.bytes(),
        ledger_retention: args.ledger.retention(),
        choice: match (args.all, args.sample) {
            (true, _) => BodySelection::All,
            (false, Some(sample)) => BodySelection::Sample {
                oldest: args.oldest,
                random: sample,
            },
            (false, None) => BodySelection::Oldest(args.oldest),
        },
        repair: args.repair,
        clock_tolerance: args.clock_tolerance,
        timing,
        ..open.audit.settings
    };

    let progress = ProgressLine::of_work();
    let audit = progress.during(open.run(), |bar| {
        let verified = open.audit.counters.verified.load(Ordering::Relaxed);
        bar.set_message(format!("{verified} bodies fetched and verified"));
    });
    let findings = tokio::select! {
        findings = audit => findings,
        () = signals::shutdown() => return Err(Failure::interrupted(message!("cannot complete the audit: it was interrupted; hint: run it again"))),
    };

    let is_wrong = findings.iter().any(|finding| finding.status != Status::Ok);
    if args.shared.report.is_json() {
        output::json(&AuditOutput { findings })?;
    } else if is_wrong || !output::quiet::is_on() {
        print(&findings)?;
    }
    Ok(status(is_wrong))
}

#[cfg(feature = "kafka")]
fn print(findings: &[Finding]) -> Result<(), Failure> {
    let width = findings
        .iter()
        .map(|finding| finding.check.len())
        .max()
        .unwrap_or(0);

    for Finding {
        check,
        status,
        detail,
    } in findings
    {
        let status = match status {
            Status::Ok => "ok     ",
            Status::Wrong => "WRONG  ",
            Status::Unknown => "unknown",
        };
        output::out(&format!(
            "{status}  {check:width$}  {}\n",
            output::printable(&detail.sentence()).replace('\n', " ")
        ))?;
    }

    let count = |status: Status| {
        findings
            .iter()
            .filter(|finding| finding.status == status)
            .count()
    };
    let ok = count(Status::Ok);
    let wrong = count(Status::Wrong);
    let unknown = count(Status::Unknown);
    output::line(&format!(
        "{} checks: {ok} ok, {} wrong, {unknown} unknown",
        findings.len(),
        output::strong(wrong)
    ));
    Ok(())
}
