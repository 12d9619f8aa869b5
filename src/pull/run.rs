//! Run of a pull: finds what differs, downloads it, and changes the table.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, FaultKind,
    clock::Stopwatch,
    store::{Traffic, open_source},
    table::{Destination, Losses, RowSort, Rows, SortedBatches, by_number},
};
use geoclaim_consumer::sink::{
    ColumnFlaw,
    table::{IdOrigin, RowScope, TableChange, TableDifferences, TablePlace, TableRow, TableRows},
};
use parking_lot::Mutex;

use super::{
    PullJob, Pulled, ReleaseChoice,
    note::CopyNote,
    plan::{PullPlan, Way},
};
use crate::{
    Notice, Verified,
    read::RowReading,
    state::{
        Worker,
        release::{BatchTaker, Release, ReleaseFiles, check_name, no_dataset, straight_rows},
    },
};

/// Number of times that a pull begins, while its release or its copy is replaced.
const ATTEMPTS: usize = 10;

/// What a run has done.
#[derive(Default)]
pub(super) struct PullOutcome {
    pub(super) pulled: Pulled,
    differences: TableDifferences,
}

/// The rows that a table needs, in temporary files.
struct StagedChange {
    rows: SortedBatches,
    /// Bytes that were downloaded for their large geometries.
    body_bytes: u64,
    /// What the table cannot hold of them.
    losses: Losses,
}

/// Returns where the ids of a layer come from. A note of an earlier version does not say, but its release does.
async fn ids_of(
    held: Option<&CopyNote>,
    files: &ReleaseFiles,
    wanted: &Release,
) -> Result<IdOrigin, Fault> {
    let Some(held) = held else {
        return Ok(IdOrigin::default());
    };
    let mut own = None;
    if held.id_rule.is_none() && held.release != wanted.digest {
        own = files.release_if_kept(&held.release).await?;
    }
    Ok(held.ids(&own.as_ref().unwrap_or(wanted).table.rules.id))
}

impl PullJob {
    /// Runs the job on its layer. With [`RowScope::Changes`], it does as little as makes the layer right.
    pub(super) async fn run(&self, scope: RowScope) -> Result<PullOutcome, Fault> {
        let (started, mut traffic) = (Stopwatch::start(), Vec::new());
        self.settings.validate()?;
        // A pull without news writes nothing, and other programs would lay such a log over the file.
        #[cfg(feature = "gpkg")]
        if let TablePlace::GeoPackage(path) = self.place()?
            && scope != RowScope::Check
        {
            let discard = move || {
                geoclaim_common::sqlite::discard_if_foreign(&path).map_err(|error| {
                    Fault::configuration(format!(
                        "cannot check the log of {}: {error}; check its permissions",
                        path.display()
                    ))
                })
            };
            crate::topics::blocking(discard).await?;
        }
        for _ in 0..ATTEMPTS {
            if let Some(mut outcome) = Box::pin(self.attempt(scope, &mut traffic)).await? {
                #[cfg(feature = "gpkg")]
                if scope != RowScope::Check
                    && let Some(notice) = self.copy.remaining_log().await
                {
                    outcome.pulled.needs_log = true;
                    (self.on_notice)(&notice);
                }
                outcome.pulled.bytes_downloaded = traffic.iter().map(|it| it.bytes()).sum();
                outcome.pulled.requests = traffic.iter().map(|it| it.requests()).sum();
                outcome.pulled.seconds = started.elapsed().as_secs_f64();
                return Ok(outcome);
            }
        }
        Err(Fault::unavailable(
            "cannot pull: other jobs keep changing the copy or the dataset; try again",
        ))
    }

