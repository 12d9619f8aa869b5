//! Random tests that need no server, and compare the product with one model of the ordering rule.
//!
//! - `model.rs`: the events, and the model.
//! - `ordering_rule.rs`: the decisions of the state and the router.
//! - `histories.rs`, `healing.rs`: whole handlers, in random histories and in chosen ones.
//! - `floods.rs`: what many failed features cost. `stops.rs`: how members end.
//! - `sliding.rs`: which of their calls pass each other.
//! - `group.rs`: runs their members in simulated time.
//! - `world.rs`: what these members share. They reach it through `broker.rs`, `source.rs`, `store.rs`
//!   and `service.rs`.

mod broker;
mod floods;
mod group;
mod healing;
mod histories;
mod model;
mod ordering_rule;
mod service;
mod sliding;
mod source;
mod stops;
mod store;
mod world;

pub(crate) use broker::BrokerClient;
pub(crate) use model::Event;
pub(crate) use world::{Client, SharedWorld, World};
