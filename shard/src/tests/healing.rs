//! Chosen histories of handlers, in simulated time.

use std::{collections::BTreeSet, time::Duration};

use geoclaim_common::FaultKind;

use super::{group::SimulatedGroup, model::Event};
use crate::{CopyGap, Notice};

const FEATURES: usize = 12;
const PAUSE: Duration = Duration::from_secs(18);
const MINUTE: Duration = Duration::from_secs(60);

fn event(feature: usize, longitude: Option<u8>, version: Option<i64>) -> Event {
    Event {
        feature,
        longitude,
        version,
    }
}

/// Returns a group that has read one version of each feature, with its members.
fn group_of<const MEMBERS: usize>() -> (SimulatedGroup, [usize; MEMBERS]) {
    let mut group = SimulatedGroup::new(1, 2);
    let members = [(); MEMBERS].map(|()| group.join());
    for feature in 0..FEATURES {
        group.publish(event(feature, Some(0), None));
    }
    group.heal();
    (group, members)
}

/// Lets a member stand still in a call, until the other one has applied a later change of each feature.
fn overtake(group: &mut SimulatedGroup, late: usize) {
    for feature in 0..FEATURES {
        group.publish(event(feature, Some(1), None));
    }
    group.run_until("a call begins", |group| {
        !group.world().members[late].running_calls.is_empty()
    });
    group.freeze(late, PAUSE);

    for feature in 0..FEATURES {
        group.publish(event(
            feature,
            Some(if feature % 2 == 0 { 0 } else { 3 }),
            None,
        ));
    }
    group.run_for(PAUSE);
    let expected = group.expected_table();
    assert_eq!(group.world().table, expected);
}

fn is_right(group: &SimulatedGroup) -> bool {
    let expected = group.expected_table();
    group.world().table == expected
}

/// Returns the suffixes of the calls for late features, with these features.
fn late_calls(group: &SimulatedGroup) -> Vec<(String, String)> {
    let world = group.world();
    let calls = world.calls.iter();
    calls
        .filter_map(|call| {
            Some((
                call.event_id.split_once("@late-")?.1.to_owned(),
                call.feature.clone(),
            ))
        })
        .collect()
}

#[test]
fn a_late_call_is_repaired_under_a_suffix_that_is_new_for_each_hand_over() {
    let (mut group, [late, _]) = group_of();
    for _ in 0..2 {
        overtake(&mut group, late);
        group.run_until("the late call ends", |group| !is_right(group));
        let woken = group.now();
        group.heal();
        assert!(group.now() - woken < Duration::from_secs(10));
    }
    assert_eq!(group.stop_all(), [None, None]);

    let mut named = BTreeSet::new();
    for notice in &group.results[&late].notices {
        if let Notice::LateCalls { features } = notice {
            named.extend(features.iter().cloned());
        }
    }
    let (suffixes, features): (BTreeSet<_>, BTreeSet<_>) = late_calls(&group).into_iter().unzip();
    assert_eq!(suffixes.len(), 2);
    assert_eq!(features, named);
    assert!(features.len() < FEATURES);
    assert!(group.results.values().all(|result| result.check().is_ok()));
}

#[test]
fn each_retry_of_a_late_feature_has_the_same_suffix_and_its_next_change_has_none() {
    let (mut group, [late, _]) = group_of();
    overtake(&mut group, late);
    group.run_until("the late call ends", |group| !is_right(group));
    let feature = group.world().calls.last().unwrap().feature.clone();
    group
        .world()
        .refusals
        .insert(feature.clone(), FaultKind::Rejected);
    group.run_for(2 * MINUTE);
    group.world().refusals.clear();
    group.heal();

    let mut calls = late_calls(&group);
    calls.retain(|(_, id)| *id == feature);
    assert!(calls.len() >= 3, "{calls:?}");
    assert!(calls.iter().all(|call| *call == calls[0]));

    group.publish(event(feature[1..].parse().unwrap(), Some(0), None));
    group.heal();
    assert!(!group.world().calls.last().unwrap().event_id.contains('@'));
}

/// Returns a group with a wrong table, whose late member has just ended, and the member that still runs.
fn group_with_left_list() -> (SimulatedGroup, usize) {
    let (mut group, [late, other]) = group_of();
    overtake(&mut group, late);
    group.stop(late);
    group.run_until("the late member ends", |group| {
        group.results.contains_key(&late)
    });
    assert_eq!(group.results[&late].gap, Some(CopyGap::LateCalls));
    assert!(!is_right(&group));
    assert!(group.is_listed_as_incomplete());
    (group, other)
}