    /// Returns `None` if the run must begin again.
    async fn attempt(
        &self,
        scope: RowScope,
        all_traffic: &mut Vec<Arc<Traffic>>,
    ) -> Result<Option<PullOutcome>, Fault> {
        let layer = self.layer.clone().unwrap_or_default();
        let status = self.statuses(Some(&layer)).await?.pop();
        let held = status.as_ref().map(CopyNote::of).transpose()?;
        if held.is_none() && scope == RowScope::Check {
            return Err(Fault::new(
                FaultKind::Missing,
                format!("cannot verify the layer {layer:?}: the copy lacks it; pull it first"),
            ));
        }
        let mut note = self.wanted(held.clone()).await?;
        let url = self.store.clone().unwrap_or_else(|| note.store.clone());
        let topic = self.topic.clone().unwrap_or_else(|| note.topic.clone());
        check_name(&topic)?;
        let (store, traffic) = open_source(&url, self.memory.clone())?;
        all_traffic.push(Arc::clone(&traffic));
        let files = ReleaseFiles::of(&store, &topic);
        let offered = files.pointer().await;
        let offered = offered.and_then(|it| it.ok_or_else(|| no_dataset(&url, Some(&topic))));
        let offered = offered.map_err(|fault| note.advise(&url, fault))?;
        // The source that the layer has does not have this dataset.
        if note.dataset != offered.dataset && self.store.is_some() {
            note.set_store(&url);
        }
        if note.dataset != offered.dataset {
            note.topic.clone_from(&topic);
        }
        let (mut pulled, watched) = (
            Pulled {
                layer,
                topic,
                ..Pulled::default()
            },
            files.clone(),
        );
        let work = async {
            let release = self.target(&files, &offered, held.as_ref()).await?;
            note.is_pinned &= note.dataset == offered.dataset || self.release.is_some();
            if let Some(release) = &release {
                (note.dataset, note.number, note.release) = (
                    release.dataset.clone(),
                    release.number,
                    release.digest.clone(),
                );
            }
            (pulled.release, pulled.is_pinned) = (note.number, note.is_pinned);
            pulled.release_before = held.as_ref().map(|it| it.number);
            let is_intact = status.as_ref().is_some_and(|it| it.is_intact);
            if scope == RowScope::Changes
                && is_intact
                && held.as_ref() == Some(&note)
                && !note.has_unbound_filter()
            {
                return Ok(Some(PullOutcome {
                    pulled,
                    ..PullOutcome::default()
                }));
            }
            let release = match release {
                Some(release) => release,
                None if note.is_pinned => files.release_if_kept(&note.release).await?.ok_or_else(|| {
                    let detail = format!("cannot read release {}: the layer stays at it, but the source no longer keeps it; choose another release", note.number);
                    Fault::new(FaultKind::Missing, detail).about(crate::Setting::Release)
                })?,
                None => files.release(&note.release).await?,
            };
            note.id_rule = Some(release.table.rules.id.clone());
            note.note_filter_types(&release.table.schema.columns);
            let ids_before = ids_of(held.as_ref(), &files, &release).await?;
            let chosen = note
                .choice
                .of_dataset(&release.table.upgraded().schema, note.clips());
            let (choice, mut shape) = chosen.map_err(|fault| {
                match held.as_ref().is_some_and(|it| it.choice == note.choice) {
                    true => fault.advising(&format!(
                        "the layer remembers this selection, which release {} no longer fits",
                        release.number
                    )),
                    false => fault,
                }
            })?;
            release.table.make_room_for_cuts(&mut shape);
            let before = status
                .as_ref()
                .map(|it| &it.shape)
                .filter(|_| self.crs != Some(crate::TargetCrs::Source));
            let wanted = shape.clone();
            let is_straight = before.is_some_and(|it| shape.stay_usable_as(it));
            note.keeps_geometry_column = shape != wanted;
            let plan = PullPlan {
                areas: release.table.areas_for(note.areas().as_ref())?,
                is_straight,
                place: self.place()?,
                layer: pulled.layer.clone(),
                status,
                ids: note.ids(""),
                ids_before,
                note,
                files,
                release,
                choice,
                shape: shape.of_copy(),
            };
            self.carry_out(Arc::new(plan), held.as_ref(), scope, pulled)
                .await
        };
        let done = tokio::select! {
            done = work => done,
            outage = traffic.outage() => Err(outage),
        };
        match done {
            // A sweep can have deleted the release.
            Err(fault)
                if fault.kind != FaultKind::Unavailable
                    && watched
                        .pointer()
                        .await
                        .is_ok_and(|now| now.is_some_and(|it| it != offered)) =>
            {
                Ok(None)
            }
            done => done,
        }
    }

