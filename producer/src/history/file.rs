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
        for hash in [feature, body, cause] {
            text.extend_from_slice(&hash.to_le_bytes());
        }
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
    // An entry has 24 bytes: the hashes of the feature id, the body and the cause.
    let Some(entries) = text
        .strip_prefix(HEADER)
        .filter(|entries| entries.len().is_multiple_of(24))
    else {
        return Err(Fault::configuration(message!(
            "cannot read the history of a run: {path} in the store is not a run history; hint: delete it, or use another run name"
        )));
    };

    let (hashes, _) = entries.as_chunks();
    let (entries, _) = hashes.as_chunks::<3>();
    let events = entries.iter().map(|entry| {
        let [feature, body, cause] = entry.map(u64::from_le_bytes);
        (feature, FirstEvent { body, cause })
    });
    Ok(events.collect())
}
