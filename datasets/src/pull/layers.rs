//! Finds the layers of a copy that a job means.

use geoclaim_common::{Fault, FaultKind, Setting, store::open_source};
use geoclaim_copies::{PostgisServer, TablePlace, TableStatus};

use super::{PullJob, Pulled, metadata::LayerMetadata};
use crate::{
    Notice,
    release::{no_dataset, released},
    sink::SinkUrl,
    topics::blocking,
};

impl PullJob {
    /// Returns the layer, or the pattern of layers, that the job is for, if that is known.
    pub fn layer_name(&self) -> Option<&str> {
        self.layer.as_deref()
    }

    pub(super) fn place(&self) -> Result<TablePlace, Fault> {
        if let Some(place) = &self.shared_place {
            return Ok(place.clone());
        }
        match &self.copy {
            SinkUrl::GeoPackage(file) => Ok(TablePlace::GeoPackage(file.into())),
            SinkUrl::Postgis(url) => Ok(TablePlace::Postgis(PostgisServer::new(url.clone()))),
            _ => Err(Fault::configuration(message!(
                "cannot pull into this kind of copy: it has no tables; hint: give FILE.gpkg or postgres://USER@HOST/DATABASE"
            ))),
        }
    }

    pub(super) async fn statuses(
        &self,
        layers: Option<Vec<String>>,
    ) -> Result<Vec<TableStatus>, Fault> {
        let place = self.place()?;
        blocking(move || place.statuses(layers.as_deref())).await
    }

    /// Gives a notice if a pull has made an empty layer, or has deleted its last rows.
    pub(super) async fn warn_if_empty(&self, pulled: &Pulled) {
        if !pulled.tables.is_empty() {
            return self.warn_if_all_empty(pulled).await;
        }
        let is_new = pulled.release_before.is_none();
        // A layer with a written row is not empty, and an old one without deletions is no news.
        if pulled.added + pulled.changed > 0 || !(is_new || pulled.deleted > 0) {
            return;
        }

        let place = self.place();
        let layer = pulled.layer.clone();
        // The callback fails at the first row, so the scan succeeds only for an empty layer.
        let read = blocking(move || {
            place?.each_digest(&layer, &mut |_, _| {
                Err(Fault::malformed("the layer has a row"))
            })
        });
        if read.await.is_ok() {
            (self.on_notice)(&Notice::EmptyLayer {
                layer: pulled.layer.clone(),
                release: pulled.release,
            });
        }
    }

    /// Gives a notice if the first pull of several tables has found no feature in its areas. One empty layer is usual.
    async fn warn_if_all_empty(&self, pulled: &Pulled) {
        if pulled.release_before.is_some() || !matches!(self.areas, Some(Some(_))) {
            return;
        }

        let layers = pulled
            .tables
            .iter()
            .map(|table| table.layer.clone())
            .collect();
        let statuses = self.statuses(Some(layers)).await.unwrap_or_default();
        let spatial: Vec<&Pulled> = pulled
            .tables
            .iter()
            .zip(statuses)
            .filter(|(_, status)| !status.shape.lacks_geometry)
            .map(|(table, _)| table)
            .collect();

        if let Some(first) = spatial.first()
            && spatial.iter().all(|table| table.added == 0)
        {
            (self.on_notice)(&Notice::EmptyLayer {
                layer: first.layer.clone(),
                release: pulled.release,
            });
        }
    }

    /// Gives a notice if the copy has pulled layers that are neither in `layers` nor in a group of this
    /// dataset.
    async fn warn_of_others(&self, layers: &[&str]) {
        // The pull itself reports a copy that cannot be read.
        let statuses = self.statuses(None).await.unwrap_or_default();
        let mut others = Vec::new();
        for status in statuses {
            let is_in_group = LayerMetadata::of(&status).is_ok_and(|metadata| {
                metadata.layers.is_some() && Some(metadata.topic) == self.topic
            });
            let is_pulled = layers
                .iter()
                .any(|layer| status.layer.eq_ignore_ascii_case(layer));
            if !is_in_group && !is_pulled {
                others.push(status.layer);
            }
        }

        if !others.is_empty() {
            let layer = layers.join(", ");
            (self.on_notice)(&Notice::OtherLayers { layer, others });
        }
    }