    /// Returns the note with the source and the selection of this job.
    async fn wanted(&self, held: Option<CopyNote>) -> Result<CopyNote, Fault> {
        let is_new = held.is_none();
        let mut note = match held {
            Some(held) => held,
            None => CopyNote::new(self.topic_of_new_layer().await?),
        };
        if let Some(url) = self.store.as_ref().filter(|_| is_new || !self.keeps_store) {
            note.set_store(url);
        }
        if let Some(name) = self.topic.as_ref().filter(|_| !self.keeps_topic) {
            note.topic.clone_from(name);
        }
        self.areas
            .iter()
            .for_each(|areas| note.set_areas(areas.as_deref()));
        note.choice.filter = self.filter.clone().unwrap_or(note.choice.filter);
        note.choice.columns = self.columns.clone().unwrap_or(note.choice.columns);
        note.choice.epsg = self.crs.map_or(note.choice.epsg, crate::TargetCrs::code);
        note.keeps_geometry_column &= self.crs != Some(crate::TargetCrs::Source);
        note.is_clipping = self.is_clipping.unwrap_or(note.is_clipping);
        note.is_pinned = self
            .release
            .map_or(note.is_pinned, |it| it != ReleaseChoice::Latest);
        if note.clips() && cfg!(not(feature = "objects")) {
            let detail = "cannot clip the features: it is not compiled in; build geoclaim with the feature objects";
            return Err(Fault::configuration(detail).about(crate::Setting::CargoFeatures));
        }
        Ok(note)
    }

