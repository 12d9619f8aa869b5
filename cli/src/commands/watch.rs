//! `geoclaim watch`: shows the envelopes of a topic on a live map.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    net::{Ipv4Addr, SocketAddr},
    ops::ControlFlow,
    path::Path,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use clap::Args;
use geoclaim::{
    AreaSet, Fault, Notice, Timestamp,
    areas::{LiveAreas, Reload},
    topics::{ReadPositions, TopicPlace, blocking, default_dead_letters},
};
use geoclaim_common::{
    Clock as _,
    clock::SystemClock,
    store,
    stream::{GroupPosition, StoredRecord, TailStart},
};
use geoclaim_map::live::{self, AccessToken, LiveMap, LiveMapSettings, RedriveCommand};
use tokio::net::TcpListener;

use crate::{
    args::{
        ConnectionArgs, DeadLetterArgs,
        areas::{areas_file, read_areas},
    },
    failure::Failure,
    monitoring,
    output::{self, shell_word},
    signals::Stop,
};

/// Maximum age of the records on the map, in milliseconds: one hour.
const HISTORY: i64 = 3_600_000;

/// Minimum number of existing records that the map reads from each partition, however old they are.
const MIN_RECORDS: u32 = 500;

/// Maximum number of existing records that the map reads from each partition.
const MAX_RECORDS: u32 = 1_000_000;

/// Time between two requests for the position of the consumer group.
const POSITIONS_INTERVAL: Duration = Duration::from_secs(3);

/// Pause before a topic that cannot be read is tried again. The topic for dead letters may not
/// exist yet.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Priority of the threads that read topics, from 0 (normal) to 19 (lowest). Consumers on the same
/// machine go first.
const NICENESS: i32 = 10;

#[derive(Debug, Args)]
pub(crate) struct WatchArgs {
    /// Areas of interest of your consumer: a bounding box WEST,SOUTH,EAST,NORTH in degrees, WKT, or
    /// a file [default: the world]
    #[arg(
        long,
        value_name = "BBOX|FILE",
        visible_alias = "bbox",
        allow_hyphen_values = true
    )]
    aoi: Option<String>,
    /// Consumer group whose progress the map shows [default: geoclaim; with --local, the only group
    /// of the topic]
    #[arg(long, env = "GEOCLAIM_GROUP")]
    group: Option<String>,
    /// Serve the map on this port of localhost. With an IP address, such as 0.0.0.0:8765, other
    /// machines can open it with a token
    #[arg(long, value_name = "[IP:]PORT", default_value = "8765", value_parser = monitoring::address)]
    listen: SocketAddr,
    #[command(flatten)]
    dead_letters: DeadLetterArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(crate) async fn run(args: WatchArgs) -> Result<ExitCode, Failure> {
    let place = args.connection.place()?;
    let topic = args.connection.topic()?.to_owned();
    let areas = args.aoi.as_deref().map_or(Ok(Vec::new()), read_areas)?;
    if let TopicPlace::Local(directory) = &place {
        check_group(args.group.as_deref(), &directory.open(&topic)?.groups()?);
    }

    let store = args
        .connection
        .optional_store()
        .map(|url| store::open_existing(&url))
        .transpose()?;
    let listener = TcpListener::bind(args.listen).await.map_err(|error| {
        Failure::misuse(message!(
            "cannot serve the map at {}: {error}; hint: choose another port with --listen",
            args.listen
        ))
    })?;

    let first_areas = AreaSet::new(areas.clone());
    let map = Arc::new(LiveMap::new(LiveMapSettings {
        topic: topic.clone(),
        areas,
        store,
        read_record: {
            let place = place.clone();
            let topic = topic.clone();
            Box::new(move |partition, offset| place.record(&topic, partition, offset))
        },
        #[cfg(feature = "kafka")]
        redrive_command: redrive_command(&args, &place),
        #[cfg(not(feature = "kafka"))]
        redrive_command: None,
    }));

    let mut address = listener.local_addr().unwrap_or(args.listen);
    let token = AccessToken::for_address(address);
    let mut advice = "press Ctrl-C to stop";
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
        advice = "on other machines, replace 127.0.0.1 by the name of this one";
    }
    output::note(&format!(
        "the map is at http://{address}/{}; {advice}",
        token.query()
    ));

    let stop = Stop::listen();
    let is_stopped = Arc::new(AtomicBool::new(false));
    let letters = args
        .dead_letters
        .given()
        .map_or_else(|| default_dead_letters(&topic), str::to_owned);
    let shared_map = Arc::clone(&map);
    let records = tail(&place, &topic, &is_stopped, move |record| {
        shared_map.take(&record)
    });

    let ended = tokio::select! {
        served = live::serve(listener, Arc::clone(&map), token) => {
            served.map_err(|error| Failure::wrong(message!("cannot serve the map: {error}")))
        }
        read = records => read.map_err(Failure::from),
        never = tail_letters(&map, &place, &letters, &is_stopped) => match never {},
        never = map.update_pages() => match never {},
        never = follow_group(&map, &place, &topic, args.group.as_deref()) => match never {},
        never = reload_areas(&map, args.aoi.as_deref(), first_areas) => match never {},
        () = stop.requested() => Ok(()),
    };
    is_stopped.store(true, Ordering::Relaxed);
    ended.map(|()| ExitCode::SUCCESS)
}

