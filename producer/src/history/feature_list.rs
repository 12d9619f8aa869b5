//! Ids of the features that were last published to a topic.
//!
//! The topic itself may no longer have their envelopes. With the list, a publisher still finds the
//! features that its files no longer have.

use std::{
    collections::HashSet,
    io::{self, Read as _},
};

use geoclaim_common::{
    Digest, Fault,
    store::{self, Store, layout::FEATURE_LISTS},
};
use object_store::{ObjectStoreExt as _, path::Path};

/// Maximum size of a list in the store, in bytes.
const MAX_STORED_BYTES: u64 = 1 << 30;

/// Maximum size of a list after decompression, in bytes.
const MAX_BYTES: u64 = 8 << 30;

/// Level of the compression with zstd.
const LEVEL: i32 = 3;

/// Reads the ids of the features that were last published to a topic. Without a list, returns none.
///
/// # Errors
/// - The errors of the store.
/// - [`geoclaim_common::FaultKind::Configuration`] if the object is not a list.
pub async fn read_feature_list(store: &Store, topic: &str) -> Result<HashSet<String>, Fault> {
    let path = path(topic);
    let Some(packed) = store::read(store, &path, MAX_STORED_BYTES).await? else {
        return Ok(HashSet::new());
    };
    unpack(&packed).map_err(|error| {
        Fault::configuration(message!(
            "cannot read the list of published features: {path} in the store is damaged: {error}; hint: delete it"
        ))
    })
}

/// Replaces the list of a topic.
///
/// # Errors
/// The errors of the store.
pub async fn write_feature_list(
    store: &Store,
    topic: &str,
    features: &HashSet<String>,
) -> Result<(), Fault> {
    let packed = pack(features).map_err(|error| Fault::unavailable(error.to_string()))?;
    store.put(&path(topic), packed.into()).await?;
    Ok(())
}

fn pack(features: &HashSet<String>) -> io::Result<Vec<u8>> {
    let mut encoder = zstd::Encoder::new(Vec::new(), LEVEL)?;
    serde_json::to_writer(&mut encoder, features)?;
    encoder.finish()
}

fn unpack(packed: &[u8]) -> io::Result<HashSet<String>> {
    let reader = zstd::Decoder::new(packed)?.take(MAX_BYTES);
    Ok(serde_json::from_reader(io::BufReader::new(reader))?)
}

fn path(topic: &str) -> Path {
    Path::from(format!("{FEATURE_LISTS}/{}", Digest::of(topic.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_list_of_a_topic_counts() {
        let store = store::open("memory://").unwrap();
        assert!(read_feature_list(&store, "a").await.unwrap().is_empty());
        for ids in [&["x", "a \"b\"\n"][..], &["y"]] {
            let ids: HashSet<String> = ids.iter().map(|id| (*id).to_owned()).collect();
            write_feature_list(&store, "a", &ids).await.unwrap();
            assert_eq!(read_feature_list(&store, "a").await.unwrap(), ids);
        }
        assert!(read_feature_list(&store, "b").await.unwrap().is_empty());
    }
}
