//! Reads and writes the JSON files that a manifest names: lists of parts, and descriptions.

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{Digest, Fault};
use geoclaim_shard::plumbing::{PartFile, TRANSFERS, UploadQueue, damaged, missing};
use geoclaim_table::description::TableDescription;

use super::files::ReleaseFiles;
use crate::release::ReleasedTable;

impl ReleaseFiles {
    /// Returns the verified text of a list or of descriptions.
    pub(crate) async fn text(&self, digest: &str) -> Result<Bytes, Fault> {
        if let Some(text) = self.0.fetched.get(digest) {
            return Ok(text);
        }
        let (key, text) = self.verified(digest).await?;
        text.ok_or_else(|| missing(&key))
    }

    /// Returns the parts of each of some lists, which it fetches at the same time.
    pub(crate) async fn lists<'l>(
        &self,
        lists: impl Iterator<Item = &'l String>,
    ) -> Result<Vec<Vec<PartFile>>, Fault> {
        let downloads: Vec<_> = lists.map(|list| self.parts(list)).collect();
        stream::iter(downloads)
            .buffered(TRANSFERS)
            .try_collect()
            .await
    }

    /// Returns the parts of the base of a table, and then those of each change set after it.
    pub(crate) async fn lists_of(
        &self,
        table: &ReleasedTable,
    ) -> Result<Vec<Vec<PartFile>>, Fault> {
        let mut lists = vec![&table.base.parts];
        lists.extend(table.since_base().iter().map(|set| &set.parts));
        self.lists(lists.into_iter()).await
    }

    pub(crate) async fn parts(&self, list: &str) -> Result<Vec<PartFile>, Fault> {
        let key = self.0.by_digest(list, "json")?;
        let text = self.text(list).await?;
        let parts: Vec<PartFile> =
            serde_json::from_slice(&text).map_err(|why| damaged(&key, &why.to_string()))?;
        Ok(parts
            .into_iter()
            .map(|part| PartFile {
                key: String::new(),
                ..part
            })
            .collect())
    }

    /// Returns the descriptions of a table, which can be empty.
    pub(crate) async fn description(
        &self,
        table: &ReleasedTable,
    ) -> Result<TableDescription, Fault> {
        let Some(digest) = &table.description else {
            return Ok(TableDescription::default());
        };
        let key = self.0.by_digest(digest, "json")?;
        let text = self.text(digest).await?;
        serde_json::from_slice(&text).map_err(|why| damaged(&key, &why.to_string()))
    }

    /// Adds a list or descriptions to the uploads. Returns the digest.
    pub(crate) fn queue(
        &self,
        text: Vec<u8>,
        uploads: &mut UploadQueue<'_>,
    ) -> Result<String, Fault> {
        let digest = Digest::of(&text).to_string();
        let key = self.0.by_digest(&digest, "json")?;
        uploads.put(&self.0.store, key, text.into())?;
        Ok(digest)
    }
}
