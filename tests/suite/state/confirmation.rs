//! A whole publish confirms that the state has its input, apart from what others have sent meanwhile.

use std::sync::mpsc;

use chrono::{TimeDelta, Utc};
use geoclaim::Source;

use super::PUBLISH;
use crate::support::{
    records::envelope,
    release::{Line, Release, id},
    site::{Site, wait_until},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_publish_fails_if_records_of_a_fast_clock_outlast_it() {
    let Some(site) = Site::kafka("confirmed-clock") else {
        return;
    };
    let first = Release::of(40);
    site.publish(&first).await;
    let ahead = first.edited(0..40).0.into_iter();
    let ahead = ahead.map(|(id, line)| envelope(&id, Some(line)));
    site.append_at(Utc::now() + TimeDelta::minutes(30), ahead);
    site.add_partitions(3);

    // The number of features stays the same.
    let last = first.edited(0..40).edited(0..40);
    let error = site.run(1, PUBLISH, &last.text()).stderr;
    assert!(error.contains("state"), "{error}");
    site.run(0, PUBLISH, &last.text());
    _ = site.assert_copies(&last).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_publish_passes_beside_another_publisher() {
    for site in Site::local_and_kafka("confirmed-beside") {
        let first = Release::of(12);
        site.publish(&first).await;
        let mut second = first.edited([0, 1, 2, 6, 7]).without([10]);
        let (input, sources) = mpsc::channel();
        let open = site.data.publish(sources).delete_missing().open();
        let open = open.await.unwrap();
        let status = open.status();
        let whole = tokio::spawn(open.run_until(std::future::pending()));
        let send = |part: Release| input.send(Source::bytes("part", part.text())).unwrap();
        send(second.without((6..12).filter(|n| *n != 10)));
        wait_until("half is read", || {
            status.now().changes.is_some_and(|it| it.changed == 3)
        });
        let rest = second.without(0..6);

        // It changes a feature that the whole input has unchanged, deletes another such, and adds one.
        second = second.edited([4]).without([8]);
        second.0.insert(id(20), Line::at(1));
        let texts = [4, 20].map(|n| second.0[&id(n)].text(&id(n)));
        let other = site.data.publish([Source::bytes("other", texts.concat())]);
        other.writer("files").delete([id(8)]).await.unwrap();
        send(rest);
        drop(input);
        assert!(whole.await.unwrap().unwrap().is_complete());
        _ = site.assert_copies(&second).await;
    }
}
