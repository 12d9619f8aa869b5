//! Live map: shows the envelopes of a topic as they arrive.
//!
//! ```text
//! records ──▶ LiveMap (counts all, keeps samples) ──▶ serve ──▶ browsers
//! ```
//!
//! [`LiveMap`] receives the records of a topic and of its dead letters. [`serve`] answers the
//! requests of browsers. Neither writes anything. The page shows a sample of the envelopes, so its
//! work does not grow with the rate of the topic.

mod body;
mod event;
mod guard;
mod history;
mod letters;
mod sample;
mod server;
mod tally;

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use geoclaim_common::{
    Clock as _, Fault,
    clock::SystemClock,
    store::Store,
    stream::{GroupPosition, StoredRecord},
};
use geoclaim_consumer::{
    areas::{Area, AreaSet},
    dead_letter::receipt_for,
};
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use tokio::sync::broadcast;

pub use guard::{AccessToken, is_this_machine};
pub use letters::RedriveCommand;
pub use server::serve;

use crate::shape::AreaOutline;
use event::EventReader;
use tally::{MapTick, Tally, json};

/// Time between two updates of the page. The script has the same number.
const TICK: Duration = Duration::from_secs(1);

/// Number of updates that a slow browser can miss before it skips some.
const TICKS_AHEAD: usize = 16;

/// Maximum number of areas that are drawn.
const MAX_OUTLINES: usize = 2_000;

/// Returns the record at a partition and an offset. Blocks.
pub type ReadRecord = dyn Fn(i32, i64) -> Result<Option<StoredRecord>, Fault> + Send + Sync;

/// Settings of a live map.
pub struct LiveMapSettings {
    /// Name of the topic.
    pub topic: String,
    /// Areas of interest. Without any, each envelope counts as in an area.
    pub areas: Vec<Area>,
    /// Store of the bodies. Without it, the page cannot draw stored bodies.
    pub store: Option<Store>,
    /// Reader of single records.
    pub read_record: Box<ReadRecord>,
    /// Command for each dead letter, if the topic supports it.
    pub redrive_command: Option<Box<RedriveCommand>>,
}

/// State of a live map.
pub struct LiveMap {
    settings: LiveMapSettings,
    tally: Mutex<Tally>,
    ticks: broadcast::Sender<Arc<str>>,
}

/// State of the page when it is loaded.
#[derive(Serialize)]
struct PageState<'a> {
    topic: &'a str,
    #[serde(flatten)]
    tick: MapTick<'a>,
}

impl LiveMap {
    /// Creates a map without envelopes.
    pub fn new(settings: LiveMapSettings) -> Self {
        let reader = reader(&settings.areas);
        let outlines = outlines(&settings.areas);
        let tally = Tally::new(reader, outlines, SystemClock.now());
        Self {
            settings,
            tally: Mutex::new(tally),
            ticks: broadcast::Sender::new(TICKS_AHEAD),
        }
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock()
    }

    /// Counts a record of the topic. Records of one partition must arrive in order.
    pub fn take(&self, record: &StoredRecord) {
        self.tally().take(record);
    }

    /// Adds a record of the topic for dead letters: a dead letter, or the receipt for one that was
    /// sent again.
    pub fn take_letter(&self, record: StoredRecord) {
        if let Some(place) = receipt_for(&record) {
            return self.tally().letters().remove(place);
        }
        let command = self.settings.redrive_command.as_deref();
        let letter = letters::describe(record, &self.settings.topic, command, |failed| {
            self.tally().is_in_area(failed)
        });
        if let Some(letter) = letter {
            self.tally().letters().take(letter);
        }
    }

    /// Sets the position of a consumer group in each partition. The page shows the progress of this
    /// group.
    pub fn set_positions(&self, group: &str, positions: BTreeMap<i32, GroupPosition>) {
        self.tally().set_positions(group, positions);
    }

    /// Replaces the areas. Earlier envelopes keep their outcomes.
    pub fn replace_areas(&self, areas: &[Area]) {
        let reader = reader(areas);
        let outlines = outlines(areas);
        self.tally().replace_areas(reader, outlines);
    }

    /// Sends updates to all open pages.
    pub async fn update_pages(&self) -> Infallible {
        let mut interval = tokio::time::interval(TICK);
        loop {
            interval.tick().await;
            let tick = self.tally().tick(SystemClock.now());
            // If no page is open, the update has no receiver.
            let _ = self.ticks.send(tick.into());
        }
    }

    /// Returns the state for a page that is being loaded, as JSON.
    fn state(&self) -> String {
        let tally = self.tally();
        json(&PageState {
            topic: &self.settings.topic,
            tick: tally.latest(),
        })
    }

    /// Returns the envelopes of the last hour that were kept, as JSON.
    fn history(&self) -> String {
        json(&self.tally().history().events())
    }
}

fn reader(areas: &[Area]) -> EventReader {
    EventReader::new(if areas.is_empty() {
        AreaSet::world()
    } else {
        AreaSet::new(areas.to_vec())
    })
}

fn outlines(areas: &[Area]) -> Vec<AreaOutline> {
    areas
        .iter()
        .take(MAX_OUTLINES)
        .map(AreaOutline::from)
        .collect()
}
