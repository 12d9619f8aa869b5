//! Deletes the outdated dead letters of the erased topics.
//!
//! A topic loses records only at its start. So the letters that stay are first appended again.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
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

/// Returns the names of the topics for the dead letters of the erased ones.
pub(super) fn own_topics(erasure: &Erasure) -> BTreeSet<String> {
    let defaults = erasure
        .topics
        .iter()
        .map(|topic| default_dead_letters(topic));
    let named = erasure.job.connection.dead_letter_topic_name();
    defaults.chain([named]).collect()
}

/// Deletes the outdated letters in those topics, and in each other one of the store that has only dead letters.
pub(super) async fn erase(erasure: &Erasure, erased: &mut Erased) -> Result<(), Fault> {
    let own = own_topics(erasure);
    let mut topics = own.clone();
    topics.extend(erasure.store_topics().await?);
    for topic in topics {
        let is_own = own.contains(&topic);
        if erasure.job.connection.place().has_topic(&topic).await?
            && !erase_in(erasure, &topic, is_own, erased).await?
            && is_own
        {
            erased.left.push(message!(
                "cannot erase the dead letters in topic {topic}: it has a state, or records that are no dead letters; hint: check its name, or delete its records yourself"
            ));
        }
    }
    Ok(())
}

/// Returns `false`, and changes nothing, if the topic is not one of dead letters.
async fn erase_in(
    erasure: &Erasure,
    topic: &str,
    is_own: bool,
    erased: &mut Erased,
) -> Result<bool, Fault> {
    if !erasure.state(topic).await?.list.numbers.is_empty() {
        return Ok(false);
    }
    // Only the default name proves that a record without the headers of a letter belongs to an erased topic.
    let mut sources = erasure.topics.iter();
    let source = sources.find(|source| default_dead_letters(source) == topic);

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
            return Ok(false);
        };
        if erasure.topics.contains(&origin) {
            let events = letters.entry(origin).or_default();
            events.entry(event).or_default().push(position);
        }
    }
    if letters.is_empty() && !is_own {
        return Ok(true);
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
    // The file of a local topic can still have the bytes of letters that were deleted earlier.
    if !erasure.job.deletes || (dropped.is_empty() && !place.is_local()) {
        return Ok(true);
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
    delete_before(erasure, topic, cut).await?;
    Ok(true)
}
