//! Seeded histories of a group with two members. `tests/long/histories` runs more of them.

use std::{collections::BTreeSet, ops::Range};

use geoclaim_tests::binary::RunningProcess;
use serde_json::Value;

use super::{
    service::IngestService,
    source::{EventSource, LATE},
};
use crate::support::{
    Components,
    release::{Strip, WEST},
    seeds,
    site::wait_until,
};

const STRIPS: [Strip; 4] = [WEST, (7, 20), (0, 30), (20, 40)];

#[derive(Clone, Copy, Debug)]
enum Incident {
    /// A member stops, the other takes over, and the first returns.
    Restart,
    Kill,
    /// The members get other areas, one after the other.
    Move,
    /// Both are killed, and start with other areas.
    MoveAfterKill,
    /// A member is killed while its takeover delivers a move. The border may then move again.
    KillInTakeover,
    /// A member stands still beyond its session timeout while the features change, and then continues.
    Freeze,
    /// The same, while the border moves.
    MoveWhileFrozen,
    /// Another group fails at each stored body, and redrives its dead letters later.
    Redrive,
    /// The snapshot of the running members is deleted.
    Sweep,
    /// While both are away, the topic deletes some or all of their unread records.
    Trim,
    /// After a stop or a kill, a tool skips some or all of the unread records.
    ResetForward,
    /// The table is emptied, and the offsets are deleted, or reset to the start of a trimmed topic.
    Refill,
    /// The table and its offsets come back from a backup. The border may have moved since.
    Restore,
    /// The topic gets a partition under a running feed. The group may be away meanwhile.
    AddPartition,
    /// The group goes on with the topic of a router, and then follows the remedy.
    ChangeTopic,
}

struct GroupHistory {
    service: IngestService,
    source: EventSource,
    members: Vec<RunningProcess>,
    strip: Strip,
}

impl GroupHistory {
    fn publish(&mut self) {
        let mut events = Vec::new();
        for _ in 0..20 {
            events.push(self.source.change());
            events.push(self.source.noise());
        }
        self.service.publish(&events);
    }

    fn choose_other_strip(&mut self) {
        let others = Vec::from_iter(STRIPS.into_iter().filter(|it| *it != self.strip));
        self.strip = others[self.source.random.below(3) as usize];
    }

    fn start_both(&mut self) {
        for member in 0..2 {
            self.service.select(member, self.strip);
            self.members.push(self.service.member(member, ""));
        }
    }

    fn stop(&mut self, member: usize, signal: &str) {
        self.members[member].signal(signal);
        let run = self.members[member].wait();
        assert!(run.code() <= 0, "{}", run.stderr);
    }

    fn stop_both(&mut self, signal: &str) {
        self.stop(0, signal);
        self.stop(1, signal);
        self.members.clear();
    }

    fn kill_in_takeover(&mut self, member: usize) {
        let before = self.strip;
        self.choose_other_strip();
        let after = std::mem::replace(&mut self.strip, before);
        while self.features_moved(after) < 2 {
            self.publish();
        }
        // The group has no unread record, so each further change comes from the takeover.
        self.check();
        self.stop_both("TERM");
        let moved = self.features_moved(after);
        let delivered = 1 + self.source.random.below(moved - 1);
        self.strip = after;
        self.service.select(member, after);
        self.members
            .push(self.service.hanging_member(member, delivered));
        self.stop(0, "KILL");
        self.members.clear();
        match self.source.random.below(3) {
            0 => self.strip = before,
            1 => self.choose_other_strip(),
            _ => {}
        }
        self.start_both();
        self.check();
    }

    /// Kills a new group that has a part of the state. Then all features change, and their snapshot goes.
    async fn kill_in_first_delivery(&mut self) {
        while self.source.table.west().len() < 10 {
            self.service.publish(&self.source.change_all());
        }
        self.service.sweep_snapshots().await;
        self.service.select(0, self.strip);
        self.members.push(self.service.hanging_member(0, 9));
        self.stop(0, "KILL");
        self.members.clear();
        let table = BTreeSet::from_iter(self.service.rows());
        let state = BTreeSet::from_iter(self.source.table.west());
        assert!(table.len() == 9 && table.is_subset(&state), "{table:?}");
        self.service.publish(&self.source.change_all());
        self.service.sweep_snapshots().await;
        if self.source.random.one_in(2) {
            self.service.site.expire();
        }
        if self.source.random.one_in(2) {
            self.choose_other_strip();
        }
    }

    /// Returns the number of features that enter or leave with another strip.
    fn features_moved(&self, other: Strip) -> u64 {
        let ids = |strip| BTreeSet::from_iter(self.source.table.rows(strip, false).into_keys());
        (&ids(self.strip) ^ &ids(other)).len() as u64
    }

    /// The manual allows a member that was cut off to overwrite a later change of its successor. So
    /// the member is idle when it freezes, and `meanwhile` may change each feature only once.
    fn freeze(&mut self, member: usize, meanwhile: fn(&mut Self)) {
        self.service.wait_for_members(2);
        self.publish();
        self.check();
        self.members[member].signal("STOP");
        meanwhile(self);
        self.service.wait_for_members(1);
        self.check();
        self.members[member].signal("CONT");
        self.service.wait_for_members(2);
        self.check();
    }

