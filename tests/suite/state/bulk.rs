//! Many small features: blocks in a local topic, and what a first load costs.

use std::ops::ControlFlow;

use geoclaim::ReplayFrom;
use geoclaim_common::{
    FaultKind, Timestamp,
    stream::{EnvelopeWriter as _, FileTopic, OutgoingRecord},
};

use crate::support::{release::Release, site::Site};

#[tokio::test(flavor = "multi_thread")]
async fn a_first_load_reads_the_state_once_and_leaves_an_index() {
    let (site, release) = (Site::local(), Release::of(600));
    site.publish(&release).await;
    site.snapshot_and_trim().await;
    assert_eq!(site.assert_copies(&release).await.report.consumed, 300);
    let indexed = "SELECT count(*) FROM rtree_features_geom";
    assert_eq!(
        site.database().query_row(indexed, [], |row| row.get(0)),
        Ok(300)
    );
    assert_eq!(site.copy().await.report.consumed, 0);
}

fn record(number: i64) -> OutgoingRecord {
    let text = format!("record {number} ").repeat(50);
    OutgoingRecord {
        key: (number % 7 != 0).then(|| number.to_string().into()),
        value: (number % 11 != 0).then(|| text.into()),
        headers: Vec::from_iter((number % 5 == 0).then(|| ("name".to_owned(), Some("".into())))),
    }
}

/// Returns a topic whose records were written in few transactions, with its file.
async fn topic_of(site: &Site, records: i64) -> (FileTopic, rusqlite::Connection) {
    let path = site.path("features.topic");
    let (topic, file) = (
        FileTopic::create(&path).unwrap(),
        rusqlite::Connection::open(path).unwrap(),
    );
    let (writer, mut pending) = (topic.writer().unwrap(), Vec::new());
    // The writer has to wait, and then finds a backlog.
    file.execute_batch("BEGIN IMMEDIATE").unwrap();
    for number in 0..records {
        pending.push(writer.send(record(number)).await);
    }
    file.execute_batch("COMMIT").unwrap();
    for write in pending {
        write.acknowledged().await.unwrap();
    }
    (topic, file)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_topic_compresses_a_backlog_and_keeps_each_offset() {
    let site = Site::local();
    let (topic, _) = topic_of(&site, 3_000).await;
    assert!(topic.used_bytes().unwrap() < 3_000 * 100);
    for (first, deleted) in [(0, 0), (1_234, 1_234), (1_235, 1), (2_999, 1_764)] {
        assert_eq!(topic.trim(first).unwrap(), deleted);
        assert_eq!(topic.extent().unwrap().1, first..3_000);
        let since = ReplayFrom::Time(Timestamp::from_millis(0));
        assert_eq!(topic.begin(&since).unwrap(), first);
        assert_eq!(topic.record(first - 1).unwrap(), None);
        assert_eq!(topic.record(2_999).unwrap().unwrap().key, record(2_999).key);
        let mut offsets = first..3_000;
        let read = topic.read(|found| {
            assert_eq!(Some(found.offset), offsets.next());
            let OutgoingRecord {
                key,
                value,
                headers,
            } = record(found.offset);
            assert_eq!(
                (found.key, found.value, found.headers),
                (key, value, headers)
            );
            ControlFlow::Continue(())
        });
        assert!(read.is_ok() && offsets.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_block_is_an_error() {
    let site = Site::local();
    let (topic, file) = topic_of(&site, 1_000).await;
    let find = "SELECT record_offset, value FROM geoclaim_records WHERE typeof(key) = 'integer'";
    let (last, mut frame): (i64, Vec<u8>) = file.query_row(find, [], |row| row.try_into()).unwrap();
    let middle = frame.len() / 2;
    frame[middle] ^= 1;
    let damage = "UPDATE geoclaim_records SET value = ?2 WHERE record_offset = ?1";
    file.execute(damage, (last, frame)).unwrap();
    let fault = topic.read(|_| ControlFlow::Continue(())).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Configuration);
    assert!(
        fault
            .to_string()
            .contains(&format!("up to offset {last} are damaged")),
        "{fault}"
    );
}
