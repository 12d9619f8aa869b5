//! Downloads what the layers of a plan need, and then changes them in one transaction, or compares them.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind};
use geoclaim_copies::{
    GroupChange, GroupOutcome, LayerDescription, RowScope, TableChange, TableDifferences,
    TablePlace, TableRow, TableRows,
};
use geoclaim_shard::plumbing::{NoticeHandler, Worker};
use geoclaim_table::{
    Destination, LongNumbers, Losses, RowSort, Rows, SortedBatches, by_number,
    description::TableDescription,
};
use parking_lot::Mutex;

use super::{
    PullJob,
    metadata::LayerMetadata,
    outcome::LayerOutcome,
    plan::{GroupPlan, PullPlan, RowStrategy},
};
use crate::{
    Notice,
    base::selection::in_table,
    column_changes::column_changes,
    read::{GeometryMarks, RowOrigin, RowReading},
    release::{BatchReceiver, straight_rows},
};

/// The rows that a layer needs, in temporary files.
struct StagedChange {
    plan: Arc<PullPlan>,
    scope: RowScope,
    rows: SortedBatches,
    /// Number of those that the layer must not have.
    departures: u64,
    marks: GeometryMarks,
    /// Bytes that were downloaded for their large geometries.
    body_bytes: u64,
    /// What the table cannot hold of them.
    losses: Losses,
    numbers: LongNumbers,
    /// `None` if the descriptions of the layer stay.
    description: Option<TableDescription>,
}

/// Collects the rows of a [`StagedChange`].
struct ChangeStaging {
    sorter: RowSort,
    losses: Losses,
    numbers: LongNumbers,
    departures: u64,
}

impl PullJob {
    /// Downloads the rows that each layer needs, and then writes all layers in one transaction, or only
    /// compares them if `scope` is a check. Returns the outcome of each layer; `None` if another writer has
    /// changed one meanwhile.
    pub(super) async fn apply_plan(
        &self,
        group: GroupPlan,
        scope: RowScope,
    ) -> Result<Option<Vec<LayerOutcome>>, Fault> {
        let mut staged = Vec::new();
        let mut prefetcher = group.prefetcher(scope);
        for (index, plan) in group.layers.iter().enumerate() {
            if let Some(prefetcher) = &mut prefetcher {
                prefetcher.reach(index).await?;
            }
            let change = Box::pin(self.stage_layer(plan, scope)).await;
            staged.push(change.map_err(|fault| in_table(&plan.table.name, fault))?);
        }
        drop(prefetcher);

        let place = self.place()?;
        let on_notice = Arc::clone(&self.on_notice);
        Worker::run(&self.progress, move |worker| {
            let mut dropped = group
                .dropped
                .iter()
                .map(|status| LayerOutcome::of_dropped(&place, status))
                .collect::<Result<Vec<_>, _>>()?;
            let Some(outcome) = write_layers(&place, &group, &staged, scope, &on_notice, worker)?
            else {
                return Ok(None);
            };

            let mut layers = Vec::new();
            for (change, differences) in staged.iter().zip(outcome.differences) {
                change.log(&differences);
                layers.push(change.outcome(differences, &on_notice));
            }
            if scope != RowScope::Check {
                tracing::info!(
                    release = group.metadata.number,
                    layers = staged.len(),
                    "committed the copy"
                );
            }
            for cause in outcome.remarks {
                on_notice(&Notice::ForeignKeyChanged { cause });
            }

            for (layer, count) in dropped.iter_mut().zip(outcome.set_aside) {
                layer.pulled.own_values_set_aside = count;
            }
            layers.extend(dropped);
            for notice in layers.iter().flat_map(LayerOutcome::notices) {
                on_notice(&notice);
            }
            Ok(Some(layers))
        })
        .await
    }

