//! A consumer in the order by feature is killed while a download hangs, and small events have passed it.

use geoclaim_tests::{
    binary::RunningProcess,
    proxy::{Proxy, ProxyMode},
};

use super::overlap::event;
use crate::support::{
    Components,
    copy::SiteCopy,
    records::envelope_of,
    release::{Rows, id},
    site::Site,
};

/// Offset of the record whose download hangs. The next one is a small edit of its feature.
const HANGING: usize = 10;

/// Number of small events of other features behind it.
const BEHIND: usize = 300;

/// As a static member, the consumer gets its partition back at once after a kill.
const OPTIONS: &str = "--order feature -X group.instance.id=one -X auto.commit.interval.ms=50";

/// Returns a site with the events, and the proxy before its store, which holds the download.
fn published(topic: &str) -> Option<(Site, Proxy)> {
    let real = Components::get()?;
    let mut site = Site::with_bucket(&real, topic);
    let small = |n| event(&id(n), 0, false);
    let mut text: String = (0..HANGING).map(small).collect();
    text.extend([event("slow", 0, true), event("slow", 1, false)]);
    text.extend((HANGING..HANGING + BEHIND).map(small));
    let publish = "publish - --inline-limit 2KiB --create-topic --partitions 1";
    site.run(0, publish, &text);
    let direct = real.store.endpoint();
    let (_, port) = direct.rsplit_once(':').unwrap();
    let proxy = Proxy::before(port.parse().unwrap()).unwrap();
    proxy.set(ProxyMode::HoldAnswerTo(|sent| {
        let sent = String::from_utf8_lossy(sent);
        // A job checks its access with the key of this body, which does not exist.
        let check = geoclaim_common::Digest::of(b"geoclaim start-up check").to_string();
        sent.starts_with("GET ") && sent.contains("/geom/") && !sent.contains(&check)
    }));
    let endpoint = format!("http://127.0.0.1:{}", proxy.port());
    site.env.push(("AWS_ENDPOINT".into(), endpoint));
    Some((site, proxy))
}

/// Waits until the group has reached the hanging record. Kills the consumer, and checks that the group is still there.
fn kill_at_the_hanging_record(site: &Site, mut consumer: RunningProcess) {
    let topic = site.data.topic_name();
    let positions = site.data.place().positions(topic, topic).unwrap();
    let committed = || positions().unwrap()[&0].next as usize;
    consumer.wait_until("the first records are committed", || committed() >= HANGING);
    consumer.signal("KILL");
    consumer.wait();
    assert_eq!(committed(), HANGING);
}

fn copy_ends_right(copy: &SiteCopy, proxy: &Proxy) {
    let command = format!("{} {OPTIONS}", copy.command());
    let consumer = copy.site.start(&command);
    let small = |n| (id(n), "1..5 #0".to_owned());
    let mut rows: Rows = (0..HANGING + BEHIND).map(small).collect();
    consumer.wait_until("the download hangs", || proxy.cuts() > 0);
    consumer.wait_until("the small events pass", || copy.rows().len() >= rows.len());
    kill_at_the_hanging_record(&copy.site, consumer);
    assert_eq!(copy.rows(), rows);
    let bookmarks = format!("geoclaim_bookmarks WHERE next_offset = {HANGING}");
    assert_eq!(copy.count(&bookmarks), 1);

    proxy.set(ProxyMode::Pass);
    copy.site.run(0, &format!("{command} -e"), "");
    rows.insert("slow".into(), "1..5 #1".into());
    assert_eq!(copy.rows(), rows);
}

#[test]
fn a_geopackage_gets_the_small_events_and_keeps_its_bookmark() {
    if let Some((site, proxy)) = published("hanging-gpkg") {
        copy_ends_right(&SiteCopy::gpkg(site), &proxy);
    }
}

#[test]
fn postgis_gets_the_small_events_and_keeps_its_bookmark() {
    if let Some((site, proxy)) = published("hanging-postgis")
        && let Some(copy) = SiteCopy::postgis(site)
    {
        copy_ends_right(&copy, &proxy);
    }
}

#[test]
fn a_topic_gets_each_event_once_and_its_transactions_keep_the_offset() {
    let Some((site, proxy)) = published("hanging-topic") else {
        return;
    };
    let output = Site::kafka("hanging-output").unwrap();
    let command =
        format!("consume --aoi=0,0,10,2 --sink kafka:hanging-output --create-topic {OPTIONS}");
    let consumer = site.start(&command);
    consumer.wait_until("the download hangs", || proxy.cuts() > 0);
    let passed = || output.log().len();
    consumer.wait_until("the small events pass", || passed() >= HANGING + BEHIND);
    kill_at_the_hanging_record(&site, consumer);
    assert_eq!(passed(), HANGING + BEHIND);

    proxy.set(ProxyMode::Pass);
    site.run(0, &format!("{command} -e"), "");
    let events = |site: &Site| {
        let mut records = site.log();
        records.sort_by_key(|record| (record.key.clone(), record.offset));
        let envelopes = records.iter().map(envelope_of);
        Vec::from_iter(envelopes.map(|mut envelope| envelope["event_id"].take()))
    };
    assert_eq!(events(&output), events(&site));
}
