//! Assigns event ids, and keeps the history of named runs.
//!
//! An event id is a hash of the run, the feature, its content, and a *cause*. The content is the
//! digest of the body and, unless it is WGS 84, the reference system. So a run that is repeated
//! after a crash has the same events. The names of its files and the order of its features do not
//! matter.
//!
//! An unchanged feature keeps its event id. A feature that returns to an earlier state gets a new
//! id, because its event has another cause:
//!
//! - The first event of a feature in a run is compared with its first event from the last time that
//!   the run was published. If the content is the same, both events have the same cause and id.
//!   Otherwise, the new cause is derived from the earlier event.
//! - For each further event of the feature in the run, the cause is derived from the event before
//!   it.
//!
//! ```text
//! night 1   body A   cause 0              event 1
//! night 2   body A   cause 0              event 1: no change
//! night 3   body B   cause (A, 0)         event 2
//! night 4   body A   cause (B, (A, 0))    event 3: the old state returns
//! ```
//!
//! If a feature occurs more than once in a run, it changes each time. So its events are new when
//! the run is published again after it was complete.
//!
//! An incomplete run is expected to be repeated with the same input. It then has the same events,
//! also for features that occur more than once.
//!
//! The store keeps the history only if the user has named the run. The history takes 24 bytes per
//! feature.

mod feature_list;
mod file;

use std::collections::{HashMap, HashSet};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Digest, Envelope, Fault, Timestamp,
    digest::Digester,
    envelope::{Content, DEFAULT_CRS},
    store::{self, Store, layout::RUNS},
};
use geoclaim_sources::identity::new_run;
use object_store::{ObjectStore as _, path::Path};
use serde::{Deserialize, Serialize};

pub use feature_list::{read_feature_list, write_feature_list};
use file::{MAX_BYTES, change, events_of};

/// Maximum size of a marker, in bytes.
const MARKER_BYTES: u64 = 64 << 10;

/// End of the name of a file that marks a run in progress.
const MARKER: &str = ".open";

/// Hashes of a feature's first event in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FirstEvent {
    body: u64,
    cause: u64,
}

impl FirstEvent {
    /// Returns the cause of the next event of the feature.
    fn next_cause(self) -> u64 {
        hash(&[&self.body.to_le_bytes(), &self.cause.to_le_bytes()])
    }

    /// Returns the history entry to store after a later event of the feature, such as a deletion.
    /// Its body hash is inverted, so that no body matches it. The next event then gets a new id.
    fn superseded(self) -> Self {
        Self {
            body: !self.body,
            cause: self.next_cause(),
        }
    }
}

/// History of a run. Assigns the event ids.
#[derive(Clone, Debug)]
pub struct RunHistory {
    run: String,
    /// Random name of this publisher, in its marker.
    publisher: String,
    /// First event of each feature from the previous time that the run was published.
    past: HashMap<u64, FirstEvent>,
    /// First event of each feature this time. `None` if the store does not keep the run's history.
    present: Option<HashMap<u64, FirstEvent>>,
    /// Cause of the next event, for each feature that has occurred this time.
    causes: HashMap<u64, u64>,
    /// Features that have occurred more than once this time.
    repeated_features: HashSet<u64>,
    /// Features whose first event [`RunHistory::learn`] has found in the topic.
    recovered_features: HashSet<u64>,
}

/// List of the publishers that have started a run and not ended it. The store keeps the list, so
/// that later publishers of the run find those that were killed.
#[derive(Debug, Default, Serialize, Deserialize)]
struct RunMarker {
    run: String,
    publishers: Vec<OpenPublisher>,
}

/// Publisher that has not ended its run.
#[derive(Debug, Serialize, Deserialize)]
struct OpenPublisher {
    name: String,
    started_ms: i64,
    /// Time since which the history lacks its events.
    since_ms: i64,
}

/// Time after which a publisher that has not ended counts as killed, in milliseconds. Until then,
/// each publisher of the run reads its new events.
const KILLED_AFTER_MS: i64 = 86_400_000;

impl RunHistory {
    /// Creates the history of a run that the store does not keep.
    pub fn new(run: impl Into<String>) -> Self {
        Self {
            run: run.into(),
            publisher: new_run(),
            past: HashMap::new(),
            present: None,
            causes: HashMap::new(),
            repeated_features: HashSet::new(),
            recovered_features: HashSet::new(),
        }
    }