    /// Chooses a strategy for one layer, and downloads its rows and, if needed, its descriptions.
    async fn stage_layer(
        &self,
        plan: &Arc<PullPlan>,
        job_scope: RowScope,
    ) -> Result<StagedChange, Fault> {
        let (strategy, scope) = plan.strategy(job_scope);
        tracing::info!(
            layer = plan.layer,
            release = plan.metadata.number,
            plan = strategy.describe(),
            "planned the layer"
        );

        let mut staged = match (
            self.stage_rows(plan, strategy.clone(), job_scope).await,
            strategy,
        ) {
            // A sweep deletes the change sets that are older than the base. The region can be read
            // without them.
            (Err(fault), RowStrategy::Changes(sets))
                if fault.kind != FaultKind::Unavailable
                    && sets.len() > plan.table.since_base().len() =>
            {
                self.stage_rows(plan, RowStrategy::Digests, job_scope)
                    .await?
            }
            (staged, _) => staged?,
        };
        staged.scope = scope;

        let wider_types = staged.numbers.wider_types(&plan.shape);
        if !wider_types.is_empty() {
            let wider = Arc::make_mut(&mut staged.plan);
            wider.shape.widen(&wider_types);
            wider.metadata.wider_types.extend(wider_types);
            // A column with another type needs all its values again.
            if scope == RowScope::Changes {
                return Box::pin(self.stage_layer(&staged.plan, job_scope)).await;
            }
        }
        tracing::info!(
            layer = plan.layer,
            rows = staged.rows.rows,
            body_bytes = staged.body_bytes,
            "downloaded the rows"
        );

        if plan.needs_description(scope) {
            staged.description = Some(plan.files.description(&plan.table).await?);
        }
        Ok(staged)
    }

    /// Downloads, verifies and clips the rows that a layer needs, and sorts them into temporary files.
    async fn stage_rows(
        &self,
        plan: &Arc<PullPlan>,
        strategy: RowStrategy,
        scope: RowScope,
    ) -> Result<StagedChange, Fault> {
        let destination = match plan.place {
            TablePlace::GeoPackage(_) => Destination::GeoPackage,
            TablePlace::Postgis(_) => Destination::Postgres,
        };
        let schema = &plan.table.schema;
        let staging = Arc::new(Mutex::new(ChangeStaging {
            sorter: RowSort::new(by_number, &self.settings.spool),
            losses: Losses::default(),
            numbers: LongNumbers::default(),
            departures: 0,
        }));
        let copy_geometries = plan.copy_geometries(&strategy, scope);

        let mut body_bytes = 0;
        // Without a change set since the layer's release, there is nothing to download.
        if !matches!(&strategy, RowStrategy::Changes(sets) if sets.is_empty()) {
            staging.lock().losses = schema.losses(&plan.shape, destination, plan.metadata.clips());
            let schema_to_straighten = plan.straightens_edges.then(|| schema.clone());
            let shared = Arc::clone(&staging);
            let take = move |rows: Rows| {
                let rows = match &schema_to_straighten {
                    Some(schema) => straight_rows(rows, schema)?,
                    None => rows,
                };
                let losses = Losses::of(&rows, destination);
                let mut staging = shared.lock();
                staging.losses.merge(losses);
                if destination == Destination::GeoPackage {
                    staging.numbers.add(&rows);
                }
                // A row without a digest stands for a feature that must leave the layer.
                staging.departures += (0..rows.len())
                    .filter(|row| rows.digest(*row).is_none())
                    .count() as u64;
                staging.sorter.push(rows)
            };

            let mut origin = RowOrigin::of(&plan.table);
            origin.held.clone_from(&copy_geometries);
            body_bytes = self.download(plan, strategy, origin, take).await?;
        }

        let plan = Arc::clone(plan);
        Worker::run(&self.progress, move |_| {
            let mut staging = staging.lock();
            Ok(StagedChange {
                plan,
                // The caller sets the real scope and the description.
                scope: RowScope::Changes,
                rows: staging.sorter.finish()?,
                departures: staging.departures,
                marks: copy_geometries
                    .map(|geometries| geometries.after.lock().clone())
                    .unwrap_or_default(),
                body_bytes,
                losses: std::mem::take(&mut staging.losses),
                numbers: std::mem::take(&mut staging.numbers),
                description: None,
            })
        })
        .await
    }

