//! What a push would change, feature by feature.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, clock::Stopwatch, envelope::Content};
use geoclaim_geometry::{geojson::BodyCrs, reproject};

use super::{
    PushJob, Pushed,
    compare::is_equal,
    examine::{ExaminedInput, RowUse},
};
use crate::{
    AreaSet, ConsumeSettings, RegionFeature, TableDiff,
    diff::{Sides, TableSide},
    notice::NoticeList,
    read::{RowReading, state_of},
    state::{Delta, FeatureRow, RowSorter, Worker, difference, release::ReleaseFiles},
};

/// Result of [`PushJob::preview`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PushPreview {
    /// What the push would report.
    pub pushed: Pushed,
    /// How the input differs from the latest release. Before the first one, all features are added.
    pub diff: TableDiff,
    /// Why the guards would refuse the push.
    pub refusal: Option<Fault>,
}

impl PushJob {
    /// Compares the sources with the latest release, as a [dry run](Self::dry_run) does, and keeps the old and
    /// new values of all changes. Writes nothing.
    ///
    /// # Errors
    /// Returns the errors of a push, apart from those of its guards.
    pub async fn preview(mut self) -> Result<PushPreview, Fault> {
        let (started, notices) = (
            Stopwatch::start(),
            NoticeList::new(self.connection.notice_handler()),
        );
        self.prepare().await?;
        if self.restored.is_some() {
            return Err(Fault::configuration(
                "cannot preview a rollback: it has no sources; compare the two releases instead",
            ));
        }
        let (job, store, before, candidate) = Box::pin(self.try_out(RowUse::All, &notices)).await?;
        let (pushed, refusal) = (
            job.report(&candidate, before.as_ref()),
            candidate.refusal.clone(),
        );
        let (sides, shape) = (Sides::new(&job.settings.spool), candidate.shape.clone());
        let (files, release, new) = (
            ReleaseFiles::of(&store, job.connection.topic_name()),
            before.clone(),
            sides.clone(),
        );
        let old = Worker::run(&job.progress, move |worker| {
            let (mut old, world) = (RowSorter::new(worker), Arc::new(AreaSet::world()));
            let region = release
                .map(|it| files.region(&it, None, worker))
                .transpose()?;
            let earlier = region
                .map(|it| it.present())
                .transpose()?
                .into_iter()
                .flatten();
            worker.begin("features compared");
            for delta in difference(
                earlier,
                |it| &it.entry.feature_id,
                candidate.input.rows.all()?,
            ) {
                match worker.count().and(delta)? {
                    Delta::Wanted(row, Some(held)) if is_equal(&held.entry, &row.entry) => {}
                    Delta::Wanted(row, held) => {
                        new.push(TableSide::New, &candidate.feature(&row, &world, worker)?)?;
                        held.iter().try_for_each(|it| old.push(it))?;
                    }
                    Delta::Unwanted(held) => old.push(&held)?,
                }
            }
            old.finish()
        });
        let mut settings = ConsumeSettings {
            body_bytes: job.settings.body_bytes,
            spool: job.settings.spool.clone(),
            ..ConsumeSettings::default()
        };
        settings.retry.fresh_window = std::time::Duration::ZERO;
        let reading = RowReading {
            store,
            areas: None,
            is_clipping: false,
            choice: Default::default(),
            is_for_copy: false,
            settings,
            cache: None,
            progress: job.progress(),
        };
        sides.read(TableSide::Old, old.await?, reading).await?;
        let diff = sides
            .compare(
                before.as_ref().map(|it| (it.number, &it.schema)),
                (None, &shape),
                &job.progress,
            )
            .await?;
        let pushed = Pushed {
            notices: notices.all(),
            seconds: started.elapsed().as_secs_f64(),
            ..pushed
        };
        Ok(PushPreview {
            pushed,
            diff,
            refusal,
        })
    }
}

impl ExaminedInput {
    fn feature(
        &self,
        row: &FeatureRow,
        world: &Arc<AreaSet>,
        worker: &Worker,
    ) -> Result<RegionFeature, Fault> {
        let envelope = Envelope::decode(&row.envelope)?;
        let body = match envelope.content {
            Content::Claim(claim) => self.input.body(
                row.entry.position.offset.unsigned_abs() - 1,
                claim.length,
                worker,
            )?,
            Content::Inline(body) => body.bytes,
            _ => Default::default(),
        };
        let epsg = reproject::of_published(&envelope.crs).map_err(Fault::malformed)?;
        let state = state_of(
            body,
            epsg.map_or(BodyCrs::IgnoredMember, BodyCrs::Epsg),
            world,
        )?;
        RegionFeature::of_state(&envelope.feature_id, &state, worker.spool())
    }
}
