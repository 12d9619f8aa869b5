use std::sync::atomic::{AtomicI64, Ordering};

use super::*;

fn at(offset: i64) -> LogPosition {
    LogPosition {
        partition: 0,
        offset,
        timestamp: None,
    }
}

/// Returns a position after all that it has returned.
fn later() -> LogPosition {
    static OFFSET: AtomicI64 = AtomicI64::new(0);
    at(OFFSET.fetch_add(1, Ordering::Relaxed))
}

#[test]
fn an_exit_counts_at_its_first_record() {
    let first = FeatureIndex::default();
    first.remember_at_most(10);
    for offset in [5, 9] {
        assert!(
            first
                .known()
                .discards([&b"f"[..]], b"out", None, &at(offset))
        );
    }
    let second = FeatureIndex::default();
    second.remember_at_most(10);
    second.recall(&first.note().unwrap());
    assert_eq!(
        [4, 7].map(|offset| second.has_left_after("f", &at(offset))),
        [true, false]
    );
    assert!(!second.has_left_after("g", &at(4)));
    second.known().enter([&b"f"[..]]);
    let discards = |offset| {
        second
            .known()
            .discards([&b"f"[..]], b"out", None, &at(offset))
    };
    assert_eq!([5, 9].map(discards), [false, true]);
}

#[test]
fn a_trace_without_a_position_hides_no_exit() {
    let note = [&[0][..], &trace(b"out", hash("f")).to_le_bytes()].concat();
    let features = FeatureIndex::default();
    features.remember_at_most(10);
    features.recall(&note);
    features.known().enter([&b"f"[..]]);
    assert!(!features.known().discards([&b"f"[..]], b"out", None, &at(1)));
}

#[test]
fn an_event_that_entered_after_a_change_of_areas_can_leave_again() {
    let first = FeatureIndex::default();
    first.remember_at_most(10);
    assert!(first.known().discards([&b"f"[..]], b"e1", None, &later()));
    let second = FeatureIndex::default();
    second.remember_at_most(10);
    let skipped = first.note().unwrap();
    second.recall(&skipped);
    second.known().enter_by([&b"f"[..]], b"e1");
    assert!(!second.known().discards([&b"f"[..]], b"e1", None, &later()));
    let third = FeatureIndex::default();
    third.remember_at_most(10);
    third.recall(&skipped);
    third.recall(&second.note().unwrap());
    third.known().enter([&b"f"[..]]);
    assert!(
        !third.known().discards([&b"f"[..]], b"e1", None, &later()),
        "also after a restart"
    );
}

#[test]
fn the_sink_learns_of_an_exit_that_was_discarded_before_the_areas_changed() {
    let first = FeatureIndex::default();
    first.remember_at_most(10);
    assert!(
        first
            .known()
            .discards([&b"f"[..]], b"inside", None, &later())
    );
    assert!(
        first
            .known()
            .discards([&b"f"[..]], b"outside", None, &later())
    );
    let replay = FeatureIndex::default();
    replay.remember_at_most(10);
    replay.recall(&first.note().unwrap());
    replay.known().enter([&b"f"[..]]);
    assert!(
        replay
            .known()
            .discards([&b"f"[..]], b"outside", None, &later()),
        "with the same areas, a repeated event is no exit"
    );
    // The areas have changed, so the first event is now inside.
    replay.known().enter_by([&b"f"[..]], b"inside");
    assert!(
        !replay
            .known()
            .discards([&b"f"[..]], b"outside", None, &later())
    );
}

#[test]
fn only_what_may_be_held_is_let_through() {
    let features = FeatureIndex::default();
    features.remember_at_most(10);
    assert!(
        features
            .known()
            .discards([&b"f"[..]], b"e1", None, &later())
    );
    features.known().enter([&b"f"[..]]);
    assert!(
        features
            .known()
            .discards([&b"f"[..]], b"e1", None, &later()),
        "a repeated event that was discarded before is not an exit"
    );
    assert!(
        !features
            .known()
            .discards([&b"f"[..]], b"e2", None, &later())
    );
    assert!(
        features
            .known()
            .discards([&b"g"[..]], b"e3", None, &later())
    );
    features.suspend();
    assert!(
        !features
            .known()
            .discards([&b"h"[..]], b"e4", None, &later()),
        "a suspended index does not discard"
    );
    features.resume();
    assert!(
        features
            .known()
            .discards([&b"h"[..]], b"e4", None, &later())
    );
}

#[test]
fn an_older_version_than_one_that_was_discarded_is_outdated() {
    let features = FeatureIndex::default();
    features.remember_at_most(10);
    assert!(
        features
            .known()
            .discards([&b"f"[..]], b"e3", Some(3), &later())
    );
    assert!(features.is_outdated("f", Some(2)));
    assert!(
        !features.is_outdated("f", Some(3)),
        "the same version can be the same event after a change of areas"
    );
    assert!(!features.is_outdated("f", None));
    assert!(!features.is_outdated("g", Some(1)));
    let later = FeatureIndex::default();
    later.remember_at_most(10);
    later.recall(&features.note().unwrap());
    assert!(later.is_outdated("f", Some(2)), "also after a restart");
    assert_eq!(later.note(), None, "recalled traces are not noted again");
}