    /// Reads the history of a run from the store, and marks the run as in progress.
    ///
    /// If another publisher of the run was killed or has not ended yet, also returns the time since
    /// which the history lacks events. Pass the topic's records since then to
    /// [`RunHistory::learn`].
    ///
    /// # Errors
    /// - The errors of the store.
    /// - [`geoclaim_common::FaultKind::Configuration`] if the file in the store is not a history.
    pub async fn open(
        store: &Store,
        run: &str,
        now: Timestamp,
    ) -> Result<(Self, Option<Timestamp>), Fault> {
        let path = path(run);
        let past = events_of(store::read(store, &path, MAX_BYTES).await?, &path)?;
        let history = Self {
            past,
            present: Some(HashMap::new()),
            ..Self::new(run)
        };

        let mut since = None;
        let now = now.as_millis();
        history
            .update_marker(store, |marker| {
                // If the marker is unreadable, the start is unknown, and the whole topic must be read.
                since = match &marker {
                    Some(marker) => marker.publishers.iter().map(|other| other.since_ms).min(),
                    None => Some(i64::MIN),
                };
                let mut publishers = marker.unwrap_or_default().publishers;
                publishers.push(OpenPublisher {
                    name: history.publisher.clone(),
                    started_ms: now,
                    since_ms: now,
                });
                publishers
            })
            .await?;
        Ok((history, since.map(Timestamp::from_millis)))
    }

    /// Adds an event that a killed publisher of this run has published. Expects all records since
    /// that publisher started, in the order of each partition. Ignores records of other runs.
    pub fn learn(&mut self, envelope: &Envelope) {
        let Some(body) = content_digest(envelope) else {
            let feature = hash(&[envelope.feature_id.as_bytes()]);
            if let Some(event) = self.past.get_mut(&feature) {
                *event = event.superseded();
                self.recovered_features.insert(feature);
            }
            return;
        };

        let (feature, event) = self.first_event(&envelope.feature_id, &body);
        if self.id(&envelope.feature_id, &body, event.cause) == envelope.event_id
            && self.recovered_features.insert(feature)
        {
            self.past.insert(feature, event);
        }
    }

    /// Sets the event id of the next event of a feature. Returns whether the feature has occurred
    /// before in this run.
    pub(crate) fn identify(&mut self, envelope: &mut Envelope) -> bool {
        let Some(body) = content_digest(envelope) else {
            return false;
        };

        let (feature, first) = self.first_event(&envelope.feature_id, &body);
        // A later event of a feature in this run gets its cause from the event before it.
        let event = match self.causes.get(&feature) {
            Some(cause) => {
                self.repeated_features.insert(feature);
                FirstEvent {
                    cause: *cause,
                    ..first
                }
            }
            None => {
                if let Some(present) = &mut self.present {
                    present.insert(feature, first);
                }
                first
            }
        };

        let is_repeated = self.causes.insert(feature, event.next_cause()).is_some();
        envelope.event_id = self.id(&envelope.feature_id, &body, event.cause);
        is_repeated
    }

    /// Ends the run: writes its history to the store, and removes this publisher from the marker.
    ///
    /// `is_complete` is false if the run is incomplete. When such a run is repeated, it has the same
    /// events.
    ///
    /// # Errors
    /// The errors of the store. The run then remains marked as in progress.
    pub(crate) async fn end(mut self, store: &Store, is_complete: bool) -> Result<(), Fault> {
        // Without `present`, the store keeps no history of this run.
        let Some(mut present) = self.present.take() else {
            return Ok(());
        };

        if is_complete {
            for feature in &self.repeated_features {
                if let Some(event) = present.get_mut(feature)
                    && let Some(cause) = self.causes.get(feature)
                {
                    // Invert the hash, so that no body matches it. The first event of the next run then
                    // always gets a new cause, which is derived from the last event of this run.
                    *event = FirstEvent {
                        body: !event.body,
                        cause: *cause,
                    };
                }
            }
        }
        self.write(store, present).await?;

        self.update_marker(store, |marker| {
            let mut publishers = marker.unwrap_or_default().publishers;
            publishers.retain(|other| other.name != self.publisher);
            publishers
        })
        .await
    }

    /// Forgets the events of this time, because none of them is sent.
    pub(crate) fn forget_present(&mut self) {
        if let Some(present) = &mut self.present {
            present.clear();
        }
    }

    /// Writes the events from [`RunHistory::learn`] to the store. Call this after all records have
    /// been passed to `learn`. `now` is the time at which their reading began. The next publisher
    /// must read the topic only from then on.
    ///
    /// # Errors
    /// The errors of the store.
    pub async fn keep(&self, store: &Store, now: Timestamp) -> Result<(), Fault> {
        self.write(store, HashMap::new()).await?;
        let now = now.as_millis();
        self.update_marker(store, |marker| {
            let mut publishers = marker.unwrap_or_default().publishers;
            publishers.retain(|other| now - other.started_ms < KILLED_AFTER_MS);
            for publisher in &mut publishers {
                publisher.since_ms = publisher.since_ms.max(now);
            }
            publishers
        })
        .await
    }

