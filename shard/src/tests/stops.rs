//! How long a stopped member waits, and what it says at its end.

use std::time::Duration;

use geoclaim_common::{Clock as _, FaultKind, clock::SystemClock, stream::OutgoingRecord};

use super::{group::SimulatedGroup, model::Event, service::SINK_TIMEOUT};
use crate::{CopyGap, Notice};

/// The default of `max.poll.interval.ms`.
const POLL_INTERVAL: Duration = Duration::from_secs(300);

/// Time after which the service makes the write of a request that has got a 502.
const WRITE_DELAY: Duration = Duration::from_secs(26);

fn change_f0(group: &mut SimulatedGroup) {
    group.publish(Event {
        feature: 0,
        longitude: Some(0),
        version: None,
    });
}

/// Returns a group of two members, and the one whose request for `f0` has just got a 502.
fn group_in_doubt() -> (SimulatedGroup, usize) {
    let mut group = SimulatedGroup::new(1, 2);
    group.world().longest_call = POLL_INTERVAL;
    group.join();
    group.join();
    group.catch_up();

    group
        .world()
        .bad_gateways
        .insert("f0".to_owned(), WRITE_DELAY);
    change_f0(&mut group);
    group.run_until("the request is in doubt", |group| {
        !group.world().pending_writes.is_empty()
    });
    let member = group.world().pending_writes[0].member;
    (group, member)
}

/// Stops a member, and returns how long it takes to end.
fn stop(group: &mut SimulatedGroup, member: usize) -> Duration {
    let stopped = group.now();
    group.stop(member);
    group.run_until("the member ends", |group| {
        group.results.contains_key(&member)
    });
    group.now() - stopped
}

#[test]
fn a_stop_keeps_its_partition_until_the_write_after_a_502_has_come() {
    let (mut group, member) = group_in_doubt();
    group.run_until("the repeat succeeds", |group| {
        !group.world().table.is_empty()
    });
    change_f0(&mut group);

    group.join();
    let time = stop(&mut group, member);

    assert!((WRITE_DELAY..SINK_TIMEOUT + Duration::from_secs(5)).contains(&time));
    group.results[&member].check().unwrap();
    group.heal();
    let event_ids: Vec<_> = group
        .world()
        .calls
        .iter()
        .map(|call| call.event_id.clone())
        .collect();
    assert_eq!(event_ids, ["0", "1"]);
}

#[test]
fn a_stop_repeats_no_request_that_is_in_doubt() {
    let (mut group, member) = group_in_doubt();
    group
        .world()
        .refusals
        .insert("f0".to_owned(), FaultKind::Unavailable);
    group.stop(member);
    group.run_for(Duration::from_secs(1));
    let calls = group.world().calls.len();

    group.run_for(WRITE_DELAY);

    assert_eq!(group.world().calls.len(), calls);
    group.world().refusals.clear();
    group.heal();
    group.results[&member].check().unwrap();
}

/// Returns a group whose only member has a refused change, with that member.
fn group_with_failure() -> (SimulatedGroup, usize) {
    let mut group = SimulatedGroup::new(1, 1);
    let member = group.join();
    group
        .world()
        .refusals
        .insert("f0".to_owned(), FaultKind::Rejected);
    change_f0(&mut group);
    group.run_until("the member reports its failure", |group| {
        group.gap_of(member) == Some(CopyGap::FailedFeatures)
    });
    group.world().refusals.clear();
    (group, member)
}

#[test]
fn a_member_whose_failure_has_healed_ends_complete() {
    let (mut group, member) = group_with_failure();
    group.heal();

    stop(&mut group, member);

    let result = &group.results[&member];
    assert_eq!(result.report.dead_lettered, 1);
    result.check().unwrap();
}

#[test]
fn the_end_of_a_gap_is_a_warning_like_its_beginning() {
    let (mut group, member) = group_with_failure();
    group.heal();

    stop(&mut group, member);

    let notices = &group.results[&member].notices;
    assert_eq!(notices.last(), Some(&Notice::GapClosed));
    assert!(notices.iter().all(Notice::is_warning), "{notices:?}");
}

#[test]
fn an_unreadable_record_still_counts_after_a_failure_has_healed() {
    let (mut group, member) = group_with_failure();
    group.heal();
    let unreadable = OutgoingRecord {
        key: Some("f0".into()),
        value: Some("no envelope".into()),
        headers: Vec::new(),
    };
    group.world().append(unreadable, SystemClock.now());
    group.catch_up();

    stop(&mut group, member);

    let result = &group.results[&member];
    assert_eq!((result.report.dead_lettered, result.gap), (2, None));
    assert!(
        result
            .check()
            .unwrap_err()
            .to_string()
            .contains("dead-lettered")
    );
}
