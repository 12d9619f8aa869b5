//! Run of a pull: finds its layers and their release, and begins again if either changes meanwhile.

use std::sync::Arc;

use geoclaim_common::{
    Fault, FaultKind,
    clock::Stopwatch,
    store::{Traffic, open_source},
};
use geoclaim_copies::{RowScope, TableDifferences};

use super::{
    PullJob, Pulled, group::ExistingLayer, metadata::LayerMetadata, outcome::LayerOutcome,
};
use crate::{
    base::address::check_name,
    release::{Release, ReleaseFiles, ReleasePointer, awaiting_mirror, no_dataset},
};

/// Most attempts of a pull, which starts again if its release or its copy is replaced meanwhile.
const ATTEMPTS: usize = 10;

/// What a run has done.
pub(super) struct PullOutcome {
    pub(super) pulled: Pulled,
    /// For its only layer, or for each of [`Pulled::tables`].
    pub(super) differences: Vec<TableDifferences>,
}

impl PullOutcome {
    /// Combines the outcomes of the layers. `metadata` is what they share, and `undone` what the
    /// run has done to undo their edits.
    fn of(
        layers: Vec<LayerOutcome>,
        undone: &[LayerOutcome],
        metadata: &LayerMetadata,
        topic: &str,
    ) -> Self {
        let mut tables = Vec::new();
        let mut differences = Vec::new();
        for mut layer in layers {
            for earlier in undone {
                if earlier.pulled.table == layer.pulled.table {
                    layer.pulled.add_counts(&earlier.pulled);
                }
            }
            tables.push(Pulled {
                topic: topic.to_owned(),
                release: metadata.number,
                is_pinned: metadata.is_pinned,
                ..layer.pulled
            });
            differences.push(layer.differences);
        }

        let pulled = match &tables[..] {
            [only] if only.table.is_none() => tables.remove(0),
            _ => Pulled::of_group(tables, metadata, topic),
        };
        Self {
            pulled,
            differences,
        }
    }
}

impl Pulled {
    fn add_counts(&mut self, other: &Self) {
        self.added += other.added;
        self.changed += other.changed;
        self.deleted += other.deleted;
        self.own_values_set_aside += other.own_values_set_aside;
        self.own_values_restored += other.own_values_restored;
        self.own_values_rejected += other.own_values_rejected;
        self.edits_set_aside += other.edits_set_aside;
        self.body_bytes += other.body_bytes;
    }

    /// Sums up the results of the layers of a group.
    fn of_group(tables: Vec<Self>, metadata: &LayerMetadata, topic: &str) -> Self {
        let mut group = Self {
            layer: metadata.layers.clone().unwrap_or_default(),
            topic: topic.to_owned(),
            release: metadata.number,
            release_before: tables.iter().filter_map(|table| table.release_before).min(),
            is_pinned: metadata.is_pinned,
            ..Self::default()
        };

        for table in &tables {
            group.add_counts(table);
            for loss in &table.losses {
                group
                    .losses
                    .push(format!("in the layer {:?}, {loss}", table.layer));
            }
        }
        group.tables = tables;
        group
    }
}

/// Returns the metadata of the layer with the latest release.
pub(super) fn newest_metadata(existing: &[ExistingLayer]) -> Option<&LayerMetadata> {
    existing
        .iter()
        .map(|layer| &layer.metadata)
        .max_by_key(|metadata| metadata.number)
}

/// The dataset that a pull reads.
pub(super) struct PullSource {
    url: String,
    pub(super) topic: String,
    pub(super) traffic: Arc<Traffic>,
    pub(super) files: ReleaseFiles,
    pub(super) latest_pointer: ReleasePointer,
}

