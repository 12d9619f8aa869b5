//! Finds the layers of a copy that a job means.

use geoclaim_common::{Fault, FaultKind, Setting, store::open_source};
use geoclaim_consumer::sink::table::{TablePlace, TableStatus};

use super::{PullJob, note::CopyNote};
use crate::{
    sink::SinkUrl,
    state::release::{no_dataset, released},
    topics::blocking,
};

impl PullJob {
    pub(super) fn place(&self) -> Result<TablePlace, Fault> {
        match &self.copy {
            SinkUrl::GeoPackage(file) => Ok(TablePlace::GeoPackage(file.into())),
            SinkUrl::Postgis(url) => Ok(TablePlace::Postgis(url.clone())),
            _ => Err(Fault::configuration(
                "cannot pull into this kind of copy: it has no tables; give FILE.gpkg or postgres://USER@HOST/DATABASE",
            )),
        }
    }

    pub(super) async fn statuses(&self, layer: Option<&str>) -> Result<Vec<TableStatus>, Fault> {
        let (place, layer) = (self.place()?, layer.map(str::to_owned));
        blocking(move || place.statuses(layer.as_deref())).await
    }

    /// Gives a notice if a pull has made an empty layer, or has deleted its last rows.
    pub(super) async fn warn_if_empty(&self, pulled: &super::Pulled) {
        let is_new = pulled.release_before.is_none();
        if pulled.added + pulled.changed > 0 || !(is_new || pulled.deleted > 0) {
            return;
        }
        let (place, layer) = (self.place(), pulled.layer.clone());
        // The error ends the reading at the first row.
        let mut stop = |_: &str, _: i64| Err(Fault::malformed("the layer has a row"));
        if blocking(move || place?.each_digest(&layer, &mut stop))
            .await
            .is_ok()
        {
            (self.on_notice)(&crate::Notice::EmptyLayer {
                layer: pulled.layer.clone(),
                release: pulled.release,
            });
        }
    }

    /// Gives a notice if the copy has other pulled layers than these.
    async fn warn_of_others(&self, layers: &[&str]) {
        // The pull itself reports a copy that cannot be read.
        let all = self.statuses(None).await.unwrap_or_default().into_iter();
        let others = Vec::from_iter(
            all.map(|it| it.layer)
                .filter(|it| !layers.iter().any(|layer| it.eq_ignore_ascii_case(layer))),
        );
        if !others.is_empty() {
            let layer = layers.join(", ");
            (self.on_notice)(&crate::Notice::OtherLayers { layer, others });
        }
    }

    /// Returns a job for each pulled layer of the copy that fits the layer and the dataset of this one.
    ///
    /// # Errors
    /// Returns an error if the copy cannot be read.
    pub async fn for_pulled_layers(&self) -> Result<Vec<Self>, Fault> {
        let mut jobs = Vec::new();
        for status in self.statuses(None).await? {
            let is_named = |name: &String| match self.copy {
                SinkUrl::GeoPackage(_) => name.eq_ignore_ascii_case(&status.layer),
                _ => {
                    *name == status.layer
                        || name.split_once('.').is_some_and(|it| it.1 == status.layer)
                }
            };
            let has_topic = |name: &String| CopyNote::of(&status).is_ok_and(|it| it.topic == *name);
            if self
                .layer
                .as_ref()
                .map_or_else(|| self.topic.as_ref().is_none_or(has_topic), is_named)
            {
                jobs.push(
                    self.clone()
                        .layer(self.layer.clone().unwrap_or(status.layer)),
                );
            }
        }
        Ok(jobs)
    }

    /// Returns a job for each layer that this one means. That is the one that it names, or else the one with
    /// the name of its dataset. Without either, it is each pulled layer of the copy.
    ///
    /// # Errors
    /// Returns an error if the copy cannot be read, or no source is known.
    pub async fn for_each_layer(mut self) -> Result<Vec<Self>, Fault> {
        if self.layer.is_none() && (self.store.is_none() || self.topic.is_none()) {
            let jobs = self.for_pulled_layers().await?;
            if !jobs.is_empty() {
                if self.keeps_topic && self.topic.is_some() {
                    let layers = Vec::from_iter(jobs.iter().filter_map(|it| it.layer.as_deref()));
                    self.warn_of_others(&layers).await;
                }
                return Ok(jobs);
            }
        }
        if self.layer.is_none() {
            let topic = self.topic_of_new_layer().await?;
            // In PostgreSQL, a dot would begin the name of the table after that of its schema.
            let layer = if matches!(self.copy, SinkUrl::Postgis(_)) {
                topic.replace('.', "_")
            } else {
                topic.clone()
            };
            if self.keeps_topic {
                self.warn_of_others(&[&layer]).await;
            }
            (self.topic, self.layer) = (Some(topic), Some(layer));
        }
        Ok(vec![self])
    }

    /// Returns the job for one run: with its only layer, and with what its handle has now.
    pub(super) async fn of_one_layer(mut self) -> Result<Self, Fault> {
        if let Some(wanted) = self.selection.take().map(|handle| handle.now()) {
            self.areas = Some(Some(wanted.areas));
            self.filter = wanted.filter.or(self.filter);
        }
        let mut jobs = self.for_each_layer().await?;
        match jobs.len() {
            1 => Ok(jobs.remove(0)),
            _ => {
                let names =
                    Vec::from_iter(jobs.iter().filter_map(|it| it.layer.as_deref())).join(", ");
                Err(Fault::configuration(format!(
                    "cannot choose a layer: the copy has {names}; name one"
                ))
                .about(Setting::Layer))
            }
        }
    }

    /// Returns the dataset that the job names, or the only one in its store.
    pub(super) async fn topic_of_new_layer(&self) -> Result<String, Fault> {
        let Some(url) = &self.store else {
            let detail = "cannot pull: the copy has no pulled layer that knows its source; name the store and the dataset";
            return Err(Fault::configuration(detail).about(Setting::Store));
        };
        if let Some(topic) = &self.topic {
            return Ok(topic.clone());
        }
        let mut names = match released(&open_source(url, self.memory.clone())?.0).await {
            Err(fault) if fault.kind == FaultKind::Configuration && url.starts_with("http") => {
                return Err(no_dataset(url, None));
            }
            names => Vec::from_iter(names?),
        };
        match names.len() {
            0 => Err(no_dataset(url, Some(crate::Connection::LOCAL_TOPIC))),
            1 => Ok(names.remove(0)),
            _ => Err(Fault::configuration(format!(
                "cannot choose a dataset in {}: it has {}; name one",
                geoclaim_common::store::without_token(url),
                names.join(", ")
            ))
            .about(Setting::Topic)),
        }
    }
}
