//! A source with named events. It knows its own table, and nothing of the ordering rule.

use geoclaim_tests::random::Random;
use serde_json::{Value, json};

use crate::support::release::{Line, Release, id};

/// Value of the property `edit` in a late version.
pub const LATE: u64 = 999_999;

const FEATURES: u64 = 40;

/// The events of features with odd numbers have versions. The others have only an id.
pub struct EventSource {
    pub random: Random,
    pub table: Release,
    /// All events that have changed the table.
    pub log: Vec<Value>,
}

impl EventSource {
    pub fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            table: Release::default(),
            log: Vec::new(),
        }
    }

    fn line(&mut self, edit: u64) -> Line {
        Line {
            west: Some([1, 8, 13, 25, 33][self.random.below(5) as usize]),
            edit,
            is_padded: self.random.one_in(8),
        }
    }

    /// Moves or deletes a feature, and returns the event.
    pub fn change(&mut self) -> Value {
        let number = self.random.below(FEATURES) as usize;
        self.change_of(number)
    }

    /// Moves or deletes each feature once.
    pub fn change_all(&mut self) -> Vec<Value> {
        (0..FEATURES as usize)
            .map(|number| self.change_of(number))
            .collect()
    }

    fn change_of(&mut self, number: usize) -> Value {
        let id = id(number);
        let edit = self.log.len() as u64 + 1;
        let line = self.line(edit);
        let line = (!self.random.one_in(5)).then_some(line);
        match line {
            Some(line) => self.table.0.insert(id.clone(), line),
            None => self.table.0.remove(&id),
        };
        let event = json!({
            "id": id,
            "event_id": format!("e{edit}"),
            "version": (number % 2 == 1).then_some(2 * edit),
            "feature": line.map(|it| it.text(&id)),
        });
        self.log.push(event.clone());
        event
    }

    /// Returns an event that changes nothing: a retry, or a version that comes late.
    pub fn noise(&mut self) -> Value {
        let earlier = self.log[self.random.below(self.log.len() as u64) as usize].clone();
        let Some(version) = earlier["version"]
            .as_i64()
            .filter(|_| self.random.one_in(2))
        else {
            return earlier;
        };
        json!({
            "id": earlier["id"],
            "event_id": format!("late{}", self.random.number()),
            "version": version - 1,
            "feature": self.line(LATE).text(earlier["id"].as_str().unwrap()),
        })
    }
}
