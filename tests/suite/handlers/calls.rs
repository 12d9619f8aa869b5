//! A closure gets several calls at once, and a job says which one fails.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, Instant},
};

use geoclaim::{AreaSet, CopyGap, Fault, FaultKind, NewFeature, Notice, RegionEvent};
use geoclaim_tests::random::Random;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::watch;

use super::table::{HandlerTable, send};
use crate::support::site::wait_until;
use crate::support::{
    release::{Line, Release, WEST, id},
    site::Site,
};

#[tokio::test(flavor = "multi_thread")]
async fn as_many_calls_are_in_flight_as_allowed_and_never_two_for_one_feature() {
    let site = Site::local();
    let events = ('a'..='z')
        .chain('A'..='F')
        .map(|id| format!("{id}1:1 {id}2:2"));
    send(&site, &Vec::from_iter(events).join(" ")).await;
    for allowed in [None, Some(16)] {
        let table = HandlerTable::default();
        let running = Arc::new(Mutex::new(HashSet::new()));
        let counts = Arc::new(Mutex::new(Vec::new()));
        let written = table.clone();
        let seen = Arc::clone(&counts);
        let mut job = site.data.consume_with(async move |event: RegionEvent| {
            assert!(running.lock().insert(event.feature.id.clone()));
            seen.lock().push(running.lock().len());
            // The first calls wait until all places are taken.
            while seen
                .lock()
                .iter()
                .all(|count| *count < allowed.unwrap_or(1))
            {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            tokio::task::yield_now().await;
            running.lock().remove(&event.feature.id);
            written.apply(event);
            Ok(())
        });
        if let Some(calls) = allowed {
            job = job.concurrent_calls(calls);
        }
        let job = job.group(format!("calls-{}", allowed.unwrap_or(0)));
        job.until_end().await.unwrap().check().unwrap();
        assert_eq!(counts.lock().len(), 64);
        assert_eq!(counts.lock().iter().max(), Some(&allowed.unwrap_or(1)));
        assert_eq!(
            Vec::from_iter(table.rows.lock().values().cloned()),
            ["2..6 #2"; 32]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_call_neither_repeats_nor_rejects_the_others() {
    let site = Site::local();
    // The filter makes `a0` a removal, which is withheld.
    send(&site, "a0:1 a1:1 b1:1 b2:2 c1:1 c2:2 d1:1 e1:1").await;
    let table = HandlerTable::default();
    let calls = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&calls);
    let job = table.checking(&site, WEST, move |event| {
        let is_first = !seen.lock().contains(&event.event_id);
        seen.lock().push(event.event_id.clone());
        match &*event.event_id {
            "b1" if is_first => Err(Fault::unavailable("the table is away")),
            "c1" | "d1" => Err(Fault::new(FaultKind::Rejected, "the table refuses it")),
            _ => Ok(()),
        }
    });
    let job = job.filter("edit > 0".parse().unwrap());
    let consumed = job.concurrent_calls(2).until_end().await.unwrap();
    calls.lock().sort();
    assert_eq!(calls.lock().join(" "), "a1 b1 b1 b2 c1 c2 d1 e1");
    assert_eq!(table.take(), "a1 b1 b2 c2 e1");
    assert_eq!(consumed.report.dead_lettered, 2);
    assert_eq!(consumed.gap, Some(CopyGap::FailedFeatures));
    let is_retry = |it: &Notice| matches!(it, Notice::StoppedInRetry { .. });
    assert!(!consumed.notices.iter().any(is_retry));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_stops_the_job_cancels_no_other_one() {
    let site = Site::local();
    send(&site, "a1:1 b1:1 a2:2").await;
    let failed = Arc::new(Notify::new());
    let ended = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&ended);
    let job = site.data.consume_with(async move |event: RegionEvent| {
        if event.feature.id == "b" {
            failed.notify_one();
            return Err(Fault::configuration("the table is missing"));
        }
        failed.notified().await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        seen.lock().push(event.event_id);
        Ok(())
    });
    let job = job.group("failing").concurrent_calls(4);
    let fault = job.until_end().await.unwrap_err();
    assert_eq!(fault.kind, FaultKind::Configuration);
    assert_eq!(*ended.lock(), ["a1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_stops_while_it_retries_names_the_feature() {
    let site = Site::local();
    send(&site, "a1:1 b1:1 c1:1").await;
    let table = HandlerTable::default();
    let failed = Arc::new(Notify::new());
    let signal = Arc::clone(&failed);
    let job = table.checking(&site, WEST, move |event| {
        if event.feature.id != "b" {
            return Ok(());
        }
        signal.notify_one();
        Err(Fault::unavailable("a constraint is violated"))
    });
    let job = job.concurrent_calls(4).until_end().open().await.unwrap();
    let consumed = job.run_until(failed.notified()).await.unwrap();
    let names =
        |it: &Notice| matches!(it, Notice::StoppedInRetry { feature_id, .. } if feature_id == "b");
    assert!(consumed.notices.iter().any(names), "{consumed:?}");
    let fault = consumed.check().unwrap_err();
    assert!(
        fault
            .to_string()
            .contains(r#""b": a constraint is violated"#),
        "{fault}"
    );
    assert!(table.follow(&site, WEST).await.contains("b1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_begins_after_its_partition_is_given_up() {
    let site = Site::local();
    let release = Release::of(16);
    site.publish(&release).await;
    site.data.snapshot().await.unwrap();
    let begun = Arc::new(Notify::new());
    let calls = Arc::new(Mutex::new(0));
    let signal = Arc::clone(&begun);
    let count = Arc::clone(&calls);
    let job = site.data.consume_with(async move |_: RegionEvent| {
        *count.lock() += 1;
        if *count.lock() == 2 {
            signal.notify_one();
        }
        // The release of a partition waits ten seconds for the calls.
        tokio::time::sleep(Duration::from_secs(8)).await;
        Ok(())
    });
    let job = job.group("slow").from_state().concurrent_calls(2);
    let consumed = job.open().await.unwrap().run_until(begun.notified()).await;
    assert_eq!(consumed.unwrap().notices, []);
    assert_eq!(*calls.lock(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebalance_waits_for_the_running_calls_and_leaves_the_others_to_the_successor() {
    rebalance_during_calls(1).await;
    rebalance_during_calls(8).await;
}

async fn rebalance_during_calls(allowed: usize) {
    let name = format!("handler-revoked-calls-{allowed}");
    let Some(site) = Site::kafka(&name) else {
        return;
    };
    site.publish(&Release::of(40)).await;
    let (gate, is_open) = watch::channel(false);
    let (stop, is_stopped) = watch::channel(false);
    let calls = Arc::new(Mutex::new(Vec::new()));
    let start = async |member: &'static str| {
        let calls = Arc::clone(&calls);
        let is_open = is_open.clone();
        let job = site.data.consume_with(async move |event: RegionEvent| {
            calls.lock().push((member, event.feature.id));
            is_open.clone().wait_for(|is_open| *is_open).await.unwrap();
            Ok(())
        });
        let job = job
            .group(&name)
            .concurrent_calls(allowed)
            .open()
            .await
            .unwrap();
        let status = job.status();
        let mut is_stopped = is_stopped.clone();
        let stopped = async move { drop(is_stopped.wait_for(|is_stopped| *is_stopped).await) };
        (status, tokio::spawn(job.run_until(stopped)))
    };

    let (_, first) = start("first").await;
    wait_until("the first call", || !calls.lock().is_empty());
    let (status, second) = start("second").await;
    wait_until("the first round of the rebalance", || status.has_joined());
    // The first member has got its revocation in the same round. The time is the length of its call.
    tokio::time::sleep(Duration::from_secs(5)).await;
    gate.send_replace(true);
    status.caught_up().await.unwrap();
    stop.send_replace(true);
    for member in [first, second] {
        member.await.unwrap().unwrap().check().unwrap();
    }

    let calls = calls.lock();
    let features: HashSet<_> = calls.iter().map(|(_, id)| id).collect();
    assert_eq!((calls.len(), features.len()), (40, 40));
    let of_second = calls.iter().filter(|(member, _)| *member == "second");
    let smaller_partition = site.ends().into_values().min().unwrap();
    assert!(of_second.count() as i64 >= smaller_partition - allowed as i64);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_its_job_has_not_waited_for_cannot_be_committed() {
    let site = Site::local();
    send(&site, "a1:1").await;
    let (job, mut batches) = site.data.changes("slow", AreaSet::world());
    let job = tokio::spawn(job.into_future());
    let batch = batches.next_batch().await.unwrap();
    drop(batches);
    job.await.unwrap().unwrap_err();
    let fault = batch.try_commit().await.unwrap_err();
    assert!(fault.to_string().contains(r#"["a"]"#), "{fault}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_closure_takes_concurrent_calls_and_only_a_possible_number() {
    let site = Site::local();
    let closure = || HandlerTable::default().job(&site, WEST);
    for (job, calls) in [
        (closure(), 0),
        (closure(), usize::MAX),
        (site.job("c.gpkg"), 2),
    ] {
        let fault = job.concurrent_calls(calls).await.unwrap_err();
        assert!(fault.to_string().contains("concurrent calls"), "{fault}");
    }
}

fn feature(id: &str, line: Line) -> NewFeature {
    let feature: geojson::Feature = line.text(id).parse().unwrap();
    NewFeature::try_from(feature).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_constructed_event_has_the_feature_that_a_job_delivers() {
    let site = Site::local();
    send(&site, "a0:1 a1:-").await;
    let table = HandlerTable::default();
    table
        .job(&site, WEST)
        .until_end()
        .await
        .unwrap()
        .check()
        .unwrap();
    let made = [
        RegionEvent::upsert(feature("a", Line::at(1))).unwrap(),
        RegionEvent::deletion("a"),
    ];
    let delivered = Vec::from_iter(table.events.lock().drain(..).map(|it| it.feature));
    assert_eq!(delivered, made.map(|it| it.feature));
    let fault = RegionEvent::upsert(NewFeature::without_geometry(7, ()).unwrap()).unwrap_err();
    assert!(fault.to_string().contains("give it a geometry"), "{fault}");
}

#[tokio::test(flavor = "multi_thread")]
async fn measure_16_concurrent_calls_against_one() {
    const EVENTS: usize = 2_048;
    for features in [50, 1_000] {
        let site = Site::local();
        let mut random = Random::new(1);
        let (job, feed) = site.data.feed();
        let job = tokio::spawn(job.into_future());
        for _ in 0..EVENTS {
            let id = id(random.below(features) as usize);
            drop(feed.send(feature(&id, Line::at(1))).await.unwrap());
        }
        drop(feed);
        job.await.unwrap().unwrap();
        let mut seconds = Vec::new();
        for calls in [1, 16] {
            let times = Arc::new(Mutex::new(Vec::new()));
            let seen = Arc::clone(&times);
            let job = site.data.consume_with(async move |_: RegionEvent| {
                seen.lock().push(Instant::now());
                tokio::time::sleep(Duration::from_millis(5)).await;
                seen.lock().push(Instant::now());
                Ok(())
            });
            let job = job.group(format!("calls-{calls}")).concurrent_calls(calls);
            job.until_end().await.unwrap().check().unwrap();
            let times = times.lock();
            assert_eq!(times.len(), 2 * EVENTS);
            seconds.push((times[2 * EVENTS - 1] - times[0]).as_secs_f64());
        }
        let ratio = seconds[0] / seconds[1];
        println!("{features} features: 16 calls handle {ratio:.1} times as many events a second");
    }
}
