//! Model of a publisher: create the body, check it with HEAD, rewrite it or wait if necessary, send
//! the record, check again after a late acknowledgement.

use super::model::{ModelState, Protocol, ProtocolRule, age};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModelPublisher {
    at: PublisherState,
    made: LastWrite,
    /// Whether the record is already in the log and the publisher only checks the body again.
    is_again: bool,
    /// Record in flight, and the time since the publisher saw its body. The record can arrive even
    /// if its publisher is killed.
    wire: Option<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum PublisherState {
    #[default]
    Create,
    Look,
    /// The publisher rewrites the body, which has this age.
    Renew(u8),
    /// The publisher saw the body this many ticks ago.
    Seen(u8),
    /// The record is in flight. The publisher saw the body this many ticks ago.
    Sent(u8),
    /// The record is in the log. The publisher saw the body this many ticks ago.
    Appended(u8),
}

/// Last write of this publisher to the body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum LastWrite {
    #[default]
    Nothing,
    /// The publisher created or rewrote the body this many ticks ago, when no sweep could have
    /// found it older than the boundary.
    Wrote(u8),
    /// The publisher rewrote the body when a sweep could have found it older than the boundary.
    Renewed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PublisherStep {
    /// The create succeeds, and the publisher gets the answer.
    Create,
    /// The create succeeds, but its answer is lost.
    CreateUnanswered,
    Look,
    Renew,
    /// The overwrite succeeds, but its answer is lost. The publisher checks the body.
    RenewUnanswered,
    Send,
    /// The publisher exceeded its deadline and starts again.
    TooLate,
    /// The broker appends the record.
    Append,
    Acknowledge,
    /// The publisher is killed and restarted with the same bytes.
    Crash,
}

impl ModelPublisher {
    pub fn steps(&self, protocol: &Protocol) -> Vec<PublisherStep> {
        let mut steps = match self.at {
            PublisherState::Create if self.wire.is_some() => vec![],
            PublisherState::Create => vec![PublisherStep::Create, PublisherStep::CreateUnanswered],
            PublisherState::Look => vec![PublisherStep::Look],
            PublisherState::Renew(_) => vec![PublisherStep::Renew, PublisherStep::RenewUnanswered],
            PublisherState::Seen(age)
                if age > protocol.times.deadline && protocol.has(ProtocolRule::Deadline) =>
            {
                vec![PublisherStep::TooLate]
            }
            PublisherState::Seen(_) => vec![PublisherStep::Send],
            PublisherState::Sent(_) => vec![],
            PublisherState::Appended(_) => vec![PublisherStep::Acknowledge],
        };
        if self.wire.is_some() {
            steps.push(PublisherStep::Append);
        }
        if self.at != PublisherState::Create {
            steps.push(PublisherStep::Crash);
        }
        steps
    }

    pub fn tick(&mut self, oldest: u8, protocol: &Protocol) {
        age(&mut self.wire, oldest);
        if let LastWrite::Wrote(age) = &mut self.made {
            *age = (*age + 1).min(oldest);
        }
        if let PublisherState::Renew(age)
        | PublisherState::Seen(age)
        | PublisherState::Sent(age)
        | PublisherState::Appended(age) = &mut self.at
        {
            *age = (*age + 1).min(oldest);
        }
        if protocol
            .times
            .network
            .is_some_and(|most| self.wire.is_some_and(|age| age > most))
        {
            self.wire = None;
            // The publisher gets a delivery error and starts again.
            if matches!(self.at, PublisherState::Sent(_)) {
                self.begin();
            }
        }
    }

    fn begin(&mut self) {
        *self = Self {
            wire: self.wire,
            ..Self::default()
        };
    }
}

pub fn act(world: &mut ModelState, number: usize, step: PublisherStep, protocol: &Protocol) {
    let mut publisher = world.publishers[number];
    match step {
        PublisherStep::Create | PublisherStep::CreateUnanswered => {
            let is_created = world.body.is_none();
            if is_created {
                world.write();
            }
            publisher.made = if is_created && step == PublisherStep::Create {
                LastWrite::Wrote(0)
            } else {
                LastWrite::Nothing
            };
            publisher.at = PublisherState::Look;
        }
        PublisherStep::Look => look(world, &mut publisher, protocol),
        PublisherStep::Renew | PublisherStep::RenewUnanswered => {
            let PublisherState::Renew(age) = publisher.at else {
                return;
            };
            world.write();
            let is_young = age <= protocol.times.boundary && step == PublisherStep::Renew;
            publisher.made = if is_young {
                LastWrite::Wrote(0)
            } else {
                LastWrite::Renewed
            };
            publisher.at =
                if protocol.has(ProtocolRule::Settle) || step == PublisherStep::RenewUnanswered {
                    PublisherState::Look
                } else {
                    PublisherState::Seen(0)
                };
        }
        PublisherStep::Send => {
            let PublisherState::Seen(age) = publisher.at else {
                return;
            };
            publisher.wire = Some(age);
            publisher.at = PublisherState::Sent(age);
        }
        PublisherStep::TooLate => publisher.begin(),
        PublisherStep::Append => {
            world.youngest = Some(0);
            publisher.wire = None;
            if let PublisherState::Sent(age) = publisher.at {
                publisher.at = PublisherState::Appended(age);
            }
        }
        PublisherStep::Acknowledge => {
            let PublisherState::Appended(age) = publisher.at else {
                return;
            };
            if age > protocol.times.deadline && protocol.has(ProtocolRule::LookAgain) {
                publisher = ModelPublisher {
                    is_again: true,
                    ..ModelPublisher::default()
                };
            } else {
                done(world, &mut publisher);
            }
        }
        PublisherStep::Crash => publisher.begin(),
    }
    world.publishers[number] = publisher;
}

/// Checks the body with a HEAD request. No other answer proves that the body is there.
fn look(world: &mut ModelState, publisher: &mut ModelPublisher, protocol: &Protocol) {
    let times = &protocol.times;
    let Some(age) = world.body else {
        publisher.at = PublisherState::Create;
        publisher.made = LastWrite::Nothing;
        return;
    };
    let settles = match publisher.made {
        // The write is so recent that no sweep can have found the body old since then.
        LastWrite::Wrote(age) if age <= times.half => false,
        LastWrite::Renewed => protocol.has(ProtocolRule::Settle),
        _ => protocol.has(ProtocolRule::Settle) && protocol.has(ProtocolRule::SettleForOthers),
    };
    if age > times.half && protocol.has(ProtocolRule::Renewal) {
        publisher.at = PublisherState::Renew(age);
    } else if age < times.settle && settles {
        // The publisher waits and then checks again.
    } else if publisher.is_again {
        done(world, publisher);
    } else {
        publisher.at = PublisherState::Seen(0);
    }
}

/// Finishes a record and starts the next one with the same bytes.
fn done(world: &mut ModelState, publisher: &mut ModelPublisher) {
    world.youngest_checked = world.youngest;
    publisher.begin();
}