    /// Changes the list of open publishers. `change` receives `None` if the marker is unreadable.
    async fn update_marker(
        &self,
        store: &Store,
        mut change: impl FnMut(Option<RunMarker>) -> Vec<OpenPublisher>,
    ) -> Result<(), Fault> {
        store::update(store, &marker_path(&self.run), MARKER_BYTES, |text| {
            let marker = match text {
                Some(text) => serde_json::from_slice(&text).ok(),
                None => Some(RunMarker::default()),
            };
            let marker = RunMarker {
                run: self.run.clone(),
                publishers: change(marker),
            };
            serde_json::to_vec(&marker)
                .map(Some)
                .map_err(|error| Fault::configuration(error.to_string()))
        })
        .await
    }

    /// Adds `present` and the events from the topic to the history in the store. Keeps all other
    /// entries, because another publisher of the run may have written them. If it has published the
    /// same feature, the order of both events is unknown, and the next event of the feature is new.
    async fn write(&self, store: &Store, present: HashMap<u64, FirstEvent>) -> Result<(), Fault> {
        change(store, &path(&self.run), |events| {
            events.extend(
                self.past
                    .iter()
                    .filter(|(feature, _)| self.recovered_features.contains(feature)),
            );
            for (feature, event) in &present {
                let event = match events.get(feature) {
                    Some(stored) if stored != event && Some(stored) != self.past.get(feature) => {
                        stored.superseded()
                    }
                    _ => *event,
                };
                events.insert(*feature, event);
            }
            true
        })
        .await
    }

    /// Returns the hash of a feature, and its first event in this run if that event has this body.
    fn first_event(&self, feature_id: &str, body: &Digest) -> (u64, FirstEvent) {
        let feature = hash(&[feature_id.as_bytes()]);
        let body = short(body);
        let cause = match self.past.get(&feature) {
            Some(past) if past.body == body => past.cause,
            Some(past) => past.next_cause(),
            None => 0,
        };
        (feature, FirstEvent { body, cause })
    }

    fn id(&self, feature_id: &str, body: &Digest, cause: u64) -> String {
        let parts: [&[u8]; 4] = [
            self.run.as_bytes(),
            feature_id.as_bytes(),
            body.as_bytes(),
            &cause.to_le_bytes(),
        ];
        digest(&parts).to_string()[..32].to_owned()
    }
}

/// Makes the next event of deleted features new in every run, so that a feature can return with its
/// old content. Call it before the deletions are published: if the process ends between the two,
/// only an unchanged feature is applied again.
///
/// # Errors
/// The errors of the store.
pub async fn forget_deleted(store: &Store, feature_ids: &[String]) -> Result<(), Fault> {
    if feature_ids.is_empty() {
        return Ok(());
    }
    let features: Vec<u64> = feature_ids
        .iter()
        .map(|id| hash(&[id.as_bytes()]))
        .collect();
    let files: Vec<_> = store.list(Some(&Path::from(RUNS))).try_collect().await?;
    let histories = files.into_iter().map(|file| file.location);

    for path in histories.filter(|path| !path.as_ref().ends_with(MARKER)) {
        change(store, &path, |events| {
            let mut is_changed = false;
            for feature in &features {
                if let Some(event) = events.get_mut(feature) {
                    *event = event.superseded();
                    is_changed = true;
                }
            }
            is_changed
        })
        .await?;
    }
    Ok(())
}

/// Returns the digest of the body, which is inline or in the store. The digest of a body in another
/// reference system than WGS 84 also depends on that system: the same numbers are then another
/// location.
fn content_digest(envelope: &Envelope) -> Option<Digest> {
    let body = match &envelope.content {
        Content::Inline(inline) => Digest::of(&inline.bytes),
        Content::Claim(claim) => claim.digest,
        Content::Deleted => return None,
    };
    Some(match &*envelope.crs {
        DEFAULT_CRS => body,
        crs => digest(&[body.as_bytes(), crs.as_bytes()]),
    })
}

fn digest(parts: &[&[u8]]) -> Digest {
    let mut digester = Digester::default();
    for part in parts {
        digester.update(&(part.len() as u64).to_le_bytes());
        digester.update(part);
    }
    digester.finish()
}

fn hash(parts: &[&[u8]]) -> u64 {
    short(&digest(parts))
}

fn short(digest: &Digest) -> u64 {
    digest
        .as_bytes()
        .iter()
        .take(8)
        .fold(0, |hash, byte| hash << 8 | u64::from(*byte))
}

fn path(run: &str) -> Path {
    Path::from(format!("{RUNS}/{}", Digest::of(run.as_bytes())))
}

fn marker_path(run: &str) -> Path {
    Path::from(format!("{RUNS}/{}{MARKER}", Digest::of(run.as_bytes())))
}

#[cfg(test)]
mod tests;