/// Tells the user if the map cannot show the progress of a group. `groups` have read the topic.
fn check_group(given: Option<&str>, groups: &[String]) {
    let names = groups.join(", ");
    match given {
        None if groups.len() > 1 => output::note(&format!(
            "several consumer groups read the topic; choose one with --group: {names}"
        )),
        Some(group) if !groups.iter().any(|known| known == group) => output::warning(&format!(
            "group {group} has not read the topic; groups that have: {}",
            if groups.is_empty() { "none" } else { &*names }
        )),
        _ => {}
    }
}

/// Returns the function that creates the command for a dead letter. Topics of `--local` cannot be
/// redriven.
#[cfg(feature = "kafka")]
fn redrive_command(args: &WatchArgs, place: &TopicPlace) -> Option<Box<RedriveCommand>> {
    if matches!(place, TopicPlace::Local(_)) {
        return None;
    }

    let mut words = vec!["geoclaim redrive".to_owned()];
    words.extend(args.connection.words());
    if args.connection.optional_store().is_none() {
        words.extend(["--store", "s3://BUCKET/PREFIX"].map(str::to_owned));
    }
    if let Some(topic) = args.dead_letters.given() {
        words.extend([
            "--dead-letter-topic".to_owned(),
            shell_word(Path::new(topic)),
        ]);
    }
    let command = words.join(" ");

    Some(Box::new(move |feature, reason| {
        // With "=", an id can begin with a hyphen.
        let feature = match feature {
            "" => String::new(),
            id => format!(" --feature={}", shell_word(Path::new(id))),
        };
        format!(
            "{command}{feature} --reason={} --send",
            shell_word(Path::new(reason))
        )
    }))
}

/// Passes the records of the last hour and all new ones to `take`, on another thread, until
/// `is_stopped`.
async fn tail(
    place: &TopicPlace,
    topic: &str,
    is_stopped: &Arc<AtomicBool>,
    take: impl Fn(StoredRecord) + Send + 'static,
) -> Result<(), Fault> {
    let place = place.clone();
    let topic = topic.to_owned();
    let is_stopped = Arc::clone(is_stopped);
    let start = TailStart {
        since: Timestamp::from_millis(SystemClock.now().as_millis() - HISTORY),
        min_records: MIN_RECORDS,
        max_records: MAX_RECORDS,
    };

    let reading = tokio::task::spawn_blocking(move || {
        // Linux changes only this thread, and those of the Kafka client, which it starts.
        if let Err(error) = geoclaim_common::platform::lower_priority(NICENESS) {
            tracing::info!(%error, "cannot lower the priority");
        }
        place.tail(&topic, start, move |record| {
            if let Some(record) = record {
                take(record);
            }
            if is_stopped.load(Ordering::Relaxed) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })
    });
    reading
        .await
        .unwrap_or_else(|error| Err(Fault::unavailable(error.to_string())))
}