    /// Stops or kills two working members.
    /// Returns the signal that has ended the members.
    fn interrupt(&mut self) -> &'static str {
        self.service.wait_for_members(2);
        let signal = ["TERM", "TERM", "KILL"][self.source.random.below(3) as usize];
        self.stop_both(signal);
        signal
    }

    fn reset_to(&mut self, offset_in: fn(&Range<i64>) -> i64) {
        let mut offsets = self.service.offsets();
        let extent = self.service.site.extent();
        for (id, offset) in &mut offsets {
            offset.next = offset_in(&extent[id]);
        }
        self.service
            .set_offsets(&offsets, self.source.random.one_in(2));
    }

    async fn refill(&mut self) {
        self.interrupt();
        self.service.publish(&self.source.change_all());
        let ends = self.service.site.ends();
        self.service.sweep_snapshots().await;
        self.service.site.trim(&ends);
        self.service.restore(b"");
        if self.source.random.one_in(3) {
            self.service.site.delete_group(&self.service.group);
        } else {
            self.reset_to(|log| log.start);
        }
        self.start_both();
    }

    fn restore(&mut self) {
        self.check();
        let offsets = self.service.offsets();
        let table = std::fs::read(self.service.site.path("table")).unwrap();
        let moves = !self.source.random.one_in(3);
        if moves {
            self.choose_other_strip();
            self.service.select(0, self.strip);
            self.service.select(1, self.strip);
        }
        self.publish();
        self.check();
        // As the runbook says: after a kill right after a move, the labels of the backup can hide the restore.
        let must_drop_labels = self.interrupt() == "KILL" && moves;
        let copies_labels = self.source.random.one_in(2) && !must_drop_labels;
        self.service.restore(&table);
        self.service.set_offsets(&offsets, copies_labels);
        self.start_both();
    }

    fn add_partition(&mut self) {
        self.service.wait_for_members(2);
        let before = self.service.resyncs();
        let is_away = self.source.random.one_in(2);
        if is_away {
            self.interrupt();
        }
        let mut feed = self.service.source(&[self.source.change()]);
        feed.wait_until("the feed runs", || !feed.stdout().is_empty());
        self.service.site.add_partitions(1);
        for event in self.source.change_all() {
            feed.write(format!("{event}\n").as_bytes());
        }
        feed.close_input();
        assert_eq!(feed.wait().code(), 0);
        self.service.publish(&self.source.change_all());
        if is_away {
            self.start_both();
        }
        // The next incident may freeze a member, which must be idle then.
        wait_until("each partition has resynced", || {
            std::thread::sleep(std::time::Duration::from_millis(500));
            let now = self.service.resyncs();
            now.iter().all(|(id, it)| it > before.get(id).unwrap_or(&0))
        });
        self.check();
    }

    fn change_topic(&mut self) {
        self.stop_both("TERM");
        let regional = self.service.route();
        let run = self.service.run_on(regional);
        assert_eq!(run.code(), 1, "{}", run.stderr);
        let remedy = "begin anew, with a new group and without the features that you have";
        assert!(run.stderr.contains(remedy), "{}", run.stderr);
        self.service.begin_anew();
        self.start_both();
    }

    async fn suffer(&mut self, incident: Incident) {
        let member = self.source.random.below(2) as usize;
        self.publish();
        match incident {
            Incident::Restart | Incident::Kill => {
                self.stop(
                    member,
                    if matches!(incident, Incident::Kill) {
                        "KILL"
                    } else {
                        "TERM"
                    },
                );
                self.publish();
                self.check();
                self.members[member] = self.service.member(member, "");
            }
            Incident::Move => {
                self.choose_other_strip();
                self.service.select(member, self.strip);
                self.publish();
                self.service.select(1 - member, self.strip);
            }
            Incident::MoveAfterKill => {
                self.stop_both("KILL");
                self.choose_other_strip();
                self.start_both();
            }
            Incident::KillInTakeover => self.kill_in_takeover(member),
            Incident::Freeze => self.freeze(member, |history| {
                history.service.publish(&history.source.change_all());
            }),
            Incident::MoveWhileFrozen => self.freeze(member, |history| {
                history.choose_other_strip();
                history.service.select(0, history.strip);
                history.service.select(1, history.strip);
            }),
            Incident::Redrive => {
                let group = self.service.site.data.topic_name();
                let other = format!(
                    "consume -e --aoi=0,0,40,2 --sink stdout: --max-body 1KiB --group {group}-other"
                );
                self.service.site.run(1, &other, "");
                self.publish();
                self.service.site.run(0, "redrive --send", "");
            }
            Incident::Sweep => self.service.sweep_snapshots().await,
            Incident::ResetForward => {
                self.interrupt();
                self.publish();
                self.reset_to(|log| log.end);
                if self.source.random.one_in(2) {
                    self.publish();
                }
                self.start_both();
            }
            Incident::Refill => self.refill().await,
            Incident::Restore => self.restore(),
            Incident::AddPartition => self.add_partition(),
            Incident::ChangeTopic => self.change_topic(),
            Incident::Trim => {
                self.stop_both("TERM");
                self.publish();
                let ends = self.service.site.ends();
                if self.source.random.one_in(2) {
                    self.publish();
                }
                self.service.sweep_snapshots().await;
                self.service.site.trim(&ends);
                self.start_both();
            }
        }
        self.publish();
        self.check();
    }

    fn check(&self) {
        self.service.wait_for_commits();
        let is_late = |it: &Value| it["properties"]["edit"] == LATE;
        assert_eq!(self.service.changes().into_iter().find(is_late), None);
        // A move changes no offset.
        let expected = self.source.table.rows(self.strip, false);
        wait_until("the table equals the source", || {
            self.service.rows() == expected
        });
    }
}

