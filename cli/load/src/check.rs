//! Compares the sink with what was sent: lost, doubled and wrong events, each by name.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt,
};

use geoclaim_common::Fault;
use geoclaim_consumer::{
    ledger::{LedgerReader, WriteLog},
    stored_features::FeatureReader,
};

use crate::sent::EventTables;

/// Number of features or events that are read in one query.
const PAGE: u32 = 1_000;

/// File or database that is checked, with the copies that it has.
#[derive(Debug)]
pub struct CheckedSink {
    /// Log of the writes of all these copies.
    pub writes: Box<dyn WriteLog>,
    /// The copies.
    pub copies: Vec<CheckedCopy>,
}

/// The features of one consumer in a sink.
#[derive(Debug)]
pub struct CheckedCopy {
    /// Name of the consumer.
    pub consumer: String,
    /// Its features.
    pub features: Box<dyn FeatureReader>,
}

/// Difference between the sink and what was sent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// The broker has acknowledged the event, and the sink has not recorded it.
    Lost {
        /// Id of the feature.
        feature_id: String,
        /// Id of the event.
        event_id: String,
    },
    /// The sink has written the feature more than once for the event.
    Doubled {
        /// Id of the event.
        event_id: String,
        /// Number of writes.
        writes: u64,
    },
    /// The sink has another state of the feature than the last one.
    WrongState {
        /// Id of the feature.
        feature_id: String,
        /// What the sink should have.
        expected: String,
        /// What the sink has.
        found: String,
    },
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost {
                feature_id,
                event_id,
            } => {
                write!(f, "lost: event {event_id} of feature {feature_id}")
            }
            Self::Doubled { event_id, writes } => {
                write!(f, "doubled: event {event_id} was written {writes} times")
            }
            Self::WrongState {
                feature_id,
                expected,
                found,
            } => {
                write!(
                    f,
                    "wrong: feature {feature_id} has {found} instead of {expected}"
                )
            }
        }
    }
}

/// Finds all differences in some sinks, which have the areas together. With the ledger of a
/// `fleet`, each copy must have the events and features of its own region.
///
/// # Errors
/// Returns an error if the sink cannot be read.
pub(crate) async fn check(
    events: &EventTables,
    prefix: &str,
    sinks: &[CheckedSink],
    fleet: Option<&dyn LedgerReader>,
) -> Result<Vec<Difference>, Fault> {
    let incomplete = match fleet {
        Some(ledger) => missed_by_a_region(events, ledger).await?,
        None => HashSet::new(),
    };
    let mut differences: Vec<Difference> = lost(events, prefix, &incomplete).collect();

    let mut repeated: Vec<(String, u64)> = Vec::new();
    for sink in sinks {
        for copy in &sink.copies {
            repeated.extend(sink.writes.repeated(&copy.consumer).await?);
            let held = read(copy.features.as_ref(), prefix).await?;
            let region = fleet.is_some().then_some(&*copy.consumer);
            differences.extend(wrong(events, prefix, &held, region));
        }
    }
    for (event_id, writes) in repeated {
        if events.sent.contains_key(&event_id) {
            differences.push(Difference::Doubled { event_id, writes });
        }
    }

    differences.sort();
    Ok(differences)
}

/// Returns the events that one of the regions which they meet has not recorded.
async fn missed_by_a_region(
    events: &EventTables,
    ledger: &dyn LedgerReader,
) -> Result<HashSet<String>, Fault> {
    let mut missed = HashSet::new();
    let sent_ids: Vec<_> = events.sent.keys().cloned().collect();
    for ids in sent_ids.chunks(PAGE as usize) {
        let entries = ledger.events("", ids).await?;
        let recorded: HashSet<(&str, &str)> = entries
            .iter()
            .map(|entry| (&*entry.event_id, &*entry.consumer))
            .collect();
        for id in ids {
            let mut regions = events.sent[id].planned.regions.iter();
            if !regions.all(|region| recorded.contains(&(id.as_str(), &**region))) {
                missed.insert(id.clone());
            }
        }
    }
    Ok(missed)
}

fn lost(
    events: &EventTables,
    prefix: &str,
    incomplete: &HashSet<String>,
) -> impl Iterator<Item = Difference> {
    events
        .sent
        .iter()
        .filter(move |(id, event)| {
            event.is_expected() && (event.recorded.is_none() || incomplete.contains(*id))
        })
        .map(move |(event_id, event)| Difference::Lost {
            feature_id: format!("{prefix}-{}", event.feature),
            event_id: event_id.clone(),
        })
}

