//! Runs a load test, and prints its report.

use std::{process::ExitCode, sync::Arc};

use geoclaim::{AreaSet, PublishSettings, input::MeasureOptions};
use geoclaim_common::{limits, platform::usage};
use geoclaim_load::{LoadProgress, LoadPublisher, LoadReport, LoadSettings, LoadTest, plot};
use geoclaim_producer::identity::new_run;
use serde::Serialize;

#[cfg(feature = "kafka")]
use super::consumers::LONGEST_START;
use super::{
    LoadTestArgs,
    consumers::{ConsumerUse, Consumers, ProcessUse},
    copies::{self, TestedCopy},
    groups,
    regions::{self, RegionOutput},
    routing,
    rows::row,
};
use crate::{
    args::areas::read_areas,
    failure::{Failure, status},
    output::{self, progress::ProgressLine},
    signals::Stop,
};

/// Maximum number of differences that are printed. The report in JSON has the counts of all.
const MAX_SHOWN: usize = 50;

/// Lets the new group of a copy begin at the end of a Kafka topic, which can have events of earlier
/// tests.
#[cfg(feature = "kafka")]
async fn skip_earlier_events(
    args: &LoadTestArgs,
    connection: &geoclaim::Connection,
    copy: &TestedCopy,
) -> Result<(), Failure> {
    let Some(kafka) = connection.place().kafka().cloned() else {
        return Ok(());
    };
    let topic = connection.topic_name().to_owned();
    let group = copy.group.clone();
    let from = geoclaim::ReplayFrom::Offsets(Default::default());
    geoclaim::topics::blocking(move || {
        geoclaim_common::kafka::begin_at(&kafka, &topic, &group, &from)
    })
    .await?;

    let job = connection
        .consume(copy.url())
        .group(&copy.group)
        .name(&copy.group)
        .trust_group()
        .areas(AreaSet::new(read_areas(&args.aoi)?));
    drop(job.open().await?);
    Ok(())
}

pub(crate) async fn run(mut args: LoadTestArgs) -> Result<ExitCode, Failure> {
    args.check()?;
    // Short, because each feature id begins with it.
    let run = format!("load{}", &new_run().replace('-', "")[20..]);
    let publisher = publisher(&args, &run)?;
    if args.follows_offsets() {
        return groups::run(&args, publisher).await;
    }

    let folder = tempfile::Builder::new()
        .prefix("geoclaim-load-")
        .tempdir()
        .map_err(|error| {
            Failure::wrong(message!("cannot create a temporary directory: {error}"))
        })?;
    if args.connection.is_empty() {
        args.connection.use_directory(folder.path().join("data"));
        output::note("no brokers given; using a temporary directory on this machine");
    }

    let connection = args.dead_letters.apply(args.connection.connect()?);
    let place = connection.place();
    if args.consumers > 1 && place.is_local() {
        return Err(Failure::misuse(message!(
            "cannot start several consumers without Kafka: a consumer group of a local topic has one member; hint: give --brokers, or --consumers 1"
        )));
    }
    if args.router && place.is_local() {
        return Err(Failure::misuse(message!(
            "cannot start a router without Kafka: it needs transactions; hint: give --brokers, or leave out --router"
        )));
    }

    let mut copies = TestedCopy::all(&args, args.group.first().unwrap_or(&run), folder.path())?;
    copies[0].url().check()?;
    let topic = place
        .writer(connection.topic_name(), Some(args.partitions))
        .await?;
    let store = connection.writable_store().await?;
    let router = if args.router {
        Some(routing::prepare(&connection, &mut copies, folder.path()).await?)
    } else {
        None
    };

    #[cfg(feature = "kafka")]
    if args.group.is_empty() && args.regions.is_none() {
        skip_earlier_events(&args, &connection, &copies[0]).await?;
    }

    // From now on, a signal ends the test in order.
    let stop = Stop::listen();
    let mut consumers = Consumers::default();
    #[cfg(feature = "kafka")]
    if let (Some(router), Some(kafka)) = (&router, place.kafka()) {
        consumers.start(&args, router)?;
        // It joins its group when it has created the topics of all regions.
        let longest = LONGEST_START * (1 + u32::from(args.regions.unwrap_or(0)) / 50);
        consumers.join(kafka, &router.group, 1, longest).await?;
        tokio::select! {
            resynced = copies::resynced(&connection, &copies) => resynced?,
            fault = consumers.failed() => return Err(fault.into()),
            () = stop.requested() => {}
        }
    }
    for copy in &copies {
        consumers.start(&args, copy)?;
    }
    #[cfg(feature = "kafka")]
    if let Some(kafka) = place.kafka() {
        for copy in &copies {
            consumers
                .join(kafka, &copy.group, args.consumers, LONGEST_START)
                .await?;
        }
    }

    let test = load_test(&args, &run, publisher, &copies).await?;
    let progress = test.progress();
    let line = ProgressLine::of_work();
    let report = {
        // The test itself does not wait for the removal of features, so the check could come too early.
        let drained = async {
            if args.check || args.router {
                for reader in router.iter().chain(&copies) {
                    reader.drain(&connection, args.patience).await?;
                }
            }
            Ok(())
        };
        let failed = consumers.failed();
        let running = test.run_until(store, topic, stop.requested(), failed, drained);
        line.during(running, |bar| bar.set_message(described(progress())))
            .await?
    };

    let publisher_cpu_seconds = usage::cpu_seconds(std::process::id()).unwrap_or(0.0);
    let mut verified = Vec::new();
    if args.regions.is_some() {
        for copy in &copies {
            // Waits until the consumer has read the topic to its end.
            verified.push(copy.verify(&connection).await?);
        }
    }

    let mut used = consumers
        .stop(args.regions.is_some() && !place.is_local())
        .await;
    let broker_bytes = if used.is_empty() {
        None
    } else {
        used.iter().map(|process| process.broker_bytes).sum()
    };
    // The router was started first.
    let router = args.router.then(|| used.remove(0));
    let consumers = (args.consumers > 0).then(|| ConsumerUse::of(&used));
    let regions: Vec<_> = copies
        .into_iter()
        .zip(used)
        .zip(verified)
        .map(|((copy, used), verified)| RegionOutput {
            aoi: copy.aoi,
            used,
            features: verified.equal,
            verified: verified.is_equal(),
        })
        .collect();

    args.write_plot(|| plot(&report.seconds))?;
    for difference in report.differences.iter().take(MAX_SHOWN) {
        output::line(&output::printable(&difference.to_string()));
    }

    let is_right = report.is_right() && regions.iter().all(|region| region.verified);
    let output = LoadTestOutput {
        report,
        consumers,
        publisher_cpu_seconds,
        broker_bytes,
        router,
        regions,
    };
    if args.report.is_json() {
        output::json(&output)?;
    } else {
        print(&output);
    }
    Ok(status(!is_right))
}

