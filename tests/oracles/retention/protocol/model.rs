//! State of the model: a store with one key, a log, time, two publishers, the sweep and a consumer.

use stateright::{Model, Property};

use super::{
    CHECKED, CONSUMED, PUBLISHED, RESOLVES, SWEPT,
    publisher::{self, ModelPublisher},
    sweep::{self, ModelSweep},
};

/// Maximum ages and deadlines of the protocol, in ticks.
#[derive(Clone, Copy, Debug)]
pub struct ModelTimes {
    /// Maximum age at which a record can be read.
    pub readable: u8,
    /// The sweep may delete a body that is older than this.
    pub boundary: u8,
    /// A publisher rewrites a body that is older than this before it relies on it.
    pub half: u8,
    /// Maximum time between the publisher's HEAD request and sending the record.
    pub deadline: u8,
    /// Maximum time between the publisher's HEAD request and the append of the record. `None`: no
    /// limit.
    pub network: Option<u8>,
    /// Maximum time between the sweep's HEAD request and the delete.
    pub delete: u8,
    /// Minimum age at which a publisher relies on a body whose delete request may still be in
    /// flight.
    pub settle: u8,
    /// Minimum time between the first and the second cycle of the sweep.
    pub grace: u8,
}

/// Rule of the protocol. A test can remove one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolRule {
    /// A publisher rewrites a body that is older than half the boundary.
    Renewal,
    /// A publisher waits before it relies on a body that has just been written.
    Settle,
    /// The publisher also waits when another publisher has written the body.
    SettleForOthers,
    /// A publisher that exceeded its deadline checks the body again before it sends.
    Deadline,
    /// The sweep deletes a planned body only after the grace period, and after it has read all
    /// references a second time.
    SecondCycle,
    /// The sweep sends a HEAD request right before the delete.
    HeadBeforeDelete,
    /// The sweep does not retry a delete whose answer is lost.
    DeleteOnce,
    /// A publisher checks the body again after a late acknowledgement.
    LookAgain,
}

impl ProtocolRule {
    pub const ALL: [Self; 8] = [
        Self::Renewal,
        Self::Settle,
        Self::SettleForOthers,
        Self::Deadline,
        Self::SecondCycle,
        Self::HeadBeforeDelete,
        Self::DeleteOnce,
        Self::LookAgain,
    ];
}

#[derive(Clone, Debug)]
pub struct Protocol {
    pub times: ModelTimes,
    left_out: Option<ProtocolRule>,
}

impl Protocol {
    /// Returns the protocol with all rules and a limited network delay.
    ///
    /// The network may delay a record until the second cycle of the sweep, but no longer. The first
    /// cycle alone would miss such a record: half + network > boundary.
    pub fn whole() -> Self {
        let times = ModelTimes {
            readable: 3,
            boundary: 5,
            half: 2,
            deadline: 1,
            network: Some(4),
            delete: 1,
            settle: 2,
            grace: 2,
        };
        Self {
            times,
            left_out: None,
        }
    }

    pub fn with_endless_network() -> Self {
        let whole = Self::whole();
        Self {
            times: ModelTimes {
                network: None,
                ..whole.times
            },
            ..whole
        }
    }

    pub fn without(self, rule: ProtocolRule) -> Self {
        Self {
            left_out: Some(rule),
            ..self
        }
    }

    pub fn has(&self, rule: ProtocolRule) -> bool {
        self.left_out != Some(rule)
    }

    /// Returns the highest age that the model counts. Higher ages make no difference.
    fn oldest(&self) -> u8 {
        self.times.boundary + 1
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ModelState {
    /// Age of the body. `None`: the body is not in the store.
    pub body: Option<u8>,
    /// Age of the youngest readable record. All records refer to the same body.
    pub youngest: Option<u8>,
    /// Age of the youngest readable record that was in the log when a publisher last finished a
    /// record.
    pub youngest_checked: Option<u8>,
    pub publishers: [ModelPublisher; 2],
    pub sweep: ModelSweep,
    pub consumer: ModelConsumer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ModelConsumer {
    Idle,
    /// The consumer has read an envelope and not yet fetched the body.
    Holds,
    /// The fetch found no body, although the envelope is still readable.
    Missed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Tick,
    Publish(usize, publisher::PublisherStep),
    Sweep(sweep::SweepStep),
    Read,
    Fetch,
}

impl ModelState {
    fn new(body: Option<u8>) -> Self {
        Self {
            body,
            youngest: None,
            youngest_checked: None,
            publishers: [ModelPublisher::default(); 2],
            sweep: ModelSweep::default(),
            consumer: ModelConsumer::Idle,
        }
    }

    /// Creates or overwrites the body.
    pub fn write(&mut self) {
        self.body = Some(0);
        self.sweep.body_changed();
    }

    fn tick(&mut self, protocol: &Protocol) {
        let oldest = protocol.oldest();
        age(&mut self.body, oldest);
        for record in [&mut self.youngest, &mut self.youngest_checked] {
            age(record, oldest);
            *record = record.filter(|age| *age <= protocol.times.readable);
        }
        for publisher in &mut self.publishers {
            publisher.tick(oldest, protocol);
        }
        self.sweep.tick(&protocol.times);
    }
}

/// Adds one tick to an age, up to `oldest`.
pub fn age(age: &mut Option<u8>, oldest: u8) {
    if let Some(age) = age {
        *age = (*age + 1).min(oldest);
    }
}

impl Model for Protocol {
    type State = ModelState;
    type Action = Action;

    fn init_states(&self) -> Vec<ModelState> {
        std::iter::once(None)
            .chain((0..=self.oldest()).map(Some))
            .map(ModelState::new)
            .collect()
    }

    fn actions(&self, world: &ModelState, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        for (number, publisher) in world.publishers.iter().enumerate() {
            actions.extend(
                publisher
                    .steps(self)
                    .into_iter()
                    .map(|step| Action::Publish(number, step)),
            );
        }
        actions.extend(world.sweep.steps(self).into_iter().map(Action::Sweep));
        match world.consumer {
            ModelConsumer::Idle if world.youngest.is_some() => actions.push(Action::Read),
            ModelConsumer::Holds => actions.push(Action::Fetch),
            _ => {}
        }
    }

    fn next_state(&self, world: &ModelState, action: Action) -> Option<ModelState> {
        let mut next = world.clone();
        match action {
            Action::Tick => next.tick(self),
            Action::Publish(number, step) => publisher::act(&mut next, number, step, self),
            Action::Sweep(step) => sweep::act(&mut next, step, self),
            Action::Read => next.consumer = ModelConsumer::Holds,
            Action::Fetch => {
                let is_missed = world.youngest.is_some() && world.body.is_none();
                next.consumer = if is_missed {
                    ModelConsumer::Missed
                } else {
                    ModelConsumer::Idle
                };
            }
        }
        next.publishers.sort_unstable();
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(CHECKED, |_, world: &ModelState| {
                world.youngest_checked.is_none() || world.body.is_some()
            }),
            Property::sometimes(SWEPT, |_, world: &ModelState| world.sweep.has_deleted),
            Property::sometimes(PUBLISHED, |_, world: &ModelState| world.youngest.is_some()),
        ];
        if self.times.network.is_some() {
            properties.push(Property::always(RESOLVES, |_, world: &ModelState| {
                world.youngest.is_none() || world.body.is_some()
            }));
            properties.push(Property::always(CONSUMED, |_, world: &ModelState| {
                world.consumer != ModelConsumer::Missed
            }));
        }
        properties
    }
}
