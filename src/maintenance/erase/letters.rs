//! Deletes the outdated dead letters of the erased topics.
//!
//! A topic loses records only at its start. So the letters that stay are first appended again.

use std::{
    collections::{BTreeMap, HashSet},
    ops::ControlFlow,
};

use geoclaim_common::{Envelope, Fault, stream::OutgoingRecord};
use geoclaim_consumer::dead_letter::{Letter, receipt_for};
use geoclaim_shard::plumbing::{outdated_among, span};

use super::{Erased, Erasure, records::delete_before};
use crate::topics::default_dead_letters;

/// Partition and offset of a letter.
type LetterPosition = (i32, i64);

/// The letters of one topic, by their feature id and event id.
type LettersByEvent = BTreeMap<(String, String), Vec<LetterPosition>>;

/// Returns the names of the topics for the dead letters of the erased ones, each with its source.
pub(super) fn own_topics(erasure: &Erasure) -> BTreeMap<String, Option<&String>> {
    let mut own = BTreeMap::new();
    let named = erasure.job.connection.dead_letter_topic_name();
    own.insert(named, erasure.topics.first());
    for topic in &erasure.topics {
        own.insert(default_dead_letters(topic), Some(topic));
    }
    own
}

/// Deletes the outdated letters in those topics, and in each other one of the store that has only dead letters.
pub(super) async fn erase(erasure: &Erasure, erased: &mut Erased) -> Result<(), Fault> {
    let mut topics = own_topics(erasure);
    for topic in erasure.store_topics().await? {
        topics.entry(topic).or_default();
    }
    for (topic, source) in topics {
        if !erasure.topics.contains(&topic)
            && erasure.job.connection.place().has_topic(&topic).await?
        {
            erase_in(erasure, &topic, source, erased).await?;
        }
    }
    Ok(())
}

/// A record without the headers of a letter counts as one of `source`. If that is `None`, the topic stays as it is.
async fn erase_in(
    erasure: &Erasure,
    topic: &str,
    source: Option<&String>,
    erased: &mut Erased,
) -> Result<(), Fault> {
    let connection = erasure.connection(topic);
    let place = connection.place();
    let cut = span(&connection).await?.ends();

    let mut dropped = HashSet::new();
    let mut letters = BTreeMap::<String, LettersByEvent>::new();
    let mut records = place.read(topic, |_| ControlFlow::Continue(true));
    while let Some(record) = records.recv().await {
        let record = record?;
        let position = (record.partition, record.offset);
        // At another offset, a redriven letter would lack its receipt, and be sent again.
        if let Some(redriven) = receipt_for(&record) {
            dropped.extend([position, redriven]);
            continue;
        }

        // No state has the empty ids of a record that is no envelope.
        let event = Envelope::decode(record.value.as_deref().unwrap_or_default())
            .map(|envelope| (envelope.feature_id, envelope.event_id))
            .unwrap_or_default();
        let origin = Letter::read(record).map(|letter| letter.topic);
        let Some(origin) = origin.or(source.cloned()) else {
            return Ok(());
        };
        if erasure.topics.contains(&origin) {
            let events = letters.entry(origin).or_default();
            events.entry(event).or_default().push(position);
        }
    }
    if letters.is_empty() && source.is_none() {
        return Ok(());
    }

    for (origin, events) in letters {
        // After the letters, so that the state has the event of each of them.
        let state = erasure.check(&origin).await?;
        let ids = events.keys().cloned().collect();
        for event in outdated_among(ids, state, &erasure.job.progress).await? {
            erased.dead_letters += events[&event].len() as u64;
            dropped.extend(&events[&event]);
        }
    }
    if !erasure.job.deletes {
        return Ok(());
    }

    let ends = cut.clone();
    let mut kept = place.read(topic, move |record| {
        let is_before_cut = ends.get(&record.partition) > Some(&record.offset);
        ControlFlow::Continue(
            is_before_cut && !dropped.contains(&(record.partition, record.offset)),
        )
    });
    let writer = place.writer(topic, None).await?;
    let mut writes = Vec::new();
    while let Some(record) = kept.recv().await {
        let record = record?;
        let again = OutgoingRecord {
            key: record.key,
            value: record.value,
            headers: record.headers,
        };
        writes.push(writer.send(again).await);
    }
    for write in writes {
        write.acknowledged().await?;
    }
    delete_before(erasure, topic, cut).await
}
