//! Stores that ask their clients to slow down. A proxy refuses requests in front of a real one.

use std::{
    collections::BTreeMap,
    fs,
    net::TcpListener,
    sync::Mutex,
    time::{Duration, Instant},
};

use geoclaim_tests::proxy::{Proxy, ProxyMode};

use crate::support::{
    Components,
    release::{Line, Release},
    site::{CONSUME, Site},
};

const PUBLISH: &str = "publish - --delete-missing --create-topic --partitions 1";

/// Returns a site whose store is behind a proxy with this rule.
fn refusing(topic: &str, rule: fn(&str) -> Option<&'static str>) -> Option<Site> {
    let real = Components::get()?;
    let mut site = Site::with_bucket(&real, topic);
    let port = real.store.endpoint().rsplit(':').next()?.parse().unwrap();
    let proxy = Proxy::before(port).unwrap();
    proxy.set(ProxyMode::Refuse(rule));
    let endpoint = format!("http://127.0.0.1:{}", proxy.port());
    site.env.push(("AWS_ENDPOINT".into(), endpoint));
    Some(site)
}

#[test]
fn jobs_outlast_a_store_that_is_busy_at_each_file() {
    /// Method and part of the address of each request that is refused, more often than the client of
    /// `object_store` repeats it.
    const REFUSED: [(&str, &str); 10] = [
        ("GET", "/geom/"),
        ("PUT", "/self-test/"),
        ("PUT", "/topics/busy-files%40"),
        ("GET", "prefix=bodies%2Fstate"),
        ("PUT", "/leases/"),
        ("PUT", "/features-00000.parquet"),
        ("PUT", "/1.json"),
        ("GET", "/1.json"),
        ("GET", "/features-00000.parquet"),
        ("PUT", "/topics/state/output"),
    ];
    static COUNTS: Mutex<[u32; REFUSED.len()]> = Mutex::new([0; REFUSED.len()]);
    let rule = |line: &str| {
        let is_meant =
            |(method, part): &(&str, &str)| line.starts_with(method) && line.contains(part);
        let at = REFUSED.iter().position(is_meant)?;
        let count = &mut COUNTS.lock().unwrap()[at];
        *count += 1;
        (*count <= 5).then_some(["503 Service Unavailable", "429 Too Many Requests"][at % 2])
    };
    let Some(site) = refusing("busy-files", rule) else {
        return;
    };
    let release = Release::of(20);
    site.run(0, PUBLISH, &release.text());
    site.expire();
    site.run(0, CONSUME, "");
    assert_eq!(site.rows(), release.west());
    let forward = "consume --aoi=0,0,10,2 -e --group busy-out --sink kafka:busy-out --create-topic";
    site.run(0, forward, "");
    let counts = *COUNTS.lock().unwrap();
    assert!(counts.iter().all(|count| *count > 5), "{counts:?}");
}

#[test]
fn publishers_bear_a_quota_of_one_write_per_second_and_name() {
    /// Time of the last write to each name, and the number of accepted ones.
    static WRITES: Mutex<BTreeMap<String, (Instant, u32)>> = Mutex::new(BTreeMap::new());
    let rule = |line: &str| {
        let name = line.strip_prefix("PUT ")?.to_owned();
        let mut writes = WRITES.lock().unwrap();
        let (last, accepted) = writes.get(&name).copied().unzip();
        let is_early = last.is_some_and(|last| last.elapsed() < Duration::from_secs(1));
        // A refused write counts against the quota, too.
        let accepted = accepted.unwrap_or(0) + u32::from(!is_early);
        writes.insert(name, (Instant::now(), accepted));
        is_early.then_some("429 Too Many Requests")
    };
    let Some(site) = refusing("busy-quota", rule) else {
        return;
    };
    let release = Release::of(4);
    site.run(0, PUBLISH, &release.text());
    let edited = release.edited(0..4);
    let start = |(id, line): (&String, &Line)| {
        fs::write(site.path(id), line.text(id)).unwrap();
        site.start(&format!("publish {id}"))
    };
    for mut publisher in edited.0.iter().map(start).collect::<Vec<_>>() {
        let run = publisher.wait();
        assert_eq!(run.code(), 0, "{}", run.stderr);
    }
    site.run(0, CONSUME, "");
    assert_eq!(site.rows(), edited.west());
    let writes = WRITES.lock().unwrap();
    let registered = writes
        .iter()
        .filter(|(name, _)| name.contains("/topics/busy-quota%40"));
    assert_eq!(
        Vec::from_iter(registered.map(|(_, (_, count))| *count)),
        [1]
    );
}

#[test]
fn a_store_that_cannot_be_reached_is_not_waited_for() {
    let Some(real) = Components::get() else {
        return;
    };
    let mut site = Site::with_bucket(&real, "busy-unreachable");
    let closed = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    site.env
        .push(("AWS_ENDPOINT".into(), format!("http://{closed}")));
    let mut publisher = site.start(PUBLISH);
    publisher.close_input();
    // A busy store gets five minutes.
    let run = publisher.wait_for(Duration::from_secs(120));
    assert_eq!(run.code(), 1, "{}", run.stderr);
    assert!(run.stderr.contains("cannot be reached"), "{}", run.stderr);
}
