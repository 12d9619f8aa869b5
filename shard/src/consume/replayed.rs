//! Finds the features that the areas had where a run begins, so that lines can show their removal.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, stream::ReplayFrom};
use geoclaim_consumer::sink::Features;

use crate::{
    Connection,
    base::worker::Worker,
    copy::CopyContext,
    state::{CurrentState, starts_of},
    topics::blocking,
};

/// Returns the features near the areas before a replay of `group`. If the topic no longer has that
/// state, the result stands for all features.
pub(super) async fn held_before(
    context: &CopyContext,
    now: &CurrentState,
    group: &str,
    from: &ReplayFrom,
) -> Result<Features, Fault> {
    if matches!(from, ReplayFrom::Start) {
        return Ok(Features::default());
    }

    let connection = context.connection.clone();
    let group = group.to_owned();
    let from = from.clone();
    let offsets = blocking(move || first_offsets(&connection, &group, &from)).await?;
    held_at(context, now, &offsets).await
}

/// Returns the features near the areas before these offsets, or else a result that stands for all features.
pub(super) async fn held_at(
    context: &CopyContext,
    now: &CurrentState,
    offsets: &BTreeMap<i32, i64>,
) -> Result<Features, Fault> {
    let unknown = Features::default().partial();
    let Some(earlier) = now.before(offsets).await? else {
        return Ok(unknown);
    };

    let wanted_span = earlier.span.clone();
    let region = context.region(earlier).await?;
    // The reader takes a later state if the wanted one was deleted meanwhile.
    if region.reader.state.span != wanted_span || !region.reader.is_complete() {
        return Ok(unknown);
    }

    Worker::run(&context.progress, move |worker| {
        let mut features = Features::default();
        region.each_row(worker, |row| {
            features.add(&row.entry.feature_id);
            Ok(())
        })?;
        Ok(features)
    })
    .await
}

/// Returns the offsets at which a replay begins. With Kafka, its group has them already. Blocks.
#[cfg_attr(not(feature = "gpkg"), allow(unused_variables))]
fn first_offsets(
    connection: &Connection,
    group: &str,
    from: &ReplayFrom,
) -> Result<BTreeMap<i32, i64>, Fault> {
    let location = connection.place();
    let topic = connection.topic_name();
    #[cfg(feature = "gpkg")]
    if let Some(directory) = location.directory() {
        return Ok([(0, directory.open(topic)?.begin(from)?)].into());
    }
    let positions = location.positions(topic, group)?()?;
    Ok(starts_of(&positions))
}
