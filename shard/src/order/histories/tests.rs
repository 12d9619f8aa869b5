use geoclaim_common::{Spool, Timestamp};
use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

use super::*;
use crate::parts::manifest::PartFile;

/// Returns a record of day `offset`.
fn record(offset: i64, event: &str, version: Option<i64>) -> JournalEntry {
    JournalEntry {
        history: FeatureHistory::after(None, Arrival::new(event, version)),
        position: LogPosition {
            partition: 0,
            offset,
            timestamp: Some(Timestamp::from_millis(offset * 86_400_000)),
        },
        is_deletion: false,
        is_near: false,
        postdates_snapshot: false,
        folded_to: None,
    }
}

/// Returns the histories after a snapshot of these records.
fn after_snapshot(records: &[JournalEntry]) -> Histories {
    let mut journal = EventJournal::new(&Spool::default()).unwrap();
    if let Some(base) = records.iter().fold(None, |last, next| next.onto(last)) {
        journal.set_base("f", &base).unwrap();
    }
    Histories {
        journal,
        snapshot: Manifest::default(),
        forgotten: Default::default(),
        tail: [(0, records.len() as i64)].into(),
        parts: BTreeSet::new(),
        is_complete: true,
    }
}

fn ruling(histories: &mut Histories, record: &JournalEntry) -> Ruling {
    match histories.judge("f", record, None).unwrap() {
        Judgement::Ruled { ruling, .. } => ruling,
        other => panic!("the topic has no snapshots, but the result is {other:?}"),
    }
}

#[test]
fn the_same_records_win_wherever_the_snapshot_is_and_however_often_they_are_read() {
    // Of each three records, the second is late, and the third repeats an event.
    let records: Vec<_> = (0..60)
        .map(|n| match n % 3 {
            0 => record(n, &n.to_string(), (n % 2 == 0).then_some(n)),
            1 => record(n, "late", Some(-1)),
            _ => record(n, &(n / 6 * 3).to_string(), None),
        })
        .collect();
    for snapshot in [0, 1, 29, 31, 60] {
        let mut histories = after_snapshot(&records[..snapshot]);
        for start in [0, 40, 3] {
            for (offset, record) in records.iter().enumerate().skip(start) {
                let wins = ruling(&mut histories, record) == Ruling::Wins;
                assert_eq!(wins, offset % 3 == 0, "{snapshot} {start} {offset}");
            }
        }
    }
}

#[test]
fn a_skipped_record_counts_when_its_feature_enters() {
    let mut histories = after_snapshot(&[]);
    let elsewhere = record(0, "a", Some(9));
    assert!(histories.journal.add_distant("f", &elsewhere).unwrap());
    assert_eq!(
        ruling(&mut histories, &record(1, "b", Some(4))),
        Ruling::Loses
    );
    histories.journal.mark_near("f").unwrap();
    assert!(!histories.journal.add_distant("f", &elsewhere).unwrap());
}

#[test]
fn a_change_that_has_turned_out_to_miss_the_selection_needs_no_removal() {
    for (event, was_near) in [("a", false), ("other", true)] {
        let mut histories = after_snapshot(&[]);
        let near = JournalEntry {
            is_near: true,
            ..record(0, "a", None)
        };
        ruling(&mut histories, &near);
        histories
            .journal
            .mark_outside("f", Arrival::new(event, None).event)
            .unwrap();
        let expected = Judgement::Ruled {
            ruling: Ruling::Wins,
            was_near: Some(was_near),
        };
        assert_eq!(
            histories.judge("f", &record(1, "b", None), None).unwrap(),
            expected
        );
    }
}

#[test]
fn a_redriven_record_loses_also_if_its_event_is_forgotten() {
    let records: Vec<_> = (0..200).map(|n| record(n, &n.to_string(), None)).collect();
    let mut histories = after_snapshot(&records);
    for (offset, ruling) in [(0, Ruling::Loses), (199, Ruling::IsLast)] {
        let again = record(200, &offset.to_string(), None);
        let judged = histories.judge("f", &again, Some(records[offset].position));
        let was_near = Some(false);
        assert_eq!(judged.unwrap(), Judgement::Ruled { ruling, was_near });
    }
}

#[test]
fn without_a_state_only_a_deleted_feature_loses_its_version_after_five_weeks() {
    for (is_deletion, day, expected) in [
        (true, 35, Ruling::Loses),
        (true, 36, Ruling::Wins),
        (false, 36, Ruling::Loses),
    ] {
        let last = JournalEntry {
            is_deletion,
            ..record(0, "a", Some(3))
        };
        let late = record(day, "b", Some(1));
        assert_eq!(ruling(&mut after_snapshot(&[last]), &late), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn records_that_postdate_the_snapshot_need_no_index_and_let_no_late_or_repeated_one_win(
        steps in vec((0..30_u8, any::<bool>()), 1..40),
        committed in 0..6_usize,
    ) {
        let old = [record(0, "first", Some(8)), record(1, "second", Some(9))];
        let base = old[1].onto(Some(old[0].clone())).unwrap();
        let mut histories = after_snapshot(&[]);
        histories.tail = [(0, 2)].into();
        histories.snapshot.index = vec![PartFile::of_index("")];
        let mut seen = BTreeSet::new();
        let mut was_near = false;
        for (number, (kind, is_near)) in steps.into_iter().enumerate() {
            let offset = 2 + number as i64;
            let mut next = match kind {
                0 => record(offset, "first", None),
                1 => record(offset, "late", Some(4)),
                _ => record(offset, &kind.to_string(), None),
            };
            next.postdates_snapshot = kind > 1;
            next.is_near = is_near;
            let wins = seen.insert(kind) && next.postdates_snapshot;
            if number < committed {
                histories.journal.add("f", &next).unwrap();
            } else {
                let mut judged = histories.judge("f", &next, None).unwrap();
                if judged == Judgement::NeedsPart(0) {
                    assert!(seen.first() < Some(&2), "all records postdate the snapshot");
                    histories.journal.set_base("f", &base).unwrap();
                    judged = histories.judge("f", &next, None).unwrap();
                }
                let Judgement::Ruled { ruling, was_near: found } = judged else {
                    panic!("{judged:?}");
                };
                assert_eq!((ruling == Ruling::Wins, found), (wins, Some(was_near)));
            }
            if wins {
                was_near = is_near;
            }
        }
    }
}
