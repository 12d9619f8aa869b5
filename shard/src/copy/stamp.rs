//! What the status of a copy says about the state that it was last known to equal.
//!
//! A sink stores this as the text [`CopyStatus::basis`](geoclaim_consumer::sink::CopyStatus::basis):
//! the basis, then the other fields as JSON. Text that cannot be read counts as a copy that was never
//! compared, so the next run compares it.

use std::{fmt, sync::atomic::Ordering};

use geoclaim_consumer::ConsumeCounters;
use serde::{Deserialize, Serialize};

use crate::state::CheckedTail;

/// Facts about a copy at its last comparison, and about the end of its last run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CopyStamp {
    /// [Basis](crate::state::CurrentState::basis) of the state with which the copy has agreed.
    #[serde(skip)]
    pub(crate) basis: String,
    /// Where the copy comes from.
    pub(crate) origin: CopyOrigin,
    /// What was in force at the last comparison of all values.
    pub(crate) compared: ComparedWith,
    /// Time of the last record at the last comparison, in milliseconds since 1970. Of earlier events, the
    /// copy knows only those of its own features. `None` if it has read all events.
    pub(crate) known_since_ms: Option<i64>,
    /// Spares the next comparison the look-ups of the last one.
    pub(crate) checked: CheckedTail,
    /// Whether a feature has entered the copy without a version, so that it can have had one elsewhere.
    pub(crate) may_lack_versions: bool,
    /// Whether the copy has seen the topic with snapshots. A store without them is then wrong or lost.
    pub(crate) has_state: bool,
    /// Job that has begun to write, and has not ended cleanly.
    pub(crate) open_run: Option<String>,
    /// Bookmark in a local topic, and the digest of the record before it.
    pub(crate) last_record: Option<(i64, i64)>,
}

/// Topic from which a copy was last filled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CopyOrigin {
    /// Name of the topic.
    pub(crate) topic: String,
    /// Id of the topic, which stays when a local directory is moved.
    pub(crate) id: String,
    /// Digest of the name of a Kafka topic, or of the path of a local one. It stays when the topic is
    /// recreated.
    #[serde(rename = "place")]
    pub(crate) address: i64,
}

/// What a comparison holds for. If any of it changes, the next one is due.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ComparedWith {
    /// Identity of the last snapshot.
    pub(crate) snapshot: String,
    /// Identity of the table of the features.
    pub(crate) table: String,
    /// Whether rows of features that leave are marked, and not removed.
    pub(crate) marks: bool,
    /// Last job that has set [`CopyStamp::UNSURE`]. A comparison that began before must not replace that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unsure_run: Option<String>,
}

impl ComparedWith {
    /// Returns whether rows are likely to be wrong since then, and not merely unchecked: the table is
    /// another one, or marked rows are no longer wanted.
    pub(crate) fn is_contradicted_by(&self, now: &Self) -> bool {
        // The part after the slash also changes when a column is widened.
        let [table, table_now] = [self, now].map(|comparison| comparison.table.split('/').next());
        (self.marks && !now.marks) || (!self.table.is_empty() && table != table_now)
    }
}

impl CopyStamp {
    /// Stands for the snapshot after a run that has left events unjudged.
    pub(crate) const UNSURE: &str = "unsure";

    /// Lets an engine know what earlier runs and other members have recorded.
    pub(crate) fn inform(&self, engine: &ConsumeCounters) {
        engine
            .may_lack_versions
            .fetch_or(self.may_lack_versions, Ordering::Relaxed);
    }

    /// Reads the text of a status.
    pub(crate) fn of(text: &str) -> Self {
        let (basis, fields) = text.split_at(text.find('{').unwrap_or(text.len()));
        Self {
            basis: basis.trim_end().to_owned(),
            ..serde_json::from_str(fields).unwrap_or_default()
        }
    }
}

impl fmt::Display for CopyStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.basis, serde_json::json!(self))
    }
}
