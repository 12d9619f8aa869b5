//! What the pulled layers of a copy hold, and how far behind they are.

use std::collections::{BTreeMap, btree_map::Entry};

use geoclaim_common::{
    Fault, FaultKind, FeatureFilter, Message,
    store::{open_source, without_token},
};
use geoclaim_shard::plumbing::BoxedJob;
use serde::Serialize;

use super::{PullJob, group::ExistingLayer, metadata::LayerMetadata};
use crate::release::{ReleaseFiles, no_dataset};

/// A pulled layer, with its source and its selection.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct LayerStatus {
    /// Name of the layer.
    pub layer: String,
    /// URL of its source.
    pub store: String,
    /// Name of the dataset.
    pub topic: String,
    /// Name of its table, if that has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Whether it has the source's name of the geometry column, and its widths of text.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub like_source: bool,
    /// Number of the release that it has.
    pub release: u64,
    /// Date of that release, in RFC 3339; `None` if an earlier version of geoclaim has pulled it.
    pub time: Option<String>,
    /// Whether it stays at that release.
    pub is_pinned: bool,
    /// Number of the latest release; `None` if the source cannot say.
    pub latest: Option<u64>,
    /// Number of releases that it lacks; `None` if the source cannot say.
    pub behind: Option<u64>,
    /// Why the source cannot say.
    pub problem: Option<Message>,
    /// Ids of its areas; `None` if it has all features.
    pub areas: Option<Vec<String>>,
    /// Bounding box of its areas: west, south, east and north in degrees.
    pub extent: Option<[f64; 4]>,
    /// Whether its features are clipped to the areas.
    pub clip: bool,
    /// Its filter.
    #[serde(rename = "where")]
    pub filter: Option<FeatureFilter>,
    /// The columns that were chosen; `None` for all.
    pub columns: Option<Vec<String>>,
    /// Its CRS, such as `EPSG:2056`; empty for a table without geometry.
    pub crs: String,
}

impl LayerStatus {
    /// `latest` is the number of the latest release of the layer's source.
    fn of(layer: ExistingLayer, latest: Result<u64, Fault>) -> Self {
        let ExistingLayer {
            status, metadata, ..
        } = layer;
        let has_geometry = !status.shape.lacks_geometry;
        let problem = latest.as_ref().err().map(|fault| fault.message.clone());
        let latest = latest.ok();

        Self {
            layer: status.layer,
            behind: latest.map(|latest| latest.saturating_sub(metadata.number)),
            problem,
            latest,
            areas: if has_geometry {
                metadata.area_ids()
            } else {
                None
            },
            extent: if has_geometry {
                metadata.extent()
            } else {
                None
            },
            clip: metadata.clips() && has_geometry,
            crs: if has_geometry {
                status.shape.system.to_string()
            } else {
                String::new()
            },
            table: metadata.table,
            like_source: metadata.is_like_source,
            store: metadata.store,
            topic: metadata.topic,
            release: metadata.number,
            time: metadata.time,
            is_pinned: metadata.is_pinned,
            filter: metadata.choice.filter,
            columns: metadata.choice.columns,
        }
    }
}

impl PullJob {
    /// Describes the pulled layers of the copy, or the [one](Self::layer) that is named. Asks each source for its
    /// latest release, with one request, and changes nothing.
    ///
    /// # Errors
    /// Returns an error if the copy cannot be read. A source that cannot be read is a [`LayerStatus::problem`].
    pub async fn status(&self) -> Result<Vec<LayerStatus>, Fault> {
        self.boxed_status().await
    }

    #[inline(never)]
    fn boxed_status(&self) -> BoxedJob<'_, Vec<LayerStatus>> {
        Box::pin(async move {
            let names = self.layer.clone().map(|name| vec![name]);
            let mut layers = ExistingLayer::all(self.statuses(names).await?)?;
            // If no layer has the name, it can be the pattern of a group.
            if layers.is_empty() && self.layer.is_some() {
                layers = self.existing_layers().await?;
            }

            let mut statuses = Vec::new();
            let mut latest_by_source = BTreeMap::new();
            for layer in layers {
                let metadata = &layer.metadata;
                let source =
                    [&metadata.store, &metadata.topic, &metadata.release].map(String::clone);
                let latest = match latest_by_source.entry(source) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => entry.insert(self.latest_number(metadata).await),
                };
                statuses.push(LayerStatus::of(layer, latest.clone()));
            }
            Ok(statuses)
        })
    }

    /// Asks a layer's source for the number of its latest release. Fails if that does not descend from the
    /// layer's release.
    async fn latest_number(&self, metadata: &LayerMetadata) -> Result<u64, Fault> {
        // The job's URL is used only if it is the stored one, to which it can add the token.
        let url = self
            .store
            .as_ref()
            .filter(|url| without_token(url) == metadata.store)
            .unwrap_or(&metadata.store);
        let topic = &metadata.topic;
        let files = ReleaseFiles::of(&open_source(url, self.memory.clone())?.0, topic);
        let pointer = files
            .pointer()
            .await
            .and_then(|pointer| pointer.ok_or_else(|| no_dataset(url, Some(topic))))
            .map_err(|fault| metadata.add_token_hint(url, fault))?;

        // A pointer that is not ahead must name the layer's release or, if cached, an ancestor.
        let has_diverged = pointer.number <= metadata.number
            && pointer.sha256 != metadata.release
            && !files.is_stale(&pointer, &metadata.release).await?;
        if pointer.dataset != metadata.dataset || has_diverged {
            return Err(Fault::new(
                FaultKind::Mismatch,
                message!(
                    "cannot compare the layer with its source: the dataset was restored or made anew; hint: pull says how to follow it"
                ),
            ));
        }
        Ok(pointer.number)
    }
}