impl PullJob {
    /// Pulls, rewrites or checks the job's layers, as `scope` says. Starts again if another job changes the
    /// copy or the dataset meanwhile.
    pub(super) async fn run(&self, scope: RowScope) -> Result<PullOutcome, Fault> {
        let started = Stopwatch::start();
        self.settings.validate()?;

        // Other programs would apply a write-ahead log of another file to this one. A pull without
        // changes writes nothing, and so would leave that log in place.
        #[cfg(feature = "gpkg")]
        if let geoclaim_copies::TablePlace::GeoPackage(path) = self.place()?
            && scope != RowScope::Check
        {
            crate::topics::blocking(move || {
                geoclaim_common::sqlite::discard_if_foreign(&path).map_err(|error| {
                    Fault::configuration(message!(
                        "cannot check the log of {}: {error}; hint: check its permissions",
                        path.display()
                    ))
                    .caused_by(&error)
                })
            })
            .await?;
        }

        let job = Box::new(Self {
            shared_place: Some(self.place()?),
            ..self.clone()
        });
        let mut all_traffic = Vec::new();
        let mut undone = Vec::new();
        for _ in 0..ATTEMPTS {
            let Some(mut outcome) =
                Box::pin(job.attempt(scope, &mut all_traffic, &mut undone)).await?
            else {
                continue;
            };

            #[cfg(feature = "gpkg")]
            if scope != RowScope::Check
                && let Some(notice) = self.copy.remaining_log().await
            {
                outcome.pulled.needs_log = true;
                (self.on_notice)(&notice);
            }

            outcome.pulled.bytes_downloaded =
                all_traffic.iter().map(|traffic| traffic.bytes()).sum();
            outcome.pulled.requests = all_traffic.iter().map(|traffic| traffic.requests()).sum();
            tracing::info!(
                bytes = outcome.pulled.bytes_downloaded,
                requests = outcome.pulled.requests,
                "downloaded in all"
            );
            outcome.pulled.seconds = started.elapsed().as_secs_f64();
            return Ok(outcome);
        }

        Err(Fault::unavailable(message!(
            "cannot pull: other jobs keep changing the copy or the dataset; hint: try again"
        )))
    }

    /// Makes one attempt of a run, and adds its download counters to `all_traffic`. Returns `None` if the
    /// copy or the dataset has changed meanwhile, so that the run must begin again. An attempt that undoes
    /// manual edits changes the copy too, and adds its outcomes to `undone`.
    async fn attempt(
        &self,
        scope: RowScope,
        all_traffic: &mut Vec<Arc<Traffic>>,
        undone: &mut Vec<LayerOutcome>,
    ) -> Result<Option<PullOutcome>, Fault> {
        let mut existing = self.existing_layers().await?;
        // A layer that cannot get triggers is compared once in a run.
        for layer in &mut existing {
            layer.status.is_watched |= undone
                .iter()
                .any(|outcome| outcome.pulled.table == layer.metadata.table);
        }
        if existing.is_empty() && scope == RowScope::Check {
            let layer = self.layer.as_deref().unwrap_or_default();
            let detail = message!(
                "cannot verify the layer {layer:?}: the copy lacks it; hint: pull it first"
            );
            return Err(Fault::new(FaultKind::Missing, detail));
        }

        let mut metadata = self
            .shared_metadata(newest_metadata(&existing).cloned())
            .await?;
        let PullSource {
            url,
            topic,
            traffic,
            files,
            latest_pointer,
        } = self.open_source(&metadata).await?;
        all_traffic.push(Arc::clone(&traffic));
        tracing::info!(
            dataset = topic,
            release = latest_pointer.number,
            release_of_copy = newest_metadata(&existing).map(|metadata| metadata.number),
            "found the latest release"
        );

        // The layer switches to another dataset, so it remembers this source even if that was given for one
        // job only.
        if metadata.dataset != latest_pointer.dataset {
            if self.store.is_some() {
                metadata.set_store(&url);
            }
            metadata.topic.clone_from(&topic);
        }

        let updated = tokio::select! {
            updated = self.update(&existing, metadata, &files, &latest_pointer, scope, undone) => updated,
            outage = traffic.outage() => Err(outage),
        };
        let fault = match updated {
            Ok(updated) => {
                return Ok(updated
                    .map(|(layers, metadata)| PullOutcome::of(layers, undone, &metadata, &topic)));
            }
            Err(fault) => fault,
        };

        // If there is a new release, a sweep can have deleted the one that was being read.
        if fault.kind != FaultKind::Unavailable
            && let Ok(Some(pointer)) = files.pointer().await
            && pointer != latest_pointer
        {
            return Ok(None);
        }
        if scope == RowScope::Check {
            Err(fault)
        } else {
            Err(awaiting_mirror(fault))
        }
    }

