//! File with the history of a run in the store: 24 bytes for each feature.

use std::collections::HashMap;

use bytes::Bytes;
use geoclaim_common::{
    Fault,
    store::{self, Store},
};
use object_store::path::Path;

use super::FirstEvent;

/// First bytes of a history file, with the version of the format.
const HEADER: &[u8] = b"geoclaim run 1\n";

/// Maximum size of a history file, in bytes.
pub(super) const MAX_BYTES: u64 = 4 << 30;

/// Changes the history in a file, unless `change` returns `false`. Keeps what other publishers add
/// at the same time.
pub(super) async fn change(
    store: &Store,
    path: &Path,
    change: impl Fn(&mut HashMap<u64, FirstEvent>) -> bool,
) -> Result<(), Fault> {
    store::update(store, path, MAX_BYTES, |text| {
        let mut events = events_of(text, path)?;
        Ok(change(&mut events).then(|| text_of(&events)))
    })
    .await
}

fn text_of(events: &HashMap<u64, FirstEvent>) -> Vec<u8> {
    let mut text = Vec::with_capacity(HEADER.len() + 24 * events.len());
    text.extend_from_slice(HEADER);
    for (feature, FirstEvent { body, cause }) in events {
        [feature, body, cause]
            .iter()
            .for_each(|hash| text.extend_from_slice(&hash.to_le_bytes()));
    }
    text
}

/// Decodes the text of a history file; `None` if there is no file.
pub(super) fn events_of(
    text: Option<Bytes>,
    path: &Path,
) -> Result<HashMap<u64, FirstEvent>, Fault> {
    let Some(text) = text else {
        return Ok(HashMap::new());
    };
    let entries = text
        .strip_prefix(HEADER)
        .filter(|entries| entries.len().is_multiple_of(24));
    let unknown = || {
        Fault::configuration(format!(
            "cannot read the history of a run: {path} in the store is not a run history; hint: delete it, or use another run name"
        ))
    };
    let number = |entry: &[u8], at: usize| {
        entry[at..at + 8]
            .iter()
            .rev()
            .fold(0, |hash, byte| hash << 8 | u64::from(*byte))
    };
    let event = |entry: &[u8]| {
        (
            number(entry, 0),
            FirstEvent {
                body: number(entry, 8),
                cause: number(entry, 16),
            },
        )
    };
    Ok(entries
        .ok_or_else(unknown)?
        .chunks_exact(24)
        .map(event)
        .collect())
}