impl Drop for GroupHistory {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let table = BTreeSet::from_iter(self.service.rows());
            let source = BTreeSet::from_iter(self.source.table.rows(self.strip, false));
            println!(
                "wrong: {:?}\nmissing: {:?}",
                &table - &source,
                &source - &table
            );
            self.members
                .iter()
                .for_each(|it| println!("{}", it.stderr()));
        }
    }
}

/// Runs histories with each incident once, in a random order. The two with a frozen member take turns.
/// With the default seed, the handlers share the acts of an operator among them.
async fn assert_ends_right(handler: &'static str, variant: usize) {
    use Incident::*;
    let Some(real) = Components::get() else {
        return;
    };
    for seed in seeds(1) {
        let mut history = GroupHistory {
            service: IngestService::new(&real, handler, &format!("handler-{handler}-{seed}")),
            source: EventSource::new((4 * seed + variant) as u64),
            members: Vec::new(),
            strip: WEST,
        };
        history.publish();
        if handler == "concurrent" {
            history.kill_in_first_delivery().await;
        }
        history.start_both();
        history.check();
        let freeze = [Freeze, MoveWhileFrozen][(seed + variant) % 2];
        let mut incidents = vec![
            Restart,
            Kill,
            Move,
            MoveAfterKill,
            KillInTakeover,
            freeze,
            Redrive,
            Sweep,
            Trim,
        ];
        let acts = [ResetForward, Refill, Restore, AddPartition, ChangeTopic];
        if seed == 0 {
            incidents.extend(acts.into_iter().skip(variant % 4).step_by(4));
        } else {
            incidents.extend(acts);
        }
        incidents.sort_by_cached_key(|_| history.source.random.number());
        for incident in incidents {
            println!("{handler}, seed {seed}: {incident:?}");
            history.suffer(incident).await;
        }
        history.stop_both("TERM");
        let last = history.service.member(0, "--until-end").wait();
        assert_eq!(last.code(), 0, "{}", last.stderr);
        assert_eq!(
            history.service.rows(),
            history.source.table.rows(history.strip, false)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closure_ends_equal_to_the_source() {
    assert_ends_right("closure", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_calls_from_the_state_end_equal_to_the_source() {
    assert_ends_right("concurrent", 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_with_only_apply_ends_equal_to_the_source() {
    assert_ends_right("sink", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_side_effect_ends_equal_to_the_source() {
    assert_ends_right("effect", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standard_output_ends_equal_to_the_source() {
    assert_ends_right("lines", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_redelivers_after_ten_kills_causes_each_side_effect_once() {
    let Some(real) = Components::get() else {
        return;
    };
    let service = IngestService::new(&real, "effect", "handler-redelivery");
    let mut source = EventSource::new(7);
    // An event has an effect if the area has its feature before or after it.
    let mut expected = Vec::new();
    for _ in 0..450 {
        let before = source.table.west();
        let event = source.change();
        if source.table.west() != before {
            expected.push(event);
        }
    }
    service.publish(&source.log[..100]);
    service.select(0, WEST);
    let mut member = service.member(0, "");
    let mut durable = 100;
    for kill in 1..=10 {
        // The source dies with up to 20 events in flight.
        let running = service.source(&source.log[durable - 100..durable + 50]);
        durable += 30;
        let last = source.log[durable - 1]["event_id"].to_string();
        running.wait_until("30 new events are durable", || {
            running.stdout().contains(&last)
        });
        running.signal("KILL");
        if kill % 4 == 0 {
            member.signal("KILL");
            member = service.member(0, "");
            service.wait_for_commits();
        }
    }
    service.publish(&source.log[durable - 100..]);
    service.wait_for_commits();
    let by_feature = |mut events: Vec<Value>| {
        events.sort_by_key(|it| it["id"].to_string());
        Vec::from_iter(events.iter().map(|it| it["event_id"].to_string()))
    };
    assert!(expected.iter().any(|it| it["feature"].is_null()));
    assert_eq!(by_feature(service.changes()), by_feature(expected));
    assert_eq!(service.rows(), source.table.west());
}
