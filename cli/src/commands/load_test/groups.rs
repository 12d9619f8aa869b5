//! Load test of the user's own groups: `--consumers 0` without a sink.

use std::process::ExitCode;

use geoclaim::{
    Connection, Fault,
    topics::{TopicPlace, blocking},
};
#[cfg(feature = "kafka")]
use geoclaim_common::{
    kafka::{CommitReader, extent_without_settings, read_ranges},
    stream::GroupPosition,
};
use geoclaim_load::{
    FollowedGroup, GroupResult, GroupTestReport, LoadPublisher, PositionReader, plot_lags,
    test_groups,
};

use super::{LoadTestArgs, rows::row};
use crate::{
    failure::{Failure, status},
    output::{self, one_line, progress::ProgressLine},
    signals::Stop,
};

pub(super) async fn run(
    args: &LoadTestArgs,
    publisher: LoadPublisher,
) -> Result<ExitCode, Failure> {
    let connection = args.connection.connect()?;
    let groups = find(&connection, &args.group).await?;
    let place = connection.place();
    let topic = place.writer(connection.topic_name(), None).await?;
    let store = connection.writable_store().await?;

    let stop = Stop::listen();
    let progress = publisher.progress();
    let running = test_groups(publisher, groups, store, topic, stop.requested());
    let line = ProgressLine::of_work();
    let mut report = line
        .during(running, |bar| {
            bar.set_message(format!("{} acknowledged", progress().acknowledged));
        })
        .await?;

    // An outage at the end must not cost the measurement.
    let stream = connection
        .status()
        .await
        .inspect_err(|fault| output::warning(&fault.one_line()));
    for result in &mut report.groups {
        if let Ok(stream) = &stream {
            let row = stream
                .consumers
                .iter()
                .find(|row| row.topic == result.topic && row.group.as_ref() == Some(&result.group));
            // Only in a topic with a state does a group record its dead letters.
            result.incomplete = row
                .and_then(|row| row.lacks_features)
                .filter(|lacks_features| *lacks_features || stream.features.is_some());
        }
        #[cfg(feature = "kafka")]
        count_routed(place, result).await?;
    }

    args.write_plot(|| plot_lags(&report.groups))?;
    if args.report.is_json() {
        output::json(&report)?;
    } else {
        print(&report);
    }
    Ok(status(!report.has_passed()))
}

/// Returns the groups with these names, and the routers in front of them.
async fn find(connection: &Connection, names: &[String]) -> Result<Vec<FollowedGroup>, Failure> {
    let source = connection.topic_name();
    if !connection.place().has_topic(source).await? {
        return Err(Failure::misuse(message!(
            "cannot test your groups: topic {source} does not exist; hint: create a topic for the test, start your consumers on it, and name it with --topic"
        )));
    }
    let stream = connection.status().await?;
    if let Some(router) = stream.router {
        return Err(Failure::misuse(message!(
            "cannot publish to topic {source}: a router feeds it; hint: give --topic {}",
            router.source
        )));
    }

    let mut wanted = Vec::new();
    for name in names {
        let topics: Vec<_> = stream
            .consumers
            .iter()
            .filter(|row| row.group.as_ref() == Some(name))
            .map(|row| row.topic.as_str())
            .collect();
        let topic = match topics[..] {
            [topic] => topic,
            [_, _, ..] => {
                return Err(Failure::misuse(message!(
                    "cannot test group {name}: it has offsets in the topics {}; hint: start the consumer with a new group",
                    topics.join(" and ")
                )));
            }
            [] if has_local_member(connection, name)? => source,
            [] => {
                return Err(Failure::misuse(message!(
                    "cannot test group {name}: it reads neither topic {source} nor a topic behind its routers; hint: check the name, and start the consumer with that group first"
                )));
            }
        };
        wanted.push((topic.to_owned(), name.clone()));
    }

    let mut groups = Vec::new();
    let mut known = Vec::new();
    while !wanted.is_empty() {
        let (topic, group) = wanted.remove(0);
        if known.contains(&group) {
            continue;
        }
        known.push(group.clone());

        let mut router = None;
        if topic != source {
            let region = connection.clone().topic(&topic).status().await?;
            let route = region.router.ok_or_else(|| {
                Fault::unavailable(message!(
                    "cannot find the router of topic {topic}: the store does not answer; hint: try again"
                ))
            })?;
            wanted.push((route.source, route.group.clone()));
            router = Some(route.group);
        }
        let positions = position_reader(connection.place(), &topic, &group)?;
        groups.push(FollowedGroup::new(topic, group, router, positions));
    }
    Ok(groups)
}

/// Returns whether a process reads a local topic as this group. Such a topic lists a group only
/// after its first record.
fn has_local_member(connection: &Connection, group: &str) -> Result<bool, Fault> {
    let TopicPlace::Local(directory) = connection.place() else {
        return Ok(false);
    };
    let topic = directory.open(connection.topic_name())?;
    Ok(topic.group(group).check_group().is_err())
}

fn position_reader(place: &TopicPlace, topic: &str, group: &str) -> Result<PositionReader, Fault> {
    // The usual reader waits for open transactions, and a busy router nearly always has one.
    #[cfg(feature = "kafka")]
    if let Some(kafka) = place.kafka() {
        let commits = CommitReader::new(kafka, topic, group)?;
        let kafka = kafka.clone();
        let topic = topic.to_owned();
        return Ok(std::sync::Arc::new(move || {
            let committed = commits.offsets()?;
            let extent = extent_without_settings(&kafka, &topic)?;
            let positions = extent.offsets.iter().map(|(partition, range)| {
                let next = committed.get(partition).map_or(0, |offset| offset.next);
                (*partition, GroupPosition::of(next, range))
            });
            Ok(positions.collect())
        }));
    }
    place.positions(topic, group)
}

/// Counts the records that a group behind a router has read. Its other offsets are markers of
/// transactions.
#[cfg(feature = "kafka")]
async fn count_routed(place: &TopicPlace, result: &mut GroupResult) -> Result<(), Fault> {
    let (Some(kafka), Some(_)) = (place.kafka().cloned(), &result.router) else {
        return Ok(());
    };
    let topic = result.topic.clone();
    let offsets = result.offsets.clone();
    let records = blocking(move || {
        let mut records = 0;
        read_ranges(&kafka, &topic, &offsets, &mut |_| {
            records += 1;
            Ok(())
        })?;
        Ok(records)
    });
    result.set_read(records.await?);
    Ok(())
}

fn print(report: &GroupTestReport) {
    let sent = format!("{} events in {:.1} s", report.sent, report.publish_seconds);
    row("sent", sent);
    let acknowledged = format!(
        "{}; {} failed, {} rejected as defective",
        report.acknowledged, report.failed, report.rejected
    );
    row("acknowledged", acknowledged);
    let publish = format!(
        "{:.0} events/s, {:.1} MB/s",
        report.publish_events_per_second, report.publish_megabytes_per_second
    );
    row("publish", publish);

    for result in &report.groups {
        row("group", one_line(&result.group));
        let read = format!(
            "{} records, {:.0} records/s",
            result.read, result.records_per_second
        );
        row("  read", read);
        row("  largest lag", result.largest_lag.to_string());
        let caught_up = match result.catch_up_seconds {
            Some(seconds) => format!("{seconds:.1} s after the last event"),
            None => "NOT within --patience".to_owned(),
        };
        row("  caught up", caught_up);
        let incomplete = match result.incomplete {
            Some(true) => "YES",
            Some(false) => "not reported",
            None => "unknown",
        };
        row("  incomplete", incomplete.to_owned());
    }
}