#[test]
fn a_running_owner_finds_the_list_of_a_late_member_that_is_stopped() {
    let (mut group, other) = group_with_left_list();
    let left = group.now();

    group.heal();

    assert!(group.now() - left < 3 * MINUTE);
    group.stop_all();
    group.results[&other].check().unwrap();
}

#[test]
fn an_owner_that_is_stopped_before_it_has_found_such_a_list_ends_incomplete() {
    let (mut group, _) = group_with_left_list();

    assert_eq!(group.stop_all(), [Some(CopyGap::FailedFeatures)]);

    assert!(group.is_listed_as_incomplete());
    group.join();
    group.heal();
}

#[test]
fn a_late_member_is_incomplete_and_stays_out_of_its_group_until_it_has_stored_its_list() {
    let (mut group, [late, _]) = group_of();
    overtake(&mut group, late);
    let end = group.now() + 2 * MINUTE;
    group.world().members[late].without_writes_until = end;

    group.run_for(MINUTE);
    assert_eq!(group.gap_of(late), Some(CopyGap::LateCalls));
    assert_eq!(group.world().sessions.len(), 1);
    let status = group.world().members[late].status.clone().unwrap();
    assert!(
        status
            .stall_cause()
            .unwrap()
            .contains("before it joins its group")
    );
    group.heal();
}

#[test]
fn a_late_member_keeps_its_list_through_a_new_run_and_ends_incomplete_without_a_store() {
    for is_stopped in [false, true] {
        let (mut group, [late, _]) = group_of();
        overtake(&mut group, late);
        let end = group.now() + 3 * MINUTE;
        group.world().members[late].without_store_until = end;
        group.run_for(MINUTE / 2);
        // Other areas end the run.
        group.move_border(1);
        group.run_for(MINUTE);

        if is_stopped {
            group.stop(late);
            group.run_for(MINUTE);
            assert_eq!(group.results[&late].gap, Some(CopyGap::LateCalls));
        } else {
            group.heal();
            assert!(!late_calls(&group).is_empty());
        }
    }
}

#[test]
fn a_member_that_stands_still_without_a_successor_repeats_nothing_under_a_suffix() {
    let (mut group, [member]) = group_of();
    group.publish(event(0, Some(1), None));
    group.run_until("a call begins", |group| {
        !group.world().members[member].running_calls.is_empty()
    });
    group.freeze(member, PAUSE);
    group.run_for(2 * PAUSE);
    group.heal();

    assert_eq!(group.stop_all(), [None]);
    assert_eq!(group.results[&member].notices, []);
    assert_eq!(late_calls(&group), []);
}

#[test]
fn an_idle_member_writes_nothing_and_reads_a_checkpoint_once_in_two_minutes() {
    let (mut group, members) = group_of::<2>();
    let writes =
        |group: &SimulatedGroup| members.map(|member| group.world().members[member].store_writes);
    group.run_for(MINUTE);
    let writes_before = writes(&group);
    let reads_before = group.world().checkpoint_reads;

    group.run_for(6 * MINUTE);

    assert!(writes_before.iter().all(|writes| *writes > 0));
    assert_eq!(writes(&group), writes_before);
    let partitions = group.world().logs.len();
    assert_eq!(
        group.world().checkpoint_reads - reads_before,
        3 * partitions
    );
}

#[test]
fn refused_changes_are_retried_after_a_minute_without_a_rebalance() {
    let (mut group, _) = group_of::<2>();
    let refused = group.now();
    let generation = group.world().generation;
    for (feature, longitude) in [Some(1), Some(3), None].into_iter().enumerate() {
        group
            .world()
            .refusals
            .insert(format!("f{feature}"), FaultKind::Rejected);
        group.publish(event(feature, longitude, None));
    }
    group.run_for(MINUTE / 2);
    group.world().refusals.clear();
    assert!(group.is_listed_as_incomplete());
    group.heal();

    assert!((60..90).contains(&(group.now() - refused).as_secs()));
    assert_eq!(group.world().generation, generation);
    assert_eq!(group.world().dead_letters.records().len(), 3);
}