    /// Opens the dataset of the job, or else that in the metadata, and finds its latest release.
    pub(super) async fn open_source(&self, metadata: &LayerMetadata) -> Result<PullSource, Fault> {
        let url = self.store.as_ref().unwrap_or(&metadata.store).clone();
        let topic = self.topic.as_ref().unwrap_or(&metadata.topic).clone();
        check_name(&topic)?;

        let (store, traffic) = open_source(&url, self.memory.clone())?;
        let files = ReleaseFiles::of(&store, &topic);
        let latest_pointer = files
            .pointer()
            .await
            .and_then(|pointer| pointer.ok_or_else(|| no_dataset(&url, Some(&topic))))
            .map_err(|fault| metadata.add_token_hint(&url, fault))?;
        Ok(PullSource {
            url,
            topic,
            traffic,
            files,
            latest_pointer,
        })
    }

    /// Brings the existing layers to their release, or compares them with it. Returns the outcome of each,
    /// and the metadata that they then share; `None` if another writer has changed a layer meanwhile.
    async fn update(
        &self,
        existing: &[ExistingLayer],
        mut metadata: LayerMetadata,
        files: &ReleaseFiles,
        latest_pointer: &ReleasePointer,
        scope: RowScope,
        undone: &mut Vec<LayerOutcome>,
    ) -> Result<Option<(Vec<LayerOutcome>, LayerMetadata)>, Fault> {
        let target = self
            .target(files, latest_pointer, newest_metadata(existing))
            .await?;
        if scope != RowScope::Check
            && let Some(outcomes) = self.undo_edits(existing, files).await?
        {
            undone.extend(outcomes);
            return Ok(None);
        }

        // A pin does not carry over to another dataset, unless the job chooses a release of that.
        metadata.is_pinned &= metadata.dataset == latest_pointer.dataset || self.release.is_some();
        if let Some(release) = &target {
            metadata.set_release(release);
        }

        if scope == RowScope::Changes && self.is_current(&metadata, existing) {
            tracing::info!(release = metadata.number, "the copy is current");
            let layers = existing
                .iter()
                .map(|layer| match (&layer.metadata.layers, &self.layer) {
                    (None, Some(named)) => LayerOutcome::unchanged(named, &layer.metadata),
                    _ => LayerOutcome::unchanged(&layer.status.layer, &layer.metadata),
                });
            return Ok(Some((layers.collect(), metadata)));
        }

        let release = match target {
            Some(release) => release,
            None => recorded_release(files, &metadata).await?,
        };
        let Some(plan) = self.plan(metadata, existing, files, &release).await? else {
            return Ok(None);
        };

        let metadata = plan.metadata.clone();
        let layers = self.apply_plan(plan, scope).await?;
        Ok(layers.map(|layers| (layers, metadata)))
    }
}

/// Reads the release that a layer's metadata names.
async fn recorded_release(
    files: &ReleaseFiles,
    metadata: &LayerMetadata,
) -> Result<Release, Fault> {
    if !metadata.is_pinned {
        return files.release(&metadata.release).await;
    }
    let Some(release) = files.release_if_kept(&metadata.release).await? else {
        let detail = message!(
            "cannot read release {}: the layer stays at it, but the source no longer keeps it; hint: choose another release",
            metadata.number
        );
        return Err(Fault::new(FaultKind::Missing, detail).about(geoclaim_common::Setting::Release));
    };
    Ok(release)
}