/// Passes dead letters to the map. Their topic exists only after the first consumer has started.
async fn tail_letters(
    map: &Arc<LiveMap>,
    place: &TopicPlace,
    letters: &str,
    is_stopped: &Arc<AtomicBool>,
) -> Infallible {
    loop {
        let map = Arc::clone(map);
        let reading = tail(place, letters, is_stopped, move |record| {
            map.take_letter(record)
        });
        if let Err(fault) = reading.await {
            tracing::info!(topic = letters, detail = %fault.one_line(), "cannot read dead letters yet");
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Asks for the positions of the consumer group `given`, or of the only group of the topic.
async fn follow_group(
    map: &LiveMap,
    place: &TopicPlace,
    topic: &str,
    given: Option<&str>,
) -> Infallible {
    let mut reader = None;
    let mut has_failed = false;
    loop {
        match positions(place, topic, given, &mut reader).await {
            Ok(Some((group, positions))) => map.set_positions(&group, positions),
            Ok(None) => {}
            Err(failure) if !has_failed => {
                has_failed = true;
                let why = failure.message;
                output::error(&format!(
                    "cannot show the progress of the consumer group: {why}; trying again"
                ));
            }
            Err(_) => {}
        }
        tokio::time::sleep(POSITIONS_INTERVAL).await;
    }
}

/// Returns the group and its positions. `reader` keeps the connection for the next call.
async fn positions(
    place: &TopicPlace,
    topic: &str,
    given: Option<&str>,
    reader: &mut Option<(String, ReadPositions)>,
) -> Result<Option<(String, BTreeMap<i32, GroupPosition>)>, Failure> {
    let group = given.map_or_else(|| only_group(place, topic), |group| Some(group.to_owned()));
    let Some(group) = group else {
        return Ok(None);
    };

    let read = match reader {
        Some((known, read)) if *known == group => Arc::clone(read),
        _ => {
            let place = place.clone();
            let topic = topic.to_owned();
            let group = group.clone();
            blocking(move || place.positions(&topic, &group)).await?
        }
    };
    *reader = Some((group.clone(), Arc::clone(&read)));
    let positions = blocking(move || read()).await?;

    // The default group may not exist. Then it has no position in any partition.
    let is_unused = positions
        .values()
        .all(|position| position.next == position.start);
    Ok((given.is_some() || !is_unused).then_some((group, positions)))
}

/// Returns the group whose progress is shown if the user names none.
fn only_group(place: &TopicPlace, topic: &str) -> Option<String> {
    let TopicPlace::Local(directory) = place else {
        return Some("geoclaim".to_owned());
    };
    let mut groups = directory.open(topic).ok()?.groups().ok()?;
    if groups.len() == 1 {
        groups.pop()
    } else {
        None
    }
}

/// Reloads the areas when their file changes.
async fn reload_areas(map: &LiveMap, aoi: Option<&str>, first: AreaSet) -> Infallible {
    let Some(file) = aoi.filter(|aoi| areas_file(aoi).is_some()) else {
        std::future::pending().await
    };
    let areas = Arc::new(LiveAreas::new(first));
    geoclaim::reload_areas(file.as_ref(), areas, |reload| {
        if let Reload::Loaded(_) = reload
            && let Ok(areas) = read_areas(file)
        {
            map.replace_areas(&areas);
        }
        output::notice(&Notice::of_reload(file.as_ref(), reload));
    })
    .await
}