    async fn carry_out(
        &self,
        plan: Arc<PullPlan>,
        held: Option<&CopyNote>,
        scope: RowScope,
        mut pulled: Pulled,
    ) -> Result<Option<PullOutcome>, Fault> {
        let continues = plan.status.as_ref().is_some_and(|it| {
            it.is_intact && it.shape == plan.shape && plan.ids == plan.ids_before
        });
        let sets = held
            .filter(|it| it.has_selection_of(&plan.note))
            .and_then(|it| plan.release.since(&it.release));
        let (way, scope) = match scope {
            RowScope::Changes if continues => (
                sets.map_or(Way::Digests, |it| Way::Changes(it.to_vec())),
                scope,
            ),
            RowScope::Changes => (Way::All, RowScope::Whole),
            _ => (Way::All, scope),
        };
        let StagedChange {
            rows,
            body_bytes,
            losses,
        } = match (self.stage(&plan, way.clone()).await, way) {
            // A sweep deletes the sets before the base, which the region does not need.
            (Err(fault), Way::Changes(sets))
                if fault.kind != FaultKind::Unavailable
                    && sets.len() > plan.release.table.since_base().len() =>
            {
                self.stage(&plan, Way::Digests).await?
            }
            (staged, _) => staged?,
        };
        let on_notice = Arc::clone(&self.on_notice);
        let applied = Worker::run(&self.progress, move |worker| {
            let step = match scope {
                RowScope::Check => "rows compared",
                _ => "rows written",
            };
            let told = Mutex::new(String::new());
            let on_wait = |holders: &str| {
                if std::mem::replace(&mut *told.lock(), holders.to_owned()) != holders {
                    let (layer, holders) = (plan.layer.clone(), holders.to_owned());
                    on_notice(&Notice::WaitingForLock { layer, holders });
                }
                worker.count_many(0)
            };
            // The rows are read several times, and the count begins anew each time.
            let counted = || -> TableRows<'_> {
                worker.begin(step);
                worker.count_to(rows.rows);
                let count = |rows: Result<Rows, Fault>| {
                    rows.and_then(|it| worker.count_many(it.len() as u64).map(|()| it))
                };
                TableRow::all(rows.all().map(count), plan.note.salt())
            };
            let change = TableChange {
                expected: plan.status.as_ref().map(|it| &*it.note),
                note: Some(&plan.note.text()),
                shape: &plan.shape,
                ids_before: &plan.ids_before,
                ids: &plan.ids,
                scope,
                rows: &counted,
                spool: worker.spool(),
                on_wait: &on_wait,
            };
            match scope {
                RowScope::Check => plan.place.compare(&plan.layer, &change),
                _ => plan
                    .place
                    .write(|transaction| transaction.apply(&plan.layer, &change)),
            }
        });
        Ok(applied.await?.map(|differences| {
            let place = format!("the layer {:?}", pulled.layer);
            pulled.losses = losses.sentences();
            Notice::of_losses(&place, pulled.losses.clone()).for_each(|it| (self.on_notice)(&it));
            (pulled.added, pulled.changed, pulled.deleted) = (
                differences.missing,
                differences.different,
                differences.extra,
            );
            pulled.body_bytes = body_bytes;
            PullOutcome {
                pulled,
                differences,
            }
        }))
    }

    /// Downloads, verifies and clips the rows that the table needs.
    async fn stage(&self, plan: &Arc<PullPlan>, way: Way) -> Result<StagedChange, Fault> {
        let areas = plan.areas.clone();
        let mut reading = RowReading {
            store: Arc::clone(&plan.files.0.store),
            areas: areas.clone(),
            is_clipping: plan.note.clips(),
            choice: plan.choice.clone(),
            passes_absent: !matches!(way, Way::All),
            settings: self.settings.clone(),
            cache: None,
            progress: self.progress.clone(),
        };
        // A body of a release is stored before the release is.
        (reading.settings.retry.fresh_window, reading.settings.topic) =
            (Duration::ZERO, plan.note.topic.clone());
        let destination = match plan.place {
            TablePlace::GeoPackage(_) => Destination::GeoPackage,
            TablePlace::Postgis(_) => Destination::Postgres,
        };
        let staging = Arc::new(Mutex::new((
            RowSort::new(by_number, &self.settings.spool),
            plan.release
                .table
                .schema
                .losses(&plan.shape, destination, plan.note.clips()),
        )));
        let straight = plan.is_straight.then(|| plan.release.table.schema.clone());
        let shared = Arc::clone(&staging);
        let take = move |rows: Rows| {
            let rows = match &straight {
                Some(shape) => straight_rows(rows, shape)?,
                None => rows,
            };
            let losses = Losses::of(&rows, destination);
            let mut staging = shared.lock();
            staging.1.merge(losses);
            staging.0.push(rows)
        };
        let origin = plan.origin(&way);
        let plan = Arc::clone(plan);
        let produce = move |taker: &mut dyn BatchTaker, worker: &Worker| {
            plan.each_needed(&way, areas.as_ref(), worker, taker)
        };
        let report = reading.run_table(origin, Arc::new(take), produce).await?;
        if let Some(first) = report.first_unreadable {
            let detail = format!(
                "cannot read {} of the features, such as {first}; check that the server gives their bodies (IIS needs a MIME type for .zst), or let the publisher push all features again",
                report.unreadable
            );
            return Err(Fault::new(FaultKind::Corrupt, detail).about(crate::Setting::Resend));
        }
        let finish = move |_: &Worker| {
            let mut staging = staging.lock();
            Ok(StagedChange {
                rows: staging.0.finish()?,
                body_bytes: report.bytes_fetched,
                losses: std::mem::take(&mut staging.1),
            })
        };
        Worker::run(&self.progress, finish).await
    }

    pub(super) async fn verified(self, repairs: bool) -> Result<Verified, Fault> {
        let (started, job) = (Stopwatch::start(), self.of_one_layer().await?);
        let repair = if repairs {
            job.run(RowScope::Whole).await?.pulled
        } else {
            Pulled::default()
        };
        let PullOutcome {
            pulled,
            differences,
        } = job.run(RowScope::Check).await?;
        let flaw = |(name, has, needs): (String, Option<String>, Option<String>)| {
            ColumnFlaw::of_table(name, has, needs)
        };
        Ok(Verified {
            behind: Some(
                pulled
                    .release
                    .saturating_sub(pulled.release_before.unwrap_or(0)),
            ),
            release: Some(pulled.release),
            layer: Some(pulled.layer),
            own_columns: differences.own_columns,
            equal: differences.equal,
            missing: differences.missing,
            extra: differences.extra,
            different: differences.different,
            index_flaw: differences.index_flaw,
            column_flaws: differences.columns.into_iter().map(flaw).collect(),
            examples: differences.examples,
            repaired: repair.added + repair.changed + repair.deleted,
            snapshot_bytes: job.progress.bytes_read(),
            seconds: started.elapsed().as_secs_f64(),
            ..Verified::default()
        })
    }
}
