//! Auto traits that types had in the release. `tests/checks/semver` checks all of them, but only in `.ci/run --release`.

use std::panic::catch_unwind;

use geoclaim::stream::FileTopic;
use geoclaim_producer::read::{ReadOptions, Reader};

#[test]
fn a_reader_can_be_used_inside_catch_unwind() {
    let reader = Reader::new(&br#"{"type":"Feature"}"#[..], ReadOptions::default());
    assert!(catch_unwind(|| format!("{reader:?}")).is_ok());
    assert_eq!(catch_unwind(move || reader.count()).unwrap(), 1);
}

#[test]
fn the_writer_of_a_local_topic_can_be_used_inside_catch_unwind() {
    let folder = tempfile::tempdir().unwrap();
    let topic = FileTopic::create(folder.path().join("a.topic")).unwrap();
    let writer = topic.writer().unwrap();
    assert!(catch_unwind(|| format!("{writer:?}")).is_ok());
    assert!(catch_unwind(move || drop(writer)).is_ok());
}

/// A boxed future is not `Sync`, and the check of the API does not look at the futures of functions.
#[tokio::test]
async fn the_futures_that_list_the_contents_of_a_copy_are_sync() {
    fn shared<T: Send + Sync>(future: T) -> T {
        future
    }
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("text.gpkg");
    std::fs::write(&file, "no database".repeat(100)).unwrap();
    let job = geoclaim::PullJob::of_copy(file.to_str().unwrap());
    let faults = [
        shared(job.for_pulled_layers()).await.unwrap_err(),
        shared(job.clone().list_set_aside()).await.unwrap_err(),
        shared(job.purge_set_aside()).await.unwrap_err(),
    ];
    for fault in faults {
        assert!(fault.detail.contains("text.gpkg"), "{fault}");
    }
}