fn publisher(args: &LoadTestArgs, run: &str) -> Result<LoadPublisher, Failure> {
    let settings = LoadSettings {
        run: run.to_owned(),
        rate: args.rate.0,
        duration: args.duration,
        mix: args.mix.mix(),
        areas: Arc::new(AreaSet::new(read_areas(&args.aoi)?)),
        catch_up_timeout: args.patience,
        publish: PublishSettings {
            measure: MeasureOptions {
                cover_bytes: limits::COVER_BYTES,
                ..MeasureOptions::default()
            },
            ..PublishSettings::default()
        },
    };
    let properties = args.mix.properties.as_deref();
    Ok(LoadPublisher::new(settings, args.order, properties)?)
}

/// Creates the test, with the ledger of the copies and the checks that the options ask for.
async fn load_test(
    args: &LoadTestArgs,
    run: &str,
    publisher: LoadPublisher,
    copies: &[TestedCopy],
) -> Result<LoadTest, Failure> {
    let ledger = copies::ledger(copies).await?;
    let mut test = LoadTest::new(publisher, copies[0].group.clone(), ledger);
    test.set_router(args.router);
    if args.check {
        for sink in copies::checked(copies, run).await? {
            test.check_sink(sink);
        }
        if copies.len() > 1 {
            test.check_regions(copies::areas(copies)?);
        }
    }
    Ok(test)
}

#[derive(Serialize)]
struct LoadTestOutput {
    #[serde(flatten)]
    report: LoadReport,
    /// `None` for consumers that the test has not started.
    #[serde(flatten)]
    consumers: Option<ConsumerUse>,
    /// CPU time of the test itself: generator and publisher, in seconds.
    publisher_cpu_seconds: f64,
    /// Bytes that all regions of a fleet and their router have read from the broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    router: Option<ProcessUse>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    regions: Vec<RegionOutput>,
}

fn described(progress: LoadProgress) -> String {
    let LoadProgress {
        sent,
        acknowledged,
        applied,
        awaited,
    } = progress;
    format!("{sent} sent, {acknowledged} acknowledged, {applied} applied, {awaited} in flight")
}

fn print(output: &LoadTestOutput) {
    let report = &output.report;
    let sent = format!("{} events in {:.1} s", report.sent, report.publish_seconds);
    row("sent", sent);
    let acknowledged = format!(
        "{}; {} failed, {} rejected as defective",
        report.acknowledged, report.failed, report.rejected
    );
    row("acknowledged", acknowledged);
    let applied = format!("{} of {} inside the areas", report.applied, report.expected);
    row("applied", applied);

    let latency = format!(
        "{} ms median, {} ms p99, {} ms p99.9, {} ms longest",
        report.p50_ms, report.p99_ms, report.p999_ms, report.max_ms
    );
    // Without a recorded event, nothing was measured.
    if report.applied > 0 {
        row("latency", latency);
        row("small events", format!("{} ms p99", report.small_p99_ms));
    }
    let publish = format!(
        "{:.0} events/s, {:.1} MB/s",
        report.publish_events_per_second, report.publish_megabytes_per_second
    );
    row("publish", publish);
    let consume = format!(
        "{:.0} events/s, {:.1} MB/s stored",
        report.consume_events_per_second, report.consume_megabytes_per_second
    );
    if report.applied > 0 {
        row("consume", consume);
    }

    if let Some(consumers) = &output.consumers {
        let fetched = output::bytes(consumers.bytes_fetched);
        let saved = output::bytes(consumers.bytes_not_fetched);
        row("downloaded", format!("{fetched}; {saved} were not needed"));
        let time = format!(
            "{:.1} s generator and publisher, {:.1} s consumers",
            output.publisher_cpu_seconds, consumers.consumer_cpu_seconds
        );
        row("CPU time", time);
    }
    if let Some(bytes) = output.broker_bytes {
        row("broker", format!("{} read in all", output::bytes(bytes)));
    }
    if let Some(router) = &output.router {
        let read = match router.broker_bytes {
            Some(bytes) => format!("{} from the broker, ", output::bytes(bytes)),
            None => String::new(),
        };
        let seconds = router.cpu_seconds;
        row("router", format!("{read}{seconds:.1} s of CPU time"));
    }

    if let (Some(doubled), Some(wrong)) = (report.doubled, report.wrong) {
        let lost = report.lost;
        let check = format!("{lost} lost events, {doubled} doubled events, {wrong} wrong features");
        row("check", check);
    }
    regions::print(&output.regions);
}
