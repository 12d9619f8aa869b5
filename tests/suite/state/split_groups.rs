//! Two consumers with one group and different sinks each get only a part of the events. A member that
//! is late, or has stopped, is no such consumer.

use std::{io, time::Duration};

use geoclaim::{Connection, kafka::KafkaSettings, topics::TopicPlace};
use geoclaim_common::kafka::group_state;
use geoclaim_tests::{
    components::ports,
    kafka_proxy::{BrokerDisguise, KafkaProxy},
};
use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
};
use tokio::sync::oneshot;

use crate::{
    program::monitoring::get,
    support::{
        copy::SiteCopy,
        records::envelope,
        release::Release,
        site::{Site, wait_until},
    },
};

/// Returns a GeoPackage and a database that follow one topic with one group.
fn copies_of(topic: &str) -> Option<[SiteCopy; 2]> {
    let site = Site::kafka(topic)?;
    let mut other = Site::kafka(topic)?;
    other.data = site.data.clone();
    other.env.clone_from(&site.env);
    Some([SiteCopy::gpkg(site), SiteCopy::postgis(other)?])
}

/// Waits until the broker shows the group of a site in this state.
fn wait_for_group(site: &Site, members: usize, is_rebalancing: bool) {
    let kafka = site.data.place().kafka().unwrap();
    let group = site.data.topic_name();
    wait_until(&format!("the group has {members} members"), || {
        let state = group_state(kafka, group).ok().flatten();
        state.is_some_and(|it| (it.members, it.is_rebalancing) == (members, is_rebalancing))
    });
}

