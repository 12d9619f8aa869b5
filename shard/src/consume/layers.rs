//! Describes the copies that consumers keep in a sink. It needs no topic.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::Fault;
use geoclaim_consumer::sink::{Sink, StoredOwner};
use serde::Serialize;

use crate::{
    base::boxed::BoxedJob,
    copy::KnownOwner,
    sink::{SinkContext, SinkOptions, SinkUrl},
};

/// The copy of a stream that one consumer keeps in a layer of a GeoPackage or PostGIS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ConsumedLayer {
    /// Name of the layer.
    pub layer: String,
    /// Name of the consumer.
    pub consumer: String,
    /// Name of its topic, if the sink knows it.
    pub topic: Option<String>,
    /// Number of its rows, including those that are marked as left.
    pub rows: u64,
    /// [Name](crate::sink::CopyPhase::name) of its phase: `current`, `doubtful`, `incomplete` or `loading`.
    /// `None` if the sink does not know it.
    pub phase: Option<String>,
    /// For each partition, the offset of the first record that the copy has not read.
    pub offsets: BTreeMap<i32, i64>,
}

impl ConsumedLayer {
    /// Describes the copies in all layers of a sink, or in one. Changes nothing. A sink that does not
    /// exist, or that keeps no features, has none.
    ///
    /// # Errors
    /// Returns an error if the sink cannot be read.
    pub async fn all(sink: impl Into<SinkUrl>, layer: Option<&str>) -> Result<Vec<Self>, Fault> {
        let url = sink.into();
        let mut all = Vec::new();
        for name in url.consumed_layers(layer).await? {
            match Self::of_layer(&url, &name).await {
                // A database can have layers of other roles, and of later versions.
                Err(fault) if layer.is_none() && fault.kind != crate::FaultKind::Unavailable => {
                    tracing::warn!("cannot describe the layer {name:?}: {}", fault.one_line());
                }
                description => all.extend(description?),
            }
        }
        Ok(all)
    }

    #[inline(never)]
    fn of_layer<'a>(url: &'a SinkUrl, name: &'a str) -> BoxedJob<'a, Vec<Self>> {
        Box::pin(async move {
            let mut all = Vec::new();
            for owner in owners(url, name).await? {
                // A sink shows the status and the bookmarks of only its own consumer.
                let sink = read(url, name, &owner.key().consumer).await?;
                let description = Self::of(&*sink, name, &owner).await;
                all.extend(sink.close().await.and(description)?);
            }
            Ok(all)
        })
    }

    async fn of(sink: &dyn Sink, layer: &str, owner: &KnownOwner) -> Result<Option<Self>, Fault> {
        let Some(replica) = sink.replica() else {
            return Ok(None);
        };
        let Some(bookkeeping) = replica.bookkeeping() else {
            return Ok(None);
        };

        let StoredOwner { key, bookmarks, .. } = &owner.stored;
        let status = match key.dataset {
            Some(dataset) => replica.status(dataset).await?,
            None => None,
        };
        let marks = match bookmarks.first() {
            Some((topic, _)) => sink.bookmarks(topic).await?.unwrap_or_default(),
            None => Vec::new(),
        };

        Ok(Some(Self {
            layer: layer.to_owned(),
            consumer: key.consumer.clone(),
            topic: owner.topic().map(str::to_owned),
            rows: bookkeeping.rows_of(key.clone()).await?,
            phase: status.map(|status| status.phase.name().to_owned()),
            offsets: marks
                .iter()
                .map(|mark| (mark.partition, mark.next))
                .collect(),
        }))
    }
}

/// Returns the owners of a layer.
pub(super) async fn owners(url: &SinkUrl, layer: &str) -> Result<Vec<KnownOwner>, Fault> {
    let sink = read(url, layer, "").await?;
    let owners = match sink.replica().and_then(|replica| replica.bookkeeping()) {
        Some(bookkeeping) => KnownOwner::all(bookkeeping).await,
        None => Ok(Vec::new()),
    };
    sink.close().await.and(owners)
}

/// Opens a layer without changing it.
pub(super) async fn read(
    url: &SinkUrl,
    layer: &str,
    consumer: &str,
) -> Result<Arc<dyn Sink>, Fault> {
    let options = SinkOptions {
        layer: Some(layer.to_owned()),
        is_read_only: true,
        ..SinkOptions::default()
    };
    url.open(&options, SinkContext::quiet(consumer)).await
}