    /// Returns a job for each pulled layer of the copy that fits the layer and the dataset of this one. The layers
    /// of a dataset with several tables share one job.
    ///
    /// # Errors
    /// Returns an error if the copy cannot be read.
    pub async fn for_pulled_layers(&self) -> Result<Vec<Self>, Fault> {
        let mut jobs = Vec::<Self>::new();
        for status in self.statuses(None).await? {
            let metadata = LayerMetadata::of(&status).ok();
            let group = metadata
                .as_ref()
                .and_then(|metadata| self.group_of(&status.layer, metadata));
            let has_topic = self
                .topic
                .as_ref()
                .is_none_or(|name| metadata.is_some_and(|metadata| metadata.topic == *name));
            let pattern = group.as_ref().map(|group| &group.pattern);
            let is_selected = match &self.layer {
                Some(name) => {
                    self.names_layer(name, &status.layer) || (has_topic && pattern == Some(name))
                }
                None => has_topic,
            };

            let has_job = group.is_some() && jobs.iter().any(|job| job.group == group);
            if is_selected && !has_job {
                let layer = self.layer.as_ref().or(pattern).cloned();
                jobs.push(Self {
                    group,
                    ..self.clone().layer(layer.unwrap_or(status.layer))
                });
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
                    self.warn_of_others(&layer_names(&jobs)).await;
                }
                return Ok(jobs);
            }
        }

        if self.layer.is_none() {
            let topic = self.topic_of_new_layer().await?;
            let layer = self.layer_for("*", &topic);
            if self.keeps_topic {
                self.warn_of_others(&[&layer]).await;
            }
            self.topic = Some(topic);
            self.layer = Some(layer);
        }
        Ok(vec![self])
    }

    /// Returns the job for one run, with the current areas and filter of its selection handle. Fails if it
    /// matches several layers or groups.
    pub(super) async fn resolve_single_layer(mut self) -> Result<Self, Fault> {
        if let Some(selection) = self.selection.take().map(|handle| handle.now()) {
            self.areas = Some(Some(selection.areas));
            self.filter = selection.filter.or(self.filter);
        }

        let mut jobs = self.for_each_layer().await?;
        if jobs.len() != 1 {
            let names = layer_names(&jobs).join(", ");
            let detail = message!("cannot choose a layer: the copy has {names}; hint: name one");
            return Err(Fault::configuration(detail).about(Setting::Layer));
        }
        Ok(jobs.remove(0))
    }

    /// Returns the dataset that the job names, or the only one in its store.
    pub(super) async fn topic_of_new_layer(&self) -> Result<String, Fault> {
        let Some(url) = &self.store else {
            let detail = message!(
                "cannot pull: the copy has no pulled layer that knows its source, or does not exist yet; hint: name the store and the dataset"
            );
            return Err(Fault::configuration(detail).about(Setting::Store));
        };
        if let Some(topic) = &self.topic {
            return Ok(topic.clone());
        }

        let mut names: Vec<String> = match released(&open_source(url, self.memory.clone())?.0).await
        {
            // A web server cannot be listed, which shows as a configuration fault.
            Err(fault) if fault.kind == FaultKind::Configuration && url.starts_with("http") => {
                return Err(no_dataset(url, None));
            }
            names => names?.into_iter().collect(),
        };
        match names.len() {
            0 => Err(no_dataset(
                url,
                Some(geoclaim_shard::Connection::LOCAL_TOPIC),
            )),
            1 => Ok(names.remove(0)),
            _ => Err(Fault::configuration(message!(
                "cannot choose a dataset in {}: it has {}; hint: name one",
                geoclaim_common::store::without_token(url),
                names.join(", ")
            ))
            .about(Setting::Topic)),
        }
    }
}

fn layer_names(jobs: &[PullJob]) -> Vec<&str> {
    jobs.iter().filter_map(PullJob::layer_name).collect()
}