#[test]
fn a_member_without_partitions_does_not_report_the_failures_of_its_earlier_run() {
    let mut group = SimulatedGroup::new(1, 1);
    let first = group.join();
    group
        .world()
        .refusals
        .insert("f0".to_owned(), FaultKind::Rejected);
    group.publish(event(0, Some(0), None));
    group.run_until("the member reports its failure", |group| {
        group.gap_of(first).is_some()
    });
    let second = group.join();
    group.catch_up();

    // The member that joins again first gets the partition.
    group.freeze(first, Duration::from_secs(1));
    group.move_border(1);
    group.run_for(PAUSE);
    assert_eq!(group.world().owner_of(0), Some(second));
    assert_eq!(group.gap_of(second), Some(CopyGap::FailedFeatures));
    assert_eq!(group.gap_of(first), None);
}

#[test]
fn a_retry_makes_one_call_blocks_nothing_and_is_no_dead_letter() {
    for kind in [
        FaultKind::Rejected,
        FaultKind::Unavailable,
        FaultKind::Configuration,
    ] {
        let mut group = SimulatedGroup::new(1, 1);
        group.concurrent_calls = 4;
        let member = group.join();
        for feature in 0..3 {
            group
                .world()
                .refusals
                .insert(format!("f{feature}"), FaultKind::Rejected);
            group.publish(event(feature, Some(0), None));
        }
        group.catch_up();
        group.world().refusals = [("f0".to_owned(), kind), ("f1".to_owned(), kind)].into();

        group.run_for(9 * MINUTE);
        group.publish(event(3, Some(0), None));
        group.catch_up();
        assert_eq!(group.stop_all(), [Some(CopyGap::FailedFeatures)]);

        let world = group.world();
        let calls = world.calls.iter().filter(|call| call.feature == "f0");
        let minutes: Vec<_> = calls.map(|call| call.at.as_secs() / 60).collect();
        assert_eq!(minutes, [0, 1, 3, 7], "{kind:?}");
        assert_eq!(world.table.keys().collect::<Vec<_>>(), ["f2", "f3"]);
        assert_eq!(world.dead_letters.records().len(), 3);
        let report = &group.results[&member].report;
        assert_eq!(
            (report.consumed, report.applied, report.dead_lettered),
            (5, 2, 3)
        );
    }
}

#[test]
fn a_retry_that_hangs_holds_up_neither_a_new_run_nor_a_stop() {
    for is_stopped in [false, true] {
        let mut group = SimulatedGroup::new(1, 1);
        let member = group.join();
        group
            .world()
            .refusals
            .insert("f0".to_owned(), FaultKind::Rejected);
        group.publish(event(0, Some(0), None));
        group.catch_up();
        group.world().refusals.clear();
        group.world().hanging.insert("f0".to_owned());
        group.run_until("the retry begins", |group| {
            !group.world().members[member].running_calls.is_empty()
        });
        group.world().hanging.clear();

        if is_stopped {
            let stopped = group.now();
            assert_eq!(group.stop_all(), [Some(CopyGap::FailedFeatures)]);
            assert!(group.now() - stopped < Duration::from_secs(30));
        } else {
            group.move_border(1);
            group.heal();
        }
    }
}

#[test]
fn a_change_that_arrives_during_a_retry_wins() {
    // The retry of the first features gives the changes of the others the time to overtake their rows.
    let mut group = SimulatedGroup::new(1, 1);
    group.join();
    for feature in 0..FEATURES {
        group
            .world()
            .refusals
            .insert(format!("f{feature}"), FaultKind::Rejected);
        group.publish(event(feature, Some(0), None));
    }
    group.catch_up();
    group.stop_all();
    group.join();
    group.run_for(MINUTE / 2);
    group.world().refusals.clear();
    group.run_until("the retry begins", |group| !group.world().table.is_empty());

    // These records are older by their time, as from a producer with a slow clock. The second
    // member has seen no later time.
    group.publishes_old = true;
    for feature in (0..FEATURES).rev() {
        group.publish(event(feature, (feature % 2 == 0).then_some(1), None));
    }
    group.run_for(MINUTE / 2);
    assert!(is_right(&group));
    assert!(group.world().calls.len() < 4 * FEATURES);
    group.heal();
}

