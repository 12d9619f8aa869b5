//! What the unfinished events of a consumer wait for.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// What an event waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    Sink,
    Body,
    DeadLetter,
}

/// The events whose work has begun. Each has a number, which gives the order of their starts.
#[derive(Debug, Default)]
pub(crate) struct EventWaits(Mutex<WaitList>);

#[derive(Debug, Default)]
struct WaitList {
    last_number: u64,
    features: BTreeMap<u64, (String, Awaited)>,
}

impl EventWaits {
    /// Adds an event of a feature. Returns its number, which is never 0.
    pub(crate) fn begin(&self, feature_id: String) -> u64 {
        let list = &mut *self.0.lock();
        list.last_number += 1;
        list.features
            .insert(list.last_number, (feature_id, Awaited::Sink));
        list.last_number
    }

    pub(crate) fn change(&self, number: u64, awaited: Awaited) {
        if let Some((_, current)) = self.0.lock().features.get_mut(&number) {
            *current = awaited;
        }
    }

    pub(crate) fn end(&self, number: u64) {
        self.0.lock().features.remove(&number);
    }

    /// Returns the number of the first unfinished event, with its feature and what it waits for.
    /// Without one, returns the number that the next event gets.
    pub(crate) fn first(&self) -> (u64, Option<(String, Awaited)>) {
        let list = self.0.lock();
        match list.features.first_key_value() {
            Some((number, wait)) => (*number, Some(wait.clone())),
            None => (list.last_number + 1, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_stays_the_first_while_later_ones_pass_it() {
        let waits = EventWaits::default();
        let rhine = waits.begin("rhine".into());
        waits.change(rhine, Awaited::Body);
        waits.end(waits.begin("elbe".into()));
        assert_eq!(
            waits.first(),
            (rhine, Some(("rhine".into(), Awaited::Body)))
        );

        waits.end(rhine);
        waits.change(rhine, Awaited::Sink);
        assert_eq!(waits.first(), (3, None));
    }
}