    /// Passes the rows that `strategy` finds to `take`. Returns the bytes downloaded for large geometries.
    async fn download(
        &self,
        plan: &Arc<PullPlan>,
        strategy: RowStrategy,
        origin: RowOrigin,
        take: impl Fn(Rows) -> Result<(), Fault> + Send + Sync + 'static,
    ) -> Result<u64, Fault> {
        let mut reading = RowReading {
            areas: plan.areas.clone(),
            is_clipping: plan.metadata.clips(),
            choice: plan.choice.clone(),
            // Unless all rows are read, the layer must learn which features leave the selection.
            passes_absent: !matches!(strategy, RowStrategy::All),
            ..RowReading::of_release(&plan.files, &self.settings, &self.progress)
        };
        reading.settings.topic.clone_from(&plan.metadata.topic);

        let memory_bytes = self.settings.budget_bytes / 4;
        let plan = Arc::clone(plan);
        let produce = move |receiver: &mut dyn BatchReceiver, worker: &Worker| {
            plan.send_needed_rows(&strategy, memory_bytes, worker, receiver)
        };
        let report = reading.run_table(origin, Arc::new(take), produce).await?;

        if let Some(first) = &report.first_fault {
            let detail = message!(
                "cannot read {} of the features, such as {first}; hint: check that the server gives their bodies (IIS needs a MIME type for .zst), or let the publisher push all features again",
                report.unreadable
            );
            return Err(Fault::new(FaultKind::Corrupt, detail)
                .caused_by(first)
                .about(geoclaim_common::Setting::Resend));
        }
        Ok(report.bytes_fetched)
    }
}

impl StagedChange {
    /// Returns the metadata to store with the layer, as JSON.
    fn metadata(&self) -> String {
        let mut metadata = self.plan.metadata.clone();
        metadata.geometry_marks.clone_from(&self.marks);
        metadata.to_json()
    }

    /// Returns the rows. They are read several times, and the count begins anew each time.
    fn counted_rows<'a>(&'a self, worker: &'a Worker) -> TableRows<'a> {
        worker.begin(match self.scope {
            RowScope::Check => "rows compared",
            _ => "rows written",
        });
        worker.count_to(self.rows.rows);

        let batches = self.rows.all().map(|rows| {
            let rows = rows?;
            worker.count_many(rows.len() as u64)?;
            Ok(rows)
        });
        TableRow::all(batches, self.plan.metadata.salt())
    }

    /// Compares the layer with the staged rows. If the copy has no layer of this name, all rows count as
    /// missing.
    fn compare(&self, change: &TableChange<'_>) -> Result<Option<TableDifferences>, Fault> {
        if self
            .plan
            .existing
            .as_ref()
            .is_some_and(|existing| !existing.is_renamed)
        {
            return self.plan.place.compare(&self.plan.layer, change);
        }
        Ok(Some(TableDifferences {
            missing: self.rows.rows,
            ..TableDifferences::default()
        }))
    }

    /// Logs the counts of a comparison, or of the applied changes.
    fn log(&self, differences: &TableDifferences) {
        let layer = &self.plan.layer;
        if self.scope == RowScope::Check {
            tracing::info!(
                layer,
                equal = differences.equal,
                missing = differences.missing,
                different = differences.different,
                extra = differences.extra,
                "compared the layer"
            );
        } else {
            tracing::info!(
                layer,
                added = differences.missing,
                changed = differences.different,
                deleted = differences.extra,
                "applied the changes"
            );
        }
    }

    /// Returns the outcome of the layer, and gives notices about lost values, descriptions and schema
    /// changes.
    fn outcome(
        &self,
        mut differences: TableDifferences,
        on_notice: &NoticeHandler,
    ) -> LayerOutcome {
        let PullPlan {
            layer,
            metadata,
            existing,
            ..
        } = &*self.plan;
        let losses = self.losses.sentences();
        for notice in Notice::of_losses(&format!("the layer {layer:?}"), losses.clone()) {
            on_notice(&notice);
        }
        for cause in std::mem::take(&mut differences.remarks) {
            on_notice(&Notice::DescriptionDiffers {
                layer: layer.clone(),
                cause,
            });
        }
        if self.scope != RowScope::Check {
            self.notify_of_schema_changes(on_notice);
        }

        let mut outcome = LayerOutcome::of(layer, metadata, differences);
        outcome.pulled.release_before = existing.as_ref().map(|existing| existing.metadata.number);
        outcome.pulled.losses = losses;
        outcome.pulled.body_bytes = self.body_bytes;
        outcome
    }