/// Reads the versions of the features of this test.
async fn read(
    features: &dyn FeatureReader,
    prefix: &str,
) -> Result<HashMap<u32, Option<i64>>, Fault> {
    // "-" is the first character after the prefix, and "." follows it in the byte order.
    let mut after = format!("{prefix}-");
    let end = format!("{prefix}.");
    let mut held = HashMap::new();

    loop {
        let page = features.after(Some(&after), PAGE).await?;
        let Some(last) = page.last() else {
            return Ok(held);
        };
        after.clone_from(&last.feature_id);

        for feature in page
            .iter()
            .filter(|feature| feature.feature_id < end && !feature.has_left)
        {
            if let Some(Ok(number)) = feature.feature_id.rsplit('-').next().map(str::parse) {
                held.insert(number, feature.version);
            }
        }
        if after >= end {
            return Ok(held);
        }
    }
}

/// One version of a feature that was sent.
struct SentVersion {
    /// Whether it puts the feature into the sink.
    is_held: bool,
    is_acknowledged: bool,
}

/// Returns the features whose state in the sink is wrong. The sink must have the state after the
/// last acknowledged event, or after a later event that the broker has not acknowledged.
fn wrong<'a>(
    events: &'a EventTables,
    prefix: &'a str,
    held: &'a HashMap<u32, Option<i64>>,
    region: Option<&'a str>,
) -> impl Iterator<Item = Difference> + 'a {
    let mut features: HashMap<u32, BTreeMap<u32, SentVersion>> = HashMap::new();
    for event in events.sent.values() {
        let versions = features.entry(event.feature).or_default();
        let sent = versions.entry(event.version).or_insert(SentVersion {
            is_held: event.is_in(region),
            is_acknowledged: false,
        });
        sent.is_acknowledged |= event.is_acknowledged;
    }

    features.into_iter().filter_map(move |(feature, versions)| {
        let mut possible = Vec::new();
        for (version, sent) in versions.iter().rev() {
            possible.push(sent.is_held.then_some(i64::from(*version)));
            if sent.is_acknowledged {
                break;
            }
        }

        let is_certain = versions.values().any(|sent| sent.is_acknowledged);
        let found = held.get(&feature).copied().flatten();
        if possible.contains(&found) || (!is_certain && found.is_none()) {
            return None;
        }

        let place = region.map(|name| format!(" in region {name}"));
        Some(Difference::WrongState {
            feature_id: format!("{prefix}-{feature}"),
            expected: described(*possible.last()?),
            found: described(found) + &place.unwrap_or_default(),
        })
    })
}

fn described(version: Option<i64>) -> String {
    match version {
        Some(version) => format!("version {version}"),
        None => "no state".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_common::Timestamp;

    use super::*;
    use crate::sent::{ExpectedState, PlannedEvent, SentEvents};

    /// Sends events of one feature, each with its expected state and whether it is acknowledged.
    /// The versions count from 1.
    fn differences(sent: &[(ExpectedState, bool)], found: Option<i64>) -> Vec<String> {
        let events = SentEvents::default();
        for (version, (expected, is_acknowledged)) in (1..).zip(sent) {
            let due = Timestamp::from_millis(0);
            events.plan(
                7,
                version,
                PlannedEvent {
                    due,
                    expected: *expected,
                    bytes: 0,
                    regions: Vec::new(),
                },
            );
            events.mark_sent(&version.to_string(), 7, version);
            if *is_acknowledged {
                events.mark_acknowledged(&version.to_string());
            }
        }

        let held = found
            .map(|version| (7, Some(version)))
            .into_iter()
            .collect();
        let tables = events.tables();
        wrong(&tables, "t", &held, None)
            .map(|difference| difference.to_string())
            .collect()
    }

    #[test]
    fn the_last_acknowledged_state_or_a_later_one_is_right() {
        use ExpectedState::{Absent, Held};
        let none: [&str; 0] = [];
        assert_eq!(differences(&[(Held, true), (Held, true)], Some(2)), none);
        assert_eq!(differences(&[(Held, true), (Absent, true)], None), none);
        assert_eq!(
            differences(&[(Held, true), (Held, true)], Some(1)),
            ["wrong: feature t-7 has version 1 instead of version 2"]
        );
        assert_eq!(
            differences(&[(Held, true), (Absent, true)], Some(1)),
            ["wrong: feature t-7 has version 1 instead of no state"]
        );
        assert_eq!(
            differences(&[(Held, true)], None),
            ["wrong: feature t-7 has no state instead of version 1"]
        );
        // The broker may have the record of an event that it did not acknowledge.
        assert_eq!(differences(&[(Held, true), (Held, false)], Some(1)), none);
        assert_eq!(differences(&[(Held, true), (Held, false)], Some(2)), none);
        assert_eq!(differences(&[(Held, false)], None), none);
    }
}
