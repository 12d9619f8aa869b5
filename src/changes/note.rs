//! What the offsets of a group cannot say: its areas, and where its first run began.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{Digest, Fault, FaultKind, Setting, retention::output_status, store};
use geoclaim_consumer::areas::AreaSet;
use object_store::{ObjectStoreExt as _, path::Path};
use serde::{Deserialize, Serialize};

use crate::{Connection, Notice, state::CurrentState};

/// Offset of the next record in each partition.
pub(super) type GroupOffsets = BTreeMap<i32, i64>;

/// Maximum size of a note, in bytes.
const NOTE_BYTES: u64 = 1 << 20;

#[derive(Debug, Serialize, Deserialize)]
struct NoteFile {
    /// Digest of the areas.
    areas: String,
    /// First offsets of the log before the first batch.
    log: GroupOffsets,
    /// Offsets of the snapshot at that time.
    snapshot: GroupOffsets,
}

/// Note of a group. It enters the store before the first batch, and never changes.
#[derive(Debug)]
pub(super) struct GroupNote {
    store: store::Store,
    key: Path,
    file: NoteFile,
    is_stored: bool,
}

impl GroupNote {
    /// Reads the note of a group, or prepares its first one. Refuses other areas than those of the note.
    pub(super) async fn open(
        connection: &Connection,
        group: &str,
        areas: &AreaSet,
        now: &CurrentState,
    ) -> Result<Self, Fault> {
        let names = format!("{}@{}\n{group}", connection.topic_name(), now.span.id);
        let (store, key) = (
            now.snapshots.store.clone(),
            output_status(Digest::of(names.as_bytes())),
        );
        let stored: Option<NoteFile> = match store::read(&store, &key, NOTE_BYTES).await {
            // The store may allow this client to use only bodies.
            Err(fault) if fault.kind == FaultKind::Configuration => None,
            text => text?.and_then(|text| serde_json::from_slice(&text).ok()),
        };
        let digests = BTreeSet::from_iter(areas.digests());
        let areas = Digest::of(format!("{digests:?}").as_bytes()).to_string();
        if stored.as_ref().is_some_and(|file| file.areas != areas) {
            let detail = format!(
                "cannot follow these areas with group {group}: it has followed other areas, and would miss the features that only these have; name a new group"
            );
            return Err(Fault::configuration(detail).about(Setting::Group));
        }
        Ok(Self {
            store,
            key,
            is_stored: stored.is_some(),
            file: stored.unwrap_or_else(|| NoteFile {
                areas,
                log: now.span.starts(),
                snapshot: now.manifest.offsets.clone(),
            }),
        })
    }

    /// For a group without offsets, returns from where on the snapshot can have replaced features that
    /// an unfinished first run has passed on. Returns `None` if it has replaced none.
    pub(super) fn replaced_from(&self, now: &CurrentState) -> Option<GroupOffsets> {
        let is_trimmed_since = self.file.log != now.span.starts();
        let began = match is_trimmed_since {
            true => &self.file.log,
            false => &self.file.snapshot,
        };
        (self.is_stored && *began != now.manifest.offsets).then(|| began.clone())
    }

    /// Stores a new note. Without the right to do so, only gives a notice.
    pub(super) async fn keep(&mut self, connection: &Connection) -> Result<(), Fault> {
        if self.is_stored {
            return Ok(());
        }
        let text = serde_json::json!(self.file).to_string();
        match self
            .store
            .put(&self.key, text.into())
            .await
            .map_err(Fault::from)
        {
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            Err(fault) => {
                let cause = fault.one_line();
                connection.notice_handler()(&Notice::UnnotedGroup { cause });
            }
            Ok(_) => {}
        }
        self.is_stored = true;
        Ok(())
    }
}
