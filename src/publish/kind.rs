//! The kinds of publish jobs. A job gets its kind once, when it is opened. A [follower](super::follow) is a job of
//! its own.

use std::{sync::Arc, time::Duration};

use geoclaim_common::Fault;
use geoclaim_producer::{Source, publish::feed::FeedEvent};
use geoclaim_shard::plumbing::{CurrentState, WriterEntry};
use tokio::sync::mpsc;

use super::{
    JobInput, PublishJob, SourceList,
    changes::{FilterKind, StateFilter},
    columns::TopicColumns,
    topic::OpenTopic,
    whole::WholeInput,
    writer::not_the_writer,
};

/// What a job publishes, with the parts that this needs.
pub(super) enum PublishKind {
    /// Sends each feature of the sources, without reading a state. That is all for a plain topic. A job that only
    /// deletes has no sources.
    Unfiltered(SourceList),
    /// The sources are a part of the topic. The filter appends, updates or corrects features.
    Part(SourceList, Arc<StateFilter>),
    /// The sources are the whole topic. They are judged first, and the features that they lack are deleted.
    Whole(SourceList, Arc<WholeInput>),
    /// The events of a feed, and the timeout of each if they are independent.
    Feed(mpsc::Receiver<FeedEvent>, Option<Duration>),
    /// The records of another topic.
    #[cfg(feature = "kafka")]
    FromTopic(Box<super::source_topic::OpenSourceTopic>),
}

impl PublishKind {
    /// Decides the kind of a job, and takes its input. `entry` is that of the topic's writer.
    pub(super) async fn open(
        job: &mut PublishJob,
        topic: &Arc<OpenTopic>,
        entry: &WriterEntry,
        columns: &TopicColumns,
    ) -> Result<Self, Fault> {
        let owner = topic.topic_writer.owner(entry);
        let filter_kind = filter_kind(job, topic.is_plain, owner.clone());
        let event_timeout = job.checked_event_timeout()?;
        let mut sources = match std::mem::replace(&mut job.input, JobInput::Nothing) {
            JobInput::Sources(sources) => sources,
            JobInput::Nothing => return Ok(Self::Unfiltered(SourceList::new(std::iter::empty()))),
            JobInput::Feed(events) => return Ok(Self::Feed(events, event_timeout)),
            #[cfg(feature = "kafka")]
            JobInput::Topic(source) => {
                let opened = source.open(topic).await?;
                topic.topic_writer.enter().await?;
                return Ok(Self::FromTopic(Box::new(opened)));
            }
        };

        if let Some(owner) = &owner
            && !topic.kept_state().is_some_and(CurrentState::is_complete)
        {
            let why = not_the_writer(
                owner,
                "the topic has no complete state that shows which are new",
            );
            return Err(Fault::configuration(message!(
                "cannot publish the input: {why}"
            )));
        }
        let Some(filter_kind) = filter_kind else {
            return Ok(Self::Unfiltered(sources));
        };
        let filter = StateFilter::new(filter_kind, job, topic)?;
        if !job.deletes_missing {
            return Ok(Self::Part(sources, filter));
        }

        if topic.is_plain && topic.settings.event_properties.id.is_some() {
            tracing::warn!(
                "the topic keeps no state, so copies ignore a deleted row that returns with its old event id; publish without event ids, or give the topic a state"
            );
        }
        if !job.accepts_row_security {
            // Rows that row-level security hides would be deleted, so such a table is refused.
            sources = SourceList::new(sources.map(Source::with_all_rows));
        }
        let input = WholeInput::new(job, topic, entry, columns, filter);
        Ok(Self::Whole(sources, Arc::new(input)))
    }

    pub(super) fn filter(&self) -> Option<Arc<StateFilter>> {
        match self {
            Self::Part(_, filter) => Some(Arc::clone(filter)),
            Self::Whole(_, input) => Some(Arc::clone(&input.filter)),
            _ => None,
        }
    }

    pub(super) fn whole_input(&self) -> Option<Arc<WholeInput>> {
        match self {
            Self::Whole(_, input) => Some(Arc::clone(input)),
            _ => None,
        }
    }

    /// Returns whether the input may never end.
    pub(super) fn is_endless(&self) -> bool {
        !matches!(self, Self::Unfiltered(_) | Self::Part(..) | Self::Whole(..))
    }
}

/// Returns what a job with sources does with the state of its topic, if anything. `owner` is the writer whose
/// features it may only correct.
fn filter_kind(job: &PublishJob, is_plain: bool, owner: Option<String>) -> Option<FilterKind> {
    Some(match (job.deletes_missing, is_plain, owner) {
        (true, true, _) => FilterKind::PlainWhole {
            sent_ids: Default::default(),
        },
        (true, false, _) => FilterKind::Whole,
        (false, true, _) => return None,
        (false, false, Some(owner)) => FilterKind::Correct { owner },
        (false, false, None) if job.republishes() || job.is_dry_run => FilterKind::Update,
        (false, false, None) => FilterKind::Append,
    })
}

#[cfg(all(test, feature = "gpkg", feature = "kafka"))]
mod tests;
