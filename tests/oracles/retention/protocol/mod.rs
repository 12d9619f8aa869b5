//! Model of the protocol between publishers and the sweep. The checker visits every interleaving.
//!
//! The model has one key, two publishers that repeatedly store and publish the same bytes, one
//! sweep and one consumer. Each step is one action. Time can pass between any two steps, which
//! models a stall. A publisher or the sweep can be killed at any step, and any answer can be lost.
//!
//! Ages stop counting at the value from which they no longer matter, so the number of states is
//! finite. The checker visits all of them, without a depth limit. States that differ only in the
//! order of the publishers count as one.
//!
//! The values in [`model::ModelTimes`] are chosen so that the protocol fails without any one of its
//! rules. [`snapshots`] is a second model, of a topic with a state. [`erase`] adds a job that shortens
//! the boundary for a while.

mod erase;
mod model;
mod publisher;
mod snapshots;
mod sweep;

use model::{Protocol, ProtocolRule};
use stateright::{Checker, DiscoveryClassification, HasDiscoveries, Model};

/// Must hold if the network delays a record for at most [`model::ModelTimes::network`].
const RESOLVES: &str = "every readable envelope has its body";

/// Must hold even if the network delays a record without a limit.
const CHECKED: &str = "every envelope that its publisher has finished has its body";

const CONSUMED: &str = "no consumer misses a body";

/// Must be reachable. Otherwise the model proves nothing.
const SWEPT: &str = "a body is swept";
const PUBLISHED: &str = "an envelope is published";

/// Checks all states, or stops early once it has found `enough`. Returns the properties that do not
/// hold.
fn broken(name: &str, protocol: Protocol, enough: HasDiscoveries) -> Vec<&'static str> {
    let checker = protocol.checker().finish_when(enough);
    let checker = checker.threads(2).spawn_bfs().join();
    println!("{name}: {} states", checker.unique_state_count());
    let mut broken = Vec::new();
    for (property, path) in checker.discoveries() {
        if matches!(
            checker.discovery_classification(property),
            DiscoveryClassification::Counterexample
        ) {
            println!("  does not hold: {property}: {:?}", path.into_actions());
            broken.push(property);
        }
    }
    assert!(
        checker.discovery(SWEPT).is_some() && checker.discovery(PUBLISHED).is_some(),
        "{name}: the model never sweeps or never publishes"
    );
    broken
}

#[test]
fn no_interleaving_leaves_an_envelope_without_its_body() {
    let all = broken("all rules", Protocol::whole(), HasDiscoveries::All);
    assert_eq!(all, [] as [&str; 0]);
}

#[test]
fn a_publisher_restores_the_body_of_a_record_that_arrives_late() {
    let all = broken(
        "all rules, unlimited network delay",
        Protocol::with_endless_network(),
        HasDiscoveries::All,
    );
    assert_eq!(all, [] as [&str; 0]);
}

#[test]
fn without_any_one_of_its_rules_the_protocol_fails() {
    for rule in ProtocolRule::ALL {
        let (protocol, wanted) = match rule {
            ProtocolRule::LookAgain => (Protocol::with_endless_network(), CHECKED),
            _ => (Protocol::whole(), RESOLVES),
        };
        let enough = HasDiscoveries::AllOf([wanted, SWEPT, PUBLISHED].into());
        assert!(
            broken(&format!("without {rule:?}"), protocol.without(rule), enough).contains(&wanted),
            "the protocol also holds without {rule:?}"
        );
    }
}
