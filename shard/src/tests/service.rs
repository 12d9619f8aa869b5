//! The handler of the simulated members: it upserts and deletes in one table, at the end of each call.

use std::time::Duration;

use geoclaim_common::Fault;
use geoclaim_consumer::sink::CallEnd;

use super::world::{Call, Client, LONGEST_CALL, PendingWrite};
use crate::{FeatureChange, RegionEvent};

/// The default of `--sink-timeout`.
pub(super) const SINK_TIMEOUT: Duration = Duration::from_secs(30);

/// Time of a call for a feature of a flood, and until a 502.
const QUICK_CALL: Duration = Duration::from_millis(20);

/// Counts a call as running until it is dropped.
struct RunningCall<'a>(&'a Client, String);

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        self.0.with_facts(|facts| {
            facts.running_calls.remove(&self.1);
            facts.running_retries.remove(&self.1);
        });
    }
}

fn number_of(event_id: &str) -> Option<usize> {
    event_id.split('@').next()?.parse().ok()
}

impl Call {
    /// Returns the number of the event; `None` for the removal of a feature that the state has forgotten.
    pub(super) fn number(&self) -> Option<usize> {
        number_of(&self.event_id)
    }
}

impl Client {
    /// Returns whether a call repeats a refused one, although neither a record nor a takeover asks for it.
    fn is_retry(&self, feature: &str) -> bool {
        let status = self.with_facts(|facts| facts.status.clone());
        let run = status.and_then(|status| status.ordered_run());
        let has_taken_over = run.is_some_and(|run| !run.is_busy());

        let world = self.world();
        let partition = world.partition_of(feature);
        let log = world.logs[partition as usize].offsets();
        let mut calls = world.calls.iter();
        has_taken_over
            && world.committed_offset(partition) == log.end
            && calls
                .rfind(|call| call.feature == feature)
                .is_some_and(|call| !call.is_accepted)
    }

    /// Answers with 502, as a proxy does, while the service makes its write after some time.
    async fn leave_in_doubt(&self, write: PendingWrite) -> Fault {
        let status = self.with_facts(|facts| facts.status.clone().unwrap());
        let run = status.ordered_run().unwrap();
        let calls = run.calls().unwrap();
        calls.add_doubt(&write.feature, CallEnd::after(SINK_TIMEOUT));
        self.note(format_args!("gets a 502 for {}", write.feature));
        self.world().pending_writes.push(write);

        tokio::time::sleep(QUICK_CALL).await;
        Fault::unavailable("the service answers 502")
    }

    pub(super) async fn handle(self, event: RegionEvent) -> Result<(), Fault> {
        let feature = event.feature.id;
        let partition = self.world().partition_of(&feature);
        let is_fenced = self.with_facts(|facts| {
            facts.partitions.contains(&partition) && facts.saved.contains(&partition)
        });
        let has_capacity = self.with_facts(|facts| {
            facts.running_calls.insert(feature.clone())
                && facts.running_calls.len() <= facts.allowed_calls
        });
        let _running = RunningCall(&self, feature.clone());
        if !has_capacity {
            self.violate(format_args!(
                "has two calls for {feature}, or more calls than allowed"
            ));
        }
        if !is_fenced {
            self.violate(format_args!(
                "calls for {feature} without the checkpoint of partition {partition}"
            ));
        }

        let is_upsert = event.feature.change == FeatureChange::Upsert;
        let write_delay = self.world().bad_gateways.remove(&feature);
        if let Some(delay) = write_delay {
            let write = PendingWrite {
                member: self.member,
                due: self.world().now + delay,
                feature,
                upsert: number_of(&event.event_id).filter(|_| is_upsert),
            };
            return Err(self.leave_in_doubt(write).await);
        }

        let is_quick = self.world().flood.contains(&feature);
        let is_retry = !is_quick && self.is_retry(&feature);
        if is_retry {
            self.with_facts(|facts| facts.running_retries.insert(feature.clone()));
        }
        if self.world().hanging.contains(&feature) {
            return std::future::pending().await;
        }
        let is_held = || {
            let world = self.world();
            world.held.contains(&feature) || (is_retry && world.holds_retries)
        };
        while is_held() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }

        let mut random = self.draw(&feature);
        let fate = if self.is_flaky() && !is_quick {
            random.u8(..60)
        } else {
            u8::MAX
        };
        let duration = match fate {
            0 => 2 * LONGEST_CALL,
            _ if is_quick => QUICK_CALL,
            _ => Duration::from_millis(random.u64(20..400)),
        };
        tokio::time::sleep(duration).await;

        let mut world = self.world();
        let refusal = world.refusals.get(&feature).copied();
        let call = Call {
            at: world.now,
            event_id: event.event_id,
            is_upsert,
            is_accepted: refusal.is_none(),
            was_held: world.table.contains_key(&feature),
            feature,
        };
        let is_late = world.note_lateness(self.member, &call.feature);
        world.note(format_args!(
            "member {} {} {} by event {}{}{}",
            self.member,
            if call.is_upsert { "upserts" } else { "removes" },
            call.feature,
            // The rest of the id is random.
            call.event_id
                .get(..12)
                .unwrap_or(&call.event_id)
                .split("@late")
                .next()
                .unwrap(),
            if is_late { ", late" } else { "" },
            if call.is_accepted { "" } else { ", refused" },
        ));
        world.calls.push(call.clone());

        if let Some(kind) = refusal {
            return Err(Fault::new(kind, "the service refuses the feature"));
        }
        let is_known = !world.known_ids.insert(call.event_id.clone());
        if is_known && world.skips_known_ids {
            return Ok(());
        }
        if call.is_upsert {
            world
                .table
                .insert(call.feature.clone(), call.number().unwrap());
        } else {
            world.table.remove(&call.feature);
        }
        if fate == 1 {
            return Err(Fault::unavailable("the answer of the service is lost"));
        }
        Ok(())
    }
}
