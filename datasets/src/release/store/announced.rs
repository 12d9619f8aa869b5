//! Record of the release that the topic of a dataset has. Only a dataset with a topic has this
//! file.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, FaultKind, store};
use geoclaim_shard::plumbing::LogSpan;
use serde::{Deserialize, Serialize};

use super::files::{NOTE_BYTES, ReleaseFiles};
use crate::release::ReleaseTally;

/// What the records of a topic lead to, up to some offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announced {
    /// Features of the release; `None` before the first one is announced.
    pub(crate) tally: Option<ReleaseTally>,
    pub(crate) topic_id: String,
    pub(crate) offsets: BTreeMap<i32, i64>,
}

impl Announced {
    /// Returns whether the topic still ends at the recorded offsets.
    pub(crate) fn is_at(&self, span: &LogSpan) -> bool {
        span.has_id(&self.topic_id) && span.ends() == self.offsets
    }
}

impl ReleaseFiles {
    /// Reads `announced.json`. A damaged file means that nothing is announced.
    pub(crate) async fn announced(&self) -> Result<Option<Announced>, Fault> {
        let text = store::read(&self.0.store, &self.0.below("announced.json"), NOTE_BYTES).await?;
        Ok(text.map(|text| serde_json::from_slice(&text).unwrap_or_default()))
    }

    /// Does the same for a client that may be allowed to read only bodies.
    pub(crate) async fn announced_if_allowed(&self) -> Result<Option<Announced>, Fault> {
        match self.announced().await {
            Err(fault) if fault.kind == FaultKind::Configuration => Ok(None),
            announced => announced,
        }
    }

    pub(crate) async fn note_announced(&self, announced: &Announced) -> Result<(), Fault> {
        let text = serde_json::to_vec(announced).unwrap_or_default();
        self.0
            .put(&self.0.below("announced.json"), text.into())
            .await
    }
}