    /// Gives a notice if the layer was renamed, and one for each column that has changed.
    fn notify_of_schema_changes(&self, on_notice: &NoticeHandler) {
        let layer = &self.plan.layer;
        if let Some(former) = self.plan.lineage.former_name.clone() {
            on_notice(&Notice::LayerRenamed {
                former,
                layer: layer.clone(),
            });
        }

        if let Some(existing) = &self.plan.existing {
            let before = &existing.status.shape.columns;
            let is_exact = true;
            for change in column_changes(before, &self.plan.shape.columns, is_exact) {
                let change = format!("in the layer {layer:?}, {change}");
                on_notice(&Notice::ColumnChanged { change });
            }
        }
    }
}

/// Writes the staged changes in one transaction, or only compares the layers with them if `scope` is a check.
/// Returns `None` if another writer has changed a layer meanwhile. Blocks.
fn write_layers(
    place: &TablePlace,
    group: &GroupPlan,
    staged: &[StagedChange],
    scope: RowScope,
    on_notice: &NoticeHandler,
    worker: &Worker,
) -> Result<Option<GroupOutcome>, Fault> {
    // While other sessions hold a lock, a notice is given each time that they change.
    let last_holders = Mutex::new(String::new());
    let on_wait = |holders: &str| {
        if std::mem::replace(&mut *last_holders.lock(), holders.to_owned()) != holders {
            let layer = match staged {
                [only] => only.plan.layer.clone(),
                _ => group.metadata.layers.clone().unwrap_or_default(),
            };
            on_notice(&Notice::WaitingForLock {
                layer,
                holders: holders.to_owned(),
            });
        }
        // Fails if the job was stopped.
        worker.count_many(0)
    };

    // The changes borrow these.
    let metadata_and_rows: Vec<_> = staged
        .iter()
        .map(|change| {
            let is_withheld = |column: &str| change.plan.table.rules.withholds(column);
            (
                change.metadata(),
                || change.counted_rows(worker),
                is_withheld,
            )
        })
        .collect();
    let mut changes = Vec::new();
    for (staged, (metadata, rows, is_withheld)) in staged.iter().zip(&metadata_and_rows) {
        let plan = &*staged.plan;
        let change = TableChange {
            expected: plan
                .existing
                .as_ref()
                .map(|existing| existing.status.note.as_str()),
            note: Some(metadata),
            shape: &plan.shape,
            ids_before: &plan.ids_before,
            ids: &plan.ids,
            lineage: &plan.lineage,
            scope: staged.scope,
            keeps_edits: plan
                .existing
                .as_ref()
                .is_some_and(|existing| existing.status.may_be_edited()),
            is_withheld,
            rows,
            row_count: staged.rows.rows,
            departure_count: staged.departures,
            description: LayerDescription {
                stamp: &group.stamp,
                content: staged.description.as_ref(),
            },
            // Users can rely on the released names of the bookkeeping. So it is hidden only for
            // layers that use a function which is newer than those names.
            hides_bookkeeping: plan.metadata.layers.is_some()
                || plan.metadata.is_like_source
                || plan.table.description.is_some(),
            spool: worker.spool(),
            on_wait: &on_wait,
        };
        changes.push((plan.layer.as_str(), change));
    }

    if scope == RowScope::Check {
        let differences = staged
            .iter()
            .zip(&changes)
            .map(|(staged, (_, change))| staged.compare(change))
            .collect::<Result<Option<_>, _>>()?;
        return Ok(differences.map(|differences| GroupOutcome {
            differences,
            ..GroupOutcome::default()
        }));
    }

    let scopes = group
        .dropped
        .iter()
        .map(|status| LayerMetadata::of(status).map(|metadata| metadata.scope(&status.shape)))
        .collect::<Result<Vec<_>, _>>()?;
    place.apply(&GroupChange {
        changes: &changes,
        dropped: &group.dropped,
        dropped_scopes: &scopes,
        withheld: &group.withheld,
        are_related: staged
            .iter()
            .any(|change| change.plan.metadata.table.is_some())
            || !group.dropped.is_empty(),
        is_partial: staged
            .iter()
            .any(|change| change.plan.areas.is_some() || change.plan.choice.filter.is_some()),
    })
}
