//! `geoclaim sweep`.

use std::{process::ExitCode, sync::Arc, time::Duration};

use clap::Args;
use geoclaim_common::{
    kafka::KafkaSettings,
    retention::{listed_name, remove_topic},
    store::{self, Store},
};
use geoclaim_producer::sweep::{Sweep, SweepReport, SweepSettings};

use crate::{
    args::{
        ConnectionArgs, ReportArgs, SpoolArgs,
        referrers::ReferrerArgs,
        time::{self, TimingArgs},
    },
    failure::{Failure, status, with_options},
    output::{self, progress::ProgressLine},
    signals,
    topics::facts_of,
};

#[derive(Debug, Args)]
#[command(mut_arg("spool", |spool| spool.alias("spill")))]
pub(crate) struct SweepArgs {
    /// Delete the bodies that an earlier run planned, if the grace period is over. By default, the
    /// sweep only plans
    #[arg(long)]
    delete: bool,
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
    /// Forget a deleted topic, so that the sweep no longer requires it. TOPIC@CLUSTER is a topic of
    /// another Kafka cluster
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

pub(crate) async fn run(args: SweepArgs) -> Result<ExitCode, Failure> {
    let kafka = args.connection.kafka()?;
    let settings = SweepSettings {
        delete: args.delete,
        timing: args.timing.timing(),
        max_share_percent: args.max_share,
        requests_per_second: args.rate,
        lease: args.lease,
        ignored_records: args.ignore_record.iter().cloned().collect(),
        ..SweepSettings::default()
    };
    settings.validate()?;
    let deadline = settings.timing.publish_deadline;
    let delivery = kafka.delivery_timeout()?;
    if deadline <= delivery {
        return Err(Failure::misuse(format!(
            "cannot sweep with --publish-deadline {} s: publishers can take {} s to deliver a record; raise it, or lower \
             message.timeout.ms for the publishers and here (-X)",
            deadline.as_secs(),
            delivery.as_secs()
        )));
    }
    let url = args.connection.store()?;
    let store = store::open_existing(&url)?;
    store::check(&store).await?;
    // The lease needs conditional creates.
    store::check_creates(&store).await?;
    let topic = args.connection.topic()?;
    forget(&args.forget_topic, &kafka, topic, &store).await?;
    let sweep = Sweep {
        settings,
        deleter: store::open_without_retries(&url)?,
        store,
        lifecycle: args.referrers.lifecycle(&url).await?,
        logs: args.referrers.logs(&kafka, topic).await?,
        spool_directory: Some(args.spool.spool()?.directory),
        counters: Arc::default(),
    };
    let counters = Arc::clone(&sweep.counters);
    let look = |bar: &indicatif::ProgressBar| {
        let SweepReport {
            listed,
            references,
            candidates,
            deletable,
            deleted,
            ..
        } = counters.report(0.0);
        bar.set_message(format!(
            "{listed} bodies listed, {references} references read, {candidates} candidates; {deleted} of {deletable} deleted"
        ));
    };
    let report = ProgressLine::of_work()
        .during(sweep.run(signals::shutdown()), look)
        .await?;
    if args.report.is_json() {
        output::json(&report)?;
    } else if report.refused.is_none() || report.listed > 0 {
        print(&args, &report);
    }
    if let Some(refused) = &report.refused {
        let deleted = if report.deleted == 0 {
            "nothing was deleted".to_owned()
        } else {
            format!("{} were deleted", report.deleted)
        };
        output::error(&format!("{deleted}: {}", with_options(refused)));
    }
    Ok(status(report.refused.is_some()))
}

/// Forgets deleted topics, and topics that this cluster does not have.
async fn forget(
    forgotten: &[String],
    kafka: &KafkaSettings,
    topic: &str,
    store: &Store,
) -> Result<(), Failure> {
    if forgotten.is_empty() {
        return Ok(());
    }
    let facts = facts_of(kafka, topic).await?.ok_or_else(|| {
        Failure::misuse(format!(
            "cannot forget topics: topic {topic} does not exist at {}; name an existing one with --topic",
            kafka.brokers
        ))
    })?;
    let cluster = facts.cluster;
    for listed in forgotten {
        let (name, of_cluster) = match listed.split_once('@') {
            Some((name, of_cluster)) => (name, Some(of_cluster)),
            None => (&**listed, None),
        };
        let is_here = of_cluster.is_none() || of_cluster == cluster.as_deref();
        // A local topic has a name that Kafka does not allow.
        let is_kafka = !name.contains(':');
        if is_here && is_kafka && facts_of(kafka, name).await?.is_some() {
            return Err(Failure::misuse(format!(
                "cannot forget topic {name}: it exists at {}, and its envelopes can refer to bodies; name it with --also-topic",
                kafka.brokers
            )));
        }
        remove_topic(store, listed).await?;
        if of_cluster.is_none() {
            remove_topic(store, &listed_name(name, cluster.as_deref())).await?;
        }
    }
    Ok(())
}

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