/// Waits until this number of members have partitions.
fn wait_for_working_members(site: &Site, count: usize) {
    let brokers = &site.data.place().kafka().unwrap().brokers;
    let client: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .create()
        .unwrap();
    // An assignment has its version in two bytes, and then the number of its topics.
    let has_topic = |assignment: &[u8]| assignment.get(2..6).is_some_and(|topics| topics != [0; 4]);

    wait_until(&format!("{count} members have partitions"), || {
        let groups = client
            .fetch_group_list(Some(site.data.topic_name()), Duration::from_secs(60))
            .unwrap();
        let members = groups.groups().iter().flat_map(|group| group.members());
        members
            .filter(|member| member.assignment().is_some_and(has_topic))
            .count()
            == count
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_partitions_leaves_its_group_also_during_a_rebalance() {
    let Some(site) = Site::kafka("leaving-member") else {
        return;
    };
    site.whole(&Release::of(4)).create_topic(1).await.unwrap();
    // Only a member that leaves is gone before the test gives up.
    let options = "-X heartbeat.interval.ms=300 -X session.timeout.ms=300000";
    let owner = site.start(&format!("consume --aoi=0,0,1,1 {options}"));
    wait_for_group(&site, 1, false);
    let mut kafka = site.data.place().kafka().unwrap().clone();
    kafka.properties.set("heartbeat.interval.ms", "300");
    kafka.properties.set("session.timeout.ms", "300000");
    let topic = site.data.topic_name();
    let store = format!("file://{}", site.path("bodies").display());
    let start = async |kafka: &KafkaSettings| {
        let data = Connection::new(TopicPlace::Kafka(kafka.clone()), topic, &store);
        let job = data.consume_lines(io::sink()).group(topic);
        let job = job.open().await.unwrap();
        let (stop, stopped) = oneshot::channel::<()>();
        let status = job.status();
        let running = tokio::spawn(job.run_until(async { drop(stopped.await) }));
        let stop = async move {
            stop.send(()).unwrap();
            _ = running.await.unwrap().unwrap();
        };
        (status, stop)
    };
    let (first, stop_first) = start(&kafka).await;
    let proxy = KafkaProxy::before(&kafka.brokers, BrokerDisguise::TopicIds(&[])).unwrap();
    let mut watched = kafka.clone();
    watched.brokers = proxy.address();
    let (second, stop_second) = start(&watched).await;
    wait_until("both have joined", || {
        first.has_joined() && second.has_joined()
    });
    wait_for_group(&site, 3, false);
    stop_first.await;
    wait_for_group(&site, 2, false);

    // The group cannot complete a rebalance without this member.
    owner.signal("STOP");
    let joins = proxy.joins();
    let (_, stop_third) = start(&kafka).await;
    wait_for_group(&site, 3, true);
    wait_until("the second member takes part in the rebalance", || {
        proxy.joins() > joins
    });
    stop_second.await;
    owner.signal("CONT");
    wait_for_group(&site, 2, false);
    stop_third.await;
    wait_for_group(&site, 1, false);

    // A static member keeps its place.
    kafka.properties.set("group.instance.id", "standby");
    let (standby, stop_standby) = start(&kafka).await;
    wait_until("the static member has joined", || standby.has_joined());
    stop_standby.await;
    wait_for_group(&site, 2, false);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_while_a_killed_member_has_partitions_is_no_shared_group() {
    let Some([_, copy]) = copies_of("killed-member") else {
        return;
    };
    let site = &copy.site;
    let release = Release::of(12);
    site.publish(&release).await;
    _ = copy.assert_copies(&release).await;
    let options = "-X heartbeat.interval.ms=300 -X session.timeout.ms=35000";
    let start = || site.start(&format!("{} {options}", copy.command()));
    wait_for_group(site, 0, false);
    let killed = start();
    wait_for_group(site, 1, false);
    let living = start();
    wait_for_group(site, 2, false);
    // The new member gets its partition in a second rebalance.
    wait_for_working_members(site, 2);

    killed.signal("KILL");
    copy.execute("UPDATE geoclaim_bookmarks SET next_offset = 1");
    let all = format!(
        "(SELECT FROM geoclaim_bookmarks HAVING sum(next_offset) = {}) AS it",
        site.records()
    );
    living.wait_until("it has read the records again", || copy.count(&all) == 1);
    let said = living.stderr();
    assert!(!said.contains("another sink"), "{said}");
    assert_eq!(copy.rows(), release.west());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_copy_in_the_group_of_another_says_so_although_no_event_follows() {
    let Some([first, second]) = copies_of("quiet-split-group") else {
        return;
    };
    let site = &first.site;
    let release = Release::of(12);
    site.publish(&release).await;
    _ = first.assert_copies(&release).await;
    let options = "-X heartbeat.interval.ms=300 -X session.timeout.ms=15000";
    wait_for_group(site, 0, false);
    let _first = site.start(&format!("{} {options}", first.command()));
    wait_for_group(site, 1, false);
    let new = site.start(&format!("{} {options}", second.command()));
    new.wait_until("it says that it lacks events, and loads them", || {
        new.stderr().contains("another sink") && second.rows() == release.west()
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_copy_that_gets_only_a_part_of_the_events_is_not_current() {
    let Some(copies) = copies_of("split-group") else {
        return;
    };
    let (site, mut release) = (&copies[0].site, Release::of(12));
    site.publish(&release).await;
    for copy in &copies {
        _ = copy.assert_copies(&release).await;
    }
    let ports = ports::free(2).unwrap();
    let consumers = [0, 1].map(|at| {
        let options = format!("--metrics {} -X heartbeat.interval.ms=300", ports[at]);
        site.start(&format!("{} {options}", copies[at].command()))
    });

    // Without a snapshot, which would make both compare their copies.
    let mut edit_all = || {
        release = release.edited(0..12);
        let lines = release.0.iter();
        let events = lines.map(|(id, line)| envelope(id, Some(*line)));
        site.append_at(chrono::Utc::now(), events);
    };
    for ((copy, consumer), port) in copies.iter().zip(&consumers).zip(ports) {
        let has_gauge = || {
            let metrics = get(&port.to_string(), "/metrics");
            metrics.is_some_and(|it| it.contains("\ngeoclaim_copy_incomplete 1\n"))
        };
        consumer.wait_until("it says that it lacks events", || {
            edit_all();
            has_gauge()
                && copy.count("geoclaim_copies WHERE phase = 'doubtful'") == 1
                && consumer.stderr().contains("another sink")
        });
    }
    consumers
        .iter()
        .for_each(|consumer| consumer.signal("TERM"));
    drop(consumers.map(|mut consumer| consumer.wait()));
    for copy in &copies {
        _ = copy.assert_copies(&release).await;
    }
}
