//! Publisher and consumer of the demo.

use std::{collections::HashMap, sync::Arc};

use geoclaim::{
    AreaSet, ConsumeJob, ConsumeReport, IdRule, PublishReport, PublishSettings, Source, Verified,
    areas::Area,
    input::{LongEdges, MeasureOptions, ScanOptions},
    sink::{
        Change, Effect,
        gpkg::{GeoPackageHook, GeoPackageSink, rusqlite},
    },
};
use geoclaim_geometry::geojson::BodyCrs;
use parking_lot::Mutex;

use super::directory::DemoDirectory;
use crate::{
    commands::{
        consume::{Backlog, consume},
        publish::{print_problems, publish},
    },
    failure::Failure,
    output::progress::ProgressLine,
    signals::Stop,
};

/// Rule for the ids of the features. It needs no options.
pub(super) const ID_RULE: IdRule = IdRule::Content;

/// Ids of the areas that each feature meets. Features outside all areas are missing.
pub(super) type MetAreas = HashMap<String, Vec<Arc<str>>>;

/// Publishes all sources. Their coordinates are in the given CRS.
pub(super) async fn publish_all(
    sources: Vec<Source>,
    crs: BodyCrs,
    directory: &DemoDirectory,
    stop: &Stop,
) -> Result<PublishReport, Failure> {
    let progress = ProgressLine::of_work();
    let job = directory
        .connection()
        .publish(sources)
        .settings(PublishSettings {
            id_rule: ID_RULE,
            measure: MeasureOptions {
                scan: ScanOptions::for_crs(crs),
                cover_bytes: geoclaim_common::limits::COVER_BYTES,
                long_edges: LongEdges::Suspect,
            },
            ..PublishSettings::default()
        })
        .on_problem(print_problems())
        .open()
        .await?;
    let (published, failure) = publish(job, &progress, stop.requested()).await;
    failure.map_or(Ok(published.report), Err)
}

/// Consumes the whole topic. Also returns the areas of each feature.
pub(super) async fn consume_all(
    areas: &[Area],
    directory: &DemoDirectory,
    stop: &Stop,
) -> Result<(ConsumeReport, MetAreas), Failure> {
    let met = Arc::new(AreaRecorder::default());
    let job = job(areas, directory, Arc::clone(&met))?
        .until_end()
        .open()
        .await?;
    let (consumed, failure) = consume(
        job,
        &ProgressLine::of_work(),
        &Backlog::default(),
        stop.requested(),
    )
    .await;
    if let Some(failure) = failure {
        return Err(failure);
    }
    let met = std::mem::take(&mut *met.0.lock());
    Ok((consumed.report, met))
}

/// Compares the copy with the state of the topic.
pub(super) async fn verify(areas: &[Area], directory: &DemoDirectory) -> Result<Verified, Failure> {
    Ok(job(areas, directory, Arc::default())?.verify().await?)
}

fn job(
    areas: &[Area],
    directory: &DemoDirectory,
    met: Arc<AreaRecorder>,
) -> Result<ConsumeJob, Failure> {
    let sink = GeoPackageSink::open(directory.geopackage(), "demo")?.with_statements(met);
    let job = directory.connection().consume_into(sink).name("demo");
    Ok(job.areas(AreaSet::new(areas.to_vec())))
}

/// Remembers the areas of each feature that the sink stores.
#[derive(Debug, Default)]
struct AreaRecorder(Mutex<MetAreas>);

impl GeoPackageHook for AreaRecorder {
    fn run(
        &self,
        _transaction: &rusqlite::Transaction<'_>,
        batch: &[Change],
        _effects: &[Effect],
    ) -> rusqlite::Result<()> {
        let mut met = self.0.lock();
        for change in batch {
            if let Some(state) = change.state() {
                met.insert(change.feature_id.clone(), state.areas.clone());
            }
        }
        Ok(())
    }
}
