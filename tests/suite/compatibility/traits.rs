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
