//! What a flood of failed features costs the other changes, and what it costs after it has healed.

use std::time::Duration;

use geoclaim_common::FaultKind;

use super::{group::SimulatedGroup, model::Event, world::Milestone};
use crate::CopyGap;

/// The partition of the flood. Of two members, the later one gets it.
const PARTITION: i32 = 1;

/// The first features of a flood, and of the healthy changes beside it.
const FIRST_REFUSED: usize = 1_000;
const FIRST_HEALTHY: usize = 100_000;

/// Number of calls that can come between a takeover and a healthy change, with one call at a time.
const MAX_CALLS_BEFORE_CHANGE: usize = 50;

impl SimulatedGroup {
    /// Publishes new features in the partition of the flood, and returns their ids.
    fn publish_new(&mut self, first: usize, count: usize, longitude: u8) -> Vec<String> {
        let features: Vec<_> = (first..)
            .filter(|feature| self.world().partition_of(&format!("f{feature}")) == PARTITION)
            .take(count)
            .collect();
        for feature in &features {
            self.publish(Event {
                feature: *feature,
                longitude: Some(longitude),
                version: None,
            });
        }
        features
            .iter()
            .map(|feature| format!("f{feature}"))
            .collect()
    }

    fn publish_healthy(&mut self, count: usize, longitude: u8) -> Vec<String> {
        // The number of events grows, so no id comes twice.
        self.publish_new(FIRST_HEALTHY * (1 + self.events.len()), count, longitude)
    }

    /// Lets the service refuse a number of features of one partition, until the group has read them.
    pub(super) fn flood(&mut self, count: usize) {
        self.catch_up();
        self.run_for(Duration::from_secs(2));
        for id in self.publish_new(FIRST_REFUSED, count, 0) {
            let mut world = self.world();
            world.refusals.insert(id.clone(), FaultKind::Rejected);
            world.flood.insert(id);
        }
        self.catch_up();
    }

    fn owner_of_flood(&self) -> Option<usize> {
        self.world().owner_of(PARTITION)
    }

    /// Publishes a change when a member gets the partition of the flood, and bounds the calls before it.
    fn check_delay(&mut self, member: usize, act: &str) {
        self.run_until("the takeover begins", |group| {
            group.owner_of_flood() == Some(member)
        });
        let first_call = self.world().calls.len();
        let healthy = self.publish_healthy(1, 0).remove(0);
        self.run_until("the healthy change arrives", |group| {
            group.world().table.contains_key(&healthy)
        });

        let calls = self.world().calls[first_call..].to_vec();
        let before = calls
            .iter()
            .take_while(|call| call.feature != healthy)
            .count();
        self.check(
            before <= MAX_CALLS_BEFORE_CHANGE * self.concurrent_calls,
            &format!("after {act}, {before} calls come before a healthy change"),
        );
    }

    /// Lets the flood change its owner in three ways. The group has two members before and afterwards.
    pub(super) fn check_delay_of_takeovers(&mut self) {
        let leaving = self.owner_of_flood().unwrap();
        let staying = self.running().into_iter().find(|member| *member != leaving);
        self.stop(leaving);
        self.check_delay(staying.unwrap(), "a leave");

        self.stop_all();
        let restarted = self.join();
        self.check_delay(restarted, "a restart");

        let joining = self.join();
        self.check_delay(joining, "a join");
        self.world().milestones.insert(Milestone::DelayBounded);
    }

    /// Kills the owner of the flood after further changes. Returns the calls of the takeovers that follow.
    fn calls_after_kill(&mut self) -> Vec<String> {
        self.publish_healthy(20, 3);
        self.publish_healthy(5, 0);
        self.catch_up();
        let first_call = self.world().calls.len();

        self.kill(self.owner_of_flood().unwrap());
        self.join();
        self.catch_up();
        self.run_for(Duration::from_secs(5));
        let calls = &self.world().calls[first_call..];
        calls.iter().map(|call| call.feature.clone()).collect()
    }

    /// Heals the flood. A kill then costs no call, because the group has committed all records.
    pub(super) fn check_cost_of_kill_after_healing(&mut self) {
        self.world().refusals.clear();
        self.heal();
        let calls = self.calls_after_kill().len();
        self.check(
            calls == 0,
            &format!("after a healed flood, a kill costs {calls} calls"),
        );
        self.world().milestones.insert(Milestone::KillBounded);
    }
}

fn two_members_with_flood(count: usize) -> SimulatedGroup {
    let mut group = SimulatedGroup::new(1, 2);
    group.join();
    group.join();
    group.flood(count);
    group
}

#[test]
fn two_thousand_failed_features_delay_no_change_after_a_leave_a_restart_or_a_join() {
    let mut group = two_members_with_flood(2_000);

    group.check_delay_of_takeovers();

    let letters = group.world().dead_letters.records().len();
    assert_eq!(letters, 2_000);
    group.run_for(Duration::from_secs(10));
    group.stop_all();
    let reports = || group.results.values().map(|result| &result.report);
    assert_eq!(
        reports().map(|report| report.dead_lettered).sum::<u64>(),
        2_000
    );
    assert_eq!(reports().map(|report| report.stale).sum::<u64>(), 0);
}

#[test]
fn a_listed_feature_in_an_outage_blocks_no_other_after_a_restart() {
    let mut group = two_members_with_flood(10);
    group.stop_all();
    let first = group.world().flood.first().cloned().unwrap();
    group.world().refusals = [(first, FaultKind::Unavailable)].into();
    group.publish_healthy(1, 0);

    let member = group.join();
    group.run_for(Duration::from_secs(10));

    assert_eq!(group.world().table.len(), 9 + 1);
    assert_eq!(group.gap_of(member), Some(CopyGap::FailedFeatures));
}

#[test]
fn a_kill_after_four_hundred_healed_failures_costs_no_call() {
    two_members_with_flood(400).check_cost_of_kill_after_healing();
}

#[test]
fn a_kill_after_a_retry_costs_only_the_calls_of_the_features_that_still_fail() {
    let mut group = two_members_with_flood(400);
    let (lasting, kind) = group.world().refusals.pop_first().unwrap();
    group.world().refusals = [(lasting.clone(), kind)].into();
    group.run_until("the others heal", |group| group.world().table.len() == 399);

    let mut calls = group.calls_after_kill();

    calls.dedup();
    assert_eq!(calls, [lasting]);
}