#[test]
fn a_trim_during_a_takeover_ends_the_run_and_the_next_one_plans_anew() {
    let mut group = SimulatedGroup::new(1, 1);
    group.join();
    group
        .world()
        .refusals
        .insert("f0".to_owned(), FaultKind::Rejected);
    group.publish(event(0, Some(0), None));
    group.catch_up();
    group.stop_all();
    group.world().refusals.clear();
    for feature in 1..FEATURES {
        group.publish(event(feature, Some(1), None));
    }
    group.snapshot();

    // The takeover has its plan, and cannot save it until the trim.
    let member = group.join();
    group.run_until("the takeover begins", |group| {
        !group.world().members[member].partitions.is_empty()
    });
    let end = group.now() + MINUTE;
    group.world().members[member].without_writes_until = end;
    group.run_for(PAUSE);
    group.trim();
    assert!(group.world().table.is_empty());
    group.heal();
    assert_eq!(group.world().members[member].runs, 2);
}

#[test]
fn a_group_with_the_offsets_of_a_recreated_topic_gets_all_its_features_and_says_that_it_must_start_over()
 {
    // At the start, the new topic is shorter than the offsets of the group, or longer.
    for published_before in [2, 3 * FEATURES] {
        let (mut group, _) = group_of::<1>();
        group.stop_all();
        group.recreate_topic();
        let mut features = FEATURES..5 * FEATURES;
        for feature in features.by_ref().take(published_before) {
            group.publish(event(feature, Some(1), None));
        }
        let first = group.join();
        group.run_until("the takeover saves", |group| {
            group.world().members[first].saved.len() == 2
        });
        group.kill(first);

        for feature in features {
            group.publish(event(feature, Some(1), None));
        }
        group.join();
        group.catch_up();
        assert_eq!(group.stop_all(), [Some(CopyGap::LostRecords)]);
        for (id, number) in group.expected_table() {
            assert_eq!(group.world().table.get(&id), Some(&number), "{id}");
        }
    }
}

/// Returns a group without members, whose records are old enough for the state to forget a deletion.
fn old_group() -> SimulatedGroup {
    let mut group = SimulatedGroup::new(1, 2);
    group.publishes_old = true;
    group
}

fn run_once(group: &mut SimulatedGroup) {
    group.join();
    group.heal();
    assert_eq!(group.stop_all(), [None]);
    assert!(is_right(group));
}

/// Writes a snapshot, also if the topic has no new record of the feature `f0`.
fn further_snapshot(group: &mut SimulatedGroup) {
    group.publish(event(1, Some(3), None));
    group.snapshot();
}

#[test]
fn a_late_event_brings_a_deleted_feature_back_only_after_a_snapshot_has_dropped_the_deletion() {
    let mut group = old_group();
    group.publish(event(0, Some(0), Some(5)));
    group.publish(event(0, None, None));
    group.snapshot();
    group.publishes_old = false;
    group.join();
    for table in [0, 1] {
        group.publish(event(0, Some(0), Some(3)));
        group.heal();
        assert_eq!(group.world().table.len(), table);
        group.snapshot();
    }
}

#[test]
fn a_handler_behind_the_only_snapshot_loses_a_feature_whose_deletion_that_has_dropped() {
    for is_deletion_read in [true, false] {
        let mut group = old_group();
        group.publish(event(0, Some(0), Some(5)));
        run_once(&mut group);
        group.publish(event(0, None, None));
        if is_deletion_read {
            run_once(&mut group);
            group.publish(event(0, Some(0), Some(3)));
        }
        group.snapshot();
        group.publishes_old = false;
        further_snapshot(&mut group);
        if !is_deletion_read {
            group.publish(event(0, Some(3), None));
        }

        further_snapshot(&mut group);
        group.delete_old_snapshots();
        run_once(&mut group);
        assert!(group.model.has_forgotten && group.world().table.is_empty());
    }
}

#[test]
fn a_move_after_a_kill_ends_right_although_the_uncommitted_records_are_then_trimmed() {
    let mut group = SimulatedGroup::new(1, 1);
    let first = group.join();
    group.catch_up();
    group.publish(event(0, Some(1), None));
    group.run_until("the call ends", |group| !group.world().table.is_empty());
    group.kill(first);
    assert_eq!(group.world().committed_offset(0), 0);

    // The second member resyncs, and dies before the removal that the record now stands for.
    group.move_border(1);
    let second = group.join();
    group.run_until("the removal begins", |group| {
        !group.world().members[second].running_calls.is_empty()
    });
    group.kill(second);
    assert!(!is_right(&group));

    group.snapshot();
    group.delete_old_snapshots();
    group.trim();
    run_once(&mut group);
}
